//! Source `cri`, against a stand-in for the container runtime: what a real one does is tested in
//! `pods_cri.rs`.

use std::time::Duration;

use serde_json::Value;
use tests::standin_cri::{Fault, StandinCri};
use tests::wait::{await_eq, ensure};
use tests::{Agent, eventually};

const SOON: Duration = Duration::from_secs(10);

fn source(agent: &Agent) -> Value {
    agent.source("cri")
}

fn await_pods(agent: &Agent, count: usize) {
    agent.await_pods("cri", count as u64, SOON);
}

fn watched() -> (tempfile::TempDir, StandinCri, Agent) {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let runtime = StandinCri::start(folder.path());
    let agent = Agent::start(&["--pods", "cri", "--cri-endpoint", &runtime.endpoint()]);
    (folder, runtime, agent)
}

#[test]
fn a_runtime_that_fails_is_asked_again_and_its_pods_stay() {
    let (_folder, runtime, agent) = watched();
    runtime.add("first", "uid-1", &["10.9.0.1"]);
    await_pods(&agent, 1);
    for (number, fault) in [Fault::Unavailable, Fault::HalfAnswer, Fault::Nonsense]
        .into_iter()
        .enumerate()
    {
        // Some may befall the details of one pod, which is no fault of the runtime.
        runtime.fail(&[fault; 5]);
        eventually(SOON, || {
            let source = source(&agent);
            ensure(
                source["reason"] != "" && source["pods"] == number + 1,
                || format!("{fault:?}: {source}"),
            )
        });
        await_eq(SOON, || runtime.faults(), 0);
        runtime.add(&format!("pod-{number}"), &format!("uid-of-{number}"), &[]);
        await_pods(&agent, number + 2);
    }
    let said = agent.stderr();
    assert!(
        !said.contains('\u{1b}'),
        "text of others unescaped:\n{said}"
    );
    agent.stop_cleanly();
}
