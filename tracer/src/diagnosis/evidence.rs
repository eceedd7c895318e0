//! The facts that rules use: figures of one snapshot, of the node or of one pod, and the failures that the agent still
//! holds. Nothing here judges.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use tracer_common::{Hook, tcp::Outcome};

use super::drops::explain;
use super::failure::{Cause, address, is_loopback, most_common, port};
pub use super::failure::{Failure, ranked};
use super::joined::{Dropped, Drops};
use super::refusals::Refusals;
use super::signal::Trouble;
use super::words::{later, name, parse_time};
use crate::event::{DropReason, Family, Field, Kind};
use crate::export::snapshot::{self, Episode, Figures, Pod, Snapshot, Table};

/// Failures are asked for after the snapshot, and some come in between.
const AFTER: Duration = Duration::from_secs(10);
/// A connection attempt may go on for this long after its first packets were dropped.
const BEFORE: Duration = Duration::from_secs(150);

/// All that a verdict may rest on.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// What the agent knows.
    pub snapshot: &'a Snapshot,
    /// The failures of the last window.
    pub recent: &'a Recent<'a>,
    /// The pod that was asked for; `None` for the node.
    pub pod: Option<&'a Pod>,
    /// Most findings of one rule.
    pub most: usize,
    /// Where failures of one kind have several causes, those that are being explained.
    pub part: Option<&'a [&'a Failure]>,
}

impl<'a> Facts<'a> {
    /// Figures of the pod, or of the whole node.
    pub fn figures(&self) -> &'a Figures {
        self.pod.map_or(&self.snapshot.total, |pod| &pod.figures)
    }

    /// The same facts for the whole node.
    #[must_use]
    pub fn of_node(&self) -> Self {
        Self {
            pod: None,
            part: None,
            ..*self
        }
    }

    /// The last episode of this trouble, of the pod or the node.
    pub fn episode(&self, trouble: Trouble) -> Option<&'a Episode> {
        episode(self.figures(), trouble)
    }

    /// The same, if it goes on.
    pub fn active(&self, trouble: Trouble) -> Option<&'a Episode> {
        self.episode(trouble).filter(|e| e.recent_failed > 0)
    }

    /// How many recent failures of this episode are being explained.
    pub fn failed(&self, episode: &Episode) -> u64 {
        let all = episode.recent_failed;
        self.part.map_or(all, |part| all.min(part.len() as u64))
    }

    /// Pods in which this trouble goes on, most failures first.
    pub fn suffering(&self, trouble: Trouble) -> Vec<(&'a Pod, &'a Episode)> {
        let mut pods: Vec<_> = self
            .snapshot
            .pods
            .iter()
            .filter_map(|pod| {
                let episode = episode(&pod.figures, trouble)?;
                (episode.recent_failed > 0).then_some((pod, episode))
            })
            .collect();
        pods.sort_by_key(|(_, episode)| std::cmp::Reverse(episode.recent_failed));
        pods
    }

    /// The table of this family.
    pub fn table(&self, family: Family) -> Option<&'a Table> {
        let mut tables = self.snapshot.tables.iter();
        tables.find(|table| table.family == family)
    }

    /// The pod with the most entries of this family, and their number.
    pub fn top_holder(&self, family: Family) -> Option<(&'a Pod, u64)> {
        self.snapshot
            .pods
            .iter()
            .filter_map(|pod| Some((pod, pod.figures.neighbour.get(family.name())?.entries)))
            .filter(|(_, entries)| *entries > 0)
            .max_by_key(|(_, entries)| *entries)
    }

    /// Failures of the last window for this cause, of the pod or the node.
    pub fn recent(&self, cause: impl Into<Cause>) -> Vec<&'a Failure> {
        let cause = cause.into();
        self.part
            .unwrap_or(&self.recent.all)
            .iter()
            .copied()
            .filter(|f| f.cause == cause && self.pod.is_none_or(|pod| f.is_of(pod)))
            .collect()
    }

    /// Failures of the last window, of this kind, of a pod.
    pub fn recent_of(&self, pod: &Pod, kind: Kind) -> impl Iterator<Item = &'a Failure> {
        let all = self.recent.by_pod.get(&name(pod)).into_iter().flatten();
        all.copied().filter(move |f| f.kind == kind)
    }

    /// True if one of the addresses that were asked is known to be on this node.
    pub fn is_here(&self, failures: &[&Failure]) -> bool {
        let nobody_at = &self.recent.nobody_at;
        let is_here = |asked: &str| nobody_at.contains(asked) || is_loopback(asked);
        let mut failures = failures.iter();
        failures.any(|f| f.owner.is_some() || f.asked().any(is_here))
    }

    /// Why this node dropped packets of these failures, if it did so for at least half of them.
    pub fn dropped(&self, failures: &[&'a Failure]) -> Option<Dropped<'a>> {
        let mut dropped = self.recent.drops.of(failures)?;
        // A client that blocks in connect() does not notice the rejection, and the kernel reports it only once a second.
        let mut asked = failures.iter().flat_map(|f| f.asked());
        dropped.is_rejected = dropped.meaning.is_netfilter()
            && asked.any(|asked| self.recent.refused_by.contains(asked));
        Some(dropped)
    }

    /// A packet that this node dropped for this reason, of the pod or of any.
    pub fn example(&self, reason: &DropReason) -> Option<&'a Failure> {
        let drops = || {
            self.drops()
                .filter(|d| d.drop_reason.as_ref() == Some(reason))
        };
        let own = self.pod.and_then(|pod| drops().find(|d| d.is_of(pod)));
        own.or_else(|| drops().last())
    }

    /// Address that answers these lookups in place of the server that they asked, so that their clients refuse the answers.
    pub fn answers_instead(&self, lookups: &[&'a Failure]) -> Option<&'a str> {
        let asked: HashSet<&str> = lookups.iter().flat_map(|f| f.asked()).collect();
        let ports: HashSet<&str> = asked.iter().map(|asked| port(asked)).collect();
        let pods: HashSet<_> = lookups.iter().map(|f| (&f.namespace, &f.pod)).collect();
        let refused: Vec<&Failure> = self
            .drops()
            .filter(|d| d.drop_reason == Some(DropReason::NoSocket))
            .filter(|d| pods.contains(&(&d.namespace, &d.pod)))
            .filter(|d| {
                d.source
                    .as_deref()
                    .is_some_and(|from| ports.contains(&port(from)))
            })
            .collect();
        // A client that has given up refuses answers of the server itself.
        let is_late = |drop: &&Failure| drop.source.as_deref().is_some_and(|s| asked.contains(s));
        if refused.iter().any(is_late) || 2 * refused.len() < lookups.len() {
            return None;
        }
        most_common(&refused, |d| d.source.as_deref()).map(|(source, _)| source)
    }

    /// The sender of the last packet for this client's `ip:port` that found no socket.
    pub fn refused_sender(&self, client: &str) -> Option<&'a str> {
        self.recent.refused_senders.get(client).copied()
    }

    /// The refused connects, and which of them are routine.
    pub(super) fn refusals(&self) -> &'a Refusals<'a> {
        &self.recent.refusals
    }

    /// An episode of this pod or the node without the refusals of rollouts and restarts; `None` if nothing else fails.
    pub fn unusual(&self, pod: Option<&Pod>, episode: &Episode) -> Option<Episode> {
        let recent_failed = self.refusals().unusual(pod, episode, &self.snapshot.time);
        (recent_failed > 0).then(|| Episode {
            recent_failed,
            ..episode.clone()
        })
    }

    /// A dropped packet that shows where these failures' packets were sent in place of the address asked for, if there is
    /// one for at least half of them, all to the same place.
    pub fn redirected(&self, failures: &[&'a Failure]) -> Option<&'a Failure> {
        let mut found: Vec<&Failure> = Vec::new();
        for failure in failures {
            if let Some(asked) = &failure.towards {
                let key = (
                    &*failure.namespace,
                    &*failure.pod,
                    &**asked,
                    own_port(failure),
                );
                found.extend(self.recent.redirected.get(&key));
            }
        }
        let (to, count) = most_common(&found, |drop| drop.towards.as_deref())?;
        (2 * count >= failures.len()).then(|| {
            found
                .into_iter()
                .rev()
                .find(|drop| drop.towards.as_deref() == Some(to))
        })?
    }

    /// An address with its name: `the Service shop/payments (10.96.0.7:80)`. All rules name destinations with this. Without a
    /// name, only the address.
    pub fn destination(&self, address: &str) -> String {
        self.recent
            .names
            .get(address)
            .map_or_else(|| address.to_owned(), |name| format!("the {name}"))
    }

    /// The pod of this node that has this address, as far as failures of connections show it.
    pub fn owner(&self, address: IpAddr) -> Option<&'a str> {
        self.recent.owners.get(&address).copied()
    }

    /// The pod of this node that this connection asked, behind a Service too.
    pub fn asked_pod(&self, failure: &'a Failure) -> Option<&'a str> {
        // The address of a pod that is gone may be another pod's by now.
        let asked = failure.server().filter(|_| failure.gone_since.is_none());
        failure
            .owner
            .as_deref()
            .or_else(|| self.owner(address(asked?)?))
    }

    /// True if a failed connection or lookup of the window shows what became of this packet.
    pub fn is_reported(&self, drop: &Failure) -> bool {
        let recent = self.recent;
        let is_end = |address: &str| {
            let reason = drop.drop_reason.as_ref();
            recent.reported.contains(address)
                || reason.is_some_and(|reason| recent.explained.contains(&(reason, address)))
                || lost_lookup(reason, Some(address))
                    .is_some_and(|lost| recent.lost_lookups.contains(&lost))
        };
        [
            &drop.source,
            &drop.towards,
            &drop.client,
            &drop.translated_from,
        ]
        .into_iter()
        .flatten()
        .any(|address| is_end(address))
    }

    /// Packets that this node dropped in the window.
    pub fn drops(&self) -> impl Iterator<Item = &'a Failure> {
        self.recent
            .all
            .iter()
            .copied()
            .filter(|f| f.kind == Kind::Drop)
    }

    /// True if that hook sees everything that it is made for.
    pub fn is_attached(&self, hook: Hook) -> bool {
        let mut hooks = self.snapshot.hooks.iter();
        let hook = hooks.find(|status| status.name == hook);
        hook.is_some_and(snapshot::Hook::is_attached)
    }
}

/// The failures of the snapshot's last window, and what they show together.
#[derive(Debug)]
pub struct Recent<'a> {
    /// Oldest first.
    all: Vec<&'a Failure>,
    /// The same by `NS/NAME`.
    by_pod: HashMap<String, Vec<&'a Failure>>,
    /// Pods of this node by address.
    owners: HashMap<IpAddr, &'a str>,
    /// Pods of this node to which connections failed, or packets were dropped for a reason that can explain a failure.
    receivers: HashSet<&'a str>,
    /// Names of the addresses that were called, and of those behind Services, each with the address.
    names: HashMap<&'a str, String>,
    /// Addresses where this node's kernel found no listening socket.
    nobody_at: HashSet<&'a str>,
    /// Sources of packets that found no socket and open no connection, by destination.
    refused_senders: HashMap<&'a str, &'a str>,
    /// Dropped packets, also from before the window.
    drops: Drops<'a>,
    /// Dropped packets whose destination was translated, also from before the window.
    redirected: Redirected<'a>,
    /// Clients' ends of failed connections.
    reported: HashSet<&'a str>,
    /// Servers of failed connections, with the reason for which this node dropped the packets of most.
    explained: HashSet<(&'a DropReason, &'a str)>,
    /// Why packets of failed lookups were dropped, and the server's port.
    lost_lookups: HashSet<(&'a DropReason, &'a str)>,
    /// Addresses that refused a connection, or to which there was no way.
    refused_by: HashSet<&'a str>,
    /// Refused connects, also from before the window.
    refusals: Refusals<'a>,
}

impl<'a> Recent<'a> {
    /// Takes all failures that the agent holds, oldest first.
    pub fn of(snapshot: &Snapshot, failures: impl IntoIterator<Item = &'a Failure>) -> Self {
        let now = parse_time(&snapshot.time);
        let window = Duration::from_secs_f64(snapshot.window_seconds.clamp(0.0, 1e6));
        let from = now.and_then(|now| now.checked_sub(window));
        // A later failure was reported before the clock was set back.
        let to = now.and_then(|now| now.checked_add(AFTER));
        let is_recent = |failure: &&Failure| {
            let time = parse_time(&failure.time);
            time >= from && to.is_none_or(|to| time <= Some(to))
        };
        let is_not_too_old = |failure: &&Failure| {
            let time = parse_time(&failure.time);
            time >= from.and_then(|from| from.checked_sub(BEFORE))
                && to.is_none_or(|to| time <= Some(to))
        };
        let held: Vec<&Failure> = failures
            .into_iter()
            .filter(is_not_too_old)
            .filter(|f| !f.is_copy())
            .collect();
        let has_gaps = |hook: Hook| {
            let mut hooks = snapshot.hooks.iter();
            hooks.any(|h| h.name == hook && lacks_details(snapshot, h))
        };
        let drops = Drops::index(held.iter().copied(), has_gaps(Hook::Drops));
        let mut recent = Self {
            all: Vec::new(),
            by_pod: HashMap::new(),
            owners: HashMap::new(),
            receivers: HashSet::new(),
            names: HashMap::new(),
            nobody_at: HashSet::new(),
            refused_senders: HashMap::new(),
            refusals: Refusals::of(snapshot, &held, &drops, has_gaps(Hook::Tcp)),
            drops,
            redirected: redirected(&held),
            reported: HashSet::new(),
            explained: HashSet::new(),
            lost_lookups: HashSet::new(),
            refused_by: HashSet::new(),
        };
        let all: Vec<&Failure> = held.into_iter().filter(is_recent).collect();
        let mut of_server: HashMap<&str, Vec<&Failure>> = HashMap::new();
        for failure in &all {
            let asked = failure.server();
            if let (Some(asked), Some(owner)) = (asked.and_then(address), failure.owner.as_deref())
            {
                recent.owners.insert(asked, owner);
            }
            // A server's own network namespace has dropped it, so the address is the server's.
            if let (true, Some(asked), Some(server)) = (
                failure.is_dropped_by_server(),
                failure.towards.as_deref().and_then(address),
                failure.dropped_in.as_deref(),
            ) {
                recent.owners.insert(asked, server);
            }
            // The latest name counts.
            for (address, name) in failure.names() {
                // A slow success may be that of the next pod with this address.
                if failure.is_slow() {
                    recent.names.entry(address).or_insert(name);
                } else {
                    recent.names.insert(address, name);
                }
            }
            let whose = format!("{}/{}", failure.namespace, failure.pod);
            recent.by_pod.entry(whose).or_default().push(failure);
            match failure.kind.known() {
                Some(Kind::ConnectFailure | Kind::ConnectSlow) => {
                    let (client, servers) = failure.ends();
                    recent.reported.extend(client);
                    for server in servers {
                        of_server.entry(server).or_default().push(failure);
                    }
                }
                Some(Kind::DnsFailure | Kind::DnsSlow) => {
                    let lost =
                        lost_lookup(failure.drop_reason.as_ref(), failure.towards.as_deref());
                    recent.lost_lookups.extend(lost);
                }
                Some(Kind::Drop) if failure.drop_reason == Some(DropReason::NoSocket) => {
                    recent.nobody_at.extend(failure.asked());
                    let ends = failure.towards.as_deref().zip(failure.source.as_deref());
                    recent
                        .refused_senders
                        .extend(ends.filter(|_| !failure.opens));
                    if failure.is_refused_query() {
                        recent.receivers.extend(failure.receiver());
                    }
                }
                Some(Kind::Drop) if failure.drop_reason.as_ref().and_then(explain).is_some() => {
                    recent.receivers.extend(failure.receiver());
                }
                _ => {}
            }
            if let Cause::Connection(Field::Known(Outcome::Refused | Outcome::Unreachable)) =
                &failure.cause
            {
                recent.refused_by.extend(failure.asked());
            }
        }
        for (server, failures) in of_server {
            let why = recent.drops.of(&failures);
            let reason = why.and_then(|why| why.drop.drop_reason.as_ref());
            recent
                .explained
                .extend(reason.map(|reason| (reason, server)));
        }
        recent.receivers.extend(recent.owners.values());
        recent.all = all;
        recent
    }

    /// True if anything failed in the window for this pod, or towards it.
    pub fn names(&self, pod: &Pod) -> bool {
        let name = name(pod);
        self.by_pod.contains_key(&name) || self.receivers.contains(&*name)
    }
}

/// True if a hook's failures of the last window, or just before it, may have no event.
pub fn lacks_details(snapshot: &Snapshot, hook: &snapshot::Hook) -> bool {
    // Of what was lost since the last reading, the agent does not know yet.
    let seconds = snapshot.window_seconds + snapshot.read_age_seconds;
    let recent = BEFORE + Duration::from_secs_f64(seconds.clamp(0.0, 1e6));
    match &hook.last_lost {
        Some(at) => later(at, &snapshot.time).is_none_or(|age| age <= recent),
        None => hook.lost + hook.suppressed > 0,
    }
}

/// By the client's namespace and name, the address that it asked, and its port; `None` for any port.
type Redirected<'a> = HashMap<(&'a str, &'a str, &'a str, Option<u16>), &'a Failure>;

/// Keeps the latest of each, because a client may use one port for hours.
fn redirected<'a>(events: &[&'a Failure]) -> Redirected<'a> {
    let mut latest = Redirected::new();
    for drop in events {
        if let Some(asked) = &drop.translated_from {
            for port in [None, own_port(drop)] {
                latest.insert((&drop.namespace, &drop.pod, asked, port), drop);
            }
        }
    }
    latest
}

/// The client's own port.
fn own_port(failure: &Failure) -> Option<u16> {
    let source = failure.client.as_deref().or(failure.source.as_deref());
    failure
        .source_port
        .or_else(|| source.and_then(|source| port(source).parse().ok()))
        .filter(|port| *port != 0)
}

/// Why a packet of a lookup was dropped, and the server's port.
fn lost_lookup<'a>(
    reason: Option<&'a DropReason>,
    server: Option<&'a str>,
) -> Option<(&'a DropReason, &'a str)> {
    // Only the lookup shows that it was connection tracking, and no rule.
    static NETFILTER: DropReason = DropReason::NetfilterDrop;
    let reason = reason.map(|reason| {
        if reason.is_conntrack() {
            &NETFILTER
        } else {
            reason
        }
    });
    reason.zip(server.map(port))
}

fn episode(figures: &Figures, trouble: Trouble) -> Option<&Episode> {
    let mut episodes = figures.episodes.iter();
    episodes.find(|e| e.is_of(trouble))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_yesterday_hides_nothing_today() {
        let snapshot = Snapshot {
            time: "2026-01-02T12:00:00Z".to_owned(),
            window_seconds: 60.0,
            ..Snapshot::default()
        };
        let lacks = |lost, last_lost: Option<&str>| {
            let last_lost = last_lost.map(str::to_owned);
            let hook = snapshot::Hook {
                lost,
                last_lost,
                ..snapshot::Hook::default()
            };
            lacks_details(&snapshot, &hook)
        };
        assert!(!lacks(0, None));
        assert!(!lacks(7, Some("2026-01-01T12:00:00Z")));
        assert!(lacks(7, Some("2026-01-02T11:58:00Z")));
        // An older agent does not report when.
        assert!(lacks(7, None));
    }
}
