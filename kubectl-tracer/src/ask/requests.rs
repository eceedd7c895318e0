//! What an agent is asked for, and why it may give no answer.

use std::{
    cell::{Cell, RefCell},
    collections::HashSet,
    time::Duration,
};

use tracer_diagnosis::Lead;
use tracer_model::{
    nodes::NoAnswer,
    observation::{self, Observation},
    question::Scope,
    recording::Recording,
};

use super::{judge::in_thread, pace, share::Share};
use crate::{
    agents::Agent,
    api::{
        Api, ApiError,
        exec::{Input, Output, Session},
    },
    question::Question,
};

const MIB: usize = 1 << 20;
/// The largest recording that `tracer why --from` reads.
const MAX_RECORDING: usize = 64 * MIB;
/// Most `ask` lines of one node that count.
const MOST_HINTS: usize = 16;

pub enum Failure {
    /// The API server asks for this pause. The node has not been asked.
    Throttled(Duration),
    /// The user may not run commands in this pod.
    Forbidden(String),
    /// No other node can be asked either.
    Unauthorized(ApiError),
    /// A second attempt may succeed.
    Passing(NoAnswer),
    Final(NoAnswer),
}

impl Failure {
    /// For a command that goes on without this node.
    pub fn reason(self) -> NoAnswer {
        match self {
            Self::Throttled(pause) => NoAnswer::Failed(ApiError::Throttled(pause).to_string()),
            Self::Forbidden(message) => NoAnswer::Failed(message),
            Self::Unauthorized(error) => NoAnswer::Failed(error.to_string()),
            Self::Passing(reason) | Self::Final(reason) => reason,
        }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Throttled(pause) => Self::Throttled(pause),
            ApiError::Forbidden(message) => Self::Forbidden(message),
            ApiError::Unauthorized(_) => Self::Unauthorized(error),
            ApiError::NotFound(message) => Self::Final(NoAnswer::Failed(message)),
            ApiError::Unreachable { cause, .. } => Self::Passing(NoAnswer::Failed(format!(
                "the connection to the API server failed: {cause}"
            ))),
            ApiError::Gateway(_) => Self::Passing(NoAnswer::of_error(error.to_string())),
            ApiError::Failed(message) => Self::Passing(if message.contains("No agent available") {
                NoAnswer::Failed(
                    "the API server's tunnel to the nodes (Konnectivity) is down".into(),
                )
            } else {
                NoAnswer::of_error(message)
            }),
        }
    }
}

/// One attempt to ask an agent.
pub struct Call<'a> {
    pub api: &'a Api,
    pub agent: &'a Agent,
    /// True for the nodes that matter most: the first of the question, and those that a lead names.
    pub is_important: bool,
    /// True once the command has printed anything. `tracer report` prints an empty line while it waits for a busy agent.
    pub has_begun: Cell<bool>,
}

impl Call<'_> {
    pub(super) async fn run(&self, arguments: &[String], limit: usize) -> Result<Output, Failure> {
        let session = Session::start(self.api, &self.agent.pod, arguments, Input::None).await?;
        session
            .output(limit, &self.has_begun)
            .await?
            .ok_or(Failure::Final(NoAnswer::TooLarge))
    }
}

/// The output of a command that has succeeded.
pub fn stdout(output: Output) -> Result<String, Failure> {
    match output.code {
        0 => Ok(output.stdout),
        2 if output.stderr.contains("unrecognized subcommand") => {
            Err(Failure::Final(NoAnswer::OlderAgent))
        }
        _ => Err(Failure::Final(NoAnswer::Failed(output.error()))),
    }
}

pub trait Request {
    type Answer;

    /// Returns the answer, and the bytes that it counts for.
    async fn ask(&self, call: &Call) -> Result<(Self::Answer, usize), Failure>;

    /// Most nodes at a time.
    fn concurrency(&self) -> usize;
}

/// Asks for an observation, and for more leads.
pub struct Observe<'a> {
    question: &'a Question,
    scope: Scope,
    /// The limit for a node that is not important.
    share: Share,
    /// The images that have no `tracer report --limit`.
    older_images: RefCell<HashSet<String>>,
}

impl<'a> Observe<'a> {
    pub fn new(question: &'a Question) -> Self {
        Self {
            question,
            scope: question.scope(),
            share: Share::among(1),
            older_images: RefCell::default(),
        }
    }

    /// Divides the memory among so many nodes.
    pub fn share_among(&mut self, nodes: usize) {
        self.share = Share::among(nodes);
    }
}

impl Request for Observe<'_> {
    type Answer = (Observation, Vec<Lead>);

    async fn ask(&self, call: &Call<'_>) -> Result<(Self::Answer, usize), Failure> {
        let limit = if call.is_important {
            observation::LIMIT
        } else {
            self.share.limit()
        };
        if !self.older_images.borrow().contains(&call.agent.image_id) {
            let mut arguments = vec!["report".to_owned(), "--limit".to_owned(), limit.to_string()];
            arguments.extend(self.question.words_for(&call.agent.node));
            let output = call.run(&arguments, 2 * observation::LIMIT).await?;
            if output.code != 2 {
                let text = stdout(output)?;
                let bytes = text.len();
                let hints = text
                    .lines()
                    .skip(1)
                    .filter_map(hint)
                    .take(MOST_HINTS)
                    .collect();
                let read = move || {
                    Observation::read_within(text.lines().next().unwrap_or_default(), limit)
                };
                let observation = (in_thread(read).await)
                    .unwrap_or_else(|error| Err(NoAnswer::Failed(format!("{error:#}"))))
                    .map_err(Failure::Final)?;
                self.share.charge(bytes.max(observation.size_of_events()));
                return Ok(((observation, hints), bytes));
            }
            self.older_images
                .borrow_mut()
                .insert(call.agent.image_id.clone());
        }
        let text = stdout(call.run(&["record".to_owned()], MAX_RECORDING).await?)?;
        let recording = Recording::parse(&text).map_err(|_| Failure::Final(NoAnswer::Malformed))?;
        self.share.charge(limit);
        Ok((
            (Observation::of(recording, &self.scope, limit), Vec::new()),
            text.len().min(limit),
        ))
    }

    fn concurrency(&self) -> usize {
        if self.older_images.borrow().is_empty() {
            pace::MOST
        } else {
            pace::FIRST
        }
    }
}

/// Reads an `ask` line of `tracer report`.
fn hint(line: &str) -> Option<Lead> {
    match line.strip_prefix("ask ")?.split_once(' ')? {
        ("address", address) => address.parse().ok().map(Lead::Address),
        ("node", name) => Some(Lead::Node(name.to_owned())),
        ("pod", name) => Some(Lead::Pod(name.to_owned())),
        ("service", name) => Some(Lead::Service(name.to_owned())),
        _ => None,
    }
}

/// Asks for the output of a command.
pub struct Text {
    arguments: Vec<String>,
    limit: usize,
    concurrency: usize,
}

impl Text {
    pub fn doctor(flags: &[String]) -> Self {
        let arguments = ["doctor", "--output=json"].map(str::to_owned);
        Self {
            arguments: [&arguments, flags].concat(),
            limit: MIB,
            concurrency: pace::MOST,
        }
    }

    pub fn recording(redacts_names: bool) -> Self {
        let arguments = ["record"]
            .into_iter()
            .chain(redacts_names.then_some("--redact-names=true"));
        Self {
            arguments: arguments.map(str::to_owned).collect(),
            limit: MAX_RECORDING,
            concurrency: pace::FIRST,
        }
    }
}

impl Request for Text {
    type Answer = String;

    async fn ask(&self, call: &Call<'_>) -> Result<(String, usize), Failure> {
        let output = call.run(&self.arguments, self.limit).await?;
        // `doctor` ends with 1 if its report is bad.
        let is_report =
            self.arguments[0] == "doctor" && output.code == 1 && !output.stdout.is_empty();
        let text = if is_report {
            output.stdout
        } else {
            stdout(output)?
        };
        let bytes = text.len();
        Ok((text, bytes))
    }

    fn concurrency(&self) -> usize {
        self.concurrency
    }
}
