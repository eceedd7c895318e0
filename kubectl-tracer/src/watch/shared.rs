//! What the tasks of a cluster's view share. They run on one thread, and hold no borrow while they wait.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    rc::Rc,
    time::Duration,
};

use tokio::sync::{Notify, watch};
use tracer_model::nodes::Unanswered;
use tracer_top::overview::cluster::Cluster;

use super::ramp::Ramp;
use crate::{api::Api, question::Question};

/// See the module.
pub struct Shared<'a> {
    pub api: &'a Api,
    pub node_timeout: Duration,
    pub ramp: Ramp,
    /// It changes with the subject's pods.
    pub question: RefCell<Rc<Question>>,
    pub cluster: RefCell<Cluster>,
    /// The number of nodes that are followed. They share the memory.
    pub nodes: Cell<usize>,
    /// All nodes are asked at the same time, because the judge compares the ages of their events.
    pub round: watch::Sender<()>,
    /// The longest pause that a node has asked for in this round.
    pub pause: Cell<Duration>,
    /// The evidence has changed.
    pub changed: Notify,
    pub has_answers: Cell<bool>,
    /// The nodes whose agents have no `tracer watch`.
    pub older: RefCell<BTreeSet<String>>,
}

impl Shared<'_> {
    pub fn question(&self) -> Rc<Question> {
        Rc::clone(&self.question.borrow())
    }

    pub fn unanswered(&self, silent: Unanswered) {
        self.cluster.borrow_mut().unanswered(silent);
        self.changed.notify_one();
    }
}
