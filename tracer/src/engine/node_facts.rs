//! A thread that collects facts about the node that may explain failures. It reads files only while something fails, every
//! ten seconds and for a limited number of pods. Apart from that, it waits for deleted routes, which the kernel reports.

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tracer_common::tcp::Outcome;

use super::locks::lock;
use crate::{
    aggregate::{Figures, route_deletions::RouteDeletions},
    event::{Details, Signal},
    export::{
        events::Hub,
        node_facts::{CpuWait, DuplicateAddress, NetworkLoss, NodeFacts, RouteDeletion},
        report::NodeReport,
    },
    kernel::{
        cgroup::MountedCgroups,
        cpu_wait::{MeasuredWait, Reading},
        duplicate_addresses,
        network_losses::{self, Counters},
        processes::{self, Place},
        route_changes::{self, Changes},
    },
    pods::{Owner, Resolver},
};

/// How long the thread waits for deleted routes before it looks whether something fails.
const PAUSE: Duration = Duration::from_secs(1);
/// How often files are read while something fails.
const INTERVAL: Duration = Duration::from_secs(10);
/// Most pods that are looked at: those with most failures.
const MOST_PODS: usize = 8;

/// What the thread works with.
pub struct Watcher {
    /// The figures that show what fails. The thread ends with their sender.
    pub reports: watch::Receiver<Arc<NodeReport>>,
    /// Where events are.
    pub hub: Arc<Hub>,
    /// Knows where the processes of a pod are.
    pub resolver: Arc<Mutex<Resolver>>,
    /// Where the facts go.
    pub facts: watch::Sender<Arc<NodeFacts>>,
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
        let mut without_answer = Growth::default();
        while self.reports.has_changed().is_ok() {
            follow(&mut changes, &mut deletions);
            if deletions.is_due(Instant::now()) {
                let resolver = lock(&self.resolver);
                deletions.judge(Instant::now(), |address, at| {
                    let lease = resolver.lease(address);
                    let has_owner = lease.owner.is_some() && lease.until.is_none();
                    has_owner && lease.noticed.is_none_or(|noticed| noticed <= at)
                });
            }
            let report = self.reports.borrow().clone();
            let counts = &report.figures.total.tcp;
            let now = Instant::now();
            let goes_unanswered = without_answer
                .note(counts.unanswered + counts.silent, now)
                .is_some_and(|at| now.duration_since(at) <= report.agent.window);
            if fails(&report) || goes_unanswered {
                let failing = failing.get_or_insert_default();
                if failing.read_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
                    failing.read(&self, &report);
                }
            } else {
                failing = None;
            }
            let facts = NodeFacts {
                route_deletions: deletions.reported().map(route_deletion).collect(),
                ..failing
                    .as_ref()
                    .map_or_else(NodeFacts::default, Failing::facts)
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

    /// Pods of this node that may be too slow, and the number of failures that show it: they leave requests unanswered or
    /// lose datagrams.
    fn slow_servers(&self, report: &NodeReport) -> HashMap<Arc<Owner>, u64> {
        let mut failures: HashMap<Arc<Owner>, u64> = HashMap::new();
        for (owner, figures) in &report.figures.owners {
            let episodes = figures.episodes.iter();
            let own =
                episodes.filter(|e| matches!(e.kind.signal(), Signal::Served | Signal::Receive));
            let failed: u64 = own.map(|e| e.recent.failed).sum();
            if failed > 0 {
                *failures.entry(owner.clone()).or_default() += failed;
            }
        }
        self.hub.look_back(report.agent.window, |event| {
            let Details::ConnectFailure(connection) = &event.details else {
                return;
            };
            let has_no_answer = matches!(
                connection.result.known(),
                Some(Outcome::Timeout | Outcome::Silent | Outcome::Unanswered)
            );
            if has_no_answer
                && connection.owner_gone_since.is_none()
                && let Some(owner) = connection.last_owner.as_ref().and_then(|of| of.known())
            {
                *failures.entry(owner.clone()).or_default() += 1;
            }
        });
        failures
    }

    /// The processes of these pods.
    fn processes(&self, owners: Vec<Arc<Owner>>) -> Vec<(Arc<Owner>, Place, Vec<u32>)> {
        let (owners, places): (Vec<Arc<Owner>>, Vec<Place>) = {
            let resolver = lock(&self.resolver);
            let place = |owner: Arc<Owner>| resolver.place(&owner).map(|place| (owner, place));
            owners.into_iter().filter_map(place).unzip()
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

/// Remembers when a counter has grown last. Established connections without an answer belong to no episode.
#[derive(Default)]
struct Growth {
    count: Option<u64>,
    last: Option<Instant>,
}

impl Growth {
    /// When it has grown last. Its first value shows nothing: it may be that of an earlier agent.
    fn note(&mut self, count: u64, now: Instant) -> Option<Instant> {
        if self
            .count
            .replace(count)
            .is_some_and(|before| count > before)
        {
            self.last = Some(now);
        }
        self.last
    }
}

/// True if something has failed in the window.
fn fails(report: &NodeReport) -> bool {
    let figures = &report.figures;
    has_failed(&figures.total) || figures.owners.values().any(has_failed)
}

fn has_failed(figures: &Figures) -> bool {
    figures.episodes.iter().any(|e| e.recent.failed > 0)
}

/// The pods with most failures.
fn worst(failures: HashMap<Arc<Owner>, u64>) -> Vec<Arc<Owner>> {
    let mut failures: Vec<_> = failures.into_iter().collect();
    failures.sort_by(|(a, of_a), (b, of_b)| of_b.cmp(of_a).then_with(|| a.cmp(b)));
    failures.truncate(MOST_PODS);
    failures.into_iter().map(|(owner, _)| owner).collect()
}

/// What was read since something began to fail.
#[derive(Default)]
struct Failing {
    read_at: Option<Instant>,
    /// The readings of the window, and the last one before it.
    losses: VecDeque<(Instant, Counters)>,
    servers: HashMap<Arc<Owner>, Server>,
    duplicates: Vec<DuplicateAddress>,
}

/// A pod that may be too slow.
struct Server {
    addresses: Vec<IpAddr>,
    last: Reading,
    /// The waits of the window.
    waits: VecDeque<(Instant, SystemTime, MeasuredWait)>,
}

impl Failing {
    fn read(&mut self, watcher: &Watcher, report: &NodeReport) {
        let now = Instant::now();
        let window = report.agent.window;
        let is_old = |at: &Instant| now.duration_since(*at) > window;

        let is_shared = report.agent.shared_kernel.is_some();
        self.losses
            .push_back((now, network_losses::read(is_shared)));
        while self.losses.get(1).is_some_and(|(at, _)| is_old(at)) {
            self.losses.pop_front();
        }

        let servers = watcher.processes(worst(watcher.slow_servers(report)));
        self.servers
            .retain(|owner, _| servers.iter().any(|(of, ..)| of == owner));
        if !servers.is_empty() {
            // Without cgroups, no limit is known.
            let mounted = MountedCgroups::find().unwrap_or_default();
            for (owner, place, processes) in servers {
                let reading = Reading::of(&place, &processes, &mounted);
                let Some(server) = self.servers.get_mut(&owner) else {
                    let server = Server {
                        addresses: lock(&watcher.resolver).addresses_of(&owner),
                        last: reading,
                        waits: VecDeque::new(),
                    };
                    self.servers.insert(owner, server);
                    continue;
                };
                if let Some(wait) = reading.since(&server.last) {
                    server.waits.push_back((now, SystemTime::now(), wait));
                }
                server.last = reading;
                while server.waits.front().is_some_and(|(at, ..)| is_old(at)) {
                    server.waits.pop_front();
                }
            }
        }

        let failed = |(owner, figures): (&Arc<Owner>, &Figures)| {
            // The addresses of the host are not those of its services.
            let has_own = matches!(**owner, Owner::Pod { .. } | Owner::NetworkNamespace(_));
            let failed: u64 = figures.episodes.iter().map(|e| e.recent.failed).sum();
            (has_own && failed > 0).then(|| (owner.clone(), failed))
        };
        let failing = report.figures.owners.iter().filter_map(failed).collect();
        self.duplicates.clear();
        for (owner, place, processes) in watcher.processes(worst(failing)) {
            // All processes of a pod have the same addresses. Without a network namespace of its own, these are the host's.
            let process = processes.first().filter(|_| place.netns.is_some());
            let addresses = process.map(|pid| duplicate_addresses::of(*pid));
            for address in addresses.unwrap_or_default() {
                self.duplicates.push(DuplicateAddress {
                    namespace: owner.namespace().to_owned(),
                    pod: owner.pod().to_owned(),
                    address: address.to_string(),
                });
            }
        }
        self.read_at = Some(Instant::now());
    }

    fn facts(&self) -> NodeFacts {
        let mut cpu_waits: Vec<CpuWait> = (self.servers.iter())
            .filter_map(|(owner, server)| {
                let longest = |a: &&(_, _, MeasuredWait), b: &&(_, _, MeasuredWait)| {
                    a.2.share.total_cmp(&b.2.share)
                };
                let (_, at, wait) = server.waits.iter().max_by(longest)?;
                Some(CpuWait {
                    addresses: server.addresses.clone(),
                    ..cpu_wait(owner, *at, wait)
                })
            })
            .collect();
        cpu_waits.sort_by(|a, b| (&a.namespace, &a.pod).cmp(&(&b.namespace, &b.pod)));
        NodeFacts {
            cpu_waits,
            network_losses: self.network_losses(),
            route_deletions: Vec::new(),
            conntrack_full_at: None,
            duplicate_addresses: self.duplicates.clone(),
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

fn cpu_wait(owner: &Owner, at: SystemTime, wait: &MeasuredWait) -> CpuWait {
    CpuWait {
        namespace: owner.namespace().to_owned(),
        pod: owner.pod().to_owned(),
        addresses: Vec::new(),
        time: humantime::format_rfc3339_seconds(at).to_string(),
        seconds: wait.span.as_secs_f64(),
        share: wait.share,
        periods: wait.periods.map(|periods| periods.all),
        throttled_periods: wait.periods.map(|periods| periods.throttled),
    }
}

fn route_deletion(of: &crate::aggregate::route_deletions::RouteDeletion) -> RouteDeletion {
    RouteDeletion {
        time: humantime::format_rfc3339_seconds(of.time).to_string(),
        by: of.by.clone(),
        rules: of.rules,
        routes: of.routes,
        default_routes: of.default_routes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_growth_counts() {
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        let mut growth = Growth::default();
        assert_eq!(growth.note(7, now), None);
        assert_eq!(growth.note(7, now), None);
        assert_eq!(growth.note(8, now), Some(now));
        assert_eq!(growth.note(8, later), Some(now));
        assert_eq!(growth.note(9, later), Some(later));
    }
}
