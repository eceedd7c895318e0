//! The calls of a subject. These types are also the JSON of `tracer calls`. Pods and Services are `NS/NAME`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::Not;

use schemars::JsonSchema;
use serde::Serialize;
pub use tracer_model::past::Transport;
use tracer_model::{facts::LookTarget, flow::Side};
use tracer_model::{past::Past, time::Time};

/// Most addresses that one node is asked to look at. Each takes a walk of its conntrack table.
const MOST_LOOKS: usize = 12;

/// The calls of a subject in the window.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct View {
    /// What was asked for.
    pub subject: String,
    /// The end of the period, RFC 3339, UTC.
    pub time: Time,
    /// Its length. The period of the counters may begin up to 5 s earlier or later.
    pub window_seconds: f64,
    /// The subject's pods and other owners of sockets that are known.
    pub pods: usize,
    /// Those of them that are deleted.
    pub deleted_pods: usize,
    /// True if `missing` is empty.
    #[serde(rename = "complete")]
    pub is_complete: bool,
    /// What was not watched, was lost, or was cut.
    pub missing: Vec<String>,
    /// What `--to` has selected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<Selection>,
    /// At most 200, failures first.
    pub rows: Vec<Row>,
    /// The number of rows beyond those.
    pub rows_omitted: usize,
    /// The omitted rows that have failures.
    pub failing_rows_omitted: usize,
    /// The names that were looked up: at most 200, those with most failures first.
    pub names: Vec<Name>,
    /// The number of names beyond those.
    pub names_omitted: usize,
}

/// The other end that was asked for.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Selection {
    /// The value of `--to`.
    pub asked: String,
    /// The objects and names that it has matched, such as `Service shop/prices`.
    pub matched: Vec<String>,
    /// The number of rows without `--to`.
    pub all_rows: usize,
    /// True if it may be a DNS name.
    #[serde(skip)]
    pub is_name: bool,
}

/// Who makes the calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// The subject.
    Out,
    /// The peer.
    In,
}

/// The unit of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Requests, and connects that fail or wait.
    Requests,
    /// UDP datagrams.
    Datagrams,
    /// DNS queries.
    Queries,
    /// The lookups of applications, at a DNS server that has no address for some.
    Lookups,
}

/// The calls between the subject and one peer, in one direction.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Row {
    /// Who makes the calls.
    pub direction: Direction,
    /// The peer for people.
    pub peer: String,
    /// The subject's pods that have these calls.
    pub pods: Vec<String>,
    /// The nodes that have counted them.
    pub nodes: Vec<String>,
    /// For `in`: the clients, at most 20.
    pub clients: Vec<End>,
    /// The addresses that were called, if they are known.
    pub called: Vec<End>,
    /// The port that was called. `null` if the server is not known.
    pub port: Option<u16>,
    /// The addresses to which the nodes have translated such calls, also those of other pods: at most 20.
    pub receivers: Vec<End>,
    /// What is counted.
    pub transport: Transport,
    /// The unit of the calls.
    pub unit: Unit,
    /// True if there may have been more calls, because answers to lookups were sampled or lost.
    pub sampled: bool,
    /// For a DNS server: the queries that it got. A lookup takes one for each search domain and type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queries: Option<u64>,
    /// The protocols that headers have shown.
    pub protocols: Vec<&'static str>,
    /// True if a proxy in the client's own pod has accepted connections.
    pub via_proxy: bool,
    /// Connections that are open, and that wait or were used in the last minute. `null` without connections.
    pub open: Option<u64>,
    /// As in the `calls` of a verdict. `null` for UDP, where silence is no failure, and if only dropped packets are known.
    pub seen: Option<u64>,
    /// As `seen`.
    pub served: Option<u64>,
    /// The part of `served` that got an answer. The others are connections without a request, or with data that needs no answer.
    pub answered: Option<u64>,
    /// As `seen`.
    pub waiting: Option<u64>,
    /// As in the `calls` of a verdict.
    pub corrected: BTreeMap<&'static str, u64>,
    /// As in the `calls` of a verdict.
    pub expected: u64,
    /// As in the `calls` of a verdict. If `seen` is `null`: the connects or datagrams that were dropped, or got an error.
    pub failed: u64,
    /// The part of `failed` that the client gave up before an answer, or that is still open and has waited too long.
    pub given_up: u64,
    /// The part of `failed` that is in no finding of the verdict.
    pub unexplained: u64,
    /// What these calls did before, on the node where that says most. Only if some have failed, hang, or are slower than before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub past: Option<Past>,
    /// The mean time from a request to its answer.
    pub answer_seconds: Option<f64>,
    /// The bytes that the subject has sent.
    pub bytes_sent: Option<u64>,
    /// The bytes that it has received.
    pub bytes_received: Option<u64>,
    /// For UDP: the datagrams that the subject has sent.
    pub datagrams_sent: Option<u64>,
    /// For UDP: those that it has received.
    pub datagrams_received: Option<u64>,
    /// Error statuses and failed handshakes, or the errors that a UDP socket was given.
    pub errors: Vec<Error>,
    /// The connections that the client has ended first.
    pub ended_by_client: u64,
    /// Those that the server has ended first.
    pub ended_by_server: u64,
    /// How the calls have ended, or that they have not. Normal endings come last.
    pub endings: Vec<Ending>,
    /// What the nodes' connection tracking has about these calls.
    pub conntrack: Vec<String>,
}

/// An address, and all that has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct End {
    /// The address.
    pub address: IpAddr,
    /// Its port, unless it is a client's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The Service that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The Service that has it as an endpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_of: Option<String>,
    /// The pods and nodes that have it, or had it in the window. Only nodes that were asked are known.
    pub holders: Vec<Holder>,
    /// The lookups that gave the subject this address, the latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<NameOfAddress>,
    /// True if a node has found that it belongs to nothing in the cluster.
    #[serde(rename = "outside", skip_serializing_if = "Not::not")]
    pub is_outside: bool,
}

/// A name that has led to an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NameOfAddress {
    /// As the application wanted it.
    pub name: String,
    /// The search domain that the resolver added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search_domain: Option<String>,
    /// All names by which a user may know it.
    #[serde(skip)]
    pub known_as: Vec<String>,
}

/// A pod or a node that has an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Holder {
    /// Missing for a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The node, or that of the pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// True if the pod is deleted, or is being deleted.
    #[serde(rename = "deleted", skip_serializing_if = "Not::not")]
    pub is_deleted: bool,
}

/// An error that calls got.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Error {
    /// For people.
    pub error: String,
    /// How often.
    pub count: u64,
}

/// The calls of a row that have ended in the same way.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Ending {
    /// Its name, such as `refused`, `cut_off` or `dropped`.
    pub ending: &'static str,
    /// How many connections, lookups or packets.
    pub count: u64,
    /// The name for people.
    pub text: String,
    /// True if nothing went wrong.
    #[serde(rename = "normal")]
    pub is_normal: bool,
    /// The number of calls that `common` rests on: those with an event, or else those of the flows.
    pub events: usize,
    /// What those have in common, the most telling first.
    pub common: Vec<Fact>,
}

/// Something that calls have in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Fact {
    /// The field of their events, or one that is derived from those.
    pub field: String,
    /// For people.
    pub text: String,
    /// The number of those for which it holds.
    pub events: usize,
    /// True if it holds for none of the row's calls that work.
    pub separates: bool,
}

/// The lookups of one name at one server.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Name {
    /// `null` if it is hidden, or stands for several.
    pub name: Option<String>,
    /// The server for people.
    pub server: String,
    /// The pods that asked.
    pub pods: Vec<String>,
    /// The calls of the resolver that were seen. `null` if the agent has not reported the names.
    pub lookups: Option<u64>,
    /// True if there may have been more.
    pub sampled: bool,
    /// How long the last one took, with all its steps.
    pub seconds: Option<f64>,
    /// The steps of one pod's lookups.
    pub lookup: Option<crate::verdict::lookup::Lookup>,
    /// The lookups that got no address, or in which a query got an error or no answer, whether they count as failed or not.
    pub failed: u64,
    /// The same by result, such as `timeout` or `nxdomain`.
    pub results: BTreeMap<String, u64>,
    /// What `--to` has matched.
    #[serde(skip)]
    pub matched: Option<String>,
}

impl Ending {
    /// What the calls have in common, for people.
    pub fn facts(&self) -> impl Iterator<Item = String> {
        self.common.iter().map(|fact| {
            let part = (fact.events < self.events).then(|| format!(" ({} of them)", fact.events));
            let unlike = if fact.separates {
                " (unlike the calls that work)"
            } else {
                ""
            };
            format!("{}{}{unlike}", fact.text, part.unwrap_or_default())
        })
    }
}

impl End {
    /// An address of which nothing is known.
    pub const fn of(address: IpAddr) -> Self {
        Self {
            address,
            port: None,
            service: None,
            endpoint_of: None,
            holders: Vec::new(),
            names: Vec::new(),
            is_outside: false,
        }
    }

    /// True if nothing is known but the address.
    pub fn is_unnamed(&self) -> bool {
        let is_special = self.address.is_loopback() || self.address.is_unspecified();
        self.service.is_none() && self.holders.is_empty() && !self.is_outside && !is_special
    }
}

impl Row {
    /// True if a call was not served, or a packet was dropped.
    pub fn has_trouble(&self) -> bool {
        self.endings.iter().any(|of| !of.is_normal) || self.served != self.seen || self.failed > 0
    }
}

impl View {
    /// Adds a gap that only the caller knows of.
    pub fn lacks(&mut self, gap: &str) {
        self.is_complete = false;
        self.missing.push(gap.to_owned());
    }

    /// The addresses without a name, the most important first. Each has the end that the subject is.
    pub fn unnamed(&self) -> Vec<(Side, IpAddr)> {
        let ends = self.rows.iter().flat_map(|row| {
            let servers = row.called.iter().chain(&row.receivers);
            let clients = row.clients.iter().map(|end| (Side::Server, end));
            servers.map(|end| (Side::Client, end)).chain(clients)
        });
        let unnamed = ends.filter(|(_, end)| end.is_unnamed());
        unnamed.map(|(side, end)| (side, end.address)).collect()
    }

    /// What each node should look at, by its name: the called addresses of the first rows.
    pub fn looks(&self) -> BTreeMap<String, Vec<LookTarget>> {
        let mut looks: BTreeMap<String, Vec<LookTarget>> = BTreeMap::new();
        for row in &self.rows {
            let called = row.called.iter();
            for end in
                called.filter(|end| !end.address.is_loopback() && !end.address.is_unspecified())
            {
                let target = LookTarget {
                    address: SocketAddr::new(end.address, end.port.unwrap_or_default()),
                    udp: row.transport != Transport::Tcp,
                };
                for node in &row.nodes {
                    let targets = looks.entry(node.clone()).or_default();
                    if targets.len() < MOST_LOOKS && !targets.contains(&target) {
                        targets.push(target);
                    }
                }
            }
        }
        looks
    }
}
