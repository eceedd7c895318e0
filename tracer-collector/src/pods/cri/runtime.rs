//! One container runtime: a task follows its pod sandboxes.

use std::{
    collections::HashMap,
    convert::Infallible,
    error::Error,
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, stream};
use tokio::{sync::Notify, time};
use tracer_model::text::printable;

use super::{
    api::{self, Client, Refused},
    sandbox::Sandbox,
    sockets,
};

/// How long a new pod may stay unnoticed if there is no hint.
const INTERVAL: Duration = Duration::from_secs(1);
/// How old the last list must be before a hint causes a new request.
const CHANGED_INTERVAL: Duration = Duration::from_millis(50);
/// Shortest and longest pause between attempts to reach a runtime that does not answer. The shortest is also the
/// interval at which a new socket is looked for.
const BACKOFF: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];
/// How long a new socket may stay unnoticed without a hint, at a path that has never had one. Most of the known paths never
/// get a socket.
const ABSENT_PAUSE: Duration = Duration::from_secs(3);
/// Pause before a socket that does not speak CRI is tried again. A new socket at the same path ends the pause.
const NO_CRI_PAUSE: Duration = Duration::from_mins(1);
/// Number of sandboxes for which details are requested at the same time.
const AT_ONCE: usize = 16;

/// Result of the last attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Outcome {
    /// There is no socket.
    #[default]
    Absent,
    /// There is a socket, which has not been tried yet.
    Untried,
    /// A server answers at the socket, but it does not speak CRI.
    NoCri(String),
    /// Nothing listens at the socket: it is left over from a runtime that is gone.
    Refused(String),
    /// The runtime did not answer, or its answer was an error.
    Failed(String),
    /// The runtime answered.
    Answered,
}

impl Outcome {
    fn of(why: &anyhow::Error) -> Self {
        let text = format!("{why:#}");
        if why.is::<NoCri>() {
            Self::NoCri(text)
        } else if why.is::<Refused>() {
            Self::Refused(text)
        } else {
            Self::Failed(text)
        }
    }

    /// True if there is no runtime that could be asked.
    pub(super) fn is_idle(&self) -> bool {
        matches!(self, Self::Absent | Self::NoCri(_))
    }

    /// Why the runtime did not answer; `None` if there was nothing to try, or it did answer.
    pub(super) fn complaint(&self) -> Option<&str> {
        match self {
            Self::NoCri(why) | Self::Refused(why) | Self::Failed(why) => Some(why),
            Self::Untried | Self::Absent | Self::Answered => None,
        }
    }
}

/// What is known of a runtime.
#[derive(Debug, Default)]
pub(super) struct RuntimeState {
    /// By the sandbox's id.
    pub(super) pods: HashMap<String, Sandbox>,
    /// Counts the changes of `pods`.
    pub(super) changes: u64,
    pub(super) answered: Option<Instant>,
    pub(super) outcome: Outcome,
    /// The runtime's name and version.
    pub(super) version: String,
}

/// A container runtime, or a socket path at which one may appear.
#[derive(Debug)]
pub(super) struct Runtime {
    pub(super) socket: PathBuf,
    /// Sockets that other tasks follow. This socket may be a link to one of them.
    before: Vec<PathBuf>,
    state: Mutex<RuntimeState>,
    wake: Notify,
}

impl Runtime {
    pub(super) fn new(socket: PathBuf, before: &[PathBuf]) -> Arc<Self> {
        let outcome = match sockets::find(&socket, before) {
            Some(_) => Outcome::Untried,
            None => Outcome::Absent,
        };
        Arc::new(Self {
            socket,
            before: before.to_vec(),
            state: Mutex::new(RuntimeState {
                outcome,
                ..RuntimeState::default()
            }),
            wake: Notify::new(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, RuntimeState> {
        // The data is still valid if another thread panicked while it held the lock, because it consists of plain values.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Requests a new list soon.
    pub(super) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Follows the runtime until the task is aborted.
    pub(super) async fn follow(self: Arc<Self>) {
        let (started, mut pause) = (Instant::now(), BACKOFF[0]);
        loop {
            let file = sockets::find(&self.socket, &self.before);
            let answered = self.state().answered;
            // Only a runtime that has answered before counts as missing.
            if file.is_none() && answered.is_none() {
                self.state().outcome = Outcome::Absent;
                if started.elapsed() < BACKOFF[1] {
                    time::sleep(BACKOFF[0]).await;
                } else if time::timeout(ABSENT_PAUSE, self.wake.notified())
                    .await
                    .is_ok()
                {
                    // Hints come in bursts.
                    time::sleep(CHANGED_INTERVAL).await;
                }
                continue;
            }
            let Err(why) = self.ask().await;
            let outcome = Outcome::of(&why);
            let speaks_no_cri = matches!(outcome, Outcome::NoCri(_));
            pause = {
                let mut state = self.state();
                state.outcome = outcome;
                if state.answered == answered {
                    (2 * pause).min(BACKOFF[1])
                } else {
                    BACKOFF[0]
                }
            };
            let begun = Instant::now();
            let patience = if speaks_no_cri { NO_CRI_PAUSE } else { pause };
            // A new socket means that a runtime has just started.
            while begun.elapsed() < patience {
                time::sleep(BACKOFF[0]).await;
                let now = sockets::find(&self.socket, &self.before);
                if now.is_some() && now != file {
                    if answered.is_none() {
                        self.state().outcome = Outcome::Untried;
                    }
                    break;
                }
            }
        }
    }

    /// Polls the runtime until it fails to answer.
    async fn ask(&self) -> Result<Infallible> {
        let (mut client, version) = reach(&self.socket).await?;
        self.state().version = version;
        loop {
            let is_first = self.state().answered.is_none();
            self.look(&mut client)
                .await
                .with_context(|| at(&self.socket))?;
            if is_first && let Some(report) = self.report() {
                tracing::info!("pod source cri: {report}");
            }
            time::sleep(CHANGED_INTERVAL).await;
            // A hint that arrived in the meantime is not lost. Without a hint, the interval decides.
            let _ = time::timeout(INTERVAL, self.wake.notified()).await;
        }
    }

    /// Learns which sandboxes are new and which are gone.
    async fn look(&self, client: &mut Client) -> Result<()> {
        let listed = client.sandboxes().await?;
        let now = SystemTime::now();
        let mut changed = false;
        let sandboxes: Vec<Sandbox> = {
            let state = self.state();
            let known = listed.iter().map(|item| {
                let before = state.pods.get(&item.id);
                let same = before.filter(|before| before.ready == (item.state == api::READY));
                changed |= same.is_none();
                same.map_or_else(|| Sandbox::of(item, now), Sandbox::clone)
            });
            known.collect()
        };
        // Request several at a time, so that a slow answer for one sandbox delays only a few others.
        let mut completed = stream::iter(sandboxes)
            .map(|sandbox| complete(client.clone(), sandbox))
            .buffer_unordered(AT_ONCE);
        let mut next = HashMap::with_capacity(listed.len());
        let mut failure = None;
        while let Some((sandbox, has_new)) = completed.next().await {
            match has_new {
                Ok(has_new) => changed |= has_new,
                Err(why) => failure = Some(why),
            }
            next.insert(sandbox.id.clone(), sandbox);
        }
        let mut state = self.state();
        if changed || state.pods.len() != next.len() {
            state.changes += 1;
        }
        state.pods = next;
        if let Some(why) = failure {
            return Err(why);
        }
        state.answered = Some(Instant::now());
        state.outcome = Outcome::Answered;
        Ok(())
    }

    /// The name of the runtime and its number of pods, if it has ever answered.
    pub(super) fn report(&self) -> Option<String> {
        let state = self.state();
        state.answered?;
        let ready = state.pods.values().filter(|sandbox| sandbox.ready).count();
        Some(report(&self.socket, &state.version, ready))
    }
}

fn report(socket: &Path, version: &str, pods: usize) -> String {
    format!(
        "{} at {}, {pods} pods",
        printable(version),
        socket.display()
    )
}

/// Connects to a runtime, and reads its name and version.
async fn reach(socket: &Path) -> Result<(Client, String)> {
    let mut client = Client::connect(socket).await?;
    let version = client.version().await.map_err(|why| {
        let sentence = api::sentence(&why).context(at(socket));
        match why.code() {
            tonic::Code::Unimplemented => anyhow::Error::new(NoCri(format!("{sentence:#}"))),
            _ => sentence,
        }
    })?;
    Ok((client, version))
}

/// Asks once for the name of the runtime and its number of pods. Returns the number, and a report with both.
pub(super) async fn examine(socket: &Path) -> Result<(usize, String), Outcome> {
    let answer = async {
        let (mut client, version) = reach(socket).await?;
        let listed = client.sandboxes().await?;
        let ready = listed
            .iter()
            .filter(|item| item.state == api::READY)
            .count();
        anyhow::Ok((ready, report(socket, &version, ready)))
    };
    answer.await.map_err(|why| Outcome::of(&why))
}

/// Error: a server answers at the socket, but it does not speak CRI.
#[derive(Debug)]
struct NoCri(String);

impl fmt::Display for NoCri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for NoCri {}

fn at(socket: &Path) -> String {
    format!("container runtime at {}", socket.display())
}

/// Requests a sandbox's details, if they are wanted. Returns true if that request completed the sandbox. Returns an error if
/// the runtime or the connection to it has failed.
async fn complete(mut client: Client, mut sandbox: Sandbox) -> (Sandbox, Result<bool>) {
    if !sandbox.wants_details(Instant::now()) {
        return (sandbox, Ok(false));
    }
    // A sandbox that was removed in the meantime is missing in the next list.
    match client.details(&sandbox.id).await {
        Ok(details) => {
            let before = sandbox.clone();
            let with = tokio::task::spawn_blocking(move || sandbox.with(details)).await;
            match with.context("cannot look at a sandbox") {
                Ok(with) => sandbox = with,
                Err(why) => return (before, Err(why)),
            }
        }
        Err(why) if why.code() == tonic::Code::NotFound => {}
        Err(why) if why.code() == tonic::Code::Unavailable => {
            return (sandbox, Err(api::sentence(&why)));
        }
        // The request failed for this sandbox only. It keeps just its name and uid.
        Err(why) => sandbox.without(&api::sentence(&why)),
    }
    let is_complete = sandbox.complete;
    (sandbox, Ok(is_complete))
}
