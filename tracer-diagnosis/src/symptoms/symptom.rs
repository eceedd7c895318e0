//! Failures of one kind between one client and one server.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::SystemTime;

use tracer_common::{dns, tcp::Outcome};
use tracer_model::facts::NameForm;
use tracer_model::owner::OwnerRef;
use tracer_model::time::Time;
use tracer_model::{
    event::{DropReason, FailureKind},
    facts::{BadPath, MissingName},
    past::Past,
    rule::Rule,
    snapshot::{DeadEndpoint, Episode},
};

use super::bad_hop::{BadHop, RefusingHost};
use super::{group::Group, lookups::Followed, route::Route};
use crate::evidence::drop_reasons::Meaning;
use crate::evidence::trace::{Loss, Traced};
use crate::evidence::traffic::errors::Errors;
use crate::evidence::{Events, Evidence, Failure, drops::Dropped, failure::median_wait};
use crate::thresholds::{
    BEGAN_TOGETHER, FACTS_REREAD, PATTERN, SAME_WAIT, SEARCHED_EVENTS, is_most,
};
use crate::words::seconds_between;

/// What fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    /// Something that the agent counts for each pod.
    Counted(FailureKind),
    /// Established connections: they fall silent, stay unanswered or are reset.
    Established(Outcome),
    /// Packets are dropped, and no failed call is known: the client is on another node, or still trying.
    Packets,
    /// Applications get no address for a name, although the DNS server answers.
    Unresolved,
    /// Nothing that can be counted: a table or an address is in a bad state.
    State,
}

/// The times of a symptom that rests on a fact, and not on events.
#[derive(Clone, Copy, Debug)]
pub struct Period {
    /// The first failure.
    pub first: SystemTime,
    /// The last one.
    pub last: SystemTime,
    /// True if it has stopped.
    pub is_over: bool,
}

/// Failures of one kind between one client and one server. Each failure is in one symptom.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Symptom<'a> {
    /// What fails.
    pub what: What,
    /// Its name in the interface.
    pub rule: Rule,
    /// `NS/NAME` of the pod that the failures count for: usually the client. `None` for the whole node.
    pub pod: Option<&'a str>,
    /// True if a later pod has that name by now. The counters under that name are the later pod's.
    pub is_pod_replaced: bool,
    /// The address that the client called. If `is_server_end`, the client's address with port 0.
    pub called: Option<SocketAddr>,
    /// Where the packets were sent: the address behind a Service, if it is known.
    pub server: Option<SocketAddr>,
    /// `NS/NAME` of the server, if it is a pod of this node.
    pub server_pod: Option<&'a str>,
    /// True if `pod` is the server, and only its end of the connections is seen.
    pub is_server_end: bool,
    /// The port of that end, if it has no events.
    pub own_port: Option<u16>,
    /// True if it has so little evidence that it must not explain other symptoms.
    pub is_weak: bool,
    /// True for dropped packets that show a failed call of a pod, or to a pod.
    pub is_stopped_call: bool,
    /// What its calls did before.
    pub past: Option<&'a Past>,
    /// When one of its connects or silent connections was last known to be still waiting.
    pub still_waiting: Option<SystemTime>,
    /// The events, oldest first. Some or all may be missing.
    pub events: Events<'a>,
    /// How many failed in the window.
    pub failed: u64,
    /// How many of them the counters have twice, because a proxy in the pod repeated them.
    pub repeated: u64,
    /// The counter of `pod` for this kind, which has the failures towards other servers too.
    pub episode: Option<&'a Episode>,
    /// True if `failed` is a share of that counter, because events are missing.
    pub is_sampled: bool,
    /// True for the failed connects of `pod` that no event shows, if the counters show that it has called further servers.
    pub is_of_other_servers: bool,
    /// The pod's attempts, if the server has answered nobody since its last failure.
    pub dead: Option<&'a DeadEndpoint>,
    /// When `pod` was created, if it is new and `dead` is set. The address may have been dead before.
    pub pod_created: Option<SystemTime>,
    /// Why this node dropped the packets, if it did.
    pub dropped: Option<Dropped<'a>>,
    /// The name that has no address, unless it is hidden or one of many.
    pub missing_name: Option<&'a MissingName>,
    /// When it happened, if a fact shows that.
    pub period: Option<Period>,
    /// True if the first failure may be any time before that of `period`.
    pub is_start_unknown: bool,
    /// The path that loses or delays packets, if no call has failed on it.
    pub path: Option<&'a BadPath>,
    /// How its calls are meant to travel.
    pub route: Option<Rc<Route<'a>>>,
    /// What a trace shows of its packets.
    pub traced: Option<Rc<Traced<'a>>>,
    /// What it shares with the other failing calls to its Service or address, while comparable calls work.
    pub contrast: Option<Rc<[Group<'a>]>>,
    /// Who first fails its lookups.
    pub followed: Option<Rc<Followed<'a>>>,
    /// The neighbour entry that stops its packets.
    pub bad_hop: Option<Rc<BadHop<'a>>>,
    /// The next hop, if its full neighbour table keeps it from answering.
    pub refusing_host: Option<Rc<RefusingHost<'a>>>,
    /// The error answers or failed handshakes that it consists of.
    pub errors: Option<Rc<Errors<'a>>>,
}

impl<'a> Symptom<'a> {
    /// A symptom without any details.
    pub fn new(what: What, rule: Rule, pod: Option<&'a str>) -> Self {
        Self {
            what,
            rule,
            pod,
            is_pod_replaced: false,
            missing_name: None,
            pod_created: None,
            called: None,
            server: None,
            server_pod: None,
            is_server_end: false,
            own_port: None,
            is_weak: false,
            is_stopped_call: false,
            past: None,
            still_waiting: None,
            events: Events::default(),
            failed: 0,
            episode: None,
            is_sampled: false,
            is_of_other_servers: false,
            repeated: 0,
            dead: None,
            dropped: None,
            period: None,
            is_start_unknown: false,
            path: None,
            route: None,
            traced: None,
            contrast: None,
            followed: None,
            bad_hop: None,
            refusing_host: None,
            errors: None,
        }
    }

    /// A fault that Kubernetes shows, of a pod or of another object. It has no client.
    pub fn of_object(
        pod: Option<&'a str>,
        first: Option<SystemTime>,
        last: Option<SystemTime>,
        is_over: bool,
    ) -> Self {
        Self {
            is_server_end: true,
            period: first.zip(last).map(|(first, last)| Period {
                first,
                last,
                is_over,
            }),
            ..Self::new(What::State, Rule::ObjectState, pod)
        }
    }

    /// The traced loss that explains it.
    pub fn loss(&self) -> Option<&Loss<'a>> {
        self.traced
            .as_ref()?
            .loss
            .as_ref()
            .filter(|of| of.is_harmful || self.path.is_some())
    }

    /// The groups of its contrast.
    pub fn groups(&self) -> &[Group<'a>] {
        self.contrast.as_deref().unwrap_or_default()
    }

    /// What [`Self::pod`] is.
    pub fn owner(&self) -> Option<OwnerRef<'a>> {
        self.pod.map(OwnerRef::of)
    }

    /// The kind, if the agent counts it.
    pub fn counted(&self) -> Option<FailureKind> {
        match self.what {
            What::Counted(kind) => Some(kind),
            _ => None,
        }
    }

    /// Why lookups fail or are slow, if it is about lookups.
    pub fn lookup_cause(&self) -> Option<dns::Cause> {
        match self.counted()? {
            FailureKind::Dns(cause) | FailureKind::Slow(cause) => Some(cause),
            _ => None,
        }
    }

    /// How connects end, if it is about failed connects.
    pub fn connect_result(&self) -> Option<Outcome> {
        match self.counted()? {
            FailureKind::Connect(result) => Some(result),
            _ => None,
        }
    }

    /// True if it is about connects that [still wait](Failure::is_connecting). No counter of failures has them yet.
    pub fn is_connecting(&self) -> bool {
        self.events.first().is_some_and(|of| of.is_connecting())
    }

    /// True for lookups and connects.
    pub fn is_call(&self) -> bool {
        self.lookup_cause().is_some() || self.connect_result().is_some() || self.is_slow()
    }

    /// True if `pod` is the client of calls that fail.
    pub fn is_own_call(&self) -> bool {
        let is_call =
            self.is_call() || matches!(self.what, What::Established(_) | What::Unresolved);
        let is_served = self.is_server_end || self.rule == Rule::RequestsUnread;
        is_call && !is_served || self.rule == Rule::PodCannotSend
    }

    /// The pod that has received the packets and dropped them, if another pod has their destination address.
    pub fn wrong_receiver(&self) -> Option<&'a str> {
        let packet = self
            .packet()
            .filter(|_| self.is_dropped(&DropReason::IpInaddrerrors))?;
        let (receiver, owner) = (packet.dropped_in.as_deref()?, packet.owner()?);
        // A namespace that is no pod may be a router, but not between two addresses of one network.
        let is_same_network = match (packet.host()?, packet.destination?.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => from.octets()[..3] == to.octets()[..3],
            (IpAddr::V6(from), IpAddr::V6(to)) => from.segments()[..7] == to.segments()[..7],
            _ => false,
        };
        (receiver != owner && (OwnerRef::of(receiver).is_pod() || is_same_network))
            .then_some(receiver)
    }

    /// True if `pod` fails to call the API server's Service.
    pub fn is_call_to_api_server(&self) -> bool {
        self.is_own_call()
            && self
                .route
                .as_ref()
                .is_some_and(|route| route.is_to_api_server())
    }

    /// True if the calls succeed in the end.
    pub fn is_slow(&self) -> bool {
        matches!(
            self.counted(),
            Some(FailureKind::Slow(_) | FailureKind::SynLost)
        )
    }

    /// True if the answers to lookups came after their clients had closed the socket.
    pub fn is_answered_late(&self) -> bool {
        self.lookup_cause() == Some(dns::Cause::Dropped) && self.is_dropped(&DropReason::NoSocket)
    }

    /// True if the server's kernel acknowledges the requests, but no answers arrive.
    pub fn is_accepted(&self) -> bool {
        self.rule == Rule::ConnectionsUnanswered
            || self.rule == Rule::SilentPeer && self.mostly(Failure::is_acknowledged_silence)
    }

    /// True if the calls get no answer, or only a late one.
    pub fn lacks_answer(&self) -> bool {
        use dns::Cause::{NoAnswer, Server};
        self.is_answered_late()
            || matches!(
                self.what,
                What::Established(
                    Outcome::Silent | Outcome::Unanswered | Outcome::Unread | Outcome::Stalled
                ) | What::Counted(
                    FailureKind::Dns(NoAnswer)
                        | FailureKind::Slow(NoAnswer | Server)
                        | FailureKind::Connect(Outcome::Timeout)
                        | FailureKind::SynLost
                        | FailureKind::Unanswered
                )
            )
    }

    /// True if this node dropped the packets for this reason, or for one that means the same.
    pub fn is_dropped(&self, reason: &DropReason) -> bool {
        let dropped = self.dropped.as_ref();
        dropped.is_some_and(|of| of.reason == *reason || of.is_like(reason))
    }

    /// True if the network plugin's own filter dropped the packets, and not a rule of netfilter.
    pub fn is_dropped_by_plugin(&self) -> bool {
        use DropReason::{NfqueueDrop, OvsDrop, TcIngress};
        let reasons = [TcIngress, NfqueueDrop, OvsDrop];
        reasons.iter().any(|reason| self.is_dropped(reason))
    }

    /// True if these dropped packets show failed calls: they are requests, and sending them again does not help.
    pub fn are_requests_stopped(&self) -> bool {
        let is_certain = self
            .dropped
            .as_ref()
            .is_some_and(|of| of.reason.may_be_policy() || of.reason == DropReason::NoSocket);
        let mut sources = HashSet::new();
        let mut requests = self
            .events
            .iter()
            .filter(|of| of.is_request() && (of.opens || of.is_udp));
        requests.any(|of| is_certain || of.opens && !sources.insert(of.source))
    }

    /// True if a proxy in the client's pod had accepted the connections.
    pub fn is_via_proxy(&self) -> bool {
        self.mostly(|of| of.circumstances.via_proxy)
    }

    /// What the reason for the drops means.
    pub fn drop_meaning(&self) -> Option<&'static Meaning> {
        self.dropped.as_ref()?.meaning()
    }

    /// One of the dropped packets.
    pub fn packet(&self) -> Option<&'a Failure> {
        self.dropped.as_ref()?.packet
    }

    /// The dropped packets.
    pub fn packets(&self) -> &Events<'a> {
        match (&self.dropped, self.what) {
            (_, What::Packets) => &self.events,
            (Some(dropped), _) => dropped.packets,
            (None, _) => Events::NONE,
        }
    }

    /// True if this holds for at least half of the failures.
    pub fn mostly(&self, holds: impl Fn(&Failure) -> bool) -> bool {
        self.events.mostly(holds)
    }

    /// True if the failures come again and again after the same wait, as with a timeout.
    pub fn has_same_waits(&self) -> bool {
        let usual = median_wait(self.events.iter().copied()).unwrap_or_default();
        let same = self
            .events
            .count(|event| (event.waited.unwrap_or_default() - usual).abs() <= SAME_WAIT);
        same >= PATTERN as u64 && is_most(same, self.events.total())
    }

    /// The node's device on which the packets waited in vain for the next host.
    pub fn device_towards_server(&self) -> Option<&'a str> {
        let packet = self.packet().filter(|of| {
            self.is_dropped(&DropReason::NeighFailed) && of.dropped_by_end().is_none()
        });
        packet?
            .device
            .as_deref()
            .filter(|device| !device.is_empty())
    }

    /// See [`Followed::clears_first_server`].
    pub fn clears_dns_server(&self) -> bool {
        (self.followed.as_deref()).is_some_and(Followed::clears_first_server)
    }

    /// True if no packet comes from the server.
    pub fn is_cut_off(&self) -> bool {
        use dns::Cause::{Dropped, NeighbourUnresolved, NoAnswer, NoRoute};
        !self.is_answered_late()
            && !self.is_accepted()
            && matches!(
                self.what,
                What::Established(Outcome::Silent)
                    | What::Counted(
                        FailureKind::Connect(Outcome::Timeout | Outcome::Unreachable)
                            | FailureKind::Dns(NoAnswer | Dropped | NeighbourUnresolved | NoRoute)
                    )
            )
    }

    /// True if a fact that was last seen at this time still held at the last failure.
    pub fn goes_with(&self, seen: Time) -> bool {
        self.last()
            .is_some_and(|last| seconds_between(seen, last) < FACTS_REREAD)
    }

    /// True if a trace has seen this node drop the calls' packets for this reason.
    pub fn is_dropped_in_trace(&self, node: &str, reason: &DropReason) -> bool {
        let last = self.loss().map(|of| of.place.last());
        last.is_some_and(|of| of.node() == node && of.at.drop_reason.as_ref() == Some(reason))
    }

    /// True if the client is on this node.
    pub fn is_client_here(&self, evidence: &Evidence) -> bool {
        if let Some(errors) = &self.errors {
            return errors.is_client_here;
        }
        if self.rule == Rule::RequestsUnread {
            return self.mostly(|of| of.last_owner.is_some());
        }
        if self.is_server_end {
            return self.called.and_then(|at| evidence.owner(at.ip())).is_some();
        }
        // A packet of another node counts for its receiver, or for no pod.
        let is_sender = |pod: &str| Some(pod) != self.server_pod && OwnerRef::of(pod).is_known();
        self.what != What::Packets || self.pod.is_some_and(is_sender)
    }

    /// `NS/NAME` of the pod that a missing name would stand for, if it were a pod's: `NAME`, `NAME.NS`, or more of a Service's name.
    pub fn named_pod(&self) -> Option<String> {
        let fact = self
            .missing_name
            .filter(|of| of.form != NameForm::Outside && of.form != NameForm::Probe)?;
        let mut labels = fact.qname.split('.');
        let name = labels.next()?;
        let namespace = labels
            .next()
            .or(fact.pod.split_once('/').map(|(namespace, _)| namespace))?;
        Some(format!("{namespace}/{name}"))
    }

    /// True if the samples show that only some questions fail. The server chooses those, because no path or socket can.
    pub fn fails_by_question(&self) -> bool {
        (self.followed.iter()).any(|followed| {
            followed
                .properties()
                .any(super::lookups::Property::is_in_question)
        })
    }

    /// True if only the flows of its server show it.
    pub fn is_from_flows(&self) -> bool {
        self.is_server_end && self.events.is_empty() && self.what != What::State
    }

    /// True if it has all failures of its counter.
    pub fn is_whole(&self) -> bool {
        self.episode
            .is_some_and(|of| of.recent_failed <= self.failed)
    }

    /// The first failure that is known.
    pub fn first(&self) -> Option<SystemTime> {
        let of_counter = self.episode.filter(|_| self.is_whole()).map(|of| of.since);
        let counted = self.dead.map(|dead| dead.since).or(of_counter);
        // An address may have been dead for other pods, or in an earlier run of failures.
        let own_run = self.episode.map(|episode| *episode.since);
        let waited = self
            .events
            .first()
            .and_then(|event| event.waited)
            .unwrap_or_default();
        let counted = counted.and_then(Time::known).map(|since| {
            // Its open connections fail before its first connect does.
            own_run
                .filter(|own| seconds_between(since, *own) > waited + BEGAN_TOGETHER)
                .unwrap_or(since)
        });
        let counted = counted.and_then(|since| self.pod_created.max(Some(since)));
        // The order of repeated events is not that of their connects.
        let candidates = if self.is_connecting() {
            SEARCHED_EVENTS
        } else {
            1
        };
        let recorded = self.events.iter().take(candidates).map(|f| f.began());
        counted
            .into_iter()
            .chain(recorded)
            .chain(self.period.map(|of| of.first))
            .min()
    }

    /// The last failure or dropped packet that is known.
    pub fn last(&self) -> Option<SystemTime> {
        let of_counter = self.episode.filter(|_| self.is_sampled);
        let counted = of_counter.map(|of| *of.last);
        let recorded = [self.events.last(), self.packets().last()];
        recorded
            .into_iter()
            .flatten()
            .map(|f| f.time)
            .chain(counted)
            .chain(self.still_waiting)
            .chain(self.period.map(|of| of.last))
            .max()
    }
}
