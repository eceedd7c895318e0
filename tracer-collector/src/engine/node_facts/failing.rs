//! The facts that are read while something fails.
//!
//! An expensive reading delays the next one, and network tables can be very large. Servers have their own schedule, because
//! measuring a wait for a CPU takes two readings.

use std::{
    collections::VecDeque,
    rc::Rc,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use tracer_model::{
    facts::{DuplicateAddress, LastConnect, Look, NetworkLoss, NetworkProcess, NodeFacts},
    owner::Owner,
    time::Time,
};

use super::{
    Watcher,
    bursts::Bursts,
    host::Host,
    inside,
    listeners::Listeners,
    outside,
    routes::Routes,
    schedule::Schedule,
    servers::{Running, Servers},
    suspects::{Suspects, Tally},
    transfers::Transfers,
};
use crate::{
    engine::locks::lock,
    export::report::NodeReport,
    host::{
        clock::thread_time,
        duplicate_addresses,
        network_losses::{self, Counters},
        processes::{self, Place},
        routing,
    },
    pods::Resolver,
};

/// The facts that were read since the failures began.
#[derive(Default)]
pub struct Failing {
    last_connects: Vec<LastConnect>,
    servers: Scheduled<Servers>,
    network: Scheduled<Network>,
}

impl Failing {
    /// Asks for fresh facts, because a question waits or the network has changed.
    pub fn want(&mut self) {
        (self.servers.is_wanted, self.network.is_wanted) = (true, true);
    }

    /// True if it is time for a reading, even without a new suspect.
    pub fn is_due(&self, now: Instant) -> bool {
        self.servers.is_due(now, false) || self.network.is_due(now, false)
    }

    /// True if a question would cause a reading.
    pub fn is_old(&self, now: Instant) -> bool {
        [&self.servers.schedule, &self.network.schedule]
            .iter()
            .any(|schedule| schedule.is_due(now, false, true))
    }

    /// Reads the facts that are due.
    pub fn look(
        &mut self,
        watcher: &Watcher,
        report: &NodeReport,
        suspects: &Rc<Suspects>,
        bursts: &mut Bursts,
        now: Instant,
    ) {
        let last_connect = |address| {
            Some(LastConnect {
                address,
                time: Time::ago(watcher.hints.last_connect(address)?),
            })
        };
        self.last_connects = suspects
            .idle
            .worst()
            .into_iter()
            .filter_map(|(to, _)| last_connect(*to))
            .collect();
        self.servers.read_if_due(suspects, now, |servers| {
            let mut running = processes_of(&suspects.servers, &watcher.resolver);
            let count = running.len();
            running.extend(processes_of(&suspects.timing_out, &watcher.resolver));
            bursts.suspect(&running, now);
            running.truncate(count);
            servers.read(running, &watcher.resolver, now, report.agent.window);
        });
        self.network.read_if_due(suspects, now, |network| {
            network.read(watcher, report, suspects, now);
        });
    }

    pub fn facts(&self, window: Duration) -> NodeFacts {
        NodeFacts {
            cpu_waits: self.servers.facts.cpu_waits(),
            stalled_servers: self.servers.facts.stalled(window),
            last_connects: self.last_connects.clone(),
            ..self.network.facts.facts(window)
        }
    }
}

/// Facts that are read together.
#[derive(Default)]
struct Scheduled<T> {
    facts: T,
    schedule: Schedule,
    /// True if a question has come, or the network has changed, since the last reading.
    is_wanted: bool,
    /// The suspects of the last reading.
    suspects: Rc<Suspects>,
}

impl<T> Scheduled<T> {
    fn is_due(&self, now: Instant, has_new_suspect: bool) -> bool {
        self.schedule.is_due(now, has_new_suspect, self.is_wanted)
    }

    fn read_if_due(&mut self, suspects: &Rc<Suspects>, now: Instant, read: impl FnOnce(&mut T)) {
        let has_new = suspects.has_new(&self.suspects);
        if self.is_due(now, has_new) {
            (self.is_wanted, self.suspects) = (false, suspects.clone());
            let began = thread_time();
            read(&mut self.facts);
            self.schedule
                .note(now, thread_time().saturating_sub(began), has_new);
        }
    }
}

/// The processes of the pods with most failures.
fn processes_of(pods: &Tally<Arc<Owner>>, resolver: &Mutex<Resolver>) -> Vec<Running> {
    let (owners, places): (Vec<Arc<Owner>>, Vec<Place>) = {
        let resolver = lock(resolver);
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

/// Facts from the tables of sockets, routes, rules and conntrack, and from the counters of devices.
#[derive(Default)]
struct Network {
    /// The readings of the window, and the last one before it.
    losses: VecDeque<(Instant, Counters)>,
    duplicates: Vec<DuplicateAddress>,
    processes: Vec<NetworkProcess>,
    outside: Vec<Look>,
    listeners: Listeners,
    routes: Routes,
    transfers: Transfers,
    host: Host,
}

impl Network {
    fn read(&mut self, watcher: &Watcher, report: &NodeReport, suspects: &Suspects, now: Instant) {
        let (window, resolver) = (report.agent.window, &watcher.resolver);
        let is_old = |at: &Instant| now.duration_since(*at) > window;

        let is_shared = report.agent.shared_kernel.is_some();
        self.losses
            .push_back((now, network_losses::read(is_shared)));
        while self.losses.get(1).is_some_and(|(at, _)| is_old(at)) {
            self.losses.pop_front();
        }

        self.listeners.read(suspects, resolver);
        self.transfers.read(suspects, resolver);
        let needs_devices = !suspects.ends.is_empty()
            || !suspects.cut_off.is_empty()
            || !suspects.unnamed.is_empty()
            || !suspects.filtered.is_empty();
        let devices = needs_devices
            .then(|| routing::devices().ok())
            .flatten()
            .unwrap_or_default();
        self.routes.read(
            suspects,
            &devices,
            (&*watcher.hints, &watcher.flows),
            watcher.directory.as_deref(),
        );
        self.host.read(suspects, &devices, resolver);
        if let Some(cluster) = &watcher.directory {
            self.outside = outside::servers(suspects, cluster, resolver, &devices);
        }

        self.duplicates.clear();
        self.processes.clear();
        for owner in suspects.pods() {
            let inside = inside::Inside::of(owner, resolver);
            if let Some((pid, netns)) = inside.as_ref().and_then(inside::Inside::process) {
                let pod = owner.to_string();
                self.processes.push(NetworkProcess { pod, pid, netns });
            }
            let inside = inside.filter(|_| suspects.failing.count(owner) > 0);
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
            closed_ports: self.listeners.facts(window),
            broken_routes: self.routes.facts(window),
            stuck_transfers: self.transfers.facts(window),
            looks: self.outside.clone(),
            network_losses: self.network_losses(),
            duplicate_addresses: self.duplicates.clone(),
            network_processes: self.processes.clone(),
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
