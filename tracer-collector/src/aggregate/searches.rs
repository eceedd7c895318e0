//! Follows names through their search lists. An application asks for `db`; its resolver tries `db.shop.svc.cluster.local`,
//! `db.svc.cluster.local` and so on. The application's lookup has failed only if none of them gets an address.
//!
//! Resolvers differ in the order, and in when they stop. So answers belong together if one name with the client's search
//! domains explains them, in any order.

mod name;
mod search;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use foldhash::HashMap;
use tracer_common::dns::{Key, Reply};

use self::search::{QUICK_NS, Search, Stems};
pub use self::{name::DnsName, search::Miss};
use crate::{hooks::answers::Answer, host::resolv_conf::ResolvConf};

const SECOND_NS: u64 = 1_000_000_000;
/// The answers for both address families come within this time. Nanoseconds.
const TWINS_NS: u64 = SECOND_NS / 2;
/// A client that had no answer for this long is forgotten. Nanoseconds.
const IDLE_NS: u64 = 600 * SECOND_NS;
/// With this many names in progress, a client's searches are decided early.
const MOST_NAMES: usize = 512;
/// The limit for all clients together. Above it, the searches of the client with the most names are decided early.
const MOST_ON_NODE: usize = 8192;
/// Maximum number of a client's names with the same first label, because they are searched one by one.
const MOST_ALIKE: usize = 128;
/// This many failed names of a client are remembered, to notice when one of them gets an address.
const WATCHED: usize = 16;

/// A result that follows from an answer, or from a timeout.
#[derive(Clone, Debug)]
pub enum Decided {
    /// Lookups have failed.
    Miss(Box<Miss>),
    /// A name that had failed has got an address from this server, at this time of the kernel.
    Found(DnsName, SocketAddr, u64),
    /// This many queries were answered NXDOMAIN for a name that then got an address.
    Detour(u64),
    /// The question with this tag got NXDOMAIN in a search that then succeeded.
    Passed(u64),
    /// Searches were forgotten, because there were too many, or because answers are missing.
    Incomplete,
}

/// A search that has just ended with an address or a server error.
struct Ended {
    name: DnsName,
    stems: Stems,
    at_ns: u64,
    ending: Ending,
    /// The client's port and the ID of the query.
    query: (u16, u16),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Ipv4Address,
    Ipv6Address,
    Other,
}

/// The names of a client with the same first label.
#[derive(Default)]
struct Alike {
    searches: Vec<Search>,
    ended: Vec<Ended>,
}

#[derive(Default)]
struct Client {
    names: HashMap<DnsName, Alike>,
    /// An upper bound for the number of searches and ended names.
    size: usize,
    failed: VecDeque<DnsName>,
    /// False for a client that asks for IPv6 addresses only.
    asks_ipv4: bool,
    last_ns: u64,
}

/// The searches of all clients.
pub struct Searches {
    clients: HashMap<Key, Client>,
    size: usize,
    /// How long the next answer of a search may take. Nanoseconds.
    patience_ns: u64,
    decided: Vec<(Key, Decided)>,
}

impl Searches {
    /// `timeout_ns`: when a query without an answer fails.
    pub fn new(timeout_ns: u64) -> Self {
        Self {
            clients: HashMap::default(),
            size: 0,
            patience_ns: timeout_ns + SECOND_NS,
            decided: Vec::new(),
        }
    }

    /// True if no name is in progress.
    pub const fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// What was decided since the last call.
    pub fn take(&mut self) -> Vec<(Key, Decided)> {
        std::mem::take(&mut self.decided)
    }

    /// Adds an answer for this name. `conf`: the client's settings.
    pub fn add(&mut self, answer: &Answer, name: &DnsName, conf: Option<&Arc<ResolvConf>>) {
        let (key, now_ns) = (answer.head.key, answer.head.ktime_ns);
        if !self.clients.contains_key(&key) {
            // A container that restarts has another cgroup.
            let earlier = self
                .clients
                .iter()
                .filter(|(other_key, _)| other_key.net_cookie == key.net_cookie);
            let failed = earlier
                .flat_map(|(_, other)| &other.failed)
                .take(WATCHED)
                .cloned()
                .collect();
            self.clients.insert(
                key,
                Client {
                    failed,
                    ..Client::default()
                },
            );
        }
        let client = self.clients.entry(key).or_default();
        let before = client.size;
        let mut decide = |decided| self.decided.push((key, decided));
        if client.add(answer, name, conf, &mut decide) {
            client.shrink(now_ns, &mut decide);
        }
        self.size = self.size + client.size - before;
        if self.size > MOST_ON_NODE
            && let Some((key, largest)) =
                self.clients.iter_mut().max_by_key(|(_, other)| other.size)
        {
            self.size -= largest.size;
            largest.decide_early(&mut |decided| self.decided.push((*key, decided)));
        }
    }

    /// A query for this name got no answer, or was malformed. That failure is counted already, and explains why its search ends.
    pub fn cancel(&mut self, key: Key, name: &DnsName) {
        let client = self.clients.get_mut(&key);
        if let Some(alike) = client.and_then(|client| client.names.get_mut(&name.first(1))) {
            let any = Stems::of(name, None);
            alike
                .searches
                .retain(|search| search.shared(name, any).is_none());
        }
    }

    /// Ends the searches of one client, or of all (`None`), because answers are missing. Only lookups that have tried every
    /// name count as failed.
    pub fn give_up(&mut self, only: Option<Key>) {
        let mut give_up = |key: Key, client: &mut Client| {
            self.size -= client.size;
            client.decide(0, u64::MAX, &mut |decided| {
                self.decided.push((key, decided));
            });
            let mut searches = client.names.values().flat_map(|alike| &alike.searches);
            if searches.any(Search::has_waiting) {
                self.decided.push((key, Decided::Incomplete));
            }
            client.clear();
        };
        match only {
            Some(key) => self
                .clients
                .get_mut(&key)
                .into_iter()
                .for_each(|state| give_up(key, state)),
            None => self
                .clients
                .iter_mut()
                .for_each(|(key, state)| give_up(*key, state)),
        }
    }

    /// Decides the lookups that have waited long enough. All answers until now must have been added.
    pub fn expire(&mut self, now_ns: u64) {
        let ago = |time_ns| now_ns.saturating_sub(time_ns);
        self.size = 0;
        self.clients.retain(|key, client| {
            let mut decide = |decided| self.decided.push((*key, decided));
            client.decide(ago(self.patience_ns), ago(TWINS_NS), &mut decide);
            client.size = 0;
            client.names.retain(|_, alike| {
                alike
                    .searches
                    .retain(|search| !search.is_idle(ago(TWINS_NS)));
                alike
                    .ended
                    .retain(|ended| ended.at_ns >= ago(self.patience_ns));
                let size = alike.searches.len() + alike.ended.len();
                client.size += size;
                size > 0
            });
            if client.size == 0 {
                client.clear();
            }
            self.size += client.size;
            client.last_ns >= ago(IDLE_NS)
        });
    }
}

impl Client {
    /// Adds an answer. Returns true if the client has too many names now.
    fn add(
        &mut self,
        answer: &Answer,
        name: &DnsName,
        conf: Option<&Arc<ResolvConf>>,
        decide: &mut impl FnMut(Decided),
    ) -> bool {
        self.last_ns = answer.head.ktime_ns;
        self.asks_ipv4 |= !answer.is_ipv6;
        let stems = Stems::of(name, conf.map(|conf| &**conf));
        let alike = self.names.entry(name.first(1)).or_default();
        let before = alike.searches.len() + alike.ended.len();
        match answer.reply {
            Reply::Address => {
                alike.end(answer, name, stems, decide);
                self.failed.retain(|failed| {
                    let labels = failed.count();
                    let is_found = failed.common(name) == labels
                        && stems.has(labels)
                        && (conf.is_some() || name.count() == labels || name.is_of_cluster());
                    if is_found {
                        decide(Decided::Found(
                            failed.clone(),
                            answer.server(),
                            answer.head.ktime_ns,
                        ));
                    }
                    !is_found
                });
            }
            // Many servers refuse names without a dot. Any other error is a failure of its own.
            Reply::Error if name.count() > 1 || alike.searches.is_empty() => {
                alike.end(answer, name, stems, decide);
            }
            // Most names have no IPv6 address.
            Reply::Empty | Reply::Alias if answer.is_ipv6 && self.asks_ipv4 => {}
            Reply::Empty | Reply::Alias if answer.is_ipv6 => alike.end(answer, name, stems, decide),
            _ => alike.miss(answer, name, stems, conf, decide),
        }
        let size = alike.searches.len() + alike.ended.len();
        // An entry without names takes memory too.
        self.size += size.saturating_sub(before).max(usize::from(size == 0));
        size > MOST_ALIKE || self.size > MOST_NAMES
    }

    fn decide(&mut self, until_ns: u64, certain_ns: u64, decide: &mut impl FnMut(Decided)) {
        for search in self
            .names
            .values_mut()
            .flat_map(|alike| &mut alike.searches)
        {
            search.decide(until_ns, certain_ns, self.asks_ipv4, |miss| {
                if !self.failed.contains(&miss.name) {
                    self.failed.truncate(WATCHED - 1);
                    self.failed.push_front(miss.name.clone());
                }
                decide(Decided::Miss(miss.into()));
            });
        }
    }

    /// Forgets the names that got an address. If too many others are left, decides them early.
    fn shrink(&mut self, now_ns: u64, decide: &mut impl FnMut(Decided)) {
        self.names.retain(|_, alike| {
            alike.ended.drain(..alike.ended.len().saturating_sub(1));
            alike.ended.retain(|ended| now_ns < ended.at_ns + QUICK_NS);
            !alike.searches.is_empty() || !alike.ended.is_empty()
        });
        let sizes = self
            .names
            .values()
            .map(|group| group.searches.len() + group.ended.len());
        self.size = sizes.clone().sum();
        if self.size > MOST_NAMES / 2 || sizes.max() > Some(MOST_ALIKE / 2) {
            self.decide_early(decide);
        }
    }

    /// Counts the searches that have tried the plain name, and forgets those that may still get an address.
    fn decide_early(&mut self, decide: &mut impl FnMut(Decided)) {
        let mut forgotten = 0;
        for alike in self.names.values_mut() {
            forgotten += alike
                .searches
                .extract_if(.., |search| !search.has_tried_itself())
                .count();
        }
        // One search is always in progress.
        if forgotten > 1 {
            decide(Decided::Incomplete);
        }
        self.decide(u64::MAX, u64::MAX, decide);
        self.clear();
    }

    fn clear(&mut self) {
        self.names = HashMap::default();
        self.size = 0;
    }
}

impl Alike {
    /// True if the name has just had an IPv4 address. NXDOMAIN for that family then belongs to another lookup.
    fn has_ipv4(&self, ended: &Ended) -> bool {
        let is_twin =
            |other: &Ended| other.ending == Ending::Ipv4Address && other.name == ended.name;
        match ended.ending {
            Ending::Ipv4Address => true,
            Ending::Ipv6Address => self.ended.iter().any(is_twin),
            Ending::Other => false,
        }
    }

    /// Ends the searches that this answer belongs to.
    fn end(
        &mut self,
        answer: &Answer,
        name: &DnsName,
        stems: Stems,
        decide: &mut impl FnMut(Decided),
    ) {
        let is_address = answer.reply == Reply::Address;
        let mut ended = Ended {
            name: name.clone(),
            stems,
            at_ns: answer.head.ktime_ns,
            query: (answer.head.client_port, answer.head.id),
            ending: match (is_address, answer.is_ipv6) {
                (true, false) => Ending::Ipv4Address,
                (true, true) => Ending::Ipv6Address,
                (false, _) => Ending::Other,
            },
        };
        let has_ipv4 = self.has_ipv4(&ended);
        for mut search in self
            .searches
            .extract_if(.., |pending| pending.is_ended_by(name, stems))
        {
            ended.stems = search.shared(name, stems).unwrap_or(stems);
            if is_address {
                search.note_address(answer, name);
            }
            // A name that has just failed is not muted, because that would hide its next failure.
            let mut has_failed = is_address && search.was_denied(name, answer.is_ipv6)
                || has_ipv4 && search.was_denied(name, false);
            if has_ipv4 || has_failed {
                search.decide_before(name, ended.at_ns.saturating_sub(QUICK_NS), |miss| {
                    let name = miss.name.clone();
                    decide(Decided::Miss(miss.into()));
                    decide(Decided::Found(name, answer.server(), answer.head.ktime_ns));
                    has_failed = true;
                });
            }
            if is_address && !has_failed {
                decide(Decided::Detour(search.nxdomains));
                if let Some(stems) = search.shared(name, stems).filter(|_| search.has_settings()) {
                    search
                        .detours(stems)
                        .for_each(|tag| decide(Decided::Passed(tag)));
                }
            }
        }
        self.ended
            .retain(|earlier| earlier.name != *name || earlier.ending != ended.ending);
        self.ended.push(ended);
    }

    /// Adds an answer without an address to its search, or begins one.
    fn miss(
        &mut self,
        answer: &Answer,
        name: &DnsName,
        stems: Stems,
        conf: Option<&Arc<ResolvConf>>,
        decide: &mut impl FnMut(Decided),
    ) {
        let may_belong_to = |earlier: &&Ended| match answer.reply {
            _ if answer.is_ipv6 => true,
            // musl sends a query to all servers, and takes the first answer.
            _ if earlier.query == (answer.head.client_port, answer.head.id) => true,
            Reply::NxDomain => !self.has_ipv4(earlier),
            _ => earlier.ending != Ending::Ipv4Address,
        };
        let mut ended = self.ended.iter().filter(may_belong_to);
        if let Some(shared) =
            ended.find_map(|earlier| earlier.stems.shared(stems, earlier.name.common(name)))
        {
            if answer.reply == Reply::NxDomain {
                decide(Decided::Detour(1));
                if answer.is_ipv6 && conf.is_some() && !shared.has(name.count()) {
                    decide(Decided::Passed(answer.head.tag));
                }
            }
            return;
        }
        let mut searches = self.searches.iter_mut();
        if let Some((shared, search)) =
            searches.find_map(|pending| Some((pending.shared(name, stems)?, pending)))
        {
            return search.add(answer, name, shared);
        }
        let mut search = Search::new(answer, stems, conf.cloned());
        search.add(answer, name, stems);
        self.searches.push(search);
    }
}
