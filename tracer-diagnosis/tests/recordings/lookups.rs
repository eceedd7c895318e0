//! Lookups with their steps, from replays of public reports.

use tracer_diagnosis::{
    Health,
    calls::text::wide,
    complaint::{Complaint, log::Log},
};

use crate::cases::case;
use crate::complaints::words;

#[test]
fn a_finding_has_the_wanted_name_and_the_step_that_decides() {
    for (name, cause, facts) in [
        (
            "cache-forwards-over-blocked-tcp",
            "dns-upstream-silent",
            &[
                "203.0.113.101:53",
                "TCP connects",
                "then no answer for the name itself",
            ][..],
        ),
        (
            "musl-with-root-in-search-list",
            "malformed-query",
            &[
                "\"files.example.com\" (ndots 5)",
                "a malformed query",
                "the domain \".\"",
            ],
        ),
        (
            "search-before-absolute-name",
            "outside-server-refuses",
            &[
                "\"billing\" (ndots 0)",
                "198.51.100.105 with the search domain corp.example.com",
                "was not tried",
            ],
        ),
        (
            "dead-search-domain",
            "dns-upstream-",
            &[
                "\"csp.s407.svc.cluster.local\" (ndots 5)",
                "SERVFAIL with the search domain corp.example.com",
            ],
        ),
    ] {
        let verdict = case(name).verdict().unwrap();
        let words = words(&verdict);
        assert!(verdict.findings[0].cause.starts_with(cause), "{words}");
        assert!(
            !words.contains("not exist") && !words.contains("unrelated"),
            "{words}"
        );
        for fact in facts {
            assert!(words.contains(fact), "{name} lacks {fact}:\n{words}");
        }
    }
}

#[test]
fn an_answer_that_the_client_cannot_read_is_shown_but_raises_no_alarm() {
    let answers = case("large-answer-without-edns");
    assert_eq!(answers.verdict().unwrap().health, Health::Fine);
    let complaint = Complaint {
        log: Some(Log::of(
            "lookup git.example.com: cannot unmarshal DNS message",
        )),
        ..Complaint::default()
    };
    let calls = wide(&answers.calls(None).unwrap());
    let calls = calls.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in [words(&complaint.verdict(answers).unwrap()), calls] {
        for fact in [
            "747 B, but the query offered no EDNS",
            "through 6 aliases",
            "connection or datagram to such an address",
        ] {
            assert!(text.contains(fact), "{fact}: {text}");
        }
    }
}

#[test]
fn a_name_selects_only_the_calls_to_its_addresses() {
    let answers = case("search-before-absolute-name");
    for (name, rows) in [
        ("billing", 1),
        ("billing.corp.example.com:9090", 1),
        ("billing:80", 0),
        ("orders", 0),
    ] {
        let view = answers.calls(Some(&name.parse().unwrap())).unwrap();
        assert_eq!(view.rows.len(), rows, "{name}");
    }
}

#[test]
fn addresses_from_before_an_error_do_not_excuse_it() {
    let mut answers = case("search-goes-on-after-servfail").clone();
    assert_eq!(answers.verdict().unwrap().health, Health::Fine);
    let snapshots = (answers.observations.iter_mut()).map(|of| &mut of.observation.snapshot);
    let pods = snapshots.flat_map(|of| of.looked_up.iter_mut());
    for found in pods
        .flat_map(|pod| &mut pod.answers)
        .filter(|of| of.answer.is_none())
    {
        found.age_seconds += 20.0;
    }
    let verdict = answers.verdict().unwrap();
    assert_eq!(verdict.health, Health::FailsElsewhere);
    assert!(
        words(&verdict).contains("; earlier "),
        "{}",
        words(&verdict)
    );
}

#[test]
fn an_error_of_a_resolver_gets_the_calls_or_the_fact_behind_it() {
    for (name, error, facts) in [
        (
            "truncated-answer-and-udp-only-policy",
            ";; connection timed out; no servers could be reached",
            &[
                "timed out at connect",
                "lookup \"logs.example.com\"",
                "[network-policy]",
            ][..],
        ),
        (
            "new-replica-cached-as-missing",
            "lookup ring-1.ring: no such host",
            &["may still remember NXDOMAIN"],
        ),
    ] {
        let complaint = Complaint {
            log: Some(Log::of(error)),
            ..Complaint::default()
        };
        let words = words(&complaint.verdict(case(name)).unwrap());
        assert!(
            facts.iter().all(|fact| words.contains(fact)) && !words.contains("failure is its own"),
            "{words}"
        );
    }
}
