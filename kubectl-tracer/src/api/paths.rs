//! The paths of objects at the API server.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub fn with_query(path: &str, query: &[(&str, &str)]) -> String {
    let pairs = query
        .iter()
        .map(|(key, value)| format!("{key}={}", escaped(value)));
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}

/// A type of object: the path of its API group, and its plural.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Resource(pub &'static str, pub &'static str);

impl Resource {
    pub const PODS: Self = Self("/api/v1", "pods");
    pub const NODES: Self = Self("/api/v1", "nodes");
    pub const NAMESPACES: Self = Self("/api/v1", "namespaces");
    pub const SERVICES: Self = Self("/api/v1", "services");
    pub const CONFIG_MAPS: Self = Self("/api/v1", "configmaps");
    pub const EVENTS: Self = Self("/api/v1", "events");
    pub const DAEMONSETS: Self = Self("/apis/apps/v1", "daemonsets");
    pub const REPLICA_SETS: Self = Self("/apis/apps/v1", "replicasets");
    pub const REVISIONS: Self = Self("/apis/apps/v1", "controllerrevisions");
    pub const INGRESSES: Self = Self("/apis/networking.k8s.io/v1", "ingresses");
    pub const VALIDATING_WEBHOOKS: Self = Self(
        "/apis/admissionregistration.k8s.io/v1",
        "validatingwebhookconfigurations",
    );
    pub const MUTATING_WEBHOOKS: Self = Self(
        "/apis/admissionregistration.k8s.io/v1",
        "mutatingwebhookconfigurations",
    );
    pub const API_SERVICES: Self = Self("/apis/apiregistration.k8s.io/v1", "apiservices");
    pub const NETWORK_POLICIES: Self = Self("/apis/networking.k8s.io/v1", "networkpolicies");
    pub const ENDPOINT_SLICES: Self = Self("/apis/discovery.k8s.io/v1", "endpointslices");

    /// The path of the list in one namespace, or in the whole cluster.
    pub fn all(self, namespace: Option<&str>) -> String {
        match namespace {
            Some(namespace) => format!("{}/namespaces/{}/{}", self.0, escaped(namespace), self.1),
            None => format!("{}/{}", self.0, self.1),
        }
    }

    /// The path of one object.
    pub fn one(self, namespace: Option<&str>, name: &str) -> String {
        format!("{}/{}", self.all(namespace), escaped(name))
    }
}
