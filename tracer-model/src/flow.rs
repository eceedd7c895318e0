//! The established TCP connections of the window, by pod and peer. They show what works as well as what fails.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    ops::Not,
};

use serde::{Deserialize, Serialize};
use tracer_common::ending::Ending;

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// It has connected.
    Client,
    /// It has listened.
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

/// The connections between one pod of this node and one peer, at one port of the server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Flow {
    /// `NS/NAME`.
    pub pod: String,
    /// The end that the pod is.
    pub side: Side,
    /// The other end as the pod's socket sees it: a Service's address for a client, a masqueraded address for a server.
    pub address: IpAddr,
    /// The server's port.
    pub port: u16,
    /// `NS/NAME` of the pod of this node that has that address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_owner: Option<String>,
    /// True if a proxy in the client's own pod has accepted the connections. The proxy's own connections are another flow.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub via_proxy: bool,
    /// What happened.
    #[serde(flatten)]
    pub traffic: Traffic,
}

impl Flow {
    /// The address that the pod called. `None` if it is the server.
    pub fn called(&self) -> Option<SocketAddr> {
        (self.side == Side::Client).then_some((self.address, self.port).into())
    }
}

/// The figures of a [`Flow`]. They may include up to 5 s before the window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// Connections that have ended, by the name of their [`Ending`]; those above 0.
    pub outcomes: BTreeMap<String, u64>,
    /// Of those, the ones that the server ended first.
    pub ended_by_server: u64,
    /// Connections that are open, and that wait or were used in the last minute.
    pub open: u64,
    /// Of those, the ones whose last request has had no answer for a second or more. Long polls are among them.
    pub waiting: u64,
    /// The longest of these waits.
    pub longest_wait_seconds: f64,
    /// How often data of the server followed data of the client, on open connections too. Steps of a login count.
    pub answers: u64,
    /// The mean time from the request's last byte to the answer's first. Each time is rounded to the kernel's tick, 1 to 10 ms.
    pub answer_seconds: Option<f64>,
    /// The mean of the connections' shortest round-trip times.
    pub round_trip_seconds: Option<f64>,
    /// By the pod.
    pub bytes_sent: u64,
    /// By the pod.
    pub bytes_received: u64,
    /// Packets with new data that the pod has sent. One that the kernel or the card splits later counts once.
    pub packets: u64,
    /// Packets with data that the pod has sent again.
    pub resent: u64,
    /// The time since a connection last ended or carried data.
    pub idle_seconds: f64,
}

impl Traffic {
    /// Connections that have ended so.
    pub fn count(&self, ending: Ending) -> u64 {
        self.outcomes.get(ending.name()).copied().unwrap_or(0)
    }

    /// Connections that have ended.
    pub fn ended(&self) -> u64 {
        self.outcomes.values().copied().fold(0, u64::saturating_add)
    }

    /// Those that have ended without a whole answer. Some may be harmless, such as long polls.
    pub fn failed(&self) -> u64 {
        let failures = Ending::ALL.into_iter().filter(|of| of.is_failure());
        failures
            .map(|of| self.count(of))
            .fold(0, u64::saturating_add)
    }
}
