//! The rows of a finding: whose calls to which peer it is about.

use std::{net::SocketAddr, time::SystemTime};

use tracer_diagnosis::{
    evidence::Evidence,
    symptoms::{Symptom, What},
    timeline::totals::{
        CONNECTS_FAILED, DATAGRAMS_LOST, LOOKUPS_FAILED, PACKETS_DROPPED, QUERIES_UNANSWERED,
        REQUESTS_FAILED, SERVED_FAILED, Words,
    },
};
use tracer_model::{event::FailureKind, past::Transport, snapshot::Part};

pub const UNRESOLVED: Words = ("lookup got no address", "lookups got no address");

/// The latest events of a symptom that are searched for the backends of a Service.
const SEARCHED: usize = 64;

/// The calls of one kind between a pod and a peer. What is no call, such as a dropped packet, has a row too.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Row {
    /// `NS/NAME`. Empty for the node.
    pub pod: String,
    /// What is counted.
    pub words: Words,
    pub peer: Peer,
}

/// The other end of a row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Peer {
    /// With true if a proxy in the client's own pod has accepted the calls.
    Address(SocketAddr, bool),
    Name(String),
    /// The peers that are not known one by one.
    Others,
}

impl Peer {
    pub fn address(at: SocketAddr, via_proxy: bool) -> Self {
        let address = at.ip().to_canonical();
        if address.is_unspecified() && at.port() == 0 {
            Self::Others
        } else {
            Self::Address((address, at.port()).into(), via_proxy)
        }
    }
}

/// A row that a finding has at one look.
#[derive(Clone, Debug)]
pub struct Claim {
    pub row: Row,
    /// The first failure in the window. `None` if a later pod has the name by now.
    pub first: Option<SystemTime>,
    pub last: Option<SystemTime>,
    /// True if some of its failures cannot be counted.
    pub is_incomplete: bool,
}

/// Those of a symptom.
pub fn claims(evidence: &Evidence, symptom: &Symptom) -> Vec<Claim> {
    let Some(row) = of_others(symptom) else {
        return Vec::new();
    };
    let mut peers = Vec::new();
    if is_in_table(evidence, symptom) {
        peers = self::peers(evidence, symptom);
    } else if symptom.episode.is_none() {
        peers.extend(symptom.server.map(|at| Peer::address(at, false)));
    }
    // Without all events, a symptom does not know all its peers.
    if peers.is_empty() || symptom.is_sampled && symptom.what != What::Unresolved {
        peers.push(Peer::Others);
    }
    let first = symptom.events.first().map(|event| event.began());
    let first = first.or(symptom.period.map(|period| period.first));
    let is_incomplete = match symptom.what {
        What::Unresolved => symptom.is_sampled,
        _ => !is_in_table(evidence, symptom) && !is_of_node(symptom) && symptom.episode.is_none(),
    };
    let claim = |peer| Claim {
        row: Row {
            peer,
            ..row.clone()
        },
        first: first.filter(|_| !symptom.is_pod_replaced),
        last: symptom.last(),
        is_incomplete,
    };
    peers.into_iter().map(claim).collect()
}

/// True if the table of calls has its failures. That lacks all but names unless the hooks for both TCP and DNS run.
pub fn is_in_table(evidence: &Evidence, symptom: &Symptom) -> bool {
    match symptom.what {
        What::Unresolved => true,
        What::Counted(FailureKind::Connect(_) | FailureKind::Dns(_)) | What::Established(_) => {
            !evidence.counters.snapshot.lacks(Part::Connects)
        }
        _ => false,
    }
}

/// The row for all peers of a symptom's pod. `None` if nothing can be counted.
pub fn of_others(symptom: &Symptom) -> Option<Row> {
    let words = match symptom.what {
        What::Counted(kind) => words(kind),
        What::Established(_) if symptom.is_own_call() => REQUESTS_FAILED,
        What::Established(_) => SERVED_FAILED,
        What::Packets => PACKETS_DROPPED,
        What::Unresolved => UNRESOLVED,
        What::State => return None,
    };
    let pod = symptom.pod.filter(|_| !is_of_node(symptom));
    Some(Row {
        pod: pod.unwrap_or_default().to_owned(),
        words,
        peer: Peer::Others,
    })
}

/// True for the entries of a kernel table. Only the node's counter has all of them.
pub fn is_of_node(symptom: &Symptom) -> bool {
    matches!(
        symptom.counted(),
        Some(FailureKind::TableFull(_) | FailureKind::Recreated(_))
    )
}

const fn words(kind: FailureKind) -> Words {
    match kind {
        FailureKind::Dns(_) => LOOKUPS_FAILED,
        FailureKind::Slow(_) => ("lookup was slow", "lookups were slow"),
        FailureKind::Connect(_) => CONNECTS_FAILED,
        FailureKind::SynLost => ("TCP connect was slow", "TCP connects were slow"),
        FailureKind::TableFull(_) => ("new entry was refused", "new entries were refused"),
        FailureKind::Recreated(_) => (
            "entry was evicted and created again",
            "entries were evicted and created again",
        ),
        FailureKind::Unanswered => QUERIES_UNANSWERED,
        FailureKind::ReceiveBufferFull => DATAGRAMS_LOST,
    }
}

/// The peers under which the table may have a symptom's calls.
fn peers(evidence: &Evidence, symptom: &Symptom) -> Vec<Peer> {
    if symptom.what == What::Unresolved {
        return Vec::from_iter(
            symptom
                .missing_name
                .map(|name| Peer::Name(name.qname.clone())),
        );
    }
    let (Some(pod), Some(called)) = (symptom.pod, symptom.called) else {
        return Vec::new();
    };
    let is_request = matches!(symptom.what, What::Established(_));
    if is_request && !symptom.is_own_call() {
        return Vec::from_iter(symptom.is_server_end.then(|| Peer::address(called, false)));
    }
    let transport = (symptom.lookup_cause()).map_or(Transport::Tcp, |_| Transport::Dns);
    let mut addresses = vec![called];
    // If a BPF program translates a Service at the socket, the table has the backends.
    if evidence.rows.past((pod, transport, called)).is_none() {
        let events = symptom.events.iter().rev().take(SEARCHED);
        addresses.extend(
            events
                .filter_map(|event| event.backend)
                .chain(symptom.server),
        );
        addresses.sort_unstable();
        addresses.dedup();
    }
    // The application's own calls count, and not the copies that its proxy makes.
    let via_proxy = |at| {
        let mut flows = evidence.rows.flows(pod);
        flows.any(|flow| {
            flow.via_proxy && flow.called() == Some(at) && flow.traffic.counts().failed > 0
        })
    };
    let peer = |at| Peer::address(at, is_request && via_proxy(at));
    addresses.into_iter().map(peer).collect()
}
