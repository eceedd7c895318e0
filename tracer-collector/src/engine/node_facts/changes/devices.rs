//! Follows devices that go down, are deleted or get another MTU, and finds the addresses and pods that use them.

use std::{
    collections::HashMap,
    os::fd::AsFd as _,
    sync::Mutex,
    time::{Duration, Instant, SystemTime},
};

use tracer_model::change::{Action, Change, Object};

use super::{
    log::{Log, change},
    routes::Routes,
};
use crate::{
    engine::{locks::lock, node_facts::inside::Inside},
    host::{
        clock::thread_time,
        notifications::Message,
        routing::{self, Device},
    },
    pods::Resolver,
};

/// Most devices that are followed.
const MOST: usize = 10_000;
/// Most changes of one device between two steps.
const MOST_WAITING: usize = 8;
/// A new device is still being set up for this long.
const SETUP: Duration = Duration::from_secs(3);
/// A search for the pods of devices waits this many times as long as the last one took: at most 0.1 % of one CPU.
const COST_FACTOR: u32 = 1000;

struct Followed {
    device: Device,
    /// `None` if it is older than the agent.
    created: Option<Instant>,
    /// The address ranges of its last known routes, or the addresses of its pod.
    ranges: Vec<String>,
    /// The pod at its other end, if no route shows that.
    pod: Option<String>,
    is_deleted: bool,
    waiting: Vec<Change>,
}

impl Followed {
    fn of(device: Device, created: Option<Instant>) -> Self {
        Self {
            device,
            created,
            ranges: Vec::new(),
            pod: None,
            is_deleted: false,
            waiting: Vec::new(),
        }
    }

    fn report(&mut self, change: Change, routes: &Routes) {
        if self.waiting.len() >= MOST_WAITING || self.created.is_some_and(|at| at.elapsed() < SETUP)
        {
            return;
        }
        let Device {
            index,
            master,
            peer_namespace,
            ..
        } = self.device;
        // A card in a bond or a bridge carries the packets of that bond or bridge. A pod's port carries only the pod's
        // packets.
        let carried = master.filter(|_| peer_namespace.is_none()).unwrap_or(index);
        let ranges =
            routes.ranges(|target| target.device == Some(index) || target.device == Some(carried));
        if !ranges.is_empty() {
            self.ranges = ranges;
        }
        self.waiting.push(change);
    }

    fn lacks_pod(&self) -> bool {
        !self.waiting.is_empty()
            && self.ranges.is_empty()
            && !self.is_deleted
            && self.device.peer_namespace.is_some()
    }
}

pub struct Devices {
    /// By index.
    all: HashMap<u32, Followed>,
    next_search: Instant,
}

impl Devices {
    pub fn read() -> Self {
        let all = routing::devices().unwrap_or_default().into_iter();
        Self {
            all: all
                .map(|device| (device.index, Followed::of(device, None)))
                .collect(),
            next_search: Instant::now(),
        }
    }

    pub fn name(&self, index: u32) -> Option<String> {
        Some(self.all.get(&index)?.device.name.clone())
    }

    pub fn note(&mut self, message: Message, routes: &mut Routes) {
        let Some(now) = Device::of_message(message.body) else {
            return;
        };
        let is_deleted = message.kind == libc::RTM_DELLINK;
        // A new device may get the index of a deleted one.
        let Some(known) = self
            .all
            .get_mut(&now.index)
            .filter(|followed| !followed.is_deleted)
        else {
            if !is_deleted && self.all.len() < MOST {
                self.all
                    .insert(now.index, Followed::of(now, Some(Instant::now())));
            }
            return;
        };
        let before = &known.device;
        let loses_routes = now.is_disabled && !before.is_disabled;
        let mtu = (before.mtu != now.mtu).then_some([before.mtu, now.mtu]);
        let action = if is_deleted {
            // A device goes down before it is deleted. Only the deletion is reported.
            known.waiting.clear();
            Some(Action::Deleted)
        } else if before.is_up && !now.is_up {
            Some(Action::Down)
        } else {
            mtu.map(|_| Action::Changed)
        };
        if let Some(action) = action {
            let object = Object::Device {
                device: now.name.clone(),
                mtu,
            };
            known.report(change(SystemTime::now(), object, action), routes);
        }
        if loses_routes {
            routes.forget(now.index);
        }
        (known.device, known.is_deleted) = (now, is_deleted);
    }

    /// Reports a change that affects only the packets of the device with this name.
    pub fn report_by_name(&mut self, name: &str, change: Change, routes: &Routes) {
        if let Some(known) = self
            .all
            .values_mut()
            .find(|followed| followed.device.name == name)
        {
            known.report(change, routes);
        }
    }

    /// Logs the changes of devices that have routes or a pod behind them.
    pub fn step(&mut self, resolver: &Mutex<Resolver>, log: &mut Log) {
        let may_search = Instant::now() >= self.next_search;
        if may_search && self.all.values().any(Followed::lacks_pod) {
            let began = thread_time();
            self.find_pods(resolver);
            self.next_search = Instant::now() + thread_time().saturating_sub(began) * COST_FACTOR;
        }
        for followed in self
            .all
            .values_mut()
            .filter(|followed| may_search || !followed.lacks_pod())
        {
            for change in followed
                .waiting
                .drain(..)
                .filter(|_| !followed.ranges.is_empty())
            {
                log.note(Change {
                    ranges: followed.ranges.clone(),
                    pods: Vec::from_iter(followed.pod.clone()),
                    ..change
                });
            }
        }
        self.all.retain(|_, followed| !followed.is_deleted);
    }

    fn find_pods(&mut self, resolver: &Mutex<Resolver>) {
        let pods: Vec<_> = lock(resolver).owners().into_iter().cloned().collect();
        for pod in pods {
            let namespace = Inside::of(&pod, resolver).and_then(|inside| inside.open());
            let Some(id) = namespace.and_then(|file| routing::namespace_id(file.as_fd())) else {
                continue;
            };
            let addresses = lock(resolver).addresses_of(&pod);
            for followed in self.all.values_mut() {
                if followed.device.peer_namespace == Some(id) && followed.ranges.is_empty() {
                    followed.ranges = addresses.iter().map(ToString::to_string).collect();
                    followed.pod = Some(pod.to_string());
                }
            }
        }
    }
}
