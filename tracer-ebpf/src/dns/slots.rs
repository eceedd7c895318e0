//! Hash tables with a fixed array of slots, and an overflow map for keys that find no free slot: see
//! `tracer-common/src/dns/slots.rs`. They are used like a hash map.

use core::ffi::c_void;

use aya_ebpf::{
    bindings::BPF_NOEXIST,
    helpers::generated::bpf_for_each_map_elem,
    maps::{Array, HashMap},
};
use tracer_common::{
    dns::{
        LATER_SLOT, Lookup, LookupKey, Overflow, SETS, Served, ServedKey, Slot, SlotKey, WAYS,
        is_taken, taken, taken_ns,
    },
    quota,
};

use crate::{
    layout::STREAM_MESSAGES,
    maps::{OVERFLOW_COUNTS, PENDING, PENDING_PLACES, SERVED, SERVED_PLACES},
    util::{add, compare_exchange, has_shortcuts, prefetch, prefetch_at},
};

/// Lookups that wait for an answer.
pub const WAITING: Table<LookupKey, Lookup> = Table {
    slots: &PENDING_PLACES,
    overflow: &PENDING,
    counts: Overflow::Pending,
};

/// Queries that wait for a server's answer.
pub const SERVING: Table<ServedKey, Served> = Table {
    slots: &SERVED_PLACES,
    overflow: &SERVED,
    counts: Overflow::Served,
};

/// The array of slots, and the overflow map.
#[derive(Clone, Copy)]
pub struct Table<K: 'static, V: 'static> {
    slots: &'static Array<Slot<K, V>>,
    overflow: &'static HashMap<K, V>,
    counts: Overflow,
}

/// Result of an attempt to claim a slot.
pub enum Claim<K: 'static, V: 'static> {
    /// Claimed. The value is still that of the last key, and cannot be found until [`publish`] is called.
    Slot(*mut Slot<K, V>),
    /// Another CPU has claimed a slot for the same key, or is about to.
    AlreadyClaimed,
    /// Other keys have all slots.
    NoneFree,
}

/// The callback that `bpf_for_each_map_elem` calls for each entry.
pub type Visit<K, V> = unsafe extern "C" fn(*mut c_void, *const K, *mut V, *mut c_void) -> i64;

/// A key of a [`Table`]. Global functions search the slots (see [`crate::util`]), and return the number of a slot,
/// counted from 1.
pub trait TableKey: SlotKey {
    /// The number of the key's slot, or 0. [`MAY_OVERFLOW`] is added if the overflow map has keys of the same set.
    fn find_slot(&self) -> u64;

    /// Number of the slot that it claimed, 0 if none was free, or [`ALREADY_CLAIMED`].
    fn claim_slot(&self) -> u64;
}

impl TableKey for LookupKey {
    #[inline(always)]
    fn find_slot(&self) -> u64 {
        dns_find_lookup(self)
    }

    #[inline(always)]
    fn claim_slot(&self) -> u64 {
        dns_claim_lookup(self)
    }
}

impl TableKey for ServedKey {
    #[inline(always)]
    fn find_slot(&self) -> u64 {
        dns_find_query(self)
    }

    #[inline(always)]
    fn claim_slot(&self) -> u64 {
        dns_claim_query(self)
    }
}

/// Returned instead of a slot number if another CPU has claimed a slot for the same key.
const ALREADY_CLAIMED: u64 = u64::MAX;

/// Flag beside the number of a slot: the overflow map has keys of this set.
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

/// Number of the slot in this set that has the lookup with that endpoint; or 0.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn dns_find_endpoint(endpoint: u64, set: u32) -> u64 {
    WAITING.find_in_set(set, |slot| slot.value.endpoint == endpoint)
}

/// The lookup with that endpoint, port and id, if it has a slot.
#[inline(always)]
pub fn find_endpoint(endpoint: u64, port: u16, id: u16) -> Option<LookupKey> {
    let (slot, state) = WAITING.at(dns_find_endpoint(endpoint, LookupKey::set_of(port, id)))?;
    // Checked again, because another key may have taken the slot since the search.
    // SAFETY: an array's value; a program that writes it meanwhile has changed the state before.
    (is_taken(state) && unsafe { (*slot).value.endpoint == endpoint })
        .then(|| unsafe { (*slot).key })
}

/// The first slot of a set. Most keys are there, and the short paths use nothing else: they find the slot once, and need no
/// function call.
#[derive(Clone, Copy)]
pub struct FirstSlot<K: 'static, V: 'static>(pub *mut Slot<K, V>);

impl<K: SlotKey, V> FirstSlot<K, V> {
    /// Fetches its first `lines` cache lines: see [`prefetch`].
    #[inline(always)]
    pub fn prefetch(&self, lines: usize) {
        for line in 0..lines {
            prefetch(self.0, 64 * line);
        }
    }

    /// The time at which this key took the slot, if it has it.
    #[inline(always)]
    pub fn taken_by(&self, key: &K) -> Option<u64> {
        let state = state(self.0);
        // SAFETY: an array's value; a program that writes it meanwhile has changed the state before.
        (is_taken(state) && unsafe { (*self.0).key.equals(key) }).then_some(taken_ns(state))
    }

    /// Claims it with the key's [`SlotKey::claim_mark`], if it is free. Only for a key that is known to be nowhere else.
    #[inline(always)]
    pub fn claim(&self, key: &K, mark: u64) -> bool {
        // SAFETY: an array's value.
        unsafe {
            let is_claimed = compare_exchange(&raw mut (*self.0).state, 0, mark) == 0;
            if is_claimed {
                (*self.0).key = *key;
            }
            is_claimed
        }
    }

    /// Frees it, if it was taken at this time. Returns true for only one of several callers.
    #[inline(always)]
    pub fn release(&self, taken_ns: u64) -> bool {
        release(self.0, taken_ns)
    }
}

impl<K: TableKey, V> Table<K, V> {
    /// The first slot of a set; `None` on kernels without the short paths.
    #[inline(always)]
    pub fn first_slot(&self, set: u32) -> Option<FirstSlot<K, V>> {
        if !has_shortcuts() {
            return None;
        }
        self.slots.get_ptr_mut(set).map(FirstSlot)
    }

    /// Prefetches what [`Self::has_only_first`] reads.
    #[inline(always)]
    pub fn prefetch_count(&self, set: u32) {
        prefetch_at(&OVERFLOW_COUNTS, self.counts.of_set(set));
    }

    /// True if a set has no entry outside its first slot.
    #[inline(always)]
    pub fn has_only_first(&self, set: u32) -> bool {
        self.overflow_count(self.counts.of_set(set)) == 0
    }

    /// True if a set has no entry, neither in its slots nor in the overflow map.
    #[inline(always)]
    pub fn is_unused(&self, set: u32) -> bool {
        self.has_only_first(set) && self.slots.get_ptr(set).is_some_and(|slot| state(slot) == 0)
    }

    /// The value of a key.
    #[inline(always)]
    pub fn find(&self, key: &K) -> Option<*mut V> {
        self.find_taken(key).map(|(value, _)| value)
    }

    /// The value of a key, and the time at which it took its slot. The time is 0 for a key in the overflow map.
    #[inline(always)]
    pub fn find_taken(&self, key: &K) -> Option<(*mut V, u64)> {
        let found = key.find_slot();
        if let Some((slot, state)) = self.slot(key, found) {
            // SAFETY: an array's value.
            return Some((unsafe { &raw mut (*slot).value }, taken_ns(state)));
        }
        if found & MAY_OVERFLOW == 0 {
            return None;
        }
        self.overflow.get_ptr_mut(key).map(|value| (value, 0))
    }

    /// Claims a slot for a key.
    #[inline(always)]
    pub fn claim(&self, key: &K) -> Claim<K, V> {
        match key.claim_slot() {
            ALREADY_CLAIMED => Claim::AlreadyClaimed,
            claimed => self
                .at(claimed)
                .map_or(Claim::NoneFree, |(slot, _)| Claim::Slot(slot)),
        }
    }

    #[inline(always)]
    fn try_claim(&self, key: &K) -> u64 {
        if !key.has_slot() {
            return 0;
        }
        let set = key.set();
        let may_use_later = self.overflow_count(self.counts.of_set(set)) < LATER_SLOT;
        let mut free = if may_use_later { 1 } else { WAYS };
        let mut way = free;
        while way > 0 {
            way -= 1;
            match self.slots.get_ptr_mut(set + way * SETS) {
                Some(slot) if state(slot) == 0 => free = way,
                Some(slot) if is_of(slot, key) => return ALREADY_CLAIMED,
                _ => {}
            }
        }
        if free == WAYS {
            return 0;
        }
        let mark = key.claim_mark();
        let Some(slot) = self.slots.get_ptr_mut(set + free * SETS) else {
            return 0;
        };
        if free > 0 {
            count_overflow(self.counts, set, LATER_SLOT.cast_signed()); // counted first, so no search misses it
        }
        // SAFETY: array's values.
        unsafe {
            let state = &raw mut (*slot).state;
            let there = compare_exchange(state, 0, mark);
            if there != 0 {
                if free > 0 {
                    count_overflow(self.counts, set, -LATER_SLOT.cast_signed());
                }
                return if is_of(slot, key) { ALREADY_CLAIMED } else { 0 };
            }
            // Another CPU with the same key may have claimed an earlier slot since this CPU checked. In that case, the later
            // slot is released.
            let mut way = 0;
            while way < WAYS - 1 {
                if way < free
                    && let Some(earlier) = self.slots.get_ptr_mut(set + way * SETS)
                    && is_of(earlier, key)
                {
                    compare_exchange(state, mark, 0);
                    count_overflow(self.counts, set, -LATER_SLOT.cast_signed());
                    return ALREADY_CLAIMED;
                }
                way += 1;
            }
            (*slot).key = *key;
        }
        (set + free * SETS) as u64 + 1
    }

    /// Puts a key that found no free slot into the overflow map.
    #[inline(always)]
    pub fn put_overflow(&self, key: &K, value: &V) -> Result<(), i32> {
        // Counted before the insertion, so that no search misses the entry.
        count_overflow(self.counts, key.set(), 1);
        let put = self.overflow.insert(key, value, BPF_NOEXIST as u64);
        if put.is_err() {
            count_overflow(self.counts, key.set(), -1);
        }
        put
    }

    /// The value of a key that was just put into the overflow map. [`Self::find`] may return a slot that another CPU has
    /// claimed for the key since, and this value would stay empty.
    #[inline(always)]
    pub fn overflow_value(&self, key: &K) -> Option<*mut V> {
        self.overflow.get_ptr_mut(key)
    }

    /// Removes a key that claimed its slot at `taken_ns`; 0: it has no slot. Returns true for only one of several
    /// callers. A later entry with the same key stays, because it claimed the slot later.
    #[inline(always)]
    pub fn remove(&self, key: &K, taken_ns: u64) -> bool {
        let found = key.find_slot();
        if taken_ns != 0
            && let Some((slot, _)) = self.slot(key, found)
        {
            let removed = release(slot, taken_ns);
            if removed && found as u32 > SETS {
                count_overflow(self.counts, key.set(), -LATER_SLOT.cast_signed());
            }
            return removed;
        }
        let removed = found & MAY_OVERFLOW != 0 && self.overflow.remove(key).is_ok();
        if removed {
            count_overflow(self.counts, key.set(), -1);
        }
        removed
    }

    /// The slot at this index and when it was taken, if it is.
    #[inline(always)]
    pub fn taken_at(&self, index: u32) -> Option<(*mut Slot<K, V>, u64)> {
        let (slot, state) = self.at(index as u64 + 1)?;
        is_taken(state).then_some((slot, taken_ns(state)))
    }

    /// Calls back for each entry of the overflow map.
    #[inline(always)]
    pub fn for_each_overflown(&self, visit: Visit<K, V>) {
        if self.overflow_count(self.counts as u32) != 0 {
            let map: *const c_void = core::ptr::from_ref(self.overflow).cast();
            let none = core::ptr::null_mut();
            // SAFETY: the helper (5.13) calls back with pointers to a key and a value of that map.
            unsafe { bpf_for_each_map_elem(map.cast_mut(), visit as *mut c_void, none, 0) };
        }
    }

    /// The slot that was found for a key, and its state.
    #[inline(always)]
    fn slot(&self, key: &K, found: u64) -> Option<(*mut Slot<K, V>, u64)> {
        let (slot, state) = self.at(found)?;
        // Checked again, because another key may have taken the slot since the search.
        // SAFETY: an array's value; a program that writes it meanwhile has changed the state before.
        (is_taken(state) && unsafe { (*slot).key.equals(key) }).then_some((slot, state))
    }

    #[inline(always)]
    fn look_up(&self, key: &K) -> u64 {
        let slot = if key.has_slot() {
            self.find_in_set(key.set(), |slot| slot.key.equals(key))
        } else {
            0
        };
        if self
            .overflow_count(self.counts.of_set(key.set()))
            .is_multiple_of(LATER_SLOT)
        {
            slot
        } else {
            slot | MAY_OVERFLOW
        }
    }

    /// True if finished entries may stay for a while, which is allowed while the overflow map has few entries. They use
    /// capacity of that map, and their client's quota.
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

    /// The number of the slot in a set that is taken and satisfies `fits`; 0 if there is none.
    #[inline(always)]
    fn find_in_set(&self, set: u32, fits: impl Fn(&Slot<K, V>) -> bool) -> u64 {
        let mut way = 0;
        while way < WAYS {
            if way > 0 && self.overflow_count(self.counts.of_set(set)) < LATER_SLOT {
                break;
            }
            // SAFETY: an array's value.
            if let Some(slot) = self.slots.get_ptr(set + way * SETS)
                && is_taken(state(slot))
                && fits(unsafe { &*slot })
            {
                return (set + way * SETS) as u64 + 1;
            }
            way += 1;
        }
        0
    }

    /// The slot whose number is in the lower half of `number`, and its state.
    #[inline(always)]
    fn at(&self, number: u64) -> Option<(*mut Slot<K, V>, u64)> {
        // Number 0 means no slot: it wraps to an index outside the array.
        let slot = self.slots.get_ptr_mut((number as u32).wrapping_sub(1))?;
        Some((slot, state(slot)))
    }

    /// True if a client with `has` entries may add one to the overflow map. See [`tracer_common::quota`].
    #[inline(always)]
    pub fn may_overflow(&self, has: i64) -> bool {
        let room = Overflow::CAPACITY as i64;
        // Some of the client's entries may be in slots, and not in the overflow map.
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
    let is_far = more.unsigned_abs() < LATER_SLOT;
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

/// Makes a slot that was claimed with this mark visible to other programs.
#[inline(always)]
pub fn publish<K, V>(slot: *mut Slot<K, V>, mark: u64, now_ns: u64) {
    // SAFETY: the caller passes a pointer to an array's value.
    unsafe { compare_exchange(&raw mut (*slot).state, mark, taken(now_ns)) };
}

/// Frees a slot, if it was taken at this time.
#[inline(always)]
fn release<K, V>(slot: *mut Slot<K, V>, taken_ns: u64) -> bool {
    let there = taken(taken_ns);
    // SAFETY: the caller passes a pointer to an array's value.
    unsafe { compare_exchange(&raw mut (*slot).state, there, 0) == there }
}

/// True if the key has this slot, or is claiming it.
#[inline(always)]
fn is_of<K: SlotKey, V>(slot: *const Slot<K, V>, key: &K) -> bool {
    let state = state(slot);
    // SAFETY: the caller passes a pointer to an array's value.
    state == key.claim_mark() || (is_taken(state) && unsafe { (*slot).key.equals(key) })
}

/// State of a slot.
#[inline(always)]
fn state<K, V>(slot: *const Slot<K, V>) -> u64 {
    // SAFETY: the caller passes a pointer to an array's value. Volatile, because other CPUs write it.
    unsafe { (&raw const (*slot).state).read_volatile() }
}
