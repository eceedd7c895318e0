//! The thread's work from the first follower's start to the last one's end. Times are those of `CLOCK_MONOTONIC`.

use std::{
    collections::HashMap,
    mem,
    sync::{Arc, mpsc::Receiver},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use tracer_common::{Hook, dns::Key, each::step};
use tracer_model::{
    each::{
        Call, Head, Line,
        of_event::{is_about, rules_for},
    },
    event::{Details, DropReason, Event},
    hook::State,
    owner::Owner,
};

use super::{
    connections::Connections,
    ends::{self, Ends},
    follower::{Follower, time_of_day},
    parts::Parts,
    pods::Pods,
};
use crate::{
    bpf::maps::{EachMaps, Ring},
    engine::locks::lock,
    export::events,
    hooks::each::{self, Record},
    host::clock::monotonic,
    pods::{Ask, Identity, When},
};

/// Time between two reads of the ring.
const TICK: Duration = Duration::from_millis(50);
/// Time between two reads of the budgets and the pods.
const SLOW_TICK: Duration = Duration::from_secs(1);
/// The kernel stops by itself if the thread has not run for so long.
const LEASE: Duration = Duration::from_secs(3);
/// How long a call may wait for its pod, for names, or for the rule of a drop.
const HOLD: Duration = Duration::from_secs(2);
/// An event that comes late may still wait so long.
const EVENT_HOLD: Duration = Duration::from_millis(300);
/// How long a follower waits for late lines. The agent holds an event for up to 2.5 s.
const LINGER: Duration = Duration::from_secs(3);
/// Most calls that wait for names or rules. Further ones go without.
const MOST_WAITING: usize = 5_000;

/// A call that lacks only names, or the rule of a drop.
struct Waiting {
    at: Duration,
    /// When it is sent without them.
    due: Duration,
    call: Call,
    event: Option<Event>,
    /// The end of the only follower that gets it.
    only_for: Option<Duration>,
}

pub struct Session<'a> {
    maps: &'a mut EachMaps,
    parts: &'a Parts,
    node: String,
    ring: Ring,
    events: events::Follower,
    followers: Vec<Follower>,
    /// Records whose pod is not known yet.
    unowned: Vec<Record>,
    waiting: Vec<Waiting>,
    connections: Connections,
    ends: Ends,
    pods: Pods,
    /// The counts that the followers have got: of each budget, and of the node's lost events.
    left_out: HashMap<Key, u64>,
    events_lost: Option<u64>,
}

impl<'a> Session<'a> {
    pub fn open(maps: &'a mut EachMaps, parts: &'a Parts) -> Result<Self> {
        let node = parts.reports.borrow().agent.node.clone();
        Ok(Self {
            ring: maps.open()?,
            maps,
            parts,
            node,
            events: parts.hub.follow(None),
            followers: Vec::new(),
            unowned: Vec::new(),
            waiting: Vec::new(),
            connections: Connections::default(),
            ends: Ends::default(),
            pods: Pods::of(&lock(&parts.resolver)),
            left_out: HashMap::new(),
            events_lost: None,
        })
    }

    pub fn run(mut self, first: Follower, more: &Receiver<Follower>) {
        self.join(first);
        let (mut renewed, mut counted) = (monotonic(), monotonic());
        while !self.followers.is_empty() {
            thread::sleep(TICK);
            for follower in more.try_iter() {
                self.join(follower);
            }
            let now = monotonic();
            self.renew(now);
            for follower in &mut self.followers {
                let since = (renewed + LEASE).max(follower.from);
                let pause = now.min(follower.until()).saturating_sub(since);
                follower.missed.paused_seconds += pause.as_millis() as f64 / 1e3;
                follower.lacks_ends |= !pause.is_zero();
            }
            renewed = now;
            self.read_ring(now);
            self.read_events(now);
            let is_due = |of: &Follower| !of.is_over && of.until() <= now;
            if now >= counted + SLOW_TICK || self.followers.iter().any(is_due) {
                counted = now;
                self.count(now);
            }
            for follower in self.followers.iter_mut().filter(|of| is_due(of)) {
                follower.is_over = true;
                let until = follower.until();
                // A connection whose end was left out would pass for open.
                let open = self.connections.unfinished(follower.from, until);
                self.waiting
                    .extend(open.filter(|_| !follower.lacks_ends).map(|call| Waiting {
                        at: until,
                        due: until + HOLD,
                        call,
                        event: None,
                        only_for: Some(until),
                    }));
            }
            self.send_waiting(now);
            let is_done = |of: &mut Follower| of.is_gone() || of.until() + LINGER <= now;
            (self.followers.extract_if(.., is_done)).for_each(Follower::finish);
        }
    }

    fn join(&mut self, mut follower: Follower) {
        // What was missed so far is not this follower's.
        self.count(monotonic());
        self.maps.unmute();
        follower.from = monotonic();
        let agent = self.parts.reports.borrow().agent.clone();
        let missing = [Hook::Tcp, Hook::Dns, Hook::Drops].map(|hook| &agent.hooks[hook as usize]);
        let missing = (missing.iter()).filter(|of| !matches!(of.state, State::Attached));
        let head = Head {
            time: time_of_day(follower.from),
            seconds: follower.duration.as_secs_f64(),
            has_successful: true,
            missing: missing
                .map(|of| {
                    let (hook, state) = (of.hook.name(), of.state.name());
                    format!("the hook {hook} is {state} on node {}", self.node)
                })
                .collect(),
        };
        self.followers.push(follower);
        self.renew(monotonic());
        if let Some(follower) = self.followers.last_mut() {
            follower.send(Arc::new(Line::Head(head)));
        }
    }

    fn renew(&mut self, now: Duration) {
        let last = self.followers.iter().map(Follower::until).max();
        let until = last.filter(|last| *last > now).unwrap_or_default();
        self.maps.report_until(until.min(now + LEASE));
    }

    fn owner(&self, key: Key, netns: u32) -> Option<Arc<Owner>> {
        let identity = Identity::local(Some(key.cgroup_id), key.net_cookie, netns);
        lock(&self.parts.resolver).resolve(&identity, When::at(Instant::now()))
    }

    fn read_ring(&mut self, now: Duration) {
        let mut records = mem::take(&mut self.unowned);
        if !records.is_empty() {
            lock(&self.parts.resolver).refresh(Ask::Unknown);
        }
        while let Some(bytes) = self.ring.next() {
            records.extend(each::decode(&bytes, self.parts.redact_names));
        }
        // One answer for each container keeps its records in their order.
        let mut owners = HashMap::new();
        for record in records {
            let owner = owners.entry(record.key).or_insert_with(|| {
                let owner = self.owner(record.key, record.netns)?;
                let pod = owner.to_string();
                if !self.followers.iter().any(|of| of.has_pod(&pod, &self.node)) {
                    self.maps.mute(record.key);
                    self.left_out.remove(&record.key);
                }
                Some(owner)
            });
            match owner.clone() {
                Some(owner) => self.take(record, &owner),
                None if now >= record.at + HOLD => self.take(record, &Owner::unknown()),
                None => self.unowned.push(record),
            }
        }
    }

    fn take(&mut self, record: Record, owner: &Owner) {
        let (mut call, at) = (record.call, record.at);
        (call.node, call.pod) = (self.node.clone(), owner.to_string());
        if !(self.followers.iter()).any(|of| of.has_pod(&call.pod, &self.node)) {
            return;
        }
        self.ends
            .translate(self.parts, &mut call, owner, record.key.net_cookie);
        self.ends.join_lookups(&mut call);
        if record.step & step::OPENED != 0 {
            // The answer is then there when the connection ends.
            ends::name(self.parts, &self.node, &mut call.clone());
        }
        let ended = match call.lookup {
            Some(_) => Some(call),
            None => self.connections.add(call, record.step, at),
        };
        self.waiting.extend(ended.map(|call| Waiting {
            at,
            due: at + HOLD,
            call,
            event: None,
            only_for: None,
        }));
    }

    fn read_events(&mut self, now: Duration) {
        loop {
            let batch = self.events.ready();
            self.lose_events(batch.missed);
            if batch.events.is_empty() {
                return;
            }
            for event in batch.events {
                // The source of a dropped packet may turn out to be the subject's pod on another node.
                let is_wanted = matches!(event.details, Details::Drop { .. })
                    || (self.followers.iter()).any(|of| is_about(&of.scope, &event, &self.node));
                let Some(mut call) = is_wanted.then(|| Call::of(&event, &self.node)).flatten()
                else {
                    continue;
                };
                let age = event.time.known().and_then(|time| time.elapsed().ok());
                let at = monotonic().saturating_sub(age.unwrap_or_default()).min(now);
                self.connections.complete(&mut call, at);
                self.ends.join_lookups(&mut call);
                self.waiting.push(Waiting {
                    at,
                    due: (at + HOLD).max(now + EVENT_HOLD),
                    call,
                    event: Some(event),
                    only_for: None,
                });
            }
        }
    }

    fn send_waiting(&mut self, now: Duration) {
        let facts = self.parts.facts.borrow().clone();
        for mut next in mem::take(&mut self.waiting) {
            let details = next.event.as_ref().map(|event| &event.details);
            let is_by_rule = matches!(details, Some(Details::Drop { reason, .. })
                if *reason == DropReason::NetfilterDrop);
            let mut is_complete = true;
            if let (Some(event), Some(dropped)) = (&next.event, &mut next.call.dropped) {
                dropped.rules = rules_for(event, &facts).to_vec();
                is_complete = !is_by_rule || !dropped.rules.is_empty();
            }
            // Other events have their names.
            if next.call.side.is_none() || details.is_none_or(Details::is_protocol_error) {
                is_complete &= ends::name(self.parts, &self.node, &mut next.call);
            }
            if !is_complete && now < next.due && self.waiting.len() < MOST_WAITING {
                self.waiting.push(next);
                continue;
            }
            if next.event.is_none() {
                next.call.time = time_of_day(next.at);
            }
            let (pod, source) = (next.call.pod.clone(), next.call.from.pod.clone());
            let line = Arc::new(Line::Call(next.call.into()));
            for follower in &mut self.followers {
                let is_subject = next.event.as_ref().map_or_else(
                    || follower.has_pod(&pod, &self.node),
                    |event| {
                        is_about(&follower.scope, event, &self.node)
                            || source
                                .as_ref()
                                .is_some_and(|pod| follower.scope.has_pod(pod))
                    },
                );
                let is_for_it = next.only_for.is_none_or(|end| end == follower.until());
                if is_subject && is_for_it && follower.covers(next.at) {
                    follower.send(line.clone());
                }
            }
        }
    }

    /// Charges calls that were left out to the followers of their pod, or without one to all.
    fn leave_out(&mut self, pod: Option<&str>, calls: u64) {
        for follower in self.followers.iter_mut().filter(|of| !of.is_over) {
            if pod.is_none_or(|pod| follower.has_pod(pod, &self.node)) {
                follower.lacks_ends = true;
                follower.missed.left_out += calls;
            }
        }
    }

    /// Also for followers whose time is over, because the count comes late.
    fn lose_events(&mut self, events: u64) {
        for follower in &mut self.followers {
            follower.missed.events_lost += events;
        }
    }

    /// Reports what was left out, and the pods that have started or ended.
    fn count(&mut self, now: Duration) {
        for (key, budget) in self.maps.budgets() {
            let known = self.left_out.get(&key).copied().unwrap_or_default();
            if budget.left_out > known {
                let owner = (key != Key::default()).then(|| self.owner(key, budget.netns));
                let pod = owner.flatten().map(|owner| owner.to_string());
                self.leave_out(pod.as_deref(), budget.left_out - known);
                self.left_out.insert(key, budget.left_out);
            }
        }
        let rings = self.parts.reports.borrow().figures.ring;
        let lost = [Hook::Tcp, Hook::Dns, Hook::Drops].map(|hook| rings[hook as usize]);
        let lost: u64 = lost.iter().map(|ring| ring.lost + ring.suppressed).sum();
        let before = self.events_lost.replace(lost).unwrap_or(lost);
        self.lose_events(lost.saturating_sub(before));
        self.connections.age(now);
        self.ends.refresh();
        let steps = self.pods.steps(&lock(&self.parts.resolver), &self.node);
        let steps: Vec<_> = steps.into_iter().map(Line::Pod).map(Arc::new).collect();
        for follower in self.followers.iter_mut().filter(|of| !of.is_over) {
            for line in &steps {
                follower.send(line.clone());
            }
            follower.send_gap(&self.node);
        }
    }
}
