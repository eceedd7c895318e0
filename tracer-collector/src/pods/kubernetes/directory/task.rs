//! The task that asks the API server, one question after another.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Result, anyhow};
use tokio::{sync::mpsc, time::timeout};

use super::{
    answers::{Question, Shared},
    budget::{UNKNOWN_SIZE, random},
    lease::Leases,
    recent,
    requests::{Found, Requests, named::Named},
    selection::Selection,
    traffic::Blocked,
    turns::Turn,
};
use crate::pods::{
    kubernetes::{failure::describe, nodes::Nodes},
    record::Annotated,
};

/// A question fails if the server has not answered it within this time.
const PATIENCE: Duration = Duration::from_secs(5);
/// Before a question, an agent waits for a random time of up to this much per node of the cluster, so that not all agents
/// ask at once.
const SPREAD: Duration = Duration::from_millis(1);
/// How long an answer about policies is valid.
const POLICIES_AGE: Duration = Duration::from_secs(30);
/// How long an answer about a Service's pods is valid, as long as its endpoints stay the same.
const PODS_AGE: Duration = Duration::from_mins(1);
/// Replaces [`PODS_AGE`] while the pods start, because a crash then does not change the endpoints.
const STARTING_AGE: Duration = Duration::from_secs(15);
/// How long an answer about a Service's name or an annotation is valid.
const NAMED_AGE: Duration = Duration::from_secs(20);
/// How long an answer about the kinds of policies is valid.
const KINDS_AGE: Duration = Duration::from_mins(10);

/// How long an agent waits at most before a question.
pub(super) fn longest_spread(nodes: Option<usize>) -> Duration {
    SPREAD * nodes.unwrap_or(UNKNOWN_SIZE) as u32
}

/// Answers questions until the channel is closed.
pub(super) async fn answer(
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
                annotated,
                policy_kinds,
            }) => {
                answer.policy_kinds = policy_kinds;
                answer.has_no_holder = found.leases.as_ref().is_some_and(Vec::is_empty);
                match found.leases {
                    Some(leases) => answer.leases.update(leases, SystemTime::now()),
                    None => answer.leases = Leases::default(),
                }
                (answer.blocked, answer.selection) = (blocked, selection.map(Arc::new));
                answer.named = named.map(Arc::new);
                answer.annotated = annotated.map(Arc::new);
                answer.occupancy.update(found.occupant);
                answer.is_unallocated = found.is_unallocated;
                answer.at = Some((now, found.valid_for.saturating_sub(requests.age())));
                if requests.sent > 0 {
                    answers.budget.resume();
                }
            }
            Err(why) => {
                requests.give_up();
                answers.budget.pause(now);
                // Cancel the queued questions, because they would wait in vain.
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
    annotated: Option<Annotated>,
    policy_kinds: Vec<String>,
}

async fn find(requests: &mut Requests, question: &Question) -> Result<Objects> {
    let objects = |found| Objects {
        found,
        blocked: None,
        selection: None,
        named: None,
        annotated: None,
        policy_kinds: Vec::new(),
    };
    Ok(match question {
        Question::Address(address) => objects(requests.find(*address).await?),
        Question::NodePort(port, is_ipv4) => {
            objects(requests.find_node_port(*port, *is_ipv4).await?)
        }
        Question::Balancer(called) => objects(requests.find_balancer(*called).await?),
        Question::Traffic(traffic) => Objects {
            blocked: Some(requests.find_blocking(traffic).await?),
            ..objects(Found::new(None, POLICIES_AGE))
        },
        Question::PolicyKinds => Objects {
            policy_kinds: requests.find_policy_kinds().await?,
            ..objects(Found::new(None, KINDS_AGE))
        },
        Question::Pods(namespace, selector, _) => {
            let selection = requests.find_pods(namespace, selector).await?;
            let is_starting = selection.as_ref().is_some_and(|selected| {
                selected.start().is_some()
                    && selected.pods.iter().all(|pod| pod.life.ready.is_none())
            });
            Objects {
                selection,
                ..objects(Found::new(
                    None,
                    if is_starting { STARTING_AGE } else { PODS_AGE },
                ))
            }
        }
        Question::Annotated(kind, namespace, name) => Objects {
            annotated: Some(requests.find_annotated(*kind, namespace, name).await?),
            ..objects(Found::new(None, NAMED_AGE))
        },
        Question::Named(namespace, name) => Objects {
            named: requests.find_named(namespace, name).await?,
            ..objects(Found::new(None, NAMED_AGE))
        },
    })
}
