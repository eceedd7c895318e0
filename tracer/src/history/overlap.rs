//! Whether a finding of now continues an earlier one, because more is known of the same failures.

use std::collections::HashSet;

use tracer_diagnosis::causes::explanation::UNKNOWN;
use tracer_model::{event::Field, rule::Rule};

use super::observed::Observed;

/// What can fail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    Table,
    Lookups,
    Names,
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
        | Rule::RequestsUnread
        | Rule::ConnectsFail
        | Rule::ConnectsSlow
        | Rule::ConnectionsReset => &[Topic::Connections],
        Rule::NameUnresolved => &[Topic::Names],
        // What is over has no place in the history.
        Rule::DuplicateAddress
        | Rule::PodCannotSend
        | Rule::PathDegraded
        | Rule::SearchList
        | Rule::ObjectState
        | Rule::ProtocolErrors
        | Rule::WasFull => &[],
    }
}

fn set(pods: &[String]) -> HashSet<&String> {
    pods.iter().collect()
}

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
    new.rule == Rule::ConnectsFail
        && *earlier.rule == Rule::DeadEndpoint
        && new.destination.is_some()
        && earlier.destination.is_some()
        && goes_on_as(earlier, new)
}

/// What an earlier finding was about.
pub struct PreviousFinding<'a> {
    /// The rule.
    pub rule: &'a Field<Rule>,
    /// The id of its cause.
    pub cause: &'a str,
    /// What it was about.
    pub subject: &'a str,
    /// What was at fault.
    pub objects: &'a [String],
    /// The address that was asked, if it was one.
    pub destination: Option<&'a str>,
    /// The pods that were affected.
    pub pods: &'a [String],
}

/// True if this finding includes the failures of an earlier one, although both were there before.
pub fn absorbs(new: &Observed, earlier: &PreviousFinding) -> bool {
    (earlier.cause == new.cause || new.cause != UNKNOWN.name) && goes_on_as(earlier, new)
}

/// True if the same failures now have this other finding, because more is known of their cause.
pub fn goes_on_as(earlier: &PreviousFinding, new: &Observed) -> bool {
    // Nothing is known of a rule that only another version has.
    let before = earlier.rule.known().map_or(&[][..], |rule| topics(*rule));
    let rules = new.rules.iter().chain([&new.rule]);
    let now: Vec<Topic> = rules.flat_map(|rule| topics(*rule)).copied().collect();
    if before.contains(&Topic::Table) && now.contains(&Topic::Table) {
        return earlier.subject == new.subject;
    }
    // The lookups of one name are not those of another.
    if before == [Topic::Names] && earlier.cause == new.cause {
        return earlier.objects.iter().any(|of| new.objects.contains(of));
    }
    let is_same_destination = || match (earlier.destination, new.destination) {
        (Some(before), Some(now)) => before == now.to_string(),
        _ => true,
    };
    // No pods: it concerns the whole node.
    let is_same_pod = || new.pods.is_empty() || !set(earlier.pods).is_disjoint(&set(&new.pods));
    before.iter().any(|topic| now.contains(topic)) && is_same_destination() && is_same_pod()
}
