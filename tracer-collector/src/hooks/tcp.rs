//! Hook `tcp`: a failed attempt or connection becomes a `connect_failure`, a slow attempt a `connect_slow`, and an error in a
//! header a `protocol_error`.
//!
//! Known inaccuracies: an application that reads `SO_ERROR` just before an IPv6 attempt ends takes the kernel's only copy of
//! an ICMP error. The attempt can then count as `unreachable` or `timeout` instead of `refused`. MPTCP counts by subflow. A
//! client that shuts down its sending side before it gives up is not reported as unanswered.

use std::{
    net::SocketAddr,
    num::{NonZeroU16, NonZeroU32},
};

use tracer_common::{
    AF_INET, AF_INET6,
    ending::Ending,
    exchange::flag,
    protocol::{Protocol, Step},
    tcp::{self, Failure, Gap, Outcome},
};
use tracer_model::{
    event::{Circumstances, Connection, Details, Dialogue, IcmpError, Missing, ResetReason},
    flow::Side,
    protocol::ProtocolError,
};

use crate::bpf::{address::address, reasons::Reasons};

const STATELESS: u32 = flag::STATELESS_RESET | flag::BY_SERVER;
const LATE: u32 = flag::LATE | flag::ASKS | flag::BY_SERVER;

/// The event's own fields. The reader of the ring adds the owner of the address.
pub fn details(record: &Failure, reasons: &Reasons) -> Details {
    let ends = &record.ends;
    let at = |words, port| SocketAddr::new(address(ends.family, words), port);
    let outcome = Outcome::ALL.get(usize::from(record.outcome)).copied();
    let outcome = outcome.unwrap_or(Outcome::Other);
    let reset_reason = u32::from(record.reset_reason).checked_sub(1);
    // The MTU may explain the failure only for these outcomes.
    let is_open = matches!(
        outcome,
        Outcome::Silent | Outcome::Unanswered | Outcome::Stalled
    );
    let has_hole = outcome == Outcome::Stalled && record.dialogue.flags & flag::HOLE != 0;
    let seconds = |ms: u32| Some(f64::from(ms.checked_sub(1)?) / 1e3);
    let (pauses, icmp) = (&record.pauses, &record.icmp);
    let code = icmp.code.checked_sub(1);
    // The flag alone is not enough: the socket may have ignored the reset, or one end may have closed first.
    let is_stateless = outcome == Outcome::Reset
        && record.dialogue.flags & (STATELESS | flag::CLOSING | flag::AFTER_CLOSE) == STATELESS;
    let is_late_request = record.dialogue.flags & (LATE | flag::SERVER) == LATE
        && (record.dialogue.protocol == Protocol::Http as u8
            || record.dialogue.flags & flag::WAITING == 0);
    let other_family = if ends.family == AF_INET {
        AF_INET6
    } else {
        AF_INET
    };
    let fallback = (record.fallback != [0; 4]).then(|| {
        SocketAddr::new(
            address(other_family, record.fallback),
            ends.destination_port,
        )
    });
    let connection = Connection {
        source: at(ends.source, ends.source_port).into(),
        destination: at(ends.destination, ends.destination_port).into(),
        backend: (record.backend_port != 0).then(|| at(record.backend, record.backend_port).into()),
        result: outcome.into(),
        reset_reason: reset_reason.map(|reason| ResetReason(reasons.name_of_reset(reason)).into()),
        missing: missing(record.gap)
            .or(has_hole.then_some(Missing::Received))
            .map(Into::into),
        interrupted: record.gap == Gap::Answer as u8
            || outcome == Outcome::Reset && (pauses.crossed != 0 || is_late_request)
            || is_stateless,
        mtu: is_open.then_some(NonZeroU16::new(record.mtu)).flatten(),
        circumstances: Circumstances {
            fallback,
            others_connect: record.context.others_connect != 0,
            in_a_row: NonZeroU16::new(record.context.in_a_row),
            answered_before: NonZeroU16::new(record.context.answered),
            exited: record.context.exited != 0,
            via_proxy: record.context.via_proxy != 0,
            refused_at_socket: record.context.refused_at_socket != 0,
            idle_seconds: seconds(pauses.idle_ms),
            closed_seconds: seconds(pauses.closed_ms.into()),
            crossed: pauses.crossed != 0,
            icmp: (code.map(IcmpError::of))
                .or((icmp.is_prohibited != 0).then_some(IcmpError::Prohibited)),
            icmp_from: code.map(|_| icmp.sender.to_ne_bytes().into()),
            ..Circumstances::default()
        },
        dialogue: dialogue(&record.dialogue, is_stateless).unwrap_or_default(),
        last_owner: None,
        owner_gone_since: None,
        waited_seconds: (record.waited_ns != 0).then_some(record.waited_ns as f64 / 1e9),
    };
    match outcome {
        Outcome::Established => Details::ConnectSlow(connection),
        Outcome::Error => Details::ProtocolError(connection),
        _ => Details::ConnectFailure(connection),
    }
}

pub(super) fn dialogue(raw: &tcp::Dialogue, stateless_reset: bool) -> Option<Dialogue> {
    let has = |flag: u32| raw.flags & flag != 0;
    let side = |flag: u32| Side::ALL[usize::from(has(flag))];
    let seconds = |ms: u32| (ms != 0).then_some(ms as f32 / 1e3);
    let ending = Ending::ALL.get(usize::from(raw.ending)).copied();
    let protocol = Protocol::of(raw.protocol).filter(|detected| *detected != Protocol::Unknown);
    let longest_pause_ms = NonZeroU16::new(raw.longest_pause_ms);
    let reused_seconds = seconds(raw.pause_ms).filter(|_| longest_pause_ms.is_none());
    Some(Dialogue {
        answers: Some(raw.answers),
        protocol,
        tls_step: Step::of(raw.step).filter(|_| protocol == Some(Protocol::Tls)),
        error: ProtocolError::of(raw.error),
        errors: NonZeroU32::new(raw.errors),
        turns: Some(raw.turns.checked_sub(1)?),
        side: Some(side(flag::SERVER)),
        ending: ending.filter(|_| has(flag::ENDED)),
        ended_by: has(flag::ENDED).then(|| side(flag::BY_SERVER)),
        bytes_sent: Some(raw.sent),
        bytes_received: Some(raw.received),
        blocked: has(flag::BLOCKED),
        expected: has(flag::EXPECTED),
        requested: has(flag::ASKS),
        unsure: has(flag::UNSURE),
        close_announced: has(flag::ANNOUNCED),
        after_close: has(flag::AFTER_CLOSE),
        stateless_reset,
        halfway: has(flag::HALFWAY),
        unacknowledged: has(flag::UNACKNOWLEDGED),
        unaccepted: has(flag::UNACCEPTED),
        reused_seconds,
        idle_close_seconds: reused_seconds.and(seconds(raw.idle_close_ms)),
        quiet_ms: longest_pause_ms
            .and(NonZeroU16::new(raw.pause_ms.try_into().unwrap_or(u16::MAX))),
        longest_pause_ms,
    })
}

fn missing(gap: u8) -> Option<Missing> {
    const RECEIVED: u8 = Gap::Received as u8;
    const SENT: u8 = Gap::Sent as u8;
    match gap {
        RECEIVED => Some(Missing::Received),
        SENT => Some(Missing::Sent),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tracer_common::tcp::Ends;
    use zerocopy::FromZeros as _;

    use super::*;
    use crate::bpf::address::words;

    #[test]
    fn failure_event_has_the_known_connection_details() {
        let mut record = Failure {
            ends: Ends {
                source: words([10, 0, 0, 1].into()),
                destination: words([10, 0, 0, 2].into()),
                family: AF_INET,
                source_port: 40_000,
                destination_port: 80,
                _pad: 0,
            },
            outcome: Outcome::Refused as u8,
            ..Failure::new_zeroed()
        };
        let told =
            |record: &Failure| serde_json::to_value(details(record, &Reasons::default())).unwrap();
        let mut expected = json!({"kind": "connect_failure", "source": "10.0.0.1:40000",
            "destination": "10.0.0.2:80", "result": "refused"});
        assert_eq!(told(&record), expected);
        record.backend = words([10, 0, 0, 3].into());
        record.backend_port = 8080;
        record.waited_ns = 1_500_000_000;
        expected["backend"] = json!("10.0.0.3:8080");
        expected["waited_seconds"] = json!(1.5);
        record.reset_reason = 3;
        expected["reset_reason"] = json!("reason_2");
        record.gap = Gap::Received as u8;
        expected["missing"] = json!("received");
        assert_eq!(told(&record), expected);
        record.gap = Gap::Answer as u8;
        expected["interrupted"] = json!(true);
        expected.as_object_mut().unwrap().remove("missing");
        assert_eq!(told(&record), expected);
        record.outcome = Outcome::Established as u8;
        assert_eq!(told(&record)["kind"], "connect_slow");
    }
}
