//! Decides for each field what replaces its text. A text stays only if a rule here keeps it, so a new field is redacted
//! until it gets a rule.

use std::net::{IpAddr, SocketAddr};

use serde_json::{Map, Value};

use super::{addresses::Addresses, names::Names};
use crate::{event::question::REDACTED, range::Range};

/// Texts that tracer writes in place of a name.
const PLACEHOLDERS: [&str; 10] = [
    "",
    "?",
    "(host)",
    "(kernel)",
    "(netns)",
    "(other)",
    "(root)",
    "(unknown)",
    "the kernel",
    REDACTED,
];

/// Fields with a word that tracer or the kernel defines.
const WORDS: [&str; 33] = [
    "action",
    "answer",
    "cause",
    "counter",
    "device_kind",
    "direction",
    "discards",
    "drop_reason",
    "effect",
    "ended_by",
    "ending",
    "family",
    "form",
    "icmp",
    "kind",
    "missing",
    "outcome",
    "platform",
    "plugin",
    "point",
    "pressure",
    "protocol",
    "protocols",
    "qtype",
    "relation",
    "reset_reason",
    "result",
    "side",
    "signal",
    "state",
    "steering",
    "tls_step",
    "workload_kind",
];

/// True for `80` and `TCP`.
fn is_port((number, protocol): (&str, &str)) -> bool {
    number.parse::<u16>().is_ok() && ["TCP", "UDP", "SCTP"].contains(&protocol)
}

/// Where a text is.
#[derive(Clone, Copy, Default)]
pub(crate) struct Place<'a> {
    /// The field that holds its object; empty at the top.
    pub parent: &'a str,
    pub field: &'a str,
    /// Its object has the field `namespace`, so a pod's name is not `NS/NAME`.
    pub has_namespace: bool,
}

/// The pseudonyms of one file, which may have the recordings of several nodes.
#[derive(Default)]
pub struct Redactor {
    names: Names,
    addresses: Addresses,
}

impl Redactor {
    /// For pseudonyms among real names. `kept` are their own pseudonyms.
    pub(crate) fn beside<'a>(kept: impl Iterator<Item = &'a str>) -> Self {
        Self {
            names: Names::beside(kept),
            ..Self::default()
        }
    }

    /// Redacts a snapshot or an event.
    pub(super) fn redact(&mut self, value: Value) -> Value {
        self.value(value, Place::default())
    }

    fn value(&mut self, value: Value, place: Place) -> Value {
        match value {
            Value::String(text) => self.text(&text, place).into(),
            Value::Array(items) => items.into_iter().map(|v| self.value(v, place)).collect(),
            Value::Object(fields) => self.object(fields, place.field).into(),
            Value::Null | Value::Bool(_) | Value::Number(_) => value,
        }
    }

    fn object(&mut self, fields: Map<String, Value>, parent: &str) -> Map<String, Value> {
        let has_namespace = fields.contains_key("namespace");
        let redact = |(field, value): (String, Value)| {
            let place = Place {
                parent,
                field: &field,
                has_namespace,
            };
            (self.key(&field), self.value(value, place))
        };
        fields.into_iter().map(redact).collect()
    }

    /// Keys are field names, words, ports or addresses. A map with names as keys would need its own rule, because a name
    /// can look like a word.
    pub(crate) fn key(&mut self, key: &str) -> String {
        if is_word(key) || PLACEHOLDERS.contains(&key) {
            return key.to_owned();
        }
        self.address_or_name("name", key)
    }

    pub(crate) fn text(&mut self, text: &str, place: Place) -> String {
        if PLACEHOLDERS.contains(&text) {
            return text.to_owned();
        }
        match (place.parent, place.field) {
            ("", "version")
            | (_, "policy_kinds" | "api_group")
            | ("object" | "settings", "setting") => text.to_owned(),
            ("", "reason")
            | ("hooks" | "sources", "name")
            | ("service_state", "unready")
            | ("data_path", "dns_cache_kind")
            | (_, "awaited_probe" | "memory_limit" | "plugins" | "flaw")
                if is_word(text) =>
            {
                text.to_owned()
            }
            (_, field) if WORDS.contains(&field) && is_word(text) => text.to_owned(),
            ("daemons", "program") if crate::facts::DAEMONS.contains(&text) => text.to_owned(),
            (_, "conditions") if text == crate::facts::FirewallRule::INVALID => text.to_owned(),
            // Error messages can quote anything: paths, URLs, names of users.
            ("hooks" | "sources", "reason" | "detail" | "mechanism")
            | (_, "message" | "comment" | "conditions") => REDACTED.to_owned(),
            (
                _,
                "qname" | "examples" | "suggestion" | "domain" | "stopped_at" | "search" | "alias"
                | "untried" | "zones" | "patterns" | "dns_patterns",
            ) => self.names.dns_name(text),
            (_, "device" | "disabled_bridge" | "xdp_devices")
            | ("fault", "tunnel")
            | ("owner" | "forwarding", "port") => self.names.device(text),
            ("addresses", "pods") => self.address_or_name("name", text),
            ("changes", "ranges" | "except") | ("object", "range") | ("packets", _) => {
                self.range(text)
            }
            ("takeovers", "from" | "to") | (_, "mac") => self.name("mac", text),
            (_, "namespace") => self.name("ns", text),
            (_, "pod" | "name") if place.has_namespace => self.name("pod", text),
            (
                _,
                "pod" | "pods" | "last_owner" | "dropped_in" | "port_holder_pod" | "odd_pods"
                | "sender" | "receiver" | "sandboxes" | "deleted_pods" | "prompt_dns_servers"
                | "unread_by",
            ) => self.namespaced("pod", text),
            (_, "config_map" | "imports") => self.namespaced("configmap", text),
            (_, "slice") => self.namespaced("slice", text),
            (_, "service") => self.namespaced("service", text),
            (_, "policy" | "policies" | "would_deny") => self.namespaced("policy", text),
            (_, "comm" | "by") => self.name("process", text),
            (_, "table" | "chain") => self.name("rules", text),
            (_, "selector" | "labels") => self.name("label", text),
            (_, "workloads") => self.name("workload", text),
            ("object", "workload") => self.namespaced("workload", text),
            (_, "declared_on") => match text.split_once(' ') {
                Some(("namespace", name)) => format!("namespace {}", self.name("ns", name)),
                Some((
                    kind @ ("pod" | "deployment" | "statefulset" | "daemonset" | "job" | "cronjob"),
                    name,
                )) => format!("{kind} {}", self.namespaced("workload", name)),
                _ => self.name("name", text),
            },
            (_, "target") => self.name("port", text),
            (_, "ports") if text.split_once('/').is_some_and(is_port) => text.to_owned(),
            (_, "container" | "containers") => self.name("container", text),
            (_, "uid") => self.name("uid", text),
            (_, "node" | "peer" | "range_node" | "next_node") => self.address_or_name("node", text),
            _ if humantime::parse_rfc3339(text).is_ok() => text.to_owned(),
            _ => self.address_or_name("name", text),
        }
    }

    /// Pseudonyms keep only which addresses share a /24 or a /64. Other ranges become names, which cover nothing.
    fn range(&mut self, text: &str) -> String {
        let is_kept = |of: &Range| {
            of.host().is_some() || [0, if of.first.is_ipv4() { 24 } else { 64 }].contains(&of.bits)
        };
        match Range::parse(text).filter(is_kept) {
            Some(range) => Range {
                first: self.address(range.first),
                ..range
            }
            .to_string(),
            None => self.name("range", text),
        }
    }

    /// The pseudonym of a node's name.
    pub fn node(&mut self, name: &str) -> String {
        self.address_or_name("node", name)
    }

    /// The pseudonym of an address.
    pub fn address(&mut self, address: IpAddr) -> IpAddr {
        self.addresses.pseudonym(address)
    }

    /// The pseudonym of a name. `kind`, such as `ns` or `pod`, becomes a part of it if the name is new.
    pub fn name(&mut self, kind: &'static str, name: &str) -> String {
        if PLACEHOLDERS.contains(&name) {
            return name.to_owned();
        }
        self.names.pseudonym(kind, name)
    }

    /// The same for `NS/NAME`.
    pub fn namespaced(&mut self, kind: &'static str, text: &str) -> String {
        match text.split_once('/') {
            Some((namespace, name)) => {
                format!("{}/{}", self.name("ns", namespace), self.name(kind, name))
            }
            None => self.name(kind, text),
        }
    }

    fn address_or_name(&mut self, kind: &'static str, text: &str) -> String {
        if let Ok(address) = text.parse::<IpAddr>() {
            return self.addresses.pseudonym(address).to_string();
        }
        if let Ok(mut address) = text.parse::<SocketAddr>() {
            address.set_ip(self.addresses.pseudonym(address.ip()));
            return address.to_string();
        }
        self.name(kind, text)
    }
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'_')
}
