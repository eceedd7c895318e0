//! The scenes. Each is a function, and a line in [`ALL`].

mod alerts;
mod api_server;
mod attribution;
mod events;
mod findings;
pub mod healthy;
mod install;
mod lifecycle;
mod names;
mod peers;
mod places;
mod plugin;
mod prometheus;
mod questions;
mod services;
mod states;
mod teams;
mod webhook;

use anyhow::Result;
use clap::ValueEnum;

use super::scene::Scene;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Tier {
    /// Part of `cargo xtask test`
    First,
    /// Added by `cargo xtask test --all`
    Slow,
}

/// Which scenes run at the same time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The scene reads the verdict of whole nodes, disrupts the cluster, or needs quick answers from the agents.
    Alone,
    /// Side by side with its neighbours of this stage in [`ALL`].
    Shared,
    /// Like `Shared`, but the scene causes so many faults that one node's agent uses up its API requests and Events.
    Faulty,
}

pub struct Entry {
    pub name: &'static str,
    pub tier: Tier,
    pub stage: Stage,
    pub play: fn(&Scene) -> Result<()>,
}

macro_rules! scenes {
    ($($tier:ident $stage:ident $module:ident::$name:ident,)*) => {
        &[$(Entry { name: stringify!($name), tier: Tier::$tier, stage: Stage::$stage, play: $module::$name }),*]
    };
}

/// The scenes run in this order. Each name becomes a namespace, so it has at most 63 characters.
pub const ALL: &[Entry] = scenes![
    // First, because the verdicts would still show the failures of an earlier scene.
    First Alone healthy::real_programs_raise_no_alarm,
    First Shared teams::viewer_sees_only_one_namespace,
    First Shared plugin::developer_asks_the_agent,
    First Shared plugin::events_end_with_the_plugin,
    First Shared install::helm_test_passes,
    First Shared attribution::lookups_count_for_their_pods,
    First Shared peers::events_name_the_service_and_its_pod,
    First Shared peers::egress_policy_is_named,
    First Shared peers::ingress_policy_drops_on_the_servers_node,
    First Faulty services::services_without_a_pod_to_call_are_told_apart,
    First Faulty services::wrong_ports_and_addresses_are_told_apart,
    First Alone questions::causes_on_other_nodes_are_named,

    // These need Events, so they run before the scenes with many faults.
    Slow Alone events::lasting_failure_becomes_an_event,
    Slow Shared teams::viewer_sees_that_a_fault_is_over,
    Slow Shared teams::mcp_client_gets_a_verdict,
    Slow Faulty names::names_that_do_not_resolve_are_explained,
    Slow Faulty webhook::webhook_with_a_wrong_port_is_named,
    Slow Alone places::lost_packets_are_located,
    Slow Alone states::probes_changes_and_a_dead_kube_proxy_are_named,
    Slow Alone api_server::watch_survives_an_api_server_crash,
    Slow Alone plugin::debug_pod_replaces_a_missing_agent,
    // The scenes after this one have new agents, from the plain manifest and without Events.
    Slow Alone lifecycle::upgrades_keep_everything_and_uninstalls_nothing,
    Slow Alone alerts::each_fault_has_one_row_and_one_alert,
    // Last, because the daemons of the paused node then wait up to a minute before they call the API server again.
    Slow Alone questions::a_blocked_tunnel_and_a_paused_node_are_named,
];

/// Downloads what these scenes need besides the cluster.
pub fn prepare(chosen: &[&Entry]) -> Result<()> {
    let has = |name| chosen.iter().any(|entry| entry.name == name);
    if has(healthy::NAME) || has(alerts::NAME) {
        healthy::programs::ensure()?;
    }
    if has(teams::MCP) {
        xtask::setup::mcp_sdk::ensure()?;
    }
    Ok(())
}
