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

/// The name of the binary under test while it runs with `--collect basic`.
pub const BASIC: &str = "basic";

/// The same, and [`BASIC`].
pub fn with_basic(builds: &[Build]) -> Vec<Build> {
    [builds, &[(BASIC, builds[0].1.clone())]].concat()
}

/// Starts its agent, and does not wait.
pub fn launch(build: &Build, arguments: &[&str]) -> Agent {
    launch_by(&[], build, arguments)
}

/// The same by a wrapper, such as `env …`.
pub fn launch_by(wrapper: &[&str], (name, path): &Build, arguments: &[&str]) -> Agent {
    let choice = (*name == BASIC).then_some("--collect=basic");
    let instead = ["sh", "-c", "shift; exec \"$0\" \"$@\"", path];
    Agent::launch(
        &[wrapper, &instead].concat(),
        &[arguments, choice.as_slice()].concat(),
    )
}

/// Starts its agent, and waits until it is ready.
pub fn start(build: &Build, arguments: &[&str]) -> Agent {
    let mut agent = launch(build, arguments);
    agent.wait_ready();
    agent
}
