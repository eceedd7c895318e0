//! The failures that users have declared as expected, by an annotation or by `--expect`.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{name_pattern, range::Range};

/// What a call went to, as far as that is known.
#[derive(Clone, Copy, Debug, Default)]
pub struct Called<'a> {
    /// The address.
    pub address: Option<IpAddr>,
    /// The port.
    pub port: Option<u16>,
    /// `NS/NAME` of the Service.
    pub service: Option<&'a str>,
    /// The name that was looked up.
    pub name: Option<&'a str>,
}

/// The declarations that apply to the node's failing pods. The more specific ones come first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Expectations(pub Vec<Declaration>);

impl Expectations {
    /// Where the failures of these calls are declared as expected, such as `deployment shop/cart`. `pod` is `NS/NAME`.
    pub fn covers(&self, pod: &str, called: Called) -> Option<&str> {
        let found = (self.0.iter())
            .filter(|of| of.pod.as_deref().is_none_or(|own| own == pod))
            .find(|of| of.entries.iter().any(|entry| entry.covers(called)))?;
        Some(found.declared_on.as_deref().unwrap_or("--expect"))
    }

    /// What is wrong with the declarations: `NS/NAME` of a pod, and a sentence. Pods of one workload have the same sentence.
    pub fn errors(&self) -> impl Iterator<Item = (&str, String)> {
        self.0.iter().filter_map(|of| {
            let (object, message) = (of.declared_on.as_deref()?, of.message.as_deref()?);
            let sentence = format!("annotation {} of {object}: {message}", Declaration::KEY);
            Some((of.pod.as_deref()?, sentence))
        })
    }

    /// True if nothing is declared.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// What one object declares for one pod, or what `--expect` declares for all owners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Declaration {
    /// `NS/NAME`. `None` for `--expect`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The object with the annotation: `KIND NS/NAME` or `namespace NAME`. `None` for `--expect`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared_on: Option<String>,
    /// The valid entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<Expected>,
    /// What is wrong with the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl Declaration {
    /// The key of the annotation.
    pub const KEY: &str = "tracer/expected-failures";
}

/// One entry of a declaration. Pseudonyms do not keep ranges and patterns, so the agent adds the addresses and names that match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expected {
    /// `NS/NAME` of a Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// Addresses and ranges. For a Service, its addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<String>,
    /// DNS names, in which `*` stands for any text.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub patterns: Vec<String>,
    /// Limits the entry to this port. Alone, it covers every peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

impl Expected {
    /// True if the entry names these calls.
    pub fn covers(&self, called: Called) -> bool {
        if self.port.is_some() && self.port != called.port {
            return false;
        }
        if self.service.is_none() && self.ranges.is_empty() && self.patterns.is_empty() {
            return self.port.is_some();
        }
        let has_address = |address| {
            let mut ranges = self.ranges.iter().filter_map(|of| Range::parse(of));
            ranges.any(|range| range.covers(address))
        };
        let has_name = |name: &str| {
            let name = name.trim_end_matches('.').to_ascii_lowercase();
            (self.patterns.iter()).any(|pattern| name_pattern::matches(pattern, &name))
        };
        self.service.is_some() && self.service.as_deref() == called.service
            || called.address.is_some_and(has_address)
            || called.name.is_some_and(has_name)
    }
}
