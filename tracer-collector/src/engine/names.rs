//! A thread that reads the answers to lookups, and finds the names that do not resolve ([`crate::aggregate::searches`]).
//! [`pods`] counts these names, [`services`] looks for the Service that each was meant for, and [`servers`] notes which DNS
//! servers work. [`sampler`] counts all kinds of queries while lookups fail, or have [`slowdowns`]. [`log`] keeps
//! the answers for a user who asks.

mod clients;
mod clock;
mod log;
mod pods;
mod reader;
mod recent;
mod replicas;
mod sampler;
mod servers;
mod services;
mod slowdowns;
mod wildcards;

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tracer_common::dns::{Key, LOST, Reply, SKIPPED};
use tracer_model::{
    event::{Details, Event, KernelName, NoAddress, Unresolved},
    owner::Owner,
    past::Counts,
};

pub use self::log::Log;
use self::{
    clients::Clients,
    clock::{now_ns, time_of},
    pods::Pods,
    sampler::Sampler,
    servers::Servers,
};
use super::{clues::Clues, locks::lock, memory::Memory};
use crate::{
    aggregate::{
        past::{Called, Table, Wait},
        queries::Asker,
        searches::{Decided, DnsName, Miss, Searches},
    },
    bpf::maps::{Answers, Translations},
    export::{
        events::Hub,
        pauses,
        report::{NameReport, NodeReport},
    },
    hooks::answers::Answer,
    host::clock::thread_time,
    pods::{Resolver, kubernetes::Directory},
    settings::{NamePattern, Settings},
};

/// How often the results of searches are decided. After a new kind of failure, the report is updated as often.
const STEP: Duration = Duration::from_millis(250);
/// Replaces [`STEP`] while no search is in progress, and for the report while there is no such news.
const IDLE_STEP: Duration = Duration::from_secs(1);
/// Shortest pause between two readings of the ring.
const PAUSE: Duration = Duration::from_millis(2);
/// A pause is this many times as long as the work before it, so the thread takes at most a fifth of a CPU.
const COST_FACTOR: u32 = 4;
/// Most records that are read without a pause.
const BATCH: usize = 4096;
/// How long the kernel mutes a name that a successful search tried on its way. If the search fails in this time, it is still
/// counted, but the agent does not know that it tried that name.
const MUTED_NS: u64 = 5_000_000_000;
/// Most questions that are muted in one step. A crawler never repeats a question.
const MUTES: u32 = 256;

/// What the thread works with.
pub struct Parts {
    /// The ring buffer of DNS answers.
    pub answers: Answers,
    /// The Services behind the backends that answer.
    pub translations: Option<Translations>,
    /// Shared with the ring's reader.
    pub clues: Arc<Mutex<Clues>>,
    /// The reports list the owners that have counters. The thread exits when their sender is dropped.
    pub reports: watch::Receiver<Arc<NodeReport>>,
    /// Where events go.
    pub hub: Arc<Hub>,
    /// Knows the pods.
    pub resolver: Arc<Mutex<Resolver>>,
    /// Knows the Services.
    pub directory: Option<Arc<Directory>>,
    /// Shared with the engine. `None` if names must not be shown.
    pub log: Option<Arc<Mutex<Log>>>,
    /// Gets the lookups of each name.
    pub past: Arc<Mutex<Table>>,
    /// Where the results go.
    pub report: watch::Sender<Arc<NameReport>>,
}

/// The report before the thread has run: the counts that an earlier agent has left.
pub fn first_report(memory: Option<&Memory>) -> Arc<NameReport> {
    Arc::new(NameReport {
        counts: memory.map_or_default(|saved| saved.names.clone()),
        ..NameReport::default()
    })
}

impl Parts {
    /// Starts the thread.
    pub fn start(mut self, settings: &Settings) -> Result<()> {
        let earlier = self.report.borrow().clone();
        let worker = Worker {
            node: settings.node.as_str().into(),
            redact_names: settings.redact_names,
            ignored: settings.ignored_names.clone(),
            searches: Searches::new(settings.dns_timeout.as_nanos() as u64),
            clients: Clients::new(self.resolver.clone()),
            pods: Pods::new(settings.window, &earlier.counts),
            servers: Servers::new(settings.window),
            sampler: Sampler::new(settings, &mut self.answers.samples),
            lost: self.answers.missed(LOST),
            mutes_left: MUTES,
            started_ns: now_ns(),
            parts: self,
        };
        thread::Builder::new()
            .name("tracer-answers".to_owned())
            .spawn(move || worker.run())
            .context("cannot start a thread")?;
        Ok(())
    }
}

struct Worker {
    parts: Parts,
    node: Arc<str>,
    redact_names: bool,
    ignored: Vec<NamePattern>,
    searches: Searches,
    clients: Clients,
    pods: Pods,
    servers: Servers,
    sampler: Sampler,
    /// Records that did not fit into the ring.
    lost: u64,
    /// Questions that may still be muted in this step.
    mutes_left: u32,
    /// When this worker started. Older records were written while no agent ran, and some of them may be missing.
    started_ns: u64,
}

impl Worker {
    fn run(mut self) {
        let mut stepped = Instant::now();
        let mut is_behind = false;
        let (mut pause_end, mut reported) = (stepped, stepped);
        while self.parts.reports.has_changed().is_ok() {
            let step = if self.searches.is_empty() {
                IDLE_STEP
            } else {
                STEP
            };
            self.parts
                .answers
                .wait(step.saturating_sub(stepped.elapsed()));
            // After the wait, which usually covers the pause and so saves a wakeup.
            thread::sleep(pause_end.saturating_duration_since(Instant::now()));
            let began = thread_time();
            let read_until_ns = self.read();
            self.sampler.read(&mut self.parts.answers.samples);
            // A lost record is newer than those that were in the ring.
            let lost = self.parts.answers.missed(LOST);
            let has_lost = std::mem::replace(&mut self.lost, lost) != lost;
            if has_lost || is_behind {
                self.searches.give_up(None);
            }
            is_behind = has_lost;
            if stepped.elapsed() >= pauses::SHORTEST {
                // Timeouts from the agent's pause are not reported yet. Without them, their searches would count as names
                // that do not exist.
                thread::sleep(IDLE_STEP);
            }
            if stepped.elapsed() >= step {
                stepped = Instant::now();
                self.step(read_until_ns);
                if stepped + STEP / 2 >= reported + IDLE_STEP || self.parts.hub.has_news() {
                    reported = stepped;
                    self.report();
                }
            }
            self.count();
            let worked = thread_time().saturating_sub(began);
            pause_end = Instant::now() + (worked * COST_FACTOR).clamp(PAUSE, IDLE_STEP);
        }
    }

    /// Reads a batch. Returns the time until which all records have been read.
    fn read(&mut self) -> u64 {
        let began_ns = now_ns();
        let mut last_ns = 0;
        let mut record = Vec::new();
        for _ in 0..BATCH {
            if !self
                .parts
                .answers
                .next(|bytes| bytes.clone_into(&mut record))
            {
                return began_ns;
            }
            if let Some(answer) = Answer::decode(&record) {
                last_ns = answer.head.ktime_ns;
                self.add(&answer);
            }
        }
        last_ns
    }

    fn add(&mut self, answer: &Answer) {
        if matches!(answer.reply, Reply::Stray | Reply::Served) {
            return lock(&self.parts.clues).note(answer);
        }
        if answer.head.ktime_ns < self.started_ns {
            return;
        }
        let answer = &Answer {
            called: self.called(answer.head.key, answer.source()),
            ..*answer
        };
        let client = self.clients.of(answer);
        if answer.reply == Reply::Gap {
            client.gap_ns = answer.head.ktime_ns;
            return self.searches.give_up(Some(answer.head.key));
        }
        let Some(name) = DnsName::new(answer.name) else {
            return;
        };
        client.answers += 1 + answer.head.muted;
        client.detours += answer.head.muted;
        self.servers.note_answer(answer, &name, client);
        client.captures.note(answer, &name, client.conf.as_deref());
        self.searches.add(answer, &name, client.conf.as_ref());
        if let Some(log) = &self.parts.log {
            lock(log).add(answer, &name, &mut self.clients);
        }
        if answer.reply == Reply::Address {
            let answered = Counts {
                answered: 1,
                ..Counts::default()
            };
            self.add_to_past(answer.head.key, &name, answered);
        }
    }

    fn add_to_past(&mut self, client: Key, name: &DnsName, lookups: Counts) {
        let (pod, name) = (self.clients.owner(client), Called::Name(name.to_string()));
        lock(&self.parts.past).book(&pod, name, (lookups, 0.0), SystemTime::now());
    }

    /// The address that a client asked, if a socket-level load balancer has sent its query to this backend.
    fn called(&self, client: Key, backend: SocketAddr) -> Option<SocketAddr> {
        let translations = self.parts.translations.as_ref()?;
        Some(translations.called(client.net_cookie, backend)?.0)
    }

    /// Counts the results of the searches.
    fn count(&mut self) {
        for (key, decided) in self.searches.take() {
            match decided {
                Decided::Detour(queries) => self.clients.add_detour(key, queries),
                Decided::Passed(tag) if self.mutes_left > 0 => {
                    self.mutes_left -= 1;
                    self.parts.answers.mute(tag, now_ns() + MUTED_NS);
                }
                Decided::Passed(_) => {}
                Decided::Incomplete => self.clients.note_gap(key, now_ns()),
                Decided::Found(name, server, at_ns) => {
                    self.pods
                        .found(&self.clients.owner(key), &name.masked(), server, at_ns);
                }
                Decided::Miss(miss) if self.is_ignored(&miss.name) => {}
                Decided::Miss(mut miss) => {
                    // Its labels go into suggestions, and into questions to the API server.
                    miss.name = miss.name.masked();
                    if miss.answer != NoAddress::Nxdomain {
                        self.sampler.note_failure(now_ns());
                    }
                    // A name without a dot is not forwarded.
                    if miss.name.count() > 1 || miss.answer != NoAddress::Nxdomain {
                        self.servers.note_miss(miss.server, now_ns());
                    }
                    self.add_to_past(key, &miss.name, Counts::failed(miss.lookups));
                    let owner = self.clients.owner(key);
                    let report = self.parts.reports.borrow().clone();
                    if self.pods.add(&owner, &miss, &report) {
                        self.publish(owner, &miss);
                    }
                }
            }
        }
    }

    fn is_ignored(&self, name: &DnsName) -> bool {
        !self.ignored.is_empty() && {
            let name = name.to_string();
            self.ignored.iter().any(|pattern| pattern.matches(&name))
        }
    }

    fn publish(&self, pod: Arc<Owner>, miss: &Miss) {
        let mut details = Details::DnsUnresolved(Unresolved {
            qname: miss.name.question().into(),
            answer: Some(miss.answer),
            server: miss.server.into(),
            lookups: Some(miss.lookups),
        });
        if self.redact_names {
            details.redact();
        }
        let (head, pid) = (&miss.head, std::num::NonZeroU32::new(miss.head.pid));
        let event = Event {
            time: time_of(head.ktime_ns).into(),
            node: self.node.clone(),
            pod,
            netns: head.netns,
            comm: pid.map(|_| KernelName(zerocopy::transmute!(head.comm)).into()),
            pid,
            peer: None,
            omitted: 0,
            pod_replaced: false,
            details,
        };
        let age = Duration::from_nanos(now_ns().saturating_sub(head.ktime_ns));
        let now = Instant::now();
        self.parts
            .hub
            .publish(now.checked_sub(age).unwrap_or(now), event);
    }

    fn step(&mut self, read_until_ns: u64) {
        self.mutes_left = MUTES;
        let failed: Vec<_> = std::mem::take(&mut lock(&self.parts.clues).failed);
        let now_ns = now_ns();
        for mut lookup in failed {
            lookup.server = self
                .called(lookup.key, lookup.server)
                .unwrap_or(lookup.server);
            let name = lookup
                .name
                .as_ref()
                .and_then(|name| DnsName::new(name.wire()));
            let tried = lookup
                .name
                .as_ref()
                .filter(|_| lookup.is_unanswered || lookup.is_malformed);
            if let Some(tried) = tried.and_then(|tried| DnsName::of_broken(tried.wire())) {
                self.searches.cancel(lookup.key, &tried);
            }
            if let Some(log) = &self.parts.log {
                let (key, netns, pid) = (lookup.key, lookup.netns, lookup.pid);
                lock(log).note(Asker { key, netns, pid }, now_ns, &mut self.clients);
            }
            self.servers.note_failure(&lookup, name.as_ref(), now_ns);
        }
        self.searches.expire(read_until_ns);
        self.count();
    }

    fn report(&mut self) {
        let now_ns = now_ns();
        let report = self.parts.reports.borrow().clone();
        let directory = self.parts.directory.as_deref();
        self.clients.hand_over(now_ns, |owner, client| {
            self.pods.take_from(owner, client, now_ns);
        });
        self.pods.forget_replaced(&lock(&self.parts.resolver));
        if let Some(log) = &self.parts.log {
            lock(log).step(now_ns, &mut self.clients, |owner| {
                report.figures.owners.contains_key(owner)
            });
        }
        self.servers.step(&mut self.clients, directory, now_ns);
        let mut names = self
            .pods
            .report(&report, &mut self.servers, directory, now_ns);
        self.servers.add_facts(&mut names.facts, now_ns);
        // Servers may disagree about a name that has resolved again.
        let mut missing = names.facts.missing.iter();
        if missing.any(|missing_name| missing_name.recoveries > 0 && missing_name.failed > 0) {
            self.sampler.note_failure(now_ns);
        }
        let samples = &mut self.parts.answers.samples;
        (names.facts.queries, names.facts.paths) =
            self.sampler.step(samples, &report, &mut self.clients);
        names.skipped = self.parts.answers.missed(SKIPPED) + self.lost;
        for name in &mut names.facts.missing {
            name.replicas = self.sampler.replicas(name);
            let past = lock(&self.parts.past);
            let row = (&*name.pod, past.name(&name.pod, &name.qname));
            name.past = past.of(row, true, Wait::default(), SystemTime::now());
        }
        if self.redact_names {
            names.facts.redact();
        }
        self.parts.report.send_replace(names.into());
    }
}
