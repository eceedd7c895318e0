//! The order of the findings: those that go on first, and of those the most harmful.

use std::cmp::Reverse;
use std::collections::HashSet;

use tracer_model::rule::Rule;

use super::{ledger::Ledger, question::Question};
use crate::causes::explanation::UNKNOWN;
use crate::link::{chain::Chain, fault::Weight};
use crate::symptoms::What;
use crate::thresholds::{FEW, MOST_CALLS, OUTAGE_SHARE};

/// The least urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Harmless,
    FewAndOver,
    Few,
    Over,
    /// Nothing has failed for a while, but no success shows that it is over.
    Stopped,
    Running,
}

/// The least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    /// An object is in a bad state, and no call is known to fail.
    State,
    SomeErrorAnswers,
    SomeFailures,
    Warning,
    /// These may follow from an outage that tracer could not link to them.
    ManyErrorAnswers,
    Outage,
    SickNode,
}

pub(super) fn sort<'a>(chains: &mut [Chain<'a>], ledger: &Ledger<'a>, question: &Question) {
    chains.sort_by_cached_key(|chain| {
        let (failed, share) = losses(chain, ledger);
        let pods: HashSet<_> = chain
            .seen()
            .filter_map(|(_, seen)| seen.symptom.pod)
            .collect();
        let harm = harm(chain, question, failed, share);
        let has_cause = chain.root.lead().fault.cause().id != UNKNOWN;
        let size = (
            failed >= FEW && share >= MOST_CALLS,
            has_cause,
            pods.len(),
            failed,
        );
        Reverse((urgency(chain), chain.upstream.is_none(), harm, size))
    });
}

fn urgency(chain: &Chain) -> Urgency {
    let parts = || chain.incidents().flat_map(|incident| &incident.parts);
    match chain.weight() {
        Weight::Harmless => Urgency::Harmless,
        Weight::Noted if chain.root.is_over() => Urgency::FewAndOver,
        Weight::Noted => Urgency::Few,
        _ if parts().all(|part| part.is_over) => Urgency::Over,
        _ if parts().all(|part| part.fault.has_stopped(&part.node.evidence.counters)) => {
            Urgency::Stopped
        }
        _ => Urgency::Running,
    }
}

/// Of a client that no agent watches, only the dropped requests are known.
fn losses<'a>(chain: &Chain<'a>, ledger: &Ledger<'a>) -> (u64, f64) {
    let (fault, calls) = (&chain.root.lead().fault, ledger.losses(chain));
    match calls {
        (0, _) if fault.main().what == What::Packets && fault.main().are_requests_stopped() => {
            (fault.failed, OUTAGE_SHARE)
        }
        (0, _) => (fault.failed, 0.0),
        _ => calls,
    }
}

fn harm(chain: &Chain, question: &Question, failed: u64, share: f64) -> Harm {
    let is_outage = failed >= FEW && share >= OUTAGE_SHARE;
    match (chain.weight(), chain.root.lead().fault.rule()) {
        (_, Rule::ObjectState) if failed == 0 => Harm::State,
        // Whoever asks about some pods wants their outage before a few failures, however bad those are for the node.
        (Weight::Node, _) if question.scope.is_specific() && (1..FEW).contains(&failed) => {
            Harm::Warning
        }
        (Weight::Node, _) => Harm::SickNode,
        (_, Rule::ProtocolErrors) if is_outage => Harm::ManyErrorAnswers,
        (_, Rule::ProtocolErrors) => Harm::SomeErrorAnswers,
        _ if is_outage => Harm::Outage,
        (Weight::Warning, _) => Harm::Warning,
        _ => Harm::SomeFailures,
    }
}
