//! A thread that collects facts about the node that may explain failures. It looks at [`suspects`] only while something
//! fails, by a [`schedule`]. Apart from that, it receives deleted routes and [`takeovers`] from the kernel, and follows the
//! counters of [`paths`], of [`tunnels`], of [`dns_servers`], of CPU limits ([`bursts`]), of [`invalid`] packets and of
//! [`routeless`] pods.

mod bursts;
mod daemons;
mod data_path;
mod dns_servers;
mod host;
pub(super) mod inside;
mod invalid;
mod kept;
mod links;
mod listeners;
mod masquerade;
mod paths;
mod routeless;
mod routes;
mod schedule;
mod servers;
mod suspects;
mod takeovers;
mod transfers;
mod tunnels;
mod waits;

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tracer_model::{
    facts::{DuplicateAddress, LastConnect, NetworkLoss, NodeFacts, RouteDeletion},
    owner::Owner,
};

pub use self::transfers::nodes_with_unfinished_transfers;
use self::{
    bursts::Bursts,
    data_path::Detection,
    dns_servers::DnsServers,
    host::Host,
    invalid::Invalid,
    kept::stamp_before,
    listeners::Listeners,
    paths::Paths,
    routeless::Routeless,
    routes::Routes,
    schedule::Schedule,
    servers::{Running, Servers},
    suspects::{Suspects, Tally},
    takeovers::Takeovers,
    transfers::Transfers,
    tunnels::TunnelCounters,
};
use super::locks::lock;
use crate::{
    aggregate::route_deletions::RouteDeletions,
    bpf::maps::Hints,
    export::{events::Hub, report::NodeReport},
    host::{
        clock::thread_time,
        duplicate_addresses,
        network_losses::{self, Counters},
        processes::{self, Place},
        route_changes::{self, Changes},
        routing,
    },
    pods::Resolver,
};

/// How long the thread waits for deleted routes before it looks whether something fails.
const PAUSE: Duration = Duration::from_secs(1);

/// What the thread works with.
pub struct Watcher {
    /// The figures that show what fails. The thread ends with their sender.
    pub reports: watch::Receiver<Arc<NodeReport>>,
    /// Where events are.
    pub hub: Arc<Hub>,
    /// Knows where the processes of a pod are.
    pub resolver: Arc<Mutex<Resolver>>,
    /// Show what still works.
    pub hints: Hints,
    /// Where the facts go.
    pub facts: watch::Sender<Arc<NodeFacts>>,
    /// True if named network namespaces stand for the pods.
    pub has_only_namespaces: bool,
}

impl Watcher {
    /// Starts the thread.
    pub fn start(self) -> Result<()> {
        let changes = Changes::follow()
            .inspect_err(|error| tracing::debug!("deleted routes will not be seen: {error:#}"))
            .ok();
        thread::Builder::new()
            .name("tracer-facts".to_owned())
            .spawn(move || self.run(changes))
            .context("cannot start a thread")?;
        Ok(())
    }

    fn run(self, mut changes: Option<Changes>) {
        let mut deletions = RouteDeletions::default();
        let mut failing: Option<Failing> = None;
        let (mut paths, mut routeless) = (Paths::default(), Routeless::default());
        let mut data_path = Detection::default();
        let mut daemons = daemons::Daemons::default();
        let mut tunnels = TunnelCounters::default();
        let mut dns_servers = DnsServers::default();
        let mut takeovers = Takeovers::follow();
        let (mut invalid, mut invalid_packets) = (Invalid::default(), None);
        let mut bursts = Bursts::default();
        let mut looked_at: Option<Instant> = None;
        while self.reports.has_changed().is_ok() {
            follow(&mut changes, &mut deletions);
            if deletions.is_due(Instant::now()) {
                let resolver = lock(&self.resolver);
                deletions.judge(Instant::now(), |address, at| {
                    let lease = resolver.lease(address);
                    let was_there =
                        lease.until.is_none() && lease.noticed.is_none_or(|noticed| noticed <= at);
                    lease
                        .owner
                        .as_ref()
                        .filter(|_| was_there)
                        .map(ToString::to_string)
                });
            }
            let report = self.reports.borrow().clone();
            let (now, window) = (Instant::now(), report.agent.window);
            // Changes of routes wake the thread more often.
            if looked_at.is_none_or(|at| now >= at + PAUSE / 2) {
                looked_at = Some(now);
                let suspects = Suspects::of(&report, &self.hub);
                let counters = report.conntrack.and_then(|of| of.counters);
                invalid.note(counters.map(|of| of.invalid), now, window);
                invalid_packets = suspects
                    .has_broken_connections
                    .then(|| invalid.fact())
                    .flatten();
                bursts.step(now, window);
                bursts.survey(report.figures.owners.keys(), &self.resolver, now);
                paths.note_retries(&suspects.retried);
                takeovers.step(|address| lock(&self.resolver).lease(&address).owner.is_some());
                if fails(&report) || !suspects.is_empty() {
                    failing.get_or_insert_default().look(
                        &self,
                        &report,
                        suspects,
                        &mut bursts,
                        now,
                    );
                } else {
                    failing = None;
                }
                data_path.look(now, failing.is_some(), self.has_only_namespaces);
                if !self.has_only_namespaces {
                    daemons.look("/proc".as_ref(), now, failing.is_some());
                }
                routeless.step(&self.resolver, now, window);
            }
            tunnels.step();
            if paths.is_due(now) {
                paths.note(self.hints.paths(), now, window);
                paths.locate();
            }
            let pods = report.figures.owners.iter().map(|(pod, of)| (pod, &of.dns));
            let facts = NodeFacts {
                prompt_dns_servers: dns_servers.prompt(pods, now, window, |pod, within| {
                    let netns = lock(&self.resolver)
                        .place(pod)
                        .and_then(|place| place.netns);
                    netns.is_none_or(|netns| self.hints.may_have_answered_slowly(netns, within))
                }),
                route_deletions: deletions.reported().map(route_deletion).collect(),
                pods_without_route: routeless.facts(),
                tunnels: tunnels.fact(),
                takeovers: if failing.is_some() {
                    takeovers.facts()
                } else {
                    Vec::new()
                },
                invalid_packets: invalid_packets.clone(),
                throttling: bursts.facts(window),
                bad_paths: paths.facts(),
                data_path: data_path.path(),
                daemons: daemons.facts(),
                ..(failing.as_ref()).map_or_else(NodeFacts::default, |of| of.facts(window))
            };
            self.facts.send_if_modified(|current| {
                let is_new = **current != facts;
                if is_new {
                    *current = facts.into();
                }
                is_new
            });
        }
    }

    /// The processes of the pods with most failures.
    fn processes(&self, pods: &Tally<Arc<Owner>>) -> Vec<Running> {
        let (owners, places): (Vec<Arc<Owner>>, Vec<Place>) = {
            let resolver = lock(&self.resolver);
            let place = |owner: &Arc<Owner>| Some((owner.clone(), resolver.place(owner)?));
            pods.worst()
                .into_iter()
                .filter_map(|(owner, _)| place(owner))
                .unzip()
        };
        let processes = processes::find(&places);
        let places = places.into_iter().zip(processes);
        let of_owner = |(owner, (place, processes))| (owner, place, processes);
        owners.into_iter().zip(places).map(of_owner).collect()
    }
}

/// Waits for deleted routes and takes them over.
fn follow(changes: &mut Option<Changes>, deletions: &mut RouteDeletions) {
    let Some(socket) = changes else {
        thread::sleep(PAUSE);
        return;
    };
    match socket.wait(PAUSE) {
        Ok(found) => {
            let now = Instant::now();
            for change in found {
                deletions.note(change, now, route_changes::name_of);
            }
        }
        Err(error) => {
            tracing::debug!("deleted routes will not be seen any more: {error}");
            *changes = None;
        }
    }
}

/// True if a counter has failures in the window.
fn fails(report: &NodeReport) -> bool {
    let mut all = report
        .figures
        .owners
        .values()
        .chain([&report.figures.total]);
    all.any(|figures| figures.episodes.iter().any(|e| e.recent.failed > 0))
}

/// What was read since something began to fail.
#[derive(Default)]
struct Failing {
    schedule: Schedule,
    /// Those of the last reading.
    suspects: Suspects,
    /// The readings of the window, and the last one before it.
    losses: VecDeque<(Instant, Counters)>,
    duplicates: Vec<DuplicateAddress>,
    last_connects: Vec<LastConnect>,
    servers: Servers,
    listeners: Listeners,
    routes: Routes,
    transfers: Transfers,
    host: Host,
}

impl Failing {
    /// Reads the files if that is due.
    fn look(
        &mut self,
        watcher: &Watcher,
        report: &NodeReport,
        suspects: Suspects,
        bursts: &mut Bursts,
        now: Instant,
    ) {
        let last_connect = |address| {
            Some(LastConnect {
                address,
                time: stamp_before(watcher.hints.last_connect(address)?),
            })
        };
        self.last_connects = suspects
            .idle
            .worst()
            .into_iter()
            .filter_map(|(to, _)| last_connect(*to))
            .collect();
        let has_new = suspects.has_new(&self.suspects);
        if self.schedule.is_due(now, has_new) {
            self.suspects = suspects;
            let began = thread_time();
            self.read(watcher, report, bursts, now);
            self.schedule
                .note(now, thread_time().saturating_sub(began), has_new);
        }
    }

    fn read(&mut self, watcher: &Watcher, report: &NodeReport, bursts: &mut Bursts, now: Instant) {
        let (window, suspects, resolver) = (report.agent.window, &self.suspects, &watcher.resolver);
        let is_old = |at: &Instant| now.duration_since(*at) > window;

        let is_shared = report.agent.shared_kernel.is_some();
        self.losses
            .push_back((now, network_losses::read(is_shared)));
        while self.losses.get(1).is_some_and(|(at, _)| is_old(at)) {
            self.losses.pop_front();
        }

        let mut servers = watcher.processes(&suspects.servers);
        let count = servers.len();
        servers.extend(watcher.processes(&suspects.timing_out));
        bursts.suspect(&servers, now);
        servers.truncate(count);
        self.servers.read(servers, resolver, now, window);
        self.listeners.read(suspects, resolver);
        self.transfers.read(suspects, resolver);
        let needs_devices = !suspects.cut_off.is_empty() || !suspects.filtered.is_empty();
        let devices = needs_devices
            .then(|| routing::devices().ok())
            .flatten()
            .unwrap_or_default();
        self.routes.read(suspects, &devices, &watcher.hints);
        self.host.read(suspects, &devices, resolver);

        self.duplicates.clear();
        for (owner, _) in suspects.failing.worst() {
            let inside = inside::Inside::of(owner, resolver);
            let addresses = inside.and_then(|inside| inside.read(duplicate_addresses::of));
            for address in addresses.unwrap_or_default() {
                self.duplicates.push(DuplicateAddress {
                    namespace: owner.namespace().to_owned(),
                    pod: owner.pod().to_owned(),
                    address: address.to_string(),
                });
            }
        }
    }

    fn facts(&self, window: Duration) -> NodeFacts {
        NodeFacts {
            cpu_waits: self.servers.cpu_waits(),
            stalled_servers: self.servers.stalled(window),
            closed_ports: self.listeners.facts(window),
            broken_routes: self.routes.facts(window),
            stuck_transfers: self.transfers.facts(window),
            last_connects: self.last_connects.clone(),
            network_losses: self.network_losses(),
            duplicate_addresses: self.duplicates.clone(),
            ..self.host.facts(window)
        }
    }

    fn network_losses(&self) -> Vec<NetworkLoss> {
        let (Some((from, before)), Some((to, now))) = (self.losses.front(), self.losses.back())
        else {
            return Vec::new();
        };
        let seconds = to.duration_since(*from).as_secs_f64();
        let grown = network_losses::growth(before, now).into_iter();
        let loss = |((device, counter), grown): ((String, &str), u64)| NetworkLoss {
            device,
            counter: counter.to_owned(),
            grown,
            seconds,
        };
        grown.map(loss).collect()
    }
}

fn route_deletion(of: &crate::aggregate::route_deletions::RouteDeletion) -> RouteDeletion {
    RouteDeletion {
        time: humantime::format_rfc3339_seconds(of.time).to_string(),
        by: of.by.clone(),
        rules: of.rules,
        routes: of.routes,
        default_routes: of.default_routes,
        pods: of.pods.iter().cloned().collect(),
    }
}
