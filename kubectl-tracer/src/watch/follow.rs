//! Follows one node of a cluster's view, and connects again after any failure.

use std::{cell::Cell, convert::Infallible, pin::pin, time::Duration};

use anyhow::Result;
use tokio::time::{sleep, timeout};
use tracer_diagnosis::Answer;
use tracer_model::{
    nodes::{NoAnswer, Unanswered},
    observation::{LEAST_SHARE, Observation},
    watch::{NodeCalls, Request},
};

use super::{
    link::{Link, late},
    shared::Shared,
};
use crate::{
    agents::{self, Agent},
    ask::{
        readiness::Readiness,
        requests::{Call, Failure, Observe, Request as _},
    },
};

/// The bytes that the observations of all nodes share. Each gets from [`LEAST_SHARE`] to [`LARGEST_SHARE`].
const SHARED_BYTES: usize = 8 << 20;
/// More events would cost the agent more CPU time, and so delay the next refresh.
const LARGEST_SHARE: usize = 64 << 10;
/// The pods that all nodes share.
const SHARED_PODS: usize = 30_000;
/// Most pods of one node.
const MOST_PODS: usize = 1_000;
/// Most bytes of a pod in the line of the calls.
const POD_BYTES: usize = 512;
/// The pause before the first new attempt. It doubles up to the second.
const RETRY: [Duration; 2] = [Duration::from_secs(2), Duration::from_mins(1)];
/// An older agent needs a process for each answer, so it is asked only this often.
pub const OLDER_INTERVAL: Duration = Duration::from_secs(30);

struct Follower<'a> {
    shared: &'a Shared<'a>,
    agent: &'a Agent,
    retry: Cell<Duration>,
}

/// Ends only if the user may not ask any node.
pub async fn run(shared: &Shared<'_>, agent: &Agent) -> Result<Infallible> {
    let retry = Cell::new(RETRY[0]);
    let follower = Follower {
        shared,
        agent,
        retry,
    };
    let mut is_older = false;
    loop {
        shared.ramp.turn().await;
        let Err(failure) = if is_older {
            follower.poll().await
        } else {
            follower.watch().await
        };
        let is_first = !shared.has_answers.get();
        let reason = match failure {
            Failure::Throttled(pause) => {
                shared.ramp.pause(pause);
                if !shared.cluster.borrow().has_heard_of(&agent.node) {
                    continue;
                }
                failure.reason()
            }
            Failure::Final(NoAnswer::OlderAgent) if !is_older => {
                is_older = true;
                continue;
            }
            Failure::Forbidden(message) if is_first => {
                return Err(agents::cannot_exec(&agent.pod, &message));
            }
            Failure::Unauthorized(error) if is_first => return Err(error.into()),
            Failure::Passing(reason) => {
                // Kubernetes may know that the node is down.
                let mut silent = Unanswered::new(&agent.node, reason.clone());
                let is_ready = Readiness::new(shared.api).is_ready(&agent.node).await;
                silent.not_ready = is_ready == Some(false);
                follower.wait_after(silent).await;
                continue;
            }
            failure => failure.reason(),
        };
        follower
            .wait_after(Unanswered::new(&agent.node, reason))
            .await;
    }
}

impl Follower<'_> {
    async fn wait_after(&self, silent: Unanswered) {
        self.shared.unanswered(silent);
        let pause = self.retry.get();
        self.retry.set(RETRY[1].min(2 * pause));
        sleep(pause).await;
    }

    /// The most bytes of its observation, and the most pods.
    fn limits(&self) -> (usize, usize) {
        let nodes = self.shared.nodes.get().max(1);
        let bytes = (SHARED_BYTES / nodes).clamp(LEAST_SHARE, LARGEST_SHARE);
        (bytes, (SHARED_PODS / nodes).min(MOST_PODS))
    }

    /// Asks `tracer watch` in each round.
    async fn watch(&self) -> Result<Infallible, Failure> {
        let Self { shared, agent, .. } = *self;
        let patience = shared.node_timeout;
        let mut link = Link::watch(shared.api, &agent.pod, patience).await?;
        let mut round = shared.round.subscribe();
        loop {
            let ((limit, pods), subjects) =
                (self.limits(), shared.question().words_for(&agent.node));
            let lines = {
                let mut answer = pin!(async {
                    link.send(&Request::Report {
                        subjects,
                        limit,
                        pods,
                    })
                    .await;
                    let observation = link.line(limit).await?;
                    Ok::<_, Failure>([observation, link.line((pods + 1) * POD_BYTES).await?])
                });
                if let Ok(lines) = timeout(patience, &mut answer).await {
                    lines?
                } else {
                    // A busy node gets more time, because a second command would only slow down the first.
                    shared.unanswered(Unanswered::new(&agent.node, late(patience).reason()));
                    timeout(patience, answer)
                        .await
                        .map_err(|_| late(2 * patience))??
                }
            };
            let observation = Observation::read_within(&lines[0], limit).map_err(Failure::Final)?;
            let mut calls: NodeCalls =
                serde_json::from_str(&lines[1]).map_err(|_| Failure::Final(NoAnswer::Malformed))?;
            calls.truncate(pods);
            let pause = Duration::from_millis(calls.pause_ms.into());
            shared.pause.set(shared.pause.get().max(pause));
            shared.older.borrow_mut().remove(&agent.node);
            self.answered(observation, calls, &lines.join("\n"));
            drop(lines);
            round.mark_unchanged();
            link.idle(round.changed()).await?;
        }
    }

    /// Asks an older agent as `why` does.
    async fn poll(&self) -> Result<Infallible, Failure> {
        let Self { shared, agent, .. } = *self;
        loop {
            let question = shared.question();
            let mut request = Observe::new(&question);
            request.share_among(shared.nodes.get());
            let call = Call {
                api: shared.api,
                agent,
                is_important: false,
                has_begun: Cell::new(false),
            };
            let patience = 2 * shared.node_timeout;
            let answer = timeout(patience, Box::pin(request.ask(&call))).await;
            let ((observation, _), _) = answer.map_err(|_| late(patience))??;
            let calls = NodeCalls::of(&observation.snapshot, &question.scope(), self.limits().1);
            let text = observation.to_line();
            shared.older.borrow_mut().insert(agent.node.clone());
            self.answered(observation, calls, &text);
            sleep(OLDER_INTERVAL).await;
            shared.ramp.turn().await;
        }
    }

    fn answered(&self, observation: Observation, calls: NodeCalls, text: &str) {
        let answer = Answer::new(
            self.agent.node.clone(),
            self.agent.addresses.clone(),
            observation,
        );
        self.shared
            .cluster
            .borrow_mut()
            .answered(answer, calls, text);
        self.shared.has_answers.set(true);
        self.shared.changed.notify_one();
        self.retry.set(RETRY[0]);
    }
}
