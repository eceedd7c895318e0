//! Turns the kernel's totals of datagrams and lookups into totals for the window, by pod and peer. The window moves as that of
//! the [flows](super::flows) does.

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant, SystemTime},
};

use foldhash::{HashMap, HashMapExt as _};
use tracer_common::{
    counters::Counters as _,
    peer_sums::{
        Key, Kind, PEER_SUMS, Sums, UNKNOWN_ERROR,
        index::{ABANDONED, ANSWERED, ERROR_ANSWERS, FAILED, RECEIVED, SENT},
    },
};
use tracer_model::{
    flow::STEPS,
    flow::Side,
    owner::Owner,
    past::{Counts, Transport},
    peer_counts::{Datagrams, ServerLookups},
    peer_rows,
    snapshot::Snapshot,
};

use super::{flows::INTERVAL, locks::lock};
use crate::{
    aggregate::past::{Called, Peer, Table, Wait},
    bpf::{address::address, maps::PeerSumMap},
    pods::{Identity, Resolver, When},
};

/// Most rows of each list of a snapshot.
const MOST: usize = 4_000;
/// Most keys of one container in the window. Further ones are merged, as in the kernel.
const MOST_OF_CONTAINER: usize = 2_560;
/// The same for the node.
const MOST_KEYS: usize = PEER_SUMS as usize;
/// A container keeps so many keys even if the node has its most.
const FEWEST_OF_CONTAINER: usize = 16;

/// See the module.
pub struct PeerSums {
    map: PeerSumMap,
    resolver: Arc<Mutex<Resolver>>,
    past: Arc<Mutex<Table>>,
    window: Duration,
    read_at: Instant,
    /// By position in the map: the generation and the totals at the last reading.
    totals: HashMap<u32, (u64, Sums)>,
    /// They outlive the kernel's entries.
    keys: HashMap<Key, Recent>,
    /// What found no place in the kernel: the total at the last reading, and the window.
    lost: (u64, Steps),
}

#[derive(Default)]
struct Recent {
    owner: Option<Arc<Owner>>,
    steps: Steps,
    /// What the past does not have yet, because the owner is not known.
    unbooked: Sums,
}

/// For each step of the window that has any counts: its start, and those counts.
#[derive(Default)]
struct Steps(VecDeque<(Instant, Sums)>);

impl Steps {
    fn add(&mut self, added: &Sums, now: Instant, window: Duration) {
        match self.0.back_mut() {
            Some((at, sums)) if now < *at + window / STEPS => sums.add(added),
            _ => {
                self.0.reserve_exact(1);
                self.0.push_back((now, *added));
            }
        }
    }

    fn expire(&mut self, now: Instant, window: Duration) {
        self.0.retain(|(at, _)| now < *at + window);
    }

    fn sum(&self) -> Sums {
        let mut sum = Sums::default();
        self.0.iter().for_each(|(_, sums)| sum.add(sums));
        sum
    }
}

impl PeerSums {
    /// Counts that an earlier agent left in the map do not count for the window.
    pub fn new(
        map: PeerSumMap,
        resolver: Arc<Mutex<Resolver>>,
        past: Arc<Mutex<Table>>,
        window: Duration,
    ) -> Self {
        let mut totals = HashMap::new();
        map.each(|place, entry| {
            totals.insert(place, (entry.generation, entry.sums));
        });
        Self {
            lost: (map.lost().unwrap_or_default(), Steps::default()),
            map,
            resolver,
            past,
            window,
            read_at: Instant::now(),
            totals,
            keys: HashMap::new(),
        }
    }

    /// Reads the map if that is due. That must happen in each period, or the kernel may evict counts that were not read.
    pub fn step(&mut self) {
        if self.read_at.elapsed() >= INTERVAL.min(self.window / STEPS) {
            self.read();
        }
    }

    fn read(&mut self) {
        let (now, window) = (Instant::now(), self.window);
        self.read_at = now;
        let mut held = HashMap::new();
        self.keys.retain(|key, recent| {
            recent.steps.expire(now, window);
            let is_kept = !recent.steps.0.is_empty();
            *held.entry(key.owner).or_insert(0) += usize::from(is_kept);
            is_kept
        });
        self.keys.shrink_to(2 * self.keys.len());
        self.map.each(|place, entry| {
            let before = self.totals.insert(place, (entry.generation, entry.sums));
            let before = before.filter(|(generation, _)| *generation == entry.generation);
            let added = entry.sums.since(&before.unwrap_or_default().1);
            if added == Sums::default() {
                return;
            }
            let mut key = entry.key;
            if !self.keys.contains_key(&key) {
                let held = held.entry(key.owner).or_insert(0);
                key = admitted(key, *held, self.keys.len());
                *held += usize::from(!self.keys.contains_key(&key));
            }
            let recent = self.keys.entry(key).or_default();
            recent.steps.add(&added, now, window);
            recent.unbooked.add(&added);
        });
        let (before, steps) = &mut self.lost;
        steps.expire(now, window);
        if let Some(lost) = self.map.lost().filter(|lost| lost > before) {
            steps.add(&Sums([lost - *before, 0, 0, 0, 0]), now, window);
            *before = lost;
        }
        let resolver = lock(&self.resolver);
        let mut new: BTreeMap<_, Row> = BTreeMap::new();
        for (
            key,
            Recent {
                owner, unbooked, ..
            },
        ) in &mut self.keys
        {
            // A static pod goes on under another uid if its mirror in the API is recreated.
            if owner
                .as_ref()
                .is_none_or(|known| resolver.is_replaced(known))
            {
                let identity =
                    Identity::local(Some(key.owner.cgroup_id), key.owner.net_cookie, key.netns());
                *owner = resolver.resolve(&identity, When::at(now)).or(owner.take());
            }
            if let Some(owner) = owner.as_ref().filter(|_| *unbooked != Sums::default()) {
                // Owners with the same name are equal.
                let uid = owner.uid().map(str::to_owned);
                let row = new.entry((Arc::clone(owner), uid, key.kind(), peer_of(key)));
                row.or_default().add(key.error(), &std::mem::take(unbooked));
            }
        }
        let mut past = lock(&self.past);
        for ((pod, _, kind, at), row) in new {
            past.book(
                &pod,
                Called::Row(peer(kind, at)),
                (row.calls(kind), 0.0),
                SystemTime::now(),
            );
        }
    }

    /// Sets the datagrams and the lookups of a snapshot.
    pub fn fill(&mut self, snapshot: &mut Snapshot) {
        self.read();
        let mut rows: BTreeMap<_, Row> = BTreeMap::new();
        for (key, recent) in &self.keys {
            let Some(owner) = &recent.owner else {
                continue;
            };
            let row = rows.entry((owner, key.kind(), key.is_merged(), peer_of(key)));
            row.or_default().add(key.error(), &recent.steps.sum());
        }
        let (mut datagrams, mut lookups) = (Vec::new(), Vec::new());
        let resolver = lock(&self.resolver);
        let table = lock(&self.past);
        for ((owner, kind, merged, at), row) in rows {
            let (pod, pod_replaced) = (owner.to_string(), resolver.is_replaced(owner));
            let (Sums(sums), calls) = (row.sums, row.calls(kind));
            let past = table.of(
                (&pod, peer(kind, at)),
                calls.failed > 0,
                Wait::default(),
                SystemTime::now(),
            );
            if kind == Kind::Lookups {
                lookups.push(ServerLookups {
                    pod,
                    pod_replaced,
                    server: at,
                    merged,
                    lookups: calls.all(),
                    failed: calls.failed,
                    answered: sums[ANSWERED] + sums[ERROR_ANSWERS],
                    answer_seconds: calls.answer_seconds,
                    past,
                });
            } else {
                datagrams.push(Datagrams {
                    pod,
                    pod_replaced,
                    side: Side::ALL[usize::from(kind == Kind::Server)],
                    address: at.ip(),
                    port: at.port(),
                    past,
                    merged,
                    sent: sums[SENT],
                    received: sums[RECEIVED],
                    bytes_sent: sums[SENT + 1],
                    bytes_received: sums[RECEIVED + 1],
                    errors: named(row.errors),
                });
            }
        }
        drop((resolver, table));
        (snapshot.datagrams, snapshot.lookups_by_server) = (datagrams.into(), lookups.into());
        snapshot.peer_rows_cut.uncounted = self.lost.1.sum().0[0];
        peer_rows::shorten(snapshot, MOST);
    }
}

fn peer_of(key: &Key) -> SocketAddr {
    let peer = key.peer();
    SocketAddr::new(address(peer.family, peer.address), peer.port)
}

fn peer(kind: Kind, at: SocketAddr) -> Peer {
    Peer::Socket {
        side: Side::ALL[usize::from(kind == Kind::Server)],
        transport: if kind == Kind::Lookups {
            Transport::Dns
        } else {
            Transport::Udp
        },
        at,
        via_proxy: false,
    }
}

/// The key under which a new one counts, if its container and the node have so many already.
const fn admitted(key: Key, of_container: usize, of_node: usize) -> Key {
    let most = if of_node < MOST_KEYS {
        MOST_OF_CONTAINER
    } else {
        FEWEST_OF_CONTAINER
    };
    if of_container < most {
        key
    } else if of_container < most + FEWEST_OF_CONTAINER && !key.is_merged() {
        key.merged()
    } else {
        key.merged().merged()
    }
}

/// The counts of all containers of a pod at one peer.
#[derive(Default)]
struct Row {
    sums: Sums,
    /// By number.
    errors: BTreeMap<u8, u64>,
}

impl Row {
    /// A datagram needs no answer, so only an error at its socket fails it.
    fn calls(&self, kind: Kind) -> Counts {
        let Sums(sums) = self.sums;
        if kind == Kind::Lookups {
            let mean_us =
                (sums[ANSWERED + 1] / 1000).checked_div(sums[ANSWERED] + sums[ERROR_ANSWERS]);
            return Counts {
                answered: sums[ANSWERED] + sums[ABANDONED],
                failed: sums[FAILED],
                answer_seconds: mean_us.map(|us| us as f64 / 1e6),
            };
        }
        let failed = self.errors.values().sum();
        let requests = sums[if kind == Kind::Server { RECEIVED } else { SENT }];
        Counts {
            answered: requests.saturating_sub(failed),
            ..Counts::failed(failed)
        }
    }

    fn add(&mut self, error: u8, sums: &Sums) {
        if error == 0 {
            self.sums.add(sums);
        } else {
            *self.errors.entry(error).or_default() += sums.0[0];
        }
    }
}

/// Errors of an unknown kind count for the only known one.
fn named(mut errors: BTreeMap<u8, u64>) -> BTreeMap<String, u64> {
    if errors.len() == 2
        && let Some(unknown) = errors.remove(&UNKNOWN_ERROR)
    {
        for count in errors.values_mut() {
            *count += unknown;
        }
    }
    let mut named = BTreeMap::new();
    for (error, count) in errors {
        *named.entry(name(error).to_owned()).or_default() += count;
    }
    named
}

fn name(error: u8) -> &'static str {
    match i32::from(error) {
        libc::EACCES => "EACCES",
        libc::EADDRNOTAVAIL => "EADDRNOTAVAIL",
        libc::ECONNABORTED => "ECONNABORTED",
        libc::ECONNREFUSED => "ECONNREFUSED",
        libc::EHOSTDOWN => "EHOSTDOWN",
        libc::EHOSTUNREACH => "EHOSTUNREACH",
        libc::EINVAL => "EINVAL",
        libc::EMSGSIZE => "EMSGSIZE",
        libc::ENETDOWN => "ENETDOWN",
        libc::ENETUNREACH => "ENETUNREACH",
        libc::ENOBUFS => "ENOBUFS",
        libc::ENODEV => "ENODEV",
        libc::ENOMEM => "ENOMEM",
        libc::ENONET => "ENONET",
        libc::ENOPROTOOPT => "ENOPROTOOPT",
        libc::EPERM => "EPERM",
        libc::EPROTO => "EPROTO",
        _ => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use tracer_common::dns::{self, Server};

    use super::*;

    #[test]
    fn counts_leave_the_window_with_their_step() {
        let (start, window) = (Instant::now(), Duration::from_mins(1));
        let at = |second| start + Duration::from_secs(second);
        let mut steps = Steps::default();
        for second in [0, 4, 5, 30] {
            steps.add(&Sums([1; 5]), at(second), window);
        }
        let counts = [59, 60, 65, 90].map(|second| {
            steps.expire(at(second), window);
            steps.sum().0[0]
        });
        assert_eq!(counts, [4, 2, 1, 0]);
    }

    #[test]
    fn a_full_node_merges_only_the_keys_of_containers_that_have_many() {
        let peer = Server {
            port: 8125,
            ..Server::default()
        };
        let key = Key::new(dns::Key::default(), 1, Kind::Client, &peer);
        for (of_container, of_node, expected) in [
            (1_000, 1_000, key),
            (MOST_OF_CONTAINER, MOST_OF_CONTAINER, key.merged()),
            (3, MOST_KEYS, key),
            (1_000, MOST_KEYS, key.merged().merged()),
        ] {
            assert_eq!(admitted(key, of_container, of_node), expected);
        }
    }

    #[test]
    fn an_unknown_error_counts_for_the_only_known_one() {
        let names = |errors: &[(u8, u64)]| format!("{:?}", named(errors.iter().copied().collect()));
        assert_eq!(
            names(&[(111, 9), (UNKNOWN_ERROR, 1)]),
            r#"{"ECONNREFUSED": 10}"#
        );
        assert_eq!(names(&[(UNKNOWN_ERROR, 1)]), r#"{"unknown": 1}"#);
    }
}
