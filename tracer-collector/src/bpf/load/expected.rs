//! Predicts from the kernel's BTF alone what a hook would load and see on this node.

use anyhow::{Result, anyhow};
use tracer_common::Hook;

use super::sends::NOT_SEEN;
use crate::bpf::{
    mechanisms::{IF_TAKEN, Plan, mechanism, sends},
    offsets::Offsets,
    test_settings,
};

/// The programs that a hook loads. Fails if the kernel lacks something that the hook needs.
pub(super) fn plan(hook: Hook, offsets: &Offsets, hidden: Option<&str>) -> Result<Plan> {
    match offsets.why_not(hook) {
        Some(why) => Err(anyhow!("{why}")),
        None => Plan::of(hook, &offsets.features, hidden),
    }
}

/// What the kernel's BTF shows about a hook that is not loaded.
pub struct Expected {
    /// What it would attach to.
    pub mechanism: String,
    /// What it would not see.
    pub not_seen: String,
    /// What the kernel lacks for it; empty where nothing is known.
    pub lacks: String,
}

/// What a hook would do here, by the kernel's BTF alone.
pub fn expected(hook: Hook, offsets: &Offsets) -> Expected {
    let plan = plan(hook, offsets, None);
    let lacks = match &plan {
        Ok(plan) => plan.lost.join("; "),
        Err(why) => format!("{why:#}"),
    };
    let plan = plan.ok();
    let why_no_sends = why_no_sends(offsets);
    let has = |program: &str| {
        if sends().any(|(name, _)| name == program) {
            why_no_sends.is_none()
        } else {
            // Without a plan, every program counts as present: the hook's status reports what the kernel lacks.
            plan.as_ref().is_none_or(|plan| plan.has(program))
        }
    };
    let not_seen = why_no_sends.as_ref().filter(|_| hook == Hook::Dns);
    let not_seen = not_seen.map(|why| no_sends(&anyhow!(why.clone())));
    let mut mechanism = mechanism(hook, has);
    if hook == Hook::Dns && why_no_sends.is_none() {
        mechanism += IF_TAKEN;
    }
    Expected {
        mechanism,
        not_seen: not_seen.unwrap_or_default(),
        lacks,
    }
}

/// The message about what is not seen without the fexit programs at the end of sends.
pub(super) fn no_sends(why: &anyhow::Error) -> String {
    format!("{NOT_SEEN}; no fexit here: {why:#}")
}

pub(super) fn why_no_sends(offsets: &Offsets) -> Option<String> {
    if test_settings::is_without("fexit") {
        return Some("disabled by TRACER_WITHOUT".to_owned());
    }
    if !offsets.features.detaches_safely() {
        return Some(
            "this kernel (before 5.10.28, 5.11.11 or 5.12) may crash when one is detached"
                .to_owned(),
        );
    }
    let mut functions = sends().map(|(_, function)| function);
    let missing = functions.find(|function| !offsets.features.has_function(function));
    missing
        .map(|function| format!("this kernel has no function {function} of its own"))
        .or_else(|| offsets.no_sends.clone())
}
