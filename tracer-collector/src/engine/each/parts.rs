//! The parts of the agent that the thread reads.

use std::sync::{Arc, Mutex};

use tokio::sync::watch;
use tracer_model::facts::NodeFacts;

use crate::{
    bpf::maps::Translations,
    export::{events::Hub, report::NodeReport},
    pods::{Resolver, kubernetes::Directory},
};

pub(in crate::engine) struct Parts {
    pub redact_names: bool,
    pub translations: Option<Translations>,
    pub reports: watch::Receiver<Arc<NodeReport>>,
    pub facts: watch::Receiver<Arc<NodeFacts>>,
    pub hub: Arc<Hub>,
    pub resolver: Arc<Mutex<Resolver>>,
    pub directory: Option<Arc<Directory>>,
}
