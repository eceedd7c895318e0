//! Removes other tenants from a node's evidence.
//!
//! A *record* is an event, or an object in a list. A [`Circle`] collects the texts of the subject's records, of the directory
//! and of the verdict. Every other text gets a pseudonym, as with `--redact`, so a new field cannot show another tenant. A record
//! that needs a pseudonym for a pod, a Service or an address is removed, unless the verdict depends on its figures.

use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use anyhow::{Context as _, Result};
use serde_json::{Map, Value, json};

use super::{Observation, ends::pod_of, is_of_subject};
use crate::{
    directory::Directory,
    event::Details,
    owner::{Owner, workload_by_name},
    question::Scope,
    range::Range,
    recording::redact::{Place, Redactor},
};

/// Stands for the events in a list of a snapshot's fields.
pub const EVENTS: &str = "events";

/// Fields that describe a node, and no tenant.
const OF_NODES: [&str; 8] = [
    "data_path",
    "gateway",
    "hooks",
    "host_addresses",
    "next_node",
    "node",
    "range_node",
    "tunnels",
];

/// The subject, its peers, and all that its verdict names.
pub struct Circle<'a> {
    scope: &'a Scope,
    /// The addresses of the subject's pods, without those of nodes.
    own_addresses: HashSet<IpAddr>,
    addresses: HashSet<IpAddr>,
    texts: HashSet<String>,
    /// The lines of the verdict.
    shown: String,
}

impl<'a> Circle<'a> {
    /// `nodes`: the name, the addresses and the evidence of each. `verdict`: its JSON.
    pub fn new(
        (scope, directory): (&'a Scope, &Directory),
        nodes: &[(&str, &[IpAddr], &Observation)],
        verdict: &Value,
    ) -> Self {
        let own = (directory.hosts.iter())
            .filter(|of| of.pod.as_ref().is_some_and(|pod| scope.has_pod(pod)));
        let mut own_addresses: HashSet<IpAddr> = own.flat_map(|of| of.addresses.clone()).collect();
        for (_, addresses, observation) in nodes {
            let known = &observation.snapshot.addresses.node;
            own_addresses.retain(|of| !addresses.contains(of) && !known.contains(of));
        }
        let mut circle = Self {
            scope,
            own_addresses,
            addresses: HashSet::new(),
            texts: HashSet::new(),
            shown: String::new(),
        };
        circle.add(&json!(directory));
        for_each_text(verdict, &mut |line| {
            let is_name = |c: char| c.is_ascii_alphanumeric() || "-_./:".contains(c);
            for word in line.split(|c| !is_name(c)) {
                // `(netns)/NAME` leaves `/NAME`.
                circle.add_text(word.trim_start_matches('/').trim_end_matches(['.', ':']));
            }
            circle.add_text(line);
            circle.shown.extend([line, "\n"]);
        });
        for (name, addresses, observation) in nodes {
            circle.add(&json!([name, addresses]));
            circle.collect(&json!(observation.snapshot));
            let is_recent = observation.is_recent();
            for event in &observation.events {
                if is_recent(event) && is_of_subject(event, scope) {
                    circle.add(&json!(event));
                }
            }
        }
        circle
    }

    fn add_text(&mut self, text: &str) {
        if let Some(address) = address(text) {
            self.addresses.insert(address);
        } else if !self.texts.contains(text) {
            self.texts.insert(text.to_owned());
        }
    }

    fn add(&mut self, value: &Value) {
        for_each_text(value, &mut |text| self.add_text(text));
    }

    /// Adds the subject's records in this part of a snapshot.
    fn collect(&mut self, value: &Value) {
        match value {
            Value::Array(records) => {
                for record in records {
                    if self.is_own(record) {
                        self.add(record);
                    } else {
                        self.collect(record);
                    }
                }
            }
            Value::Object(fields) => {
                for (name, value) in fields {
                    if OF_NODES.contains(&&**name) {
                        self.add(value);
                    } else {
                        self.collect(value);
                    }
                }
            }
            _ => {}
        }
    }

    /// True if it names the subject outside its lists. A list may have the subject among many others.
    fn is_own(&self, record: &Value) -> bool {
        match record {
            Value::String(text) => match address(text) {
                Some(address) => self.own_addresses.contains(&address),
                None => self.scope.has_pod(text) || self.scope.has_service(text),
            },
            Value::Object(fields) => {
                pod(fields).is_some_and(|pod| self.scope.has_pod(&pod))
                    || fields.values().any(|of| self.is_own(of))
            }
            _ => false,
        }
    }

    fn has(&self, text: &str) -> bool {
        if let Some(address) = address(text) {
            return self.addresses.contains(&address)
                || address.is_multicast()
                    && self.addresses.iter().any(|of| solicits(address, *of));
        }
        self.texts.contains(text)
            || text.contains('/') && (self.has_owner(text) || Range::parse(text).is_some())
            || text.contains(' ') && self.shown.contains(text)
    }

    /// True for the subject, for the host's units, and for the replicas with which a pod is compared.
    fn has_owner(&self, name: &str) -> bool {
        let workload = self.scope.only_pod().and_then(workload_by_name);
        self.scope.has_pod(name)
            || self.scope.has_service(name)
            || name.starts_with("(host)/")
            // A command has only the name.
            || (name.strip_prefix("(netns)/")).is_some_and(|of| self.texts.contains(of))
            || workload.is_some() && workload_by_name(name) == workload
    }

    /// Begins a file. `anonymous`: the fields of a snapshot, or [`EVENTS`], in which the records of others stay, with pseudonyms.
    pub fn narrowing(&'a self, anonymous: &'a [&'a str]) -> Narrowing<'a> {
        let names = self.scope.pods().filter_map(|of| of.split_once('/'));
        let redactor = Redactor::beside(names.map(|of| of.0).chain(self.scope.namespace()));
        Narrowing {
            circle: self,
            anonymous,
            redactor,
        }
    }
}

/// The pseudonyms of one file, which may have several nodes.
pub struct Narrowing<'a> {
    circle: &'a Circle<'a>,
    anonymous: &'a [&'a str],
    redactor: Redactor,
}

impl Narrowing<'_> {
    /// What remains of a node's evidence. It passes through this version's types, so the fields of a newer agent are gone.
    pub fn apply(&mut self, whole: &Observation) -> Result<Observation> {
        const UNREADABLE: &str = "the recording would be unreadable; please report this bug";
        let mut snapshot = json!(whole.snapshot);
        for (field, value) in snapshot.as_object_mut().into_iter().flatten() {
            let place = Place {
                field,
                ..Place::default()
            };
            self.value(value, place, !self.anonymous.contains(&&**field));
        }
        let (is_recent, removes) = (whole.is_recent(), !self.anonymous.contains(&EVENTS));
        let mut events = Vec::new();
        for event in &whole.events {
            if is_of_subject(event, self.circle.scope) {
                events.push(event.clone());
                continue;
            }
            let is_of_other =
                || matches!(*event.pod, Owner::Pod { .. }) && !self.circle.has(&pod_of(event));
            if !is_recent(event)
                || matches!(event.details, Details::Unknown(_))
                || removes && is_of_other()
            {
                continue;
            }
            let mut value = json!(event);
            if !(self.value(&mut value, Place::default(), removes) && removes) {
                events.push(serde_json::from_value(value).context(UNREADABLE)?);
            }
        }
        Ok(Observation {
            snapshot: serde_json::from_value(snapshot).context(UNREADABLE)?,
            events,
            ..*whole
        })
    }

    /// Moves the pseudonym of a private address to the end of a private range, because only such an address may be a Service's.
    fn keep_private(&self, text: &str, pseudonym: String) -> String {
        let Some((real, old)) = address(text).zip(address(&pseudonym)) else {
            return pseudonym;
        };
        let new: IpAddr = match (real, old) {
            (IpAddr::V4(real), IpAddr::V4(old)) if real.is_private() => {
                let [_, high, low, host] = old.octets();
                Ipv4Addr::new(10, !high, !low, host).into()
            }
            (IpAddr::V6(real), IpAddr::V6(old)) if real.is_unique_local() => {
                Ipv6Addr::from_bits(old.to_bits() & u128::MAX >> 16 | 0xfdff << 112).into()
            }
            _ => return pseudonym,
        };
        if self.circle.addresses.contains(&new) {
            return pseudonym;
        }
        pseudonym.replace(&old.to_string(), &new.to_string())
    }

    /// Replaces the texts outside the circle. True if what remains is about others. With `removes`, lists lose such items.
    fn value(&mut self, value: &mut Value, place: Place, removes: bool) -> bool {
        match value {
            _ if OF_NODES.contains(&place.field) => false,
            Value::String(text) if place.has_namespace && is_label(place.field) => {
                let pseudonym = self.redactor.text(text, place);
                std::mem::replace(text, pseudonym) != *text
            }
            Value::String(text) if !self.circle.has(text) => {
                let pseudonym = self.redactor.text(text, place);
                let pseudonym = self.keep_private(text, pseudonym);
                let is_party = pseudonym.contains('/') || address(&pseudonym).is_some();
                std::mem::replace(text, pseudonym) != *text && is_party
            }
            Value::Array(items) => {
                items.retain_mut(|item| !(self.value(item, place, removes) && removes));
                false
            }
            Value::Object(fields) => self.object(fields, place.field, removes),
            _ => false,
        }
    }

    fn object(&mut self, fields: &mut Map<String, Value>, parent: &str, removes: bool) -> bool {
        let pod = pod(fields);
        let has_owner = (pod.as_deref().or_else(|| fields.get("pod")?.as_str()))
            .is_some_and(|pod| self.circle.has(pod));
        let mut is_of_others = false;
        for (mut field, mut value) in std::mem::take(fields) {
            let place = Place {
                parent,
                field: &field,
                has_namespace: pod.is_some(),
            };
            let has_items = |of: &Value| of.as_array().is_some_and(|of| !of.is_empty());
            let was_filled = has_items(&value);
            if !(has_owner && is_label(&field)) {
                is_of_others |= self.value(&mut value, place, removes);
            }
            // Such as a change that touches only the pods of others.
            is_of_others |= was_filled && !has_items(&value) && !has_owner;
            let key = self.redactor.key(&field);
            if key != field && !self.circle.has(&field) {
                if removes {
                    continue;
                }
                field = self.keep_private(&field, key);
            }
            fields.insert(field, value);
        }
        is_of_others
    }
}

/// True if neighbour solicitations for an address go to this group. It has the address's last three bytes.
fn solicits(group: IpAddr, address: IpAddr) -> bool {
    matches!((group, address), (IpAddr::V6(group), IpAddr::V6(address)) if group.octets()[13..] == address.octets()[13..])
}

/// True for the fields that name a pod.
fn is_label(field: &str) -> bool {
    matches!(field, "namespace" | "pod" | "name")
}

/// `NS/NAME`, if an object has the two as separate fields.
fn pod(fields: &Map<String, Value>) -> Option<String> {
    let namespace = fields.get("namespace")?.as_str()?;
    let name = fields.get("pod").or_else(|| fields.get("name"))?.as_str()?;
    Some(format!("{namespace}/{name}"))
}

/// Of an address with or without a port, or of a range with one address.
fn address(text: &str) -> Option<IpAddr> {
    let plain = text.parse().ok();
    let address = plain
        .or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()))
        .or_else(|| Range::parse(text)?.host())?;
    Some(address.to_canonical())
}

/// Visits all texts. The two labels of a pod count as one.
fn for_each_text(value: &Value, visit: &mut dyn FnMut(&str)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter().for_each(|of| for_each_text(of, visit)),
        Value::Object(fields) => {
            if let Some(pod) = pod(fields) {
                visit(&pod);
            }
            fields.values().for_each(|of| for_each_text(of, visit));
        }
        _ => {}
    }
}
