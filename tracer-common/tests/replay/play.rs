//! Plays a connection at its client's end. No thread is seen to wait, as with a client that uses epoll.

use tracer_common::{
    ending::Ending,
    exchange::{
        Exchange, flag,
        judge::{Socket, socket},
        segment::advance,
    },
    protocol::error::{Error, Kind, Redis},
};

use crate::corpus::Segment;

/// Marks a failure that counts as answered, and that only a question shows.
pub(crate) const UNSURE: char = '?';

/// The failures of a connection, in the words of the clients' logs.
pub(crate) fn failures(segments: &[Segment], end: u32, reads_headers: bool) -> Vec<String> {
    let (mut exchange, mut found) = (Exchange::default(), Vec::new());
    let (mut next, mut ending) = ([1; 2], None);
    exchange.active_at = segments[0].time;
    for segment in segments {
        let Segment {
            time: now,
            is_of_server,
            ..
        } = *segment;
        let len = segment.payload.len() as u32;
        let next = &mut next[usize::from(is_of_server)];
        if len != 0
            && let Some(gap) = advance(next, 1 + segment.offset + len, len)
        {
            if reads_headers {
                let data = (gap, &*segment.payload, segment.flags != "-");
                exchange.replay(is_of_server, data, now, |error| found.push(word(error)));
            } else {
                exchange.skip_segment(is_of_server, len, now);
            }
        }
        if segment.flags.contains(['F', 'R']) {
            exchange.close(is_of_server, now);
            found.extend(exchange.reader.take_error().map(word));
            let flags = u32::from(segment.flags.contains('R')) * socket::RESET;
            ending = Some(exchange.outcome(Socket { flags, now }));
            break;
        }
    }
    // An open connection is judged as if it stayed quiet.
    let later = Socket {
        flags: 0,
        now: end + 20_000,
    };
    let mut failure = match ending {
        None if exchange.has(flag::WAITING)
            && (exchange.has(flag::CANCELLED) || exchange.stall(later).is_some()) =>
        {
            "timeout"
        }
        Some(Ending::GivenUp) => "timeout",
        Some(Ending::Closed | Ending::Reset) => "closed",
        Some(ending) if ending.is_failure() => ending.name(),
        _ => return found,
    }
    .to_owned();
    failure.extend(exchange.has(flag::UNSURE).then_some(UNSURE));
    found.push(failure);
    found
}

fn word(error: Error) -> String {
    let too_many = u32::from_str_radix("53300", 36).unwrap();
    match (error.kind().unwrap(), error.code()) {
        (Kind::HttpStatus, status) => return status.to_string(),
        (Kind::StreamReset, _) => "stream-reset",
        (Kind::StreamCancelled, _) => "stream-cancelled",
        (Kind::GoAway, _) => "goaway",
        (Kind::PostgresLogin, code) if code == too_many => "limit",
        (Kind::RedisLogin, code) if code == Redis::Limit as u32 => "limit",
        (Kind::MysqlLogin, 1040 | 1203 | 1226) => "limit",
        (Kind::PostgresLogin, 0) => "login without a code",
        (Kind::PostgresLogin | Kind::MysqlLogin | Kind::RedisLogin | Kind::LoginLeft, _) => "login",
        (Kind::MysqlLeft, _) => "no-key",
        (Kind::ClientAlert, 70) | (Kind::ServerAlert, 40 | 70 | 112) => "handshake",
        (Kind::ClientAlert | Kind::HandshakeLeft, _) => "certificate",
        (Kind::ServerAlert, _) => "client-certificate",
        (Kind::TlsToPlain, _) => "tls-to-plain",
        (Kind::PlainToTls, _) => "plain-to-tls",
    }
    .to_owned()
}
