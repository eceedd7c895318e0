//! A thread that collects facts about the node that may explain failures. It looks at [`suspects`] only while something
//! fails, by a [`schedule`]. Apart from that, it receives [`changes`] from the kernel, and follows the
//! counters of [`paths`], of [`tunnels`], of [`dns_servers`], of CPU limits ([`bursts`]), of [`invalid`] packets and of
//! [`routeless`] pods, and it looks for [`shortages`].

mod bursts;
mod changes;
mod daemons;
mod data_path;
mod degraded_links;
mod dns_servers;
mod failing;
mod host;
mod host_addresses;
pub(super) mod inside;
mod invalid;
mod kept;
mod links;
mod listeners;
mod look;
mod masquerade;
pub(super) mod next_hops;
mod outside;
mod paths;
mod port_range;
mod questions;
mod ranges;
mod routeless;
mod routes;
mod schedule;
mod servers;
mod shortages;
mod suspects;
mod takeovers;
mod transfers;
mod tunnels;
mod waits;

use std::{
    rc::Rc,
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tracer_model::{change::last_of_network, facts::NodeFacts};

use self::{
    bursts::Bursts, changes::Changes, data_path::Detection, dns_servers::DnsServers,
    invalid::Invalid, paths::Paths, routeless::Routeless, suspects::Suspects,
    tunnels::TunnelCounters,
};
pub use self::{look::Looker, questions::Questions, transfers::nodes_with_unfinished_transfers};
use super::{flows::Flows, locks::lock};
use crate::{
    aggregate::Figures,
    bpf::maps::Hints,
    export::{events::Hub, report::NodeReport},
    pods::{Resolver, kubernetes::Directory},
};

/// How long the thread receives changes before it checks for failures.
const PAUSE: Duration = Duration::from_secs(1);
/// How often the suspects are listed again while the same faults last.
const SAME_SUSPECTS: Duration = Duration::from_secs(5);

/// What the thread works with.
pub struct Watcher {
    /// The reports show what fails. The thread exits when their sender is dropped.
    pub reports: watch::Receiver<Arc<NodeReport>>,
    /// Holds the recent events.
    pub hub: Arc<Hub>,
    /// Knows where the processes of a pod are.
    pub resolver: Arc<Mutex<Resolver>>,
    /// Knows the Services that failed calls went to.
    pub directory: Option<Arc<Directory>>,
    /// The maps that show which calls still work.
    pub hints: Arc<Hints>,
    /// The flows, for their losses and round-trip times.
    pub flows: Arc<Mutex<Flows>>,
    /// Requests that wait for new facts.
    pub questions: Arc<Questions>,
    /// Where the facts go.
    pub facts: watch::Sender<Arc<NodeFacts>>,
    /// True if named network namespaces stand for the pods.
    pub has_only_namespaces: bool,
}

impl Watcher {
    /// Starts the thread.
    pub fn start(self) -> Result<()> {
        let changes = Changes::follow(self.directory.clone());
        thread::Builder::new()
            .name("tracer-facts".to_owned())
            .spawn(move || self.run(changes))
            .context("cannot start a thread")?;
        Ok(())
    }

    fn run(self, mut changes: Changes) {
        let mut failing: Option<failing::Failing> = None;
        let (mut paths, mut routeless) = (Paths::default(), Routeless::default());
        let mut data_path = Detection::default();
        let mut daemons = daemons::Daemons::default();
        let mut tunnels = TunnelCounters::default();
        let mut host_addresses = host_addresses::HostAddresses::default();
        let mut dns_servers = DnsServers::default();
        let mut degraded_links = Vec::new();
        let mut invalid = Invalid::default();
        let mut bursts = Bursts::default();
        let mut shortages = shortages::Shortages::default();
        let (mut suspects, mut listed) = (Rc::<Suspects>::default(), (Instant::now(), 0));
        while self.reports.has_changed().is_ok() {
            changes.listen(PAUSE, self.questions.bell());
            let waiting = self.questions.take();
            let report = self.reports.borrow().clone();
            let (now, window) = (Instant::now(), report.agent.window);
            let kinds = failing_kinds(&report);
            // With a short window, the facts would expire between two slow readings.
            if let Some(failing) = &mut failing
                && (!waiting.is_empty() || window < 3 * schedule::LASTING)
            {
                failing.want();
            }
            if self.hub.has_news()
                || failing.as_ref().is_some_and(|failing| failing.is_due(now))
                || kinds != listed.1
                || now >= listed.0 + SAME_SUSPECTS
            {
                (suspects, listed) = (Suspects::of(&report, &self.hub).into(), (now, kinds));
            }
            let counters = report.conntrack.and_then(|table| table.counters);
            invalid.note(counters.map(|conntrack| conntrack.invalid), now, window);
            let invalid_packets = suspects
                .has_broken_connections
                .then(|| invalid.fact())
                .flatten();
            bursts.step(now, window);
            bursts.survey(report.figures.owners.keys(), &self.resolver, now);
            paths.note_retries(&suspects.retried);
            data_path.note_reasons(suspects.cilium_reasons);
            if kinds > 0 || !suspects.is_empty() {
                failing
                    .get_or_insert_default()
                    .look(&self, &report, &suspects, &mut bursts, now);
            } else {
                failing = None;
            }
            data_path.look(now, failing.is_some(), self.has_only_namespaces);
            if !self.has_only_namespaces {
                daemons.look("/proc".as_ref(), now, failing.is_some());
            }
            routeless.step(&self.resolver, now, window);
            changes.step(&self.resolver, &report, failing.is_some());
            tunnels.step();
            shortages.step("/proc".as_ref(), Instant::now(), window);
            if paths.is_due(now) {
                let added = lock(&self.flows).paths();
                paths.note(added, now, window);
                paths.locate();
                degraded_links = self.degraded_links(&report, now);
            }
            let pods = report
                .figures
                .owners
                .iter()
                .map(|(pod, figures)| (pod, &figures.dns));
            let mut facts = NodeFacts {
                prompt_dns_servers: dns_servers.prompt(pods, now, window, |pod, within| {
                    let netns = lock(&self.resolver)
                        .place(pod)
                        .and_then(|place| place.netns);
                    netns.is_none_or(|netns| self.hints.may_have_answered_slowly(netns, within))
                }),
                pods_without_route: routeless.facts(),
                tunnels: tunnels.fact(),
                host_addresses: host_addresses.facts(),
                invalid_packets,
                throttling: bursts.facts(window),
                shortages: shortages.facts(window),
                bad_paths: paths.facts(),
                degraded_links: degraded_links.clone(),
                data_path: data_path.path(),
                daemons: daemons.facts(),
                ..(failing.as_ref()).map_or_else(NodeFacts::default, |state| state.facts(window))
            };
            changes.add_to(&mut facts, window, failing.is_some());
            if let Some(failing) = &mut failing
                && last_of_network(&facts.changes) > last_of_network(&self.facts.borrow().changes)
            {
                failing.want();
            }
            let is_old = failing.as_ref().is_some_and(|failing| failing.is_old(now));
            self.questions.set_old(is_old);
            self.facts.send_if_modified(|current| {
                let is_new = **current != facts;
                if is_new {
                    *current = facts.into();
                }
                is_new
            });
        }
    }

    fn degraded_links(&self, report: &NodeReport, now: Instant) -> Vec<(String, &'static str)> {
        let Some(cluster) = &self.directory else {
            return Vec::new();
        };
        let flows = lock(&self.flows).if_slowed(now);
        degraded_links::of(&flows, &report.names.facts.paths, |peer| {
            cluster
                .node(peer)
                .filter(|node| *node != *report.agent.node)
        })
    }
}

/// How many counters of the node and its pods have failures in the window.
fn failing_kinds(report: &NodeReport) -> usize {
    let all = report
        .figures
        .owners
        .values()
        .chain([&report.figures.total]);
    all.map(Figures::failing_kinds).sum()
}
