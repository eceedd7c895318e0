//! The tables, routes, firewall and tunnel of a node, and the network next to it.

/// From this share of its limit on, the connection tracking table is nearly full: one burst fills it.
pub const CONNTRACK_NEARLY_FULL: f64 = 0.95;
/// From this share of the table on, a client is named, because limiting it would help. The largest one always is.
pub const CONNTRACK_LARGE_HOLDER: f64 = 0.2;
/// A table thrashes if at least this share of its new entries had been evicted just before. Some always return by chance.
pub const THRASHING_SHARE: f64 = 0.05;
/// A neighbour table that was full is reported for so many seconds, because the next burst fills it again.
pub const NEIGHBOURS_FULL_REMEMBERED: f64 = 3600.0;
/// Below this share of the limit there is no pressure, unless the table will be full within [`NEIGHBOURS_FULL_SOON`].
pub const NEIGHBOURS_CALM_SHARE: f64 = 0.6;
/// A table that will be full within so many seconds needs action now, however empty it is.
pub const NEIGHBOURS_FULL_SOON: f64 = 600.0;
/// A table is full when it refuses. If it never held this share of its present limit, the limit has been raised since.
pub const NEIGHBOUR_LIMIT_RAISED: f64 = 0.7;
/// Most seconds between an entry that a host refuses and the failure of the one that asked. The kernel asks for 3 s, and the
/// counter may be 5 s apart from the event.
pub const REFUSAL_TO_FAILURE: f64 = 8.0;
/// A closed socket sends at most so many packets. Rules against invalid packets drop them, which harms nobody.
pub const CLOSING_PACKETS: usize = 10;
/// A firewall that still rejects a client's calls sends it an error at least once in so many seconds. It may limit the rate
/// of its errors.
pub const REJECTION_PAUSE: f64 = 10.0;
/// Failures that begin more seconds after the change of a MAC address have another cause.
pub const MAC_CHANGE_EFFECT: f64 = 30.0;
/// A tunnel is silent after so many seconds in which it sends and receives nothing. Answers to a shorter burst may be on
/// their way.
pub const TUNNEL_SILENT: f64 = 2.0;
/// The ages of calls and of a device's counters are rounded by up to so many seconds.
pub const TUNNEL_AGE_ROUNDING: f64 = 1.5;
