//! Set-associative caches in arrays. A tag may be in any place of its set, and a second array has the values at the same
//! places. The caches take no lock and allocate nothing. If two CPUs claim a place at once, one of them later misses its
//! entry and creates another.

use aya_ebpf::maps::Array;
use tracer_common::slots::{Set, WAYS, mix, place};

use crate::util::hide_from_verifier;

/// An entry of a cache. It holds a copy of its tag.
pub trait Tagged {
    fn tag(&self) -> u64;
}

/// The tags and the values of a cache.
pub struct Cache<T: 'static> {
    pub sets: &'static Array<Set>,
    pub values: &'static Array<T>,
    /// The length of `values`.
    pub len: u32,
}

/// No entry has this place.
pub const NOWHERE: u64 = u32::MAX as u64;

impl<T> Cache<T> {
    #[inline(always)]
    pub fn at(&self, place: u32) -> Option<&'static mut T> {
        // SAFETY: an array's value, in which all bit patterns are valid.
        self.values
            .get_ptr_mut(place)
            .map(|value| unsafe { &mut *value })
    }

    /// The set of a tag, which is also its first place.
    #[inline(always)]
    pub fn first(&self, tag: u64) -> u32 {
        mix(0, tag) as u32 % (self.len / WAYS)
    }

    /// The places that a tag may have.
    #[inline(always)]
    pub fn places(&self, tag: u64) -> Option<Places> {
        let (len, set) = (self.len, self.first(tag));
        // SAFETY: as in `at`.
        let tags = unsafe { &mut *self.sets.get_ptr_mut(set)? };
        Some(Places {
            tags,
            len,
            set,
            tag,
        })
    }
}

impl<T: Tagged> Cache<T> {
    /// The place of a tag; [`NOWHERE`] if it has none. Most entries are in their first place, and are found without the
    /// array of tags, which saves a cache miss. `search`: a global function that calls [`Self::search`].
    #[inline(always)]
    pub fn find(&self, tag: u64, search: extern "C" fn(u64) -> u64) -> u32 {
        let first = self.first(tag);
        let place = if self.has(first, tag) {
            first as u64
        } else {
            search(tag)
        };
        hide_from_verifier(place, tag) as u32
    }

    /// As [`Self::find`], but it always searches the array of tags.
    #[inline(always)]
    pub fn search(&self, tag: u64) -> u64 {
        let place = self.places(tag).and_then(|places| places.find());
        // Two CPUs may have claimed the place at once.
        let place = place.filter(|place| self.has(*place, tag));
        place.map_or(NOWHERE, u64::from)
    }

    #[inline(always)]
    fn has(&self, place: u32, tag: u64) -> bool {
        self.at(place).is_some_and(|entry| entry.tag() == tag)
    }
}

/// The set of one tag.
pub struct Places {
    tags: &'static mut Set,
    len: u32,
    set: u32,
    tag: u64,
}

impl Places {
    #[inline(always)]
    fn with(&self, tag: u64) -> Option<u32> {
        let way = self.tags.iter().position(|stored| *stored == tag)?;
        let place = place(self.len, self.set, way as u32);
        Some(hide_from_verifier(place as u64, self.tag) as u32)
    }

    /// The place of the tag.
    #[inline(always)]
    pub fn find(&self) -> Option<u32> {
        self.with(self.tag)
    }

    /// Gives the tag a place: its own, a free one, or the one that `evict` chooses from a set.
    #[inline(always)]
    pub fn claim(&mut self, evict: impl FnOnce(u32) -> u32) -> u32 {
        let place = self
            .find()
            .or_else(|| self.with(0))
            .unwrap_or_else(|| evict(self.set));
        self.set(place, self.tag);
        place
    }

    /// Gives the tag this place of its set.
    #[inline(always)]
    pub fn take(&mut self, place: u32) {
        self.set(place, self.tag);
    }

    /// Frees a place.
    #[inline(always)]
    pub fn free(&mut self, place: u32) {
        self.set(place, 0);
    }

    #[inline(always)]
    fn set(&mut self, place: u32, tag: u64) {
        self.tags[(place / (self.len / WAYS) % WAYS) as usize] = tag;
    }
}

/// The place with the highest age in a set.
#[inline(always)]
pub fn oldest(len: u32, set: u32, age: impl Fn(u32) -> u32) -> u32 {
    let places = (0..WAYS).map(|way| place(len, set, way));
    let ranked = places.map(|place| (age(place) as u64) << 32 | place as u64);
    ranked.fold(0, |most, rank| hide_from_verifier(most.max(rank), rank)) as u32
}

/// Fills a map's value with zeros, word by word, because `memset` would be a function call that writes single bytes.
#[inline(always)]
pub fn clear<T>(value: &mut T) {
    let words: *mut u64 = (&raw mut *value).cast();
    for word in 0..size_of::<T>() / 8 {
        // SAFETY: within the value, which is aligned and in which all bit patterns are valid.
        unsafe { words.add(word).write_volatile(0) };
    }
}
