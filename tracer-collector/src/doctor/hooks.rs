//! The hooks: every program is loaded for real; only those of fexit are attached.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Error, anyhow};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use tracer_common::Hook;
use tracer_model::hook::State;

use super::system::Lockdown;
use crate::{
    bpf::{
        btf::Btf,
        cgroup_programs,
        load::{self, Expected, HookStatus, Loaded, Parameters},
        maps::Maps,
        mechanisms::mechanism,
        obstacle::Obstacle,
        offsets::Offsets,
        reasons::Reasons,
        shared::Node,
    },
    host::{capabilities, cgroup},
    settings::DEFAULT_SILENT_PORTS,
};

/// One hook.
#[derive(Debug, Serialize, JsonSchema)]
pub struct HookReport {
    /// Its name.
    pub name: &'static str,
    /// True if it would count anything.
    pub ok: bool,
    /// What the agent's `tracer_hook_state` would be here.
    #[serde(serialize_with = "by_name")]
    #[schemars(with = "String")]
    pub state: State,
    /// What it attaches to.
    pub mechanism: String,
    /// Why it does not run, or only in part; empty if it does.
    pub reason: String,
    /// The obstacle behind the reason, if there is advice for it.
    #[serde(skip)]
    pub obstacle: Option<Obstacle>,
    /// What the agent's `tracer_hook_impaired` would be: it does not run, or misses events that this kernel could show.
    pub impaired: bool,
    /// What it does not see on this kernel, although it runs as it should, and why.
    pub not_seen: String,
    /// True if it has found BPF programs of others at the socket.
    #[serde(skip)]
    pub has_socket_programs: bool,
    /// Instructions that the verifier walked through, by program; the kernel shows them since 5.16.
    pub verified_instructions: BTreeMap<String, u32>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn by_name<S: Serializer>(state: &State, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(state.name())
}

/// Tries all hooks, and reads `gc_entries` of both neighbour tables with them.
pub fn examine(
    btf: Result<&Btf, String>,
    lockdown: &Lockdown,
    node: Option<Node>,
) -> (Vec<HookReport>, [Option<u32>; 2]) {
    let mut entries = [None, None];
    let statuses = match btf {
        Err(why) => cannot(None, None, |_| why.clone()),
        Ok(btf) => try_all(btf, node, &mut entries),
    };
    let reports = statuses
        .into_iter()
        .map(|status| HookReport {
            name: status.hook.name(),
            ok: status.state.counts(),
            state: status.state,
            has_socket_programs: status.has_socket_programs,
            impaired: status.is_impaired(),
            mechanism: status.mechanism,
            obstacle: status.obstacle,
            reason: if lockdown.ok == Some(false) && !status.state.counts() {
                // The verifier only reports an unknown function.
                format!(
                    "the kernel is locked down ({}); {}",
                    lockdown.mode, status.reason
                )
            } else {
                status.reason
            },
            not_seen: status.not_seen,
            verified_instructions: status.verified.into_iter().collect(),
        })
        .collect();
    (reports, entries)
}

fn try_all(btf: &Btf, node: Option<Node>, entries: &mut [Option<u32>; 2]) -> Vec<HookStatus> {
    let offsets = Offsets::resolve(btf);
    let missing = capabilities::missing();
    // What the kernel lacks is reported even if the process lacks capabilities.
    let without = |lack: &Error| {
        cannot(Some(&offsets), Obstacle::of(lack), |lacks| match lacks {
            "" => format!("{lack:#} (the kernel has what the hook reads)"),
            _ => format!("{lacks}; {lack:#}"),
        })
    };
    // Loading needs these two; attaching also needs CAP_NET_ADMIN.
    let loading: Vec<&str> = ["CAP_BPF", "CAP_PERFMON"]
        .into_iter()
        .filter(|name| missing.contains(name))
        .collect();
    if !loading.is_empty() {
        return without(&anyhow!("{} missing", loading.join(" and ")));
    }
    let parameters = Parameters {
        node,
        event_rate: 1,
        dns_ports: vec![53],
        dns_timeout: Duration::from_secs(5),
        dns_slow: Duration::from_secs(1),
        // The agent's default ports. Without ports, the verifier would skip the code for such connections.
        silent_ports: DEFAULT_SILENT_PORTS.to_vec(),
        silent_after: Duration::from_secs(10),
        reads_headers: true,
        follows_calls: true,
    };
    let reasons = Reasons::resolve(btf);
    let functions = load::functions();
    let (mut loaded, maps) =
        match Loaded::load(&parameters, &offsets, &reasons, functions, false, None) {
            Ok(loaded) => loaded,
            Err(why) => return without(&why),
        };
    if loaded.runs() && loaded.is_attached(Hook::Neigh) {
        *entries = gc_entries(&loaded, &maps).unwrap_or_default(); // the table then shows `-`, and the hook the reason
    }
    if let Err(why) = loaded.load_traces(&offsets) {
        let not_seen = &mut loaded.hooks[Hook::Drops as usize].not_seen;
        let and = if not_seen.is_empty() { "" } else { "; " };
        *not_seen = format!("{not_seen}{and}where packets are lost without a drop: {why:#}");
    }
    let mut statuses = loaded.hooks.clone();
    let dns = &mut statuses[Hook::Dns as usize];
    if let Some(why) = why_not_attachable(&missing).filter(|_| dns.state.counts()) {
        dns.state = State::Unavailable;
        dns.reason = format!("{why:#}");
        dns.obstacle = Obstacle::of(&why);
    }
    statuses
}

/// Why the hook `dns` can be loaded but not attached to cgroup2.
fn why_not_attachable(missing: &[&str]) -> Option<Error> {
    if missing.contains(&"CAP_NET_ADMIN") {
        return Some(anyhow!("CAP_NET_ADMIN missing"));
    }
    cgroup_programs::why_occupied(&cgroup::mount_point().ok()?)
}

/// The statuses of hooks that were not tried. What each would attach to, and what the kernel lacks for it, comes from the
/// kernel's BTF if that is available. `why` makes the reason from what the kernel lacks.
fn cannot(
    offsets: Option<&Offsets>,
    obstacle: Option<Obstacle>,
    why: impl Fn(&str) -> String,
) -> Vec<HookStatus> {
    Hook::ALL
        .into_iter()
        .map(|hook| {
            let expected = match offsets {
                Some(offsets) => load::expected(hook, offsets),
                None => Expected {
                    mechanism: mechanism(hook, |_| true),
                    not_seen: String::new(),
                    lacks: String::new(),
                },
            };
            HookStatus {
                hook,
                state: State::Unavailable,
                mechanism: expected.mechanism,
                reason: why(&expected.lacks),
                obstacle,
                misses_events: false,
                has_socket_programs: false,
                not_seen: expected.not_seen,
                verified: Vec::new(),
            }
        })
        .collect()
}

fn gc_entries(loaded: &Loaded, maps: &Maps) -> anyhow::Result<[Option<u32>; 2]> {
    loaded.run("tables")?;
    Ok(maps
        .tables()?
        .map(|table| (table.address != 0).then_some(table.gc_entries)))
}
