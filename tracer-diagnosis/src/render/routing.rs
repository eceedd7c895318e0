//! Notes on where the calls to a Service go. Each can be intended, so none is a finding.

use std::collections::{BTreeMap, BTreeSet};

use tracer_model::owner::workload_by_name;

use crate::evidence::cluster::Cluster;
use crate::evidence::traffic::{Connections, destinations::Stray};
use crate::thresholds::NODE_FOLLOWS_ENDPOINTS;
use crate::words::{counted, list, parse_time, span};

/// Open connections that have outlived their endpoint, and Services with the pods of several workloads.
pub(super) fn notes(cluster: &Cluster) -> impl Iterator<Item = String> {
    let connections = &cluster.connections;
    let strays = connections.strays.iter();
    strays
        .filter_map(|of| outlived(cluster, *of))
        .chain(several_workloads(connections))
}

fn outlived(cluster: &Cluster, stray: Stray) -> Option<String> {
    let (service, receiver) = (&stray.service.service, stray.receiver);
    let endpoints = cluster.directory().endpoints(service)?;
    let pod = cluster.connections.pod_at(receiver.address.ip())?;
    let changed = (cluster.clock(Some(stray.node))).age(parse_time(endpoints.changed.as_deref()?)?);
    let has_left = !endpoints.pods.iter().any(|own| own == pod)
        && !endpoints.listed.contains(&receiver.address)
        && changed > NODE_FOLLOWS_ENDPOINTS;
    (has_left && receiver.open > 0 && !stray.destination.is_udp).then(|| {
        format!(
            "{} from {} to Service {service} still {} to {pod}, which is not one of its endpoints (they last changed {} ago). \
             A connection stays with its pod until the client reconnects",
            counted(receiver.open, "open connection", "open connections"),
            stray.node,
            if receiver.open == 1 { "goes" } else { "go" },
            span(changed),
        )
    })
}

/// As in a canary release, or with a selector that is too wide.
fn several_workloads<'a>(connections: &Connections<'a>) -> impl Iterator<Item = String> + use<'a> {
    let directory = connections.directory;
    let mut pods: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for port in &directory.services {
        let backends = connections.backends(port).into_iter().map(|(pod, _)| pod);
        pods.entry(&port.service).or_default().extend(backends);
    }
    pods.into_iter().filter_map(move |(service, pods)| {
        // The API server and a pod's name may give one workload two names, so all pods need the same source.
        let declared = pods.iter().map(|pod| directory.pod(pod)?.workload.as_deref());
        let workloads: BTreeSet<&str> = (declared.collect::<Option<_>>())
            .or_else(|| pods.iter().map(|pod| workload_by_name(pod)).collect())?;
        (workloads.len() > 1).then(|| {
            format!(
                "Service {service} sends its calls to the pods of {} workloads: {}. If that is not intended, narrow its selector",
                workloads.len(),
                list(workloads.iter())
            )
        })
    })
}
