//! Something unrelated that happens at the same time must not displace a cause that was observed.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tracer_diagnosis::{Answers, evidence::Failure, recordings};
use tracer_model::{
    event::Peer,
    observation::Observation,
    snapshot::{Episode, Figures, Pod},
};

use crate::cases::{check_verdicts, findings, verdict};

/// Addresses that no recording has: of the unrelated pod, and of what it calls.
const POD: &str = "198.18.0.7";
const HOST: &str = "198.19.0.9";

/// Adds something to a node whose failures began at this time.
type Decoy = fn(&mut Observation, SystemTime);

const DECOYS: [(&str, Decoy); 10] = [
    ("deleted routing rules", |node, began| {
        let fact = json!({"time": before(began, 20), "by": "vpnd", "rules": 5});
        add(&mut node.snapshot.node_facts.route_deletions, fact);
    }),
    ("takeover of another host", |node, began| {
        take_over(node, HOST, &before(began, 2));
    }),
    ("takeover of the server long before", |node, began| {
        let server = node
            .events
            .iter()
            .rev()
            .find_map(|of| Failure::of(of).server());
        take_over(
            node,
            &server.map_or(HOST.into(), |at| at.ip().to_string()),
            &before(began, 3000),
        );
    }),
    ("bad path to another host", |node, began| {
        let fact = json!({"to": HOST, "loss": [1000, 300], "healthy_peers": 5, "since": before(began, 5), "time": node.snapshot.time});
        add(&mut node.snapshot.node_facts.bad_paths, fact);
    }),
    ("another pod waits for a CPU", |node, _| {
        let fact = json!({"namespace": "decoy", "pod": "batch", "addresses": [POD], "time": node.snapshot.time,
            "seconds": 10.0, "share": 0.95, "periods": 100, "throttled_periods": 98});
        add(&mut node.snapshot.node_facts.cpu_waits, fact);
    }),
    ("another pod is stopped", |node, _| {
        let fact = json!({"pod": "decoy/batch", "queues": [{"port": 8080, "waiting": 3}], "time": node.snapshot.time,
            "process": {"comm": "batch", "pid": 4242, "state": "stopped"}});
        add(&mut node.snapshot.node_facts.stalled_servers, fact);
    }),
    ("a few failing calls of another pod", fail_calls),
    ("a dropped packet of another pod", |node, began| {
        let packet =
            json!({"kind": "drop", "reason": "netfilter_drop", "protocol": "tcp", "opens": true});
        add_event(node, before(began, 1), 40_000, packet);
    }),
    ("a NetworkPolicy that would deny the calls", |node, _| {
        for peer in node.events.iter_mut().filter_map(|of| of.peer.as_mut()) {
            Arc::<Peer>::make_mut(peer)
                .would_deny
                .push("decoy/deny-all".into());
        }
    }),
    ("losses of the network card", |node, _| {
        let fact =
            json!({"device": "eth9", "counter": "rx_missed_errors", "grown": 500, "seconds": 30.0});
        add(&mut node.snapshot.node_facts.network_losses, fact);
    }),
];

fn before(time: SystemTime, seconds: u64) -> String {
    humantime::format_rfc3339_micros(time - Duration::from_secs(seconds)).to_string()
}

fn add<T: DeserializeOwned>(list: &mut Vec<T>, entry: Value) {
    list.push(serde_json::from_value(entry).unwrap());
}

fn take_over(node: &mut Observation, address: &str, time: &str) {
    let fact = json!({"address": address, "from": "02:00:00:00:00:01", "to": "02:00:00:00:00:02", "changes": 1, "time": time});
    add(&mut node.snapshot.node_facts.takeovers, fact);
}

fn add_event(node: &mut Observation, time: String, port: u64, mut event: Value) {
    (event["time"], event["pod"]) = (time.into(), json!({"namespace": "decoy", "name": "batch"}));
    (event["source"], event["destination"]) = (
        format!("{POD}:{port}").into(),
        format!("{HOST}:9000").into(),
    );
    add(&mut node.events, event);
}

/// Three of its 1,000 connects time out.
fn fail_calls(node: &mut Observation, _: SystemTime) {
    let now = *node.snapshot.time;
    for ago in [12, 10, 8] {
        let call = json!({"kind": "connect_failure", "result": "timeout", "waited_seconds": 1.0});
        add_event(node, before(now, ago), 40_000 + ago, call);
    }
    let episode = json!({"signal": "connect", "cause": "timeout", "since": before(now, 12), "last": before(now, 8),
        "failed": 3, "attempts": 1000, "recent_failed": 3, "recent_attempts": 1000});
    let episode: Episode = serde_json::from_value(episode).unwrap();
    let total = &mut node.snapshot.total.episodes;
    match total
        .iter_mut()
        .find(|of| of.signal == episode.signal && of.cause == episode.cause)
    {
        Some(known) => {
            (known.recent_failed, known.recent_attempts) =
                (known.recent_failed + 3, known.recent_attempts + 1000);
        }
        None => total.push(episode.clone()),
    }
    let figures = Figures {
        episodes: vec![episode],
        ..Figures::default()
    };
    node.snapshot.pods.push(Pod {
        namespace: "decoy".into(),
        pod: "batch".into(),
        figures,
    });
}

fn causes(verdict: &Value, is_wanted: impl Fn(&Value) -> bool) -> BTreeSet<&str> {
    let wanted = findings(verdict).iter().filter(|of| is_wanted(of));
    wanted.filter_map(|of| of["cause"].as_str()).collect()
}

fn is_observed(finding: &Value) -> bool {
    finding["certainty"] == "observed"
}

#[test]
fn no_decoy_displaces_an_observed_cause() {
    let tried = std::cell::Cell::new(0);
    check_verdicts(|answers: &Answers, plain| {
        let observed = causes(plain, is_observed);
        if observed.is_empty() {
            return Vec::new();
        }
        tried.set(tried.get() + 1);
        let began = plain["findings"][0]["since"]
            .as_str()
            .or(plain["time"].as_str());
        let began = humantime::parse_rfc3339(began.unwrap()).unwrap();
        let lost = |decoys: &[(&str, Decoy)]| {
            let mut answers = answers.clone();
            for node in &mut answers.observations {
                for (_, decoy) in decoys {
                    decoy(&mut node.observation, began);
                }
            }
            let after = verdict(&answers);
            let (kept, names): (_, Vec<_>) = (
                causes(&after, |_| true),
                decoys.iter().map(|(name, _)| name).collect(),
            );
            (!observed.is_subset(&kept))
                .then(|| format!("with {names:?}, {observed:?} became {kept:?}"))
        };
        // If all together do harm, each alone shows which it is.
        let Some(together) = lost(&DECOYS) else {
            return Vec::new();
        };
        DECOYS
            .chunks(1)
            .filter_map(lost)
            .chain([together])
            .collect()
    });
    assert!(
        2 * tried.get() > recordings::all().len(),
        "only {} recordings have an observed cause",
        tried.get()
    );
}
