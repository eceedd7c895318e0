//! A snapshot, with indexes by pod and by destination.

use std::net::SocketAddr;
use std::time::SystemTime;

use tracer_common::Hook;
use tracer_model::fails::POD_STARTS;
use tracer_model::{
    event::{FailureKind, Family, Signal},
    hook::State,
    snapshot::{self, DeadEndpoint, Episode, Figures, NewPod, Pod, Snapshot, Table},
};

use super::index::Index;
use crate::thresholds::{FIRST_POD_LIST, LONGEST_ATTEMPT, SKEW};
use crate::words::{name, seconds_between};

/// The counters of one node at one moment.
#[derive(Debug)]
pub struct Counters<'a> {
    /// What the agent knows.
    pub snapshot: &'a Snapshot,
    /// When it was taken.
    pub now: SystemTime,
    /// By `NS/NAME`.
    pub pods: Index<String, &'a Pod>,
    /// Pods that may still be starting, by `NS/NAME`.
    pub new_pods: Index<String, &'a NewPod>,
    dead: Index<SocketAddr, &'a DeadEndpoint>,
    /// By client.
    dead_of_pod: Index<(&'a str, &'a str, SocketAddr), &'a DeadEndpoint>,
}

impl<'a> Counters<'a> {
    /// Builds the indexes.
    pub fn of(snapshot: &'a Snapshot) -> Self {
        let by_address = |dead: &'a DeadEndpoint| Some((dead.destination.parse().ok()?, dead));
        let of_pod = |pod: &'a Pod| {
            let called = pod.figures.dead_endpoints.iter().filter(|d| d.attempts > 0);
            called
                .filter_map(by_address)
                .map(|(address, dead)| ((&*pod.namespace, &*pod.pod, address), dead))
        };
        let of_pods: Vec<_> = snapshot.pods.iter().flat_map(of_pod).collect();
        // The node's own entry counts, or else that of the first pod.
        let dead = (of_pods
            .iter()
            .rev()
            .map(|&((.., address), dead)| (address, dead)))
        .chain(snapshot.dead_endpoints.iter().filter_map(by_address));
        Self {
            snapshot,
            now: *snapshot.time,
            pods: snapshot.pods.iter().map(|pod| (name(pod), pod)).collect(),
            new_pods: (snapshot.new_pods.iter())
                .map(|new| (format!("{}/{}", new.namespace, new.pod), new))
                .collect(),
            dead: dead.collect(),
            dead_of_pod: of_pods.into_iter().collect(),
        }
    }

    /// Seconds from this time to the snapshot.
    pub fn age(&self, time: impl Into<SystemTime>) -> f64 {
        seconds_between(time, self.now)
    }

    /// True if the counters of the window may include a failure of this time.
    pub fn may_count(&self, time: SystemTime) -> bool {
        self.age(time) <= self.snapshot.window_seconds + self.snapshot.read_age_seconds + SKEW
    }

    /// True if this pod has received DNS queries.
    pub fn serves_dns(&self, pod: &str) -> bool {
        self.figures(Some(pod))
            .is_some_and(|figures| figures.dns.served.iter().any(|(_, count)| *count > 0))
    }

    /// The figures of a pod, or of the whole node.
    pub fn figures(&self, pod: Option<&str>) -> Option<&'a Figures> {
        match pod {
            Some(pod) => self.pods.get(pod).map(|pod| &pod.figures),
            None => Some(&self.snapshot.total),
        }
    }

    /// The last episode of this kind, of a pod or of the whole node.
    pub fn episode(&self, pod: Option<&str>, kind: FailureKind) -> Option<&'a Episode> {
        self.figures(pod)?.episodes.iter().find(|e| e.is_of(kind))
    }

    /// The same, if it has failures in the window.
    pub fn active(&self, pod: Option<&str>, kind: FailureKind) -> Option<&'a Episode> {
        self.episode(pod, kind).filter(|e| e.recent_failed > 0)
    }

    /// The pods that have such failures in the window.
    pub fn failing_pods(&self, kind: FailureKind) -> impl Iterator<Item = (&str, &'a Episode)> {
        self.pods.iter().filter_map(move |(name, pod)| {
            let episode = pod.figures.episodes.iter().find(|e| e.is_of(kind))?;
            (episode.recent_failed > 0).then_some((name.as_str(), episode))
        })
    }

    /// Failures of a signal in the window for any cause, and its attempts. Both are 0 if nothing has failed.
    pub fn totals(&self, pod: Option<&str>, signal: Signal) -> (u64, u64) {
        let episodes = self.figures(pod).into_iter().flat_map(|of| &of.episodes);
        let episodes = episodes.filter(|e| e.signal == signal);
        let (failed, attempts) = episodes.fold((0_u64, 0), |(failed, attempts), e| {
            let failed = failed.saturating_add(e.recent_failed);
            (failed, e.recent_attempts.max(attempts))
        });
        (failed, attempts.max(failed))
    }

    /// A pod's attempts in the window. If none has failed, an observation may leave their number out, and only show that
    /// there was one.
    pub fn attempts(&self, pod: &str, signal: Signal) -> u64 {
        let counted = self
            .figures(Some(pod))
            .and_then(|of| of.recent_attempts.get(signal.name()).copied());
        let least = u64::from(self.failure_ratio(pod, signal).is_some());
        counted
            .unwrap_or(least)
            .max(self.totals(Some(pod), signal).1)
    }

    /// The share of a pod's attempts that failed in the window. `None` without attempts.
    pub fn failure_ratio(&self, pod: &str, signal: Signal) -> Option<f64> {
        let ratios = &self.figures(Some(pod))?.failure_ratio;
        ratios.get(signal.name()).copied()
    }

    /// The figures of a destination that has answered nobody since its last failure.
    pub fn dead(&self, address: SocketAddr) -> Option<&'a DeadEndpoint> {
        self.dead.get(&address).copied()
    }

    /// The same with the attempts of one client, if it has made any.
    pub fn dead_for(&self, pod: &str, address: SocketAddr) -> Option<&'a DeadEndpoint> {
        let pod = self.pods.get(pod)?;
        let key = (&*pod.namespace, &*pod.pod, address);
        self.dead_of_pod.get(&key).copied()
    }

    /// When the pod was created. `None` if that was long ago, or is not known because the agent is younger.
    pub fn created(&self, pod: &str) -> Option<SystemTime> {
        let since = *self.new_pods.get(pod)?.since;
        let watched = *self.snapshot.watched_since;
        (seconds_between(watched, since).abs() > FIRST_POD_LIST).then_some(since)
    }

    /// The seconds since then.
    pub fn age_of(&self, pod: &str) -> Option<f64> {
        self.created(pod).map(|created| self.age(created))
    }

    /// The seconds that this pod may take to start.
    pub fn startup(&self, pod: &str) -> f64 {
        let new = self.new_pods.get(pod);
        POD_STARTS.max(new.and_then(|of| of.startup_seconds).unwrap_or_default() as f64)
    }

    /// True if the pod was created so shortly before this time that it may not serve yet.
    pub fn is_starting(&self, pod: &str, time: SystemTime) -> bool {
        self.created(pod)
            .is_some_and(|created| seconds_between(created, time) < self.startup(pod))
    }

    /// True if a proxy in this pod, or in any, has accepted connections in place of their servers.
    pub fn is_meshed(&self, pod: Option<&str>) -> bool {
        self.figures(pod).is_some_and(|of| of.proxied_connects > 0)
    }

    /// The neighbour table of this family.
    pub fn table(&self, family: Family) -> Option<&'a Table> {
        let mut tables = self.snapshot.tables.iter();
        tables.find(|table| table.family == family)
    }

    fn hook(&self, hook: Hook) -> Option<&'a snapshot::Hook> {
        self.snapshot.hooks.iter().find(|of| of.name == hook)
    }

    /// True if that hook sees everything that it is made for.
    pub fn is_attached(&self, hook: Hook) -> bool {
        self.hook(hook).is_some_and(snapshot::Hook::is_attached)
    }

    /// True if that hook does not run at all.
    pub fn lacks(&self, hook: Hook) -> bool {
        self.hook(hook)
            .is_some_and(|hook| !hook.is_attached() && hook.state != State::Degraded)
    }

    /// True if that hook's failures of the window, or of just before it, may have no event.
    pub fn has_gaps(&self, hook: Hook) -> bool {
        self.hook(hook).is_some_and(|of| self.lacks_details(of))
    }

    /// The same for a hook of the snapshot.
    pub fn lacks_details(&self, hook: &snapshot::Hook) -> bool {
        let snapshot = self.snapshot;
        // The agent does not know yet what was lost since its last reading.
        let recent = LONGEST_ATTEMPT + snapshot.window_seconds + snapshot.read_age_seconds;
        hook.last_lost.is_some_and(|at| self.age(at) <= recent)
    }

    /// True if the agent knows pods of a cluster, so that its users have `kubectl`.
    pub fn is_in_cluster(&self) -> bool {
        let mut sources = self.snapshot.sources.iter();
        sources.any(|source| matches!(&*source.name, "kubernetes" | "cri") && source.pods > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_event_loss_does_not_mark_details_as_missing() {
        let snapshot = Snapshot {
            time: "2026-01-02T12:00:00Z".into(),
            window_seconds: 60.0,
            ..Snapshot::default()
        };
        let lacks = |lost, last_lost: Option<&str>| {
            Counters::of(&snapshot).lacks_details(&snapshot::Hook {
                lost,
                last_lost: last_lost.map(Into::into),
                ..snapshot::Hook::default()
            })
        };
        assert!(!lacks(0, None));
        assert!(!lacks(7, Some("2026-01-01T12:00:00Z")));
        assert!(lacks(7, Some("2026-01-02T11:58:00Z")));
    }
}
