//! A day of the calls between each workload of the node and each of its peers. Rows belong to workloads, so they outlive pods.

mod failed;
mod peer;
mod rollouts;
mod row;
mod saved;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    hash::Hasher as _,
    time::{Duration, SystemTime},
};

use siphasher::sip::SipHasher13;
use tracer_model::{
    flow::Side,
    owner::{Owner, OwnerRef, workload_by_name},
    past::{Counts, Past, Transport},
};

pub use self::{
    failed::{Called, FailedCalls},
    peer::Peer,
    row::{Sum, Wait},
};
use self::{peer::MOST_ROWS, rollouts::Rollouts, row::Row};

/// Most bytes of all rows. Above it, those that were not used for the longest time are removed.
const MOST_BYTES: usize = 7_680 << 10;
/// A workload that has its most rows loses those without a call for so many seconds.
const IDLE: u32 = 600;
/// Seconds between two sweeps.
const SWEEP: u32 = 60;

/// All rows of the node.
#[derive(Debug, PartialEq)]
pub struct Table {
    /// For the hashes of names.
    key: [u8; 16],
    workloads: BTreeMap<Box<str>, Vec<Row>>,
    /// In seconds since 1970, as all times here.
    swept: u32,
    failed: FailedCalls,
    /// Of the workloads that look up names.
    rollouts: Rollouts,
}

impl Default for Table {
    fn default() -> Self {
        let mut key = [0; 16];
        getrandom::fill(&mut key).expect("the kernel gives random bytes");
        Self {
            key,
            workloads: BTreeMap::new(),
            swept: 0,
            failed: FailedCalls::default(),
            rollouts: Rollouts::default(),
        }
    }
}

fn workload(pod: &str) -> &str {
    workload_by_name(pod).unwrap_or(pod)
}

fn seconds(time: SystemTime) -> u32 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    u32::try_from(since.unwrap_or_default().as_secs()).unwrap_or(u32::MAX)
}

impl Table {
    /// Adds calls of a pod that have just ended, each with the seconds of a wait that ended with them, or 0.
    pub fn book(&mut self, pod: &Owner, called: Called, calls: (Counts, f64), now: SystemTime) {
        let name = pod.to_string();
        let peer = match &called {
            Called::Connects(at) => Peer::server(Transport::Tcp, *at),
            Called::Row(peer) => *peer,
            Called::Name(asked) => self.name(&name, asked),
        };
        self.failed.add(pod, called, calls.0.failed);
        self.add(&name, peer, calls, now);
    }

    /// Notes the age of the first connection whose calls were just booked. They may be the first of their row.
    pub fn began(&mut self, pod: &Owner, peer: Peer, age: Duration) {
        let rows = self.workloads.get_mut(workload(&pod.to_string()));
        if let Some(row) = rows.and_then(|rows| rows.iter_mut().find(|row| row.peer == peer)) {
            row.began(age.as_secs_f64().round() as u32);
        }
    }

    /// The failed calls that were booked since the last time.
    pub fn take_failed(&mut self) -> FailedCalls {
        std::mem::take(&mut self.failed)
    }

    /// Adds calls to the row of a pod (`NS/NAME`).
    fn add(&mut self, pod: &str, peer: Peer, (calls, waited): (Counts, f64), now: SystemTime) {
        if calls.all() == 0 {
            return;
        }
        let now = seconds(now);
        if now.abs_diff(self.swept) >= SWEEP {
            self.sweep(now);
        }
        let rows = self.workloads.entry(workload(pod).into()).or_default();
        let place = |rows: &[Row], peer| rows.iter().position(|row| row.peer == peer);
        let is_full = || count(rows, peer.side()) >= MOST_ROWS;
        let peer = match place(rows, peer) {
            None if is_full() => peer.others(),
            _ => peer,
        };
        let own = place(rows, peer).unwrap_or_else(|| {
            rows.reserve_exact(1);
            rows.push(Row::new(peer, now));
            rows.len() - 1
        });
        let is_name = matches!(peer, Peer::Name(_));
        let rollout = is_name.then(|| self.rollouts.note(workload(pod), pod, now));
        let earlier = rows[own].predecessor(rows, rollout.flatten(), now);
        rows[own].add(calls, waited, earlier, now);
    }

    /// The row of a name that a pod asks for.
    pub fn name(&self, pod: &str, name: &str) -> Peer {
        let hash = |parts: &[&str]| {
            let mut hasher = SipHasher13::new_with_key(&self.key);
            hasher.write(parts.concat().as_bytes());
            Peer::Name(hasher.finish())
        };
        // An answer has the whole name, and a lookup that fails has the name as the program wrote it.
        let name = name.split_once(".svc.").map_or(name, |(short, _)| short);
        let in_namespace = hash(&[name, ".", OwnerRef::of(pod).namespace]);
        (self.row(pod, in_namespace)).map_or_else(|| hash(&[name]), |row| row.peer)
    }

    fn row(&self, pod: &str, peer: Peer) -> Option<&Row> {
        let rows = self.workloads.get(workload(pod))?;
        rows.iter().find(|row| row.peer == peer)
    }

    /// The past of a pod's calls, if some of the window have failed, if they hang, or if they are slower than before.
    pub fn of(
        &self,
        (pod, peer): (&str, Peer),
        has_failures: bool,
        wait: Wait,
        now: SystemTime,
    ) -> Option<Box<Past>> {
        let (rows, now) = (self.workloads.get(workload(pod))?, seconds(now));
        // A peer has no row until one of its calls has ended.
        let waiting = Row::new(peer, now.saturating_sub(wait.seconds as u32));
        let own = self.row(pod, peer);
        let past = own.unwrap_or(&waiting).past(rows, wait, now);
        (has_failures && own.is_some() || past.hangs || past.slower.is_some()).then(|| past.into())
    }

    /// The rows that have calls in this period.
    pub fn between(&self, from: SystemTime, until: SystemTime) -> impl Iterator<Item = Sum<'_>> {
        let period = [from, until].map(seconds);
        self.workloads.iter().flat_map(move |(workload, rows)| {
            rows.iter().filter_map(move |row| row.sum(workload, period))
        })
    }

    /// Makes old steps coarser, and removes what is too old or too much.
    fn sweep(&mut self, now: u32) {
        self.swept = now;
        for rows in self.workloads.values_mut() {
            let sides = [None, Some(Side::Client), Some(Side::Server)];
            let full = sides.map(|side| (count(rows, side) >= MOST_ROWS).then_some(side));
            rows.retain_mut(|row| {
                let is_idle = now.saturating_sub(row.last) >= IDLE;
                row.age(now) && !(is_idle && full.contains(&Some(row.peer.side())))
            });
        }
        let rows = self.workloads.values().flatten();
        let mut sizes: Vec<_> = rows.map(|row| (row.rank(), row.bytes())).collect();
        sizes.sort_unstable();
        let mut excess = self.bytes().saturating_sub(MOST_BYTES);
        let lost = sizes.into_iter().take_while(|(_, bytes)| {
            let is_lost = excess > 0;
            excess = excess.saturating_sub(*bytes);
            is_lost
        });
        // Many rows have the same rank, so only as many of the last one are removed as needed.
        let mut lost: BTreeMap<_, usize> = lost.fold(BTreeMap::new(), |mut all, (rank, _)| {
            *all.entry(rank).or_default() += 1;
            all
        });
        self.workloads.retain(|_, rows| {
            rows.retain(|row| {
                let left = lost.get_mut(&row.rank()).filter(|left| **left > 0);
                left.map(|left| *left -= 1).is_none()
            });
            rows.shrink_to_fit();
            !rows.is_empty()
        });
        (self.rollouts).retain(|workload| self.workloads.contains_key(workload));
    }

    /// The memory of all rows and their workloads.
    fn bytes(&self) -> usize {
        let of_workload = |(name, rows): (&str, &[Row])| {
            name.len()
                + 2 * size_of::<(Box<str>, Vec<Row>)>()
                + rows.iter().map(Row::bytes).sum::<usize>()
        };
        let all = self.workloads.iter();
        all.map(|(name, rows)| of_workload((name, rows))).sum()
    }
}

fn count(rows: &[Row], side: Option<Side>) -> usize {
    rows.iter().filter(|row| row.peer.side() == side).count()
}
