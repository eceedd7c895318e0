//! The fields of Kubernetes objects that the plugin reads. Whole pods would take ten times the memory.

use std::{collections::BTreeMap, net::IpAddr};

use serde::Deserialize;
use serde_json::Value;

/// Defines structs in which every field is optional.
macro_rules! objects {
    ($($item:item)*) => {
        $(#[derive(Debug, Default, Deserialize)] #[serde(default, rename_all = "camelCase")] $item)*
    };
}

#[derive(Deserialize)]
pub(super) struct List<T> {
    #[serde(default)]
    pub metadata: ListMetadata,
    pub items: Option<Vec<T>>,
}

objects! {
    pub(super) struct ListMetadata {
        pub r#continue: String,
    }

    pub struct Object {
        pub metadata: Metadata,
    }

    pub struct Metadata {
        pub namespace: String,
        pub name: String,
    }

    pub struct Pod {
        pub metadata: Metadata,
        pub spec: PodSpec,
        pub status: PodStatus,
    }

    pub struct PodSpec {
        pub node_name: Option<String>,
        pub host_network: bool,
        pub containers: Vec<Container>,
        pub image_pull_secrets: Vec<Metadata>,
    }

    pub struct Container {
        pub name: String,
        pub image: String,
    }

    pub struct PodStatus {
        pub phase: String,
        pub message: String,
        #[serde(rename = "hostIP")]
        pub host_ip: String,
        #[serde(rename = "hostIPs")]
        pub host_ips: Vec<Address>,
        #[serde(rename = "podIPs")]
        pub pod_ips: Vec<Address>,
        pub init_container_statuses: Vec<ContainerStatus>,
        pub container_statuses: Vec<ContainerStatus>,
    }

    pub struct Address {
        pub ip: String,
    }

    pub struct ContainerStatus {
        pub name: String,
        #[serde(rename = "imageID")]
        pub image_id: String,
        pub ready: bool,
        pub state: ContainerState,
        pub last_state: ContainerState,
        pub restart_count: u32,
    }

    pub struct ContainerState {
        pub running: Option<serde::de::IgnoredAny>,
        pub waiting: Option<Box<StateDetails>>,
        pub terminated: Option<Box<StateDetails>>,
    }

    pub struct StateDetails {
        pub reason: String,
        pub message: String,
        pub exit_code: i32,
        pub finished_at: Option<String>,
    }

    pub struct Workload {
        pub metadata: Metadata,
        pub spec: WorkloadSpec,
    }

    pub struct WorkloadSpec {
        pub selector: LabelSelector,
        pub template: Pod,
    }

    pub struct LabelSelector {
        match_labels: BTreeMap<String, String>,
        match_expressions: Vec<Requirement>,
    }

    struct Requirement {
        key: String,
        operator: String,
        values: Vec<String>,
    }

    pub struct Service {
        pub metadata: Metadata,
        pub spec: ServiceSpec,
    }

    pub struct ServiceSpec {
        selector: BTreeMap<String, String>,
        #[serde(rename = "clusterIPs")]
        cluster_ips: Vec<String>,
        pub ports: Vec<Port>,
    }

    pub struct Port {
        pub name: String,
        #[serde(rename = "port")]
        pub number: u16,
        pub protocol: String,
    }

    pub struct EndpointSlice {
        pub endpoints: Option<Vec<Endpoint>>,
        pub ports: Option<Vec<Port>>,
    }

    pub struct Endpoint {
        pub addresses: Vec<String>,
        pub node_name: Option<String>,
        pub target_ref: Option<Reference>,
        pub conditions: EndpointConditions,
    }

    pub struct EndpointConditions {
        pub ready: Option<bool>,
    }

    pub struct Reference {
        pub kind: String,
        pub namespace: String,
        pub name: String,
    }

    pub struct Node {
        pub metadata: Metadata,
        status: NodeStatus,
    }

    struct NodeStatus {
        conditions: Vec<Condition>,
    }

    struct Condition {
        r#type: String,
        status: String,
    }

    pub struct Event {
        pub reporting_instance: String,
    }
}

impl Metadata {
    /// `NAMESPACE/NAME`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }
}

impl PodStatus {
    pub fn has_ended(&self) -> bool {
        matches!(&*self.phase, "Succeeded" | "Failed")
    }
}

impl Endpoint {
    /// `NAMESPACE/NAME`, if it is a pod.
    pub fn pod(&self) -> Option<String> {
        let pod = self.target_ref.as_ref().filter(|to| to.kind == "Pod")?;
        Some(format!("{}/{}", pod.namespace, pod.name))
    }
}

impl PodSpec {
    /// The list `imagePullSecrets`, for another pod.
    pub fn pull_secrets(&self) -> Value {
        self.image_pull_secrets
            .iter()
            .map(|secret| serde_json::json!({"name": secret.name}))
            .collect()
    }
}

impl LabelSelector {
    /// As for `kubectl --selector`.
    pub fn text(&self) -> String {
        let expressions = self.match_expressions.iter().map(
            |Requirement {
                 key,
                 operator,
                 values,
             }| match &**operator {
                "In" => format!("{key} in ({})", values.join(",")),
                "NotIn" => format!("{key} notin ({})", values.join(",")),
                "DoesNotExist" => format!("!{key}"),
                _ => key.clone(),
            },
        );
        labels(&self.match_labels)
            .chain(expressions)
            .collect::<Vec<_>>()
            .join(",")
    }
}

impl ServiceSpec {
    /// Empty for a headless Service.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.cluster_ips
            .iter()
            .filter_map(|of| of.parse().ok())
            .collect()
    }

    /// As for `kubectl --selector`.
    pub fn selector(&self) -> String {
        labels(&self.selector).collect::<Vec<_>>().join(",")
    }
}

impl Node {
    /// `None` if it has no `Ready` condition.
    pub fn is_ready(&self) -> Option<bool> {
        let ready = self
            .status
            .conditions
            .iter()
            .find(|condition| condition.r#type == "Ready");
        ready.map(|condition| condition.status == "True")
    }
}

fn labels(labels: &BTreeMap<String, String>) -> impl Iterator<Item = String> {
    labels.iter().map(|(key, value)| format!("{key}={value}"))
}
