//! What the samples of queries show of failing lookups. A symptom carries it to the causes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use tracer_model::facts::{QueryResult, QuerySample};

use crate::thresholds::{NEARLY_ALL, ratio};

/// A failing lookup, followed to the server that first fails it.
#[derive(Clone, Debug)]
pub struct Followed<'a> {
    /// The sample of the pod that asks.
    pub client: &'a QuerySample,
    /// The address that it asks. `None` if it is the server.
    pub called: Option<IpAddr>,
    /// `NS/NAME` of the DNS servers that pass the failure on, the nearest first.
    pub forwarders: Vec<&'a str>,
    /// Who fails it.
    pub origin: Origin<'a>,
    /// How most of those queries fail there.
    pub result: QueryResult,
    /// The queries that fail there in that way, and all queries.
    pub counts: [u64; 2],
    /// The most frequent name or domain among them. Empty if it is hidden.
    pub example: &'a str,
    /// True if most of those that work get no records.
    pub are_most_negative: bool,
    /// What the failing queries share, while the others work.
    pub shared: Vec<Shared<'a>>,
}

/// The server that first fails a lookup.
#[derive(Clone, Debug)]
pub enum Origin<'a> {
    /// Its own socket shows that.
    Pod {
        /// `NS/NAME` of the replicas that do, the worst first.
        pods: Vec<&'a str>,
        /// What it does with these questions.
        forwards: Forwards,
    },
    /// Only the queries to these addresses are seen. The worst first.
    Addresses(Vec<IpAddr>),
}

/// Whether a server forwards the questions that it fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forwards {
    /// Yes, and this server answers them.
    To(IpAddr),
    /// No, but it forwards others.
    Others,
    /// It sends no query to a DNS port.
    Nothing,
}

/// A group that has the failing queries.
#[derive(Clone, Debug, PartialEq)]
pub struct Shared<'a> {
    /// What its queries have in common.
    pub property: Property<'a>,
    /// Those that fail, and all of them.
    pub inside: [u64; 2],
    /// The same for the other queries.
    pub outside: [u64; 2],
}

impl Shared<'_> {
    /// True if hardly any of its queries works.
    pub fn fail_nearly_all(&self) -> bool {
        ratio(self.inside[0], self.inside[1]) >= NEARLY_ALL
    }
}

/// A property of queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Property<'a> {
    /// Their names are this one, or are below it.
    Zone(&'a str),
    /// The same for a search domain of the client.
    SearchDomain(&'a str),
    /// Their names are outside the cluster. All that were asked may be in one zone.
    Outside(Option<&'a str>),
    /// Their type.
    Type(&'a str),
    /// True for TCP.
    Transport(bool),
    /// Their answers have more than 512 bytes.
    Large,
    /// Their clients, by `NS/NAME` or by address.
    Clients(BTreeSet<String>),
    /// `NS/NAME` of the replica that gets them.
    Replica(&'a str),
    /// The one of several servers that they are sent to.
    Server(IpAddr),
    /// They come beyond so many a second.
    Rate(u64),
    /// They come while so many are in flight.
    InFlight(u64),
}

impl Property<'_> {
    /// True for a ceiling.
    pub const fn is_limit(&self) -> bool {
        matches!(self, Self::Rate(_) | Self::InFlight(_))
    }

    /// True if only a DNS server or a proxy can tell such queries from others.
    pub const fn is_in_question(&self) -> bool {
        matches!(
            self,
            Self::Zone(_) | Self::SearchDomain(_) | Self::Outside(_) | Self::Type(_)
        )
    }

    /// A few words for the end of a headline. Headlines are labels of metrics, so it has no zone and no figure.
    pub fn label(&self) -> String {
        match self {
            Self::Zone(zone) if is_reverse(zone) => "for reverse lookups".into(),
            Self::Zone(_) => "for one zone".into(),
            Self::SearchDomain(_) => "for one search domain".into(),
            Self::Outside(_) => "for outside names".into(),
            Self::Type(kind @ ("A" | "AAAA" | "PTR" | "SRV")) => format!("for {kind} queries"),
            Self::Type(_) => "for one query type".into(),
            Self::Transport(true) => "over TCP".into(),
            Self::Transport(false) => "over UDP".into(),
            Self::Large => "for large answers".into(),
            Self::Clients(_) => "for some clients".into(),
            Self::Replica(_) => "at one replica".into(),
            Self::Server(_) => "while others work".into(),
            Self::Rate(_) => "beyond a rate limit".into(),
            Self::InFlight(_) => "beyond a limit of concurrent queries".into(),
        }
    }
}

/// True for the names by which addresses are looked up.
pub fn is_reverse(name: &str) -> bool {
    ["in-addr.arpa", "ip6.arpa"]
        .iter()
        .any(|zone| name.ends_with(zone))
}

impl<'a> Followed<'a> {
    /// True if the same questions work at another server, for another client, over the other transport or with less load.
    pub fn is_uneven(&self) -> bool {
        self.properties()
            .any(|of| !of.is_in_question() && *of != Property::Large)
    }

    /// True if the queries have reached a server whose own socket is seen.
    pub const fn reaches_server(&self) -> bool {
        !self.forwarders.is_empty() || matches!(self.origin, Origin::Pod { .. })
    }

    /// True if a lack of CPU time cannot explain it: the first server has sent the queries on, or their question decides which fail.
    pub fn clears_first_server(&self) -> bool {
        let first = self.forwarders.first();
        first.is_some_and(|pod| *pod != self.client.pod)
            || self.properties().any(Property::is_in_question)
    }

    /// True if it holds for the other clients of the address too. Each node has its own server at a local one.
    pub fn is_of_any_client(&self) -> bool {
        let is_local =
            |at: IpAddr| at.is_loopback() || matches!(at, IpAddr::V4(at) if at.is_link_local());
        let mut all = self.properties();
        self.called.is_some_and(|at| !is_local(at))
            && self.forwarders.first() != Some(&&*self.client.pod)
            && !all.any(|of| matches!(of, Property::Clients(_) | Property::SearchDomain(_)))
    }

    /// True if nearly all queries of the smallest group fail, or of the origin.
    pub fn fail_nearly_all(&self) -> bool {
        let [failed, all] = self.shared.last().map_or(self.counts, |of| of.inside);
        ratio(failed, all) >= NEARLY_ALL
    }

    /// The properties of its groups.
    pub fn properties(&self) -> impl Iterator<Item = &Property<'a>> + Clone {
        self.shared.iter().map(|of| &of.property)
    }
}
