//! Configuration of `tracer why`.

use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use tracer_diagnosis::{calls::gate::Gate, complaint::Complaint};
use tracer_model::question::PodName;

use super::args::WhyArgs;
use super::prometheus::{matchers, url};
use super::subject::Subject;
use super::{Access, AgentAddr, At, File, OutputFormat, UsageError};

/// Configuration of `tracer why`.
#[derive(Clone, Debug)]
pub struct WhyConfig {
    /// Address of the agent.
    pub agent: AgentAddr,
    /// Judge these recordings instead; `-` is standard input.
    pub from: Vec<PathBuf>,
    /// Ask a Prometheus about all nodes instead.
    pub cluster: Option<WhyCluster>,
    /// Pod to explain; `None` is the whole node.
    pub pod: Option<PodName>,
    /// The user's error; `-` is standard input.
    pub error: Option<String>,
    /// The rest of the complaint.
    pub complaint: Complaint,
    /// The time to explain.
    pub time: WhyTime,
    /// The state that gives an exit code of its own.
    pub fail_on: Option<Gate>,
    /// How long to wait for lost packets, if the user has set that.
    pub trace: Option<Duration>,
    /// Most bytes of past observations in a timeline for programs.
    pub observations: usize,
    /// Output format.
    pub output: WhyOutput,
}

/// The Prometheus that knows all nodes.
#[derive(Clone, Debug)]
pub struct WhyCluster {
    /// Address and credentials.
    pub access: Access,
    /// Label matchers for every query; may be empty.
    pub matchers: String,
}

/// The time that `tracer why` explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhyTime {
    /// What is wrong now.
    Now,
    /// The timeline of the last hours.
    Since(Duration),
    /// A moment in the past.
    At(At),
}

/// Output format of `tracer why`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum WhyOutput {
    /// Readable text.
    #[default]
    Text,
    /// Readable text with all details.
    Wide,
    /// JSON, for programs.
    Json,
    /// A Markdown table, to paste into a document.
    Markdown,
    /// One object with the JSON, the wide text and the findings for alerts, for `cargo xtask verdicts`.
    #[value(hide = true)]
    All,
}

impl From<OutputFormat> for WhyOutput {
    fn from(format: OutputFormat) -> Self {
        match format {
            OutputFormat::Text => Self::Text,
            OutputFormat::Json => Self::Json,
        }
    }
}

impl WhyConfig {
    /// Merges the command line, the file and the defaults.
    pub fn new(args: &WhyArgs, file: &File) -> Result<Self, UsageError> {
        let agent = args.agent.as_ref().or(file.agent.as_ref());
        let output = args.output.or(file.output.map(WhyOutput::from));
        let output = output.unwrap_or_default();
        let from = from(&args.from, &args.flags, file)?;
        let time = if from.is_empty() {
            time(args, file)?
        } else {
            WhyTime::Now
        };
        // Whether a file has a timeline shows when it is read.
        if output == WhyOutput::Markdown && time == WhyTime::Now && from.is_empty() {
            return Err(UsageError(
                "output: markdown needs --since or --at, such as --since 6h".into(),
            ));
        }
        if output == WhyOutput::All && from.is_empty() {
            return Err(UsageError("output: all needs --from".into()));
        }
        let trace = args.trace.or(file.trace).map(|time| time.0);
        if args.flags.contains("trace")
            && trace > Some(Duration::ZERO)
            && (time != WhyTime::Now || !from.is_empty())
        {
            return Err(UsageError(
                "trace: only present calls can be traced; leave out --since, --at and --from"
                    .into(),
            ));
        }
        let (pod, peer) = match args.pod.clone() {
            Some(Subject::Peer(_)) if args.flags.contains("to") => {
                return Err(UsageError(
                    "to: the subject is an address or a name already; leave one of them out".into(),
                ));
            }
            Some(Subject::Peer(to)) => (None, Some(to)),
            Some(Subject::Pod(pod)) => (Some(pod), None),
            None => (None, None),
        };
        let error = args.error.clone().or(file.error.clone());
        if error.as_deref() == Some("-") && from.iter().any(|path| path.as_os_str() == "-") {
            return Err(UsageError(
                "error: --from reads standard input too; put one of them into a file".into(),
            ));
        }
        let cluster = cluster(args, file, time)?;
        let fail_on = args.fail_on.or(file.fail_on);
        if fail_on.is_some() && cluster.is_some() {
            return Err(UsageError(
                "fail-on: the timeline of Prometheus has no state; ask the agents".into(),
            ));
        }
        // The environment and the file set `to` for `tracer calls`, so only the flag counts here.
        let to = args.to.clone().filter(|_| args.flags.contains("to"));
        let complaint = Complaint {
            log: None,
            is_subject: peer.is_some(),
            to: peer.or(to),
        };
        if (error.is_some() || !complaint.is_empty())
            && (cluster.is_some() || matches!(time, WhyTime::At(_)))
        {
            return Err(UsageError("error: --at and --prometheus show no calls and no servers; use --since with the agent".into()));
        }
        Ok(Self {
            trace,
            agent: agent.cloned().unwrap_or_default(),
            from,
            cluster,
            pod,
            error,
            complaint,
            time,
            fail_on,
            observations: args.observations.or(file.observations).unwrap_or_default(),
            output,
        })
    }
}

/// A recording replaces the agent and has only one moment. If a flag and a setting of the environment or the file
/// contradict each other, the flag wins.
pub(super) fn from(
    given: &[PathBuf],
    flags: &HashSet<String>,
    file: &File,
) -> Result<Vec<PathBuf>, UsageError> {
    const OTHER_SOURCE: &str = "a recording is judged without asking anything else";
    const ONE_MOMENT: &str = "a recording has only the moment at which it was made";
    let conflicts = [
        ("agent", OTHER_SOURCE),
        ("prometheus", OTHER_SOURCE),
        ("since", ONE_MOMENT),
        ("at", ONE_MOMENT),
    ];
    let is_flag = |name: &str| flags.contains(name);
    match conflicts.into_iter().find(|(flag, _)| is_flag(flag)) {
        Some((flag, reason)) if is_flag("from") => Err(UsageError(format!(
            "from: --{flag} is given too, but {reason}; leave one of them out"
        ))),
        Some(_) => Ok(Vec::new()),
        None if given.is_empty() => Ok(Vec::from_iter(file.from.clone())),
        None => Ok(given.to_vec()),
    }
}

/// Only the timeline can show all nodes. The environment and the file set `prometheus` for `tracer top` too, so only the
/// flag is wrong without it.
fn cluster(args: &WhyArgs, file: &File, time: WhyTime) -> Result<Option<WhyCluster>, UsageError> {
    let is_flag = |name: &str| args.flags.contains(name);
    if !matches!(time, WhyTime::Since(_)) {
        if is_flag("prometheus") {
            return Err(UsageError(
                "prometheus: needs --since, such as --since 2h".into(),
            ));
        }
        return Ok(None);
    }
    if args.pod.is_some() {
        if is_flag("prometheus") {
            return Err(UsageError(
                "prometheus: it knows what was wrong on nodes, not with a pod; leave out the pod, or ask the \
                 agent of its node"
                    .into(),
            ));
        }
        return Ok(None);
    }
    let given = args.prometheus.as_ref();
    let Some(url) = url(args.agent.is_some(), given, is_flag, file)? else {
        return Ok(None);
    };
    Ok(Some(WhyCluster {
        access: Access::new(url, &args.server, is_flag, file, "--since")?,
        matchers: matchers(&args.server, file)?,
    }))
}

/// The environment and the file set `since` for `tracer events`, so only the flag counts here.
fn time(args: &WhyArgs, file: &File) -> Result<WhyTime, UsageError> {
    let is_flag = |name| args.flags.contains(name);
    let since = args.since.filter(|_| is_flag("since"));
    match (since, args.at.or(file.at)) {
        (Some(_), Some(_)) if is_flag("at") => Err(UsageError(
            "at: --since is given too; leave one of them out".into(),
        )),
        (Some(since), _) => Ok(WhyTime::Since(since.0)),
        (None, Some(at)) => Ok(WhyTime::At(at)),
        (None, None) => Ok(WhyTime::Now),
    }
}

#[cfg(test)]
mod tests {
    use super::super::args::{Cli, Command};
    use super::*;

    fn config(
        flags: &[&str],
        environment: fn(&mut WhyArgs),
        file: &str,
    ) -> Result<WhyConfig, String> {
        let line = [&["tracer", "why"], flags].concat();
        let Command::Why(mut args) = Cli::read(line).unwrap().command else {
            panic!("not why");
        };
        environment(&mut args);
        let file = File::parse(file, "f".as_ref()).unwrap();
        WhyConfig::new(&args, &file).map_err(|e| e.to_string())
    }

    #[test]
    fn one_flag_sets_the_time() {
        let time = |flags, environment, file| config(flags, environment, file).map(|c| c.time);
        let hour = WhyTime::Since(Duration::from_hours(1));
        assert_eq!(time(&["--since=1h"], |_| {}, "at = \"13:35\""), Ok(hour));
        let at = WhyTime::At("13:35".parse().unwrap());
        assert_eq!(time(&["--at=13:35"], |_| {}, "since = \"1h\""), Ok(at));
        let both = time(&["--since=1h", "--at=13:35"], |_| {}, "");
        assert!(both.unwrap_err().contains("leave one of them out"));
        // What is meant for `tracer events` does not change what `tracer why` is about.
        let since: fn(&mut WhyArgs) = |args| args.since = "1h".parse().ok();
        assert_eq!(time(&[], since, "since = \"1h\""), Ok(WhyTime::Now));
    }

    #[test]
    fn prometheus_flag_requires_since() {
        let url = "--prometheus=http://p:9090";
        let has_cluster = |flags: &[&str], environment, file| {
            config(flags, environment, file).map(|config| config.cluster.is_some())
        };
        assert_eq!(has_cluster(&[url, "--since=2h"], |_| {}, ""), Ok(true));
        assert!(
            has_cluster(&[url], |_| {}, "")
                .unwrap_err()
                .contains("--since")
        );
        assert!(has_cluster(&[url, "--at=13:35"], |_| {}, "").is_err());
        assert!(has_cluster(&[url, "--since=2h", "shop/cart"], |_| {}, "").is_err());
        let set: fn(&mut WhyArgs) = |args| args.prometheus = Some("http://p:9090".into());
        assert_eq!(has_cluster(&[], set, ""), Ok(false));
        assert_eq!(has_cluster(&["--since=2h"], set, ""), Ok(true));
        assert_eq!(
            has_cluster(&["--since=2h", "shop/cart"], set, ""),
            Ok(false)
        );
        assert_eq!(
            has_cluster(&["--since=2h", "--agent=unix:/a"], set, ""),
            Ok(false)
        );
    }

    #[test]
    fn a_recording_excludes_other_sources_and_times() {
        for flag in [
            "--agent=unix:/a",
            "--prometheus=http://p",
            "--since=1h",
            "--at=13:35",
        ] {
            let error = config(&["--from=a", flag], |_| {}, "").unwrap_err();
            let name = flag.split('=').next().unwrap();
            assert!(
                error.starts_with(&format!("from: {name} is given too")),
                "{error}"
            );
        }
    }

    #[test]
    fn a_flag_decides_between_a_recording_and_the_agent() {
        let others = "agent = \"unix:/a\"\nat = \"13:35\"\nprometheus = \"http://p\"\nfrom = \"b\"";
        let saved = config(&["--from=a"], |_| {}, others).unwrap();
        assert_eq!((saved.from, saved.time), (vec!["a".into()], WhyTime::Now));
        assert_eq!(
            config(&[], |_| {}, others).unwrap().from,
            [PathBuf::from("b")]
        );
        for flag in ["--agent=unix:/a", "--since=1h", "--at=13:35"] {
            let set: fn(&mut WhyArgs) = |args| args.from = vec!["a".into()];
            assert!(config(&[flag], set, "").unwrap().from.is_empty());
        }
    }

    #[test]
    fn markdown_output_requires_since_or_at() {
        let markdown = "--output=markdown";
        let error = config(&[markdown], |_| {}, "").unwrap_err();
        assert!(error.starts_with("output: markdown needs --since or --at"));
        for time in ["--since=1h", "--at=13:35"] {
            let config = config(&[markdown, time], |_| {}, "output = \"json\"").unwrap();
            assert_eq!(config.output, WhyOutput::Markdown);
        }
    }
}
