//! State of the hooks.

use tracer_common::Hook;
use tracer_model::hook::State;

use crate::bpf::obstacle::Obstacle;

/// State of one hook.
#[derive(Clone, Debug)]
pub struct HookStatus {
    /// The hook.
    pub hook: Hook,
    /// Its state.
    pub state: State,
    /// What it attaches to.
    pub mechanism: String,
    /// Why it is not attached, or only in part; empty if it is.
    pub reason: String,
    /// The obstacle behind the reason, if there is advice for it.
    pub obstacle: Option<Obstacle>,
    /// For a degraded hook: true if it misses events that this kernel could show. If false, it only knows fewer details, or
    /// the kernel shows no more.
    pub misses_events: bool,
    /// What it does not see here, although it runs as it should, and why. Empty if it sees as much as on any other node.
    pub not_seen: String,
    /// For the hook `tcp`: true if other software's BPF programs may refuse or translate calls at the socket.
    pub has_socket_programs: bool,
    /// The number of instructions that the verifier processed, by program.
    pub verified: Vec<(String, u32)>,
}

impl HookStatus {
    /// The status of a hook that the settings leave out.
    pub(super) fn off(hook: Hook) -> Self {
        Self {
            hook,
            state: State::Off,
            mechanism: String::new(),
            reason: "the agent runs with --collect basic".to_owned(),
            obstacle: None,
            misses_events: false,
            not_seen: String::new(),
            has_socket_programs: false,
            verified: Vec::new(),
        }
    }

    /// True if the hook deserves an alert: events are not counted, and somebody could change that.
    pub const fn is_impaired(&self) -> bool {
        match self.state {
            State::Attached | State::Off => false,
            State::Degraded => self.misses_events,
            State::Unavailable => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_degraded_hook_is_impaired_if_it_misses_events() {
        let is_impaired = |state, misses_events| {
            let status = HookStatus {
                hook: Hook::Gc,
                state,
                mechanism: String::new(),
                reason: String::new(),
                obstacle: None,
                misses_events,
                not_seen: String::new(),
                has_socket_programs: false,
                verified: Vec::new(),
            };
            status.is_impaired()
        };
        assert!(is_impaired(State::Unavailable, false));
        assert!(is_impaired(State::Degraded, true));
        for state in [State::Attached, State::Degraded, State::Off] {
            assert!(!is_impaired(state, false), "{state:?}");
        }
    }
}
