//! The parts of a pod object that tracer reads, and the record that it makes from them.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use kube::core::Object;
use serde::Deserialize;
use tracer_model::{facts::PodLife, owner::Owner};

use super::{
    annotation,
    names::is_plain,
    status::{self, Ip, PodStatus},
};
use crate::{
    host::cgroup,
    pods::record::{PodRecord, PortMapping},
};

/// A pod as the API server sends it. The rest of the object is skipped while it is read.
pub(super) type PodObject = Object<PodSpec, PodStatus>;

/// Part of PodSpec v1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PodSpec {
    host_network: Option<bool>,
    subdomain: Option<String>,
    runtime_class_name: Option<String>,
    containers: Option<Vec<Container>>,
    init_containers: Option<Vec<Container>>,
}

/// Part of Container v1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    startup_probe: Option<Probe>,
    ports: Option<Vec<Port>>,
}

/// Part of ContainerPort v1.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Port {
    #[serde(rename = "containerPort")]
    number: u16,
    #[serde(rename = "hostPort")]
    on_host: u16,
    #[serde(rename = "hostIP")]
    host: String,
    protocol: String,
}

/// Most host ports of a pod that are kept.
const MOST_HOST_PORTS: usize = 64;

/// Part of Probe v1. The API server fills in the defaults.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Probe {
    initial_delay_seconds: u32,
    period_seconds: u32,
    failure_threshold: u32,
}

/// The kubelet names a static pod's cgroup after this annotation of its mirror pod (pkg/kubelet/types/pod_update.go), not
/// after the mirror pod's uid.
const CONFIG_HASH: &str = "kubernetes.io/config.hash";
/// Only mirror pods have this annotation, with the same value as [`CONFIG_HASH`]: the kubelet runs nothing for an object
/// that has it. Without it, [`CONFIG_HASH`] proves nothing, because anyone who creates a pod can set that to any value.
const CONFIG_MIRROR: &str = "kubernetes.io/config.mirror";

/// Parts of the usual names of runtime classes with their own network stack.
const SANDBOXES: [&str; 3] = ["gvisor", "runsc", "kata"];

/// What is kept of a pod: a few hundred bytes. The creation time decides between two pods with the same address. The younger
/// pod gets it, because an address may be reused before the old pod's object is gone.
#[derive(Clone, Debug)]
pub(super) struct WatchedPod {
    /// What the resolver gets.
    pub record: PodRecord,
    /// The stages of its life.
    pub life: Option<PodLife>,
    /// True once the pod is to be deleted.
    pub ending: bool,
    /// When the pod was first seen to have ended. Its object may stay for days.
    pub over: Option<Instant>,
    /// When the pod was created, in seconds since 1970.
    pub created: i64,
    /// The addresses of the pod's node. Empty if the pod is over, because the node may have other addresses by now.
    pub node_addresses: Vec<IpAddr>,
}

impl WatchedPod {
    /// True if the two do not differ in anything that matters to the resolver.
    pub fn says_the_same(&self, other: &Self) -> bool {
        let (mine, theirs) = (&self.record, &other.record);
        mine.owner.is_same(&theirs.owner)
            && mine.cgroup_uids == theirs.cgroup_uids
            && mine.containers == theirs.containers
            && mine.annotated == theirs.annotated
            && mine.addresses == theirs.addresses
            && self.node_addresses == other.node_addresses
            && self.ending == other.ending
            && self.over.is_some() == other.over.is_some()
    }

    /// This state, with what must be kept from the `old` one: when the deletion began and, for a pod that is over, when that
    /// was first seen and which addresses it had.
    pub fn after(mut self, old: &Self) -> Self {
        // The kubelet's final deletion moves the timestamp.
        if let Some((life, old)) = self.life.as_mut().zip(old.life.as_ref())
            && old.deleted.is_some()
        {
            life.deleted.clone_from(&old.deleted);
        }
        if self.over.is_some() {
            self.over = old.over.or(self.over);
            if let Some((life, old)) = self.life.as_mut().zip(old.life.as_ref()) {
                life.addresses.clone_from(&old.addresses);
            }
        }
        self
    }
}

/// The pod's uid, its key in the store.
pub(super) fn uid(pod: &PodObject) -> Option<&str> {
    pod.metadata.uid.as_deref().filter(|uid| is_plain(uid, 253))
}

/// Reads what is kept of a pod. `None` for an object with names that no API server accepts: names become label values,
/// and one with a parenthesis would look like tracer's own, such as `(host)`.
pub(super) fn read(pod: &PodObject) -> Option<WatchedPod> {
    let metadata = &pod.metadata;
    let uid = uid(pod)?;
    let namespace = metadata.namespace.as_deref().filter(|n| is_plain(n, 63))?;
    let name = metadata.name.as_deref().filter(|n| is_plain(n, 253))?;
    let mut cgroup_uids = vec![uid.to_owned()];
    let annotation = |name| metadata.annotations.as_ref()?.get(name);
    if let Some(hash) = annotation(CONFIG_HASH)
        && annotation(CONFIG_MIRROR) == Some(hash)
        && cgroup::is_hash(hash)
    {
        cgroup_uids.push(hash.clone());
    }
    let created = metadata.creation_timestamp.as_ref();
    let age = created.map(|at| SystemTime::from(at.0).elapsed().unwrap_or_default());
    Some(WatchedPod {
        record: PodRecord {
            created: age.and_then(|age| Instant::now().checked_sub(age)),
            cgroup_uids,
            containers: containers(pod),
            addresses: addresses(pod),
            startup: startup(&pod.spec),
            is_sandbox: (pod.spec.runtime_class_name.as_deref())
                .is_some_and(|class| SANDBOXES.iter().any(|name| class.contains(name))),
            host_ports: host_ports(&pod.spec),
            annotated: Some(Arc::new(annotation::read(metadata, namespace))),
            own_namespace: pod.spec.host_network != Some(true),
            ..PodRecord::of(Arc::new(Owner::Pod {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                uid: Some(uid.to_owned()),
            }))
        },
        life: status::life(
            metadata,
            pod.spec.subdomain.as_deref(),
            pod.status.as_ref(),
            addresses(pod),
        ),
        ending: metadata.deletion_timestamp.is_some(),
        over: is_over(pod).then(Instant::now),
        created: created.map_or(0, |at| at.0.as_second()),
        node_addresses: node_addresses(pod),
    })
}

/// As [`PodRecord::containers`].
fn containers(pod: &PodObject) -> Vec<(Arc<str>, Arc<str>)> {
    let named = |container: &status::Container| {
        let (_, id) = container.id.as_deref()?.split_once("://")?;
        let name = container.name.as_deref()?;
        (is_plain(id, 253) && is_plain(name, 63)).then(|| (id.into(), name.into()))
    };
    let all = pod.status.iter().flat_map(PodStatus::containers);
    all.filter_map(named).collect()
}

fn host_ports(spec: &PodSpec) -> Vec<PortMapping> {
    let containers = spec.containers.iter().flatten();
    let ports = containers.flat_map(|container| container.ports.iter().flatten());
    let mapped = ports.filter(|port| port.on_host != 0 && port.protocol != "SCTP");
    let mapping = |port: &Port| PortMapping {
        host: port.host.parse().ok(),
        host_port: port.on_host,
        port: port.number,
        udp: port.protocol == "UDP",
    };
    mapped.take(MOST_HOST_PORTS).map(mapping).collect()
}

/// The longest time for which a startup probe may fail before the kubelet restarts its container.
fn startup(spec: &PodSpec) -> Option<Duration> {
    let containers = spec
        .containers
        .iter()
        .chain(&spec.init_containers)
        .flatten();
    let probes = containers.filter_map(|container| container.startup_probe.as_ref());
    let seconds = probes.map(|probe| {
        u64::from(probe.initial_delay_seconds)
            + u64::from(probe.period_seconds) * u64::from(probe.failure_threshold)
    });
    seconds.max().map(Duration::from_secs)
}

/// True if all containers of the pod have ended for good.
fn is_over(pod: &PodObject) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// The pod's own addresses. A pod in the host's network has none, because its addresses are the node's. A pod that is
/// over has none either, because another pod may have its address already.
fn addresses(pod: &PodObject) -> Vec<IpAddr> {
    if is_over(pod) || pod.spec.host_network == Some(true) {
        return Vec::new();
    }
    let Some(status) = &pod.status else {
        return Vec::new();
    };
    parse(status.pod_ips.as_deref(), status.pod_ip.as_deref())
}

/// The addresses of the pod's node. Older kubelets report only one host address, but a pod in the host's network has all of
/// them as its own.
fn node_addresses(pod: &PodObject) -> Vec<IpAddr> {
    let Some(status) = pod.status.as_ref().filter(|_| !is_over(pod)) else {
        return Vec::new();
    };
    let mut all = parse(status.host_ips.as_deref(), status.host_ip.as_deref());
    if pod.spec.host_network == Some(true) {
        all.extend(parse(status.pod_ips.as_deref(), status.pod_ip.as_deref()));
        all.sort_unstable();
        all.dedup();
    }
    all
}

/// All valid addresses, sorted and without duplicates.
fn parse(all: Option<&[Ip]>, first: Option<&str>) -> Vec<IpAddr> {
    let all = all
        .unwrap_or_default()
        .iter()
        .map(|entry| entry.ip.as_deref());
    let mut addresses: Vec<IpAddr> = all
        .chain([first])
        .flatten()
        .filter_map(|ip| ip.parse().ok())
        .collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses.shrink_to_fit();
    addresses
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(metadata: &Value, spec: &Value, status: &Value) -> Option<WatchedPod> {
        let mut object = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": "cart-7d9f",
                "namespace": "shop",
                "uid": "3f2b4c1d-0000-4000-8000-000000000001",
                "resourceVersion": "7",
                "creationTimestamp": "2026-01-02T03:04:05Z",
                "managedFields": [{"manager": "kubelet", "fieldsV1": {"f:status": {}}}],
            },
            "spec": {"containers": [{"name": "a", "image": "b"}], "nodeName": "n1"},
            "status": status,
        });
        for (part, more) in [("metadata", metadata), ("spec", spec)] {
            for (key, value) in more.as_object().unwrap() {
                object[part][key] = value.clone();
            }
        }
        read(&serde_json::from_value(object).unwrap())
    }

    #[test]
    fn a_running_pod_has_its_names_and_all_its_addresses() {
        let kept = pod(
            &json!({}),
            &json!({}),
            &json!({"phase": "Running", "podIP": "10.0.0.2",
                   "podIPs": [{"ip": "10.0.0.2"}, {"ip": "fd00::2"}]}),
        )
        .unwrap();
        assert_eq!(kept.record.owner.to_string(), "shop/cart-7d9f");
        let uid = "3f2b4c1d-0000-4000-8000-000000000001";
        assert_eq!(kept.record.owner.uid(), Some(uid));
        assert_eq!(kept.record.cgroup_uids, [uid]);
        let expected: [IpAddr; 2] = ["10.0.0.2".parse().unwrap(), "fd00::2".parse().unwrap()];
        assert_eq!(kept.record.addresses, expected);
        assert_eq!(kept.created, 1_767_323_045);
        assert!(!kept.ending);
    }

    #[test]
    fn the_slowest_startup_probe_sets_the_time_to_start() {
        let probe = |period| json!({"startupProbe": {"initialDelaySeconds": 5, "periodSeconds": period, "failureThreshold": 30}});
        let startup = |spec| pod(&json!({}), &spec, &json!({})).unwrap().record.startup;
        assert_eq!(startup(json!({})), None);
        let two = json!({"containers": [probe(2), {}], "initContainers": [probe(10)]});
        assert_eq!(startup(two), Some(Duration::from_secs(305)));
    }

    #[test]
    fn old_servers_give_one_address_and_new_pods_none() {
        let old = pod(
            &json!({}),
            &json!({}),
            &json!({"phase": "Running", "podIP": "10.0.0.2", "podIPs": null}),
        );
        assert_eq!(old.unwrap().record.addresses.len(), 1);
        for status in [json!(null), json!({}), json!({"podIP": ""})] {
            let new = pod(&json!({}), &json!({}), &status).unwrap();
            assert!(new.record.addresses.is_empty());
        }
    }

    #[test]
    fn host_network_pod_has_no_address() {
        let status = json!({"phase": "Running", "podIPs": [{"ip": "172.30.0.11"}]});
        let host = pod(&json!({}), &json!({"hostNetwork": true}), &status).unwrap();
        assert!(host.record.addresses.is_empty() && !host.record.own_namespace);
        assert_eq!(host.record.cgroup_uids.len(), 1);
    }

    #[test]
    fn every_pod_that_runs_has_its_nodes_addresses() {
        let told = |spec: Value, status: Value| {
            let kept = pod(&json!({}), &spec, &status).unwrap();
            let told: Vec<String> = kept.node_addresses.iter().map(IpAddr::to_string).collect();
            told
        };
        let both = json!([{"ip": "172.30.0.11"}, {"ip": "fd00::11"}]);
        let running = json!({"podIPs": [{"ip": "10.0.0.2"}], "hostIP": "172.30.0.11", "hostIPs": both.clone()});
        assert_eq!(
            told(json!({}), running.clone()),
            ["172.30.0.11", "fd00::11"]
        );
        // Before Kubernetes 1.28, only the first host address is reported.
        let mut old = running;
        old["hostIPs"] = Value::Null;
        assert_eq!(told(json!({}), old.clone()), ["172.30.0.11"]);
        old["podIPs"] = both;
        let on_host = json!({"hostNetwork": true});
        assert_eq!(
            told(on_host.clone(), old.clone()),
            ["172.30.0.11", "fd00::11"]
        );
        old["phase"] = "Failed".into();
        assert!(told(on_host, old).is_empty());
        assert!(told(json!({}), json!({"phase": "Pending"})).is_empty());
    }

    #[test]
    fn finished_pod_releases_its_address() {
        for phase in ["Succeeded", "Failed"] {
            let status = json!({"phase": phase, "podIPs": [{"ip": "10.0.0.2"}]});
            let kept = pod(&json!({}), &json!({}), &status).unwrap();
            assert!(kept.record.addresses.is_empty() && kept.over.is_some());
        }
    }

    #[test]
    fn only_static_pods_are_also_known_by_their_config_hash() {
        const HASH: &str = "0123456789abcdef0123456789abcdef";
        const OTHER_PODS: &str = "3f2b4c1d-0000-4000-8000-000000000002";
        let uids = |annotations: Value| {
            let metadata = json!({ "annotations": annotations });
            let kept = pod(&metadata, &json!({}), &json!({})).unwrap();
            kept.record.cgroup_uids
        };
        let mirror = uids(json!({CONFIG_HASH: HASH, CONFIG_MIRROR: HASH}));
        assert_eq!(mirror[1..], [HASH]);
        for forged in [
            json!({CONFIG_HASH: HASH}),
            json!({CONFIG_HASH: OTHER_PODS}),
            json!({CONFIG_HASH: OTHER_PODS, CONFIG_MIRROR: OTHER_PODS}),
        ] {
            assert_eq!(uids(forged.clone()).len(), 1, "{forged}");
        }
    }

    #[test]
    fn names_that_pass_for_tracers_own_are_refused() {
        for metadata in [
            json!({"namespace": "(host)"}),
            json!({"name": "a\nb"}),
            json!({"name": "\u{202e}cod"}),
            json!({"name": ""}),
            json!({"uid": "a/b"}),
            json!({"namespace": null}),
        ] {
            assert!(pod(&metadata, &json!({}), &json!({})).is_none());
        }
    }
}
