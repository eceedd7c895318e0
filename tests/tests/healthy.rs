//! `tracer why` finds only the refusals of its rollouts on a healthy node, and is at most `warning` after them.
//! `cargo xtask soak --healthy --one-node` runs the same for longer.

use std::time::{Duration, Instant};

use tests::{Agent, Lab, healthy};

#[test]
fn rollouts_make_no_node_sick_and_leave_at_most_a_warning() {
    let lab = Lab::new();
    // Within the minute, failures leave the window, and pods exceed the limit.
    let agent = Agent::start(&["--window", "20s", "--max-pods", "20"]);
    let end = Instant::now() + Duration::from_mins(1);
    let report = healthy::run(&lab, &agent, |done| {
        Instant::now() < end || done.scale_downs == 0
    });
    assert!(
        report.wrong.is_empty() && report.restarts > 0,
        "{report:#?}"
    );
    agent.stop_cleanly();
}
