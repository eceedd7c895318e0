//! Changes of routes and routing rules. A copy of the routes shows whether a notification changes anything, and where a
//! device or a gateway leads.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::{Duration, Instant, SystemTime},
};

use libc::{RTM_DELROUTE, RTM_DELRULE, RTM_NEWROUTE, RTM_NEWRULE};
use tracer_model::{
    change::{Action, Change, MOST_RANGES, Object, Packets},
    range::Range,
};

use super::log::{Log, change};
use crate::host::{
    notifications::Message,
    route_changes::name_of,
    route_entries::{self, Key, MAIN, Rule, Target},
};

/// Most routes in the copy.
const MOST: usize = 20_000;
/// Most routes, and most rules, that wait to settle.
const MOST_WAITING: usize = 1024;
/// Most senders whose names are looked up between two steps.
const MOST_SENDERS: usize = 8;
/// A route or rule that is deleted and restored within this time was only rewritten.
const SETTLE: Duration = Duration::from_millis(500);

/// When a change began, and which program made it.
struct Began {
    at: Instant,
    time: SystemTime,
    by: Option<String>,
}

impl Began {
    fn change(self, object: Object, action: Action) -> Change {
        Change {
            by: self.by,
            ..change(self.time, object, action)
        }
    }
}

#[derive(Default)]
pub struct Routes {
    present: BTreeMap<Key, Target>,
    /// The routes that are changing, each with its previous target.
    changing: HashMap<Key, (Began, Option<Target>)>,
    /// The rules that are changing, by their netlink message, each with the change in its number of copies.
    rules: HashMap<Vec<u8>, (Began, Rule, i64)>,
    senders: HashMap<u32, Option<String>>,
}

impl Routes {
    pub fn read() -> Self {
        let mut routes = Self::default();
        routes.read_again();
        routes
    }

    pub fn read_again(&mut self) {
        if let Ok(all) = route_entries::present(MOST) {
            self.present = all.into_iter().collect();
        }
    }

    pub fn note(&mut self, Message { kind, sender, body }: Message) {
        if matches!(kind, RTM_NEWROUTE | RTM_DELROUTE)
            && let Some((key, target)) = route_entries::route(body)
        {
            self.note_route(key, target, kind == RTM_NEWROUTE, sender);
        } else if matches!(kind, RTM_NEWRULE | RTM_DELRULE)
            && let Some(rule) = route_entries::rule(body)
            && (self.rules.len() < MOST_WAITING || self.rules.contains_key(body))
        {
            let began = self.began(sender);
            let (.., more) = self.rules.entry(body.to_vec()).or_insert((began, rule, 0));
            *more += if kind == RTM_NEWRULE { 1 } else { -1 };
        }
    }

    fn note_route(&mut self, key: Key, target: Target, is_added: bool, sender: u32) {
        let before = if !is_added {
            self.present.remove(&key).or(Some(target))
        } else if self.present.len() < MOST || self.present.contains_key(&key) {
            self.present.insert(key, target)
        } else {
            return;
        };
        let is_of_pod = key.range.host().is_some() && target.gateway.is_none();
        // A new table has no effect until a rule names it.
        let is_new_table = key.table != MAIN && key.range.bits == 0;
        let is_routine = match before {
            Some(before) => is_added && before == target,
            None => target.discards.is_none() && (is_of_pod || is_new_table),
        };
        if !is_routine && self.changing.len() < MOST_WAITING {
            let began = self.began(sender);
            self.changing.entry(key).or_insert((began, before));
        }
    }

    fn began(&mut self, sender: u32) -> Began {
        if self.senders.len() < MOST_SENDERS {
            self.senders
                .entry(sender)
                .or_insert_with(|| name_of(sender));
        }
        Began {
            at: Instant::now(),
            time: SystemTime::now(),
            by: self.senders.get(&sender).cloned().flatten(),
        }
    }

    /// Logs the changes that have settled. `name` returns the name of a device.
    pub fn step(&mut self, log: &mut Log, now: Instant, name: impl Fn(u32) -> Option<String>) {
        self.senders.clear();
        let settled = self
            .changing
            .extract_if(|_, (start, _)| now >= start.at + SETTLE);
        for (key, (began, before)) in settled {
            let (action, target) = match (before, self.present.get(&key)) {
                (None, Some(after)) => (Action::Created, *after),
                (Some(before), Some(after)) if before != *after => (Action::Changed, *after),
                (Some(before), None) if before.discards.is_none() => (Action::Deleted, before),
                _ => continue,
            };
            let object = Object::Route {
                range: key.range.to_string(),
                table: (key.table != MAIN).then_some(key.table),
                gateway: target.gateway,
                device: target.device.and_then(&name),
                discards: target.discards.map(str::to_owned),
            };
            log.note(Change {
                except: narrower(&self.present, key),
                ..began.change(object, action)
            });
        }
        let settled = self
            .rules
            .extract_if(|_, (start, ..)| now >= start.at + SETTLE);
        for (_, (began, rule, more)) in settled.filter(|(_, (.., more))| *more != 0) {
            let text = |range: Range| (range.bits > 0).then(|| range.to_string());
            let packets = Packets {
                ipv6: Some(rule.to.first.is_ipv6()),
                sources: text(rule.from),
                destinations: text(rule.to),
                ports: Vec::new(),
            };
            let action = if more > 0 {
                Action::Created
            } else {
                Action::Deleted
            };
            log.note(began.change(
                Object::RoutingRule {
                    priority: rule.priority,
                    packets,
                },
                action,
            ));
        }
    }

    /// The destination ranges of the routes that `is_wanted` accepts. If there are many, they are joined into one for each
    /// family.
    pub fn ranges(&self, is_wanted: impl Fn(&Target) -> bool) -> Vec<String> {
        let wanted = self.present.iter().filter(|(_, target)| is_wanted(target));
        let ranges: BTreeSet<Range> = wanted.map(|(key, _)| key.range).collect();
        let mut ranges = Vec::from_iter(ranges);
        if ranges.len() > MOST_RANGES {
            ranges.dedup_by(|next, all| all.with(*next).map(|joined| *all = joined).is_some());
        }
        ranges.iter().map(ToString::to_string).collect()
    }

    /// A device that is switched off loses its IPv4 routes without a notification.
    pub fn forget(&mut self, device: u32) {
        self.present
            .retain(|_, target| target.device != Some(device));
    }
}

/// The widest ranges inside this route's range whose own routes take precedence.
fn narrower(routes: &BTreeMap<Key, Target>, key: Key) -> Vec<String> {
    let within = (routes
        .range(Key { metric: 0, ..key }..)
        .map(|(other, _)| other))
    .take_while(|other| other.table == key.table && key.range.covers(other.range.first));
    let winners =
        within.filter(|other| other.range.bits > key.range.bits || other.metric < key.metric);
    let mut ranges: Vec<Range> = winners.map(|other| other.range).collect();
    ranges.sort_by_key(|range| range.bits);
    ranges
        .iter()
        .take(MOST_RANGES)
        .map(ToString::to_string)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The changes that are logged after these edits. Each edit has a range, the last byte of the gateway, and true to add
    /// the route or false to delete it.
    fn logged(routes: &mut Routes, edits: &[(&str, u8, bool)]) -> Vec<Change> {
        for (range, gateway, is_added) in edits {
            let key = Key {
                table: MAIN,
                range: Range::parse(range).unwrap(),
                metric: 0,
            };
            let target = Target {
                gateway: Some([10, 0, 0, *gateway].into()),
                ..Target::default()
            };
            routes.note_route(key, target, *is_added, 0);
        }
        let mut log = Log::default();
        routes.step(&mut log, Instant::now() + SETTLE, |_| None);
        log.changes()
    }

    #[test]
    fn a_route_that_is_written_again_has_not_changed() {
        let (routes, range) = (&mut Routes::default(), "10.1.0.0/16");
        assert_eq!(
            logged(routes, &[(range, 1, true)])[0].action,
            Action::Created
        );
        assert_eq!(logged(routes, &[(range, 1, true)]), []);
        assert_eq!(logged(routes, &[(range, 1, false), (range, 1, true)]), []);
        assert_eq!(
            logged(routes, &[(range, 1, false), (range, 2, true)])[0].action,
            Action::Changed
        );
    }

    #[test]
    fn narrower_routes_are_excepted_and_many_are_joined() {
        let routes = &mut Routes::default();
        for node in 0..=255 {
            logged(routes, &[(&format!("10.244.{node}.0/24"), 1, true)]);
        }
        assert_eq!(routes.ranges(|_| true), ["10.244.0.0/16"]);
        let wide = logged(routes, &[("10.244.2.0/23", 2, true)]);
        assert_eq!(wide[0].except, ["10.244.2.0/24", "10.244.3.0/24"]);
    }
}
