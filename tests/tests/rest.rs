//! An agent rests while nothing fails, and still notices new failures without being asked.

use std::fs;
use std::time::Duration;

use tests::crowd::ManyPods;
use tests::wait::ensure;
use tests::{Agent, Lab, eventually};

/// How often the collector's thread has gone to sleep.
fn sleeps(agent: &Agent) -> u64 {
    let threads = fs::read_dir(format!("/proc/{}/task", agent.pid())).expect("the agent runs");
    let mut all =
        (threads.flatten()).filter_map(|of| fs::read_to_string(of.path().join("status")).ok());
    let status = all
        .find(|of| of.contains("tracer-collect"))
        .expect("it has a collector");
    let count = status
        .lines()
        .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    count
        .and_then(|of| of.trim().parse().ok())
        .expect("the kernel counts them")
}

#[test]
fn a_resting_agent_logs_failures_that_have_no_events() {
    let lab = Lab::new();
    let crowd = ManyPods::new(&lab.hub, 1);
    // Otherwise an agent on a shared kernel keeps looking for new pods.
    let only = format!("TRACER_ONLY_NETNS={}", crowd.pods()[0].path().display());
    let mut agent = Agent::launch(&["env", &only], &["--pods", "local", "--event-rate", "0"]);
    agent.wait_ready();
    eventually(Duration::from_mins(2), || {
        let before = sleeps(&agent);
        std::thread::sleep(Duration::from_secs(2)); // the time over which it is counted
        let slept = sleeps(&agent) - before;
        ensure(slept <= 16, || format!("it woke {slept} times in 2 s"))
    });
    crowd.fail(30);
    // A request would make it read the counters.
    eventually(Duration::from_secs(30), || {
        let log = agent.stderr();
        ensure(log.contains("finding started"), || log.clone())
    });
    // The log has only the headline of this entry.
    let history = agent.api("GET", "/api/v1/findings").body;
    assert!(history.contains("30 of 30"), "{history}");
    agent.stop_cleanly();
}
