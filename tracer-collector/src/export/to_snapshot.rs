//! The API's snapshot of a report.

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use tracer_common::{Hook, dns, ending::Ending, neigh, peers::Kind, tcp};
use tracer_model::time::Time;
use tracer_model::{
    data_path::DataPath,
    event::Family,
    facts::{Evictions, NodeFacts},
    flow::Side,
    observation::are_tables_calm,
    owner::Owner,
    peer_counts::RowsCut,
    snapshot::{self, Snapshot},
};

use super::{
    metrics::dns::served,
    report::{ConntrackHolder, NodeReport, TableReport},
    time_of_day::time_of,
};
use crate::host::platform;
use crate::{
    aggregate::{
        Figures, NodeFigures,
        dead_endpoints::DeadEndpoint,
        episodes::Episode,
        history::{STEP, Sample},
        window::Attempts,
    },
    bpf::{address::FAMILY_NAMES, load::HookStatus, reasons::Reasons},
    host::conntrack::Conntrack,
    pods::SourceStatus,
};

/// Which of the pods' figures a snapshot has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// As in the API.
    All,
    /// Omits the largest parts that no verdict reads, and that an observation removes anyway: counts of 0, histograms, and
    /// neighbour entries if no table has been under pressure.
    ForVerdicts,
    /// Like `ForVerdicts`, but always with the neighbour entries.
    ForTop,
}

impl Detail {
    fn counts<'a>(self, all: impl Iterator<Item = (&'a str, u64)>) -> snapshot::SmallMap<u64> {
        let wanted = all.filter(|(_, count)| self == Self::All || *count > 0);
        wanted.map(|(name, n)| (name.to_owned(), n)).collect()
    }
}

fn addresses(report: &NodeReport) -> snapshot::Addresses {
    let former = report
        .gone
        .iter()
        .map(|(address, pod)| snapshot::FormerAddress {
            address: *address,
            last_owner: pod.to_string(),
        });
    snapshot::Addresses {
        node: report.node_addresses.clone().unwrap_or_default(),
        pods: report.pod_addresses.clone(),
        former: former.collect(),
    }
}

fn new_pod(pod: &crate::pods::NewPod) -> snapshot::NewPod {
    snapshot::NewPod {
        namespace: pod.owner.namespace().into(),
        pod: pod.owner.pod().into(),
        since: time_of(pod.since),
        startup_seconds: pod.startup.map(|startup| startup.as_secs()),
    }
}

fn evictions(report: &NodeReport) -> Option<Evictions> {
    let is_recent = |at: &std::time::Instant| at.elapsed() <= report.agent.window;
    let [others, waiting] = report.evicted_at.map(|at| at.filter(is_recent));
    Some(Evictions {
        time: time_of(others.max(waiting)?),
        waiting: waiting.is_some(),
    })
}

fn own_netns() -> Option<u32> {
    use std::os::unix::fs::MetadataExt as _;
    let namespace = std::fs::metadata("/proc/self/ns/net").ok()?;
    namespace.ino().try_into().ok()
}

/// What `top`, `why` and `doctor` read.
pub fn snapshot(report: &NodeReport, detail: Detail) -> Snapshot {
    let agent = &report.agent;
    let figures = &report.figures;
    let time = Time::micros;
    let tables = Family::ALL.into_iter().zip(&report.tables);
    let hook = |status: &HookStatus| hook(status, report);
    let mut vacant_addresses = BTreeMap::new();
    let mut earlier_vacancies: BTreeMap<_, Vec<_>> = BTreeMap::new();
    // The report has the latest first.
    for (address, at) in report.vacant.iter().rev() {
        if let Some(earlier) = vacant_addresses.insert(*address, time_of(*at)) {
            earlier_vacancies.entry(*address).or_default().push(earlier);
        }
    }
    let mut deleted_pods: Vec<String> = report.deleted.iter().map(ToString::to_string).collect();
    deleted_pods.sort_unstable();
    let mut snapshot = Snapshot {
        // Taken together: the history computes the time of the reading from these two.
        time: time(SystemTime::now()),
        read_age_seconds: report.read_age().as_secs_f64(),
        node: agent.node.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        platform: platform::detect(),
        shared_kernel: agent.shared_kernel.is_some(),
        since: time(agent.since),
        watched_since: time(agent.watched_since),
        window_seconds: agent.window.as_secs_f64(),
        tables: tables
            .filter_map(|(family, table_report)| table(family, table_report))
            .collect(),
        conntrack: report
            .conntrack
            .map(|figures| conntrack(figures, &report.conntrack_holders)),
        history: history(&report.history),
        hooks: agent.hooks.iter().map(hook).collect(),
        sources: report.sources.iter().map(source).collect(),
        total: total(figures, &agent.reasons, &agent.failure_reasons),
        dead_endpoints: figures.dead_endpoints.iter().map(dead_endpoint).collect(),
        vacant_addresses,
        earlier_vacancies,
        new_pods: report.new_pods.iter().map(new_pod).collect(),
        deleted_pods,
        addresses: addresses(report),
        netns: own_netns(),
        peers: peers(&report.peers),
        node_facts: NodeFacts {
            conntrack_full_at: report.conntrack_full_at.map(time_of),
            evictions: evictions(report),
            names: report.names.facts.clone(),
            data_path: DataPath {
                socket_programs: agent.hooks.iter().any(|hook| hook.has_socket_programs),
                ..report.node_facts.data_path.clone()
            },
            sandboxes: report.sandboxes.iter().map(ToString::to_string).collect(),
            ..(*report.node_facts).clone()
        },
        flows: snapshot::Collected::default(),
        flows_omitted: 0,
        had_calls: false,
        connects_by_server: snapshot::Collected::default(),
        connects_omitted: 0,
        datagrams: snapshot::Collected::default(),
        lookups_by_server: snapshot::Collected::default(),
        looked_up: snapshot::Collected::default(),
        peer_rows_cut: RowsCut::default(),
        reads_headers: agent.reads_headers,
        unattributed_pending: Hook::ALL
            .iter()
            .map(|hook| (hook.name().to_owned(), figures.pending[*hook as usize]))
            .collect(),
        pods: Vec::new(),
    };
    let has_neighbours = detail != Detail::ForVerdicts || !are_tables_calm(&snapshot);
    let pod = |(owner, pod_figures): (&Arc<Owner>, &Figures)| {
        let pending = pod_figures
            .dns
            .started
            .saturating_sub(pod_figures.dns.ended());
        snapshot::Pod {
            namespace: owner.namespace().to_owned(),
            pod: owner.pod().to_owned(),
            figures: snapshot::Figures {
                neighbour: if has_neighbours {
                    neighbours(pod_figures)
                } else {
                    BTreeMap::new()
                },
                ..figures_of(
                    pod_figures,
                    &figures.dead_endpoints,
                    pending,
                    &agent.reasons,
                    detail,
                )
            },
        }
    };
    snapshot.pods = figures.owners.iter().map(pod).collect();
    snapshot
}

fn table(family: Family, report: &TableReport) -> Option<snapshot::Table> {
    let kernel = report.kernel?;
    Some(snapshot::Table {
        family: family.into(),
        entries: report.entries.map(u64::from),
        entries_peak: report.peak.max(report.entries.unwrap_or_default()).into(),
        entries_peak_since_start: report.highest.into(),
        time_until_full_seconds: Some(report.seconds_until_full)
            .filter(|seconds| seconds.is_finite()),
        pressure: report.pressure.into(),
        limits: kernel.limits.map(u64::from),
        table_fulls: kernel.table_fulls,
        gc_forced: kernel.gc_forced,
        gc_periodic: kernel.gc_periodic,
    })
}

fn hook(status: &HookStatus, report: &NodeReport) -> snapshot::Hook {
    let ring = report.figures.ring[status.hook as usize];
    let last_lost = report.details_lost[status.hook as usize];
    snapshot::Hook {
        name: status.hook.into(),
        state: status.state.into(),
        mechanism: status.mechanism.clone(),
        reason: status.reason.clone(),
        events: ring.sent,
        lost: ring.lost,
        suppressed: ring.suppressed,
        last_lost: last_lost.map(time_of),
    }
}

fn source(status: &SourceStatus) -> snapshot::Source {
    snapshot::Source {
        name: status.name.to_owned(),
        pods: status.pods as u64,
        age_seconds: status.age.map(|age| age.as_secs_f64()),
        reason: status.reason.clone(),
        idle: status.idle,
        detail: status.detail.clone(),
    }
}

fn history(samples: &[Sample]) -> snapshot::History {
    let by_signal = |count: fn(Attempts) -> u64| {
        BTreeMap::from([
            (
                "dns".to_owned(),
                samples.iter().map(|s| count(s.dns)).collect(),
            ),
            (
                "neighbour".to_owned(),
                samples.iter().map(|s| count(s.neighbour)).collect(),
            ),
            (
                "connect".to_owned(),
                samples.iter().map(|s| count(s.connect)).collect(),
            ),
        ])
    };
    snapshot::History {
        step_seconds: STEP,
        entries: FAMILY_NAMES
            .iter()
            .enumerate()
            .map(|(index, family)| {
                let column = samples.iter().map(|s| s.entries[index].into());
                ((*family).to_owned(), column.collect())
            })
            .collect(),
        attempts: by_signal(|a| a.all),
        failed: by_signal(|a| a.failed),
    }
}

fn episode(episode: &Episode) -> snapshot::Episode {
    let time = Time::seconds;
    snapshot::Episode {
        signal: episode.kind.signal().into(),
        cause: episode.kind.cause().into(),
        since: time(episode.since),
        last: time(episode.last),
        failed: episode.whole.failed,
        attempts: episode.whole.all,
        recent_failed: episode.recent.failed,
        recent_attempts: episode.recent.all,
        recent_attempts_since_failure: Some(episode.recent_since_failure),
        last_success: episode.last_success.map(time),
    }
}

fn conntrack(table: Conntrack, holders: &[ConntrackHolder]) -> snapshot::Conntrack {
    let holders = holders.iter().map(|holder| snapshot::ConntrackHolder {
        pod: holder.owner.as_ref().map(ToString::to_string),
        address: holder.address.to_string(),
        share: holder.share,
    });
    snapshot::Conntrack {
        entries: table.entries.into(),
        limit: table.limit.into(),
        insert_failed: table.counters.map(|counters| counters.insert_failed),
        drops: table.counters.map(|counters| counters.drops),
        early_drops: table.counters.map(|counters| counters.early_drops),
        holders: holders.collect(),
    }
}

/// The label of everything without a figure of its own.
fn other() -> String {
    "(other)".to_owned()
}

fn dead_endpoint(dead: &DeadEndpoint) -> snapshot::DeadEndpoint {
    let lease = &dead.lease;
    snapshot::DeadEndpoint {
        destination: dead.destination.as_str().into(),
        last_owner: lease.owner.as_ref().map(ToString::to_string),
        owner_gone_since: lease.until.map(time_of),
        since: time_of(dead.since),
        attempts: dead.attempts,
    }
}

/// The dead destinations that an owner calls, most attempts first.
fn called(figures: &Figures, dead: &[DeadEndpoint]) -> Vec<snapshot::DeadEndpoint> {
    let mut called: Vec<_> = figures
        .dead_attempts
        .iter()
        .map(|(destination, attempts)| {
            let known = dead
                .iter()
                .find(|dead| Some(&dead.destination) == destination.as_ref());
            snapshot::DeadEndpoint {
                destination: destination.clone().unwrap_or_else(other).into(),
                attempts: *attempts,
                ..known.map_or_default(dead_endpoint)
            }
        })
        .collect();
    called.sort_by_key(|dead| std::cmp::Reverse(dead.attempts));
    called
}

fn total(
    node: &NodeFigures,
    reasons: &Reasons,
    failure_reasons: &[(u32, String)],
) -> snapshot::Figures {
    let mut total = figures_of(&node.total, &[], node.dns_pending(), reasons, Detail::All);
    total.neighbour = neighbours(&node.total);
    total.drops = node
        .drops
        .iter()
        .filter_map(|(number, dropped)| {
            let (_, name) = failure_reasons.iter().find(|(n, _)| n == number)?;
            Some((name.clone(), *dropped))
        })
        .collect();
    total
}

fn peers(failures: &[(Kind, String, u64)]) -> Vec<snapshot::Peer> {
    let mut peers: BTreeMap<String, snapshot::SmallMap<u64>> = BTreeMap::new();
    for (kind, peer, failed) in failures {
        if *failed > 0 {
            let failures = peers.entry(peer.clone()).or_default();
            failures.insert(kind.name().into(), *failed);
        }
    }
    peers
        .into_iter()
        .map(|(peer, failures)| snapshot::Peer { peer, failures })
        .collect()
}

fn neighbours(figures: &Figures) -> BTreeMap<String, snapshot::Neighbour> {
    FAMILY_NAMES
        .iter()
        .zip(&figures.neigh)
        .zip(figures.entries)
        .map(|((family, counts), entries)| {
            (
                (*family).to_owned(),
                snapshot::Neighbour {
                    created: counts.created,
                    table_full: counts.table_full,
                    no_memory: counts.no_memory,
                    kernel_full: counts.kernel_full,
                    evictions: neigh::Gc::ALL
                        .iter()
                        .zip(counts.evictions)
                        .map(|(gc, n)| (gc.name().to_owned(), n))
                        .collect(),
                    forced_gc: counts.forced_gc,
                    recreated: counts.recreated,
                    entries: entries.into(),
                },
            )
        })
        .collect()
}

/// Without the [`neighbours`].
fn figures_of(
    figures: &Figures,
    dead: &[DeadEndpoint],
    pending: u64,
    reasons: &Reasons,
    detail: Detail,
) -> snapshot::Figures {
    let mut failure_ratio = snapshot::SmallMap::default();
    for (signal, ratio) in [
        ("dns", figures.dns_ratio),
        ("neighbour", figures.neigh_ratio),
        ("connect", figures.connect_ratio),
    ] {
        if let Some(ratio) = ratio {
            failure_ratio.insert(signal.into(), ratio);
        }
    }
    let dns = &figures.dns;
    let causes = || dns::Cause::ALL.iter().map(|cause| cause.name());
    let results = tcp::Outcome::RESULTS.iter().map(|result| result.name());
    snapshot::Figures {
        neighbour: BTreeMap::new(),
        dns: snapshot::Dns {
            queries: dns.queries,
            started: dns.started,
            pending,
            outcomes: detail.counts(dns.by_outcome().map(|(outcome, n)| (outcome.name(), n))),
            causes: detail.counts(causes().zip(dns.causes)),
            slow: detail.counts(causes().zip(dns.slow)),
            truncated: dns.truncated,
            recent_truncated: figures.recent_truncated,
            late: dns.late,
            unmatched: dns.unmatched,
            untracked: dns.untracked,
            received: dns.received,
            served: detail.counts(served(dns)),
            serving: dns.serving().max(0).cast_unsigned(),
            answered: dns.answered(),
            duration_sum_seconds: dns.duration_ns as f64 / 1e9,
            p50_seconds: dns.quantile(0.5),
            p99_seconds: dns.quantile(0.99),
            buckets: if detail == Detail::All && dns.answered() > 0 {
                dns.buckets.to_vec()
            } else {
                Vec::new()
            },
        },
        connects: detail.counts(
            results
                .zip(figures.tcp.results)
                .filter(|_| figures.tcp.ended() > 0),
        ),
        retransmits: figures.tcp.retransmits,
        resets: figures.tcp.resets,
        slow_connects: figures.tcp.slow,
        proxied_connects: figures.tcp.proxied,
        silent: figures.tcp.silent,
        unanswered: figures.tcp.unanswered,
        connections: connections(&figures.tcp),
        server_failures_since: server_failures(figures),
        drops: figures
            .drops
            .iter()
            .map(|(reason, n)| (reasons.name(*reason).into_owned(), *n))
            .collect(),
        receive_drops: figures.receive_drops.values().sum(),
        receive_drops_by_port: figures
            .receive_drops
            .iter()
            .map(|(port, n)| (port.map_or_else(other, |port| port.to_string()), *n))
            .collect(),
        dead_endpoints: called(figures, dead),
        episodes: figures.episodes.iter().map(episode).collect(),
        failure_ratio,
        recent_found: figures.dns_ratio.map(|_| figures.recent_found),
        recent_attempts: (["dns", "connect"].into_iter().zip(figures.recent_attempts))
            .filter(|(_, attempts)| *attempts > 0)
            .map(|(signal, attempts)| (signal.to_owned(), attempts))
            .collect(),
    }
}

fn connections(counts: &tcp::Counts) -> BTreeMap<String, BTreeMap<String, u64>> {
    let mut sides: BTreeMap<String, BTreeMap<String, u64>> = BTreeMap::new();
    for (side, endings) in Side::ALL.into_iter().zip(counts.endings) {
        for (ending, n) in Ending::named(endings) {
            let own = sides.entry(side.name().to_owned()).or_default();
            own.insert(ending.to_owned(), n);
        }
    }
    sides
}

fn server_failures(figures: &Figures) -> BTreeMap<String, Time> {
    let all = figures.server_failures.iter();
    all.map(|(ending, since)| (ending.name().to_owned(), Time::seconds(*since)))
        .collect()
}
