//! Caches in arrays. A tag may be in any place of its set, and a second array has the values at the same places. They take no
//! lock and allocate nothing. Two CPUs may claim a place at once; one of them then misses its entry, and makes another.

use aya_ebpf::maps::Array;
use tracer_common::slots::{Set, WAYS, mix};

use crate::util::hide_from_verifier;

/// The set of one tag.
pub struct Places {
    tags: &'static mut Set,
    first: u32,
    tag: u64,
}

impl Places {
    /// `len`: the length of the array of values.
    #[inline(always)]
    pub fn of(sets: &Array<Set>, len: u32, tag: u64) -> Option<Self> {
        let set = mix(0, tag) as u32 % (len / WAYS);
        // SAFETY: an array's value, in which all bit patterns are valid.
        let tags = unsafe { &mut *sets.get_ptr_mut(set)? };
        let first = set * WAYS;
        Some(Self { tags, first, tag })
    }

    #[inline(always)]
    fn with(&self, tag: u64) -> Option<u32> {
        let way = self.tags.iter().position(|of| *of == tag)?;
        Some(hide_from_verifier(self.first as u64 + way as u64, self.tag) as u32)
    }

    /// The place of the tag.
    #[inline(always)]
    pub fn find(&self) -> Option<u32> {
        self.with(self.tag)
    }

    /// Gives the tag a place: its own, a free one, or the one that `evict` chooses from the set that begins at a place.
    #[inline(always)]
    pub fn claim(&mut self, evict: impl FnOnce(u32) -> u32) -> u32 {
        let place = self
            .find()
            .or_else(|| self.with(0))
            .unwrap_or_else(|| evict(self.first));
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
        self.tags[(place % WAYS) as usize] = tag;
    }
}

/// The place with the highest age in the set that begins at `first`.
#[inline(always)]
pub fn oldest(first: u32, age: impl Fn(u32) -> u32) -> u32 {
    let ranked = (0..WAYS).map(|way| (age(first + way) as u64) << 32 | (first + way) as u64);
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
