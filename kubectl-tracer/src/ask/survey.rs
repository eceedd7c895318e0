//! Asks many nodes, within limits on time, size and concurrency, and notes which of them gave no answer.

use std::{
    cell::Cell,
    collections::{HashMap, HashSet, VecDeque},
    rc::Rc,
    time::Duration,
};

use anyhow::Result;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, timeout};
use tracer_model::nodes::{NoAnswer, Nodes, Unanswered};

use super::{
    pace::{self, Pace},
    patience::Patience,
    readiness::Readiness,
    requests::{Call, Failure, Request},
};
use crate::{
    agents::{self, Agent, Agents},
    api::{Api, ApiError},
    output::progress::Progress,
    question::unique,
};

/// How often the progress and the end of a pause are checked.
const TICK: Duration = Duration::from_millis(50);

/// When no more nodes are asked.
#[derive(Clone, Copy)]
pub struct Limit {
    pub time: Option<Instant>,
    /// Of all answers of the survey.
    pub bytes: usize,
}

/// Takes the answers as they arrive.
pub trait Collector<Answer> {
    /// The inner error is the reason why the answer is useless.
    async fn take(&mut self, agent: &Agent, answer: Answer) -> Result<Result<(), NoAnswer>>;
}

pub struct Survey<'a> {
    api: &'a Api,
    patience: Patience<'a>,
    pace: Pace,
    /// All nodes that should be asked, the most important first.
    wanted: Vec<String>,
    /// Those that were asked, with the reason if there is no answer.
    outcomes: HashMap<String, Option<NoAnswer>>,
    answers: usize,
    bytes: usize,
}

impl<'a> Survey<'a> {
    pub fn new(api: &'a Api, node_timeout: Duration) -> Self {
        Self {
            api,
            patience: Patience::new(node_timeout, Readiness::new(api)),
            pace: Pace::new(),
            wanted: Vec::new(),
            outcomes: HashMap::new(),
            answers: 0,
            bytes: 0,
        }
    }

    pub fn was_asked(&self, node: &str) -> bool {
        self.outcomes.contains_key(node)
    }

    pub fn has_answers(&self) -> bool {
        self.answers > 0
    }

    /// Why a node that was asked gave no answer.
    pub fn reason(&self, node: &str) -> Option<&NoAnswer> {
        self.outcomes.get(node)?.as_ref()
    }

    /// Notes nodes that are left out, unless they are asked later.
    pub fn want(&mut self, nodes: &[String]) {
        self.wanted = unique(self.wanted.drain(..).chain(nodes.iter().cloned()));
    }

    /// Asks those of the nodes that were not asked yet, in this order. `agents` must have looked them up.
    pub async fn ask<R: Request>(
        &mut self,
        agents: &Agents<'_>,
        nodes: &[String],
        request: &R,
        limit: Limit,
        collector: &mut impl Collector<R::Answer>,
    ) -> Result<()> {
        // The first nodes are always asked, so that a slow API server still gives a verdict.
        let always_asked = if self.has_answers() { 0 } else { pace::FIRST };
        let mut queue = self.queue(agents, nodes);
        let (total, mut progress) = (queue.len(), Progress::new());
        let (api, patience) = (self.api, &self.patience);
        let (mut running, mut refusal) = (FuturesUnordered::new(), None);
        loop {
            let is_in_time =
                |place| place < always_asked || limit.time.is_none_or(|end| Instant::now() < end);
            // Without the right to exec, the other nodes would refuse too.
            let is_refused = refusal.is_some() && self.answers == 0;
            let may_ask = |place| {
                is_in_time(place)
                    && self.bytes < limit.bytes
                    && !is_refused
                    && !self.pace.has_given_up()
            };
            while running.len()
                < self
                    .pace
                    .window()
                    .min(request.concurrency())
                    .min(self.api.concurrency())
                && let Some((place, agent)) = queue.pop_front_if(|(place, _)| may_ask(*place))
            {
                running.push(Box::pin(async move {
                    let sent_at = Instant::now();
                    let call = Call {
                        api,
                        agent: &agent,
                        is_important: place < pace::FIRST,
                        has_begun: Cell::new(false),
                    };
                    let result = patience.ask(request, &call).await;
                    (place, agent, sent_at, result)
                }));
            }
            if running.is_empty() {
                if !queue.front().is_some_and(|(place, _)| may_ask(*place)) {
                    break;
                }
                tokio::time::sleep(TICK).await;
            }
            progress.show(|| {
                progress_line(
                    total - queue.len() - running.len(),
                    total,
                    patience.late(),
                    &self.pace,
                )
            });
            let Ok(Some((place, agent, sent_at, result))) = timeout(TICK, running.next()).await
            else {
                continue;
            };
            let outcome = match result {
                Ok((answer, bytes)) => {
                    self.pace.answered();
                    self.bytes += bytes;
                    collector.take(&agent, answer).await?.err()
                }
                Err(Failure::Throttled(pause)) => {
                    self.pace.throttled(sent_at, pause);
                    queue.insert(
                        queue.partition_point(|(other, _)| *other < place),
                        (place, agent),
                    );
                    continue;
                }
                Err(Failure::Unauthorized(error)) => return Err(error.into()),
                Err(Failure::Forbidden(message)) => {
                    refusal = Some(agents::cannot_exec(&agent.pod, &message));
                    Some(NoAnswer::Failed(message))
                }
                Err(Failure::Passing(reason) | Failure::Final(reason)) => Some(reason),
            };
            self.answers += usize::from(outcome.is_none());
            self.outcomes.insert(agent.node.clone(), outcome);
        }
        let overload = self
            .pace
            .has_given_up()
            .then(|| ApiError::Throttled(Duration::ZERO).into());
        refusal
            .or(overload)
            .filter(|_| self.answers == 0)
            .map_or(Ok(()), Err)
    }

    /// The agents to ask, each with its place. Nodes without a running agent get their outcome.
    fn queue(&mut self, agents: &Agents, nodes: &[String]) -> VecDeque<(usize, Rc<Agent>)> {
        self.want(nodes);
        let (mut queue, mut seen) = (VecDeque::new(), HashSet::new());
        for node in nodes {
            if self.was_asked(node) || !seen.insert(node) {
                continue;
            }
            match agents.on(node) {
                Some(agent) if agent.is_running => queue.push_back((queue.len(), Rc::clone(agent))),
                Some(_) => drop(
                    self.outcomes
                        .insert(node.clone(), Some(NoAnswer::AgentNotRunning)),
                ),
                None => drop(self.outcomes.insert(node.clone(), Some(NoAnswer::NoAgent))),
            }
        }
        queue
    }

    /// The nodes that were asked and those that were left out, without the reasons.
    pub fn split(&self) -> (Vec<String>, Vec<String>) {
        self.wanted
            .iter()
            .cloned()
            .partition(|node| self.was_asked(node))
    }

    /// Who was asked, in the order of their importance, and who did not answer.
    pub async fn nodes(&self) -> Nodes {
        let (asked, left_out) = self.split();
        let without_answer = |node: &String| {
            Some(Unanswered {
                node: node.clone(),
                reason: self.reason(node)?.clone(),
                not_ready: false,
            })
        };
        let mut unanswered: Vec<_> = asked.iter().filter_map(without_answer).collect();
        self.patience.readiness.annotate(&mut unanswered).await;
        Nodes {
            asked,
            unanswered,
            left_out,
        }
    }
}

fn progress_line(done: usize, total: usize, late: usize, pace: &Pace) -> String {
    let note = match (pace.window(), late) {
        (0, _) => ", waiting for the API server".to_owned(),
        (_, 0) => String::new(),
        (_, late) => format!(", asking {late} again"),
    };
    format!("{done} of {total} nodes asked{note}")
}
