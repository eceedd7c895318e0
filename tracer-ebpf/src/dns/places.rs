//! Hash tables with a fixed array of places, and an overflow map for keys that find no free place: see
//! `tracer-common/src/dns/places.rs`. They are used like a hash map.

use core::ffi::c_void;

use aya_ebpf::{
    bindings::BPF_NOEXIST,
    helpers::generated::bpf_for_each_map_elem,
    maps::{Array, HashMap},
};
use tracer_common::{
    dns::{
        LATER_PLACE, Lookup, LookupKey, Overflow, Place, PlaceKey, SETS, Served, ServedKey, WAYS,
        is_taken, taken, taken_ns,
    },
    quota,
};

use crate::{
    layout::STREAM_MESSAGES,
    maps::{OVERFLOW_COUNTS, PENDING, PENDING_PLACES, SERVED, SERVED_PLACES},
    util::{add, exchange, prefetch},
};

/// Lookups that wait for an answer.
pub const WAITING: Table<LookupKey, Lookup> = Table {
    places: &PENDING_PLACES,
    overflow: &PENDING,
    counts: Overflow::Pending,
    is_fast: false,
};

/// Queries that wait for a server's answer.
pub const SERVING: Table<ServedKey, Served> = Table {
    places: &SERVED_PLACES,
    overflow: &SERVED,
    counts: Overflow::Served,
    is_fast: false,
};

/// The array of places, and the overflow map.
#[derive(Clone, Copy)]
pub struct Table<K: 'static, V: 'static> {
    places: &'static Array<Place<K, V>>,
    overflow: &'static HashMap<K, V>,
    counts: Overflow,
    /// See [`Self::fast`].
    is_fast: bool,
}

/// Result of an attempt to claim a place.
pub enum Claim<K: 'static, V: 'static> {
    /// Claimed. The value is still that of the last key, and cannot be found until [`publish`] is called.
    Place(*mut Place<K, V>),
    /// Another CPU has claimed a place for the same key, or is about to.
    AlreadyClaimed,
    /// Other keys have all places.
    NoneFree,
}

/// What `bpf_for_each_map_elem` calls with an entry.
pub type Visit<K, V> = unsafe extern "C" fn(*mut c_void, *const K, *mut V, *mut c_void) -> i64;

/// A key of a [`Table`]. Global functions search the places (see [`crate::util`]), and return the number of a place,
/// counted from 1.
pub trait TableKey: PlaceKey {
    /// Number of its place, or 0; with [`MAY_OVERFLOW`] added if the overflow map has keys of its set.
    fn find_place(&self) -> u64;

    /// Number of the place that it claimed, 0 if none was free, or [`ALREADY_CLAIMED`].
    fn claim_place(&self) -> u64;
}

impl TableKey for LookupKey {
    #[inline(always)]
    fn find_place(&self) -> u64 {
        dns_find_lookup(self)
    }

    #[inline(always)]
    fn claim_place(&self) -> u64 {
        dns_claim_lookup(self)
    }
}

impl TableKey for ServedKey {
    #[inline(always)]
    fn find_place(&self) -> u64 {
        dns_find_query(self)
    }

    #[inline(always)]
    fn claim_place(&self) -> u64 {
        dns_claim_query(self)
    }
}

/// Instead of a place: another CPU has claimed one for the same key.
const ALREADY_CLAIMED: u64 = u64::MAX;

/// Flag beside the number of a place: the overflow map has keys of this set.
const MAY_OVERFLOW: u64 = 1 << 32;

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_find_lookup(key: *const LookupKey) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    unsafe { key.as_ref() }.map_or(0, |key| WAITING.look_up(key))
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_find_query(key: *const ServedKey) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    unsafe { key.as_ref() }.map_or(0, |key| SERVING.look_up(key))
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_claim_lookup(key: *const LookupKey) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    unsafe { key.as_ref() }.map_or(0, |key| WAITING.try_claim(key))
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_claim_query(key: *const ServedKey) -> u64 {
    // SAFETY: the caller passes a valid pointer, or null.
    unsafe { key.as_ref() }.map_or(0, |key| SERVING.try_claim(key))
}

/// Number of the place in this set that has the lookup with that endpoint; or 0.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_find_endpoint(endpoint: u64, set: u32) -> u64 {
    WAITING.find_in_set(set, |place| place.value.endpoint == endpoint)
}

/// The lookup with that endpoint, port and id, if it has a place.
#[inline(always)]
pub fn find_endpoint(endpoint: u64, port: u16, id: u16) -> Option<LookupKey> {
    let (place, state) = WAITING.at(dns_find_endpoint(endpoint, LookupKey::set_of(port, id)))?;
    // Again: it may have become another's.
    // SAFETY: an array's value; a program that writes it meanwhile has changed the state before.
    (is_taken(state) && unsafe { (*place).value.endpoint == endpoint })
        .then(|| unsafe { (*place).key })
}

/// True if the lookup with that endpoint, port and id has the first place of its set, as most have. Needs no call.
#[inline(always)]
pub fn is_in_first_place(endpoint: u64, port: u16, id: u16) -> bool {
    let place = PENDING_PLACES.get_ptr(LookupKey::set_of(port, id));
    // SAFETY: an array's value.
    place.is_some_and(|place| {
        is_taken(state(place)) && unsafe { (*place).value.endpoint == endpoint }
    })
}

impl<K: TableKey, V> Table<K, V> {
    /// The same table for code that every lookup runs: it finds most keys without a call, and takes more stack and code.
    #[inline(always)]
    pub const fn fast(self) -> Self {
        Self {
            is_fast: true,
            ..self
        }
    }

    /// Fetches the first place of a set into the CPU's cache: see [`prefetch`].
    #[inline(always)]
    pub fn prefetch(&self, set: u32) {
        if let Some(place) = self.places.get_ptr(set) {
            prefetch(place, 0);
            prefetch(place, 64);
        }
    }

    /// As [`TableKey::find_place`], but the place may be another key's. Most sets have no entry outside their first place,
    /// and need no search.
    #[inline(always)]
    fn candidate(&self, key: &K) -> u64 {
        if self.is_fast && self.overflow_count(self.counts.of_set(key.set())) == 0 {
            key.set() as u64 + 1
        } else {
            key.find_place()
        }
    }

    /// The value of a key.
    #[inline(always)]
    pub fn find(&self, key: &K) -> Option<*mut V> {
        self.find_taken(key).map(|(value, _)| value)
    }

    /// The value of a key, and when it took its place; 0 where it has none.
    #[inline(always)]
    pub fn find_taken(&self, key: &K) -> Option<(*mut V, u64)> {
        let found = self.candidate(key);
        if let Some((place, state)) = self.place(key, found) {
            // SAFETY: an array's value.
            return Some((unsafe { &raw mut (*place).value }, taken_ns(state)));
        }
        if found & MAY_OVERFLOW == 0 {
            return None;
        }
        self.overflow.get_ptr_mut(key).map(|value| (value, 0))
    }

    /// Claims a place for a key.
    #[inline(always)]
    pub fn claim(&self, key: &K) -> Claim<K, V> {
        match key.claim_place() {
            ALREADY_CLAIMED => Claim::AlreadyClaimed,
            claimed => self
                .at(claimed)
                .map_or(Claim::NoneFree, |(place, _)| Claim::Place(place)),
        }
    }

    #[inline(always)]
    fn try_claim(&self, key: &K) -> u64 {
        if !key.has_place() {
            return 0;
        }
        let set = key.set();
        let may_use_later = self.overflow_count(self.counts.of_set(set)) < LATER_PLACE;
        let mut free = if may_use_later { 1 } else { WAYS };
        let mut way = free;
        while way > 0 {
            way -= 1;
            match self.places.get_ptr_mut(set + way * SETS) {
                Some(place) if state(place) == 0 => free = way,
                Some(place) if is_of(place, key) => return ALREADY_CLAIMED,
                _ => {}
            }
        }
        if free == WAYS {
            return 0;
        }
        let mark = key.claim_mark();
        let Some(place) = self.places.get_ptr_mut(set + free * SETS) else {
            return 0;
        };
        if free > 0 {
            count_overflow(self.counts, set, LATER_PLACE.cast_signed()); // before: nobody may miss what is there
        }
        // SAFETY: array's values.
        unsafe {
            let state = &raw mut (*place).state;
            let there = exchange(state, 0, mark);
            if there != 0 {
                if free > 0 {
                    count_overflow(self.counts, set, -LATER_PLACE.cast_signed());
                }
                return if is_of(place, key) {
                    ALREADY_CLAIMED
                } else {
                    0
                };
            }
            // Another CPU with the same key may have found an earlier place free, since this one looked. Of the
            // two the later place gives way.
            let mut way = 0;
            while way < WAYS - 1 {
                if way < free
                    && let Some(earlier) = self.places.get_ptr_mut(set + way * SETS)
                    && is_of(earlier, key)
                {
                    exchange(state, mark, 0);
                    count_overflow(self.counts, set, -LATER_PLACE.cast_signed());
                    return ALREADY_CLAIMED;
                }
                way += 1;
            }
            (*place).key = *key;
        }
        (set + free * SETS) as u64 + 1
    }

    /// Puts a key that found no free place into the overflow map.
    #[inline(always)]
    pub fn put_overflow(&self, key: &K, value: &V) -> Result<(), i32> {
        // Before: nobody may miss what is there.
        count_overflow(self.counts, key.set(), 1);
        let put = self.overflow.insert(key, value, BPF_NOEXIST as u64);
        if put.is_err() {
            count_overflow(self.counts, key.set(), -1);
        }
        put
    }

    /// The value of a key that was just put into the overflow map. [`Self::find`] may return a place that another CPU has
    /// claimed for the key since, and this value would stay empty.
    #[inline(always)]
    pub fn overflow_value(&self, key: &K) -> Option<*mut V> {
        self.overflow.get_ptr_mut(key)
    }

    /// Removes a key that claimed its place at `taken_ns`; 0: it has no place. Returns true for only one of several
    /// callers. A later entry with the same key stays, because it claimed the place later.
    #[inline(always)]
    pub fn remove(&self, key: &K, taken_ns: u64) -> bool {
        let found = self.candidate(key);
        if taken_ns != 0
            && let Some((place, _)) = self.place(key, found)
        {
            let there = taken(taken_ns);
            // SAFETY: an array's value.
            let removed = unsafe { exchange(&raw mut (*place).state, there, 0) == there };
            if removed && found as u32 > SETS {
                count_overflow(self.counts, key.set(), -LATER_PLACE.cast_signed());
            }
            return removed;
        }
        let removed = found & MAY_OVERFLOW != 0 && self.overflow.remove(key).is_ok();
        if removed {
            count_overflow(self.counts, key.set(), -1);
        }
        removed
    }

    /// Calls `in_place` for each place, and `overflown` for each entry of the overflow map.
    #[inline(always)]
    pub fn for_each(&self, in_place: Visit<u32, Place<K, V>>, overflown: Visit<K, V>) {
        let none = core::ptr::null_mut();
        let places: *const c_void = core::ptr::from_ref(self.places).cast();
        // SAFETY: the helper (5.13) calls back with pointers to a key and a value of that map.
        unsafe { bpf_for_each_map_elem(places.cast_mut(), in_place as *mut c_void, none, 0) };
        if self.overflow_count(self.counts as u32) != 0 {
            let map: *const c_void = core::ptr::from_ref(self.overflow).cast();
            // SAFETY: as above.
            unsafe { bpf_for_each_map_elem(map.cast_mut(), overflown as *mut c_void, none, 0) };
        }
    }

    /// The place that was found for a key, and its state.
    #[inline(always)]
    fn place(&self, key: &K, found: u64) -> Option<(*mut Place<K, V>, u64)> {
        let (place, state) = self.at(found)?;
        // Again: it may have become another's.
        // SAFETY: an array's value; a program that writes it meanwhile has changed the state before.
        (is_taken(state) && unsafe { (*place).key.equals(key) }).then_some((place, state))
    }

    #[inline(always)]
    fn look_up(&self, key: &K) -> u64 {
        let place = if key.has_place() {
            self.find_in_set(key.set(), |place| place.key.equals(key))
        } else {
            0
        };
        if self
            .overflow_count(self.counts.of_set(key.set()))
            .is_multiple_of(LATER_PLACE)
        {
            place
        } else {
            place | MAY_OVERFLOW
        }
    }

    /// True if entries may stay for a while after they are over: while few do. They take up the overflow map, and the share of
    /// it that their client may use.
    #[inline(always)]
    pub fn may_linger(&self) -> bool {
        // Where the kernel has no `bpf_for_each_map_elem`, user space looks at each entry five times a second.
        let most = if STREAM_MESSAGES.load() == 0 {
            256
        } else {
            Overflow::CAPACITY as u64 / 16
        };
        self.overflow_count(self.counts as u32) < most
    }

    /// The number of the place in a set that is taken, and that fits.
    #[inline(always)]
    fn find_in_set(&self, set: u32, fits: impl Fn(&Place<K, V>) -> bool) -> u64 {
        let mut way = 0;
        while way < WAYS {
            if way > 0 && self.overflow_count(self.counts.of_set(set)) < LATER_PLACE {
                break;
            }
            // SAFETY: an array's value.
            if let Some(place) = self.places.get_ptr(set + way * SETS)
                && is_taken(state(place))
                && fits(unsafe { &*place })
            {
                return (set + way * SETS) as u64 + 1;
            }
            way += 1;
        }
        0
    }

    /// The place with that number in the lower half, and its state.
    #[inline(always)]
    fn at(&self, number: u64) -> Option<(*mut Place<K, V>, u64)> {
        // Number 0 is no place, nor is the index that it gives.
        let place = self.places.get_ptr_mut((number as u32).wrapping_sub(1))?;
        Some((place, state(place)))
    }

    /// True if a client that has so many entries may have one more in the hash map. See [`tracer_common::quota`].
    #[inline(always)]
    pub fn may_overflow(&self, has: i64) -> bool {
        let room = Overflow::CAPACITY as i64;
        // Some of what it has may be in places.
        let taken = self
            .overflow_count(self.counts as u32)
            .cast_signed()
            .max(has);
        quota::is_within_quota(
            has.cast_unsigned(),
            (room - taken).cast_unsigned(),
            room.cast_unsigned(),
        )
    }

    #[inline(always)]
    fn overflow_count(&self, index: u32) -> u64 {
        // SAFETY: an array's value.
        OVERFLOW_COUNTS
            .get_ptr(index)
            .map_or(0, |entries| unsafe { *entries })
    }
}

/// Updates the map `OVERFLOW_COUNTS` for a set, and for the whole table if it is an entry of the overflow map. Not inlined,
/// because its callers have no stack left.
#[inline(never)]
fn count_overflow(entries: Overflow, set: u32, more: i64) -> u64 {
    let is_far = more.unsigned_abs() < LATER_PLACE;
    for index in [entries.of_set(set), entries as u32] {
        if index == entries as u32 && !is_far {
            break;
        }
        if let Some(entries) = OVERFLOW_COUNTS.get_ptr_mut(index) {
            // SAFETY: an array's value.
            add(unsafe { &mut *entries }, more.cast_unsigned());
        }
    }
    0
}

/// Makes a claimed place visible to other programs.
#[inline(always)]
pub fn publish<K: PlaceKey, V>(place: *mut Place<K, V>, key: &K, now_ns: u64) {
    // SAFETY: a caller's, an array's value.
    unsafe { exchange(&raw mut (*place).state, key.claim_mark(), taken(now_ns)) };
}

/// True if the key has this place, or is claiming it.
#[inline(always)]
fn is_of<K: PlaceKey, V>(place: *const Place<K, V>, key: &K) -> bool {
    let state = state(place);
    // SAFETY: a caller's, an array's value.
    state == key.claim_mark() || (is_taken(state) && unsafe { (*place).key.equals(key) })
}

/// State of a place.
#[inline(always)]
pub fn state<K, V>(place: *const Place<K, V>) -> u64 {
    // SAFETY: a caller's, an array's value. Volatile: others write it.
    unsafe { (&raw const (*place).state).read_volatile() }
}
