//! The judge: from the evidence of one node or many to the chains of incidents that a question is about. It is a pure function.

mod diagnose;
mod node;
mod question;
mod select;

pub use self::diagnose::explain_some;
pub use self::diagnose::{explain, explain_at};
pub use self::question::Question;
use crate::causes::{diagnoses::Seen, kubernetes::Objects, sensitivity::Sensitivity};
use crate::evidence::cluster::{Cluster, Node};
use crate::link::chain::{self, Chain};
use crate::link::upstream::{self, Upstream};
use crate::link::{incident::Incident, objects, protocol_errors::ProtocolErrors};

/// All that is decided.
pub struct Judgement<'a> {
    /// The worst first.
    pub chains: Vec<Chain<'a>>,
    /// The incidents at the subject's servers. Those without a doubt are in the chains.
    pub upstreams: Vec<Upstream<'a>>,
    /// The failures of the subject that seem harmless. The states of their pods may show that they are not.
    pub harmless: Vec<(Node<'a>, Seen<'a>)>,
    /// True if no fault involves the node that the question is about.
    pub is_blameless: bool,
}

/// Judges, and passes the result to `then`, because it borrows from each step.
pub fn judge<T>(cluster: &Cluster, question: &Question, then: impl FnOnce(&Judgement) -> T) -> T {
    let sensitivity = Sensitivity::of(question.scope);

    // Each node by itself: its symptoms, their places, their causes, and which of them are expected.
    let local = diagnose::each_node(cluster, sensitivity);
    let local = diagnose::with_stuck_starts(cluster, local, sensitivity);

    // All nodes together: the witnesses of the same calls, and the causes that need them or the API server.
    let routine = diagnose::routine_drops(cluster, sensitivity);
    let witnesses = diagnose::witnesses(&routine);
    let objects = Objects::of(cluster, &local);
    let improved = diagnose::across_nodes(cluster, &local, (&witnesses, &objects), sensitivity);
    let diagnoses =
        (improved.iter().zip(&local)).map(|(improved, local)| improved.as_ref().unwrap_or(local));

    // Links: from symptoms to faults, incidents and chains.
    let states = objects.states();
    let errors = (sensitivity == Sensitivity::High)
        .then(|| ProtocolErrors::of(cluster))
        .flatten();
    let (faults, is_blameless) =
        select::all_faults(cluster, question, diagnoses, &states, errors.as_ref());
    let incidents = Incident::all(faults);
    let upstreams = upstream::find(cluster, &incidents);
    let mut chains = chain::follow(&incidents, &upstreams);
    objects::rank(&mut chains);

    then(&Judgement {
        chains,
        harmless: select::harmless(cluster, &local, question.scope),
        upstreams,
        is_blameless,
    })
}
