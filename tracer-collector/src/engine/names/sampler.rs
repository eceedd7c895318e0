//! Decides how many DNS queries the kernel reports, reads them, and renews their facts.

use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use tracer_common::dns::{Outcome, SHARES, Sampling, sample::MORE, share_of};
use tracer_model::{
    event::Signal,
    facts::{MissingName, QueryPath, QuerySample, ReplicaAnswers},
    flow::Side,
};

use super::{clients::Clients, clock::now_ns, recent::SECOND_NS, slowdowns::Slowdowns};
use crate::{
    aggregate::queries::{Asker, Dispute, Queries},
    bpf::maps::Samples,
    export::report::NodeReport,
    hooks::samples::Message,
    host::{
        clock::thread_time,
        conntrack::{
            self,
            entries::{Table, Tuple},
        },
    },
    settings::Settings,
};

const PERIOD_NS: u64 = 10 * SECOND_NS;
/// The node's budget of queries for one period while lookups fail. One share (a group of network namespaces) may use two
/// thirds of it: two seconds of a server that forwards 1,000 queries a second, which is the limit on AWS.
const WHILE_FAILING: u32 = 6000;
/// The budget while nothing fails, but a pod's lookups take longer than before.
const WHILE_SLOWER: u32 = 1000;
/// The budget while nothing fails, but the node has a DNS server. A server's own counters do not show all problems of its
/// clients.
const WHILE_SERVING: u32 = 200;
/// Each share gets at least this many queries.
const FEWEST: u32 = 16;
/// Most records that are read without a pause.
const BATCH: usize = 4096;
/// The facts are updated at most once per `RENEWED`, and with at most 1/`COST_FACTOR` of a CPU.
const RENEWED: Duration = Duration::from_secs(2);
const COST_FACTOR: u32 = 100;

/// See the module.
pub struct Sampler {
    log: Queries,
    window_ns: u64,
    started_ns: u64,
    sampling: Sampling,
    /// The number of the latest period.
    period: u32,
    period_ns: u64,
    /// The node's budget of queries in this period.
    budget: u32,
    /// The queries that each share has used in this period.
    used: Vec<u32>,
    lost: u64,
    /// The counts of queries and of errors at the node's DNS servers, each with the time of its last change.
    served: [(u64, u64); 2],
    failed_ns: u64,
    slowdowns: Slowdowns,
    facts: Vec<QuerySample>,
    paths: Vec<QueryPath>,
    disputes: Vec<Dispute>,
    due_ns: u64,
}

impl Sampler {
    pub fn new(settings: &Settings, maps: &mut Samples) -> Self {
        maps.set(Sampling::default());
        let nanoseconds = |time: Duration| time.as_nanos() as u64;
        let started_ns = now_ns();
        Self {
            log: Queries::new(
                nanoseconds(settings.dns_slow),
                nanoseconds(settings.dns_timeout),
                settings.ignored_names.clone(),
            ),
            window_ns: nanoseconds(settings.window),
            started_ns,
            sampling: Sampling::default(),
            // Differs from the period numbers of an earlier agent.
            period: (started_ns / SECOND_NS) as u32,
            period_ns: 0,
            budget: 0,
            used: vec![0; SHARES as usize],
            lost: maps.lost(),
            served: [(0, 0); 2],
            failed_ns: 0,
            slowdowns: Slowdowns::default(),
            facts: Vec::new(),
            paths: Vec::new(),
            disputes: Vec::new(),
            due_ns: 0,
        }
    }

    /// Notes that an application got no address, in a way that the counters do not show.
    pub const fn note_failure(&mut self, now_ns: u64) {
        self.failed_ns = now_ns;
    }

    /// Reads a batch. Returns the time until which all records have been read.
    pub fn read(&mut self, maps: &mut Samples) -> u64 {
        let (mut until_ns, mut last_ns, mut left) = (now_ns(), 0, BATCH);
        let mut add = |bytes: &[u8]| {
            let message = Message::decode(bytes);
            if let Some(message) =
                message.filter(|decoded| decoded.head.ktime_ns >= self.started_ns)
            {
                let share = share_of(message.head.key.net_cookie) as usize;
                self.used[share] += u32::from(message.question.is_some() || message.has(MORE));
                last_ns = message.head.ktime_ns;
                self.log.add(&message);
            }
        };
        while left > 0 && maps.next(&mut add) {
            left -= 1;
        }
        if left == 0 {
            until_ns = last_ns;
        }
        if left < BATCH {
            let lost = maps.lost();
            let has_lost = std::mem::replace(&mut self.lost, lost) != lost;
            // Many pods have become busy at once.
            let is_over = self.used.iter().sum::<u32>() > 2 * self.budget;
            if has_lost || is_over && self.budget > 0 {
                // The kernel reports no answers either until the next period.
                self.log.give_up(until_ns);
                self.sampling.period = 0;
                maps.set(self.sampling);
            }
        }
        until_ns
    }

    /// Begins the next period if that is due, and returns the facts.
    pub fn step(
        &mut self,
        maps: &mut Samples,
        report: &NodeReport,
        clients: &mut Clients,
    ) -> (Vec<QuerySample>, Vec<QueryPath>) {
        let now_ns = self.read(maps);
        self.log
            .expire(now_ns, now_ns.saturating_sub(self.window_ns));
        let budget = self.budget(report, now_ns);
        if budget > self.budget
            || (self.budget > 0 || self.sampling.period != 0)
                && now_ns >= self.period_ns + PERIOD_NS
        {
            self.begin_period(budget, now_ns);
            maps.set(self.sampling);
        }
        if self.log.is_empty() {
            (self.facts, self.paths, self.disputes) = Default::default();
        } else if now_ns >= self.due_ns {
            let began = thread_time();
            self.renew(clients);
            let pause = (thread_time().saturating_sub(began) * COST_FACTOR).max(RENEWED);
            self.due_ns = now_ns + pause.as_nanos() as u64;
        }
        (self.facts.clone(), self.paths.clone())
    }

    /// What each replica of the DNS server has said of a name that resolves only sometimes.
    pub fn replicas(&self, missing: &MissingName) -> Vec<ReplicaAnswers> {
        let is_same = |of: &&Dispute| {
            let rest = of.name.strip_prefix(&missing.qname);
            rest.is_some_and(|rest| rest.is_empty() || missing.searched && rest.starts_with('.'))
                && of.pod.to_string() == missing.pod
        };
        let dispute = self.disputes.iter().find(is_same);
        dispute.map_or_default(|of| of.replicas.clone())
    }

    fn budget(&mut self, report: &NodeReport, now_ns: u64) -> u32 {
        let total = &report.figures.total;
        let errors = Outcome::SERVED.iter().zip(total.dns.served);
        let errors = errors.filter_map(|(outcome, count)| outcome.is_failure().then_some(count));
        for (known, count) in self
            .served
            .iter_mut()
            .zip([total.dns.received, errors.sum()])
        {
            if known.0 != count {
                *known = (count, now_ns);
            }
        }
        let fails = |signal: Signal| {
            let mut episodes = total.episodes.iter();
            episodes.any(|episode| episode.kind.signal() == signal && episode.recent.failed > 0)
        };
        let is_recent = |at_ns: u64| at_ns != 0 && now_ns < at_ns + self.window_ns;
        let pods = report.figures.owners.iter();
        let is_slower = self.slowdowns.step(
            pods.map(|(pod, figures)| (pod, &figures.dns)),
            Instant::now(),
        );
        if [Signal::Dns, Signal::Slow].into_iter().any(fails)
            || total.recent_truncated > 0 && fails(Signal::Connect)
            || is_recent(self.failed_ns.max(self.log.failed_ns).max(self.served[1].1))
        {
            WHILE_FAILING
        } else if is_slower {
            WHILE_SLOWER
        } else if is_recent(self.served[0].1) {
            WHILE_SERVING
        } else {
            0
        }
    }

    fn begin_period(&mut self, budget: u32, now_ns: u64) {
        // One last period without queries follows, so that the answers to the earlier queries still arrive.
        let is_over = budget == 0 && self.budget == 0;
        if budget == 0 || budget > self.budget {
            self.log.begin_gap(None, now_ns);
            self.used.fill(0);
        }
        if budget > 0 {
            self.log.end_gaps(now_ns);
        }
        self.period = self.period.wrapping_add(1).max(1);
        self.sampling = Sampling {
            period: if is_over { 0 } else { self.period },
            limit: limit(budget, &self.used, self.sampling.limit),
            is_for_servers: u32::from(budget <= WHILE_SERVING),
        };
        (self.budget, self.period_ns) = (budget, now_ns);
        self.used.fill(0);
    }

    fn renew(&mut self, clients: &mut Clients) {
        let unix = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let unix_ns = (unix.as_nanos() as u64).saturating_sub(now_ns());
        let mut owner = |asker: Asker, at_ns| {
            let owner = clients.owner_of_failing(asker.key, asker.netns, at_ns);
            owner.filter(|pod: &Arc<_>| !clients.is_replaced(pod))
        };
        if self.budget > WHILE_SERVING {
            let mut table = conntrack::is_active().then(Table::default);
            self.log.find_backends(|source, destination| {
                let query = Tuple {
                    protocol: libc::IPPROTO_UDP as u8,
                    source,
                    destination,
                };
                Some(
                    table
                        .as_mut()?
                        .with_original(query)
                        .ok()??
                        .reply
                        .source
                        .ip(),
                )
            });
        }
        self.paths = self.log.paths(now_ns(), &mut owner, |pod, seconds| {
            self.slowdowns.before_delay(pod, seconds)
        });
        self.disputes = self.log.disputes(&mut owner);
        self.facts.clear();
        for (mut sample, asker) in self.log.samples(unix_ns, owner) {
            if sample.side == Side::Client
                && sample.failed() > 0
                && let Some(file) = clients.file(asker, now_ns())
            {
                sample.nameservers.clone_from(&file.servers);
                sample.search.clone_from(&file.search);
            }
            self.facts.push(sample);
        }
    }
}

/// The limit for each share that keeps the total within the budget, if the shares are as busy as in the last period. A share
/// that reached the `last` limit is assumed to need any number of queries.
fn limit(budget: u32, used: &[u32], last: u32) -> u32 {
    let wants = |used: &u32| if *used >= last { u32::MAX } else { *used };
    let mut wanted: Vec<u32> = used.iter().filter(|count| **count > 0).map(wants).collect();
    wanted.sort_unstable();
    let (most, mut left) = (budget / 3 * 2, budget);
    for (place, wants) in wanted.iter().enumerate() {
        let fair = left / (wanted.len() - place) as u32;
        if *wants > fair {
            return fair.max(FEWEST).min(most);
        }
        left -= wants;
    }
    most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_pods_share_what_the_quiet_ones_leave() {
        assert_eq!(limit(6000, &[0, 10, 90], 4000), 4000);
        assert_eq!(limit(6000, &[1000, 4000, 4000], 4000), 2500);
        assert_eq!(limit(6000, &[100; 200], 4000), 30);
        assert_eq!(limit(200, &[100; 200], 100), FEWEST);
        assert_eq!(limit(0, &[100], 100), 0);
    }
}
