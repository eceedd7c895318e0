//! Compares the agent's outcomes and verdicts with what the programs have seen. Each check reports all pods that differ.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::PATIENCE;
use crate::Agent;
use crate::field::Host;
use crate::health::has_fault;
use crate::wait::patient;

/// Each look at a verdict starts a process.
const INTERVAL: Duration = Duration::from_secs(2);

/// A pod, its side, and all its outcomes.
pub type Counts<'a> = (&'a Host, &'a str, &'a [(&'a str, u64)]);

/// A test that fails does not stop its agent, so the recording is saved here.
fn report(agent: &Agent, faults: &[String]) {
    if !faults.is_empty() {
        agent.save_recording(None);
        panic!("{}", faults.join("\n"));
    }
}

fn await_no_faults(agent: &Agent, look: impl Fn() -> Vec<String>) {
    let (end, mut faults) = (Instant::now() + patient(PATIENCE), look());
    while !faults.is_empty() && Instant::now() < end {
        sleep(INTERVAL);
        faults = look();
    }
    report(agent, &faults);
}

/// Waits until the snapshot has exactly these counters.
pub fn counts(agent: &Agent, expected: &[Counts]) {
    await_no_faults(agent, || {
        let snapshot = agent.snapshot();
        let fault = |(host, side, outcomes): &Counts| {
            let mut pods = snapshot["pods"].as_array().into_iter().flatten();
            let pod = pods.find(|pod| pod["pod"] == host.netns.name());
            let shown = &pod.unwrap_or(&Value::Null)["connections"][side];
            let own = json!(outcomes.iter().copied().collect::<BTreeMap<_, _>>());
            (*shown != own).then(|| format!("{} as {side}: {shown}, not {own}", host.name))
        };
        expected.iter().filter_map(fault).collect()
    });
}

/// Waits until each client has a fault, and the first finding of each names its server.
pub fn found(agent: &Agent, pairs: &[(&Host, &Host)]) {
    let fault = |(client, server): &(&Host, &Host)| {
        let verdict = agent.why(Some(&client.name));
        let first = verdict["findings"][0]["sentence"].to_string();
        (!has_fault(&verdict) || !first.contains(&server.name))
            .then(|| format!("{}: {}", client.name, verdict["sentences"]))
    };
    await_no_faults(agent, || pairs.iter().filter_map(fault).collect());
}
