//! Packets for a Service that are still sent to a pod which no longer exists.

use std::time::Duration;

use super::shared::of_this_node;
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::{Failure, host, most_common, port};
use crate::diagnosis::finding::{Finding, Weight};
use crate::diagnosis::words::{later, moment};

/// Why packets go to the wrong place, and what ends it.
pub(super) struct Stale {
    pub means: String,
    pub next: String,
    pub unknown: Option<String>,
}

/// A node needs some seconds to learn that a pod is gone. Until then, a few packets to it are normal.
const LEARNT: Duration = Duration::from_secs(10);

/// Explains failed or slow lookups (`udp`) and connections (`tcp`) whose packets this node dropped on the way to the address
/// of a deleted pod.
pub(super) fn explain(facts: &Facts, failures: &[&Failure], protocol: &str) -> Option<Stale> {
    let Some(drop) = facts.redirected(failures) else {
        return without_drop(facts, failures);
    };
    let (to, asked) = (drop.towards.as_deref()?, drop.translated_from.as_deref()?);
    let (owner, gone_since) = (drop.last_owner.as_deref()?, drop.gone_since.as_deref()?);
    let until = moment(gone_since, &facts.snapshot.time);
    if later(gone_since, &drop.time).is_none_or(|after| after < LEARNT) {
        return Some(Stale {
            means: format!(
                "packets for {asked} were sent to {to}, the address of {owner}, which was deleted at {until}"
            ),
            next: endpoints(to),
            unknown: Some("whether that goes on: ask again in a minute".into()),
        });
    }
    if !drop.is_established {
        return Some(Stale {
            means: format!(
                "this node's rules for {asked} still send packets to {to}, the address of {owner} until {until}"
            ),
            next: endpoints(to),
            unknown: Some(
                "whether the Service's endpoints are out of date, or only this node's rules: then look at the log of kube-proxy"
                    .into(),
            ),
        });
    }
    let client = drop.client.as_deref().or(drop.source.as_deref())?;
    Some(Stale {
        means: format!(
            "connection tracking still sends the packets for {asked} to {to}, the address of {owner} until {until}"
        ),
        next: format!(
            "conntrack -D -p {protocol} -s {} --sport {}",
            host(client),
            port(client)
        ),
        unknown: None,
    })
}

/// The same where the packets leave this node. Only a dropped packet would show whether a rule or an old entry sends them.
fn without_drop(facts: &Facts, failures: &[&Failure]) -> Option<Stale> {
    let is_stale = |f: &Failure| {
        // A pod on another node may have the address by now.
        let has_new_owner = f
            .peer
            .as_ref()
            .is_some_and(|peer| peer.pod.is_some() && peer.pod != f.last_owner);
        f.gone_since.is_some()
            && f.server() != f.towards.as_deref()
            && !f.is_slow()
            && !has_new_owner
    };
    let (to, _) = most_common(failures, |f| f.server().filter(|_| is_stale(f)))?;
    let last = failures
        .iter()
        .rfind(|f| is_stale(f) && f.server() == Some(to))?;
    Some(Stale {
        means: format!(
            "packets for {} were sent to {to}, the address of {} until {}",
            last.towards.as_ref()?,
            last.last_owner.as_ref()?,
            moment(last.gone_since.as_ref()?, &facts.snapshot.time)
        ),
        next: endpoints(to),
        unknown: Some(format!(
            "what sends them there: if neither the endpoints nor the rules have the address, `conntrack -D --reply-src {}` \
             removes the old entries",
            host(to)
        )),
    })
}

/// Shows who still has an address in its list.
fn endpoints(to: &str) -> String {
    let to = host(to);
    format!(
        "kubectl get endpointslices -A -o yaml | grep -wF {to}; nft list ruleset | grep -wF {to}"
    )
}

/// The same as a part of a finding.
pub(super) fn explained(finding: Finding, stale: Stale, failed: u64) -> Finding {
    Finding {
        weight: of_this_node(failed, finding.share).max(Weight::Elsewhere),
        towards_here: true,
        sentence: finding.sentence.then(&format!("; {}", stale.means)),
        next: stale.next,
        unknown: stale.unknown,
        ..finding
    }
}
