//! The latest events, for readers that connect later or are slow. They are held as they were decoded, and written as JSON
//! only when they are read.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::sync::watch;
use tracer_model::{event::Event, owner::Owner};

use super::news::News;

/// Events held for `--since`, and for slow readers.
const HELD: usize = 10_000;
/// Protocol errors that are held, in addition to [`HELD`].
const HELD_ERRORS: usize = 2_000;
/// Events that are held after a flood has displaced them, in addition to [`HELD`].
const HELD_DISPLACED: usize = 1_000;
/// Only a pod with at most so many held events gets places among them. The pod with the flood has enough newer ones.
const QUIET_POD: usize = HELD / 20;
/// A verdict needs no older event.
const NEEDED_FOR: Duration = Duration::from_mins(3);
/// How long a new kind of failure is news. Most rules need a few failures, so the first ones may not be enough.
pub const NEWS: Duration = Duration::from_secs(5);
/// The places of the queues in [`Held::queues`].
const DISPLACED: usize = 0;
const FAILURES: usize = 1;
const ERRORS: usize = 2;
/// Events that a reader takes at once: about 50 kB.
const BATCH: usize = 128;

/// Holds the latest events. Readers have no queue of their own: each reads the held events at its own pace. A reader that is
/// too slow misses events, and costs no memory.
pub struct Hub {
    held: Mutex<Held>,
    /// Wakes the readers that wait.
    news: watch::Sender<()>,
}

struct Held {
    /// Failures of the network and protocol errors do not displace each other.
    queues: [Queue; 3],
    /// How many events each pod has in the queue [`FAILURES`].
    counts: foldhash::HashMap<Arc<Owner>, usize>,
    kinds: News,
    /// True if a reader has found nothing new, and may be waiting.
    is_awaited: bool,
    /// The uids of pods that were replaced under the same name.
    replaced: BTreeSet<String>,
}

impl Held {
    fn push_failure(&mut self, at: Instant, event: Event) {
        self.kinds.note(&event, Instant::now());
        *self.counts.entry(event.pod.clone()).or_default() += 1;
        let Some((then, oldest)) = self.queues[FAILURES].push(at, event) else {
            return;
        };
        let left = self.counts.get_mut(&oldest.pod).map_or(0, |count| {
            *count -= 1;
            *count
        });
        if left == 0 {
            self.counts.remove(&oldest.pod);
        }
        // A flood may come from many pods, each of which holds few events.
        let quiet = QUIET_POD.min(HELD.div_ceil(2 * self.counts.len().max(1)));
        if left < quiet && at.duration_since(then) < NEEDED_FOR {
            self.queues[DISPLACED].push(then, oldest);
        }
    }
}

struct Queue {
    /// The sequence number of the first event.
    first: u64,
    events: VecDeque<(Instant, Event)>,
    limit: usize,
}

impl Queue {
    fn new(limit: usize) -> Self {
        Self {
            first: 0,
            // The kernel provides the memory only as it is filled. Growing by doubling would take twice as much.
            events: VecDeque::with_capacity(limit),
            limit,
        }
    }

    /// Returns the event that had to go.
    fn push(&mut self, at: Instant, event: Event) -> Option<(Instant, Event)> {
        let is_full = self.events.len() == self.limit;
        let oldest = self.events.pop_front_if(|_| is_full);
        self.first += u64::from(is_full);
        self.events.push_back((at, event));
        oldest
    }

    fn next(&self) -> u64 {
        self.first + self.events.len() as u64
    }
}

impl Default for Hub {
    fn default() -> Self {
        Self {
            held: Mutex::new(Held {
                queues: [HELD_DISPLACED, HELD, HELD_ERRORS].map(Queue::new),
                counts: foldhash::HashMap::default(),
                kinds: News::default(),
                is_awaited: false,
                replaced: BTreeSet::new(),
            }),
            news: watch::Sender::new(()),
        }
    }
}

impl Hub {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes an event that happened `at` this moment. `at` is monotonic, because the wall clock may be changed.
    pub fn publish(&self, at: Instant, mut event: Event) {
        let mut held = self.held();
        mark(&mut event, &held.replaced);
        if event.details.is_protocol_error() {
            held.queues[ERRORS].push(at, event);
        } else {
            held.push_failure(at, event);
        }
        if std::mem::take(&mut held.is_awaited) {
            self.news.send_replace(());
        }
    }

    /// How many events it has published, without protocol errors.
    pub fn published(&self) -> u64 {
        self.held().queues[FAILURES].next()
    }

    /// When it last published a failure that does not repeat a recent one.
    pub fn last_news(&self) -> Option<Instant> {
        self.held().kinds.latest
    }

    /// True in the first seconds after such a failure. The first verdicts about it need current counts and facts.
    pub fn has_news(&self) -> bool {
        self.last_news().is_some_and(|at| at.elapsed() < NEWS)
    }

    /// Sets [`Event::pod_replaced`] in the held and the future events of the pods with these uids.
    pub fn set_replaced(&self, uids: BTreeSet<String>) {
        let mut held = self.held();
        if !uids.is_subset(&held.replaced) {
            held.queues
                .iter_mut()
                .flat_map(|queue| &mut queue.events)
                .for_each(|(_, event)| mark(event, &uids));
        }
        held.replaced = uids;
    }

    /// Calls back with each event of the last `since` that is still held.
    pub fn look_back(&self, since: Duration, mut see: impl FnMut(&Event)) {
        let from = Instant::now().checked_sub(since);
        for (at, event) in self.held().queues.iter().flat_map(|queue| &queue.events) {
            if from.is_none_or(|from| *at >= from) {
                see(event);
            }
        }
    }

    /// A reader of the events of the last `since` that are still held, and of all new ones from here on.
    pub fn follow(self: &Arc<Self>, since: Option<Duration>) -> Follower {
        let held = self.held();
        let from = since.and_then(|since| Instant::now().checked_sub(since));
        // The events are not strictly in order, because some waited for their pod's name.
        let is_young = |(at, _): &(Instant, Event)| from.is_none_or(|from| *at >= from);
        let cursor = |(place, queue): (usize, &Queue)| {
            let first = since.and_then(|_| queue.events.iter().position(is_young));
            Cursor {
                next: first.map_or(queue.next(), |first| queue.first + first as u64),
                now: queue.next(),
                end: if place == DISPLACED {
                    queue.next()
                } else {
                    u64::MAX
                },
            }
        };
        Follower {
            cursors: held.queues.iter().enumerate().map(cursor).collect(),
            from,
            news: self.news.subscribe(),
            hub: Arc::clone(self),
        }
    }
}

fn mark(event: &mut Event, replaced: &BTreeSet<String>) {
    event.pod_replaced |= event.pod.uid().is_some_and(|uid| replaced.contains(uid));
}

/// A reader of events.
pub struct Follower {
    hub: Arc<Hub>,
    /// One for each queue that it reads.
    cursors: Vec<Cursor>,
    /// Events older than this are skipped, if they are from before the reader connected.
    from: Option<Instant>,
    news: watch::Receiver<()>,
}

struct Cursor {
    /// The number of the next event.
    next: u64,
    /// The number of the first event after the reader connected.
    now: u64,
    /// The number of the first event that it does not read. It has had its chance at those that are displaced later.
    end: u64,
}

/// The next events of a reader.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Events before these that were not read in time.
    pub missed: u64,
    /// Up to [`BATCH`] events.
    pub events: Vec<Event>,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.missed == 0 && self.events.is_empty()
    }

    /// The events as they are in the API, one JSON object each.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.events.iter().filter_map(|event| {
            serde_json::to_string(event)
                .inspect_err(|error| tracing::error!("an event cannot be written as JSON: {error}"))
                .ok()
        })
    }
}

impl Follower {
    /// The events that can be read now; empty if there are none.
    pub fn ready(&mut self) -> Batch {
        let mut events = Vec::new();
        let missed = self.read(|event| events.push(event.clone()));
        Batch { missed, events }
    }

    /// Like [`Self::ready`], but without copies. Returns the number of missed events. `see` must be quick, because new
    /// events wait meanwhile.
    pub fn read(&mut self, mut see: impl FnMut(&Event)) -> u64 {
        let mut held = self.hub.held();
        let (mut missed, mut seen) = (0, 0);
        for (cursor, queue) in self.cursors.iter_mut().zip(&held.queues) {
            missed += queue.first.min(cursor.end).saturating_sub(cursor.next);
            cursor.next = cursor.next.max(queue.first);
        }
        while seen < BATCH {
            let heads = self
                .cursors
                .iter_mut()
                .zip(&held.queues)
                .filter(|(cursor, _)| cursor.next < cursor.end)
                .filter_map(|(cursor, queue)| {
                    Some((
                        queue.events.get((cursor.next - queue.first) as usize)?,
                        cursor,
                    ))
                });
            // All events from before the reader connected come first, because `past` has announced their number.
            let Some(((at, event), cursor)) =
                heads.min_by_key(|((at, _), position)| (position.next >= position.now, *at))
            else {
                break;
            };
            if cursor.next >= cursor.now || self.from.is_none_or(|from| *at >= from) {
                see(event);
                seen += 1;
            }
            cursor.next += 1;
        }
        held.is_awaited |= seen == 0;
        missed
    }

    /// Passes over the events that can be read now. Returns their number.
    pub fn skip_all(&mut self) -> u64 {
        let held = self.hub.held();
        let all = self.cursors.iter_mut().zip(&held.queues);
        all.map(|(cursor, queue)| {
            queue
                .next()
                .min(cursor.end)
                .saturating_sub(std::mem::replace(&mut cursor.next, queue.next()))
        })
        .sum()
    }

    /// Another reader, which begins with the events of the last `since`.
    #[must_use]
    pub fn again(&self, since: Duration) -> Self {
        self.hub.follow(Some(since))
    }

    /// How many events from before the reader connected are still unread.
    pub fn past(&self) -> usize {
        let held = self.hub.held();
        let is_young = |(at, _): &&(Instant, Event)| self.from.is_none_or(|from| *at >= from);
        let past = |(cursor, queue): (&Cursor, &Queue)| {
            let [start, end] = [cursor.next.min(cursor.now), cursor.now]
                .map(|number| number.saturating_sub(queue.first) as usize);
            queue.events.range(start..end).filter(is_young).count()
        };
        self.cursors.iter().zip(&held.queues).map(past).sum()
    }

    /// True once it has read all events from before it connected.
    pub fn is_through(&self) -> bool {
        self.cursors.iter().all(|cursor| cursor.next >= cursor.now)
    }

    /// As [`Self::ready`], but waits until there is an event. Can be cancelled without losing any.
    pub async fn next(&mut self) -> Batch {
        loop {
            self.news.mark_unchanged();
            let batch = self.ready();
            if !batch.is_empty() {
                return batch;
            }
            // The follower keeps the hub, and so the sender, alive.
            let _ = self.news.changed().await;
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Any event.
    pub(crate) fn event() -> Event {
        let line = r#"{"time":"1970-01-01T00:00:00.000000Z","node":"n","pod":{"namespace":"shop","name":"cart"},"netns":7,
            "kind":"neighbour_overflow","family":"ipv4","destination":"10.0.0.1","device":"eth0","entries":1024,"limit":1024}"#;
        serde_json::from_str(line).unwrap()
    }

    fn read(follower: &mut Follower) -> (u64, usize) {
        let (mut missed, mut events) = (0, 0);
        loop {
            let batch = follower.ready();
            if batch.is_empty() {
                return (missed, events);
            }
            missed += batch.missed;
            events += batch.events.len();
        }
    }

    #[test]
    fn protocol_errors_displace_no_failure() {
        let hub = Arc::new(Hub::default());
        let mut all = hub.follow(None);
        hub.publish(Instant::now(), event());
        let error: Event = serde_json::from_str(r#"{"kind":"protocol_error"}"#).unwrap();
        for _ in 0..HELD + HELD_ERRORS {
            hub.publish(Instant::now(), error.clone());
        }
        assert_eq!(read(&mut all), (HELD as u64, HELD_ERRORS + 1));
    }

    #[test]
    fn one_pods_flood_does_not_displace_the_events_of_another() {
        let hub = Arc::new(Hub::default());
        let quiet: Event =
            serde_json::from_str(r#"{"kind":"drop","pod":{"namespace":"shop","name":"db"}}"#)
                .unwrap();
        let (flood, mut live) = (event(), hub.follow(None));
        for number in 0..3 * HELD {
            hub.publish(
                Instant::now(),
                if number % 1000 == 0 { &quiet } else { &flood }.clone(),
            );
            assert_eq!(read(&mut live), (0, 1));
        }
        let mut held = 0;
        hub.look_back(Duration::MAX, |event| {
            held += usize::from(event.pod == quiet.pod);
        });
        assert_eq!(held, 30);
        let mut late = hub.follow(Some(Duration::MAX));
        assert_eq!(late.past(), HELD + 20);
        assert_eq!(read(&mut late), (0, HELD + 20));
        assert_eq!(live.skip_all(), 0);
    }

    #[test]
    fn a_flood_from_many_pods_does_not_displace_a_single_event() {
        let of_pod = |name: usize| -> Event {
            let pod = serde_json::json!({"namespace": "shop", "name": name.to_string()});
            serde_json::from_value(serde_json::json!({"kind": "drop", "pod": pod})).unwrap()
        };
        let (hub, quiet) = (Hub::default(), of_pod(0));
        let flood: Vec<Event> = (1..=25).map(of_pod).collect();
        for event in [&quiet]
            .into_iter()
            .chain(flood.iter().cycle().take(2 * HELD))
        {
            hub.publish(Instant::now(), event.clone());
        }
        let mut held = 0;
        hub.look_back(Duration::MAX, |event| {
            held += usize::from(event.pod == quiet.pod);
        });
        assert_eq!(held, 1);
    }

    #[test]
    fn late_subscribers_get_buffered_events() {
        let hub = Arc::new(Hub::default());
        let now = Instant::now();
        hub.publish(now, event());
        // Waited for its pod's name.
        hub.publish(now.checked_sub(Duration::from_mins(1)).unwrap(), event());
        hub.publish(now, event());
        let seen = |since| read(&mut hub.follow(since)).1;
        assert_eq!(seen(None), 0);
        assert_eq!(seen(Some(Duration::from_secs(30))), 2);
        assert_eq!(seen(Some(Duration::from_secs(90))), 3);
        assert_eq!(seen(Some(Duration::MAX)), 3);
        let mut young = 0;
        hub.look_back(Duration::from_secs(30), |_| young += 1);
        assert_eq!(young, 2);
    }

    #[tokio::test]
    async fn each_event_wakes_all_waiting_readers() {
        let hub = Arc::new(Hub::default());
        let (mut one, mut other) = (hub.follow(None), hub.follow(None));
        for _ in 0..3 {
            let publish = async {
                tokio::task::yield_now().await;
                hub.publish(Instant::now(), event());
            };
            let all = async { tokio::join!(one.next(), other.next(), publish) };
            let (one, other, ()) = tokio::time::timeout(Duration::from_mins(1), all)
                .await
                .unwrap();
            assert_eq!([one.events.len(), other.events.len()], [1, 1]);
        }
    }

    #[tokio::test]
    async fn slow_readers_get_the_number_of_missed_events() {
        let hub = Arc::new(Hub::default());
        let now = Instant::now();
        let mut slow = hub.follow(None);
        let mut quick = hub.follow(None);
        for _ in 0..HELD + 7 {
            hub.publish(now, event());
            assert_eq!(quick.next().await.events.len(), 1);
        }
        let first = slow.next().await;
        assert_eq!(first.missed, 7);
        assert!(first.events.len() < HELD, "all at once");
        let rest = read(&mut slow);
        assert_eq!(rest, (0, HELD - first.events.len()));
        // Nothing was forgotten while it was busy, and nothing comes twice.
        hub.publish(now, event());
        assert_eq!(slow.next().await.events.len(), 1);
        assert!(slow.ready().is_empty());
    }
}
