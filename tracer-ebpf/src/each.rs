//! The switch and the budget for the records of single calls. See [`tracer_common::each`].

use aya_ebpf::{
    bindings::{BPF_F_NO_PREALLOC, BPF_NOEXIST, BPF_RB_NO_WAKEUP},
    helpers::bpf_ktime_get_ns,
    macros::map,
    maps::{Array, HashMap, RingBuf, ring_buf::RingBufEntry},
};
use tracer_common::{
    dns::Key,
    each::{Budget, CLIENT_RATE, CLIENTS, NODE_RATE, RING_BYTES},
};

use crate::util::add;

/// Calls are reported until this time of `CLOCK_MONOTONIC`; 0 while nobody asks.
#[map]
static EACH_UNTIL: Array<u64> = Array::with_max_entries(1, 0);

/// User space empties it after the last question.
#[map]
static EACH_BUDGETS: HashMap<Key, Budget> = HashMap::with_max_entries(CLIENTS, BPF_F_NO_PREALLOC);

#[map]
static EACH_RING: RingBuf = RingBuf::with_byte_size(RING_BYTES, 0);

/// This check is all that calls cost while nobody asks.
#[inline(always)]
pub fn is_on() -> bool {
    EACH_UNTIL.get(0).is_some_and(|until| *until != 0)
}

/// Memory for a record of this client. `calls` are counted as left out if it is wanted and gets none.
#[inline(always)]
pub fn reserve<T: 'static>(key: &Key, netns: u32, calls: u64) -> Option<RingBufEntry<T>> {
    if each_admit(key.cgroup_id, key.net_cookie, netns as u64, calls) == 0 {
        return None;
    }
    // Checked for null only once: see `ring::reserve`.
    if let Some(entry) = EACH_RING.reserve::<T>(0) {
        Some(entry)
    } else {
        each_lose(key.cgroup_id, key.net_cookie, calls);
        None
    }
}

/// User space reads the ring at intervals, because a wakeup costs more than a record.
#[inline(always)]
pub fn submit<T>(entry: RingBufEntry<T>) {
    entry.submit(BPF_RB_NO_WAKEUP as u64);
}

/// Global, like the next function: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn each_admit(cgroup_id: u64, net_cookie: u64, netns: u64, calls: u64) -> u64 {
    let key = Key {
        cgroup_id,
        net_cookie,
    };
    admit(&key, netns as u32, calls).is_some() as u64
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn each_lose(cgroup_id: u64, net_cookie: u64, calls: u64) -> u64 {
    let key = Key {
        cgroup_id,
        net_cookie,
    };
    if let Some(own) = budget(&key).or_else(|| budget(&Key::default())) {
        add(&mut own.left_out, calls);
    }
    0
}

#[inline(always)]
fn budget(key: &Key) -> Option<&'static mut Budget> {
    // SAFETY: a map's value, which is valid until the program ends.
    Some(unsafe { &mut *EACH_BUDGETS.get_ptr_mut(key)? })
}

#[inline(always)]
fn admit(key: &Key, netns: u32, calls: u64) -> Option<()> {
    // SAFETY: an array's value; the helper has no precondition.
    let (until, now_ns) = unsafe { (&mut *EACH_UNTIL.get_ptr_mut(0)?, bpf_ktime_get_ns()) };
    if now_ns >= *until {
        // The agent was killed or is paused.
        *until = 0;
        return None;
    }
    let second = (now_ns / 1_000_000_000) as u32;
    let node = budget(&Key::default())?;
    let own = budget(key).or_else(|| {
        let fresh = Budget {
            netns,
            ..Budget::default()
        };
        let _ = EACH_BUDGETS.insert(key, &fresh, BPF_NOEXIST as u64); // another CPU was first, or the map is full
        budget(key)
    });
    if let Some(own) = own {
        if own.is_muted != 0 {
            return None;
        }
        if spend(own, second, CLIENT_RATE) && spend(node, second, NODE_RATE) {
            return Some(());
        }
        add(&mut own.left_out, calls);
    } else if spend(node, second, NODE_RATE) {
        return Some(());
    } else {
        add(&mut node.left_out, calls);
    }
    None
}

#[inline(always)]
fn spend(budget: &mut Budget, second: u32, rate: u32) -> bool {
    if budget.second != second {
        (budget.second, budget.used) = (second, 0);
    }
    budget.used += 1;
    budget.used <= rate
}
