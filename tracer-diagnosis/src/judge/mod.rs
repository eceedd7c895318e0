//! The judge: from the evidence of one node or many to the chains of incidents that a question is about. It is a pure function.

mod diagnose;
pub mod health;
pub mod ledger;
mod node;
mod question;
mod rank;
mod select;

pub use self::diagnose::explain;
pub use self::question::Question;
use self::{
    health::{Doubts, Health, Watched},
    ledger::{Entry, Extent, Ledger},
};
use crate::causes::diagnoses::{Diagnoses, Seen};
use crate::evidence::cluster::{Cluster, Node};
use crate::link::chain::{self, Chain};
use crate::link::upstream::{self, Upstream};
use crate::link::{incident::Incident, protocol_errors::ProtocolErrors};

/// All ids that a finding may have.
pub fn cause_ids() -> std::collections::BTreeSet<&'static str> {
    crate::corrections::ids()
        .chain(crate::causes::ids())
        .collect()
}

/// All that is decided.
pub struct Judgement<'a> {
    /// What was watched of the subject.
    pub watched: Watched,
    /// Its calls.
    pub ledger: Ledger<'a>,
    /// The worst first.
    pub chains: Vec<Chain<'a>>,
    /// The incidents at the subject's servers. Those without a doubt are in the chains.
    pub upstreams: Vec<Upstream<'a>>,
    /// The failures of the subject that seem harmless. The states of their pods may show that they are not.
    pub harmless: Vec<(Node<'a>, Seen<'a>)>,
    /// True if no fault involves the node that the question is about.
    pub is_blameless: bool,
    /// The causes with the evidence of each node alone, in the order of the nodes.
    pub local: &'a [Diagnoses<'a>],
    /// The same with the evidence of all nodes.
    best: &'a [&'a Diagnoses<'a>],
}

impl<'a> Judgement<'a> {
    /// The state of the subject, and the calls that make it a warning if no finding does.
    pub fn health(&self, cluster: &Cluster<'a>, question: &Question) -> (Health, Doubts<'a>) {
        let doubts = || Doubts::of(cluster, self.entries(cluster, question), &self.chains);
        Health::of(&self.chains, self.watched, doubts)
    }

    /// All rows of the ledger with their evidence, also those that no verdict needs.
    pub fn entries(&self, cluster: &Cluster<'a>, question: &Question) -> Vec<Entry<'a>> {
        ledger::entries(cluster, question, (self.best, &self.chains), Extent::All)
    }
}

/// Judges, and passes the result to `then`, because it borrows from each step.
pub fn judge<T>(cluster: &Cluster, question: &Question, then: impl FnOnce(&Judgement) -> T) -> T {
    diagnose::diagnose(cluster, |diagnosed| {
        // Links: from symptoms to faults, incidents and chains.
        let mut states = diagnosed.objects.states();
        states.extend(diagnosed.slowed);
        let errors = ProtocolErrors::of(cluster);
        let diagnoses = diagnosed.best.iter().copied();
        let (faults, is_blameless) =
            select::all_faults(cluster, question, diagnoses, &states, errors.as_ref());
        let incidents = Incident::all(faults);
        let upstreams = upstream::find(cluster, &incidents);
        let mut chains = chain::follow(&incidents, &upstreams);

        let judged = (&diagnosed.best[..], &chains[..]);
        let ledger = Ledger::of(ledger::entries(
            cluster,
            question,
            judged,
            Extent::ForVerdict,
        ));
        rank::sort(&mut chains, &ledger, question);
        then(&Judgement {
            watched: Watched::of(cluster, question, &ledger),
            ledger,
            chains,
            harmless: select::harmless(cluster, diagnosed.local, question.scope),
            upstreams,
            is_blameless,
            local: diagnosed.local,
            best: &diagnosed.best,
        })
    })
}
