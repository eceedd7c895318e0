//! A finding as it is at one moment.

use std::{collections::BTreeSet, net::SocketAddr, time::SystemTime};

use serde_json::{Map, Value};
use tracer_diagnosis::notice::PodNotice;
use tracer_model::{
    facts::FailingCalls,
    history::{PathChange, Severity, Ties, TracedLoss},
    rule::Rule,
};

use super::rows::Claim;

/// A finding as it is now.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The rule.
    pub rule: Rule,
    /// The rules of all its symptoms.
    pub rules: Vec<Rule>,
    /// The id of its cause.
    pub cause: &'static str,
    /// Where the path is broken.
    pub hop: &'static str,
    /// What is at fault. A finding with the same cause that shares one of these is the same finding.
    pub objects: Vec<String>,
    /// What it is about.
    pub subject: String,
    /// The address that all its calls went to, if it is one.
    pub destination: Option<SocketAddr>,
    /// For a finding that stands for several of one pod: that pod.
    pub pod: Option<String>,
    /// How bad it is.
    pub severity: Severity,
    /// True if it gives the state `fails` or `sick`. The severity `warning` also stands for slow calls and early warnings.
    pub fails: bool,
    /// Share of the attempts that fail, 0 to 1.
    pub share: f64,
    /// All pods that are affected.
    pub pods: Vec<String>,
    /// The pod at which the calls fail, if it is one.
    pub blamed_pod: Option<String>,
    /// The cause in a few words.
    pub headline: String,
    /// Who is hit most, and how often.
    pub hit: String,
    /// The sentence, without the time at which it began.
    pub sentence: String,
    /// What the Kubernetes Events of its first pods may have.
    pub notices: Vec<PodNotice>,
    /// The next command.
    pub next: String,
    /// What the sentence rests on.
    pub figures: Map<String, Value>,
    /// The first failure, if it is known.
    pub first: Option<SystemTime>,
    /// The last failure, if it is known.
    pub last: Option<SystemTime>,
    /// True if `first` may be the start of an episode, which begins anew after a calm.
    pub is_episode: bool,
    /// The first event of its main kind in the window.
    pub first_in_window: Option<SystemTime>,
    /// Its rows.
    pub claims: Vec<Claim>,
    /// The first event, if `first` is from a counter that also has the failures of an earlier fault.
    pub first_event: Option<SystemTime>,
    /// True if the failures have stopped.
    pub is_over: bool,
    /// Its symptoms, the most important first.
    pub calls: Vec<FailingCalls>,
    /// Its calls to dead endpoints.
    pub dead_calls: Vec<DeadCalls>,
    /// One pod of each Service that has refused its calls. A refused connect does not show which pod it reached.
    pub backends: BTreeSet<String>,
    /// Who calls whom.
    pub ties: Ties,
    /// What changed on its path.
    pub changed: Vec<PathChange>,
    /// Where a trace saw its packets end.
    pub trace: Option<TracedLoss>,
}

/// The calls of one pod to a dead endpoint.
#[derive(Clone, Debug)]
pub struct DeadCalls {
    /// `NS/NAME` of the client.
    pub pod: String,
    /// `ip:port`, as in the metrics of dead endpoints.
    pub destination: String,
    /// `NS/NAME` of the pod behind it, or else of the Service.
    pub server: Option<String>,
}
