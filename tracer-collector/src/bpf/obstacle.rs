//! Obstacles to running the hooks, where there is advice on how to remove them. An error carries its obstacle as a value
//! beside the text for people, so that nothing has to search that text.

use std::fmt::{self, Display, Formatter};

use anyhow::Error;

/// Why hooks do not run, in the order in which the obstacles should be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// `RLIMIT_MEMLOCK` is too low.
    MemoryLimit,
    /// The kernel is built with `PREEMPT_RT` and refuses the maps.
    RealTimeKernel,
    /// The kernel would warn, and panics on a warning.
    PanicOnWarn,
    /// Another program allows no second one at the cgroup.
    ExclusiveProgram,
    /// A seccomp filter forbids bpf(2).
    SeccompFilter,
    /// No program may read the kernel's memory.
    NoKernelReads,
}

impl Obstacle {
    /// The obstacle that caused an error made by [`error`], whatever context was added since.
    pub fn of(error: &Error) -> Option<Self> {
        error.downcast_ref::<Explained>()?.obstacle
    }
}

/// An error with this text, and the obstacle that caused it, if any did.
pub fn error(obstacle: impl Into<Option<Obstacle>>, text: String) -> Error {
    let obstacle = obstacle.into();
    Explained { text, obstacle }.into()
}

/// Text for people, with the obstacle beside it.
#[derive(Debug)]
struct Explained {
    text: String,
    obstacle: Option<Obstacle>,
}

impl Display for Explained {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Explained {}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn an_error_keeps_its_obstacle_under_context() {
        let refused = error(Obstacle::SeccompFilter, "refused".to_owned()).context("cannot load");
        assert_eq!(Obstacle::of(&refused), Some(Obstacle::SeccompFilter));
        assert_eq!(format!("{refused:#}"), "cannot load: refused");
        assert_eq!(Obstacle::of(&error(None, "refused".to_owned())), None);
        assert_eq!(Obstacle::of(&anyhow!("refused")), None);
    }
}
