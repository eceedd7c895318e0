//! The state of a hook: a group of eBPF programs.

/// State of a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It runs.
    Attached,
    /// It runs in part.
    Degraded,
    /// It cannot run.
    Unavailable,
    /// The settings leave it out.
    Off,
}

impl State {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Attached, Self::Degraded, Self::Unavailable, Self::Off];

    /// True if the hook counts anything.
    pub const fn counts(self) -> bool {
        matches!(self, Self::Attached | Self::Degraded)
    }

    /// Label value.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Attached => "attached",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
            Self::Off => "off",
        }
    }
}
