//! Caches in arrays. A tag may be in any place of its set, and a second array has the values at the same places. They take no
//! lock and allocate nothing. Two CPUs may claim a place at once; one of them then misses its entry, and makes another.

use aya_ebpf::maps::Array;
use tracer_common::slots::{Set, WAYS, mix, place};

use crate::util::hide_from_verifier;

/// The set of a tag, which is also its first place. Most entries are there. If a value repeats its tag, they are found without
/// the array of tags, which saves a cache miss. `len`: the length of the array of values.
#[inline(always)]
pub fn first(len: u32, tag: u64) -> u32 {
    mix(0, tag) as u32 % (len / WAYS)
}

/// The set of one tag.
pub struct Places {
    tags: &'static mut Set,
    len: u32,
    tag: u64,
}

impl Places {
    /// `len`: as for [`first`].
    #[inline(always)]
    pub fn of(sets: &Array<Set>, len: u32, tag: u64) -> Option<Self> {
        // SAFETY: an array's value, in which all bit patterns are valid.
        let tags = unsafe { &mut *sets.get_ptr_mut(first(len, tag))? };
        Some(Self { tags, len, tag })
    }

    #[inline(always)]
    fn with(&self, tag: u64) -> Option<u32> {
        let way = self.tags.iter().position(|of| *of == tag)?;
        let place = place(self.len, first(self.len, self.tag), way as u32);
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
            .unwrap_or_else(|| evict(first(self.len, self.tag)));
        self.set(place, self.tag);
        place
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
    ranked.fold(0, |most, of| hide_from_verifier(most.max(of), of)) as u32
}

/// Fills a map's value with zeros. Word by word, because `memset` would be a call that writes single bytes.
#[inline(always)]
pub fn clear<T>(value: &mut T) {
    let words: *mut u64 = (&raw mut *value).cast();
    for word in 0..size_of::<T>() / 8 {
        // SAFETY: within the value, which is aligned and in which all bit patterns are valid.
        unsafe { words.add(word).write_volatile(0) };
    }
}
