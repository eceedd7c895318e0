//! The names of addresses elsewhere in the cluster: Services, pods of other nodes, and nodes.
//!
//! Nothing is watched for this. The API server is asked for an address when something has failed to reach it, and only then.
//! A task of its own asks, one question after another, within a budget that the questions share by
//! [`turns`]. Nobody waits for it: whoever wants a name gets what is known, or learns that the answer may come soon.
//!
//! It needs the rights to get and list services, servicecidrs, endpointslices, networkpolicies and namespaces, and those that the watches
//! have. Without them, and
//! without an answer, addresses have no names.

mod budget;
mod lease;
mod objects;
mod policy;
mod recent;
mod requests;
mod selection;
mod spec;
mod traffic;
mod turns;
mod unseen;

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Result, anyhow};
use tokio::{sync::mpsc, task::JoinHandle, time::timeout};

#[cfg(any(test, fuzzing))]
pub(super) use self::objects::fuzz;
use self::{
    budget::{Budget, UNKNOWN_SIZE, random},
    lease::{Leases, NOT_READY},
    policy::Labels,
    requests::{Found, NODE_PORTS, Requests},
    traffic::Blocked,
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
use super::{access::Access, failure::describe, nodes::Nodes};
use crate::pods::owner::Owner;

/// Most questions that are within the budget and wait for the task.
const QUEUE: usize = 8;
/// Most addresses that are remembered.
const REMEMBERED: usize = 1000;
/// A server that has not answered a question by then counts as one that does not answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Before a question, an agent waits up to this long for each node of the cluster, so that not all agents ask at once.
const SPREAD: Duration = Duration::from_millis(1);
/// An answer that comes within this time is in time for the failure that led to the question.
const SOON: Duration = Duration::from_secs(1);
/// How long an answer about policies is valid.
const POLICIES_AGE: Duration = Duration::from_secs(30);
/// The same for the pods of a Service, as long as its endpoints stay the same.
const PODS_AGE: Duration = Duration::from_mins(1);
/// The same for Services that are found by their name.
const NAMED_AGE: Duration = Duration::from_secs(20);
/// How long the name of a Service may be used for counts.
const COUNTED: Duration = Duration::from_mins(10);

/// What is known of an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    /// Who had it at the time of the failure.
    Held(Held),
    /// It is in the range of Services, and none has it.
    Unallocated,
    /// Nobody that is known.
    Unknown,
    /// The API server is being asked.
    Later,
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

struct Shared {
    answers: Mutex<Answers>,
    /// Questions that have ended.
    ended: AtomicU64,
}

struct Answers {
    known: HashMap<Question, Answer>,
    budget: Budget,
    turns: Turns<Question>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Question {
    /// Who has this address?
    Address(IpAddr),
    /// Which Service has this node port? True for IPv4.
    NodePort(u16, bool),
    /// Which pods of this namespace have these labels? The time is that of the last change of their endpoints.
    Pods(String, Labels, SystemTime),
    /// Which Services may this namespace and name stand for?
    Named(String, String),
    /// Which policies do not allow this?
    Traffic(Traffic),
}

#[derive(Default)]
struct Answer {
    leases: Leases,
    is_unallocated: bool,
    blocked: Option<Blocked>,
    selection: Option<Arc<Selection>>,
    named: Option<Arc<Named>>,
    /// When the server answered, and how long the answer is valid.
    at: Option<(Instant, Duration)>,
    is_pending: bool,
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

    /// Who had the address at the time of a failure. `asker` is the owner of the failure. Never waits.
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
        self.holder(&Question::Address(address), span, asker, false)
    }

    /// The same for the address that a client called, which may be a Service's node port. `is_untranslated`: the node has
    /// passed the call on unchanged, which an answer from before cannot explain.
    pub fn find_called(
        &self,
        called: SocketAddr,
        span: Span,
        asker: &Arc<Owner>,
        is_untranslated: bool,
    ) -> Name {
        let is_node = self.nodes.with_address(called.ip()).is_some();
        if is_node && NODE_PORTS.contains(&called.port()) {
            match self.holder(
                &Question::NodePort(called.port(), called.is_ipv4()),
                span,
                asker,
                is_untranslated,
            ) {
                Name::Unknown => {}
                service => return service,
            }
        } else if !is_node && is_in_cluster(called.ip()) {
            return self.holder(
                &Question::Address(called.ip()),
                span,
                asker,
                is_untranslated,
            );
        }
        self.find(called.ip(), span, asker)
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
        let answer = self.ask(&question, asker, false, |answer| answer.selection.clone());
        answer.map_err(|IsAsked(is_asked)| is_asked)?.ok_or(false)
    }

    /// The Services that this name may stand for. `None` if that is not known now. Never waits.
    pub fn named(&self, namespace: &str, name: &str, asker: &Arc<Owner>) -> Option<Arc<Named>> {
        let question = Question::Named(namespace.to_owned(), name.to_owned());
        self.ask(&question, asker, false, |answer| answer.named.clone())
            .ok()?
    }

    fn holder(
        &self,
        question: &Question,
        span: Span,
        asker: &Arc<Owner>,
        is_doubted: bool,
    ) -> Name {
        let found = self.ask(question, asker, is_doubted, |answer| {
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

    /// The NetworkPolicies that select the pod and do not allow this traffic, if they were the same before it began. `None`:
    /// the API server is being asked. Never waits.
    pub fn blocking(
        &self,
        traffic: Traffic,
        span: Span,
        asker: &Arc<Owner>,
    ) -> Option<Vec<String>> {
        let answer = self.ask(&Question::Traffic(traffic), asker, false, |answer| {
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

    /// Reads a valid answer. Without one, asks the API server as soon as it is the question's turn.
    fn ask<T>(
        &self,
        question: &Question,
        asker: &Arc<Owner>,
        is_doubted: bool,
        read: impl FnOnce(&Answer) -> T,
    ) -> Result<T, IsAsked> {
        let (nodes, now) = (self.nodes.count(), Instant::now());
        let answers = &mut *self.shared.answers();
        // In a large cluster, the next answer would come too late for this failure.
        let is_soon = longest_spread(nodes) < SOON;
        let need = match answers.known.get(question) {
            Some(answer) if answer.is_pending => None,
            Some(answer) if answer.is_valid(now) => {
                (is_soon && answer.may_change(now, is_doubted)).then_some(Need::Update)
            }
            // Without these, a cause is only less exact.
            _ if matches!(question, Question::Pods(..) | Question::Named(..)) => Some(Need::Update),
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

    /// The Service that has the address now. `None`: not known. `Some(None)`: no Service has it. Asks nobody.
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

    /// The node that the address is on, as the counters by peer name it. Asks nobody.
    pub fn node(&self, address: IpAddr) -> Option<String> {
        self.nodes.name(address)
    }

    /// Counts the questions that have ended: if it has not changed, there is nothing new.
    pub fn ended(&self) -> u64 {
        self.shared.ended.load(Ordering::Acquire)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Answer {
    fn is_valid(&self, now: Instant) -> bool {
        self.at.is_some_and(|(at, valid_for)| now < at + valid_for)
    }

    /// True if a Service had no ready endpoints and may have some by now, or if a failure does not fit its endpoints.
    fn may_change(&self, now: Instant, is_doubted: bool) -> bool {
        let Some(Holder::Service {
            endpoints: Some(endpoints),
            ..
        }) = self.leases.current()
        else {
            return false;
        };
        (is_doubted || !endpoints.any_ready) && self.at.is_some_and(|(at, _)| now >= at + NOT_READY)
    }
}

impl Answers {
    /// Forgets the oldest answer if there are too many, but not the one to this question.
    fn make_room(&mut self, kept: &Question) {
        if self.known.len() < REMEMBERED {
            return;
        }
        let ended = self
            .known
            .iter()
            .filter(|(question, of)| !of.is_pending && *question != kept);
        let oldest = ended.min_by_key(|(_, of)| of.at.map(|(at, _)| at));
        if let Some(oldest) = oldest.map(|(question, _)| question.clone()) {
            self.known.remove(&oldest);
        }
    }
}

/// False for addresses that belong to one host or to many.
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

/// How long an agent waits at most before a question.
fn longest_spread(nodes: Option<usize>) -> Duration {
    SPREAD * nodes.unwrap_or(UNKNOWN_SIZE) as u32
}

/// Answers questions until nobody can ask any more.
async fn answer(
    mut requests: Requests,
    nodes: Arc<Nodes>,
    mut questions: mpsc::Receiver<Turn<Question>>,
    shared: Arc<Shared>,
) {
    let mut has_failed = false;
    loop {
        let next = timeout(recent::KEPT, questions.recv()).await;
        let next = if let Ok(next) = next {
            next
        } else {
            requests.forget();
            questions.recv().await
        };
        let Some(Turn { question, since }) = next else {
            return;
        };
        tokio::time::sleep(longest_spread(nodes.count()).mul_f64(random())).await;
        requests.begin(since);
        let found = timeout(PATIENCE, find(&mut requests, &question)).await;
        let found = found.unwrap_or_else(|_| Err(anyhow!("no answer within {PATIENCE:?}")));
        let now = Instant::now();
        let mut answers = shared.answers();
        answers.budget.settle(requests.sent);
        let answer = answers.known.entry(question).or_default();
        answer.is_pending = false;
        match found {
            Ok(Objects {
                found,
                blocked,
                selection,
                named,
            }) => {
                match found.leases {
                    Some(leases) => answer.leases.update(leases, SystemTime::now()),
                    None => answer.leases = Leases::default(),
                }
                (answer.blocked, answer.selection) = (blocked, selection.map(Arc::new));
                answer.named = named.map(Arc::new);
                answer.is_unallocated = found.is_unallocated;
                answer.at = Some((now, found.valid_for.saturating_sub(requests.age())));
                if requests.sent > 0 {
                    answers.budget.resume();
                }
            }
            Err(why) => {
                requests.give_up();
                answers.budget.pause(now);
                // The others would wait for nothing.
                while let Ok(Turn { question, .. }) = questions.try_recv() {
                    answers.known.entry(question).or_default().is_pending = false;
                }
                let why = describe(&why);
                if has_failed {
                    tracing::debug!("cannot read the name of an address: {why}");
                } else {
                    tracing::warn!("the other ends of failures appear by address: {why}");
                    has_failed = true;
                }
            }
        }
        drop(answers);
        shared.ended.fetch_add(1, Ordering::Release);
    }
}

/// What the API server has answered to one question.
struct Objects {
    found: Found,
    blocked: Option<Blocked>,
    selection: Option<Selection>,
    named: Option<Named>,
}

async fn find(requests: &mut Requests, question: &Question) -> Result<Objects> {
    let of = |found| Objects {
        found,
        blocked: None,
        selection: None,
        named: None,
    };
    Ok(match question {
        Question::Address(address) => of(requests.find(*address).await?),
        Question::NodePort(port, is_ipv4) => of(requests.find_node_port(*port, *is_ipv4).await?),
        Question::Traffic(traffic) => Objects {
            blocked: Some(requests.find_blocking(traffic).await?),
            ..of(Found::new(None, POLICIES_AGE))
        },
        Question::Pods(namespace, selector, _) => Objects {
            selection: requests.find_pods(namespace, selector).await?,
            ..of(Found::new(None, PODS_AGE))
        },
        Question::Named(namespace, name) => Objects {
            named: requests.find_named(namespace, name).await?,
            ..of(Found::new(None, NAMED_AGE))
        },
    })
}
