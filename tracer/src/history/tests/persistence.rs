//! What the next agent reads, and what the answer has of long ago.

use super::*;
use crate::history::{
    clock::Moment,
    store::{Store, Unsaved},
};

/// Saves and restores, as when an agent is killed and another one starts `pause` seconds later.
pub(super) fn restart(node: &mut Node, pause: u64) {
    let (last, open) = node.tracker.saved();
    let open = serde_json::from_str(&serde_json::to_string(&open).unwrap()).unwrap();
    node.second += pause;
    let now = node
        .clock
        .read(Duration::from_secs(DAY + node.second), node.now());
    node.tracker = Tracker::restore(last, open, now);
}

#[test]
fn finding_continues_across_a_restart() {
    let mut node = Node::new();
    node.looks(600, |node| vec![full(node, 0)]);
    restart(&mut node, 900);
    // The new agent sees nothing yet, and counts from its own start.
    node.looks(3, |_| Vec::new());
    let since = node.second;
    node.looks(100, |node| vec![full(node, since)]);
    node.looks(310, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Critical table-full 37: 4.8 % fail
    13:26:42 1 Ended Critical table-full 37: resolved: IPv4 neighbour table full; at least 700 new entries were refused
    ");
}

#[test]
fn a_finding_that_ended_while_no_agent_ran_ends() {
    let mut node = Node::new();
    node.looks(60, |node| vec![full(node, 0)]);
    restart(&mut node, 900);
    node.looks(310, |_| Vec::new());
    insta::assert_snapshot!(node.story(), @"
    13:00:00 1 Started Critical table-full 37: 4.8 % fail
    13:00:59 1 Ended Critical table-full 37: resolved: IPv4 neighbour table full; at least 60 new entries were refused
    ");
}

#[test]
fn a_finding_ends_after_a_reboot_that_sets_the_clock_back() {
    let mut node = Node::new();
    node.second = 7200;
    node.looks(60, |node| vec![full(node, 7200)]);
    node.set = -3600;
    let up = Duration::from_secs(DAY + node.second);
    node.clock = Clock::at(2, up, node.now());
    restart(&mut node, 0);
    node.looks(290, |_| Vec::new());
    assert!(!node.tracker.is_empty());
    node.looks(20, |_| Vec::new());
    assert!(node.tracker.is_empty());
    let last = node.records.last().unwrap();
    assert_eq!((last.entry.change, last.at.boot), (Change::Ended, 1));
}

#[test]
fn only_the_file_that_tracer_chooses_has_a_maximum_age() {
    let mut node = Node::new();
    node.looks(60, |node| vec![full(node, 0)]);
    let now = Clock::new().now();
    // One record an hour for 30 days, from an earlier boot.
    let hours_ago = |hours: u64| Moment {
        boot: now.boot.wrapping_add(1),
        up: 0,
        day: now.day - hours * 3_600_000 - 60_000,
    };
    let mut archive = Archive::default();
    for hours in (0..30 * 24).rev() {
        archive.push(Record {
            at: hours_ago(hours),
            ..node.records[0].clone()
        });
    }
    let earlier = SavedHistory {
        seen: now,
        head: Head::default(),
        archive,
    };
    let history = History::new("n1", Some(earlier));
    let folder = tempfile::tempdir().unwrap();
    let (own, named) = (folder.path().join("own"), folder.path().join("history.gz"));
    for (named, records, dropped) in [
        (None, 7 * 24, Some(hours_ago(7 * 24))),
        (Some(&*named), 30 * 24, None),
    ] {
        let mut store = Store::new(None, named, Some(&own));
        store.save(Unsaved::Shutdown, |max_age| history.to_bytes(max_age));
        let archive = store.load("n1").unwrap().archive;
        assert_eq!(archive.records().len(), records);
        assert_eq!(archive.dropped(), dropped);
    }
    crate::history::delete(&own).unwrap();
    assert!(!own.exists() && named.exists());
}

#[test]
fn a_finding_that_lasts_is_in_the_answer_although_its_records_were_dropped() {
    let mut node = Node::new();
    node.looks(60, |node| vec![full(node, 0)]);
    let (last_finding, open) = node.tracker.saved();
    let head = Head {
        last_finding,
        open,
        ..Head::default()
    };
    let earlier = SavedHistory {
        seen: head.written,
        head,
        archive: Archive::default(),
    };
    let history = History::new("n1", Some(earlier));
    for since in [None, Some(Duration::from_hours(1))] {
        for (pod, count) in [(None, 1), (Some("shop/cart-20"), 1), (Some("shop/web"), 0)] {
            assert_eq!(history.answer(since, pod).entries.len(), count, "{pod:?}");
        }
    }
}

/// Two entries for each of so many findings, with sentences and figures of a usual length.
fn records(findings: u64) -> Vec<Record> {
    let mut node = Node::new();
    let (snapshot, _) = recordings::load("conntrack-full");
    let [observed, ..] = &first_look(&snapshot, &[])[..] else {
        panic!("nothing is wrong");
    };
    for n in 0..findings {
        let mut observed = observed.clone();
        observed.subject = format!("10.{}.{}.7:443", n / 256, n % 256);
        write!(observed.sentence, "; {n} of {} fail", n * n % 7919).unwrap();
        observed.pods = (0..n % 12)
            .map(|pod| format!("shop/cart-{:x}", (n + pod) * 7919))
            .collect();
        node.second += 30;
        node.look(vec![observed]);
        node.second += 4;
        node.look(Vec::new());
        node.second += 310;
        node.look(Vec::new());
        node.tracker = Tracker::default();
    }
    node.records
}

#[test]
fn a_day_with_a_hundred_findings_an_hour_fits() {
    let mut archive = Archive::default();
    let records = records(24 * 100);
    for record in &records {
        archive.push(record.clone());
    }
    assert_eq!(records.len(), 4800);
    assert!(archive.size() < 1 << 20, "{}", archive.size());
    assert_eq!(archive.dropped(), None);
    assert_eq!(archive.records(), records);
    // More days: the oldest go first, and what is left is complete.
    while archive.dropped().is_none() {
        for record in &records {
            archive.push(record.clone());
        }
    }
    assert!(archive.size() < 3 << 20, "{}", archive.size());
    assert!(archive.records().ends_with(&records));
}

#[test]
fn ended_finding_with_1000_pods_is_saved() {
    let mut node = Node::new();
    let name = |n: u64| format!("shop/{}-{n}", "long".repeat(50));
    node.looks(6, |node| {
        vec![Observed {
            pods: (0..1000).map(name).collect(),
            ..full(node, 0)
        }]
    });
    node.looks(310, |_| Vec::new());
    let mut archive = Archive::default();
    for record in &node.records {
        archive.push(record.clone());
    }
    let (sizes, bytes) = archive.to_blocks();
    let read = Archive::of_blocks(&sizes, &bytes, None).unwrap().records();
    let entries = |records: &[Record]| -> Vec<Entry> {
        records.iter().map(|record| record.entry.clone()).collect()
    };
    assert_eq!(read.len(), 2);
    assert_eq!(entries(&read), entries(&node.records));
}

#[test]
fn saved_history_round_trips_and_truncated_files_are_refused() {
    let mut archive = Archive::default();
    for record in records(150) {
        archive.push(record);
    }
    let mut node = Node::new();
    node.looks(60, |node| vec![full(node, 0)]);
    let (last_finding, open) = node.tracker.saved();
    let head = Head {
        node: "n1".into(),
        last_finding,
        open,
        ..Head::default()
    };
    let bytes = saved::to_bytes(head, &archive).unwrap();
    let (head, read) = saved::of_bytes(&bytes).unwrap();
    assert_eq!(
        (&*head.node, head.last_finding, head.open.len()),
        ("n1", 1, 1)
    );
    assert_eq!(read.records(), archive.records());
    for length in [0, 5, 200, bytes.len() - 100] {
        assert!(saved::of_bytes(&bytes[..length]).is_err(), "{length}");
    }
    for foreign in [&b"text"[..], b"{}", &[0; 100]] {
        assert!(saved::of_bytes(foreign).is_err());
    }
}

/// As earlier agents wrote it, and with fields of a later one.
#[test]
fn a_history_of_another_version_is_read() {
    let at = r#"{"boot":7,"up":86400000,"day":1767358800000}"#;
    let entry = r#"{"time":"","change":"started","finding":3,"rule":"dead-endpoint","subject":"10.0.0.9:80",
        "severity":"warning","pods":["shop/cart"],"pod_count":1,"sentence":"shop/cart calls 10.0.0.9:80",
        "next":"tracer top","figures":{"attempts":5},"later":[1]}"#;
    let record = format!(r#"{{"at":{at},"entry":{entry},"more_pods":[]}}"#).replace('\n', "");
    let unknown = record.replace("started", "paused");
    let records = gzip(&format!("{record}\n{unknown}\n"));
    let open = format!(
        r#"{{"id":3,"rule":"dead-endpoint","subject":"10.0.0.9:80","pod":null,"destination":"10.0.0.9:80",
        "started":{at},"noticed":{at},"seen":{at},"failed":{at},"pods":["shop/cart"],"uncounted":2,
        "totals":[{{"words":["TCP connect failed","TCP connects failed"],"before":30,"now":15,"earlier":5,"events":9,
        "is_lower_bound":false,"lacks_events":true,"pods":{{"shop/cart":9}},"earlier_pods":{{"shop/cart":4}}}}],
        "pod_starts":{{"shop/cart":{at}}},"recreated":{{"shop/cart":{{}}}},"lineage":{{"pods":{{"shop/cart":{{"uid":"2"}}}}}},
        "told":{{"at":{at},"record":{record},"share":0.5,"worst":"warning","title":"calls failing"}}}}"#
    );
    let head = format!(
        r#"{{"tracer_history":1,"node":"n1","written":{at},"began":{at},"gaps":[[{at},{at}]],"last_finding":3,
        "open":[{open}],"witnesses":[[{record},{at}]],"dropped":null,"blocks":[{{"bytes":{},"last":{at}}}],"later":{{}}}}"#,
        records.len()
    );
    let bytes = [gzip(&head), records].concat();
    let (head, archive) = saved::of_bytes(&bytes).unwrap();
    assert_eq!((head.last_finding, head.gaps.len()), (3, 1));
    let read = archive.records();
    assert_eq!(read.len(), 1, "{read:?}");
    assert_eq!(read[0].entry.figures["attempts"], 5);
    let now = read[0].at;
    assert_eq!(
        head.open[0].totals.start_of_recreated("shop/cart"),
        Some(now)
    );
    let tracker = Tracker::restore(head.last_finding, head.open, now);
    assert_eq!(tracker.open().collect::<Vec<_>>(), [&read[0]]);
    assert_eq!(tracker.affecting("shop/cart"), [3]);
    let so_far = tracker.so_far().next().unwrap();
    assert_eq!(
        so_far.entry.sentence,
        "goes on: calls failing; at least 42 TCP connects failed"
    );
    let total = &so_far.entry.course.unwrap().totals[0];
    assert_eq!(
        [total.pods["shop/cart"], total.earlier_pods["shop/cart"]],
        [9, 4]
    );
}

fn gzip(text: &str) -> Vec<u8> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(text.as_bytes()).unwrap();
    gzip.finish().unwrap()
}
