//! The sampled DNS queries of the window, each with its result. Only failures keep their names; the others keep hashes,
//! which show whether they are in the same domain. [`groups`], [`load`], [`paths`] and [`replicas`] turn them into facts.

mod forwarded;
mod groups;
mod load;
mod paths;
mod replicas;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, hash::BuildHasher as _, net::IpAddr, ops::Range, sync::Arc};

use foldhash::{HashMap, fast::RandomState};
use tracer_common::dns::{
    Key, Outcome, SHARES, Server, TYPE_A,
    sample::{AT_SERVER, LAST, MORE, OVER_TCP, TRUNCATED},
    share_of,
};
use tracer_model::{
    facts::{QueryResult, ReplicaAnswers},
    owner::Owner,
};

use super::searches::DnsName;
use crate::{bpf::address::address, hooks::samples::Message, settings::NamePattern};

/// Maximum number of ended queries that are kept, and of queries that wait for their answers.
const MOST: usize = 12_288;
const MOST_WAITING: usize = 4096;
/// Maximum number of waiting copies of one query.
const MOST_COPIES: usize = 8;
/// An answer may come this much later than usual without a fault. Nanoseconds.
const JITTER_NS: u64 = 100_000_000;
/// Maximum number of gaps in the sample that are kept.
const MOST_GAPS: usize = 256;
/// A domain consists of at most this many last labels of a name.
const DEPTH: usize = 8;
/// An answer with more bytes needs EDNS or TCP.
const LARGE: u16 = 512;

/// The owner of a socket.
#[derive(Clone, Copy, Debug)]
pub struct Asker {
    /// Its cgroup and namespace.
    pub key: Key,
    /// Inode of that namespace.
    pub netns: u32,
    /// The process that has sent a query.
    pub pid: u32,
}

/// A name that one pod has asked for, with its search domain.
#[derive(Clone, Debug)]
pub struct Dispute {
    /// Who has asked.
    pub pod: Arc<Owner>,
    /// The name in the queries.
    pub name: String,
    /// What each replica has said.
    pub replicas: Vec<ReplicaAnswers>,
}

/// One transmission of a query.
#[derive(Clone, Debug)]
struct Query {
    at_ns: u64,
    /// When its answer was seen, or when it timed out.
    end_ns: u64,
    asker: Asker,
    own: IpAddr,
    peer: IpAddr,
    /// The client's port and the server's.
    ports: [u16; 2],
    backend: paths::Backend,
    /// Hashes of its last label, its last two labels and so on, and then of the whole name.
    ends: [u32; DEPTH + 1],
    kind: u16,
    /// The flags of its sample.
    flags: u8,
    of_cluster: bool,
    is_large: bool,
    result: QueryResult,
    name: Option<DnsName>,
}

/// A question of one pod.
type Question = (Key, u32, u16);

impl Query {
    const fn is_at_server(&self) -> bool {
        self.flags & AT_SERVER != 0
    }

    const fn took_ns(&self) -> u64 {
        self.end_ns.saturating_sub(self.at_ns)
    }

    const fn question(&self) -> Question {
        (self.asker.key, self.ends[DEPTH], self.kind)
    }
}

/// Matches an answer to its query: the namespace's cookie, whether this is the server's side, the client's
/// port, and the transaction id.
type Exchange = (u64, bool, u16, u16);

/// The sampled queries: those that wait for an answer, and those that have ended in the window.
pub struct Queries {
    slow_ns: u64,
    timeout_ns: u64,
    ignored: Vec<NamePattern>,
    hasher: RandomState,
    waiting: HashMap<Exchange, Vec<Query>>,
    /// For each group of namespaces ([`share_of`]), the usual time until an answer. Only queries that were sent once count.
    usual_ns: Vec<u64>,
    /// The queries that have a result, in the order in which they got it.
    ended: VecDeque<Query>,
    /// For each question in `ended`: whether it has got records, and whether it has got NXDOMAIN.
    answers: HashMap<Question, [bool; 2]>,
    /// The periods in which queries may be missing: those of one group of namespaces, or of all (`None`).
    gaps: VecDeque<(Option<u32>, Range<u64>)>,
    /// The start of the last query that failed. Truncation does not count, because it is usual.
    pub failed_ns: u64,
}

fn ip(end: Server) -> IpAddr {
    address(end.family, end.address).to_canonical()
}

impl Queries {
    /// The arguments are `--dns-slow`, `--dns-timeout` and `--ignore-name`.
    pub fn new(slow_ns: u64, timeout_ns: u64, ignored: Vec<NamePattern>) -> Self {
        Self {
            slow_ns,
            timeout_ns,
            ignored,
            hasher: RandomState::default(),
            waiting: HashMap::default(),
            usual_ns: vec![0; SHARES as usize],
            ended: VecDeque::new(),
            answers: HashMap::default(),
            gaps: VecDeque::from([(None, 0..u64::MAX)]),
            failed_ns: 0,
        }
    }

    /// True if it has no query.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.ended.is_empty()
    }

    /// Adds a query or an answer.
    pub fn add(&mut self, message: &Message) {
        let head = &message.head;
        let is_server = message.has(AT_SERVER);
        let exchange = (head.key.net_cookie, is_server, head.client.port, head.id);
        let (own, peer) = if is_server {
            (head.server, head.client)
        } else {
            (head.client, head.server)
        };
        let Some((name, kind)) = message.question else {
            return self.answer(exchange, ip(peer), message);
        };
        if message.has(LAST) || self.waiting.len() >= MOST_WAITING {
            self.begin_gap(Some(share_of(head.key.net_cookie)), head.ktime_ns);
        }
        let Some(name) = DnsName::new(name).filter(|_| self.waiting.len() < MOST_WAITING) else {
            return;
        };
        // Any end of the name may be shown as its domain.
        let (of_cluster, name) = (name.is_of_cluster(), name.masked());
        let mut ends = [self.hash(name.ends().next().unwrap_or_default()); DEPTH + 1];
        for (end, labels) in name.ends().zip((1..=name.count()).rev()) {
            if labels <= DEPTH {
                ends[labels - 1] = self.hash(end);
            }
        }
        let copies = self.waiting.entry(exchange).or_default();
        if copies.len() < MOST_COPIES {
            copies.push(Query {
                at_ns: head.ktime_ns,
                end_ns: head.ktime_ns + self.timeout_ns,
                asker: Asker {
                    key: head.key,
                    netns: head.netns,
                    pid: head.pid,
                },
                own: ip(own),
                peer: ip(peer),
                ports: [head.client.port, head.server.port],
                backend: paths::Backend::New,
                ends,
                kind,
                flags: head.flags,
                of_cluster,
                is_large: false,
                result: QueryResult::Silent,
                name: Some(name),
            });
        }
    }

    fn hash(&self, name: &[u8]) -> u32 {
        self.hasher.hash_one(name) as u32
    }

    /// The copy of a query that an answer belongs to. NAT may have changed the peer.
    fn answered(&mut self, exchange: Exchange, peer: IpAddr, at_ns: u64) -> Option<Query> {
        let mut copies = self.waiting.remove(&exchange)?;
        let place = copies.iter().rposition(|copy| copy.peer == peer);
        let last = copies.remove(place.unwrap_or(copies.len() - 1));
        let took_ns = at_ns.saturating_sub(last.at_ns);
        let usual_ns = &mut self.usual_ns[share_of(exchange.0) as usize];
        let query = match copies.iter().position(|copy| copy.peer == last.peer) {
            // The answer is for the first copy: that was not lost, and the client only repeated it while it waited.
            Some(first) if took_ns > JITTER_NS + 2 * *usual_ns => {
                let first = copies.remove(first);
                copies.retain(|copy| copy.peer != last.peer);
                first
            }
            Some(_) => last,
            None => {
                if took_ns < self.slow_ns {
                    *usual_ns = usual_ns.midpoint(took_ns);
                }
                last
            }
        };
        if !copies.is_empty() {
            self.waiting.insert(exchange, copies);
        }
        Some(query)
    }

    fn answer(&mut self, exchange: Exchange, peer: IpAddr, message: &Message) {
        let head = &message.head;
        if let Some(query) = self.answered(exchange, peer, head.ktime_ns) {
            let is_slow = head.ktime_ns >= query.at_ns + self.slow_ns;
            let outcome = Outcome::ALL.get(usize::from(head.outcome)).copied();
            let result = match outcome {
                Some(Outcome::ServFail) => QueryResult::Servfail,
                Some(Outcome::Refused) => QueryResult::Refused,
                _ if Outcome::is_error(head.outcome) => QueryResult::Error,
                _ if is_slow => QueryResult::Slow,
                _ if message.has(TRUNCATED) => QueryResult::Truncated,
                Some(Outcome::NoError) => QueryResult::Answer,
                _ if self.is_ignored(&query) => QueryResult::Answer,
                Some(Outcome::NoData) if query.kind == TYPE_A => QueryResult::Empty,
                _ => QueryResult::Negative,
            };
            self.end(Query {
                end_ns: head.ktime_ns,
                is_large: head.len > LARGE,
                result,
                ..query
            });
        }
        if message.has(MORE) {
            let is_same =
                |key: &Exchange| (key.0, key.1, key.2) == (exchange.0, exchange.1, exchange.2);
            (self.waiting).retain(|key, copies| !is_same(key) || copies[0].flags & OVER_TCP == 0);
        }
    }

    /// True if the query's name matches `--ignore-name`, so that it needs no address. A search domain may follow that name.
    fn is_ignored(&self, query: &Query) -> bool {
        let name = query.name.iter().filter(|_| !self.ignored.is_empty());
        name.flat_map(|name| (1..=name.count()).map(|labels| name.first(labels).to_string()))
            .any(|name| self.ignored.iter().any(|pattern| pattern.matches(&name)))
    }

    fn end(&mut self, mut query: Query) {
        let seen = self.note_answer(&query);
        if !query.result.is_failure() && seen != [true; 2] {
            query.name = None;
        } else if query.result != QueryResult::Truncated {
            self.failed_ns = self.failed_ns.max(query.at_ns);
        }
        if self.ended.len() >= MOST
            && let Some(oldest) = self.ended.pop_front()
        {
            // The first gap covers everything before the oldest query that is kept.
            self.gaps[0].1.end = self.gaps[0].1.end.max(oldest.end_ns);
        }
        self.ended.push_back(query);
    }

    fn note_answer(&mut self, query: &Query) -> [bool; 2] {
        let place = match query.result {
            QueryResult::Answer => 0,
            QueryResult::Negative if query.kind == TYPE_A => 1,
            _ => return [false; 2],
        };
        let seen = self.answers.entry(query.question()).or_default();
        seen[place] = true;
        *seen
    }

    /// From this time on, queries of this group of namespaces, or of all (`None`), may be missing.
    pub fn begin_gap(&mut self, share: Option<u32>, at_ns: u64) {
        let mut open = self
            .gaps
            .iter()
            .filter(|(_, period)| period.end == u64::MAX);
        if open.any(|(gap_share, _)| gap_share.is_none() || *gap_share == share) {
            return;
        }
        if self.gaps.len() >= MOST_GAPS
            && let Some((_, oldest)) = self.gaps.remove(1)
        {
            self.gaps[0].1.end = self.gaps[0].1.end.max(oldest.end);
        }
        self.gaps.push_back((share, at_ns..u64::MAX));
    }

    /// From this time on, the sample is complete again.
    pub fn end_gaps(&mut self, at_ns: u64) {
        for (_, gap) in self
            .gaps
            .iter_mut()
            .filter(|(_, period)| period.end == u64::MAX)
        {
            gap.end = at_ns;
        }
    }

    /// Discards the waiting queries after records were lost, because their answers may be among those records.
    pub fn give_up(&mut self, now_ns: u64) {
        let waiting = std::mem::take(&mut self.waiting).into_values().flatten();
        self.begin_gap(
            None,
            waiting.map(|query| query.at_ns).fold(now_ns, u64::min),
        );
    }

    /// Ends the queries that have timed out, and discards those before the window. All records until now must
    /// have been added.
    pub fn expire(&mut self, now_ns: u64, from_ns: u64) {
        let mut silent = Vec::new();
        self.waiting.retain(|_, copies| {
            silent.extend(copies.extract_if(.., |sent| sent.end_ns <= now_ns));
            !copies.is_empty()
        });
        silent.sort_unstable_by_key(|sent| sent.at_ns);
        for query in silent {
            self.end(query);
        }
        let old = self
            .ended
            .iter()
            .take_while(|done| done.end_ns < from_ns)
            .count();
        self.ended.drain(..old);
        self.gaps[0].1.end = self.gaps[0].1.end.max(from_ns);
        if self.ended.is_empty() {
            self.ended = VecDeque::new();
            self.answers = HashMap::default();
        } else if self.answers.len() > MOST {
            self.renew_answers();
        }
    }

    /// Rebuilds `answers` from the queries that are still kept.
    fn renew_answers(&mut self) {
        let ended = std::mem::take(&mut self.ended);
        self.answers.clear();
        for query in &ended {
            self.note_answer(query);
        }
        self.ended = ended;
    }

    /// A query's result, corrected by other answers to the same question.
    fn result(&self, query: &Query) -> QueryResult {
        let is_contradicted = query.result == QueryResult::Negative
            && self.answers.get(&query.question()) == Some(&[true; 2]);
        if is_contradicted {
            QueryResult::Contradicted
        } else {
            query.result
        }
    }
}
