//! The evidence that an agent keeps during a fault.

use std::time::Duration;

use serde_json::Value;
use tests::bpffs::BpfFs;
use tests::storm::{CLOSED, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

/// A finding takes 5 s, and observations are due every 20 s.
const DUE: Duration = Duration::from_secs(45);

fn observations(agent: &Agent, query: &str) -> Vec<Value> {
    let response = agent.api("GET", &format!("/api/v1/observations{query}"));
    assert_eq!(response.status, 200, "{}", response.body);
    serde_json::from_str(&response.body).expect("it is a list")
}

#[test]
fn the_observations_of_a_fault_survive_a_killed_agent() {
    let bpffs = BpfFs::mount();
    let state = bpffs.join("tracer");
    let flags = ["--state-dir", state.to_str().expect("path is text")];
    let lab = Lab::new();
    let pod = lab.pod("caller", 1, 1);
    let agent = Agent::start(&flags);
    let to = pod.hub(Family::V4);
    assert_eq!(refused(&pod, to, CLOSED..=CLOSED), 1, "the lab failed");
    let kept = eventually(DUE, || {
        let mut all = observations(&agent, "?since=1h");
        assert_eq!(all.remove(0)["time"], "now");
        ensure(!all.is_empty(), || agent.stderr()).map(|()| all)
    });

    drop(agent.kill());
    let agent = Agent::start(&flags);
    assert!(observations(&agent, "").ends_with(&kept));
    assert_eq!(observations(&agent, "?limit=10").len(), 0);
    assert_eq!(
        agent.api("GET", "/api/v1/observations?since=long").status,
        400
    );
}
