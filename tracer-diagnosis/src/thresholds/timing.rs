//! When failures begin and end, and how far the clocks and readings of their evidence differ.

pub use tracer_model::observation::LONGEST_ATTEMPT;

/// Most seconds between a count and its event, in either direction. They reach the agent by different ways.
pub const SKEW: f64 = 5.0;
/// Events are fetched within so many seconds after the snapshot. A later one was reported before the clock was set back.
pub const EVENTS_AFTER_SNAPSHOT: f64 = 10.0;
/// The events of a call and of its packet are at most so many seconds apart from what they describe.
pub const CALL_TO_PACKET: f64 = 2.0;
/// The agent reads a counter, an event, a fact or a change within so many seconds, also after its start or a pause. Until then, the lack of
/// that evidence proves nothing, and its effects may seem to come first.
pub const AGENT_NOTICES: f64 = 3.0;
/// The agent learns of all existing pods within so many seconds of its start. A pod that appears later is new.
pub const FIRST_POD_LIST: f64 = 1.0;
/// The agent reads its facts again within so many seconds while something fails.
pub const FACTS_REREAD: f64 = 25.0;
/// A flow may have been idle for so many seconds longer than it reports: the agent reads flows every 5 s, and rounds down.
pub const FLOW_READ_WITHIN: f64 = 6.0;
/// The nodes of one question answer within so many seconds of each other.
pub const NODES_ASKED_WITHIN: f64 = 30.0;
/// Observations whose times differ by more seconds were made at different times, or by clocks that differ. It leaves a margin
/// over [`NODES_ASKED_WITHIN`].
pub const OBSERVED_TOGETHER: f64 = 45.0;
/// Failures, and the states behind them, that begin within so many seconds began together. Clients call at different times and wait
/// up to 5 s for an answer, and a shortage is measured every 5 s.
pub const BEGAN_TOGETHER: f64 = 10.0;
/// Failures are over after at least so many seconds without one. Most clients have tried again by then.
pub const OVER_AFTER: f64 = 5.0;
/// A failure that goes on is seen again within so many seconds: clients wait up to 5 s, and try again. After a longer pause
/// without a success, they have stopped calling.
pub const CLIENTS_STOPPED: f64 = 20.0;
/// A long pause between failures comes from a timer, so the next one is at most so many times as long.
pub const PAUSE_VARIES: f64 = 1.25;
/// A fault that comes in bursts is over after so many seconds without one, so that a repair shows within half a minute.
pub const LONGEST_FLAP: f64 = 25.0;
/// An effect begins within so many seconds of its cause. A readiness probe with the defaults takes 30 s, and the timeouts of
/// the calls add to that.
pub const EFFECT_FOLLOWS: f64 = 90.0;
/// A cause may seem to begin so many seconds after its effect, because a server notices a stall later than its clients do.
pub const CAUSE_LAGS: f64 = 15.0;
/// A pod is new for so many seconds: it gets its first probe, and the other replicas of the same step of a rollout start.
pub const NEW_POD: f64 = 30.0;
/// A message within so many seconds after a close or a failure was already under way, or is only the reaction to it.
pub const UNDER_WAY: f64 = 0.1;
/// A fault may begin this long after a change, plus the time that its calls wait. A readiness probe takes 30 s by default, and some
/// clients call once a minute.
pub const CHANGE_PRECEDES: f64 = 60.0;
/// The same after the start of a rollout, which pulls images and replaces its pods one by one.
pub const ROLLOUT_PRECEDES: f64 = 300.0;
/// Kubernetes marks a node as not ready 40 to 55 s after its last heartbeat.
pub const NOT_READY_LAGS: f64 = 60.0;

/// Counters that were read more than so many seconds ago do not show the present state.
pub const STALE_COUNTERS: f64 = 10.0;
/// Seconds in which every network plugin enforces a changed policy.
pub const POLICY_ENFORCED: f64 = 30.0;
/// Seconds after the start of Cilium's agent in which its DNS proxy may not listen yet. It first reads the cluster's objects.
pub const DNS_PROXY_STARTS: f64 = 60.0;
