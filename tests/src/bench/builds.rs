//! The binaries that a benchmark compares.

use crate::Agent;
use crate::process::tracer_path;

/// A binary of tracer: its name in the results, and its path.
pub type Build = (&'static str, String);

/// The binary under test, and the one that `TRACER_BASELINE` names.
pub fn all() -> Vec<Build> {
    let mut builds = vec![("tracer", tracer_path().display().to_string())];
    builds.extend(std::env::var("TRACER_BASELINE").map(|path| ("baseline", path)));
    builds
}

/// Starts its agent, and does not wait.
pub fn launch(build: &Build, arguments: &[&str]) -> Agent {
    launch_by(&[], build, arguments)
}

/// The same by a wrapper, such as `env …`.
pub fn launch_by(wrapper: &[&str], (_, path): &Build, arguments: &[&str]) -> Agent {
    let instead = ["sh", "-c", "shift; exec \"$0\" \"$@\"", path];
    Agent::launch(&[wrapper, &instead].concat(), arguments)
}

/// Starts its agent, and waits until it is ready.
pub fn start(build: &Build, arguments: &[&str]) -> Agent {
    let mut agent = launch(build, arguments);
    agent.wait_ready();
    agent
}
