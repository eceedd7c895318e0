//! Which pods start or end. Failures at those times may be part of a normal change. Times are RFC 3339, UTC.

use std::{net::IpAddr, ops::Not};

use serde::{Deserialize, Serialize};

use crate::time::Time;

/// What the API server has shown of the pods at both ends of failures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lifecycle {
    /// Pods of any node. A StatefulSet's pod may appear several times under one name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<PodLife>,
    /// Pod addresses that no pod has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub vacant: Vec<Vacancy>,
}

impl Lifecycle {
    /// True if nothing is known.
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty() && self.vacant.is_empty()
    }
}

/// The stages of one pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodLife {
    /// `NS/NAME`.
    pub pod: String,
    /// Those that it has or had.
    pub addresses: Vec<IpAddr>,
    /// `NS/NAME` of the headless Service that gives it a host name, as in a StatefulSet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// When its object was created.
    pub created: Time,
    /// Since when it is ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<Time>,
    /// When its deletion began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<Time>,
    /// True if it cannot be scheduled, a container has failed or cannot start, or it has lost its readiness.
    #[serde(skip_serializing_if = "Not::not")]
    pub troubled: bool,
}

/// An address without a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vacancy {
    /// The address.
    pub address: IpAddr,
    /// When the API server first showed that.
    pub since: Time,
}
