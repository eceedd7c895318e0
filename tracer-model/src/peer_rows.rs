//! Limits the rows of datagrams and lookups in a snapshot. The pods take turns, so that one with many peers displaces no other.
//! The rows that do not fit are merged, so that their pods' totals stay right.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
};

use crate::{
    flow::Side,
    peer_counts::{Datagrams, ServerLookups},
    snapshot::Snapshot,
};

/// Keeps at most so many rows in each list, and counts the others in [`Snapshot::peer_rows_cut`].
pub fn shorten(snapshot: &mut Snapshot, most: usize) {
    let cut = &mut snapshot.peer_rows_cut;
    for (count, removed) in [
        (&mut cut.datagrams, limit(&mut snapshot.datagrams, most)),
        (
            &mut cut.lookups,
            limit(&mut snapshot.lookups_by_server, most),
        ),
    ] {
        *count = count.saturating_add(removed as u64);
    }
}

/// Keeps only the rows of these pods.
pub fn retain(snapshot: &mut Snapshot, is_kept: impl Fn(&str) -> bool) {
    fn of_list<R: Row>(rows: &mut Vec<R>, is_kept: impl Fn(&str) -> bool) {
        rows.retain(|row| is_kept(row.group().0));
        rows.shrink_to_fit();
    }
    of_list(&mut snapshot.datagrams, &is_kept);
    of_list(&mut snapshot.lookups_by_server, &is_kept);
}

/// The number of rows in both lists.
pub fn len(snapshot: &Snapshot) -> usize {
    snapshot.datagrams.len() + snapshot.lookups_by_server.len()
}

trait Row: Sized {
    /// The pod, whether it was replaced, and its side.
    fn group(&self) -> (&str, bool, Side);
    fn is_merged(&self) -> bool;
    /// Whether it has failures, and its calls.
    fn importance(&self) -> (bool, u64);
    /// Adds another row of its group. The result has no address, and a port only if both have the same.
    fn merge(&mut self, other: Self);
}

/// Returns how many rows with an address were merged or removed.
fn limit<R: Row>(rows: &mut Vec<R>, most: usize) -> usize {
    if rows.len() <= most {
        return 0;
    }
    let named = |rows: &[R]| rows.iter().filter(|row| !row.is_merged()).count();
    let before = named(rows);
    let mut groups: BTreeMap<_, Vec<R>> = BTreeMap::new();
    for row in rows.drain(..) {
        let (pod, is_replaced, side) = row.group();
        let group = groups.entry((pod.to_owned(), is_replaced, side));
        group.or_default().push(row);
    }
    let mut groups: Vec<Vec<R>> = groups.into_values().collect();
    // The highest number of rows that each group may have.
    let fits = |share: &usize| {
        groups
            .iter()
            .map(|own| own.len().min(*share))
            .sum::<usize>()
            <= most
    };
    let shares: Vec<usize> = (1..=most).collect();
    let share = shares.partition_point(fits).max(1);
    for own in &mut groups {
        if own.len() > share {
            own.sort_by_key(|row| (row.is_merged(), Reverse(row.importance())));
            let last = named(own).min(share - 1);
            for row in own.split_off(last + 1) {
                own[last].merge(row);
            }
        }
    }
    rows.extend(groups.into_iter().flatten());
    if rows.len() > most {
        rows.sort_by_key(|row| Reverse(row.importance()));
        rows.truncate(most);
    }
    before - named(rows)
}

impl Row for Datagrams {
    fn group(&self) -> (&str, bool, Side) {
        (&self.pod, self.pod_replaced, self.side)
    }

    fn is_merged(&self) -> bool {
        self.merged
    }

    fn importance(&self) -> (bool, u64) {
        (
            !self.errors.is_empty(),
            self.sent.saturating_add(self.received),
        )
    }

    fn merge(&mut self, other: Self) {
        (self.address, self.merged, self.past) = (Ipv4Addr::UNSPECIFIED.into(), true, None);
        if self.port != other.port {
            self.port = 0;
        }
        add(&mut self.sent, other.sent);
        add(&mut self.received, other.received);
        add(&mut self.bytes_sent, other.bytes_sent);
        add(&mut self.bytes_received, other.bytes_received);
        for (error, count) in other.errors {
            add(self.errors.entry(error).or_default(), count);
        }
    }
}

impl Row for ServerLookups {
    fn group(&self) -> (&str, bool, Side) {
        (&self.pod, self.pod_replaced, Side::Client)
    }

    fn is_merged(&self) -> bool {
        self.merged
    }

    fn importance(&self) -> (bool, u64) {
        (self.failed > 0, self.lookups)
    }

    fn merge(&mut self, other: Self) {
        let port = Some(self.server.port()).filter(|port| *port == other.server.port());
        self.server = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port.unwrap_or(0));
        (self.merged, self.past) = (true, None);
        let waited = |of: &Self| of.answer_seconds.unwrap_or_default() * of.answered as f64;
        let seconds = waited(self) + waited(&other);
        add(&mut self.lookups, other.lookups);
        add(&mut self.failed, other.failed);
        add(&mut self.answered, other.answered);
        self.answer_seconds = (self.answered > 0).then(|| seconds / self.answered as f64);
    }
}

const fn add(sum: &mut u64, count: u64) {
    *sum = sum.saturating_add(count);
}
