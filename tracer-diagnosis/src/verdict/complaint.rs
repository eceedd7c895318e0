//! What a question with `--error` or `--to` has selected.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::Serialize;

use crate::words::counted;

/// What was asked.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct Asked {
    /// The lines of `--error` that were used: at most 10, the latest first.
    pub errors: Vec<ErrorLine>,
    /// True if `--error` has no text that tracer knows. All calls that did not end normally are selected then.
    #[serde(rename = "unknown_error")]
    pub is_error_unknown: bool,
    /// The value of `--to`, or the address or name that is the subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// What was not understood, not used, or only guessed.
    pub notes: Vec<String>,
}

/// A line with a known error.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ErrorLine {
    /// Its part around the error, with all but printable ASCII escaped.
    pub text: String,
    /// Its number, if there are several lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    /// The number of lines with the same kinds and servers. This is the last of them.
    pub times: u64,
    /// What it may mean, such as `refused`, `reset` or `connect_timeout`.
    pub kinds: Vec<&'static str>,
    /// The servers that it names.
    pub peers: Vec<String>,
}

/// The calls that match.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct Matched {
    /// What was asked.
    #[serde(flatten)]
    pub asked: Asked,
    /// If the subject is an address or a name: what has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is: Option<String>,
    /// The sum of all matches. Dropped `packets` count only if nothing else matches.
    #[serde(rename = "matched")]
    pub count: u64,
    /// What that counts: `calls` if the matches differ.
    pub unit: Unit,
    /// One for each peer and ending: at most 50, failed calls first.
    pub matches: Vec<Match>,
    /// The number of matches beyond those.
    pub matches_omitted: usize,
    /// Unless a match has failed: up to 50 groups of calls that may give the error too. They have another ending than it names,
    /// or another peer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<Match>,
    /// The sum of those.
    pub others_count: u64,
    /// Up to 5 lookups: those of the names in the question, and of the matches. Without a match, also those that have notes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lookups: Vec<super::lookup::Lookup>,
    /// The time that the counts cover.
    pub window_seconds: f64,
    /// If no call matches: what has not happened in the window.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ruled_out: Vec<&'static str>,
    /// If no call matches: what may still give the error.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remains: Vec<String>,
    /// If no call matches: up to 10 peers with their figures.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<String>,
    /// The number of peers beyond those.
    pub calls_omitted: usize,
    /// What was not watched, was lost, or was cut.
    pub missing: Vec<String>,
    /// True if the other end that was asked for has any call.
    #[serde(skip)]
    pub has_peer: bool,
    /// True if it is a name whose address is not known.
    #[serde(skip)]
    pub is_peer_unknown: bool,
}

impl Matched {
    /// The matches, then the others.
    pub fn all(&self) -> impl Iterator<Item = &Match> {
        self.matches.iter().chain(&self.others)
    }
}

/// What a match counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// TCP connects, connections or answers.
    #[default]
    Calls,
    /// DNS lookups.
    Lookups,
    /// UDP other than DNS.
    Datagrams,
    /// Other dropped packets.
    Packets,
}

impl Unit {
    /// `12 calls`.
    pub fn counted(self, number: u64) -> String {
        let one = match self {
            Self::Calls => "call",
            Self::Lookups => "lookup",
            Self::Datagrams => "UDP datagram",
            Self::Packets => "packet",
        };
        counted(number, one, &format!("{one}s"))
    }
}

/// The selected calls with one peer that have ended alike.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Match {
    /// The number, the peer and the ending, for people.
    pub text: String,
    /// `out` if the subject makes the calls, else `in`.
    pub direction: &'static str,
    /// An ending of `tracer calls`; `http_error`, `tls_error` or `login_error`; the error of a UDP socket; or one that looks normal:
    /// `closed_first`, `unread_answer` or `answered_lookup`.
    pub ending: String,
    /// How many.
    pub count: u64,
    /// What that counts.
    pub unit: Unit,
    /// The name that was looked up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// False if this ending only may give the error, as when a client retries until its deadline.
    #[serde(rename = "direct")]
    pub is_direct: bool,
    /// False if the calls are corrected or expected, or look normal.
    #[serde(rename = "failed")]
    pub has_failed: bool,
    /// The pods that made them.
    pub callers: Vec<String>,
    /// The addresses that were called.
    pub addresses: Vec<SocketAddr>,
    /// For `in`: the clients, each with all that has its address.
    pub clients: Vec<String>,
    /// The same for the addresses that were called.
    pub called: Vec<String>,
    /// The same for the addresses to which the nodes have translated such calls.
    pub receivers: Vec<String>,
    /// What the calls have in common, the most telling first.
    pub common: Vec<String>,
    /// The number of calls that `common` rests on.
    pub with_details: usize,
    /// What the nodes' connection tracking has about the calls with this peer.
    pub conntrack: Vec<String>,
    /// The calls with this peer that were served.
    pub served: Option<u64>,
    /// The causes of the findings that have these calls. Empty unless they have failed.
    pub causes: Vec<&'static str>,
    /// The places of those findings in `findings`, from 0.
    pub findings: Vec<usize>,
    /// Unless they have failed: why they may be harmless.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub harmless: Option<String>,
}
