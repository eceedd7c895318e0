//! Calls go to an address that has another owner now, or none. The cause depends only on who still keeps that address.
//!
//! Other files find the keeper, each in its own evidence: events, dropped packets, conntrack entries, the addresses of another
//! node, or EndpointSlices. [`OldAddress::explanation`] has the table of causes, and `words` describes them.

mod words;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::SystemTime;

use tracer_model::directory::{Endpoints, Slice};

use crate::causes::prelude::*;

pub const DELETED_POD: CauseId =
    CauseId::new("deleted-pod").with(&[Trait::ServerAbsent, Trait::NoServer, Trait::OldAddress(0)]);
pub const SOCKET: CauseId = CauseId::new("stale-socket");
pub const ENTRY: CauseId = CauseId::new("stale-conntrack-entry").with(&[Trait::OldAddress(3)]);
pub const RULE: CauseId = CauseId::new("stale-service-rule").with(&[Trait::OldAddress(2)]);
pub const ENDPOINT: CauseId = CauseId::new("stale-endpoint").with(&[Trait::OldAddress(4)]);
pub const UNCLEAR: CauseId =
    CauseId::new("deleted-backend").with(&[Trait::NoServer, Trait::OldAddress(1)]);

/// Who still has the address.
#[derive(Clone, Debug)]
pub enum Keeper<'a> {
    /// The client calls the address itself.
    Client,
    /// An open socket of this pod, at this port.
    Socket(&'a str, u16),
    /// Conntrack entries of the node that translates the calls.
    Entries(Entries),
    /// That node's rules for the Service.
    Rule,
    /// This EndpointSlice, and so every node.
    Slice(&'a Slice),
    /// One of the last three.
    Unclear,
}

/// Old conntrack entries.
#[derive(Clone, Debug, Default)]
pub struct Entries {
    /// False for TCP.
    pub udp: bool,
    /// The client's ports, if they are known.
    pub ports: Vec<u16>,
    /// The client, if a dropped packet shows that its entry is the old one.
    pub proven: Option<SocketAddr>,
    /// The endpoints that answer the calls from other ports.
    pub answering: BTreeSet<IpAddr>,
}

/// Who has the address now.
#[derive(Clone, Copy, Debug)]
pub enum Owner<'a> {
    /// Nobody. This pod had it, until that time.
    Deleted(&'a str, Option<SystemTime>),
    /// Nobody. This pod had it, and got the calls only while it ended.
    Ending(&'a str),
    /// Nobody, and no node remembers a pod with it.
    Unused,
    /// This pod, which answers in the Service's place.
    Answers(&'a str),
    /// Something that has left the Service.
    Former,
}

/// An address that should not get the calls any more.
#[derive(Clone)]
pub struct OldAddress<'a> {
    /// Who still has it.
    pub keeper: Keeper<'a>,
    /// Whose it is now.
    pub owner: Owner<'a>,
    /// Where the calls go.
    pub address: SocketAddr,
    /// What the client calls. For a Service, that is another address.
    pub called: SocketAddr,
    /// `NS/NAME` of that Service.
    pub service: Option<&'a str>,
    /// Its endpoints, if the plugin has read them.
    pub endpoints: Option<&'a Endpoints>,
    /// The node that translates the calls, or else the client's.
    pub translator: &'a Evidence<'a>,
    /// The node with the address's range, if that is another one.
    pub home: Option<&'a str>,
}

impl<'a> OldAddress<'a> {
    /// The address to which the calls of a symptom go, by the evidence of one node.
    pub fn of(
        translator: &'a Evidence<'a>,
        symptom: &Symptom<'a>,
        (keeper, owner): (Keeper<'a>, Owner<'a>),
        address: SocketAddr,
    ) -> Self {
        Self {
            keeper,
            owner,
            address,
            called: symptom.called.unwrap_or(address),
            service: symptom.route.as_ref().and_then(|route| route.service),
            endpoints: None,
            translator,
            home: None,
        }
    }

    /// The cause. It is one fault for each address.
    pub fn explanation(self) -> Explanation<'a> {
        let (id, family, hop, blame) = match self.keeper {
            Keeper::Client => (DELETED_POD, DELETED_POD, Hop::ServerPod, Blame::Elsewhere),
            Keeper::Socket(..) => (SOCKET, SOCKET, Hop::ClientPod, Blame::Involved),
            Keeper::Entries(_) => (ENTRY, UNCLEAR, Hop::Service, Blame::Node),
            Keeper::Rule => (RULE, UNCLEAR, Hop::Service, Blame::Node),
            Keeper::Slice(_) => (ENDPOINT, ENDPOINT, Hop::Service, Blame::Elsewhere),
            Keeper::Unclear => (UNCLEAR, UNCLEAR, Hop::Service, Blame::Node),
        };
        let scope = match self.keeper {
            Keeper::Socket(pod, _) => pod,
            _ => "",
        };
        // A look at the node's entries and at the EndpointSlices tells a rule from an entry.
        let lacks_facts = match self.keeper {
            Keeper::Rule | Keeper::Unclear => self.endpoints.is_none(),
            // Something translates the calls, and may be a Service that no agent could name.
            Keeper::Client => self.called != self.address,
            _ => false,
        };
        let host = Object::Host(self.address.ip());
        let service = (hop == Hop::Service).then_some(Object::Socket(self.called));
        let describe = move |case: &Case| words::describe(case, &self);
        Explanation {
            family,
            lacks_facts,
            scope,
            ..Explanation::observed(id, hop, blame, describe)
                .of([host])
                .of(service)
        }
    }
}
