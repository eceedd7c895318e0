//! Tests which owner gets which counts.

use super::*;

/// The only key that stands for a bare address.
const ADDRESS: u32 = u32::MAX;

impl Key for u32 {
    fn is_address(&self) -> bool {
        *self == ADDRESS
    }
}

fn total(ledger: &Ledger<u32, u64>, name: &str) -> Option<u64> {
    ledger
        .totals()
        .iter()
        .find(|(owner, _)| owner.pod() == name)
        .map(|(_, n)| *n)
}

#[test]
fn counts_are_pending_until_attributed_and_never_move() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    ledger.update([(1, 5)], start, |_, _| None, |o| o);
    assert_eq!(ledger.pending(), 5);
    assert!(ledger.totals().is_empty());
    ledger.update([(1, 7)], start, |_, _| Some(Owner::new("shop", "a")), |o| o);
    assert_eq!((ledger.pending(), total(&ledger, "a")), (0, Some(7)));
    // The key keeps its owner while the sources do not know it for a moment.
    ledger.update([(1, 9)], start, |_, _| None, |o| o);
    assert_eq!(total(&ledger, "a"), Some(9));
    // A new owner gets only the new counts.
    ledger.update(
        [(1, 12)],
        start,
        |_, _| Some(Owner::new("shop", "b")),
        |o| o,
    );
    assert_eq!(
        (total(&ledger, "a"), total(&ledger, "b")),
        (Some(9), Some(3))
    );
}

#[test]
fn unattributed_counts_become_unknown_after_the_hold_time() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    ledger.update([(1, 5)], start, |_, _| None, |o| o);
    ledger.update([(1, 5)], start + HOLD, |_, _| None, |o| o);
    assert_eq!(
        (ledger.pending(), total(&ledger, "(unknown)")),
        (0, Some(5))
    );
    // An owner that is found too late gets only the new counts.
    ledger.update(
        [(1, 6)],
        start + HOLD,
        |_, _| Some(Owner::new("shop", "a")),
        |o| o,
    );
    assert_eq!(
        (total(&ledger, "(unknown)"), total(&ledger, "a")),
        (Some(5), Some(1))
    );
}

#[test]
fn counts_of_an_unassigned_address_go_to_its_next_owner() {
    let mut ledger = Ledger::of_reused_keys();
    let start = Instant::now();
    let at = |n| start + Duration::from_secs(n);
    ledger.update([(1, 5)], at(0), |_, _| Some(Owner::new("shop", "a")), |o| o);
    ledger.update([(1, 5)], at(1), |_, _| None, |o| o);
    assert_eq!((ledger.pending(), total(&ledger, "a")), (0, Some(5)));
    ledger.update([(1, 7)], at(2), |_, _| None, |o| o);
    assert_eq!((ledger.pending(), total(&ledger, "a")), (2, Some(5)));
    // The ledger asks for the owner since the reading at 1 s, although there was a later reading.
    let mut asked = None;
    let next = |_: &u32, when: When| {
        asked = when.from;
        Some(Owner::new("shop", "b"))
    };
    ledger.update([(1, 8)], at(3), next, |o| o);
    assert_eq!(asked, Some(at(1)));
    assert_eq!(
        (total(&ledger, "a"), total(&ledger, "b")),
        (Some(5), Some(3))
    );
}

#[test]
fn pending_counts_do_not_go_to_a_pod_that_is_younger() {
    let mut ledger = Ledger::of_reused_keys();
    let start = Instant::now();
    let at = |n| start + Duration::from_secs(n);
    let owner = |_: &u32, when: When| (when.to >= at(2)).then(|| Owner::new("shop", "b"));
    for (second, count) in [(0, 5), (2, 5), (3, 7)] {
        ledger.update([(ADDRESS, count)], at(second), owner, |o| o);
    }
    let totals = ["(unknown)", "b"].map(|name| total(&ledger, name));
    assert_eq!(totals, [Some(5), Some(2)]);
}

#[test]
fn counts_of_an_address_are_saved_at_once_and_judged_again_after_a_restart() {
    let mut ledger = Ledger::of_reused_keys();
    let now = Instant::now();
    let pod = |_: &u32, _| Some(Owner::new("shop", "a"));
    ledger.update([(ADDRESS, 2)], now, pod, |o| o);
    let saved = ledger.decisions();
    ledger.update([(ADDRESS, 5_u64)], now, pod, |o| o);
    assert!(ledger.decisions() > saved);
    let written = rmp_serde::to_vec_named(&ledger).unwrap();
    let mut next: Ledger<u32, u64> = rmp_serde::from_slice(&written).unwrap();
    next.set_sources_answered(false);
    next.update([(ADDRESS, 9)], now, |_, _| None, |o| o);
    assert_eq!((total(&next, "a"), next.pending()), (Some(5), 4));
}

#[test]
fn address_keeps_its_owner_until_all_sources_have_answered() {
    let mut ledger = Ledger::of_reused_keys();
    let start = Instant::now();
    let at = |n| start + Duration::from_secs(n);
    ledger.update([(1, 5)], at(0), |_, _| Some(Owner::new("shop", "a")), |o| o);
    ledger.set_sources_answered(false);
    ledger.update([(1, 9)], at(1), |_, _| None, |o| o);
    assert_eq!((ledger.pending(), total(&ledger, "a")), (0, Some(9)));
    ledger.set_sources_answered(true);
    ledger.update([(1, 12)], at(2), |_, _| None, |o| o);
    assert_eq!((ledger.pending(), total(&ledger, "a")), (3, Some(9)));
}

#[test]
fn counts_reported_after_the_last_save_keep_their_owner() {
    let mut ledger = Ledger::of_reused_keys();
    let start = Instant::now();
    let named = |name: &'static str| move |_: &u32, _| Some(Owner::new("shop", name));
    ledger.update([(1, 5)], start, named("a"), |o| o);
    let mut written = Vec::new();
    rmp_serde::encode::write_named(&mut written, &ledger).unwrap();
    // These counts are reported, but not saved, because no owner has changed.
    ledger.update([(1, 9)], start, named("a"), |o| o);
    assert_eq!(total(&ledger, "a"), Some(9));
    let mut next: Ledger<u32, u64> = rmp_serde::from_slice(&written).unwrap();
    next.update([(1, 9)], start, named("b"), |o| o);
    assert_eq!((total(&next, "a"), total(&next, "b")), (Some(9), None));
    next.update([(1, 12)], start, named("b"), |o| o);
    assert_eq!((total(&next, "a"), total(&next, "b")), (Some(9), Some(3)));
}

#[test]
fn key_recreated_since_the_last_save_counts_from_zero() {
    let counts = |created, table_full| {
        let of_family = tracer_common::neigh::Counts {
            created,
            table_full,
            ..Default::default()
        };
        [of_family, tracer_common::neigh::Counts::default()]
    };
    let mut ledger = Ledger::default();
    let now = Instant::now();
    let name = |_: &u32, _| Some(Owner::new("shop", "a"));
    ledger.update([(1, counts(5, 90))], now, name, |o| o);
    let mut written = Vec::new();
    rmp_serde::encode::write_named(&mut written, &ledger).unwrap();
    let mut next: Ledger<u32, crate::aggregate::figures::NeighCounts> =
        rmp_serde::from_slice(&written).unwrap();
    // The sum is higher than before, but one counter is lower.
    next.update([(1, counts(200, 2))], now, name, |o| o);
    let totals = next.totals();
    assert_eq!(totals[&Owner::new("shop", "a")], counts(205, 92));
}

/// Removes the idle keys of all owners. Nothing was counted since the last reading.
fn retire(
    ledger: &mut Ledger<u32, u64>,
    now: Instant,
    idle: Duration,
    ended: impl Fn(&Owner) -> bool,
) -> Vec<u32> {
    let left = ledger.retire(now, idle, |_, _| true, ended, |_| Deletion::NotFound);
    left.into_iter().map(|(key, _)| key).collect()
}

/// An idle client may become active again before its key is removed from the kernel.
#[test]
fn counts_added_during_key_removal_go_to_the_owner() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    let name = |_: &u32, _| Some(Owner::new("shop", "a"));
    ledger.update([(1, 5), (2, 1), (3, 1), (4, 3)], start, name, |o| o);
    let left = ledger.retire(
        start + GRACE,
        GRACE,
        |_, _| true,
        |_| false,
        |key| match key {
            1 => Deletion::Done(7),
            2 => Deletion::Failed,
            // This key had been removed before, and has come back.
            4 => Deletion::Done(0),
            _ => Deletion::NotFound,
        },
    );
    assert_eq!(left.len(), 3);
    assert_eq!(total(&ledger, "a"), Some(12));
    // A key that could not be removed is not counted twice.
    ledger.update([(2, 4)], start + GRACE, name, |o| o);
    assert_eq!(total(&ledger, "a"), Some(15));
}

#[test]
fn totals_of_deleted_pods_are_removed_and_others_are_kept() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    let name = |key: &u32, _| {
        Some(if *key == 1 {
            Owner::new("shop", "a")
        } else {
            Owner::unknown()
        })
    };
    ledger.update([(1, 5), (2, 3)], start, name, |o| o);
    let ended = Owner::is_pod;
    assert!(retire(&mut ledger, start, GRACE, ended).is_empty());
    let mut gone = retire(&mut ledger, start + GRACE, GRACE, ended);
    gone.sort_unstable();
    assert_eq!(gone, [1, 2]);
    assert_eq!(
        (total(&ledger, "a"), total(&ledger, "(unknown)")),
        (None, Some(3))
    );
}

#[test]
fn total_is_kept_until_the_owners_last_key_is_removed() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    let name = |_: &u32, _| Some(Owner::new("shop", "a"));
    ledger.update([(1, 5), (2, 1)], start, name, |o| o);
    let later = start + GRACE;
    ledger.update([(1, 5), (2, 2)], later, name, |o| o);
    // The pod is gone, but one of its processes still runs.
    let ended = |_: &Owner| true;
    assert_eq!(retire(&mut ledger, later, GRACE, ended), [1]);
    assert_eq!(total(&ledger, "a"), Some(7));
    let left = retire(&mut ledger, later + GRACE, GRACE, ended);
    assert_eq!((left, total(&ledger, "a")), (vec![2], None));
}

#[test]
fn hold_time_of_pending_counts_restarts_with_the_agent() {
    let mut ledger: Ledger<u32, u64> = Ledger::default();
    let start = Instant::now();
    ledger.update([(1, 5)], start, |_, _| None, |o| o);
    let mut written = Vec::new();
    rmp_serde::encode::write_named(&mut written, &ledger).unwrap();
    let mut next: Ledger<u32, u64> = rmp_serde::from_slice(&written).unwrap();
    let later = start + HOLD;
    next.attribute_by_guess(later, |_| Some(Owner::other()));
    next.update([(1, 5)], later, |_, _| None, |o| o);
    assert_eq!((next.pending(), next.totals().len()), (5, 0));
    let name = |_: &u32, _| Some(Owner::new("shop", "a"));
    next.update([(1, 6)], later + HOLD / 2, name, |o| o);
    assert_eq!(total(&next, "a"), Some(6));
}

#[test]
fn owner_is_guessed_after_the_hold_time() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    let name = |_: &u32, _| Some(Owner::new("shop", "a"));
    let of_one = |key: &u32| (*key == 1).then(|| Owner::new("shop", "b"));
    ledger.update([(1, 5), (2, 7)], start, |_, _| None, |o| o);
    ledger.attribute_by_guess(start + HOLD / 2, of_one);
    assert_eq!((ledger.pending(), ledger.decisions()), (12, 0));
    ledger.attribute_by_guess(start + HOLD, of_one);
    assert_eq!((ledger.pending(), ledger.decisions()), (7, 1));
    assert_eq!(total(&ledger, "b"), Some(5));
    ledger.update([(2, 7)], start, name, |o| o);
    assert_eq!(ledger.decisions(), 2);
    // A key with a known owner needs no new decision.
    ledger.update([(2, 8)], start, name, |o| o);
    assert_eq!((total(&ledger, "a"), ledger.decisions()), (Some(8), 2));
    // The count is lower, so the key had been removed from the kernel.
    ledger.update([(2, 1)], start, name, |o| o);
    assert_eq!((total(&ledger, "a"), ledger.decisions()), (Some(9), 3));
    let next = |_: &u32, _| Some(Owner::new("shop", "c"));
    ledger.update([(2, 1)], start, next, |o| o);
    assert_eq!(ledger.decisions(), 4);
}

#[test]
fn evicted_key_adds_to_its_total_when_it_returns() {
    let mut ledger = Ledger::default();
    let start = Instant::now();
    let name = |_: &u32, _| Some(Owner::new("shop", "a"));
    ledger.update([(1, 5), (2, 1)], start, name, |o| o);
    let later = start + CROWDED_GRACE;
    ledger.update([(1, 5), (2, 2)], later, name, |o| o);
    // The pod still exists, and one of its keys is in use.
    let left = retire(&mut ledger, later, CROWDED_GRACE, |_| false);
    assert_eq!((left, total(&ledger, "a")), (vec![1], Some(7)));
    assert!(!ledger.has(&1) && ledger.has(&2));
    assert_eq!(ledger.decisions(), 3);
    ledger.update([(1, 1), (2, 2)], later, name, |o| o);
    assert_eq!(total(&ledger, "a"), Some(8));
}

#[test]
fn owner_beyond_the_limit_counts_as_other() {
    let mut ledger = Ledger::default();
    let now = Instant::now();
    ledger.update(
        [(1, 5)],
        now,
        |_, _| Some(Owner::new("shop", "a")),
        |_| Owner::other(),
    );
    assert_eq!(total(&ledger, "(other)"), Some(5));
}
