//! The sizes by which messages of TLS and HTTP/2 are recognised that are neither request nor answer. A message that shares
//! its segment with other data is not recognised.

/// Bytes that TLS 1.3 adds to a message (RFC 8446 5.2).
pub const TLS_13: u32 = 22;
/// The same for TLS 1.2 with AES-GCM (RFC 5288).
pub const TLS_12: u32 = 29;
/// The most data in one TLS record.
pub const RECORD: u32 = 16_384;
/// No ClientHello is shorter.
pub const SHORTEST_HELLO: u32 = 140;
/// A TLS alert, such as `close_notify`.
pub const ALERT: u32 = 2;
/// Longer segments of a client are always part of a request.
pub const LONGEST_SPECIAL: u32 = 158;
/// After the first answer, shorter data is a goodbye or a keepalive, as in PostgreSQL, MySQL, MQTT and NATS.
pub const SHORTEST_REQUEST: u32 = 10;
/// The longest that a client sends just before it closes: a goodbye of its protocol, and that of TLS.
pub const LONGEST_GOODBYE: u32 = 63;
/// Most bytes that an HTTP/2 client sends before its first request.
pub const PREFACE: u32 = 91;
/// Most bytes of an HTTP/2 server's first frames. The greeting of MySQL is longer.
pub const SETTINGS_ALONE: u32 = 64;
/// The same with the control frames that follow them.
pub const SETTINGS: u32 = 100;
/// The HTTP/2 frame that acknowledges SETTINGS.
pub const SETTINGS_ACK: u32 = 9;
/// The HTTP/2 frame that cancels a call.
pub const RST_STREAM: u32 = 13;
/// A full segment has at least so many bytes.
pub const LARGE: u32 = 1000;

/// The overhead of the TLS version whose handshake a client ends with such a segment; else 0.
#[inline(always)]
pub const fn tls_overhead(len: u32) -> u32 {
    match len {
        // Finished with SHA-256 or SHA-384, alone or behind ChangeCipherSpec.
        58 | 64 | 74 | 80 => TLS_13,
        // The key exchange for X25519, P-256 or P-384, with ChangeCipherSpec and Finished.
        93 | 126 | 158 => TLS_12,
        _ => 0,
    }
}

/// OpenSSL sends two session tickets of the same size after the handshake, padded to blocks of 16 bytes.
#[inline(always)]
pub const fn is_ticket(len: u32) -> bool {
    len % 16 == 15 && len < 400
}

/// Both in one segment.
#[inline(always)]
pub const fn are_two_tickets(len: u32) -> bool {
    len % 32 == 30 && len >= 478 && len <= 606
}

/// The HTTP/2 frames that acknowledge SETTINGS and PING (RFC 9113 6.5, 6.7). `before`: the server's last segment.
#[inline(always)]
pub const fn is_acknowledgement(len: u32, before: u32) -> bool {
    len == SETTINGS_ACK || len == 17 && is_control(before)
}

/// Sums of those, and of WINDOW_UPDATE and RST_STREAM.
#[inline(always)]
pub const fn is_control(len: u32) -> bool {
    const SUMS: u64 = 1 << 9 | 1 << 13 | 1 << 17 | 1 << 22 | 1 << 26 | 1 << 30 | 1 << 39;
    len < 64 && SUMS >> len & 1 != 0
}

/// A client's own PING together with its reply to the server's, with or without WINDOW_UPDATE.
#[inline(always)]
pub const fn has_two_pings(len: u32) -> bool {
    len == 34 || len == 47
}
