//! Reads the ring, attributes each record to a pod and publishes it as an event. For a known pod this allocates no memory
//! (`tracer-collector/tests/allocations.rs`), unless the event gets names of the other end.

use std::{
    collections::VecDeque,
    num::NonZeroU32,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracer_model::{
    event::{Details, Event},
    facts::NodeFacts,
    owner::Owner,
};

use super::{
    clues::Clues,
    follow_ups::{self, FollowUps, Held},
    last_owner,
    locks::lock,
    pace::Pace,
    peer_names::{PeerNames, Publisher},
    port_holders::PortHolders,
    translated,
};
use crate::{
    bpf::{
        maps::{Ring, Translations},
        reasons::Reasons,
    },
    export::{events::Hub, time_of_day::before},
    hooks::{self, Record},
    host::clock::monotonic,
    pods::{Ask, NetworkNamespace, Resolver, When, kubernetes::Directory},
    settings::Settings,
    sys,
};

/// How long an event may wait for the names of its pod and of the other end. Shorter than the counters' wait, because events
/// should arrive quickly.
const HOLD: Duration = Duration::from_secs(2);
/// How often the pods of waiting events are looked up again.
const RETRY: Duration = Duration::from_millis(100);
/// How many events may wait. After that, the oldest is published without a name.
const MAX_WAITING: usize = 10_000;
/// How old the pods' addresses may be. They are not refreshed more often, because a refresh enters every network namespace.
const ADDRESSES_AGE: Duration = Duration::from_millis(200);
/// Records read before other tasks of the runtime get a turn.
const BATCH: usize = 256;

/// Turns records into events.
pub struct Reader {
    node: Arc<str>,
    redact_names: bool,
    reasons: Arc<Reasons>,
    resolver: Arc<Mutex<Resolver>>,
    publisher: Publisher,
    waiting: VecDeque<(Instant, Record)>,
    /// The failures that wait for a follow-up, each with its pod if that was known at once.
    follow_ups: FollowUps<Option<Arc<Owner>>>,
    port_holders: PortHolders,
    peer_names: Option<PeerNames>,
    clues: Arc<Mutex<Clues>>,
    translations: Option<Translations>,
    pace: Pace,
    /// When the kernel saw the last failure that was read.
    read_until_ns: u64,
}

/// The reader's task: reads the ring until `stop` is cancelled, then what is still in it.
pub fn run(
    mut reader: Reader,
    ring: Ring,
    undecodable: Arc<AtomicU64>,
    stop: CancellationToken,
) -> Result<impl Future<Output = ()>> {
    let mut ring = sys::async_ring(ring).context("cannot wait for the eBPF ring")?;
    Ok(async move {
        let mut retried = Instant::now();
        loop {
            let due = (!reader.waiting.is_empty())
                .then_some(retried)
                .or(reader.follow_ups.next_due());
            let retry =
                tokio::time::sleep_until(due.unwrap_or(retried).max(retried + RETRY).into());
            tokio::select! {
                () = stop.cancelled() => break,
                () = retry, if due.is_some() => {
                    // A failure's follow-up may be in the ring already.
                    let now = Instant::now();
                    let is_empty = drain(ring.get_mut(), &mut reader, &undecodable);
                    reader.release(Some(if is_empty { now } else { moment(reader.read_until_ns) }));
                    reader.retry();
                    retried = Instant::now();
                }
                ready = ring.readable_mut() => {
                    let Ok(mut ready) = ready else { break };
                    if drain(ready.get_inner_mut(), &mut reader, &undecodable) {
                        // Edge-triggered: only an empty ring may be waited for.
                        ready.clear_ready();
                        if let Some(pause) = reader.pace.pause(Instant::now()) {
                            tokio::time::sleep(pause).await;
                            continue;
                        }
                    }
                    tokio::task::yield_now().await;
                }
            }
        }
        // Events that are still in the ring are published before the end.
        while !drain(ring.get_mut(), &mut reader, &undecodable) {}
        reader.flush();
    })
}

/// Reads a batch. True if the ring is empty.
fn drain(ring: &mut Ring, reader: &mut Reader, undecodable: &AtomicU64) -> bool {
    for _ in 0..BATCH {
        let Some(record) = ring.next() else {
            return true;
        };
        if let Err(error) = reader.read(&record)
            && undecodable.fetch_add(1, Ordering::Relaxed) == 0
        {
            tracing::error!("cannot decode: {error:#}");
        }
    }
    false
}

impl Reader {
    /// Takes the node's name and the other options from `settings`.
    pub fn new(
        settings: &Settings,
        reasons: Arc<Reasons>,
        resolver: Arc<Mutex<Resolver>>,
        hub: Arc<Hub>,
    ) -> Self {
        let publisher = Publisher::new(hub);
        Self {
            node: settings.node.as_str().into(),
            redact_names: settings.redact_names,
            reasons,
            port_holders: PortHolders::new(resolver.clone(), publisher.clone()),
            resolver,
            publisher,
            waiting: VecDeque::new(),
            follow_ups: FollowUps::default(),
            peer_names: None,
            clues: Arc::default(),
            translations: None,
            pace: Pace::new(settings.event_rate),
            read_until_ns: 0,
        }
    }

    /// The clues that the reader shares with the `names` thread.
    pub(super) fn clues(&self) -> Arc<Mutex<Clues>> {
        self.clues.clone()
    }

    /// From now on, events get the Service that was translated at the socket.
    pub(super) fn use_translations(&mut self, translations: Option<Translations>) {
        self.translations = translations;
    }

    /// From now on, events get the names of the other end. The directory knows the names on other nodes.
    pub fn name_peers(
        &mut self,
        hub: Arc<Hub>,
        directory: Option<Arc<Directory>>,
        facts: watch::Receiver<Arc<NodeFacts>>,
    ) -> Result<()> {
        let (node, resolver) = (self.node.clone(), self.resolver.clone());
        let (names, publisher) =
            PeerNames::start(node, hub, resolver, directory, facts, self.pace)?;
        self.port_holders = PortHolders::new(self.resolver.clone(), publisher.clone());
        self.publisher = publisher;
        self.peer_names = Some(names);
        Ok(())
    }

    /// Decodes a record of the ring. Publishes it, or keeps it until its pod's name and its follow-up are known.
    pub fn read(&mut self, record: &[u8]) -> Result<()> {
        self.pace.count();
        if let Some(follow_up) = hooks::follow_up(record) {
            let mut held = std::mem::take(&mut self.follow_ups);
            held.add(&follow_up, |complete| self.take(complete));
            self.follow_ups = held;
            return Ok(());
        }
        let mut record = hooks::decode(record, &self.reasons)?;
        self.read_until_ns = record.ktime_ns;
        if matches!(record.details, Details::DnsFailure(_)) {
            lock(&self.clues).exchange(&mut record);
        }
        // Here, before the record becomes an event.
        if self.redact_names {
            record.details.redact();
        }
        let owner = self.owner(&record);
        if !follow_ups::may_follow(&record) {
            self.take((Instant::now(), record, owner));
        } else if let Some(oldest) = self.follow_ups.hold(record, owner) {
            self.take(oldest);
        }
        Ok(())
    }

    /// Passes on the held failures that have got no follow-up by `now`. If `now` is `None`, passes on all of them.
    fn release(&mut self, now: Option<Instant>) {
        while let Some(due) = self.follow_ups.due(now) {
            self.take(due);
        }
    }

    fn take(&mut self, (since, record, owner): Held<Option<Arc<Owner>>>) {
        // For a long poll, `since` may be in the future.
        let since = since.min(Instant::now());
        if let Some(owner) = owner {
            self.publish(owner, record, since);
            return;
        }
        if self.waiting.len() == MAX_WAITING
            && let Some((since, oldest)) = self.waiting.pop_front()
        {
            self.publish(Owner::unknown(), oldest, since);
        }
        self.waiting.push_back((since, record));
    }

    fn owner(&self, record: &Record) -> Option<Arc<Owner>> {
        let mut resolver = lock(&self.resolver);
        if record.identity.source.is_some()
            && resolver
                .age_of_addresses()
                .is_none_or(|age| age > ADDRESSES_AGE)
            && !(self.pace.is_flood() && resolver.is_from_owner(&record.identity))
        {
            // The address may have another owner by now.
            resolver.refresh(Ask::Addresses);
        }
        let when = When::at(moment(record.ktime_ns));
        resolver.resolve(&record.identity, when).or_else(|| {
            // A new pod: the sources may know it by now.
            resolver.refresh(Ask::Unknown);
            resolver.resolve(&record.identity, when)
        })
    }

    /// Looks up the pods of waiting events again, in their order.
    fn retry(&mut self) {
        for _ in 0..self.waiting.len() {
            let Some((since, record)) = self.waiting.pop_front() else {
                break;
            };
            match self.owner(&record) {
                Some(owner) => self.publish(owner, record, since),
                None if since.elapsed() >= HOLD => self.publish(Owner::unknown(), record, since),
                None => self.waiting.push_back((since, record)),
            }
        }
    }

    fn flush(&mut self) {
        self.release(None);
        while let Some((since, record)) = self.waiting.pop_front() {
            let owner = self.owner(&record).unwrap_or_else(Owner::unknown);
            self.publish(owner, record, since);
        }
        self.port_holders.finish();
        if let Some(names) = self.peer_names.take() {
            names.finish();
        }
    }

    /// Publishes an event that arrived at `since`.
    fn publish(&mut self, owner: Arc<Owner>, mut record: Record, since: Instant) {
        let age = age(record.ktime_ns);
        if let Some(translations) = &self.translations {
            translated::add(&mut record, translations);
        }
        last_owner::add(&mut record.details, age, &self.resolver);
        self.name_place(record.dropped_in, &mut record.details);
        let pid = NonZeroU32::new(record.pid);
        let event = Event {
            time: before(SystemTime::now(), age).into(),
            node: self.node.clone(),
            pod: owner,
            netns: record.identity.netns,
            comm: pid.map(|_| record.comm.into()),
            pid,
            peer: None,
            omitted: 0,
            pod_replaced: false,
            details: record.details,
        };
        let now = Instant::now();
        let at = now.checked_sub(age).unwrap_or(now);
        let due = since + HOLD;
        if let Some(event) = self
            .port_holders
            .take(at, due, record.dropped_in.inode, event)
        {
            self.publisher.publish(at, due, event);
        }
    }

    /// Adds the pod in whose network namespace a packet was dropped.
    fn name_place(&self, netns: NetworkNamespace, details: &mut Details) {
        if let Details::Drop { dropped_in, .. } = details {
            let pod = lock(&self.resolver).pod_in_namespace(netns);
            *dropped_in = pod.map(Into::into);
        }
    }
}

/// The time since a kernel timestamp.
fn age(ktime_ns: u64) -> Duration {
    monotonic().saturating_sub(Duration::from_nanos(ktime_ns))
}

fn moment(ktime_ns: u64) -> Instant {
    let now = Instant::now();
    now.checked_sub(age(ktime_ns)).unwrap_or(now)
}
