//! Finds the NetworkPolicies that select a pod and do not allow one of its connections.
//!
//! Parts of a rule may be undecidable, such as a selector for a peer that is not known. A connection counts as not allowed
//! only if no undecidable rule is left that might allow it.

use std::{collections::BTreeMap, net::IpAddr};

use k8s_openapi::{
    api::networking::v1::{
        IPBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};

use crate::pods::kubernetes::{names::is_plain, nodes::PodRange};

/// Labels of an object.
pub type Labels = BTreeMap<String, String>;

/// The end of a connection that a policy is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Direction {
    /// The pod has opened the connection.
    Egress,
    /// The pod was called.
    Ingress,
}

/// A pod as policies select it.
#[derive(Clone, Debug, Default)]
pub(super) struct PodLabels {
    pub namespace: String,
    pub labels: Labels,
    /// Its named ports.
    pub ports: Vec<NamedPort>,
}

/// A port of a container that has a name.
#[derive(Clone, Debug)]
pub(super) struct NamedPort {
    pub name: String,
    pub number: u16,
    pub protocol: String,
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(super) enum Peer {
    Pod(PodLabels),
    /// A node, or a pod in a node's network.
    Node,
    /// An address outside of the cluster.
    Other,
    /// It may be a pod that the API server does not show.
    Unknown,
}

/// A connection as policies see it: after any translation.
pub(super) struct Connection<'a> {
    pub direction: Direction,
    pub pod: &'a PodLabels,
    pub peer: &'a Peer,
    pub peer_address: IpAddr,
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: &'a str,
    /// The port of the pod that was called.
    pub port: u16,
    /// Labels of the peer's namespace. `None`: not known.
    pub peer_namespace: Option<&'a Labels>,
    /// True if an `ipBlock` covers no address of the cluster.
    pub are_blocks_external: bool,
}

/// The names of the policies of the pod's namespace that select the pod in this direction, if none of them allows the
/// connection. Empty if one allows it, if none selects the pod, or if that cannot be decided.
pub(super) fn blocking(policies: &[NetworkPolicy], connection: &Connection) -> Vec<String> {
    let mut names = Vec::new();
    for policy in policies {
        let Some(spec) = &policy.spec else {
            continue;
        };
        match selects_pod(spec, connection.pod) {
            Some(true) if concerns(spec, connection.direction) => {}
            Some(_) => continue,
            None => return Vec::new(),
        }
        if allows(spec, connection) != Some(false) {
            return Vec::new();
        }
        let name = policy.metadata.name.as_deref();
        names.extend(name.filter(|name| is_plain(name, 253)).map(str::to_owned));
    }
    names
}

/// True if one of these policies is about this direction.
pub(super) fn any_concerns(policies: &[NetworkPolicy], direction: Direction) -> bool {
    let mut specs = policies.iter().filter_map(|policy| policy.spec.as_ref());
    specs.any(|spec| concerns(spec, direction))
}

/// True if one of these policies selects the pod in this direction. If none does, the other end does not matter.
pub(super) fn any_selects(
    policies: &[NetworkPolicy],
    pod: &PodLabels,
    direction: Direction,
) -> bool {
    let mut specs = policies.iter().filter_map(|policy| policy.spec.as_ref());
    specs.any(|spec| concerns(spec, direction) && selects_pod(spec, pod) == Some(true))
}

/// An empty selector selects all pods.
fn selects_pod(spec: &NetworkPolicySpec, pod: &PodLabels) -> Option<bool> {
    let selector = spec.pod_selector.as_ref();
    selector.map_or(Some(true), |selector| selects(selector, &pod.labels))
}

/// True if a rule of these policies selects namespaces by their labels.
pub(super) fn select_namespaces(policies: &[NetworkPolicy]) -> bool {
    let specs = policies.iter().filter_map(|policy| policy.spec.as_ref());
    let mut peers = specs.flat_map(|spec| {
        let to = spec.egress.iter().flatten().flat_map(|rule| rule.to.iter());
        let from = spec
            .ingress
            .iter()
            .flatten()
            .flat_map(|rule| rule.from.iter());
        to.chain(from).flatten()
    });
    peers.any(|peer| {
        let selector = peer.namespace_selector.as_ref();
        selector.is_some_and(|selector| !is_empty(selector))
    })
}

/// True if the policy is about this direction.
pub(super) fn concerns(spec: &NetworkPolicySpec, direction: Direction) -> bool {
    let (name, by_default) = match direction {
        Direction::Ingress => ("Ingress", true),
        Direction::Egress => ("Egress", spec.egress.is_some()),
    };
    match &spec.policy_types {
        Some(types) if !types.is_empty() => types.iter().any(|kind| kind == name),
        _ => by_default,
    }
}

fn allows(spec: &NetworkPolicySpec, connection: &Connection) -> Option<bool> {
    let rule = |ports: Option<&Vec<NetworkPolicyPort>>, peers: Option<&Vec<NetworkPolicyPeer>>| {
        let ports = any_or_none(ports, |port| is_port(port, connection));
        let peers = any_or_none(peers, |peer| is_peer(peer, connection));
        both(ports, peers)
    };
    match connection.direction {
        Direction::Egress => {
            let rules = spec.egress.iter().flatten();
            any(rules.map(|entry| rule(entry.ports.as_ref(), entry.to.as_ref())))
        }
        Direction::Ingress => {
            let rules = spec.ingress.iter().flatten();
            any(rules.map(|entry| rule(entry.ports.as_ref(), entry.from.as_ref())))
        }
    }
}

/// An empty list allows everything.
fn any_or_none<T>(list: Option<&Vec<T>>, decide: impl Fn(&T) -> Option<bool>) -> Option<bool> {
    match list {
        Some(list) if !list.is_empty() => any(list.iter().map(decide)),
        _ => Some(true),
    }
}

/// Three-valued OR: true if any part is true; otherwise `None` if any part is unknown.
fn any(parts: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut all = Some(false);
    for part in parts {
        match part {
            Some(true) => return Some(true),
            Some(false) => {}
            None => all = None,
        }
    }
    all
}

/// Three-valued AND: false if either part is false; otherwise `None` if either part is unknown.
fn both(one: Option<bool>, other: Option<bool>) -> Option<bool> {
    match (one, other) {
        (Some(false), _) | (_, Some(false)) => Some(false),
        (Some(true), Some(true)) => Some(true),
        _ => None,
    }
}

fn is_port(port: &NetworkPolicyPort, connection: &Connection) -> Option<bool> {
    if port.protocol.as_deref().unwrap_or("TCP") != connection.protocol {
        return Some(false);
    }
    match &port.port {
        None => Some(true),
        Some(IntOrString::Int(first)) => {
            let last = port.end_port.unwrap_or(*first);
            Some((*first..=last).contains(&i32::from(connection.port)))
        }
        Some(IntOrString::String(name)) => {
            let called = match (connection.direction, connection.peer) {
                (Direction::Ingress, _) => connection.pod,
                (Direction::Egress, Peer::Pod(pod)) => pod,
                (Direction::Egress, Peer::Node | Peer::Other) => return Some(false),
                (Direction::Egress, Peer::Unknown) => return None,
            };
            let mut ports = called
                .ports
                .iter()
                .filter(|named| named.name == *name)
                .peekable();
            // Network plugins differ in where they look up port names, so a missing name is undecidable.
            ports.peek()?;
            Some(ports.any(|named| {
                named.number == connection.port && named.protocol == connection.protocol
            }))
        }
    }
}

fn is_peer(peer: &NetworkPolicyPeer, connection: &Connection) -> Option<bool> {
    if let Some(block) = &peer.ip_block {
        return match (is_in(block, connection.peer_address)?, connection.peer) {
            (false, _) => Some(false),
            (true, Peer::Node | Peer::Pod(_)) if connection.are_blocks_external => Some(false),
            (true, Peer::Node | Peer::Other) => Some(true),
            // Some network plugins ignore such a rule for pods.
            (true, Peer::Pod(_) | Peer::Unknown) => None,
        };
    }
    let pod = match connection.peer {
        Peer::Pod(pod) => pod,
        Peer::Node | Peer::Other => return Some(false),
        Peer::Unknown => return None,
    };
    let namespace = match &peer.namespace_selector {
        // Only pods of the policy's own namespace.
        None => Some(pod.namespace == connection.pod.namespace),
        Some(selector) if is_empty(selector) => Some(true),
        Some(selector) => connection
            .peer_namespace
            .and_then(|labels| selects(selector, labels)),
    };
    let labels = match &peer.pod_selector {
        None => Some(true),
        Some(selector) => selects(selector, &pod.labels),
    };
    both(namespace, labels)
}

fn is_in(block: &IPBlock, address: IpAddr) -> Option<bool> {
    let is_in = |range: &String| Some(PodRange::parse(range)?.contains(address));
    let excepted = any(block.except.iter().flatten().map(is_in));
    both(is_in(&block.cidr), excepted.map(|is_excepted| !is_excepted))
}

fn is_empty(selector: &LabelSelector) -> bool {
    selector.match_labels.iter().flatten().next().is_none()
        && selector.match_expressions.iter().flatten().next().is_none()
}

/// `None` for operators that only later versions of Kubernetes have.
fn selects(selector: &LabelSelector, labels: &Labels) -> Option<bool> {
    let mut pairs = selector.match_labels.iter().flatten();
    let mut all = Some(pairs.all(|(key, value)| labels.get(key) == Some(value)));
    for expression in selector.match_expressions.iter().flatten() {
        let value = labels.get(&expression.key);
        let values = expression.values.as_deref().unwrap_or_default();
        let is_one = value.is_some_and(|value| values.contains(value));
        let holds = match &*expression.operator {
            "In" => Some(is_one),
            "NotIn" => Some(!is_one),
            "Exists" => Some(value.is_some()),
            "DoesNotExist" => Some(value.is_none()),
            _ => None,
        };
        all = both(all, holds);
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        let pairs = pairs.iter();
        pairs
            .map(|(a, b)| ((*a).to_owned(), (*b).to_owned()))
            .collect()
    }

    fn port((name, number): (&str, u16)) -> NamedPort {
        NamedPort {
            name: name.to_owned(),
            number,
            protocol: "TCP".to_owned(),
        }
    }

    fn pod(namespace: &str, app: &str) -> PodLabels {
        PodLabels {
            namespace: namespace.to_owned(),
            labels: labels(&[("app", app)]),
            ports: [("web", 8080), ("dns", 53)].map(port).to_vec(),
        }
    }

    /// The policies among these that block a connection of `shop/cart` to port 8080 of this peer.
    fn blocked_to(specs: &[Value], peer: &Peer) -> Vec<String> {
        blocked_with(specs, peer, false)
    }

    #[test]
    fn with_cilium_an_ip_block_covers_no_node_and_no_pod() {
        let rule = json!({"to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]});
        let specs = [json!({"podSelector": {}, "egress": [rule]})];
        for peer in [Peer::Node, Peer::Pod(pod("pay", "api"))] {
            assert_eq!(blocked_with(&specs, &peer, true), ["p0"]);
            assert!(blocked_with(&specs, &peer, false).is_empty());
        }
        assert!(blocked_with(&specs, &Peer::Other, true).is_empty());
    }

    fn blocked_with(specs: &[Value], peer: &Peer, are_blocks_external: bool) -> Vec<String> {
        let policies = specs.iter().enumerate().map(|(n, spec)| {
            let policy =
                json!({"metadata": {"name": format!("p{n}"), "namespace": "shop"}, "spec": spec});
            serde_json::from_value(policy).unwrap()
        });
        let policies: Vec<NetworkPolicy> = policies.collect();
        let connection = Connection {
            direction: Direction::Egress,
            pod: &pod("shop", "cart"),
            peer,
            peer_address: [10, 9, 0, 7].into(),
            protocol: "TCP",
            port: 8080,
            peer_namespace: Some(&labels(&[("team", "pay")])),
            are_blocks_external,
        };
        blocking(&policies, &connection)
    }

    /// True if a single egress rule allows the connection, or if tracer cannot tell.
    fn allowed(rule: &Value, peer: &Peer) -> bool {
        let spec = json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": [rule]});
        blocked_to(&[spec], peer).is_empty()
    }

    #[test]
    fn policies_that_select_the_pod_block_what_none_allows() {
        let peer = Peer::Pod(pod("pay", "db"));
        let deny_all = json!({"podSelector": {}, "policyTypes": ["Egress"]});
        let of_other =
            json!({"podSelector": {"matchLabels": {"app": "search"}}, "policyTypes": ["Egress"]});
        let ingress = json!({"podSelector": {}, "ingress": []});
        let all = [deny_all.clone(), of_other, ingress];
        assert_eq!(blocked_to(&all, &peer), ["p0"]);
        assert_eq!(blocked_to(&all, &Peer::Unknown), ["p0"], "whoever it is");
        let allow = json!({"podSelector": {"matchExpressions": [{"key": "app", "operator": "In", "values": ["cart"]}]},
            "egress": [{"to": [{"namespaceSelector": {"matchLabels": {"team": "pay"}}}]}]});
        let both = [deny_all, allow];
        assert!(blocked_to(&both, &peer).is_empty());
        assert_eq!(blocked_to(&both, &Peer::Other), ["p0", "p1"]);
        assert!(
            blocked_to(&both, &Peer::Unknown).is_empty(),
            "one may allow it"
        );
        assert!(blocked_to(&[], &peer).is_empty());
    }

    #[test]
    fn each_part_of_a_rule_counts() {
        let db = &Peer::Pod(pod("pay", "db"));
        let near = &Peer::Pod(pod("shop", "db"));
        for (rule, peer, expected) in [
            (json!({}), db, true),
            (json!({"ports": [{"port": 8080}]}), db, true),
            (
                json!({"ports": [{"port": 80}, {"port": 8000, "endPort": 8100}]}),
                db,
                true,
            ),
            (
                json!({"ports": [{"port": 8081, "endPort": 8100}]}),
                db,
                false,
            ),
            (
                json!({"ports": [{"port": 8080, "protocol": "UDP"}]}),
                db,
                false,
            ),
            (json!({"ports": [{"protocol": "TCP"}]}), db, true),
            (json!({"ports": [{"port": "web"}]}), db, true),
            (json!({"ports": [{"port": "dns"}]}), db, false),
            // No container has a port with this name: not known.
            (json!({"ports": [{"port": "admin"}]}), db, true),
            // Only in the policy's own namespace.
            (
                json!({"to": [{"podSelector": {"matchLabels": {"app": "db"}}}]}),
                db,
                false,
            ),
            (
                json!({"to": [{"podSelector": {"matchLabels": {"app": "db"}}}]}),
                near,
                true,
            ),
            (
                json!({"to": [{"podSelector": {}, "namespaceSelector": {}}]}),
                db,
                true,
            ),
            (
                json!({"to": [{"podSelector": {"matchLabels": {"app": "x"}}, "namespaceSelector": {}}]}),
                db,
                false,
            ),
            (
                json!({"to": [{"namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "DoesNotExist"}]}}]}),
                db,
                false,
            ),
            (
                json!({"to": [{"ipBlock": {"cidr": "10.9.0.0/16"}}]}),
                &Peer::Other,
                true,
            ),
            (
                json!({"to": [{"ipBlock": {"cidr": "10.9.0.0/16", "except": ["10.9.0.0/24"]}}]}),
                &Peer::Other,
                false,
            ),
            (
                json!({"to": [{"ipBlock": {"cidr": "10.8.0.0/16"}}]}),
                db,
                false,
            ),
            // Network plugins differ here, so the result is unknown and no policy is blamed.
            (
                json!({"to": [{"ipBlock": {"cidr": "10.9.0.0/16"}}]}),
                db,
                true,
            ),
            (
                json!({"to": [{"podSelector": {}}], "ports": [{"port": 80}]}),
                &Peer::Unknown,
                false,
            ),
        ] {
            assert_eq!(allowed(&rule, peer), expected, "{rule}");
        }
    }
}
