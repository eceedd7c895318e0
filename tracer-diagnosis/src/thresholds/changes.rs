//! When a change came shortly before a fault.

/// A fault may begin this long after a change, plus the time that its calls wait: a readiness probe takes 30 s by default.
pub const CHANGE_PRECEDES: f64 = 60.0;
/// The same after the start of a rollout, which pulls images and replaces its pods one by one.
pub const ROLLOUT_PRECEDES: f64 = 300.0;
/// A change may seem to be this much later than the first failure: some times are whole seconds, some are from another
/// clock, and some changes are read only after a failure.
pub const CHANGE_LAGS: f64 = 3.0;
/// Kubernetes marks a node as not ready 40 to 55 s after its last heartbeat.
pub const NOT_READY_LAGS: f64 = 60.0;
/// The paths of so many symptoms of a fault are compared with the changes.
pub const COMPARED_PATHS: usize = 32;
