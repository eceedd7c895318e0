//! The subjects of a finding: the workloads or Services at which its fault is.
//!
//! Each node judges alone. But the clients' nodes and the server's node all know the server of the failing calls, and its
//! workload outlives its pods. So Prometheus can join their findings by subject, and route one alert by its namespace.

use std::collections::BTreeSet;

use tracer_collector::export::findings::{About, AffectedPod};
use tracer_diagnosis::evidence::hop::Hop;
use tracer_model::{
    history::Severity,
    owner::{OwnerKind, OwnerRef, workload_by_name},
    rule::Rule,
};

use super::active::shown::Shown;

/// A fault of more workloads on one node is not that of any of them.
const MOST_SUBJECTS: usize = 20;
/// Its hop is a node, but the pod's team has written the policy.
const POLICY: &str = "network-policy";

/// The subjects of a finding.
pub fn of(finding: &Shown) -> About {
    let Shown { entry, ties, .. } = finding;
    let is_at = |hops: &[Hop]| hops.iter().any(|hop| entry.hop == hop.name());
    let is_node_sick = entry.severity == Severity::Critical
        && !is_at(&[Hop::ClientPod, Hop::ServerPod])
        && entry.cause != POLICY;
    if is_node_sick || is_at(&[Hop::Network]) && !ties.server_nodes.is_empty() {
        return About::default();
    }
    let is_at_client = is_at(&[Hop::ClientPod, Hop::ClientNode, Hop::Network])
        || entry.rule == Rule::NameUnresolved
        || entry.rule == Rule::SearchList;
    let servers = [
        workloads(&ties.servers),
        workloads(&entry.blamed_pod),
        workloads(finding.backends),
        ties.services.iter().map(String::as_str).collect(),
    ];
    let mut servers = servers.into_iter().filter(|_| !is_at_client);
    let servers = servers.find(|of| !of.is_empty());
    let are_servers = servers.is_some();
    let subjects = servers.unwrap_or_else(|| workloads(finding.pods));
    if subjects.len() > MOST_SUBJECTS {
        return About::default();
    }
    let server_node = ties.server_nodes.first();
    let server_node = server_node.filter(|_| are_servers && ties.server_nodes.len() == 1);
    About {
        subjects: subjects.into_iter().map(str::to_owned).collect(),
        are_servers,
        server_node: server_node.cloned().unwrap_or_default(),
    }
}

/// The pods of a finding, each with the subject that its failures belong to. That is empty if several fit.
pub fn affected(finding: &Shown, about: &About) -> Vec<AffectedPod> {
    let link = |pod: &str, destination: &str, server: Option<&str>| {
        let own = if about.are_servers { server } else { Some(pod) };
        let is_own = |of: &&String| own.is_some_and(|own| [own, workload(own)].contains(&&***of));
        let subject = match &*about.subjects {
            [only] => Some(only),
            several => several.iter().find(is_own),
        };
        AffectedPod {
            pod: pod.to_owned(),
            destination: destination.to_owned(),
            subject: subject.cloned().unwrap_or_default(),
        }
    };
    let dead = finding.dead_calls.iter();
    let callers: BTreeSet<&String> = dead.clone().map(|of| &of.pod).collect();
    let others = finding.pods.iter().filter(|pod| !callers.contains(pod));
    let others = others.filter(|pod| has_name(pod));
    dead.map(|of| link(&of.pod, &of.destination, of.server.as_deref()))
        .chain(others.map(|pod| link(pod, "", None)))
        .collect()
}

fn has_name(pod: &str) -> bool {
    !matches!(
        OwnerRef::of(pod).kind,
        OwnerKind::Unknown | OwnerKind::Other
    )
}

fn workloads<'a>(pods: impl IntoIterator<Item = &'a String>) -> BTreeSet<&'a str> {
    let named = pods.into_iter().filter(|pod| has_name(pod));
    named.map(|pod| workload(pod)).collect()
}

/// `NS/NAME` of a pod's workload, or the pod itself. The recording rules shorten names in the same way.
fn workload(pod: &str) -> &str {
    let Some(owner) = workload_by_name(pod) else {
        return pod;
    };
    // Each Job of a CronJob is named after its minute since 1970.
    let is_minute = |text: &str| text.len() == 8 && text.bytes().all(|of| of.is_ascii_digit());
    let job = owner.rsplit_once('-').filter(|(_, last)| is_minute(last));
    job.map_or(owner, |(cron_job, _)| cron_job)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_pods_keep_their_workload() {
        for (pod, expected) in [
            ("shop/cart-7d9f8b6c5d-x2x4k", "shop/cart"),
            ("shop/db-12", "shop/db"),
            ("shop/logs-x2x4k", "shop/logs"),
            ("shop/report-29301840-x2x4k", "shop/report"),
            ("shop/by-hand", "shop/by-hand"),
            ("(host)/getty-1", "(host)/getty-1"),
        ] {
            assert_eq!(workload(pod), expected);
        }
    }
}
