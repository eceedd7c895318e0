//! `--kubernetes-events`: creates an event on each pod that a lasting finding affects, so that `kubectl describe pod` shows
//! it, and marks the event when the fault is over. It needs the rights to get pods, and to create and patch events.
//!
//! Nothing waits in a queue. Each round asks which findings last now, so an API server that is unreachable for an hour
//! gets the events of the present, not those of the hour.

mod failing;
mod limits;
mod object;
mod open;
mod publish;
mod turn;

use std::{
    collections::HashSet,
    mem,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use kube::Client;
use tokio::time::{sleep, timeout};
use tracer_collector::{
    engine::Engine,
    pods::kubernetes::{Access, describe},
};
use tracer_diagnosis::notice::PodNotice;

use self::{
    failing::{FailingPods, LONG},
    limits::Limits,
    object::key,
    open::{OpenEvents, Written, names},
    publish::{mark_as_over, publish},
    turn::{Turn, count_nodes},
};
use crate::{config::UsageError, history::History};

/// How often the findings are looked at.
const INTERVAL: Duration = Duration::from_secs(10);
/// How often the nodes are counted.
const COUNT_AGAIN: Duration = Duration::from_hours(1);
/// How long the requests for one event may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// HTTP status of a client without valid credentials.
const UNAUTHORIZED: u16 = 401;
/// HTTP status of a server that is overloaded, or that limits events.
const TOO_MANY_REQUESTS: u16 = 429;

/// Creates events until the task is aborted.
pub struct KubernetesEvents {
    access: Access,
    node: String,
    limits: Limits,
    open: OpenEvents,
    turn: Turn,
    /// True if the last request failed. Only the first failure is logged.
    has_failed: bool,
    /// Namespaces that refused the last event, for the same reason.
    refused: HashSet<String>,
}

impl KubernetesEvents {
    /// For the pods of this node. Fails with a [`UsageError`] if no API server is configured.
    pub async fn new(node: &str) -> Result<Self> {
        let access = Access::any().ok_or_else(|| {
            UsageError(
                "kubernetes-events: no Kubernetes API server is known here: run in a pod with a service account, or name a \
                 kubeconfig in KUBECONFIG"
                    .to_owned(),
            )
        })?;
        access.load().await?;
        Ok(Self {
            access,
            node: node.to_owned(),
            limits: Limits::new(Instant::now()),
            open: OpenEvents::default(),
            turn: Turn::default(),
            has_failed: false,
            refused: HashSet::new(),
        })
    }

    /// Runs until the task is aborted.
    pub async fn run(mut self, engine: Arc<Engine>, history: Arc<History>) {
        let mut events = engine.follow(None);
        let mut failing = FailingPods::default();
        let mut counted: Option<Instant> = None;
        let mut pause = INTERVAL;
        loop {
            sleep(mem::replace(&mut pause, INTERVAL)).await;
            if counted.is_none_or(|at| at.elapsed() >= COUNT_AGAIN) {
                counted = Some(Instant::now());
                self.count_nodes().await;
            }
            failing.update(&mut events);
            let mut notices = history.notices(LONG);
            let report = engine.report();
            let now = SystemTime::now();
            let current = notices.iter().map(|(notice, _)| notice).collect::<Vec<_>>();
            let ended = self.open.ended(&current, |pod| history.affects(pod), now);
            notices.retain(|(of, lasts)| {
                *lasts && failing.fails_for_long(&report.figures, &of.pod, now)
            });
            let findings = self
                .open
                .queue(notices.into_iter().map(|of| of.0).collect());
            if ended.is_empty() && !self.is_due(&findings) {
                continue;
            }
            let left = self.turn.left(Instant::now());
            if !left.is_zero() {
                pause = left.min(INTERVAL);
                continue;
            }
            match self.report(&findings, ended).await {
                Ok(()) => self.turn.end(),
                Err(why) => {
                    self.fail(&why);
                    self.turn.retry(Instant::now());
                }
            }
        }
    }

    /// Without the right to list nodes, their number stays unknown.
    async fn count_nodes(&mut self) {
        let count = async { count_nodes(self.access.client_without_retries().await?).await };
        match timeout(PATIENCE, count).await {
            Ok(Ok(count)) => self.turn.nodes = Some(count),
            Ok(Err(why)) => tracing::debug!("cannot count the nodes: {}", describe(&why)),
            Err(_) => tracing::debug!("cannot count the nodes in time"),
        }
    }

    /// True if a pod may have an event now.
    fn is_due(&mut self, findings: &[PodNotice]) -> bool {
        let now = Instant::now();
        findings.iter().any(|finding| {
            let (namespace, name) = names(finding);
            let cause = key(finding);
            self.limits.allow(namespace, name, &cause, now)
        })
    }

    /// Creates the events that are due.
    async fn report(&mut self, findings: &[PodNotice], ended: Vec<Written>) -> Result<()> {
        // A new client for each round, because certificates and address may have changed.
        let client = self.access.client_without_retries().await?;
        self.send(&client, findings).await?;
        self.end(&client, ended).await
    }

    /// Marks events as over. That needs no rate limit, because each was counted when it was written.
    async fn end(&mut self, client: &Client, ended: Vec<Written>) -> Result<()> {
        for event in ended {
            let sent = timeout(PATIENCE, mark_as_over(client, &event)).await;
            // A refusal is final: the event has expired, or its namespace is gone.
            if let Err(why) = sent.context("the API server does not answer in time")?
                && refusal(&why).is_none_or(|code| code >= TOO_MANY_REQUESTS)
            {
                return Err(why);
            }
            let (namespace, name) = names(&event.content);
            self.limits.release(namespace, name, &key(&event.content));
            self.open.remove(&event);
        }
        Ok(())
    }

    /// Ends at the first failure that concerns all events. A namespace that refuses one, such as by its quota, is asked for
    /// its next pod in the next round.
    async fn send(&mut self, client: &Client, findings: &[PodNotice]) -> Result<()> {
        let mut refusing = HashSet::new();
        for finding in findings {
            let (namespace, name) = names(finding);
            let now = Instant::now();
            let cause = key(finding);
            if refusing.contains(namespace) || !self.limits.allow(namespace, name, &cause, now) {
                continue;
            }
            let sent = publish(client, &self.node, finding);
            let sent = timeout(PATIENCE, sent).await;
            let sent = sent.context("the API server does not answer in time")?;
            if let Ok(Some(event)) = &sent {
                self.open
                    .insert(event.clone(), finding.clone(), SystemTime::now());
            }
            if let Err(why) = sent {
                let Some(code) = refusal(&why) else {
                    return Err(why);
                };
                self.limits.postpone(namespace, name, &cause, now);
                if code == TOO_MANY_REQUESTS {
                    return Err(why);
                }
                refusing.insert(namespace);
                if self.refused.insert(namespace.to_owned()) {
                    let why = describe(&why);
                    tracing::warn!(
                        "cannot create a Kubernetes event in namespace {namespace}: {why}"
                    );
                }
                continue;
            }
            self.limits.count(namespace, name, &cause, now);
            self.refused.remove(namespace);
            self.has_failed = false;
        }
        Ok(())
    }

    /// Logs the first failure of several.
    fn fail(&mut self, why: &anyhow::Error) {
        if !mem::replace(&mut self.has_failed, true) {
            tracing::warn!("cannot create Kubernetes events: {}", describe(why));
        }
    }
}

/// The HTTP status with which the server refuses an event, if it may accept others.
fn refusal(why: &anyhow::Error) -> Option<u16> {
    match why.downcast_ref() {
        // Above 500, it or a proxy cannot serve any request.
        Some(kube::Error::Api(status)) if status.code != UNAUTHORIZED && status.code <= 500 => {
            Some(status.code)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
