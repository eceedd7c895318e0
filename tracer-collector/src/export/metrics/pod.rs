//! A pod's figures. [`zeros`](super::zeros) decides which of them are shown with 0.

use tracer_common::{
    dns::Outcome,
    neigh::{self, Gc},
};
use tracer_model::owner::Owner;

use super::{
    dns,
    families::Samples,
    labels::{OTHER, ratios},
    tcp,
    zeros::Kind,
};
use crate::{
    aggregate::Figures,
    bpf::address::FAMILY_NAMES,
    export::report::{AgentInfo, NodeReport},
};

/// The metric of a pod's entries in a neighbour table.
pub(super) const ENTRIES: &str = "pod_neighbour_entries";

/// The labels that all series of a pod have.
pub(super) fn labels(owner: &Owner) -> [(&'static str, &str); 2] {
    [("namespace", owner.namespace()), ("pod", owner.pod())]
}

/// Adds a pod's samples, without the labels from [`labels`].
pub(super) fn add(out: &mut dyn Samples, report: &NodeReport, owner: &Owner) {
    let Some(figures) = report.figures.owners.get(owner) else {
        return;
    };
    samples(out, figures, &report.agent);
    let unresolved = report.names.counts.of(owner);
    // The series appears with 0 after the first NXDOMAIN answer. Most search lists cause such answers.
    if unresolved + figures.dns.outcomes[Outcome::NxDomain as usize] > 0 {
        out.counter(
            "pod_dns_unresolved_total",
            "Lookups of the pod's applications for which no name of the search list had an address.",
            &[],
            unresolved,
        );
    }
    if unresolved > 0
        && let recent @ 1.. = report.names.facts.unresolved(Some(&owner.to_string()))
        && let Some(ratio) = figures.unresolved_ratio(recent)
    {
        out.gauge(
            "pod_dns_unresolved_ratio",
            "Share of the pod's lookups of names in the last window that got no address. Shown while above 0.",
            &[],
            ratio,
        );
    }
}

fn samples(out: &mut dyn Samples, figures: &Figures, agent: &AgentInfo) {
    for ((family, counts), entries) in FAMILY_NAMES.iter().zip(&figures.neigh).zip(figures.entries)
    {
        neighbours(out, family, counts, entries);
    }
    let dns = &figures.dns;
    if dns.queries + dns.late + dns.unmatched > 0 {
        dns::pod(out, dns);
    }
    if dns.received > 0 {
        for (outcome, n) in dns::served(dns) {
            out.counter(
                "pod_dns_served_total",
                "Queries that reached a DNS port of the pod, by how it answered.",
                &[("outcome", outcome)],
                n,
            );
        }
    }
    let lost = &figures.receive_drops;
    if dns.received > 0 {
        // A DNS server has this series with 0, so that its first loss is an increase.
        for port in &agent.dns_ports {
            if !lost.contains_key(&Some(*port)) {
                receive_drops(out, &port.to_string(), 0);
            }
        }
    }
    for (port, n) in lost {
        match port {
            Some(port) => receive_drops(out, &port.to_string(), *n),
            None => receive_drops(out, OTHER, *n),
        }
    }
    for (number, n) in &figures.drops {
        if let Some((_, reason)) = agent.failure_reasons.iter().find(|(n, _)| n == number) {
            out.counter(
                "pod_drops_total",
                "Packets of the pod dropped for a reason that means failure, by the kernel's reason.",
                &[("reason", reason)],
                *n,
            );
        }
    }
    tcp::pod(out, figures);
    for (signal, ratio) in ratios(figures) {
        if let Some(ratio) = ratio {
            out.gauge(
                "pod_failure_ratio",
                "Failures divided by attempts of the pod in the last window.",
                &[("signal", signal)],
                ratio,
            );
        }
    }
}

fn neighbours(out: &mut dyn Samples, family: &str, counts: &neigh::Counts, entries: u32) {
    let family = [("family", family)];
    let with = |name, value| [family[0], (name, value)];
    if *counts != neigh::Counts::default() || entries > 0 {
        out.gauge(
            ENTRIES,
            "Entries in the neighbour table whose device is in the pod's namespace.",
            &family,
            entries.into(),
        );
    }
    let kind = Kind::neighbours(counts);
    if kind.shows(counts.forced_gc) {
        out.counter(
            "pod_neighbour_forced_gc_total",
            "Neighbour entries, of any pod, that were removed to make space for a new entry of this pod.",
            &family,
            counts.forced_gc,
        );
    }
    for (gc, n) in kind.shown(Gc::ALL.into_iter().zip(counts.evictions)) {
        out.counter(
            "pod_neighbour_evictions_total",
            "Neighbour entries of the pod removed, by what removed them.",
            &with("gc", gc.name()),
            n,
        );
    }
    // Both results appear together, because detecting a table overflow is a main purpose of tracer.
    if counts.attempts() > 0 {
        for (result, n) in [
            ("created", counts.created),
            ("table_full", counts.table_full),
        ] {
            out.counter(
                "pod_neighbour_creates_total",
                "Neighbour creations asked for by the pod, by result.",
                &with("result", result),
                n,
            );
        }
    }
}

fn receive_drops(out: &mut dyn Samples, port: &str, n: u64) {
    out.counter(
        "pod_udp_receive_drops_total",
        "Datagrams to the pod lost in a full receive buffer, by port: the node's busiest 20, else (other).",
        &[("port", port)],
        n,
    );
}
