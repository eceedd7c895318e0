//! Configuration of `tracer calls`.

use std::{collections::HashSet, path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, builder::BoolishValueParser};
use tracer_diagnosis::calls::to::To;
use tracer_model::{
    each::LONGEST,
    question::{PodName, Span},
};

use super::{AgentAddr, File, OutputFormat, UsageError};

/// Arguments of `tracer calls`.
#[derive(Clone, Debug, Default, Args)]
pub struct CallsArgs {
    /// Pod whose calls are shown [default: the whole node]
    #[arg(value_name = "NS/POD")]
    pub pod: Option<PodName>,
    /// Only the calls with this other end: svc/NAME or another object, a name, an address or a range, each with an optional :PORT, or :PORT alone
    #[arg(long, value_name = "PEER", env = "TRACER_TO")]
    pub to: Option<To>,
    /// List single connections and lookups in order of time: those that have an event, or with --for all
    #[arg(
        long,
        value_name = "BOOL",
        env = "TRACER_EACH",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub each: Option<bool>,
    /// With --each: follow new calls for this time, up to 10m, including those that work
    #[arg(long = "for", value_name = "DURATION", env = "TRACER_FOR")]
    pub duration: Option<Span>,
    /// Address of the agent: unix:PATH or http://HOST:PORT [default: unix:/run/tracer.sock]
    #[arg(long, value_name = "ADDR", env = "TRACER_AGENT")]
    pub agent: Option<AgentAddr>,
    /// Read a file of `tracer record` instead of asking an agent; - is standard input (repeatable, to join nodes)
    #[arg(long, value_name = "FILE", env = "TRACER_FROM")]
    pub from: Vec<PathBuf>,
    /// Output format: a table, the table with all details, or one JSON object; with --each, one for each line [default: text]
    #[arg(long, short, value_enum, value_name = "FORMAT", env = "TRACER_OUTPUT")]
    pub output: Option<CallsOutput>,
    /// The flags that are on the command line.
    #[arg(skip)]
    pub flags: HashSet<String>,
}

/// Output format of `tracer calls`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CallsOutput {
    /// A table.
    Text,
    /// The table with all rows and details.
    Wide,
    /// JSON, for programs.
    Json,
}

/// Configuration of `tracer calls`.
#[derive(Clone, Debug)]
pub struct CallsConfig {
    /// Address of the agent.
    pub agent: AgentAddr,
    /// Read these recordings instead; `-` is standard input.
    pub from: Vec<PathBuf>,
    /// `None` is the whole node.
    pub pod: Option<PodName>,
    /// The other end.
    pub to: Option<To>,
    /// List single calls.
    pub each: bool,
    /// How long to follow them.
    pub duration: Option<Duration>,
    /// Output format.
    pub output: CallsOutput,
}

impl CallsConfig {
    /// Merges the command line, the file and the defaults.
    pub fn new(args: &CallsArgs, file: &File) -> Result<Self, UsageError> {
        let output = match file.output {
            Some(OutputFormat::Json) => CallsOutput::Json,
            _ => CallsOutput::Text,
        };
        let agent = args.agent.as_ref().or(file.agent.as_ref());
        let from = super::why::from(&args.from, &args.flags, file)?;
        let each = args.each.or(file.each) == Some(true);
        let duration = args.duration.or(file.r#for).map(|time| time.0);
        let can_follow = each && from.is_empty();
        // In the environment or the file, it may be meant for `tracer events`.
        if args.flags.contains("duration") && !can_follow {
            let why = if each {
                "a recording has no new calls"
            } else {
                "it needs --each"
            };
            return Err(UsageError(format!("for: {why}")));
        }
        let duration = duration.filter(|_| can_follow);
        if duration > Some(LONGEST) {
            let longest = humantime::format_duration(LONGEST);
            return Err(UsageError(format!(
                "for: calls are followed for at most {longest}"
            )));
        }
        Ok(Self {
            agent: agent.cloned().unwrap_or_default(),
            from,
            each,
            duration,
            pod: args.pod.clone(),
            to: args.to.clone().or(file.to.clone()),
            output: args.output.unwrap_or(output),
        })
    }
}
