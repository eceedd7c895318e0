//! Recordings from beside a real Cilium 1.20.0-dev. Each scene's own policies and faults are the truth.

use tracer_diagnosis::Answers;
use tracer_model::time::Time;
use tracer_model::{
    directory::{Policy, PolicyEffect},
    facts::DaemonState,
};

use crate::{busy::words, cases::case};

#[track_caller]
fn expect(answers: &Answers, has: &[&str], lacks: &[&str]) {
    let words = words(answers);
    for part in has {
        assert!(words.contains(part), "no {part:?} in {words}");
    }
    for part in lacks {
        assert!(!words.contains(part), "{part:?} in {words}");
    }
}

#[test]
fn the_policy_that_decides_is_named_with_what_its_rule_lacks() {
    for (name, has) in [
        (
            "own-policy-lacks-allow",
            [
                "CiliumNetworkPolicy s701/api-only-frontend blocks",
                "needs an ingress rule",
            ],
        ),
        (
            "deny-beside-default-deny",
            [
                "CiliumNetworkPolicy s716/quarantine denies",
                "an ingressDeny rule",
            ],
        ),
        (
            "pattern-misses-name",
            [
                "s703/allow-example blocks",
                "\"api.eu.example.com\", and toFQDNs has only \"*.example.com\"",
            ],
        ),
        (
            "names-without-dns-rule",
            [
                "s704/allow-pay blocks",
                "no policy of the pod has a dns rule",
            ],
        ),
        (
            "range-covers-no-pod",
            [
                "NetworkPolicy s715b/allow-pod-range blocks",
                "ipBlock covers no pod",
            ],
        ),
    ] {
        expect(case(name), &has, &["likely", "default-deny"]);
    }
}

#[test]
fn with_a_part_of_the_rules_no_policy_is_blamed_for_certain() {
    let mut unread = case("deny-beside-default-deny").clone();
    unread.directory.policy_checks.clear();
    expect(
        &unread,
        &["A policy of Cilium denies", "were not read"],
        &["default-deny"],
    );
    expect(
        case("reason-and-policies-unknown"),
        &["likely NetworkPolicy s716/default-deny", "were not read"],
        &[],
    );
}

#[test]
fn a_drop_that_no_policy_makes_has_its_own_cause() {
    for (name, has) in [
        (
            "pod-firewall-beside-default-deny",
            "[firewall-rule]: A firewall rule in s717/api-",
        ),
        (
            "wrong-source-address",
            "from 192.0.2.83, and reports: the source address is not the pod's",
        ),
        ("dns-proxy-down", "Cilium's DNS proxy on node node3 is down"),
    ] {
        expect(case(name), &[has], &["[network-policy", "default-deny"]);
    }
}

#[test]
fn the_dns_proxy_is_blamed_after_a_restart_of_the_agent_but_not_beside_an_old_one() {
    let running_for = |seconds| {
        let mut answers = case("dns-proxy-down").clone();
        for node in &mut answers.observations {
            let snapshot = &mut node.observation.snapshot;
            let start = *snapshot.time - std::time::Duration::from_secs(seconds);
            for daemon in snapshot
                .node_facts
                .daemons
                .iter_mut()
                .filter(|of| of.program == "cilium-agent")
            {
                daemon.state = DaemonState::Running;
                daemon.since = Some(Time::micros(start));
            }
        }
        answers
    };
    expect(
        &running_for(5),
        &["[dns-proxy-down]", "(likely", "cilium-agent started at"],
        &[],
    );
    expect(&running_for(600), &["[firewall-rule]"], &["DNS proxy"]);
}

#[test]
fn its_restarts_and_the_redials_that_it_drops_are_no_fault() {
    for name in ["agents-restart", "redial-of-vacant-address"] {
        expect(case(name), &[": warning", "did not succeed"], &["warning["]);
    }
}

#[test]
fn a_udp_socket_that_it_aborts_is_among_the_calls() {
    let calls = serde_json::json!(case("udp-socket-aborted").calls(None).unwrap()).to_string();
    assert!(calls.contains("the socket got ECONNABORTED"), "{calls}");
}

#[test]
fn an_empty_service_has_its_selector_and_is_over_once_a_call_reaches_a_pod() {
    expect(
        case("selector-known-only-to-plugin"),
        &["selector app=postgress matches no pod"],
        &[],
    );
    expect(
        case("service-gets-first-endpoint"),
        &["No pod of the Service s714/api was ready (over)"],
        &[],
    );
}

#[test]
fn a_policy_that_came_later_or_does_not_isolate_is_not_blamed() {
    let own = case("own-policy-lacks-allow");
    let with = |change: fn(&mut Policy)| {
        let mut answers = own.clone();
        for check in &mut answers.directory.policy_checks {
            let mut other = Policy {
                policy: "s701/other".into(),
                effect: PolicyEffect::MayDeny,
                ..check.selecting[0].clone()
            };
            change(&mut other);
            check.selecting.push(other);
        }
        answers
    };
    expect(&with(|_| ()), &["s701/other"], &[]);
    for changed in [
        with(|of| of.only_adds = true),
        with(|of| of.time = Some("2099-01-01T00:00:00Z".into())),
    ] {
        expect(
            &changed,
            &["CiliumNetworkPolicy s701/api-only-frontend blocks"],
            &["2 policies"],
        );
    }
}

#[test]
fn its_proxy_is_not_blamed_for_a_name_that_a_rule_allows() {
    let mut answers = case("dns-rule-refuses").clone();
    expect(
        &answers,
        &[
            "[dns-proxy-refuses]",
            "s712/dns-narrow has only \"pay.example.com\"",
        ],
        &[],
    );
    for check in &mut answers.directory.policy_checks {
        check.selecting[0].dns_patterns.push("*".into());
    }
    expect(&answers, &["REFUSED"], &["[dns-proxy-refuses]"]);
}
