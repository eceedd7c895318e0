//! For a client's query that failed at a DNS server, finds the query that the server has sent upstream.

use foldhash::HashMap;
use tracer_model::facts::{Forwarded, QueryResult};

use super::{Queries, Query, Question};

/// CoreDNS repeats an answer from its cache for up to this time. Nanoseconds.
const CACHED_NS: u64 = 30_000_000_000;
/// A client's query is compared with at most this many earlier upstream queries for the same question.
const MOST_COMPARED: usize = 32;

/// The queries that the node's DNS servers have sent, by question, the oldest first.
pub(super) struct Upstream<'a> {
    log: &'a Queries,
    sent: HashMap<Question, Vec<&'a Query>>,
}

impl<'a> Upstream<'a> {
    pub fn of(log: &'a Queries) -> Self {
        let mut sent: HashMap<Question, Vec<&Query>> = HashMap::default();
        let served = log.ended.iter().filter(|logged| logged.is_at_server());
        for query in served.filter(|logged| log.result(logged).is_failure()) {
            sent.entry(query.question()).or_default();
        }
        // A server may give up on its own query sooner than tracer does.
        for query in log.ended.iter().chain(log.waiting.values().flatten()) {
            if let Some(all) = sent
                .get_mut(&query.question())
                .filter(|_| !query.is_at_server())
            {
                all.push(query);
            }
        }
        for all in sent.values_mut() {
            all.sort_unstable_by_key(|logged| logged.at_ns);
        }
        Self { log, sent }
    }

    /// The upstream query for `served`. `None` if the server has not forwarded it, or not in a way that explains its result.
    pub fn find(&self, served: &Query) -> Option<Forwarded> {
        let (all, own) = (self.sent.get(&served.question())?, self.log.result(served));
        let earlier = all[..all.partition_point(|query| query.at_ns <= served.end_ns)].iter();
        let mut earlier = earlier.rev().take(MOST_COMPARED).peekable();
        let forwarded = |query: &Query| Forwarded {
            address: query.peer,
            result: self.log.result(query),
        };
        let last = **earlier.peek()?;
        // A server may send one upstream query for the queries of several clients.
        let meanwhile: Vec<&Query> = earlier
            .copied()
            .filter(|query| query.end_ns >= served.at_ns)
            .collect();
        let own_ones = meanwhile.iter().filter(|query| query.at_ns >= served.at_ns);
        let own_ones = own_ones.map(|query| forwarded(query));
        let explains = |upstream: &Forwarded| explains(upstream.result, own);
        let is_cached = forwarded(last).result == own && served.at_ns < last.end_ns + CACHED_NS;
        // The server may have waited in vain for one upstream query before another got an answer.
        (own_ones.clone().find(explains))
            .or_else(|| {
                own_ones
                    .clone()
                    .find(|upstream| !upstream.result.is_failure())
            })
            .or_else(|| {
                meanwhile
                    .iter()
                    .map(|query| forwarded(query))
                    .find(explains)
            })
            .or_else(|| is_cached.then(|| forwarded(last)))
    }
}

/// True if the result of a server's upstream query explains the result that it gave its client.
fn explains(upstream: QueryResult, served: QueryResult) -> bool {
    use QueryResult::{Contradicted, Empty, Servfail, Silent, Slow};
    match served {
        Servfail | Silent | Slow => {
            upstream.is_failure() && !matches!(upstream, Empty | Contradicted)
        }
        _ => upstream == served,
    }
}
