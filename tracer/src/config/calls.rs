//! Configuration of `tracer calls`.

use std::{
    collections::HashSet,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use clap::{Args, ValueEnum, builder::BoolishValueParser};
use tracer_diagnosis::calls::{
    at::When,
    to::{Host, To},
};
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
    /// Sum the calls of this period, up to a day: a duration such as 2h, or its start such as 13:35 (UTC)
    #[arg(long, value_name = "TIME", conflicts_with = "at")]
    pub since: Option<String>,
    /// Sum the calls of this minute, such as 13:35 (UTC); before the last hour, those of its hour
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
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
    /// The word of a [`When`], if the past is asked for.
    pub period: Option<String>,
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
        let to = args.to.clone().or(file.to.clone());
        let period = period(args, to.as_ref())?;
        let each = args.each.or(file.each) == Some(true) && period.is_none();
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
            to,
            period,
            output: args.output.unwrap_or(output),
        })
    }
}

/// The environment and the file set `since` and `at` for other commands, so only the flags count here.
fn period(args: &CallsArgs, to: Option<&To>) -> Result<Option<String>, UsageError> {
    let since = args.since.as_ref().map(|time| format!("since={time}"));
    let Some(word) = since.or(args.at.as_ref().map(|time| format!("at={time}"))) else {
        return Ok(None);
    };
    let when = word.parse::<When>().map_err(UsageError)?;
    when.range(SystemTime::now()).map_err(UsageError)?;
    if args.each == Some(true) && args.flags.contains("each") {
        return Err(UsageError(
            "each: the past has only sums; leave out --since and --at".into(),
        ));
    }
    if to.is_some_and(|to| !matches!(to.host, Host::Any | Host::Range(_))) {
        return Err(UsageError(
            "to: a node's past has no names; use an address, a range or :PORT".into(),
        ));
    }
    Ok(Some(word))
}
