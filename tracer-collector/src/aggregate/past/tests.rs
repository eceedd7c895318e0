//! The table on a clock that the tests set.

use std::time::Duration;

use proptest::{
    prelude::RngExt as _,
    test_runner::{RngAlgorithm, TestRng},
};

use super::*;

const POD: &str = "shop/cart-7d9f8b6c54-x2k4p";
/// The same workload after a rollout.
const NEW_POD: &str = "shop/cart-5b6c7d8f94-q8w7z";
const HOUR: u64 = 3600;

fn at(second: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_017 + second)
}

fn server(host: u16) -> Peer {
    let [high, low] = host.to_be_bytes();
    Peer::server(Transport::Tcp, ([10, 0, high, low], 80).into())
}

fn calls(answered: u64, failed: u64) -> Counts {
    Counts {
        answered,
        failed,
        answer_seconds: (answered > 0).then_some(0.01),
    }
}

/// The same calls at each reading.
fn play(table: &mut Table, (pod, peer): (&str, Peer), [from, until]: [u64; 2], each: Counts) {
    for second in (from..until).step_by(5) {
        table.add(pod, peer, (each, 0.0), at(second));
    }
}

fn past(table: &Table, row: (&str, Peer), second: u64) -> Past {
    *table.of(row, true, Wait::default(), at(second)).unwrap()
}

#[test]
fn an_outage_keeps_its_start_and_its_past_for_two_days_and_over_a_restart() {
    let (mut table, row) = (Table::default(), (POD, server(1)));
    play(&mut table, row, [0, 25], calls(20, 0));
    play(&mut table, row, [25, 24 * HOUR], calls(14, 6));
    let bytes = table.to_bytes("node1").unwrap();
    let mut table = Table::of_bytes(&bytes, "node1").unwrap();
    let (row, end) = ((NEW_POD, server(1)), 49 * HOUR);
    play(&mut table, row, [24 * HOUR, end], calls(14, 6));
    let change = past(&table, row, end).fails_more.unwrap();
    assert_eq!(change.before.counts, calls(100, 0));
    assert_eq!(*change.after.since, at(25));
    assert_eq!(change.after.counts.failed, (end - 25) / 5 * 6);

    play(&mut table, row, [end, end + 125], calls(20, 0));
    assert_eq!(past(&table, row, end + 125).fails_more, None);
    // The outage is no part of the past with which the next one is compared.
    play(&mut table, row, [end + 125, end + 150], calls(19, 1));
    let change = past(&table, row, end + 150).fails_more.unwrap();
    assert_eq!(
        (change.before.counts.failed, *change.after.since),
        (0, at(end + 125))
    );
}

#[test]
fn a_steady_share_of_failures_is_seldom_taken_for_a_rise() {
    let mut random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut rises = 0;
    for share in [0.002, 0.02, 0.1, 0.5, 0.95].repeat(40) {
        let (mut table, row) = (Table::default(), (POD, server(1)));
        for second in (0..900).step_by(5) {
            let failed = (0..10).filter(|_| random.random_bool(share)).count() as u64;
            table.add(POD, row.1, (calls(10 - failed, failed), 0.0), at(second));
        }
        rises += u32::from(past(&table, row, 900).fails_more.is_some());
    }
    assert!(rises <= 2, "{rises} of 200");
}

#[test]
fn a_peer_has_the_past_of_the_one_that_it_replaces_but_not_of_one_that_goes_on() {
    for (old, old_until, is_worse) in [
        (calls(20, 0), 300, true),
        (calls(20, 0), 400, false),
        (calls(0, 20), 300, false),
    ] {
        let mut table = Table::default();
        for second in (0..400).step_by(5) {
            let now = [second, second + 1];
            if second < old_until {
                play(&mut table, (POD, server(1)), now, old);
            }
            if second >= 300 {
                play(&mut table, (POD, server(2)), now, calls(0, 20));
            }
        }
        let change = past(&table, (POD, server(2)), 400).fails_more;
        let change = change.map(|change| (change.replaced, *change.after.since));
        assert_eq!(change, is_worse.then_some((true, at(300))));
    }
}

#[test]
fn a_missing_name_that_came_with_a_rollout_is_worse_than_the_earlier_names() {
    for (pod, until, is_worse) in [
        (NEW_POD, 130, true),
        (NEW_POD, 110, false),
        (POD, 130, false),
    ] {
        let mut table = Table::default();
        let [known, missing] = ["db", "dbb"].map(|name| table.name(POD, name));
        play(&mut table, (POD, known), [0, 100], calls(1, 0));
        for second in (100..until).step_by(5) {
            play(&mut table, (pod, known), [second, second + 1], calls(1, 0));
            play(
                &mut table,
                (pod, missing),
                [second, second + 1],
                calls(0, 5),
            );
        }
        let change = past(&table, (pod, missing), until).fails_more;
        assert_eq!(change.map(|of| of.replaced), is_worse.then_some(true));
    }
}

#[test]
fn answers_that_came_while_the_first_failed_calls_waited_are_no_past() {
    for (first_failure, is_worse) in [(30, false), (35, true)] {
        let (mut table, row) = (Table::default(), (POD, server(1)));
        play(&mut table, row, [0, first_failure], calls(50, 0));
        for second in (first_failure..200).step_by(5) {
            table.add(POD, row.1, (calls(50, 10), 30.0), at(second));
        }
        assert_eq!(past(&table, row, 200).fails_more.is_some(), is_worse);
    }
}

/// A new replica got its first long poll after 17 s. That poll was given up before the reading at 30 s.
#[test]
fn only_the_answers_before_that_wait_show_that_it_was_better() {
    for (waited, is_worse) in [(0.1, true), (13.0, false)] {
        let (mut table, row) = (Table::default(), (POD, server(1)));
        play(&mut table, row, [0, 30], calls(5, 0));
        for second in (30..200).step_by(5) {
            table.add(POD, row.1, (calls(4, 1), waited), at(second));
        }
        assert_eq!(past(&table, row, 200).fails_more.is_some(), is_worse);
    }
}

/// The first reading came 4 s after the first call, and the server hung from 4 s after that.
#[test]
fn a_few_seconds_of_answers_are_a_past_for_any_timeout() {
    for (timeout, answered) in [(1, 7), (10, 7), (30, 0), (60, 0)] {
        let (mut table, row) = (Table::default(), (POD, server(1)));
        table.add(POD, row.1, (calls(24, 0), 0.0), at(4));
        table
            .workloads
            .values_mut()
            .for_each(|rows| rows[0].began(4));
        let first = (8 + timeout..200).find(|second| second % 5 == 4).unwrap();
        for second in (9..200).step_by(5) {
            let failed = if second < first { 0 } else { 3 };
            let waited = (calls(answered, failed), (first - 8) as f64);
            table.add(POD, row.1, waited, at(second));
        }
        assert!(past(&table, row, 200).fails_more.is_some(), "{timeout}");
    }
}

#[test]
fn an_open_call_hangs_if_it_waits_far_longer_than_any_before() {
    let (mut table, row) = (Table::default(), (POD, server(1)));
    let hangs = |table: &Table, seconds: f64| {
        let (wait, now) = (Wait { calls: 1, seconds }, at(100 + seconds as u64));
        (table.of(row, false, wait, now)).is_some_and(|past| past.fails_more.is_some())
    };
    play(&mut table, row, [0, 10], calls(1, 0));
    assert!(!hangs(&table, 600.0));
    play(&mut table, row, [10, 100], calls(1, 0));
    assert!(hangs(&table, 10.0) && !hangs(&table, 9.0));
    table.add(POD, row.1, (calls(1, 0), 30.0), at(100));
    assert!(hangs(&table, 90.0) && !hangs(&table, 60.0));
    let wait = Wait {
        calls: 1,
        seconds: 90.0,
    };
    let new = table.of((POD, server(2)), false, wait, at(200)).unwrap();
    assert!(new.fails_more.unwrap().replaced);
}

#[test]
fn slower_answers_are_shown_with_their_start_until_they_are_quick_again() {
    let (mut table, row) = (Table::default(), (POD, server(1)));
    let slow = Counts {
        answer_seconds: Some(0.25),
        ..calls(5, 0)
    };
    play(&mut table, row, [0, 343], calls(5, 0));
    play(&mut table, row, [343, 600], slow);
    let slower = past(&table, row, 600).slower.unwrap();
    let means = [slower.before, slower.after].map(|period| period.counts.answer_seconds);
    assert_eq!(
        (means, *slower.after.since),
        ([Some(0.01), Some(0.25)], at(343))
    );
    play(&mut table, row, [600, 720], calls(5, 0));
    assert_eq!(table.of(row, false, Wait::default(), at(720)), None);
}

#[test]
fn a_name_is_the_same_row_however_it_is_written_and_is_not_stored() {
    let mut table = Table::default();
    let whole = table.name(POD, "prices.shop.svc.cluster.local");
    play(&mut table, (POD, whole), [0, 60], calls(1, 0));
    let row = |name| table.name(NEW_POD, name) == whole;
    assert_eq!(
        ["prices", "prices.shop", "prices.bank"].map(row),
        [true, true, false]
    );
    assert_ne!(Table::default().name(POD, "prices.shop"), whole);
}

#[test]
fn a_day_of_250_pods_with_20_peers_each_fits_and_more_is_cut() {
    let mut table = Table::default();
    let pods: Vec<String> = (0..400).map(|pod| format!("shop/pod{pod}")).collect();
    // Earlier minutes are joined anyway, so a call in each hour gives the same steps.
    let times = (0..24).map(|hour| hour * HOUR);
    for second in times.chain((0..=60).map(|minute| 24 * HOUR + minute * 60)) {
        for (pod, peer) in pods[..250]
            .iter()
            .flat_map(|pod| (0..20).map(move |peer| (pod, peer)))
        {
            table.add(pod, server(peer), (calls(100, 0), 0.0), at(second));
        }
    }
    let end = 25 * HOUR;
    let sums: Vec<Sum> = table.between(at(0), at(end)).collect();
    assert_eq!(sums.len(), 5000);
    assert!(sums.iter().all(|sum| *sum.calls.since <= at(2 * HOUR)));
    assert!(table.bytes() <= MOST_BYTES && MOST_BYTES < 8 << 20);

    for (pod, peer) in pods[250..]
        .iter()
        .flat_map(|pod| (0..200).map(move |peer| (pod, peer)))
    {
        table.add(pod, server(peer), (calls(1, 0), 0.0), at(end + 1));
    }
    table.sweep(seconds(at(end + 2)));
    assert!((MOST_BYTES - 65_536..=MOST_BYTES).contains(&table.bytes()));
}

#[test]
fn a_scan_keeps_its_total_and_displaces_no_row() {
    let mut table = Table::default();
    play(&mut table, (POD, server(0)), [0, 60], calls(5, 0));
    for host in 1..=10_000 {
        table.add(POD, server(host), (calls(0, 1), 0.0), at(60));
    }
    let sums: Vec<Counts> = (table.between(at(0), at(60)))
        .map(|sum| sum.calls.counts)
        .collect();
    assert_eq!(sums.len(), MOST_ROWS + 1);
    let all: Counts = sums.into_iter().sum();
    assert_eq!((all.answered, all.failed), (60, 10_000));
}

#[test]
fn a_file_that_is_damaged_or_of_another_node_is_refused() {
    let mut table = Table::default();
    play(&mut table, (POD, server(1)), [0, 600], calls(5, 1));
    let bytes = table.to_bytes("node1").unwrap();
    assert_eq!(
        Table::of_bytes(&bytes, "node1").unwrap().workloads,
        table.workloads
    );
    for (bytes, node, error) in [
        (&bytes[..], "node2", "node1"),
        (&bytes[..bytes.len() - 4], "node1", "damaged"),
        (b"text", "node1", "no past"),
    ] {
        let found = Table::of_bytes(bytes, node).unwrap_err().to_string();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn the_history_gets_each_failed_call_once_even_beyond_the_limit_of_rows() {
    let mut table = Table::default();
    for port in 1..=10_000 {
        let called = Called::Connects(([10, 0, 0, 1], port).into());
        table.book(&Owner::Kernel, called, (calls(1, 3), 0.0), at(0));
    }
    let rows = table.between(at(0), at(1));
    assert_eq!(rows.map(|row| row.calls.counts.failed).sum::<u64>(), 30_000);
    let taken = table.take_failed();
    let own = &taken.0[&(Owner::Kernel.to_string(), None)];
    assert_eq!(
        (own.len(), own.values().sum::<u64>()),
        (MOST_ROWS + 1, 30_000)
    );
    assert_eq!(table.take_failed(), FailedCalls::default());
}
