//! The rules: each looks at the facts and returns what it finds, with the figures that it rests on.
//! `docs/why.md` describes them under the same names. A rule accuses only with a figure of the window, or an event in it.

mod clients;
mod commands;
mod connect;
mod connect_cause;
#[cfg(test)]
mod connect_tests;
mod conntrack_holders;
#[cfg(test)]
mod conntrack_tests;
mod dns;
mod dns_dropped;
mod dns_tcp;
mod dropped;
mod established;
#[cfg(test)]
mod field_tests;
mod harmless;
mod incoming;
mod masquerade;
mod neighbour;
mod netfilter;
mod node;
mod parts;
mod reaction;
mod resets;
#[cfg(test)]
mod rollout_tests;
mod shared;
mod slow;
mod sockets;
mod stale;
#[cfg(test)]
mod tests;
mod untranslated;

use self::shared::{FEW, ratio, recent};
use super::evidence::Facts;
use super::finding::{Finding, Weight};
use super::rule::Rule;
use super::signal::Signal;

/// From this share of all attempts on, what fails elsewhere is worse than what does not fail yet.
const MANY: f64 = 0.05;

/// What one rule finds.
fn find(rule: Rule, facts: &Facts) -> Vec<Finding> {
    match rule {
        Rule::TableFull => neighbour::table_full(facts),
        Rule::ConntrackFull => sockets::conntrack_full(facts),
        Rule::TableThrashes => neighbour::table_thrashes(facts),
        Rule::TableFills => neighbour::table_fills(facts),
        Rule::RoutesDeleted => node::routes_deleted(facts),
        Rule::DnsKilledHere => dns_dropped::killed_here(facts),
        Rule::DnsOverTcpBlocked => dns_tcp::blocked(facts),
        Rule::ReceiveBufferFull => sockets::receive_buffer_full(facts),
        Rule::DeadEndpoint => connect::dead_endpoint(facts),
        Rule::ClientsFail => clients::clients_fail(facts),
        Rule::PacketsDropped => dropped::packets_dropped(facts),
        Rule::LargePacketsLost => established::large_packets_lost(facts),
        Rule::SilentPeer => established::silent_peer(facts),
        Rule::ConnectionsUnanswered => established::unanswered(facts),
        Rule::ServerDoesNotAnswer => sockets::server_does_not_answer(facts),
        Rule::DnsKilledElsewhere => dns::killed_elsewhere(facts),
        Rule::ConnectsFail => connect::connects_fail(facts),
        Rule::DnsSlow => slow::lookups_slow(facts),
        Rule::ConnectsSlow => slow::connects_slow(facts),
        Rule::ConnectionsReset => resets::reset(facts),
        Rule::DuplicateAddress => node::duplicate_address(facts),
        Rule::WasFull => neighbour::was_full(facts),
    }
}

/// What all rules find, the worst first.
pub fn findings(facts: &Facts) -> Vec<Finding> {
    let mut found: Vec<Finding> = (Rule::ALL.iter())
        .flat_map(|rule| find(*rule, facts))
        .collect();
    incoming::add_dropped_requests(facts, &mut found);
    sockets::add_consequences(facts, &mut found);
    established::remove_consequences(&mut found);
    dns_tcp::remove_consequences(&mut found);
    node::add_consequences(facts, &mut found);
    slow::remove_repeated(&mut found);
    node::explain(facts, &mut found);
    found.sort_by(|a, b| (b.weight.cmp(&a.weight)).then_with(|| b.share.total_cmp(&a.share)));
    // The warning stays next to what is worse, so that both are shown.
    if found.first().is_some_and(|f| f.weight == Weight::Warning)
        && is_outage(facts)
        && let Some(worst) = found.iter().position(|f| f.weight == Weight::Elsewhere)
    {
        found[..=worst].rotate_right(1);
    }
    found
}

/// True if a large share of all attempts fails. One job that calls a dead address each minute does not hide a table that
/// fills.
fn is_outage(facts: &Facts) -> bool {
    [Signal::Dns, Signal::Connect, Signal::Served]
        .into_iter()
        .any(|signal| {
            let (failed, attempts) = recent(facts.figures(), signal);
            failed >= FEW && ratio(failed, attempts) >= MANY
        })
}
