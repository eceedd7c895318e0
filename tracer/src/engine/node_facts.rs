//! A thread that collects facts about the node that may explain failures. It reads files only while something fails, by a
//! [`schedule`] and for a limited number of pods. Apart from that, it waits for deleted routes, which the kernel reports.

mod schedule;
mod waits;

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tracer_common::{dns::Cause, tcp::Outcome};

use self::{schedule::Schedule, waits::Waits};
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
/// Most pods that are looked at: those with most failures.
const MOST_PODS: usize = 8;

/// Numbers of failures by pod.
type Failures = HashMap<Arc<Owner>, u64>;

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
                failing.get_or_insert_default().look(&self, &report, now);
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
    fn slow_servers(&self, report: &NodeReport) -> Failures {
        let mut failures = Failures::new();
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
            if let Some(owner) = awaited_pod(&event.details) {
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

/// The pod of this node whose answer came late or not at all. A client's event shows that seconds before the pod's own
/// counters do, because most clients give up before tracer does.
fn awaited_pod(details: &Details) -> Option<&Arc<Owner>> {
    let (owner, gone_since) = match details {
        Details::ConnectFailure(connection) => {
            let has_no_answer = matches!(
                connection.result.known(),
                Some(Outcome::Timeout | Outcome::Silent | Outcome::Unanswered)
            );
            let owner = connection.last_owner.as_ref().filter(|_| has_no_answer)?;
            (owner, &connection.owner_gone_since)
        }
        Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => {
            let has_waited = match lookup.cause.known()? {
                Cause::NoAnswer => true,
                Cause::Server => matches!(details, Details::DnsSlow(_)),
                _ => false,
            };
            let server = lookup.server_pod.as_deref().filter(|_| has_waited)?;
            (&server.last_owner, &server.owner_gone_since)
        }
        _ => return None,
    };
    owner.known().filter(|_| gone_since.is_none())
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

/// Failing pods that have addresses of their own, and the number of their failures.
fn failing_pods(report: &NodeReport) -> Failures {
    let failed = |(owner, figures): (&Arc<Owner>, &Figures)| {
        // The addresses of the host are not those of its services.
        let has_own = matches!(**owner, Owner::Pod { .. } | Owner::NetworkNamespace(_));
        let failed: u64 = figures.episodes.iter().map(|e| e.recent.failed).sum();
        (has_own && failed > 0).then(|| (owner.clone(), failed))
    };
    report.figures.owners.iter().filter_map(failed).collect()
}

/// The pods with most failures.
fn worst(failures: &Failures) -> Vec<Arc<Owner>> {
    let mut failures: Vec<_> = failures.iter().collect();
    failures.sort_by(|(a, of_a), (b, of_b)| of_b.cmp(of_a).then_with(|| a.cmp(b)));
    let worst = failures.into_iter().take(MOST_PODS);
    worst.map(|(owner, _)| owner.clone()).collect()
}

/// Pods in which the cause of failures may be found.
#[derive(Default)]
struct Suspects {
    /// They may wait for a CPU.
    servers: Failures,
    /// They may have a duplicate address.
    failing: Failures,
}

impl Suspects {
    /// True if a pod would be looked at that was no suspect earlier. A change of places among many suspects does not count.
    fn has_new(&self, earlier: &Self) -> bool {
        let has_new = |now, earlier: &Failures| {
            let mut worst = worst(now).into_iter();
            worst.any(|owner| !earlier.contains_key(&owner))
        };
        has_new(&self.servers, &earlier.servers) || has_new(&self.failing, &earlier.failing)
    }
}

/// What was read since something began to fail.
#[derive(Default)]
struct Failing {
    looked_at: Option<Instant>,
    schedule: Schedule,
    /// Those of the last reading.
    suspects: Suspects,
    /// The readings of the window, and the last one before it.
    losses: VecDeque<(Instant, Counters)>,
    servers: HashMap<Arc<Owner>, Server>,
    duplicates: Vec<DuplicateAddress>,
}

/// A pod that may be too slow.
struct Server {
    addresses: Vec<IpAddr>,
    /// The reading at which the current measurement began.
    first: Reading,
    waits: Waits,
}

impl Failing {
    /// Looks for new suspects, which needs no file, and reads the files if that is due.
    fn look(&mut self, watcher: &Watcher, report: &NodeReport, now: Instant) {
        // Changes of routes wake the thread more often.
        if self.looked_at.is_some_and(|at| now < at + PAUSE / 2) {
            return;
        }
        self.looked_at = Some(now);
        let suspects = Suspects {
            servers: watcher.slow_servers(report),
            failing: failing_pods(report),
        };
        let has_new = suspects.has_new(&self.suspects);
        if self.schedule.is_due(now, has_new) {
            self.suspects = suspects;
            self.read(watcher, report, now);
            self.schedule.note(now, now.elapsed(), has_new);
        }
    }

    fn read(&mut self, watcher: &Watcher, report: &NodeReport, now: Instant) {
        let window = report.agent.window;
        let is_old = |at: &Instant| now.duration_since(*at) > window;

        let is_shared = report.agent.shared_kernel.is_some();
        self.losses
            .push_back((now, network_losses::read(is_shared)));
        while self.losses.get(1).is_some_and(|(at, _)| is_old(at)) {
            self.losses.pop_front();
        }

        let servers = watcher.processes(worst(&self.suspects.servers));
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
                        first: reading,
                        waits: Waits::new(now),
                    };
                    self.servers.insert(owner, server);
                    continue;
                };
                if server.waits.note(reading.since(&server.first), now, window) {
                    server.first = reading;
                }
            }
        }

        self.duplicates.clear();
        for (owner, place, processes) in watcher.processes(worst(&self.suspects.failing)) {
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
    }

    fn facts(&self) -> NodeFacts {
        let mut cpu_waits: Vec<CpuWait> = (self.servers.iter())
            .filter_map(|(owner, server)| {
                let (at, wait) = server.waits.longest()?;
                Some(CpuWait {
                    addresses: server.addresses.clone(),
                    ..cpu_wait(owner, at, wait)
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
    fn a_suspect_is_new_once_in_each_role() {
        let pods = |failures: &[u64]| -> Failures {
            let pod = |(n, failed): (usize, &u64)| (Owner::new("shop", &n.to_string()), *failed);
            failures.iter().enumerate().map(pod).collect()
        };
        let suspects = |servers, failing| Suspects {
            servers: pods(servers),
            failing: pods(failing),
        };
        let client = suspects(&[], &[1]);
        assert!(client.has_new(&Suspects::default()));
        assert!(!suspects(&[], &[7]).has_new(&client));
        assert!(suspects(&[1], &[7]).has_new(&client));
        // The last of many gets most failures.
        let many = suspects(&[2, 2, 2, 2, 2, 2, 2, 2, 1], &[]);
        assert!(!suspects(&[2, 2, 2, 2, 2, 2, 2, 2, 3], &[]).has_new(&many));
    }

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
