//! How pods start, restart, are probed and end.

/// Seconds that a server gets to listen again, a firewall to reload its rules, and the agent to notice the end of a pod. Failures
/// that end within them may come from a single restart.
pub const RESTART_GRACE: f64 = 5.0;
/// A server that starts or restarts refuses connections for up to so many seconds. Longer refusals are an outage.
pub const LONGEST_RESTART: f64 = 30.0;
/// Seconds in which a pod ends after its server has closed its port: the default `terminationGracePeriodSeconds`.
pub const TERMINATION_GRACE: f64 = 30.0;
/// Seconds after which clients usually know that a pod is gone. One that still calls it then may go on for hours.
pub const CLIENTS_NOTICE_END: f64 = 3.0;
/// A node learns within so many seconds that a pod has left a Service. Until then, a few packets to it are normal.
pub const NODE_FOLLOWS_ENDPOINTS: f64 = 10.0;
/// Failures within so many seconds of each other are one burst. Clients that retry do so sooner.
pub const BURST_PAUSE: f64 = 2.0;
/// A Service is new for so many seconds, in which its first pods start.
pub const FIRST_START: f64 = 60.0;
/// From this share of the time on, waiting for a CPU explains why a server does not answer: it waits more than it can work.
pub const CPU_STARVED_SHARE: f64 = 0.5;
/// A measurement is of "the last 10 s" for so many seconds, which allows for the time until the next one.
pub const CPU_WAIT_FRESH: f64 = 15.0;
/// A call counts as having waited at least so many seconds when it is compared with the stops of a CPU limit: one period.
/// Applications allow for shorter stops.
pub const SHORTEST_CPU_STOP: f64 = 0.1;
/// A client's timeout may have been running for so many seconds when it sends its request.
pub const CLIENT_PREPARES: f64 = 0.5;
/// Bursts of throttling explain timeouts if they cover this share of them, and less than this share of the time.
pub const BURST_COVERS: f64 = 0.75;
/// The probability that so many timeouts meet a burst by chance must not be higher than this.
pub const BURST_CHANCE: f64 = 0.05;
/// A CPU limit is worth a sentence without any failure if it has stopped a pod for so many seconds of the window.
pub const NOTABLE_CPU_STOPS: f64 = 1.0;
/// A limit is read once a second. For a call that waited so many seconds, that shows how much of it the server was stopped.
pub const BURST_RESOLUTION: f64 = 0.95;
/// A container ends within so many seconds of the kubelet's decision to kill it, with any usual grace period.
pub const KILL_TAKES: f64 = 150.0;
/// A kill is a finding until the container has run again for so many seconds.
pub const KILL_MATTERS: f64 = 90.0;
/// After 25 Events about a pod, the kubelet writes only one in 5 minutes, of any kind. So the last of a kind may be so many
/// seconds old, although it goes on.
pub const EVENTS_LAG: f64 = 1800.0;
/// A new node becomes ready within so many seconds.
pub const NODE_JOINS: f64 = 300.0;
