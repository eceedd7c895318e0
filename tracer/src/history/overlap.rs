//! Which findings are about the same failures. The history has one finding for them.

use std::collections::HashSet;

use serde_json::{Map, Value};

use super::observed::Observed;
use crate::{
    diagnosis::{finding::Finding, rule::Rule},
    event::Field,
};

/// What can fail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    Table,
    Lookups,
    Connections,
}

/// What fails according to a rule.
const fn topics(rule: Rule) -> &'static [Topic] {
    match rule {
        Rule::TableFull | Rule::TableThrashes | Rule::TableFills => &[Topic::Table],
        Rule::DnsKilledHere
        | Rule::DnsKilledElsewhere
        | Rule::DnsSlow
        | Rule::ServerDoesNotAnswer
        | Rule::ReceiveBufferFull => &[Topic::Lookups],
        Rule::DnsOverTcpBlocked | Rule::RoutesDeleted | Rule::ConntrackFull => {
            &[Topic::Lookups, Topic::Connections]
        }
        Rule::DeadEndpoint
        | Rule::ClientsFail
        | Rule::PacketsDropped
        | Rule::LargePacketsLost
        | Rule::SilentPeer
        | Rule::ConnectionsUnanswered
        | Rule::ConnectsFail
        | Rule::ConnectsSlow
        | Rule::ConnectionsReset => &[Topic::Connections],
        // What is over has no place in the history.
        Rule::DuplicateAddress | Rule::WasFull => &[],
    }
}

/// Findings that another one explains: the rule that explains, and the rule and subject of what it explains.
const EXPLAINED: [(Rule, Rule, &str); 6] = [
    (
        Rule::ReceiveBufferFull,
        Rule::DnsKilledHere,
        "socket_buffer_full",
    ),
    (Rule::RoutesDeleted, Rule::DnsKilledHere, "no_route"),
    (Rule::RoutesDeleted, Rule::DnsKilledElsewhere, "no_answer"),
    (Rule::RoutesDeleted, Rule::ConnectsFail, "unreachable"),
    (Rule::RoutesDeleted, Rule::ConnectsFail, "timeout"),
    (Rule::TableFull, Rule::DnsSlow, "neighbour_table_full"),
];

fn set(pods: &[String]) -> HashSet<&String> {
    pods.iter().collect()
}

/// Removes findings that another one explains for all pods that they name.
pub fn remove_repeated(found: &mut Vec<Finding>) {
    let is_repeated = |of: &Finding, found: &[Finding]| {
        found.iter().any(|cause| {
            EXPLAINED.contains(&(cause.rule, of.rule, &*of.subject))
                && set(&of.pods).is_subset(&set(&cause.pods))
        })
    };
    let repeated: Vec<bool> = found.iter().map(|of| is_repeated(of, found)).collect();
    let mut repeated = repeated.into_iter();
    found.retain(|_| repeated.next() != Some(true));
}

/// Rules that explain failures which had a finding of their own before.
const ABSORBING: [Rule; 6] = [
    Rule::ConntrackFull,
    Rule::DeadEndpoint,
    Rule::DnsOverTcpBlocked,
    Rule::LargePacketsLost,
    Rule::RoutesDeleted,
    Rule::TableFull,
];

/// Rules that report that something fails, but not what several failures have in common.
const GENERAL: [Rule; 2] = [Rule::ConnectsFail, Rule::DnsKilledElsewhere];

/// True if the second rule says more about the cause than the first one.
pub fn says_more(before: &Field<Rule>, now: &Field<Rule>) -> bool {
    let is_general = |rule: &Field<Rule>| rule.known().is_some_and(|rule| GENERAL.contains(rule));
    // What succeeds slowly is no cause of what failed.
    let is_slow = *now == Rule::DnsSlow || *now == Rule::ConnectsSlow;
    is_general(before) && !is_general(now) && !is_slow
}

/// True if these failed connects are those at a dead endpoint that had a finding of its own.
pub fn explains(earlier: &PreviousFinding, new: &Observed) -> bool {
    let asked = destination(&new.figures);
    let is_same_destination = asked.is_some() && asked == earlier.destination;
    new.rule == Rule::ConnectsFail
        && *earlier.rule == Rule::DeadEndpoint
        && is_same_destination
        && goes_on_as(earlier, new)
}

/// What an earlier finding was about.
pub struct PreviousFinding<'a> {
    /// The rule.
    pub rule: &'a Field<Rule>,
    /// What it was about.
    pub subject: &'a str,
    /// The address that was asked, if it was one.
    pub destination: Option<&'a str>,
    /// The pods that were affected.
    pub pods: &'a [String],
}

/// The address that a finding with these figures is about.
pub fn destination(figures: &Map<String, Value>) -> Option<&str> {
    let figure = |name| figures.get(name)?.as_str();
    figure("destination").or_else(|| figure("server"))
}

/// True if this finding includes the failures of an earlier one, although both were there before.
pub fn absorbs(new: &Observed, earlier: &PreviousFinding) -> bool {
    // The node's finding instead of a pod's.
    let is_same = *earlier.rule == new.rule && earlier.subject == new.subject;
    (is_same || ABSORBING.contains(&new.rule)) && goes_on_as(earlier, new)
}

/// True if the same failures now have this other finding, because more is known of their cause.
pub fn goes_on_as(earlier: &PreviousFinding, new: &Observed) -> bool {
    // Nothing is known of a rule that only another version has.
    let before = earlier.rule.known().map_or(&[][..], |rule| topics(*rule));
    let now = topics(new.rule);
    if before.contains(&Topic::Table) && now.contains(&Topic::Table) {
        return earlier.subject == new.subject;
    }
    let is_same_destination = match (earlier.destination, destination(&new.figures)) {
        (Some(before), Some(now)) => before == now,
        _ => true,
    };
    // No pods: it concerns the whole node.
    let is_same_pod = new.pods.is_empty() || !set(earlier.pods).is_disjoint(&set(&new.pods));
    before.iter().any(|topic| now.contains(topic)) && is_same_destination && is_same_pod
}
