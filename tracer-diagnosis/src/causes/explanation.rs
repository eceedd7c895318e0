//! What a cause is: an id, a hop, a blame and an object, by which findings are merged and ranked, and a function that
//! describes it once all that is decided.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::SystemTime;

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};
use tracer_model::owner::OwnerRef;
use tracer_model::{
    directory::{ContainerState, Directory},
    fails::FEWEST_FAILED,
    history::Ties,
    rule::Rule,
    time::Time,
};

use super::command::Command;
use crate::cause_id::{CauseId, Trait};
use crate::evidence::drop_reasons::WithoutClient;
use crate::evidence::hop::Hop;
use crate::evidence::traffic::errors::Errors;
use crate::evidence::{Evidence, Failure};
use crate::symptoms::{Symptom, What};
use crate::words::{clock, counted, list};

/// The id of findings without a known cause.
pub const UNKNOWN: CauseId = CauseId::new("unknown").with(&[
    Trait::ServerAbsent,
    Trait::NotServing,
    Trait::GuessesPlace,
    Trait::SilenceUnexplained,
    Trait::OnlySilence,
]);

/// The family of the causes for which packets reach a pod that has no socket for them.
pub const PORT_CLOSED: CauseId = CauseId::new("port-closed").with(&[
    Trait::OnlyTheError,
    Trait::ServerAbsent,
    Trait::NotServing,
]);

type Explain = for<'a> fn(&'a Evidence, &Symptom<'a>) -> Option<Explanation<'a>>;

/// A cause that tracer can name.
#[derive(Clone, Copy, Debug)]
pub struct Cause {
    /// The ids that `explain` may give. They never change, and `docs/causes.md` has a section for each.
    pub ids: &'static [CauseId],
    /// Explains a symptom, if the evidence shows this cause.
    pub explain: Explain,
}

impl Cause {
    /// A cause with these ids, which `explain` detects.
    pub const fn new(ids: &'static [CauseId], explain: Explain) -> Self {
        Self { ids, explain }
    }
}

/// How a cause is known, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Certainty {
    /// There is no cause, only a symptom.
    Unknown,
    /// It fits the evidence, but something else could look the same.
    Inferred,
    /// The kernel or the API server shows it.
    Observed,
}

/// Who is at fault, the least serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Blame {
    /// Nobody: no call has failed. Only a pod's verdict shows it.
    Harmless,
    /// Nobody any more: it is over.
    Past,
    /// Calls fail, and the cause is no fault. They give at most a warning.
    Nobody,
    /// This node drops packets, and no call is known to fail.
    Minor,
    /// Nothing on this node, as far as tracer sees.
    Elsewhere,
    /// Something on this node is involved, but the node works as it should.
    Involved,
    /// Nothing fails yet.
    Warning,
    /// This node.
    Node,
    /// A table of this node. Its first failures matter, because many more will follow.
    Table,
}

/// Something that is at fault, or that several symptoms of one fault have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Object<'a> {
    /// A pod, Service, policy, device or table.
    Name(&'a str),
    /// A server's address and port.
    Socket(SocketAddr),
    /// A server's address.
    Host(IpAddr),
    /// A pod in its role as a client.
    Client(&'a str),
    /// The network between two nodes.
    Link(&'a str, &'a str),
    /// A firewall's chain, and a rule's number in it. 0 is the chain's policy.
    Rule(&'a str, usize),
    /// A change, identified by its time.
    Change(Time),
}

impl fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) | Self::Client(name) => name.fmt(f),
            Self::Socket(socket) => socket.fmt(f),
            Self::Host(host) => host.fmt(f),
            Self::Change(time) => time.fmt(f),
            Self::Rule(chain, number) => write!(f, "{chain} {number}"),
            Self::Link(one, other) => write!(f, "{one} and {other}"),
        }
    }
}

/// The cause of one symptom.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Explanation<'a> {
    /// The cause's id.
    pub id: CauseId,
    /// The id under which it is merged. If that is another one, this is a more exact form of that cause.
    pub family: CauseId,
    /// How it is known.
    pub certainty: Certainty,
    /// For an inference: the families of the observations that it explains and includes. It replaces no others.
    pub builds_on: &'static [CauseId],
    /// For an inference: the others that fit too.
    pub rivals: Vec<Self>,
    /// True if it shows only how the other end reacts. The node at that end may know why.
    pub is_partial: bool,
    /// True if a look at the server or at the rules would add to it.
    pub lacks_facts: bool,
    /// True if it sends packets the wrong way or with a wrong address, so that they are lost at another hop.
    pub misdirects: bool,
    /// For an inference without a hop: true if lost packets would explain it, so that a link which loses packets replaces it.
    pub may_be_loss: bool,
    /// `NS/NAME` of the server, if it may fail its clients only because its own calls fail.
    pub waits_for: Option<&'a str>,
    /// The node whose evidence shows it, if that took the evidence of several.
    pub cause_node: Option<&'a str>,
    /// A hop that the calls are known to have reached by such evidence, and how that is known.
    pub reached: Option<(Hop, &'static str)>,
    /// Where the path is broken. `None` if that is not known.
    pub hop: Option<Hop>,
    /// Who is at fault.
    pub blame: Blame,
    /// Symptoms of the same family but another scope are another fault, such as a firewall in another pod.
    pub scope: &'a str,
    /// Symptoms of the same family and scope are one fault if they share an object, or if both have none.
    pub objects: Vec<Object<'a>>,
    /// True if such symptoms towards several servers are one fault when they begin together.
    pub may_spread: bool,
    /// The rule of the finding, if the cause has one of its own.
    pub rule: Option<Rule>,
    /// Puts it into words.
    pub describe: Rc<dyn Fn(&Case) -> Description + 'a>,
}

/// A symptom and its cause.
pub type Explained<'a> = (Symptom<'a>, Explanation<'a>);

impl<'a> Explanation<'a> {
    /// A cause that the evidence shows. It is one fault for the whole node.
    pub fn observed(
        id: CauseId,
        hop: impl Into<Option<Hop>>,
        blame: Blame,
        describe: impl Fn(&Case) -> Description + 'a,
    ) -> Self {
        Self {
            id,
            family: id,
            certainty: if id == UNKNOWN {
                Certainty::Unknown
            } else {
                Certainty::Observed
            },
            builds_on: &[],
            rivals: Vec::new(),
            is_partial: false,
            lacks_facts: false,
            misdirects: false,
            may_be_loss: false,
            waits_for: None,
            cause_node: None,
            reached: None,
            hop: hop.into(),
            blame,
            scope: "",
            objects: Vec::new(),
            may_spread: false,
            rule: None,
            describe: Rc::new(describe),
        }
    }

    /// A cause that only fits the evidence.
    pub fn inferred(
        id: CauseId,
        hop: impl Into<Option<Hop>>,
        blame: Blame,
        describe: impl Fn(&Case) -> Description + 'a,
    ) -> Self {
        Self::observed(id, hop, blame, describe).inferred_if(true)
    }

    /// Makes an observation an inference if the deciding evidence is missing.
    #[must_use]
    pub fn inferred_if(mut self, is_inferred: bool) -> Self {
        if is_inferred {
            self.certainty = self.certainty.min(Certainty::Inferred);
        }
        self
    }

    /// Sets [`Self::builds_on`].
    #[must_use]
    pub fn builds_on(self, builds_on: &'static [CauseId]) -> Self {
        Self { builds_on, ..self }
    }

    /// Sets [`Self::is_partial`].
    #[must_use]
    pub fn partial(self) -> Self {
        Self {
            is_partial: true,
            ..self
        }
    }

    /// Sets [`Self::lacks_facts`].
    #[must_use]
    pub fn lacking_facts(self, lacks_facts: bool) -> Self {
        Self {
            lacks_facts,
            ..self
        }
    }

    /// Sets [`Self::misdirects`].
    #[must_use]
    pub fn misdirecting(self) -> Self {
        Self {
            misdirects: true,
            ..self
        }
    }

    /// Sets [`Self::waits_for`] to the server of this symptom.
    #[must_use]
    pub fn may_wait(self, symptom: &Symptom<'a>) -> Self {
        Self {
            waits_for: symptom.called_pod(),
            ..self
        }
    }

    /// Sets [`Self::cause_node`].
    #[must_use]
    pub fn seen_on(self, node: &'a str) -> Self {
        Self {
            cause_node: Some(node),
            ..self
        }
    }

    /// The same cause in other words.
    #[must_use]
    pub fn described(&self, describe: impl Fn(&Case) -> Description + 'a) -> Self {
        Self {
            describe: Rc::new(describe),
            ..self.clone()
        }
    }

    /// Explanations that share one of these are the same fault.
    pub fn keys(&self) -> impl Iterator<Item = (CauseId, &'a str, Option<Object<'a>>)> {
        let objects = self.objects.iter().copied().map(Some);
        let objects = objects.chain(self.objects.is_empty().then_some(None));
        objects.map(|object| (self.family, self.scope, object))
    }

    /// The same as text, for [`Ties::faults`].
    pub fn key_texts(&self) -> impl Iterator<Item = String> {
        self.keys().map(|(family, scope, object)| {
            let object = object.map_or_default(|of| of.to_string());
            format!("{family} {scope} {object}")
        })
    }

    /// How much it explains, as [`Ties::rank`].
    pub fn rank(&self) -> u8 {
        match self.certainty {
            Certainty::Unknown => 0,
            Certainty::Observed if !self.is_partial => Ties::EXPLAINED,
            _ => 1,
        }
    }

    /// Makes it one fault for each of these objects.
    #[must_use]
    pub fn of(mut self, objects: impl IntoIterator<Item = Object<'a>>) -> Self {
        self.objects.extend(objects);
        self
    }

    /// Makes it one fault for symptoms that share a client or a server, and whose packets are dropped in the same place.
    #[must_use]
    pub fn of_ends(self, symptom: &Symptom<'a>) -> Self {
        // At the server's end, the server is the source of the events.
        let own = symptom.events.last().filter(|_| symptom.is_server_end);
        let own = own.and_then(|end| end.source);
        let hosts = [symptom.called, symptom.server, own].into_iter().flatten();
        // Packets of all other nodes count for the same name.
        let client = symptom.pod.filter(|pod| OwnerRef::of(pod).is_known());
        self.at_drop(symptom)
            .of(hosts.map(|at| Object::Host(at.ip())))
            .of(own.map(Object::Socket))
            .of(client.map(Object::Client))
    }

    /// Makes it another fault in each network namespace that drops packets.
    #[must_use]
    pub fn at_drop(mut self, symptom: &Symptom<'a>) -> Self {
        let place = symptom.packet().and_then(|of| of.dropped_in.as_deref());
        self.scope = place.unwrap_or_default();
        self
    }

    /// Gives the finding this rule.
    #[must_use]
    pub fn with_rule(mut self, rule: Rule) -> Self {
        self.rule = Some(rule);
        self
    }
}

/// The hop at which the packets of a symptom were dropped.
pub fn hop_of_drop(evidence: &Evidence, symptom: &Symptom) -> Hop {
    let is_answer = symptom.dropped.as_ref().is_some_and(|of| of.is_answer);
    let in_pod = symptom.packet().and_then(|packet| {
        let is_receiver = packet.last_owner.as_deref() == Some(packet.dropped_by_end()?);
        let is_in_client = packet.dropped_in.as_deref() == symptom.pod
            && !symptom.is_server_end
            && symptom.what != What::Packets;
        Some(is_in_client || is_receiver == is_answer)
    });
    match in_pod {
        Some(true) => Hop::ClientPod,
        Some(false) => Hop::ServerPod,
        None if symptom.is_client_here(evidence) => Hop::ClientNode,
        None => Hop::ServerNode,
    }
}

/// The blame for packets that this node drops.
pub fn blame_of_drop(symptom: &Symptom) -> Blame {
    let meaning = symptom.drop_meaning();
    let is_fault = meaning.is_some_and(|of| of.without_client != WithoutClient::Minor);
    if symptom.rule == Rule::PacketsDropped && !is_fault {
        Blame::Minor
    } else {
        Blame::Node
    }
}

/// The same for packets that a filter drops. A filter that blocks some clients, and lets others through, is a policy at
/// work and no fault of the node.
pub fn blame_of_filter(evidence: &Evidence, symptom: &Symptom) -> Blame {
    if symptom.rule == Rule::PacketsDropped {
        // The client is on another node. A scanner tries a port once or twice, and an application keeps trying.
        let attempts = symptom
            .events
            .only(|of| of.opens && of.receiver().is_some());
        let keeps_trying = attempts.distinct(Failure::client_port) >= FEWEST_FAILED;
        return if keeps_trying {
            Blame::Involved
        } else {
            Blame::Minor
        };
    }
    // Network plugins attach their policies to the devices of pods.
    if symptom.is_dropped_by_plugin() || symptom.pod.is_some_and(|pod| evidence.is_singled_out(pod))
    {
        Blame::Involved
    } else {
        Blame::Node
    }
}

/// One fault as a verdict shows it: all its symptoms on the node, or those of one pod.
#[expect(clippy::struct_excessive_bools, reason = "each chooses other words")]
pub struct Case<'a> {
    /// The evidence of the node.
    pub evidence: &'a Evidence<'a>,
    /// The symptoms, the most important first. Not empty.
    pub symptoms: &'a [&'a Symptom<'a>],
    /// `NS/NAME` of the pod that was asked for.
    pub pod: Option<&'a str>,
    /// True if the calls have stopped failing, so that the description is in the past tense.
    pub is_over: bool,
    /// True if it needs no repair any more, so that the description gives no advice.
    pub is_repaired: bool,
    /// True if the verdict is not about this node alone, so that "this node" would be unclear.
    pub is_elsewhere: bool,
    /// True if clients on other nodes have the same fault.
    pub has_several_nodes: bool,
    /// What the plugin has read in the API server.
    pub directory: Option<&'a Directory>,
}

impl<'a> Case<'a> {
    /// Symptoms that go on, in a verdict on their node.
    pub const fn of(evidence: &'a Evidence<'a>, symptoms: &'a [&'a Symptom<'a>]) -> Self {
        Self {
            evidence,
            symptoms,
            pod: None,
            is_over: false,
            is_repaired: false,
            is_elsewhere: false,
            has_several_nodes: false,
            directory: None,
        }
    }

    /// `this node`, or its name if that would be unclear.
    pub fn here(&self) -> String {
        if self.is_elsewhere {
            self.node()
        } else {
            "this node".into()
        }
    }

    /// The most important symptom.
    pub fn main(&self) -> &'a Symptom<'a> {
        self.symptoms[0]
    }

    /// One of two forms of a verb, depending on whether it is over.
    pub fn tense<'w>(&self, present: &'w str, past: &'w str) -> &'w str {
        if self.is_over { past } else { present }
    }

    /// Advice on how to repair the fault, with the punctuation before it. Empty once it is repaired.
    pub const fn advice<'w>(&self, advice: &'w str) -> &'w str {
        if self.is_repaired { "" } else { advice }
    }

    /// `node n1`.
    pub fn node(&self) -> String {
        format!("node {}", self.evidence.counters.snapshot.node)
    }

    /// `13:29:07 UTC`.
    pub fn clock(&self, time: impl Into<SystemTime>) -> String {
        clock(time, self.evidence.counters.now)
    }

    /// True if a container of a pod has a setting. `None` if the pod was not read.
    pub fn has_setting(&self, pod: &str, has: impl Fn(&ContainerState) -> bool) -> Option<bool> {
        let directory = self.directory?;
        // Its successor stands for a pod that was deleted.
        let is_own = |workload: &String| {
            pod.strip_prefix(workload)
                .is_some_and(|rest| rest.starts_with('-'))
        };
        let replicas = directory
            .pods
            .iter()
            .filter(|of| of.workload.iter().any(is_own));
        let replica = || replicas.max_by_key(|of| (&of.workload, &of.created));
        Some(
            directory
                .pod(pod)
                .or_else(replica)?
                .containers
                .iter()
                .any(has),
        )
    }

    /// One of the dropped packets.
    pub fn packet(&self) -> Option<&'a Failure> {
        self.symptoms.iter().find_map(|symptom| symptom.packet())
    }

    /// The pod or the node that drops the packets.
    pub fn place(&self) -> String {
        let pod = self.packet().and_then(Failure::dropped_by_end);
        pod.map_or_else(|| self.node(), str::to_owned)
    }

    /// How many failed, of all kinds.
    pub fn failed(&self) -> u64 {
        let failed = self.symptoms.iter().map(|of| of.failed);
        failed.fold(0, u64::saturating_add)
    }

    /// The pods that the failures count for.
    pub fn pods(&self) -> BTreeSet<&'a str> {
        self.symptoms.iter().filter_map(|of| of.pod).collect()
    }

    /// The only such pod, if there is only one.
    pub fn only_pod(&self) -> Option<&'a str> {
        let pods = self.pods();
        pods.first().copied().filter(|_| pods.len() == 1)
    }

    /// The error answers and failed handshakes of the symptoms.
    pub fn errors(&self) -> impl Iterator<Item = &'a Errors<'a>> + use<'a> {
        self.symptoms.iter().filter_map(|of| of.errors.as_deref())
    }

    /// The addresses that the calls were sent to. A Service's address stands for a backend that is not known, so it counts
    /// only if no backend is.
    pub fn server_addresses(&self) -> BTreeSet<SocketAddr> {
        let all = || self.symptoms.iter().filter_map(|of| of.server);
        let translated = self.symptoms.iter().filter(|of| of.called != of.server);
        let services: BTreeSet<_> = translated.filter_map(|of| of.called).collect();
        let backends =
            all().filter(|at| !services.contains(at) && !self.evidence.is_service(at.ip()));
        let backends: BTreeSet<_> = backends.collect();
        if backends.is_empty() {
            all().collect()
        } else {
            backends
        }
    }

    /// The servers in at most three words: `shop/api`, `Service shop/api`, `10.0.0.9:80` or `3 destinations`.
    pub fn servers(&self) -> String {
        let pods: BTreeSet<_> = self.errors().flat_map(|of| &of.servers).collect();
        match (pods.first(), self.errors().find_map(|of| of.service)) {
            (Some(pod), _) if pods.len() == 1 => return (**pod).to_owned(),
            (_, Some(service)) => return format!("Service {service}"),
            _ => {}
        }
        if self.symptoms.iter().any(|of| of.is_of_other_servers) {
            let is_alone = self.symptoms.iter().all(|of| of.called.is_none());
            let which = if is_alone { "other" } else { "several" };
            return format!("{which} destinations");
        }
        let is_like_main = |of: &&&Symptom| of.is_server_end == self.main().is_server_end;
        let known = self.symptoms.iter().filter(is_like_main);
        let known = known.filter(|of| of.called.is_some() || of.server_pod.is_some());
        let pods: BTreeSet<_> = known.clone().map(|of| of.server_pod).collect();
        let called: BTreeSet<_> = known.filter_map(|of| of.called).collect();
        let hosts: BTreeSet<IpAddr> = called.iter().map(SocketAddr::ip).collect();
        let service = self.symptoms.iter().find_map(|of| of.service());
        // The peer of a dropped answer is its client.
        let is_answer = |symptom: &Symptom| {
            symptom.what == What::Packets && symptom.dropped.as_ref().is_some_and(|of| of.is_answer)
        };
        // One replica does not stand for the others.
        let pod = || {
            let calls = self
                .symptoms
                .iter()
                .filter(is_like_main)
                .filter(|of| !is_answer(of));
            let pods: BTreeSet<_> = calls.filter_map(|of| of.peer_pod()).collect();
            pods.first()
                .filter(|_| pods.len() == 1)
                .map(|pod| (*pod).to_owned())
        };
        match (pods.first(), called.first(), service) {
            (_, Some(first), _) if hosts.len() == 1 && self.evidence.is_dns_cache(*first) => {
                self.evidence.data_path().dns_cache_name().to_owned()
            }
            (Some(Some(pod)), ..) if pods.len() == 1 => (*pod).to_owned(),
            (_, None, _) => "an unknown server".to_owned(),
            // Some clients call the Service, and others its pod.
            _ if hosts.len() > 1 && self.server_addresses().len() == 1 => pod()
                .unwrap_or_else(|| list(self.server_addresses().iter().map(ToString::to_string))),
            _ if hosts.len() > 1 => counted(hosts.len() as u64, "destination", "destinations"),
            (_, _, Some(service)) => format!("Service {service}"),
            (_, Some(first), None) => match pod() {
                Some(pod) => pod,
                None if called.len() == 1 && first.port() != 0 => first.to_string(),
                None => first.ip().to_string(),
            },
        }
    }

    /// Prints the events of the main symptom.
    pub fn events(&self) -> Command {
        let main = self.main();
        let kind = main.events.first().map(|event| event.kind.to_string());
        let kind = kind.unwrap_or_else(|| {
            let is_connect = main.connect_result().is_some();
            if is_connect {
                "connect_failure"
            } else {
                "dns_failure"
            }
            .to_owned()
        });
        // The failures towards a server count for its clients.
        let pod = self.only_pod().filter(|pod| Some(*pod) != main.server_pod);
        Command::events(self.evidence, &kind, pod)
    }
}

/// A cause in words.
#[derive(Debug, Default)]
pub struct Description {
    /// The cause first, in at most 12 words.
    pub headline: String,
    /// The mechanism and its evidence.
    pub why: String,
    /// What cannot be known from here.
    pub unknown: Option<String>,
    /// What shows more or ends it, the most useful first.
    pub commands: Vec<Command>,
    /// The figures of the cause. Those of the symptoms are added.
    pub figures: Map<String, Value>,
}

/// Figures by name, without those that are not known.
pub fn figures<const N: usize>(pairs: [(&str, Value); N]) -> Map<String, Value> {
    let known = pairs.into_iter().filter(|(_, value)| !value.is_null());
    known
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}
