//! The sizes by which messages are recognised where no header can be read: inside TLS, and in unknown protocols.

/// A full record of TLS 1.3, and of TLS 1.2 with AES-GCM.
pub const RECORDS: [u32; 2] = [16_384 + 22, 16_384 + 29];
/// After the first answer, shorter data is a goodbye or a keepalive, as in PostgreSQL, MySQL, MQTT and NATS.
pub const SHORTEST_REQUEST: u32 = 10;
/// The longest message that a client sends just before it closes.
pub const LONGEST_GOODBYE: u32 = 63;
/// The most bytes with which TLS ends a connection: the JDK's two alerts.
pub const LONGEST_ALERTS: u32 = 80;
/// The end of a chunked body in HTTP/1.
pub const LAST_CHUNK: u32 = 5;
/// Most bytes of an HTTP/2 server's first frames.
pub const SETTINGS: u32 = 100;
/// The HTTP/2 frame that acknowledges SETTINGS.
pub const SETTINGS_ACK: u32 = 9;
/// The HTTP/2 frame that cancels a call.
pub const RST_STREAM: u32 = 13;
/// The HTTP/2 frame PING, and its reply.
pub const PING: u32 = 17;
/// The three control frames above in one record.
pub const LONGEST_CONTROL: u32 = SETTINGS_ACK + RST_STREAM + PING;
/// A full segment has at least so many bytes.
pub const LARGE: u32 = 1000;

/// True for all that an HTTP/2 client sends before a request: 33 bytes, settings of 6 bytes, and perhaps a WINDOW_UPDATE.
#[inline(always)]
pub const fn is_preface(len: u32) -> bool {
    len <= 33 || len <= 91 && (len - 33) % 6 <= 1
}

/// True for a segment or record with only control frames of HTTP/2, which have 9, 13 or 17 bytes. Longer sums are likelier to be
/// an answer.
#[inline(always)]
pub const fn is_control(len: u32) -> bool {
    const SUMS: u64 = 1 << 9 | 1 << 13 | 1 << 17 | 1 << 22 | 1 << 26 | 1 << 30 | 1 << 39;
    len < 64 && SUMS >> len & 1 != 0
}

/// The same for a client, which may add a PING to measure the bandwidth.
#[inline(always)]
pub const fn is_client_control(len: u32) -> bool {
    is_control(len) || is_control(len.wrapping_sub(PING))
}

/// True for the acknowledgement of SETTINGS: alone, or with empty SETTINGS or a WINDOW_UPDATE.
#[inline(always)]
pub const fn has_settings_ack(len: u32) -> bool {
    matches!(len, 9 | 18 | 22)
}

/// True for a PING, alone or with a WINDOW_UPDATE.
#[inline(always)]
pub const fn has_ping(len: u32) -> bool {
    len == PING || len == PING + RST_STREAM
}
