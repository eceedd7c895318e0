//! What tests can set and observe.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use serde_json::Value;
use tokio_rustls::TlsAcceptor;

use crate::{
    command::{Exec, Reply},
    request::Seen,
    store::Store,
};

/// What happens to a request instead of a normal answer.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// The answer has this HTTP status.
    Status(u16),
    /// The connection is closed after half of the body.
    HalfAnswer,
    /// The connection is closed without an answer.
    HangUp,
}

type Gate = Box<dyn FnMut(&Seen, usize) -> Option<u16> + Send>;
type Gateway = Box<dyn Fn(&Seen) -> Option<(u16, String)> + Send>;
type Agents = Box<dyn FnMut(&Exec) -> Reply + Send>;

/// The server's objects, options and logs.
#[derive(Default)]
pub struct State {
    /// The objects.
    pub store: Store,
    /// Fixed answers, by their path.
    pub paths: BTreeMap<String, Value>,
    /// Without it, new connections use plain HTTP.
    pub tls: Option<TlsAcceptor>,
    /// True if large answers are not compressed, even for clients that accept gzip.
    pub is_uncompressed: bool,
    /// The time before each answer. Open watches are not affected.
    pub delay: Duration,
    /// This many extra nodes, of a realistic size, are added to each list of nodes.
    pub crowd: usize,
    /// The user's verbs on `pods/exec`. `None` allows all, and has no access reviews.
    pub exec_verbs: Option<&'static [&'static str]>,
    /// The status that a created pod gets.
    pub status_of_new_pods: Value,
    /// All requests, except those while the server is down.
    pub requests: Vec<Seen>,
    /// The bytes of all answers, including their headers.
    pub sent: usize,
    /// The objects that clients have created.
    pub created: Vec<Value>,
    /// The commands that clients have started.
    pub execs: Vec<Exec>,
    /// What the commands have received, each message with its channel.
    pub input: Vec<Bytes>,
    /// The number of commands that run now.
    pub running: usize,
    /// The highest value of `running`.
    pub most_running: usize,
    pub(crate) gateway: Option<Gateway>,
    pub(crate) gate: Option<Gate>,
    pub(crate) agents: Option<Agents>,
    pub(crate) faults: VecDeque<Fault>,
    pub(crate) is_down: bool,
}

#[derive(Clone, Default)]
pub struct Shared(Arc<Mutex<State>>);

impl Shared {
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no test or callback has panicked")
    }
}
