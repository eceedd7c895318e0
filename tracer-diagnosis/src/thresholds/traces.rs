//! When a trace shows a loss. A round lasts at least 0.2 s.

/// Rounds after which a packet that left one node should have arrived at the next: more than any way around the earth takes.
pub const TRANSIT_ROUNDS: u32 = 5;
/// The same if these rounds have taken seconds, as on a busy node.
pub const SLOW_TRANSIT_ROUNDS: u32 = 3;
/// Seconds for which a packet may wait in a queue or for its reply. The kernel holds it for 3 s while it asks for the next hop.
pub const LONGEST_QUEUE: f64 = 3.4;
/// A trace can stop once so many packets were lost at one place, and none got through. One alone may be chance.
pub const ALL_LOST: u64 = 2;
/// A trace can stop once so many packets got through, and none was lost. A loss of 5 % would show in 99 of 100 such traces.
pub const NONE_LOST: u64 = 90;
/// TCP hides a smaller share of lost segments, so it explains no failure if their retransmissions arrive.
pub const HARMFUL_LOSS: f64 = 0.05;
/// Every path carries packets of so many bytes (RFC 791), so the loss of smaller ones is not due to their size.
pub const SMALL_PACKET: u16 = 576;
/// By default, Linux sends the last SYN of a connect after so many seconds.
pub const LAST_SYN: f64 = 67.0;
/// A question waits so many seconds for the next SYN of a waiting connect. The longest pause is 32 s, and timers may be late.
pub const NEXT_SYN: u64 = 40;
/// A question reuses a trace that ended so many seconds ago.
pub const TRACE_REUSED: f64 = 3.0;
/// Most pairs of a client and a server in a trace. Others with the same fault share the result.
pub const TRACED_CALLS: usize = 8;
/// Most leads of a trace. One lead can stand for several nodes.
pub const TRACED_NODES: usize = 12;
/// Connections are traced from so many retransmissions in the window on, although no call has failed.
pub const RESENT_PACKETS: u64 = 10;
/// With so many packets a second, a client may fill the path itself. TCP finds its rate by causing losses.
pub const BULK_PACKETS: f64 = 2000.0;
