//! A stand-in for a CNI plugin that enforces NetworkPolicies: it turns them into nftables rules for each node.
//!
//! It filters only forwarded packets, so a pod and its own node always reach each other.
//! The exception is a DNS server on the node, which egress policies must allow. Named ports match nothing.

use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use serde_json::Value;

use super::{
    api::{Api, elements, text},
    layout::{Family, Layout, Platform},
    machine::Machine,
};

const TABLE: &str = "inet policy_standin";

#[derive(Default)]
pub struct PolicyStandIn {
    /// The rules that each node has.
    written: Mutex<[String; 3]>,
}

impl PolicyStandIn {
    /// Brings the rules of all nodes up to date.
    pub fn sync(&self, api: &Api, nodes: &[Machine], layout: Layout) -> Result<()> {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let mut objects = Objects {
            policies: api.list("/apis/networking.k8s.io/v1/networkpolicies")?,
            has_node_dns: layout.is(Platform::EksAuto),
            ..Objects::default()
        };
        if !objects.policies.is_empty() {
            objects.pods = api.list("/api/v1/pods")?;
            objects.pods.retain(has_own_address);
            objects.namespaces = api.list("/api/v1/namespaces")?;
        }
        for (node, written) in nodes.iter().zip(written.iter_mut()) {
            let rules = objects.rules(&node.name);
            if rules != *written {
                // One transaction. `add` lets `delete` succeed if there is no table.
                let script = format!("add table {TABLE}\ndelete table {TABLE}\n{rules}");
                node.feed(&["nft", "-f", "-"], &script)?;
                *written = rules;
            }
        }
        Ok(())
    }
}

/// The words that differ between ingress and egress.
struct Direction {
    policy_type: &'static str,
    rules: &'static str,
    peers: &'static str,
    own_address: &'static str,
    peer_address: &'static str,
}

const DIRECTIONS: [Direction; 2] = [
    Direction {
        policy_type: "Egress",
        rules: "egress",
        peers: "to",
        own_address: "saddr",
        peer_address: "daddr",
    },
    Direction {
        policy_type: "Ingress",
        rules: "ingress",
        peers: "from",
        own_address: "daddr",
        peer_address: "saddr",
    },
];

#[derive(Default)]
struct Objects {
    policies: Vec<Value>,
    pods: Vec<Value>,
    namespaces: Vec<Value>,
    /// True if the cluster's DNS address is on each node.
    has_node_dns: bool,
}

impl Objects {
    /// The table of a node, or nothing if no policy selects a pod there. A packet must pass all of its chains.
    fn rules(&self, node: &str) -> String {
        let chain = |name: &str, start: &str, direction: &Direction| {
            let local = self
                .pods
                .iter()
                .filter(|pod| pod["spec"]["nodeName"] == node);
            let rules: Vec<String> = local.flat_map(|pod| self.isolate(pod, direction)).collect();
            (!rules.is_empty()).then(|| {
                format!(
                    "table {TABLE} {{\nchain {name} {{\n{start}\n\
                     ct state established,related accept\n{}\n}}\n}}\n",
                    rules.join("\n")
                )
            })
        };
        let [egress, ingress] = &DIRECTIONS;
        let forwarded = "type filter hook forward priority 0";
        let to_dns = format!(
            "type filter hook input priority 0\nip daddr != {} accept",
            Family::V4.dns_service()
        );
        let chains = [
            chain("pod_egress", forwarded, egress),
            chain("pod_ingress", forwarded, ingress),
            chain("pod_egress_to_dns", &to_dns, egress).filter(|_| self.has_node_dns),
        ];
        chains.into_iter().flatten().collect()
    }

    /// The rules that accept what the pod's policies allow, and drop the rest. Empty if no policy selects the pod.
    fn isolate(&self, pod: &Value, direction: &Direction) -> Vec<String> {
        let namespace = &pod["metadata"]["namespace"];
        let applies = |policy: &&Value| {
            policy["metadata"]["namespace"] == *namespace
                && elements(&policy["spec"]["policyTypes"]).contains(&direction.policy_type.into())
                && selects(&policy["spec"]["podSelector"], pod)
        };
        let policies: Vec<&Value> = self.policies.iter().filter(applies).collect();
        let mut rules = Vec::new();
        for address in addresses(pod).filter(|_| !policies.is_empty()) {
            let family = Family::of(address);
            let own = format!("{} {} {address}", family.nft(), direction.own_address);
            let allowed = policies
                .iter()
                .flat_map(|policy| elements(&policy["spec"][direction.rules]));
            for rule in allowed {
                for peer in self.peers(rule, direction, namespace, family) {
                    rules.extend(
                        ports(rule)
                            .iter()
                            .map(|port| format!("{own}{peer}{port} accept")),
                    );
                }
            }
            rules.push(format!("{own} drop"));
        }
        rules
    }

    /// One match for each peer that a rule allows.
    fn peers(
        &self,
        rule: &Value,
        direction: &Direction,
        namespace: &Value,
        family: Family,
    ) -> Vec<String> {
        let peers = elements(&rule[direction.peers]);
        if peers.is_empty() {
            return vec![String::new()];
        }
        let field = format!(" {} {}", family.nft(), direction.peer_address);
        let mut matches = Vec::new();
        for peer in peers {
            if let Some(block) = peer["ipBlock"]["cidr"].as_str() {
                let mut words = vec![format!("{field} {block}")];
                let exceptions = elements(&peer["ipBlock"]["except"]).iter();
                words.extend(exceptions.map(|except| format!("{field} != {}", text(except))));
                matches.extend((Family::of(block) == family).then(|| words.concat()));
                continue;
            }
            let pods = self
                .pods
                .iter()
                .filter(|pod| self.is_peer(peer, namespace, pod));
            let reachable = pods
                .flat_map(addresses)
                .filter(|address| Family::of(address) == family);
            matches.extend(reachable.map(|address| format!("{field} {address}")));
        }
        matches
    }

    fn is_peer(&self, peer: &Value, policy_namespace: &Value, pod: &Value) -> bool {
        let name = &pod["metadata"]["namespace"];
        let is_in_namespace = match &peer["namespaceSelector"] {
            Value::Null => name == policy_namespace,
            selector => self.namespaces.iter().any(|namespace| {
                namespace["metadata"]["name"] == *name && selects(selector, namespace)
            }),
        };
        is_in_namespace && selects(&peer["podSelector"], pod)
    }
}

/// One match for each port that a rule allows.
fn ports(rule: &Value) -> Vec<String> {
    let ports = elements(&rule["ports"]);
    if ports.is_empty() {
        return vec![String::new()];
    }
    let matching = |port: &Value| {
        let protocol = text(&port["protocol"]).to_lowercase();
        match (&port["port"], &port["endPort"]) {
            (Value::Null, _) => Some(format!(" meta l4proto {protocol}")),
            (Value::Number(port), Value::Null) => Some(format!(" {protocol} dport {port}")),
            (Value::Number(first), last) => Some(format!(" {protocol} dport {first}-{last}")),
            _ => None,
        }
    };
    ports.iter().filter_map(matching).collect()
}

/// True if a label selector matches the object. An empty one matches all.
fn selects(selector: &Value, object: &Value) -> bool {
    let labels = &object["metadata"]["labels"];
    let holds = |expression: &Value| {
        let label = &labels[text(&expression["key"])];
        match text(&expression["operator"]) {
            "In" => elements(&expression["values"]).contains(label),
            "NotIn" => !elements(&expression["values"]).contains(label),
            "Exists" => !label.is_null(),
            _ => label.is_null(),
        }
    };
    let mut required = selector["matchLabels"].as_object().into_iter().flatten();
    required.all(|(key, value)| labels[key] == *value)
        && elements(&selector["matchExpressions"]).iter().all(holds)
}

/// False for a pod on the host's network, and for one that has ended.
fn has_own_address(pod: &Value) -> bool {
    pod["spec"]["hostNetwork"] != true
        && !["Succeeded", "Failed"].contains(&text(&pod["status"]["phase"]))
}

fn addresses(pod: &Value) -> impl Iterator<Item = &str> {
    let entries = elements(&pod["status"]["podIPs"]).iter();
    entries.map(|entry| text(&entry["ip"]))
}
