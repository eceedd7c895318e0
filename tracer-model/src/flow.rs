//! The established TCP connections of the window, by pod and peer. They show what works as well as what fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Not,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tracer_common::ending::Ending;

use crate::past::{Counts, Past};
use crate::protocol::{ErrorCount, ProtocolError, Protocols, known_errors};

/// The period of a flow moves in this many steps, so it may begin one step before or after the window.
pub const STEPS: u32 = 12;

/// An end of a connection.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// The end that opened the connection.
    Client,
    /// The end that accepted it.
    Server,
}

impl Side {
    /// Both, in the order of the kernel's counters.
    pub const ALL: [Self; 2] = [Self::Client, Self::Server];

    /// Label value in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Server => "server",
        }
    }
}

/// The ports to which Istio and Linkerd redirect a pod's incoming connections.
pub const SIDECAR_PORTS: [u16; 2] = [15_006, 4143];

/// The connections between one pod of this node and one peer, at one port of the server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Flow {
    /// `NS/NAME`.
    pub pod: String,
    /// True if a later pod on this node has that name by now.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pod_replaced: bool,
    /// The end that the pod is.
    pub side: Side,
    /// The other end as the pod's socket sees it: a Service's address for a client, a masqueraded address for a server.
    pub address: IpAddr,
    /// The server's port.
    pub port: u16,
    /// `NS/NAME` of the pod of this node that has `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_owner: Option<String>,
    /// True if a proxy in the client's own pod has accepted the connections. The proxy's own connections are another flow.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub via_proxy: bool,
    /// The pod's containers that own the sockets, if the API server names them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub containers: BTreeSet<String>,
    /// What such calls did before. Only if some have failed, hang, or are slower than before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub past: Option<Box<Past>>,
    /// What happened.
    #[serde(flatten)]
    pub traffic: Traffic,
}

impl Flow {
    /// True if both ends are in the same pod.
    pub fn is_inside_pod(&self) -> bool {
        self.address.to_canonical().is_loopback() || self.last_owner.as_ref() == Some(&self.pod)
    }

    /// True if a clearly larger share of its calls fails than before.
    pub fn fails_more(&self) -> bool {
        (self.past.as_ref()).is_some_and(|past| past.fails_more.is_some())
    }

    /// The address that the pod called. `None` if it is the server.
    pub fn called(&self) -> Option<SocketAddr> {
        (self.side == Side::Client).then_some((self.address, self.port).into())
    }
}

/// The figures of a [`Flow`]. Their period may begin up to 5 s before or after the window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Traffic {
    /// Connections that have ended, by outcome; those above 0.
    pub outcomes: BTreeMap<String, u64>,
    /// Connections that the server ended first.
    pub ended_by_server: u64,
    /// For how long the last connection had been idle that the server closed after a pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_close_seconds: Option<f64>,
    /// Connections that were `closed` or `reset` after an answer to an earlier request. Missing if none has those outcomes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_later: Option<u64>,
    /// The mean time from the request to the end, of all that were `closed` or `reset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_after_seconds: Option<f64>,
    /// Connections that are open, and that wait or were used in the last minute.
    pub open: u64,
    /// Open connections on which the last request has had no answer for a second or more. Long polls are among them.
    pub waiting: u64,
    /// The longest wait of a `waiting` connection.
    pub longest_wait_seconds: f64,
    /// How long the last client had waited that gave up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gave_up_seconds: Option<f64>,
    /// How often data of the server followed data of the client, on open connections too. Error answers count. Handshakes and
    /// logins count only if their headers are not read.
    pub answers: u64,
    /// Error answers and failed handshakes.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "known_errors"
    )]
    pub errors: Vec<ErrorCount>,
    /// The protocols in which the server has answered, also before the window.
    #[serde(skip_serializing_if = "Protocols::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub protocols: Protocols,
    /// The mean time from the request's last byte to the answer's first. Each time is rounded to the kernel's tick, 1 to 10 ms.
    pub answer_seconds: Option<f64>,
    /// The mean of the connections' shortest round-trip times. The latest time instead, if that is about 50 ms longer or more.
    pub round_trip_seconds: Option<f64>,
    /// What `round_trip_seconds` was before, if it is now much longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usual_round_trip_seconds: Option<f64>,
    /// The bytes that the pod has sent.
    pub bytes_sent: u64,
    /// The bytes that the pod has received.
    pub bytes_received: u64,
    /// Packets with new data that the pod has sent. One that the kernel or the card splits later counts once.
    pub packets: u64,
    /// The part of `packets` that was sent in the first half of the window, and before any flow of the node had a timeout.
    /// Missing if that is 0, or if none had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packets_before_loss: Option<u32>,
    /// Packets with data that the pod has sent again.
    pub resent: u64,
    /// The part of `resent` that had waited for its first timeout, 200 ms or more. Missing if `resent` is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeouts: Option<u64>,
    /// The time since a connection last ended or carried data.
    pub idle_seconds: f64,
    /// The time since the first connection. Missing if that was before the window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<f64>,
}

/// The usual bytes of a full TCP segment.
const SEGMENT: u64 = 1400;
/// With more packets or segments for each call, a connection carries a stream.
const LONGEST_MESSAGE: u64 = 256;

impl Traffic {
    /// Counts an error so many more times. The errors stay sorted.
    pub fn add_error(&mut self, error: ProtocolError, count: u64) {
        match self.errors.binary_search_by_key(&error, |of| of.error) {
            Ok(at) => self.errors[at].count = self.errors[at].count.saturating_add(count),
            Err(at) => self.errors.insert(at, ErrorCount { error, count }),
        }
    }

    /// Connections that have ended so.
    pub fn count(&self, ending: Ending) -> u64 {
        self.outcomes.get(ending.name()).copied().unwrap_or(0)
    }

    /// Connections that have ended.
    pub fn ended(&self) -> u64 {
        self.outcomes.values().copied().fold(0, u64::saturating_add)
    }

    /// Connections that have ended or are open.
    pub fn connections(&self) -> u64 {
        self.ended().saturating_add(self.open)
    }

    /// The calls that have ended.
    pub fn counts(&self) -> Counts {
        let errors = [false, true].map(|of_requests| {
            let all = self.errors.iter();
            let own = all.filter(|of| of.error.fails_request() == of_requests);
            own.map(|of| of.count).fold(0, u64::saturating_add)
        });
        Counts {
            answer_seconds: self.answer_seconds,
            ..Counts::of_connections(|ending| self.count(ending), self.requests(), errors)
        }
    }

    /// The HTTP/2 calls that were cancelled before an answer.
    pub fn cancelled(&self) -> u64 {
        let own = self.errors.iter().find(|of| of.error.is_given_up());
        own.map_or(0, |of| of.count)
    }

    /// The requests that have ended without ending their connection.
    pub fn requests(&self) -> u64 {
        self.answers.saturating_add(self.cancelled())
    }

    /// The answers that had no error, and did not break off.
    pub fn whole_answers(&self) -> u64 {
        let errors = self.errors.iter().filter(|of| of.error.fails_request());
        let broken = [Ending::CutOff, Ending::Stalled].map(|ending| self.count(ending));
        (errors.map(|of| of.count).chain(broken)).fold(self.requests(), u64::saturating_sub)
    }

    /// An estimate of the requests: at least one for each connection.
    pub fn calls(&self) -> u64 {
        self.answers.max(self.connections())
    }

    /// The packets that losses are compared with. Those from before a loss would make its share too small.
    pub fn packets_during_loss(&self) -> u64 {
        self.packets
            .saturating_sub(self.packets_before_loss.unwrap_or_default().into())
    }

    /// The requests or answers among them. In a stream, each packet counts.
    pub fn messages_during_loss(&self) -> u64 {
        match self.packets / self.calls().max(1) {
            each @ 1..=LONGEST_MESSAGE => self.packets_during_loss() / each,
            _ => self.packets_during_loss(),
        }
    }

    /// The timeouts after which the connections went on. `None` if most did not, as with a dead peer.
    pub fn repaired_timeouts(&self) -> Option<u64> {
        let timeouts = self.timeouts.unwrap_or_default();
        // A dead peer gets the same packet many times.
        let is_repaired = self.failed().saturating_add(self.waiting) <= timeouts / 2
            && self.resent / 4 < timeouts.saturating_mul(self.segments());
        (self.answers > 0 && (timeouts == 0 || is_repaired)).then_some(timeouts)
    }

    /// The packets that were lost and repaired. In a message of several segments, TCP repairs most without a timeout. Otherwise
    /// only timeouts count: an earlier copy may follow a delayed acknowledgement, and a stream loses packets to find its rate.
    pub fn repaired_losses(&self) -> Option<u64> {
        let timeouts = self.repaired_timeouts()?;
        let has_long_messages = (2..=LONGEST_MESSAGE).contains(&self.segments());
        Some(if has_long_messages {
            self.resent
        } else {
            timeouts
        })
    }

    /// Of the pod's average message.
    fn segments(&self) -> u64 {
        (self.bytes_sent / self.calls().max(1) / SEGMENT).saturating_add(1)
    }

    /// Those that have ended without a whole answer. Some may be harmless, such as long polls.
    pub fn failed(&self) -> u64 {
        let failures = Ending::ALL.into_iter().filter(|of| of.is_failure());
        failures
            .map(|of| self.count(of))
            .fold(0, u64::saturating_add)
    }
}

impl<'a> std::iter::Sum<&'a Self> for Traffic {
    fn sum<I: Iterator<Item = &'a Self>>(mut all: I) -> Self {
        let mean = |one: (Option<f64>, u64), other: (Option<f64>, u64)| {
            let weights = [one.1, other.1].map(|of| of.max(1) as f64);
            let part = weights[1] / (weights[0] + weights[1]);
            let both = one.0.zip(other.0).map(|(a, b)| a + part * (b - a));
            both.or(one.0).or(other.0)
        };
        let mut sum = all.next().cloned().unwrap_or_default();
        for of in all {
            sum.answer_seconds = mean(
                (sum.answer_seconds, sum.answers),
                (of.answer_seconds, of.answers),
            );
            sum.round_trip_seconds = mean(
                (sum.round_trip_seconds, sum.connections()),
                (of.round_trip_seconds, of.connections()),
            );
            sum.lost_after_seconds = mean(
                (sum.lost_after_seconds, sum.failed()),
                (of.lost_after_seconds, of.failed()),
            );
            sum.lost_later = sum
                .lost_later
                .into_iter()
                .chain(of.lost_later)
                .reduce(u64::saturating_add);
            sum.timeouts = sum
                .timeouts
                .into_iter()
                .chain(of.timeouts)
                .reduce(u64::saturating_add);
            sum.usual_round_trip_seconds = sum
                .usual_round_trip_seconds
                .and(of.usual_round_trip_seconds);
            sum.longest_wait_seconds = sum.longest_wait_seconds.max(of.longest_wait_seconds);
            sum.idle_close_seconds = sum.idle_close_seconds.or(of.idle_close_seconds);
            sum.gave_up_seconds = sum.gave_up_seconds.or(of.gave_up_seconds);
            sum.idle_seconds = sum.idle_seconds.min(of.idle_seconds);
            sum.age_seconds = sum.age_seconds.zip(of.age_seconds).map(|(a, b)| a.max(b));
            sum.protocols.0 |= of.protocols.0;
            for more in &of.errors {
                sum.add_error(more.error, more.count);
            }
            for (ending, more) in &of.outcomes {
                let count = sum.outcomes.entry(ending.clone()).or_default();
                *count = count.saturating_add(*more);
            }
            for (count, more) in [
                (&mut sum.ended_by_server, of.ended_by_server),
                (&mut sum.open, of.open),
                (&mut sum.waiting, of.waiting),
                (&mut sum.answers, of.answers),
                (&mut sum.bytes_sent, of.bytes_sent),
                (&mut sum.bytes_received, of.bytes_received),
                (&mut sum.packets, of.packets),
                (&mut sum.resent, of.resent),
            ] {
                *count = count.saturating_add(more);
            }
        }
        sum
    }
}
