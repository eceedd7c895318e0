//! An observation gives the verdict of the recording that it was made of.

use serde_json::Value;
use tracer_diagnosis::{Answer, Answers, evidence::pool::Pool};
use tracer_model::{
    observation::{LEAST_LIMIT, LEAST_SHARE, LIMIT, Observation},
    question::{Scope, Subject},
    recording::Recording,
};

use crate::cases::{
    about, check_all, check_all_but, check_verdicts, difference, findings, verdict,
};

/// The least limit that the plugin chooses, unless hundreds of nodes fail.
pub const SMALL: usize = LEAST_SHARE;

/// The answers as they arrive from agents that were asked with this limit.
pub fn sent(whole: &Answers, limit: usize) -> Answers {
    let mut answers = whole.clone();
    for answer in &mut answers.observations {
        answer.observation = send(std::mem::take(&mut answer.observation), &whole.scope, limit);
    }
    answers
}

fn send(whole: Observation, scope: &Scope, limit: usize) -> Observation {
    let recording = Recording {
        snapshot: whole.snapshot,
        events: whole.events,
        is_redacted: false,
    };
    let (_, line) = Observation::with_line(recording, scope, limit);
    assert!(line.len() <= limit, "{} bytes", line.len());
    Observation::read_within(&line, limit).unwrap()
}

/// The first cause and its totals.
fn first(verdict: &Value) -> Value {
    let first = &verdict["findings"][0];
    serde_json::json!([first["cause"], first["totals"]])
}

/// What a verdict from smaller observations has lost without saying so.
fn lost_silently(whole: &Value, small: &Value) -> Option<String> {
    let is_lost = |of: &&Value| {
        findings(small)
            .iter()
            .all(|kept| kept["cause"] != of["cause"])
    };
    let lost = findings(whole).iter().find(is_lost);
    lost.map(|of| format!("{} is left out", of["cause"]))
        .or_else(|| difference(&first(whole), &first(small)))
        .filter(|_| {
            !small["unknown"]
                .to_string()
                .contains("faults may be missing")
        })
}

/// Asks the question of the recording, and one about the first pod that fails. At a small limit, the first cause and its
/// totals must stay.
#[test]
fn an_observation_gives_the_same_verdict() {
    let differs = |answers: &Answers, whole: &Value| {
        let mut arrived = sent(answers, SMALL);
        // A question gets its own trace from its polls, whatever the limit. At the full limit, it must also survive as a kept one.
        for (answer, of) in arrived.observations.iter_mut().zip(&answers.observations) {
            (answer.observation.snapshot.node_facts.traces)
                .clone_from(&of.observation.snapshot.node_facts.traces);
        }
        let small = verdict(&arrived);
        let is_complete = |of: &Answer| {
            let mut flows = of.observation.snapshot.flows.iter();
            let mut names = of.observation.snapshot.looked_up.iter();
            of.observation.events_omitted + of.observation.facts_omitted == 0
                && of.observation.snapshot.node_facts.traces.is_empty()
                && !flows.any(|of| of.address.is_unspecified())
                && names.all(|of| of.omitted == 0)
        };
        // A larger limit then gives the same lines.
        if arrived.observations.iter().all(is_complete) {
            return difference(whole, &small);
        }
        for (answer, of) in arrived.observations.iter_mut().zip(&answers.observations) {
            if !is_complete(answer) {
                answer.observation = send(of.observation.clone(), &answers.scope, LIMIT);
            }
        }
        // The figures of so many pods do not fit into the small limit. `lost_silently` checks that the verdict says so.
        let fits = whole["findings"][0]["pods"].get(10).is_none();
        difference(whole, &verdict(&arrived))
            .or_else(|| difference(&first(whole)[0], &first(&small)[0]))
            .or_else(|| difference(&first(whole), &first(&small)).filter(|_| fits))
            .or_else(|| lost_silently(whole, &small))
    };
    // At the small limit, their first finding has another cause or count.
    let wrong = [
        // It allows four samples of DNS queries, and more pods than that have failures.
        "forwarded-dns-error",
        "lookups-upstream-empty-by_upstream-nginx-dnsmasq",
        "lookups-zone-delay-by_upstream-musl-dnsmasq",
        // Its flows become sums, so its failures are a share of the calls to all servers.
        "proxy-with-many-destinations",
    ];
    check_all_but(&wrong, |answers| {
        let own = &verdict(answers);
        let of_pod = own["findings"][0]["pods"][0]
            .as_str()
            .filter(|_| answers.scope.only_pod().is_none())
            .map(|pod| about(answers, Subject::Pod(pod.to_owned())))
            .and_then(|answers| differs(&answers, &verdict(&answers)));
        differs(answers, own).into_iter().chain(of_pod).collect()
    });
}

#[test]
#[ignore = "slow: it writes and judges each recording again"]
fn a_verdict_says_when_faults_did_not_fit() {
    check_verdicts(|answers, whole| {
        Vec::from_iter(lost_silently(whole, &verdict(&sent(answers, LEAST_LIMIT))))
    });
}

/// Sets all counts and times. Fields of smaller types stay, because a reader refuses a snapshot in which they overflow.
fn set_numbers(value: &mut Value, count: u64, fraction: f64) {
    const SMALL_TYPES: &[&str] = &[
        "first",
        "last",
        "listener_above",
        "listener_below",
        "bytes",
        "debugger",
        "packets_before_loss",
        "own",
        "all",
        "bits",
        "ndots",
        "pid",
        "netns",
        "changes",
        "waiting",
        "unread",
        "round",
        "since",
        "milliseconds",
        "size",
        "ttl",
        "protocol",
        "closed_lanes",
    ];
    match value {
        Value::Number(number) => {
            *value = if number.is_f64() {
                fraction.into()
            } else {
                count.into()
            }
        }
        Value::Array(values) => values
            .iter_mut()
            .for_each(|of| set_numbers(of, count, fraction)),
        Value::Object(fields) => {
            let is_port = |name: &str| name.trim_end_matches('s').ends_with("port");
            let fields = fields
                .iter_mut()
                .filter(|(name, _)| !is_port(name) && !SMALL_TYPES.contains(&name.as_str()));
            fields.for_each(|(_, of)| set_numbers(of, count, fraction));
        }
        _ => {}
    }
}

#[test]
#[ignore = "slow: it writes and judges each recording again"]
fn huge_numbers_do_not_panic_the_judge() {
    check_all(|answers| {
        let mut answers = answers.clone();
        for answer in &mut answers.observations {
            let huge = &mut answer.observation;
            huge.events.drain(..huge.events.len().saturating_sub(12));
            let mut both = serde_json::json!([huge.snapshot, huge.events]);
            set_numbers(&mut both, u64::MAX, f64::MAX);
            (huge.snapshot, huge.events) = serde_json::from_value(both).unwrap();
            huge.events.iter_mut().for_each(|of| of.omitted = u32::MAX);
            *huge = Observation::read(&huge.to_line()).unwrap();
        }
        let text = answers
            .verdict()
            .map(|of| tracer_diagnosis::render::text::text(&of));
        Vec::from_iter(text.ok().filter(String::is_empty).map(|_| "no text".into()))
    });
}

#[test]
#[ignore = "slow: it writes and judges each recording again"]
fn compact_answers_give_the_same_verdict() {
    let compact = |mut answers: Answers| {
        let mut pool = Pool::default();
        for answer in &mut answers.observations {
            answer.compact(&mut pool);
            assert_eq!(answer.observation.events.capacity(), 0);
        }
        verdict(&answers)
    };
    check_verdicts(|answers, own| {
        // Whether the verdict warns of missing faults depends on the number of events.
        let mut thinned = answers.clone();
        for answer in &mut thinned.observations {
            (answer.observation).thin(&answers.scope, LEAST_SHARE / 128);
        }
        let of_thinned = difference(&verdict(&thinned), &compact(thinned));
        let of_whole = difference(own, &compact(answers.clone()));
        of_whole.into_iter().chain(of_thinned).collect()
    });
}
