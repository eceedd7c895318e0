//! Tracer without what newer kernels have: what the tests of its mechanisms share.

use crate::point::POD_ENTRIES;
use crate::{Agent, Family, Metrics};

/// An agent that does without what `TRACER_WITHOUT` names.
pub fn agent_without(without: &str, arguments: &[&str]) -> Agent {
    let arguments = [&["--node", "lab", "--dns-timeout", "1s"], arguments].concat();
    let mut agent = Agent::launch(&["env", without], &arguments);
    agent.wait_ready();
    agent
}

/// A hook's state and reason by an agent's own word.
pub fn hook(agent: &Agent, name: &str) -> (String, String) {
    let hook = agent.hook(name);
    let text = |field: &str| hook[field].as_str().expect("it is text").to_owned();
    (text("state"), text("reason"))
}

/// A namespace's entries, by an agent's word.
pub fn live(metrics: &Metrics, labels: &[(&str, &str)], family: Family) -> usize {
    let family = ("family", family.label());
    metrics.count(POD_ENTRIES, &[labels, &[family]].concat()) as usize
}
