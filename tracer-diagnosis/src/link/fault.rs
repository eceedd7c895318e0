//! Weighs and ranks faults, and decides whether they are over.

mod onset;
mod over;
mod share;

use std::collections::BTreeMap;
use std::time::SystemTime;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tracer_model::{
    event::{FailureKind, Signal},
    past::Past,
    rule::Rule,
};

pub use self::{onset::failing_calls, share::attempts_since_first_failure};
use super::merge::{join_missing_names, merge};
use super::standing::Standing;
use crate::causes::diagnoses::Seen;
use crate::causes::explanation::{Blame, Certainty, Explanation, UNKNOWN};
use crate::evidence::hop::Hop;
use crate::evidence::{Evidence, counters::Counters, rows::worst};
use crate::symptoms::{Symptom, What};
use crate::thresholds::{CLIENTS_STOPPED, FEW, SMALL_SHARE, ratio};

/// How bad a finding is, and whether this node is the cause.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Weight {
    /// It is no failed call, is declared as expected, or has been over for the whole window.
    #[serde(rename = "past")]
    Harmless,
    /// Calls or packets fail, and no fact shows an outage.
    #[serde(rename = "few")]
    Noted,
    /// Something fails, and this node works as it should.
    Elsewhere,
    /// Calls are slow, or may fail soon.
    #[serde(rename = "omen")]
    Warning,
    /// The node drops or misroutes packets, a pod's socket overflows, or a kernel table is too small.
    Node,
}

impl Weight {
    /// True if it gives the state `fails` or `sick` while it goes on.
    pub const fn fails(self) -> bool {
        matches!(self, Self::Elsewhere | Self::Node)
    }
}

/// Whose attempts decide whether a few failures matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale<'a> {
    /// All attempts of the node.
    Node,
    /// Those of this pod.
    Pod(&'a str),
    /// Those of each pod that fails: what is little for the node may be everything for one pod.
    EachPod,
}

/// One fault with all its symptoms.
pub struct Fault<'a> {
    /// The most important first. Not empty.
    pub seen: Vec<Seen<'a>>,
    /// How bad it is.
    pub weight: Weight,
    /// What its failed calls mean for the state.
    pub standing: Standing<'a>,
    /// The largest share of lookups, connects or other attempts that fail because of it, 0 to 1.
    pub share: f64,
    /// How many failed, of all kinds.
    pub failed: u64,
    /// Its start according to the agent's history.
    pub onset: Option<SystemTime>,
    blame: Blame,
}

/// The faults of these symptoms, the worst first.
pub fn faults<'a>(evidence: &Evidence<'a>, seen: Vec<Seen<'a>>, scale: Scale) -> Vec<Fault<'a>> {
    rank(evidence, merge(evidence, seen), scale)
}

/// The same for a verdict, which has one finding for the missing names of a pod.
pub fn faults_of_verdict<'a>(
    evidence: &Evidence<'a>,
    seen: Vec<Seen<'a>>,
    scale: Scale,
) -> Vec<Fault<'a>> {
    rank(evidence, join_missing_names(merge(evidence, seen)), scale)
}

fn rank<'a>(evidence: &Evidence<'a>, merged: Vec<Vec<Seen<'a>>>, scale: Scale) -> Vec<Fault<'a>> {
    let mut faults: Vec<Fault> = merged
        .into_iter()
        .filter_map(|seen| Fault::of(evidence, seen, scale))
        .collect();
    // Faults of the node that are each too small to make it sick may do so together.
    let mut small: BTreeMap<Rule, Vec<&mut Fault>> = BTreeMap::new();
    for fault in faults.iter_mut().filter(|of| {
        of.weight != Weight::Node && of.blame == Blame::Node && of.standing != Standing::PodEnds
    }) {
        small.entry(fault.main().rule).or_default().push(fault);
    }
    for small in small.into_values() {
        if small.iter().map(|fault| fault.failed).sum::<u64>() >= FEW {
            for fault in small {
                fault.weight = Weight::Node;
            }
        }
    }
    faults.sort_by(|a, b| {
        let order = b.weight.cmp(&a.weight).then(b.share.total_cmp(&a.share));
        order
            .then(a.rule().cmp(&b.rule()))
            .then(b.failed.cmp(&a.failed))
    });
    faults
}

impl<'a> Fault<'a> {
    /// `None` for what happens now and then on every network.
    fn of(evidence: &Evidence<'a>, seen: Vec<Seen<'a>>, scale: Scale) -> Option<Self> {
        let counters = &evidence.counters;
        let failed = seen
            .iter()
            .fold(0, |sum: u64, of| sum.saturating_add(of.symptom.failed));
        let (share, of_one_pod) = shares(counters, &seen, scale);
        let is_small_share = of_one_pod.max(share) < SMALL_SHARE;
        let blame_of = |seen: &Seen| match (seen.cause.blame, seen.symptom.what, scale) {
            // The table is not known to have harmed this pod.
            (Blame::Table, What::State, Scale::Pod(_)) => Blame::Warning,
            // A filter may block a client on purpose, but its server must know.
            (Blame::Minor, ..) if seen.is_incoming || seen.symptom.is_stopped_call => {
                Blame::Involved
            }
            // Its server is healthy.
            (Blame::Node | Blame::Table, ..)
                if seen.is_incoming && seen.cause.hop != Some(Hop::ServerPod) =>
            {
                Blame::Involved
            }
            (blame, ..) => blame,
        };
        let blame = seen.iter().map(blame_of).max()?;
        // Some calls are slow on every network. If the cause was observed, the calls of busy neighbours must not hide them.
        let is_explained = {
            let cause = seen[0].cause;
            failed >= FEW && cause.id != UNKNOWN && cause.certainty == Certainty::Observed
        };
        let is_usual_delay = failed < 2 || is_small_share && !is_explained;
        let is_slow = seen.iter().all(|of| of.symptom.is_slow());
        // One packet may be lost on any network.
        let is_one_packet =
            |of: &Seen| of.symptom.what == What::Packets && !of.symptom.is_stopped_call;
        if seen.iter().all(|of| of.is_incoming && is_one_packet(of)) && failed < 2
            || is_slow && is_usual_delay
        {
            return None;
        }
        // These have passed a threshold of their own.
        let is_proven = |seen: &Seen| {
            use Rule::{DnsOverTcpBlocked, DuplicateAddress, ObjectState};
            seen.cause.rule == Some(Rule::PathDegraded)
                || matches!(
                    seen.symptom.rule,
                    DnsOverTcpBlocked | DuplicateAddress | ObjectState
                )
        };
        // So few failures do not make a node sick.
        let is_small = failed < FEW && is_small_share && !seen.iter().any(is_proven)
            || seen.iter().all(|of| of.symptom.is_weak);
        let standings = seen
            .iter()
            .map(|of| (of, Standing::of(evidence, of.symptom, of.cause)));
        let standings: Vec<_> = standings.collect();
        let standing = standings.iter().map(|(_, standing)| *standing).max()?;
        // A symptom that only warns must not hide the failed calls of the same fault.
        let has_outage = standings.iter().any(|(of, standing)| {
            matches!(standing, Standing::Fails(_))
                && matches!(blame_of(of), Blame::Elsewhere | Blame::Involved)
                && !of.symptom.is_slow()
        });
        let weight = match (blame, standing) {
            (Blame::Table, _) => Weight::Node,
            (Blame::Node, Standing::PodEnds) => Weight::Noted,
            (Blame::Node, _) if !is_small => Weight::Node,
            (Blame::Harmless | Blame::Past, _) | (_, Standing::Expected(_)) => Weight::Harmless,
            (Blame::Warning, _) if has_outage => Weight::Elsewhere,
            (Blame::Warning, _) => Weight::Warning,
            (Blame::Elsewhere | Blame::Involved, _) if is_slow => Weight::Warning,
            (Blame::Elsewhere | Blame::Involved | Blame::Node, Standing::Fails(_)) => {
                Weight::Elsewhere
            }
            _ => Weight::Noted,
        };
        Some(Self {
            onset: onset::of_past(&seen).or_else(|| onset::remembered(counters, &seen)),
            standing,
            seen,
            weight,
            share,
            failed,
            blame,
        })
    }

    /// The most important symptom.
    pub fn main(&self) -> &'a Symptom<'a> {
        self.seen[0].symptom
    }

    /// The cause.
    pub fn cause(&self) -> &'a Explanation<'a> {
        self.seen[0].cause
    }

    /// False for failures that have too little evidence to explain others.
    pub fn may_lead_to_others(&self) -> bool {
        self.weight > Weight::Noted
            || self.weight == Weight::Noted
                && self.blame >= Blame::Elsewhere
                && !self.symptoms().all(|of| of.is_weak)
    }

    /// The past that says most about its calls.
    pub fn past(&self) -> Option<&'a Past> {
        worst(self.symptoms().filter_map(|of| of.past))
    }

    /// The rule of its finding.
    pub fn rule(&self) -> Rule {
        self.cause().rule.unwrap_or_else(|| self.seen[0].rule())
    }

    /// All symptoms.
    pub fn symptoms(&self) -> impl Iterator<Item = &'a Symptom<'a>> + Clone {
        self.seen.iter().map(|seen| seen.symptom)
    }

    /// True if the cause or the server is on this node, whoever is at fault.
    pub fn involves_this_node(&self, evidence: &Evidence) -> bool {
        let is_here = |of: &Symptom| of.is_server_here(evidence) && !of.is_server_end;
        self.weight > Weight::Noted
            && (self.blame > Blame::Elsewhere || self.symptoms().any(is_here))
    }

    /// True if nothing has failed for so long that its clients must have stopped calling. A full table stays full.
    pub fn has_stopped(&self, counters: &Counters) -> bool {
        self.blame != Blame::Table
            && self.main().what != What::State
            && self
                .last()
                .is_some_and(|last| counters.age(last) >= CLIENTS_STOPPED)
    }

    /// The first failure. It stays the same while the fault lasts.
    pub fn first(&self) -> Option<SystemTime> {
        self.first_in_evidence()
            .map(|own| self.onset.unwrap_or(own))
    }

    /// False if [`Fault::first`] is only a time by which it had begun.
    pub fn is_start_known(&self) -> bool {
        self.onset.is_some() || !self.symptoms().all(|of| of.is_start_unknown)
    }

    /// The first failure that the events and the counters have now.
    pub fn first_in_evidence(&self) -> Option<SystemTime> {
        self.symptoms().filter_map(Symptom::first).min()
    }

    /// The last failure that is known.
    pub fn last(&self) -> Option<SystemTime> {
        self.symptoms().filter_map(Symptom::last).max()
    }
}

/// The largest share of any signal that these symptoms fail: on this scale, and for one pod if the scale asks for that.
fn shares(counters: &Counters, seen: &[Seen], scale: Scale) -> (f64, f64) {
    let mut of_signals: BTreeMap<&str, (Signal, u64, u64)> = BTreeMap::new();
    let mut of_pods: BTreeMap<(&str, Option<&str>), (u64, u64)> = BTreeMap::new();
    for Seen { symptom, .. } in seen {
        // The number of all datagrams is not known.
        let signal = symptom.counted().map(FailureKind::signal);
        let Some(signal) = signal.filter(|signal| *signal != Signal::Receive) else {
            continue;
        };
        let own = of_pods.entry((signal.name(), symptom.pod)).or_default();
        let attempts = match symptom.pod.filter(|_| symptom.is_connecting()) {
            // A connect is counted when it ends.
            Some(pod) => (counters.attempts(pod, signal).max(own.1)).saturating_add(symptom.failed),
            None => symptom.episode.map_or(0, |of| of.recent_attempts),
        };
        let all = of_signals.entry(signal.name()).or_insert((signal, 0, 0));
        all.1 = all.1.saturating_add(symptom.failed);
        all.2 = all.2.saturating_add(attempts.saturating_sub(own.1));
        *own = (own.0.saturating_add(symptom.failed), attempts.max(own.1));
    }
    let share = |(signal, failed, of_pods): (Signal, u64, u64)| {
        let of_node = counters.totals(None, signal).1;
        let is_of_pods = matches!(scale, Scale::Pod(_)) && of_pods > 0;
        ratio(
            failed,
            if is_of_pods {
                of_pods
            } else {
                of_node.max(of_pods)
            },
        )
        .min(1.0)
    };
    let of_one = of_pods.into_values().filter(|_| scale == Scale::EachPod);
    (
        of_signals.into_values().map(share).fold(0.0, f64::max),
        of_one
            .map(|(failed, attempts)| ratio(failed, attempts))
            .fold(0.0, f64::max),
    )
}
