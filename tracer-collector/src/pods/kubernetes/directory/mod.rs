//! The names of addresses elsewhere in the cluster: Services, pods of other nodes, and nodes.
//!
//! Nothing is watched for this. The API server is asked about an address only after something has failed to reach it. A
//! separate task sends one question after another, within a budget that the questions share by [`turns`]. Callers never wait
//! for the task: they get the name if it is known, or learn that the answer may come soon.
//!
//! The agent needs the rights to get and list services, servicecidrs, endpointslices, networkpolicies and namespaces, and
//! the rights that the watches need. Without those rights, or without an answer, addresses have no names. It gets workloads
//! for their annotations.

mod answers;
mod budget;
mod changes;
mod lease;
mod objects;
mod occupant;
mod policy;
mod recent;
mod requests;
mod selection;
mod spec;
mod task;
mod traffic;
mod turns;
mod unseen;

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use tokio::{sync::mpsc, task::JoinHandle};
use tracer_common::tcp::Outcome;
use tracer_model::time::Time;
use tracer_model::{
    change::{Action, Object},
    facts::{Lifecycle, Vacancy},
    owner::Owner,
};

#[cfg(feature = "fuzz")]
pub(super) use self::objects::fuzz;
use self::{
    answers::{Answer, Answers, Question, Shared},
    budget::Budget,
    occupant::Occupant,
    requests::{NODE_PORTS, Requests},
    task::{answer, longest_spread},
    turns::{Need, Turn, Turns},
};
pub use self::{
    lease::{Endpoints, Held, Holder, Span},
    policy::Direction,
    requests::named::Named,
    selection::{SelectedPod, Selection, pairs},
    spec::{Port, Spec},
    traffic::Traffic,
};
use super::{access::Access, nodes::Nodes};
use crate::pods::record::{Annotated, Declarer};

/// Most questions that are within the budget and wait for the task.
const QUEUE: usize = 8;
/// An answer that comes within this time is in time for the failure that led to the question.
const SOON: Duration = Duration::from_secs(1);
/// How long the name of a Service may be used for counters.
const COUNTED: Duration = Duration::from_mins(10);

/// An answer about expected failures is read again after this time.
const REREAD: Duration = Duration::from_secs(30);
/// It is used for this long at most, if no newer one comes.
const DECLARED: Duration = Duration::from_hours(1);

/// What is known of an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    /// The object that had the address at the time of the failure.
    Held(Held),
    /// The address is in the range of Services, but no Service has it.
    Unallocated,
    /// No holder is known.
    Unknown,
    /// The API server is being asked.
    Later,
}

/// Why an answer is wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Why {
    /// A failure needs it.
    Failure,
    /// A failure does not fit the known answer.
    Doubt,
    /// The answer only adds detail to a cause.
    Detail,
}

/// There is no valid answer. True if the API server is being asked.
struct IsAsked(bool);

/// The directory.
pub struct Directory {
    nodes: Arc<Nodes>,
    shared: Arc<Shared>,
    questions: mpsc::Sender<Turn<Question>>,
    task: JoinHandle<()>,
}

impl Directory {
    /// Starts the task. Needs a tokio runtime.
    pub fn start(access: Access, nodes: Arc<Nodes>) -> Self {
        let shared = Arc::new(Shared {
            answers: Mutex::new(Answers {
                known: HashMap::new(),
                budget: Budget::new(Instant::now()),
                turns: Turns::default(),
            }),
            ended: AtomicU64::new(0),
        });
        let (questions, received) = mpsc::channel(QUEUE);
        let requests = Requests::new(access, nodes.clone());
        let task = tokio::spawn(answer(
            requests,
            nodes.clone(),
            received,
            Arc::clone(&shared),
        ));
        Self {
            nodes,
            shared,
            questions,
            task,
        }
    }

    /// The object that had the address at the time of a failure. `asker` is the owner of the failure. Never waits.
    pub fn find(&self, address: IpAddr, span: Span, asker: &Arc<Owner>) -> Name {
        if !is_in_cluster(address) {
            return Name::Unknown;
        }
        if let Some((node, since)) = self.nodes.with_address(address) {
            let held = Held {
                holder: Holder::Node(node),
                is_gone: false,
            };
            return if since <= span.from {
                Name::Held(held)
            } else {
                Name::Unknown
            };
        }
        self.holder(&Question::Address(address), span, asker, Why::Failure)
    }

    /// Like [`Self::find`], for the address that a client called, which may be a Service's node port. `is_untranslated` is
    /// true if the node passed the call on without translating it, which an earlier answer cannot explain.
    pub fn find_called(
        &self,
        called: SocketAddr,
        span: Span,
        asker: &Arc<Owner>,
        is_untranslated: bool,
    ) -> Name {
        let why = if is_untranslated {
            Why::Doubt
        } else {
            Why::Failure
        };
        let is_node = self.node_with(called.ip()).is_some();
        if is_node && NODE_PORTS.contains(&called.port()) {
            match self.holder(
                &Question::NodePort(called.port(), called.is_ipv4()),
                span,
                asker,
                why,
            ) {
                Name::Unknown => {}
                service => return service,
            }
        } else if !is_node && is_in_cluster(called.ip()) {
            return self.holder(&Question::Address(called.ip()), span, asker, why);
        }
        self.find(called.ip(), span, asker)
    }

    /// Like [`Self::find_called`], but for the present moment.
    pub fn find_now(&self, called: SocketAddr) -> Name {
        let now = SystemTime::now();
        self.find_called(called, Span { from: now, to: now }, &Owner::other(), false)
    }

    /// True if the API server has shown that no object has the address, and it is not in the range of Services. Sends no
    /// request.
    pub fn has_no_holder(&self, address: IpAddr) -> bool {
        let answers = self.shared.answers();
        let answer = answers.known.get(&Question::Address(address));
        answer.is_some_and(|answer| {
            answer.is_valid(Instant::now()) && answer.has_no_holder && !answer.is_unallocated
        })
    }

    /// The Service with a load balancer at this node address and TCP port, as on k3s. Never waits.
    pub fn find_balancer(&self, called: SocketAddr, span: Span, asker: &Arc<Owner>) -> Name {
        self.holder(&Question::Balancer(called), span, asker, Why::Detail)
    }

    /// The pods that a Service `NAMESPACE/NAME` selects. `Err(true)`: the API server is being asked. Never waits.
    pub fn selection(
        &self,
        service: &str,
        spec: &Spec,
        endpoints: &Endpoints,
        asker: &Arc<Owner>,
    ) -> Result<Arc<Selection>, bool> {
        let (namespace, _) = service.split_once('/').ok_or(false)?;
        let question = Question::Pods(namespace.to_owned(), spec.selector.clone(), endpoints.since);
        let answer = self.ask(&question, asker, Why::Detail, |answer| {
            answer.selection.clone()
        });
        answer.map_err(|IsAsked(is_asked)| is_asked)?.ok_or(false)
    }

    /// The Services that this name may stand for. `None` if that is not known now. Never waits.
    pub fn named(&self, namespace: &str, name: &str, asker: &Arc<Owner>) -> Option<Arc<Named>> {
        let question = Question::Named(namespace.to_owned(), name.to_owned());
        self.ask(&question, asker, Why::Detail, |answer| answer.named.clone())
            .ok()?
    }

    /// What a workload or a namespace declares as expected. `None` if that is not known yet. Never waits.
    pub fn annotated(
        &self,
        kind: Declarer,
        namespace: &str,
        name: &str,
        asker: &Arc<Owner>,
    ) -> Option<Arc<Annotated>> {
        let question = Question::Annotated(kind, namespace.to_owned(), name.to_owned());
        self.last(&question, asker, |answer| answer.annotated.clone())
    }

    /// The known addresses of a Service `NAMESPACE/NAME`, or those of its pods if it is headless. Never waits.
    pub fn addresses(&self, service: &str, asker: &Arc<Owner>) -> BTreeSet<IpAddr> {
        let (namespace, name) = service.split_once('/').unwrap_or_default();
        let question = Question::Named(namespace.to_owned(), name.to_owned());
        let found = self.last(&question, asker, |answer| {
            let found = answer.named.as_ref()?.service.as_ref()?;
            let pods = found.pods.iter().flat_map(|selection| &selection.pods);
            let of_pods = pods.flat_map(|pod| &pod.life.addresses);
            Some(found.addresses.iter().chain(of_pods).copied().collect())
        });
        found.unwrap_or_default()
    }

    /// Reads the last answer, also while it is renewed. Otherwise an expected failure would count at each renewal.
    fn last<T>(
        &self,
        question: &Question,
        asker: &Arc<Owner>,
        read: impl FnOnce(&Answer) -> Option<T>,
    ) -> Option<T> {
        let known = self
            .shared
            .answers()
            .known
            .get(question)
            .and_then(|answer| {
                let age = answer.at?.0.elapsed();
                (age < DECLARED).then(|| (age, read(answer)))
            });
        if known.as_ref().is_none_or(|(age, _)| *age >= REREAD) {
            let _ = self.ask(question, asker, Why::Detail, |_| ());
        }
        known?.1
    }

    /// The last changes of the known Services, endpoints and policies. Sends no request.
    pub fn changes(&self) -> Vec<(SystemTime, Object, Action)> {
        changes::all(&self.shared.answers())
    }

    fn holder(&self, question: &Question, span: Span, asker: &Arc<Owner>, why: Why) -> Name {
        let found = self.ask(question, asker, why, |answer| {
            match answer.leases.at(span) {
                Some(held) => Name::Held(held),
                None if answer.is_unallocated => Name::Unallocated,
                None => Name::Unknown,
            }
        });
        match found {
            Ok(name) => name,
            Err(IsAsked(true)) => Name::Later,
            Err(IsAsked(false)) => Name::Unknown,
        }
    }

    /// The NetworkPolicies that select the pod and do not allow this traffic, if they have not changed since the traffic
    /// began. `None` while the API server is being asked. `is_dropped` is true if a drop was seen, so that the question is
    /// more than a guess. Never waits.
    pub fn blocking(
        &self,
        traffic: Traffic,
        span: Span,
        asker: &Arc<Owner>,
        is_dropped: bool,
    ) -> Option<Vec<String>> {
        let why = if is_dropped {
            Why::Failure
        } else {
            Why::Detail
        };
        let answer = self.ask(&Question::Traffic(traffic), asker, why, |answer| {
            let blocked = answer.blocked.as_ref();
            let blocked = blocked.filter(|blocked| blocked.since <= span.from);
            blocked.map_or_else(Vec::new, |blocked| blocked.policies.clone())
        });
        match answer {
            Ok(policies) => Some(policies),
            Err(IsAsked(true)) => None,
            Err(IsAsked(false)) => Some(Vec::new()),
        }
    }

    /// The other kinds of policies that the cluster has, as far as that is known now. Never waits.
    pub fn policy_kinds(&self, asker: &Arc<Owner>) -> Vec<String> {
        let read = |answer: &Answer| answer.policy_kinds.clone();
        let answer = self.ask(&Question::PolicyKinds, asker, Why::Detail, read);
        answer.unwrap_or_default()
    }

    /// Reads a valid answer. Without one, asks the API server as soon as it is the question's turn.
    fn ask<T>(
        &self,
        question: &Question,
        asker: &Arc<Owner>,
        why: Why,
        read: impl FnOnce(&Answer) -> T,
    ) -> Result<T, IsAsked> {
        let (nodes, now) = (self.nodes.count(), Instant::now());
        let answers = &mut *self.shared.answers();
        // In a large cluster, the next answer would come too late for this failure.
        let is_soon = longest_spread(nodes) < SOON;
        let need = match answers.known.get(question) {
            Some(answer) if answer.is_pending => None,
            Some(answer) if answer.is_valid(now) => {
                (is_soon && answer.may_change(now, why == Why::Doubt)).then_some(Need::Update)
            }
            _ if why == Why::Detail => Some(Need::Update),
            Some(answer) if answer.at.is_some() => Some(Need::Renewal),
            _ => Some(Need::First),
        };
        if let Some(need) = need {
            answers.turns.want(question, need, asker, now);
        }
        while let Ok(slot) = self.questions.try_reserve()
            && let Some(turn) = answers.turns.next(&mut answers.budget, nodes, now)
        {
            answers.make_room(question);
            let answer = answers.known.entry(turn.question.clone()).or_default();
            answer.is_pending = true;
            slot.send(turn);
        }
        match answers.known.get(question) {
            Some(answer) if answer.is_pending => Err(IsAsked(true)),
            Some(answer) if answer.is_valid(now) => Ok(read(answer)),
            _ => Err(IsAsked(false)),
        }
    }

    /// Notes how a connect to this address has ended, because a failed connect may mean that the pod there has ended. Sends
    /// no request.
    pub fn note_connect(&self, address: IpAddr, result: Outcome, span: Span) {
        if let Some(answer) = self
            .shared
            .answers()
            .known
            .get_mut(&Question::Address(address))
        {
            let age = answer.at.map_or_default(|(at, _)| at.elapsed());
            let age = age.saturating_sub(span.from.elapsed().unwrap_or_default());
            answer.occupancy.note(result, age, Instant::now());
        }
    }

    /// The pods and vacant addresses at the other end of the failures within this time. Sends no request.
    pub fn lifecycle(&self, within: Duration) -> Lifecycle {
        let mut found = Lifecycle::default();
        let answers = self.shared.answers();
        let recent = answers.known.iter().filter(|(_, entry)| {
            entry
                .at
                .is_some_and(|(at, valid_for)| at.elapsed() < valid_for + within)
        });
        for (question, answer) in recent {
            match (question, &answer.occupancy.occupant) {
                (&Question::Address(address), Occupant::Vacant(since)) => {
                    found.vacant.push(Vacancy {
                        address,
                        since: Time::seconds(*since),
                    });
                }
                (_, Occupant::Pod(life, _)) => found.pods.push((**life).clone()),
                _ => {}
            }
        }
        found
    }

    /// The Service that has the address now. `None` if that is not known, and `Some(None)` if no Service has it. Sends no
    /// request.
    pub fn service(&self, address: IpAddr) -> Option<Option<String>> {
        if !is_in_cluster(address) || self.nodes.with_address(address).is_some() {
            return Some(None);
        }
        let answers = self.shared.answers();
        let answer = answers.known.get(&Question::Address(address))?;
        answer.at.filter(|(at, _)| at.elapsed() < COUNTED)?;
        Some(match answer.leases.current() {
            Some(Holder::Service { name, .. }) => Some(name.clone()),
            _ => None,
        })
    }

    /// The node that has this address or the pod with it, as the counters by peer name it. Sends no request.
    pub fn node(&self, address: IpAddr) -> Option<String> {
        self.nodes.name(address)
    }

    /// The node that has the address itself.
    pub fn node_with(&self, address: IpAddr) -> Option<String> {
        self.nodes.with_address(address).map(|(name, _)| name)
    }

    /// The first address of a node.
    pub fn node_address(&self, node: &str) -> Option<IpAddr> {
        self.nodes.address(node)
    }

    /// The node that has this address in its range for pods.
    pub fn range_node(&self, address: IpAddr) -> Option<String> {
        self.nodes.of_pod(address)
    }

    /// The number of questions that have ended. While it stays the same, there are no new answers.
    pub fn ended(&self) -> u64 {
        self.shared.ended.load(Ordering::Acquire)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// False for addresses that are local to one host or link, and for multicast and broadcast addresses.
fn is_in_cluster(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            !(v4.is_loopback()
                || v4.is_link_local()
                || v4.is_multicast()
                || v4.is_broadcast()
                || v4.is_unspecified())
        }
        IpAddr::V6(v6) => {
            !(v6.is_loopback()
                || v6.is_unicast_link_local()
                || v6.is_multicast()
                || v6.is_unspecified())
        }
    }
}
