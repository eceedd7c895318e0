//! The parts of Services, EndpointSlices and pods that show which object has an address, and since when.

use std::{net::IpAddr, sync::Arc, time::SystemTime};

use k8s_openapi::{
    api::discovery::v1::{Endpoint, EndpointSlice},
    apimachinery::pkg::{
        apis::meta::v1::{ObjectMeta, Time},
        util::intstr::IntOrString,
    },
};
use kube::core::Object;
use serde::Deserialize;
use tracer_model::facts::PodLife;

use super::{
    lease::{Endpoints, Holder, Lease},
    policy::{NamedPort, PodLabels},
    spec::{ServiceObject, Spec},
};
use crate::pods::kubernetes::{
    names::is_plain,
    status::{self, Container, PodStatus, Run},
    times::{after, at},
};

/// The pods behind a Service are kept if there are at most this many.
const MOST_PODS: usize = 100;

/// Part of Pod v1.
pub(super) type PodObject = Object<PodSpec, PodStatus>;

/// Part of PodSpec v1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PodSpec {
    node_name: Option<String>,
    subdomain: Option<String>,
    host_network: Option<bool>,
    init_containers: Option<Vec<ContainerSpec>>,
    containers: Option<Vec<ContainerSpec>>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ContainerSpec {
    restart_policy: Option<String>,
    ports: Option<Vec<ContainerPort>>,
    readiness_probe: Option<Probe>,
    startup_probe: Option<Probe>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Probe {
    http_get: Option<ProbeTarget>,
    tcp_socket: Option<ProbeTarget>,
    grpc: Option<ProbeTarget>,
    initial_delay_seconds: Option<u32>,
    period_seconds: Option<u32>,
    failure_threshold: Option<u32>,
}

#[derive(Clone, Debug, Deserialize)]
struct ProbeTarget {
    port: Option<IntOrString>,
}

#[derive(Clone, Debug, Deserialize)]
struct ContainerPort {
    name: Option<String>,
    #[serde(rename = "containerPort")]
    number: u16,
    protocol: Option<String>,
}

/// `NAMESPACE/NAME`. `None` for names that no API server accepts.
pub(super) fn full_name(metadata: &ObjectMeta) -> Option<String> {
    let namespace = metadata.namespace.as_deref()?;
    let name = metadata.name.as_deref()?;
    joined(namespace, name)
}

fn joined(namespace: &str, name: &str) -> Option<String> {
    (is_plain(namespace, 63) && is_plain(name, 253)).then(|| format!("{namespace}/{name}"))
}

/// The lease of a Service on its addresses, which it has from its creation to its end.
pub(super) fn service(service: &ServiceObject) -> Option<Lease> {
    let created = service.metadata.creation_timestamp.as_ref()?;
    let edited = changed(&service.metadata, after(created));
    Some(Lease {
        holder: Holder::Service {
            name: full_name(&service.metadata)?,
            endpoints: None,
            spec: Spec::of(service, edited, SystemTime::now()).into(),
        },
        since: after(created),
        not_before: not_before(Some(created)),
        until: None,
    })
}

/// When the object last changed. `now` if the object does not show that.
pub(super) fn changed(metadata: &ObjectMeta, now: SystemTime) -> SystemTime {
    let fields = metadata.managed_fields.iter().flatten();
    let times = fields.filter_map(|fields| fields.time.as_ref());
    times.map(after).max().unwrap_or(now)
}

/// A pod as policies select it. `None` for a pod in its node's network, because network plugins differ in how they apply
/// policies to such pods.
pub(super) fn selectable(pod: &PodObject) -> Option<PodLabels> {
    if pod.spec.host_network == Some(true) {
        return None;
    }
    // Sidecars are init containers that keep running.
    let sidecars = pod.spec.init_containers.iter().flatten();
    let sidecars =
        sidecars.filter(|container| container.restart_policy.as_deref() == Some("Always"));
    let containers = pod.spec.containers.iter().flatten().chain(sidecars);
    let ports = containers.flat_map(|container| container.ports.iter().flatten());
    let ports = ports.filter_map(|port| {
        Some(NamedPort {
            name: port.name.clone()?,
            number: port.number,
            protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        })
    });
    Some(PodLabels {
        namespace: pod.metadata.namespace.clone()?,
        labels: pod.metadata.labels.clone().unwrap_or_default(),
        ports: ports.collect(),
    })
}

/// The pod's first address, by which the API server finds it.
pub(super) fn address(pod: &PodObject) -> Option<IpAddr> {
    pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()
}

/// The ports that the pod's containers declare.
pub(super) fn ports(pod: &PodObject) -> Vec<u16> {
    let containers = [&pod.spec.containers, &pod.spec.init_containers]
        .into_iter()
        .flatten()
        .flatten();
    containers
        .flat_map(|container| container.ports.iter().flatten())
        .map(|port| port.number)
        .collect()
}

/// The ports that the pod's readiness probes call.
pub(super) fn probe_ports(pod: &PodObject) -> Vec<u16> {
    let port = |container: &ContainerSpec| {
        let probe = container.readiness_probe.as_ref()?;
        let targets = [&probe.http_get, &probe.tcp_socket, &probe.grpc];
        match targets.into_iter().flatten().next()?.port.as_ref()? {
            IntOrString::Int(number) => u16::try_from(*number).ok(),
            IntOrString::String(name) => {
                let mut ports = container.ports.iter().flatten();
                Some(
                    ports
                        .find(|declared| declared.name.as_ref() == Some(name))?
                        .number,
                )
            }
        }
    };
    pod.spec
        .containers
        .iter()
        .flatten()
        .filter_map(port)
        .collect()
}

/// The stages of the pod's life.
pub(super) fn life(pod: &PodObject) -> Option<PodLife> {
    let own = address(pod).filter(|_| pod.spec.host_network != Some(true));
    status::life(
        &pod.metadata,
        pod.spec.subdomain.as_deref(),
        pod.status.as_ref(),
        own.into_iter().collect(),
    )
}

/// The seconds that the probes of the pod's main containers give it to start.
pub(super) fn startup_seconds(pod: &PodObject) -> u64 {
    let number = |value: Option<u32>| u64::from(value.unwrap_or_default());
    let seconds = pod.spec.containers.iter().flatten().flat_map(|container| {
        let startup = container.startup_probe.iter();
        let startup = startup.map(|probe| {
            number(probe.initial_delay_seconds)
                + number(probe.period_seconds) * number(probe.failure_threshold)
        });
        startup.chain(
            container
                .readiness_probe
                .iter()
                .map(|probe| number(probe.initial_delay_seconds)),
        )
    });
    seconds.max().unwrap_or_default()
}

/// True if the slices were written no more often than is needed to add their endpoints and to make them ready. The slices
/// have then never had other pods.
fn has_first_pods(slices: &[EndpointSlice]) -> bool {
    slices.iter().all(|slice| {
        let is_serving = |endpoint: &&Endpoint| {
            endpoint.conditions.as_ref().and_then(|state| state.serving) == Some(true)
        };
        let writes = 1 + slice.endpoints.len() + slice.endpoints.iter().filter(is_serving).count();
        slice
            .metadata
            .generation
            .is_some_and(|generation| generation.unsigned_abs() <= writes as u64)
    })
}

/// True if a container was killed for lack of memory, and is not running again yet.
pub(super) fn is_oom_killed(pod: &PodObject) -> bool {
    let containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    containers
        .filter(|container| container.state.running.is_none())
        .filter_map(|container| {
            container
                .state
                .terminated
                .as_ref()
                .or(container.last_state.terminated.as_ref())
        })
        .any(|run| run.reason.as_deref() == Some("OOMKilled"))
}

/// Why a pod does not run: `CrashLoopBackOff`, `Pending`, `Terminating`. `None` if all its containers do.
pub(super) fn waits_for(pod: &PodObject) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers = || status.container_statuses.iter().flatten();
    let mut all = status
        .init_container_statuses
        .iter()
        .flatten()
        .chain(containers());
    let reason = all.find_map(|container| container.state.waiting.as_ref()?.reason.as_deref());
    let state = match reason
        .filter(|reason| reason.len() < 64 && reason.bytes().all(|c| c.is_ascii_alphanumeric()))
    {
        _ if pod.metadata.deletion_timestamp.is_some() => "Terminating",
        Some(reason) => reason,
        None if status.phase.as_deref() == Some("Pending") => "Pending",
        None if containers().any(|container| container.state.terminated.is_some()) => "Terminated",
        None => return None,
    };
    Some(state.to_owned())
}

/// The name of the pod's node.
pub(super) fn node(pod: &PodObject) -> Option<&str> {
    pod.spec.node_name.as_deref()
}

/// True if all containers of the pod have ended.
pub(super) fn is_over(pod: &PodObject) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// What the slices of a Service show for one family of addresses. `since` is when the Service was created, and `now` when
/// the server was asked.
pub(super) fn endpoints(
    slices: &[EndpointSlice],
    is_ipv4: bool,
    since: SystemTime,
    now: SystemTime,
) -> Arc<Endpoints> {
    let are_first = has_first_pods(slices);
    let family = if is_ipv4 { "IPv4" } else { "IPv6" };
    let changed = slices.iter().map(|slice| changed(&slice.metadata, now));
    let since = changed.max().unwrap_or(since);
    let slices = slices.iter().filter(|slice| slice.address_type == family);
    let all: Vec<&Endpoint> = slices.clone().flat_map(|slice| &slice.endpoints).collect();
    // An endpoint with unknown readiness counts as ready.
    let is_ready = |endpoint: &&&Endpoint| {
        let conditions = endpoint.conditions.as_ref();
        conditions.and_then(|state| state.ready) != Some(false)
    };
    let pod = |endpoint: &&Endpoint| {
        let target = endpoint.target_ref.as_ref();
        let target = target.filter(|target| target.kind.as_deref() == Some("Pod"))?;
        let name = joined(target.namespace.as_deref()?, target.name.as_deref()?)?;
        let node = endpoint
            .node_name
            .clone()
            .filter(|node| is_plain(node, 253));
        let address = endpoint.addresses.first()?.parse().ok()?;
        Some((address, Holder::Pod { name, node }))
    };
    let ready = || all.iter().filter(is_ready);
    let serving = slices
        .clone()
        .filter(|slice| slice.endpoints.iter().any(|endpoint| is_ready(&&endpoint)));
    let ports = serving.flat_map(|slice| slice.ports.iter().flatten());
    let samples = [ready().next(), ready().skip(1).last()]
        .into_iter()
        .flatten();
    let samples = samples.filter_map(|endpoint| match pod(endpoint)? {
        (address, Holder::Pod { name, .. }) => Some((address, name)),
        _ => None,
    });
    Arc::new(Endpoints {
        samples: samples.collect(),
        are_first,
        all: all.len(),
        ready: ready().count(),
        nodes: ready().map(|endpoint| endpoint.node_name.clone()).collect(),
        ports: ports
            .filter_map(|port| {
                Some((
                    port.name.clone().unwrap_or_default(),
                    port.port?.try_into().ok()?,
                ))
            })
            .collect(),
        was_updated: slices
            .into_iter()
            .any(|slice| slice.metadata.generation > Some(1)),
        since,
        read: now,
        any_ready: all.iter().any(|endpoint| is_ready(&endpoint)),
        pods: if all.len() <= MOST_PODS {
            all.iter().filter_map(pod).collect()
        } else {
            Vec::new()
        },
    })
}

/// The leases on an address that these pods have or had. For a pod in its node's network, the holder is the node. `now` is
/// when the server was asked.
pub(super) fn pods(pods: &[PodObject], now: SystemTime) -> Vec<Lease> {
    let mut leases: Vec<Lease> = pods.iter().filter_map(|object| pod(object, now)).collect();
    // Keep one lease for each node: that of its oldest pod, which reaches back furthest.
    leases.sort_by_key(|lease| lease.since);
    let mut nodes = Vec::new();
    leases.retain(|lease| {
        let Holder::Node(name) = &lease.holder else {
            return true;
        };
        let is_new = !nodes.contains(name);
        nodes.push(name.clone());
        is_new
    });
    leases
}

fn pod(pod: &PodObject, now: SystemTime) -> Option<Lease> {
    let status = pod.status.as_ref()?;
    let node = pod.spec.node_name.clone();
    let node = node.filter(|node| is_plain(node, 253));
    if pod.spec.host_network == Some(true) {
        return Some(Lease {
            holder: Holder::Node(node?),
            since: status.start_time.as_ref().map_or(now, after),
            // The node is older than its pod.
            not_before: not_before(None),
            until: None,
        });
    }
    let containers = status.init_container_statuses.iter().flatten();
    let containers = containers.chain(status.container_statuses.iter().flatten());
    let runs: Vec<&Run> = containers.filter_map(Container::run).collect();
    // Since Kubernetes 1.28, this condition shows when the pod got its network. Otherwise the start of the first container
    // is used, which comes later.
    let mut conditions = status.conditions.iter().flatten();
    let network = conditions
        .find(|condition| {
            condition.r#type == "PodReadyToStartContainers" && condition.status == "True"
        })
        .and_then(|condition| condition.last_transition_time.as_ref());
    let started = runs.iter().filter_map(|run| run.started_at.as_ref());
    let since = network.map(after).or_else(|| started.map(after).min());
    let until = if is_over(pod) {
        // Another pod may have the address by now. So this pod counts only if its status shows when it had the address.
        since?;
        let finished = runs.iter().map(|run| run.finished_at.as_ref().map(after));
        let finished: Vec<SystemTime> = finished.collect::<Option<_>>()?;
        Some(finished.into_iter().max()?)
    } else {
        None
    };
    Some(Lease {
        holder: Holder::Pod {
            name: full_name(&pod.metadata)?,
            node,
        },
        since: since.unwrap_or(now),
        not_before: not_before(status.start_time.as_ref()),
        until,
    })
}

/// The last moment that is surely not after this time.
fn not_before(time: Option<&Time>) -> SystemTime {
    time.map_or(SystemTime::UNIX_EPOCH, at)
}

/// [`crate::fuzz`]
#[cfg(feature = "fuzz")]
pub(crate) fn fuzz(bytes: &[u8]) -> bool {
    let now = SystemTime::now();
    let mut found = Vec::new();
    if let Ok(object) = serde_json::from_slice::<ServiceObject>(bytes) {
        found.extend(service(&object).map(|lease| lease.holder));
    }
    if let Ok(object) = serde_json::from_slice::<PodObject>(bytes) {
        found.extend(pods(&[object], now).into_iter().map(|lease| lease.holder));
    }
    if let Ok(slice) = serde_json::from_slice::<EndpointSlice>(bytes) {
        let endpoints = endpoints(&[slice], true, now, now);
        found.extend(endpoints.pods.iter().map(|(_, holder)| holder.clone()));
    }
    for holder in &found {
        let (Holder::Service { name, .. } | Holder::Pod { name, .. } | Holder::Node(name)) = holder;
        assert!(name.split('/').all(|part| is_plain(part, 253)), "{name:?}");
    }
    !found.is_empty()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};

    use super::*;

    const NOW: u64 = 1_767_323_100; // 2026-01-02T03:05:00Z

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn read_pod(spec: &Value, status: &Value) -> Vec<Lease> {
        let pod = json!({
            "metadata": {"name": "cart-7d9f", "namespace": "shop", "creationTimestamp": "2026-01-02T03:00:00Z"},
            "spec": spec, "status": status,
        });
        pods(&[serde_json::from_value(pod).unwrap()], at(NOW))
    }

    #[test]
    fn only_the_latest_run_counts_as_oom_killed() {
        let killed = json!({"terminated": {"reason": "OOMKilled"}});
        for (state, expected) in [
            (json!({"waiting": {}}), true),
            (json!({"running": {}}), false),
            (json!({"terminated": {"reason": "Error"}}), false),
        ] {
            let status = json!({"containerStatuses": [{"state": state, "lastState": killed}]});
            let pod = json!({"metadata": {}, "spec": {}, "status": status});
            assert_eq!(
                is_oom_killed(&serde_json::from_value(pod).unwrap()),
                expected
            );
        }
    }

    #[test]
    fn probe_ports_are_found_by_number_and_by_name() {
        let pod = json!({"metadata": {}, "spec": {"containers": [
            {"readinessProbe": {"grpc": {"port": 81}}},
            {"readinessProbe": {"httpGet": {"port": "web"}}, "ports": [{"name": "web", "containerPort": 82}]},
            {"readinessProbe": {"exec": {}}},
        ]}});
        assert_eq!(probe_ports(&serde_json::from_value(pod).unwrap()), [81, 82]);
    }

    #[test]
    fn a_pod_has_its_address_from_its_first_container_on() {
        let on = json!({"nodeName": "n2"});
        let holder = Holder::Pod {
            name: "shop/cart-7d9f".to_owned(),
            node: Some("n2".to_owned()),
        };
        let running = json!({"phase": "Running", "containerStatuses": [
            {"state": {"running": {"startedAt": "2026-01-02T03:04:00Z"}}},
            {"state": {"running": {"startedAt": "2026-01-02T03:04:30Z"}}},
        ]});
        let lease = &read_pod(&on, &running)[0];
        assert_eq!((&lease.holder, lease.since), (&holder, at(NOW - 59)));
        assert_eq!(lease.until, None);
        // The pod got its network earlier.
        let ready = json!({"phase": "Running", "conditions": [
            {"type": "PodReadyToStartContainers", "status": "True", "lastTransitionTime": "2026-01-02T03:01:00Z"}]});
        assert_eq!(read_pod(&on, &ready)[0].since, at(NOW - 239));
        // The pod has ended, but its object stays.
        let over = json!({"phase": "Succeeded", "containerStatuses": [{"state":
            {"terminated": {"startedAt": "2026-01-02T03:04:00Z", "finishedAt": "2026-01-02T03:04:20Z"}}}]});
        assert_eq!(read_pod(&on, &over)[0].until, Some(at(NOW - 39)));
        // Nothing shows when it had the address.
        let lost = json!({"phase": "Failed", "containerStatuses": [{"state":
            {"terminated": {"startedAt": null, "finishedAt": null}}}]});
        assert!(read_pod(&on, &lost).is_empty());
        // Nothing shows since when the pod has the address.
        assert_eq!(
            read_pod(&on, &json!({"phase": "Pending"}))[0].since,
            at(NOW)
        );
    }

    #[test]
    fn sidecars_have_named_ports_too() {
        let port = |name: &str| json!([{"name": name, "containerPort": 8080}]);
        let pod = json!({"metadata": {"name": "cart", "namespace": "shop"}, "spec": {
            "initContainers": [
                {"name": "a", "ports": port("once")},
                {"name": "b", "ports": port("proxy"), "restartPolicy": "Always"},
            ],
            "containers": [{"name": "c", "ports": port("web")}],
        }});
        let pod = selectable(&serde_json::from_value(pod).unwrap()).unwrap();
        let names: Vec<&str> = pod.ports.iter().map(|port| &*port.name).collect();
        assert_eq!(names, ["web", "proxy"]);
    }

    #[test]
    fn a_pod_on_the_nodes_network_shows_the_node() {
        let spec = json!({"nodeName": "n2", "hostNetwork": true});
        let status = json!({"phase": "Running", "startTime": "2026-01-02T03:00:59Z"});
        let lease = &read_pod(&spec, &status)[0];
        assert_eq!(lease.holder, Holder::Node("n2".to_owned()));
        assert_eq!(lease.since, at(NOW - 240));
    }

    #[test]
    fn service_without_a_ready_endpoint_is_recognized() {
        let slice = |ready: Value| -> EndpointSlice {
            let slice = json!({
                "metadata": {"managedFields": [{"time": "2026-01-02T03:04:00Z"}, {"time": "2026-01-02T03:03:00Z"}]},
                "addressType": "IPv4", "endpoints": [{"addresses": ["10.9.0.1"], "conditions": {"ready": ready},
                    "nodeName": "n2", "targetRef": {"kind": "Pod", "namespace": "shop", "name": "pay-1"}}],
            });
            serde_json::from_value(slice).unwrap()
        };
        let read = |slices: &[EndpointSlice], is_ipv4| endpoints(slices, is_ipv4, at(7), at(NOW));
        for (ready, expected) in [
            (json!(true), true),
            (json!(null), true),
            (json!(false), false),
        ] {
            let endpoints = read(&[slice(ready)], true);
            assert_eq!((endpoints.any_ready, endpoints.pods.len()), (expected, 1));
            assert_eq!(endpoints.since, at(NOW - 59));
        }
        assert!(!read(&[slice(json!(true))], false).any_ready);
        let none = read(&[], true);
        assert_eq!((none.any_ready, none.since), (false, at(7)));
    }

    #[test]
    fn names_that_no_server_accepts_are_refused() {
        let named = |name: &str| {
            let object = json!({"metadata": {"name": name, "namespace": "shop",
                "creationTimestamp": "2026-01-02T03:00:00Z"}, "spec": {"clusterIP": "10.96.0.7"}});
            let object: ServiceObject = serde_json::from_value(object).unwrap();
            service(&object).is_some()
        };
        assert!(named("payments") && !named("a\u{1b}[31m") && !named("(other)"));
    }
}
