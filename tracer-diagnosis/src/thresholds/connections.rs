//! Requests on open connections, idle timeouts, and connects that wait.

/// Connections that end within so many seconds end together, as when their process exits.
pub const CLOSED_TOGETHER: f64 = 1.0;
/// The shortest idle timeout of a server, in seconds. One that closes sooner does not keep connections at all.
pub const SHORTEST_IDLE_TIMEOUT: f64 = 0.5;
/// The fewest idle seconds after which a device on the way forgets a connection. A shorter pause is part of normal use.
pub const SHORTEST_FORGOTTEN: f64 = 3.0;
/// Idle times are the same if they differ by less than this share and so many seconds, because timers fire a little late.
pub const IDLE_TOLERANCE: (f64, f64) = (0.03, 0.05);
/// A server that ends closes all its connections within so many seconds. An idle timeout closes each at its own time.
pub const SERVER_CLOSES_ALL: f64 = 0.25;
/// A socket that is used after a pause of so many seconds was kept from an earlier call.
pub const SOCKET_KEPT: f64 = 1.0;
/// An attempt that ends within so many seconds has not waited for an answer.
pub const FAILED_WITHOUT_WAITING: f64 = 0.01;
/// A connect that has waited so many seconds has sent its SYN more than once: Linux repeats it after 1 s.
pub const SYN_REPEATED: f64 = 1.5;
/// So many times, a client must have gone from a success to a connect that repeats its SYN. Fewer may be short outages of the
/// whole path.
pub const FLOW_RELAPSES: u64 = 4;
/// So many bytes of a first answer have come in full packets.
pub const FULL_PACKETS: u64 = 4_000;
/// The server speaks at most so often until the end of its first answer, with TLS and HTTP/2.
pub const FIRST_ANSWER: u16 = 4;
/// A server sends fewer packets than this on a new connection unless some of them arrive. Linux begins with 10.
pub const FIRST_WINDOW: u64 = 16;
/// A client that leaves within so many seconds may have hedged its request. Timeouts of 1 s include the connect.
pub const SHORTEST_TIMEOUT: f64 = 0.9;
/// Waits for the same timeout differ by up to so many seconds, because it may include the connect and the handshake.
pub const SAME_WAIT: f64 = 0.25;

/// A server that does not keep a connection ends it within so many milliseconds of its last answer.
pub const CLOSE_FOLLOWS_ANSWER: u16 = 20;
