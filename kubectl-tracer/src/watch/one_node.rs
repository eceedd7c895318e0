//! Feeds the view of one node with its snapshots and its events. Both connect again after a failure.

use std::{convert::Infallible, time::Duration};

use tokio::{
    sync::mpsc::Sender,
    time::{Instant, sleep, sleep_until, timeout},
};
use tracer_model::{nodes::NoAnswer, snapshot::Snapshot, watch::Request};
use tracer_top::live::Update;

use super::link::{Link, late};
use crate::{
    agents::Agents,
    api::{Api, exec::PodName},
    args::Args,
    ask::{NODE_TIMEOUT, requests::Failure},
};

/// Most bytes of a snapshot.
const MAX_SNAPSHOT: usize = 64 << 20;
/// Most bytes of an event.
pub const MAX_EVENT: usize = 1 << 20;
/// Time between two attempts to connect.
const RETRY: Duration = Duration::from_secs(2);

/// See the module.
pub struct OneNode<'a> {
    pub api: &'a Api,
    pub args: &'a Args,
    pub node: &'a str,
    pub interval: Duration,
}

impl OneNode<'_> {
    fn patience(&self) -> Duration {
        self.args.duration("--node-timeout").unwrap_or(NODE_TIMEOUT)
    }

    /// Starts `tracer watch`, and returns its first snapshot.
    pub async fn connect(&self, pod: &PodName) -> Result<(Link, Snapshot), Failure> {
        let mut link = Link::watch(self.api, pod, self.patience()).await?;
        let snapshot = self.snapshot(&mut link).await?;
        Ok((link, snapshot))
    }

    /// Sends updates until it is cancelled.
    pub async fn run(&self, first: (Link, Snapshot), view: &Sender<Update>) -> Infallible {
        let figures = async {
            let (mut first, mut last) = (Some(first), None);
            loop {
                let Err(failure) = self.figures(first.take(), &mut last, view).await;
                send(view, Update::Silent(self.why(failure))).await;
                sleep(RETRY).await;
            }
        };
        let events = async {
            loop {
                let Err(failure) = self.events(view).await;
                send(view, Update::EventsSilent(self.why(failure))).await;
                sleep(RETRY).await;
            }
        };
        tokio::select! {
            never = figures => never,
            never = events => never,
        }
    }

    fn why(&self, failure: Failure) -> String {
        format!("no answer from {}: {}", self.node, failure.reason())
    }

    /// The agent's pod, which gets another name in an upgrade.
    async fn pod(&self) -> Result<PodName, Failure> {
        let mut agents = Agents::new(self.api, self.args);
        let found = agents.find(&[self.node.to_owned()]).await;
        found.map_err(|error| Failure::Passing(NoAnswer::Failed(format!("{error:#}"))))?;
        match agents.on(self.node) {
            Some(agent) if agent.is_running => Ok(agent.pod.clone()),
            Some(_) => Err(Failure::Passing(NoAnswer::AgentNotRunning)),
            None => Err(Failure::Passing(NoAnswer::NoAgent)),
        }
    }

    async fn snapshot(&self, link: &mut Link) -> Result<Snapshot, Failure> {
        link.send(&Request::Snapshot).await;
        let json = timeout(self.patience(), link.line(MAX_SNAPSHOT)).await;
        let json = json.map_err(|_| late(self.patience()))??;
        serde_json::from_str(&json).map_err(|_| Failure::Final(NoAnswer::Malformed))
    }

    /// `last`: when the previous snapshot arrived.
    async fn figures(
        &self,
        first: Option<(Link, Snapshot)>,
        last: &mut Option<Instant>,
        view: &Sender<Update>,
    ) -> Result<Infallible, Failure> {
        let (mut link, mut snapshot) = match first {
            Some(first) => first,
            None => self.connect(&self.pod().await?).await?,
        };
        loop {
            let now = Instant::now();
            let passed = last.replace(now).map_or(Duration::ZERO, |last| now - last);
            send(view, Update::Figures(Box::new(snapshot), passed)).await;
            link.idle(sleep_until(now + self.interval)).await?;
            snapshot = self.snapshot(&mut link).await?;
        }
    }

    async fn events(&self, view: &Sender<Update>) -> Result<Infallible, Failure> {
        let arguments =
            ["events", "--since=1h", "--output=json", "--end-with-stdin"].map(str::to_owned);
        let mut link =
            Link::open(self.api, &self.pod().await?, &arguments, self.patience()).await?;
        send(view, Update::StreamBegins).await;
        loop {
            if let Some(update) = Update::of_line(link.line(MAX_EVENT).await?) {
                send(view, update).await;
            }
        }
    }
}

async fn send(view: &Sender<Update>, update: Update) {
    // If the view has ended, its owner cancels this.
    let _ = view.send(update).await;
}
