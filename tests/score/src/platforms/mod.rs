//! A sample of faults for the stand-in of each platform: faults specific to the platform, and common faults that take a
//! different path there. No fault changes anything outside its cluster.

pub mod cilium;
pub mod eks;
pub mod eks_auto;
pub mod k3s;

use std::time::Duration;

use anyhow::Result;
use cluster::scenes::healthy;

use super::{
    grade::Truth,
    trial::{Fault, Trial},
};

/// True for the faults of this module.
pub fn has(fault: &Fault) -> bool {
    fault.name.starts_with("platform/")
}

/// True for the one scene of each platform that runs [`real_programs`].
pub fn is_healthy_scene(fault: &Fault) -> bool {
    has(fault) && fault.name.ends_with("/healthy")
}

/// The cluster's healthy scene, with one round of changes.
fn real_programs(trial: &Trial) -> Result<Truth> {
    let alarms = healthy::false_alarms(&trial.scene, Duration::ZERO)?;
    trial.note_false_alarm(!alarms.is_empty());
    Ok(Truth::HEALTHY)
}
