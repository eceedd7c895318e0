//! Questions with `--error` and `--to`, true ones and false ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use tracer_diagnosis::{
    Health, Verdict,
    complaint::{Complaint, explain, kind::Kind, log::Log},
    render::text,
    verdict::finding::Weight,
};

use crate::cases::case;
use crate::cases::check_all;

fn complaint(error: Option<&str>, to: Option<&str>) -> Complaint {
    Complaint {
        log: error.map(Log::of),
        to: to.map(|to| to.parse().unwrap()),
        is_subject: false,
    }
}

/// The first text in the manual's section. It stands for all kinds of that section.
fn of_kind(kind: Kind) -> Complaint {
    let mut complaint = complaint(explain::section(kind).split('`').nth(1), None);
    let alike = Kind::ALL
        .into_iter()
        .filter(|of| of.meaning().title == kind.meaning().title);
    complaint.log.as_mut().unwrap().errors[0].kinds = alike.collect::<Vec<_>>().leak();
    complaint
}

pub fn words(verdict: &Verdict) -> String {
    text::text(verdict)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

fn serious(verdict: &Verdict) -> BTreeSet<String> {
    let findings = verdict
        .findings
        .iter()
        .filter(|of| of.weight > Weight::Noted);
    findings
        .map(|of| format!("{} {:?} {}", of.cause, of.certainty, of.headline))
        .collect()
}

/// What an answer to a complaint must not do, given the answer to the plain question.
fn flaws(plain: &Verdict, verdict: &Verdict) -> Vec<String> {
    let (matched, mut flaws) = (verdict.complaint.as_ref().unwrap(), Vec::new());
    let (before, after) = (serious(plain), serious(verdict));
    flaws.extend(
        (before.symmetric_difference(&after)).map(|of| format!("it creates or hides {of}")),
    );
    for found in matched.all() {
        let is_excused = found.harmless.is_some();
        if is_excused == found.has_failed || is_excused && !found.causes.is_empty() {
            flaws.push(format!("it is neither failed nor excused: {found:?}"));
        }
    }
    let health = match plain.health {
        Health::Fine | Health::Unknown if matched.count + matched.others_count > 0 => {
            Health::Warning
        }
        health => health,
    };
    flaws.extend((verdict.health != health).then(|| format!("it is {:?}", verdict.health)));
    flaws
}

/// Each recording gets each kind of error, and most of those complaints are false.
#[test]
#[ignore = "slow: it judges each recording with each kind of error"]
fn a_complaint_creates_and_hides_no_cause_and_the_manual_lists_those_that_give_it() {
    let unlisted = Mutex::new(BTreeMap::<_, BTreeSet<_>>::new());
    check_all(|answers| {
        let Ok(plain) = answers.verdict() else {
            return Vec::new();
        };
        let of_one = |kind| {
            let verdict = of_kind(kind).verdict(answers).unwrap();
            let direct = verdict
                .complaint
                .iter()
                .flat_map(|of| &of.matches)
                .filter(|of| of.is_direct);
            let causes = direct.flat_map(|of| of.causes.iter().copied());
            let causes = causes.filter(|id| {
                *id != "unknown" && !explain::section(kind).contains(&format!("[{id}]"))
            });
            unlisted
                .lock()
                .unwrap()
                .entry(kind)
                .or_default()
                .extend(causes);
            if kind == Kind::ConnectTimeout {
                tracer_reference::schema::assert_fits("verdict", [&verdict]);
            }
            let flaws = flaws(&plain, &verdict).into_iter();
            flaws.map(move |flaw| format!("{kind:?}: {flaw}"))
        };
        let mut kinds = Kind::ALL.to_vec();
        kinds.dedup_by_key(|kind| kind.meaning().title);
        kinds.into_iter().flat_map(of_one).collect()
    });
    let unlisted = unlisted.into_inner().unwrap();
    assert!(unlisted.values().all(BTreeSet::is_empty), "{unlisted:?}");
}

/// The texts are those of the people who reported these faults.
#[test]
fn the_answer_has_the_deciding_evidence() {
    for (name, error, to, facts) in [
        (
            "balancer-closes-quiet-streams",
            Some("error: unexpected EOF"),
            None,
            &[
                "warning; 14 calls match your error",
                "closed by the server",
                "6.0 s idle",
                "may be harmless",
            ][..],
        ),
        (
            "outside-remembers-source-ports",
            Some("Connection refused"),
            Some("203.0.113.113:8113"),
            &[
                "warning; 72 calls",
                "the source port takes only",
                "[outside-server-refuses]",
            ],
        ),
        (
            "plain-http2-to-outside-tls",
            Some("context deadline exceeded"),
            None,
            &[
                "fails; 24 calls match",
                "http2",
                "0 B back",
                "a retrying client",
            ],
        ),
        (
            "two-nodes-hold-one-address",
            Some("read tcp 192.0.2.1:50000->203.0.113.121:16421: read: connection reset by peer"),
            None,
            &["203.0.113.121:16421 (held by 2 nodes: node2 and node3)"],
        ),
        (
            "rollout-ends-busy-connections",
            Some("Post \"https://webhook.s417.svc:443/?timeout=5s\": EOF"),
            None,
            &["7 calls match", "in a pod that is deleted"],
        ),
        (
            "datagrams-miss-host-port",
            None,
            Some(":18428"),
            &["warning; 177 UDP datagrams", "no_socket"],
        ),
        (
            "connect-without-timeout",
            None,
            Some("203.0.113.129"),
            &["1 call to 203.0.113.129:5432: still connecting"],
        ),
        (
            "balancer-closes-quiet-streams",
            Some("out of cheese"),
            None,
            &["unknown error; 14 calls did not end normally"],
        ),
        (
            "balancer-closes-quiet-streams",
            Some("ECONNREFUSED"),
            None,
            &[
                "no call matches your error",
                "no connect was refused",
                "203.0.113.125:16443: 30 served",
            ],
        ),
        (
            "outside-remembers-source-ports",
            Some("dial tcp 192.0.2.1:8113: connect: connection refused"),
            None,
            &[
                "warning; no call matches your error",
                "72 others may",
                "info[outside-server-refuses]",
            ],
        ),
    ] {
        let words = words(&complaint(error, to).verdict(case(name)).unwrap());
        for fact in facts {
            assert!(words.contains(fact), "{name} lacks {fact}:\n{words}");
        }
    }
}

#[test]
fn calls_that_give_only_a_warning_count_as_failed_if_somebody_complains() {
    for (name, error, calls) in [
        (
            "cancel-requests-at-outside-postgres",
            "server closed the connection unexpectedly",
            13,
        ),
        (
            "hedged-downloads-from-outside",
            "203.0.113.144:18444: timed out",
            36,
        ),
    ] {
        let plain = case(name).verdict().unwrap();
        assert!(plain.has_no_fault() && plain.health == Health::Warning);
        assert!(text::manual(&plain).contains("--error"));
        let verdict = complaint(Some(error), None).verdict(case(name)).unwrap();
        let first = &verdict.complaint.as_ref().unwrap().matches[0];
        assert_eq!((verdict.health, first.count), (Health::Warning, calls));
        assert!(first.has_failed && first.harmless.is_none(), "{first:?}");
    }
}

#[test]
fn an_address_as_the_subject_gets_only_the_findings_about_it() {
    let ask = |address| {
        let complaint = Complaint {
            is_subject: true,
            ..complaint(None, Some(address))
        };
        complaint.verdict(case("ten-faults")).unwrap()
    };
    for (address, is) in [
        ("10.244.2.5", "pod shop/search on node2"),
        ("search.shop.svc.cluster.local", "Service shop/search"),
    ] {
        let verdict = ask(address);
        assert_eq!(
            verdict
                .findings
                .iter()
                .map(|of| of.cause)
                .collect::<Vec<_>>(),
            ["wrong-target-port"]
        );
        assert!(verdict.complaint.unwrap().is.unwrap().contains(is));
    }
    for other in ["192.0.2.1", "db.example.com"] {
        let verdict = ask(other);
        assert_eq!(
            (verdict.health, verdict.findings.len()),
            (Health::Unknown, 0),
            "{}",
            words(&verdict)
        );
    }
}

#[test]
fn noise_in_the_text_or_in_the_calls_hides_no_failure() {
    for (name, error, failed) in [
        ("busy-connections-closed", "connection reset by peer", 30),
        ("pair-loses-lookups", "context deadline exceeded", 70),
        (
            "outside-remembers-source-ports",
            "ERROR HttpClient:123 - errno:111 Connection refused",
            72,
        ),
        (
            "outside-remembers-source-ports",
            "ua=Chrome/120.0.0.0 db.lua:52: connection refused",
            72,
        ),
        (
            "outside-remembers-source-ports",
            "peer 10.1.2.3:5555: connection refused",
            72,
        ),
    ] {
        let verdict = complaint(Some(error), None).verdict(case(name)).unwrap();
        let all = verdict.complaint.as_ref().unwrap().all();
        let shown: u64 = all.filter(|of| of.has_failed).map(|of| of.count).sum();
        assert!(shown >= failed, "{shown}: {}", words(&verdict));
    }
}

#[test]
fn a_few_failed_calls_get_their_cause_in_a_question_about_the_cluster() {
    let asked = complaint(Some("connection refused"), None);
    let verdict = asked.verdict(case("calls-by-hand")).unwrap();
    let mut matches = verdict.complaint.as_ref().unwrap().matches.iter();
    assert!(
        matches.any(|of| of.causes == ["listens-on-loopback"] && of.findings.len() == 1),
        "{}",
        words(&verdict)
    );
}

#[test]
fn a_long_poll_outside_the_cluster_is_not_called_a_failure() {
    let verdict = case("long-poll-to-outside").verdict().unwrap();
    assert_eq!(verdict.health, Health::Warning);
    assert!(words(&verdict).contains("a long poll, or a server that hangs"));
}

#[test]
fn a_client_that_turns_to_another_replica_only_afterwards_has_lost_its_calls() {
    let asked = complaint(Some("connect timed out"), None);
    let verdict = asked
        .verdict(case("client-keeps-old-proxy-address"))
        .unwrap();
    let first = &verdict.complaint.as_ref().unwrap().matches[0];
    assert_eq!((first.count, &first.causes[..]), (3, &["deleted-pod"][..]));
    assert!(first.called[0].contains("deleted pod"), "{first:?}");
}
