//! Decides who answers a command: the plugin itself, one agent, or several.

mod answer;
mod calls;
pub mod complete;
mod debug_pod;
mod direct;
mod doctor;
mod each;
mod events;
mod from_file;
mod merge;
mod record;
mod redact;
mod stream;
mod top;
mod version;
mod why;
mod without_exec;

use anyhow::Result;
use tokio::time::Instant;
use tracer_diagnosis::causes::command::RUN_PRIVILEGED;
use tracer_model::{question::Span, typo};

use crate::{
    agents::{Agents, NoAccess},
    api::Api,
    args::{self, Args, Format},
    ask::Inquiry,
    error::{Exit, Usage, refuse},
    explain, help,
    output::{self, print, say, to_stderr},
    question::{Question, unique},
    subject::{Subject, names},
};

pub async fn run(words: &[String]) -> Result<()> {
    if words.first().is_some_and(|word| word == complete::COMMAND) {
        return complete::run(&words[1..]).await;
    }
    let args = &Args::parse(&[&args::of_parent()?, words].concat())?;
    let Err(error) = run_command(args).await else {
        return Ok(());
    };
    let Some((typed, meant)) = args.misspelled_flag() else {
        return Err(error);
    };
    let hint = format!("did you mean {meant} instead of {typed}?");
    match (error.downcast_ref(), error.downcast_ref()) {
        // The agent has refused it, but does not know the plugin's flags.
        (Some(Exit(2)), _) | (None, None) => say(hint),
        (_, Some(Usage(message))) => refuse!("{message} ({hint})"),
        _ => {}
    }
    Err(error)
}

async fn run_command(args: &Args) -> Result<()> {
    if args.is_on("--help") || args.command == "help" {
        let command = match (&*args.command, args.names.first()) {
            ("help", name) => name.map_or("", String::as_str),
            (command, _) => command,
        };
        return match help::of(command) {
            Some(text) => print(text).await,
            None if matches!(command, "" | "help") => print(help::USAGE.to_owned()).await,
            None => Err(unknown_command(command)),
        };
    }
    if args.is_on("--version") {
        return version::run(args).await;
    }
    check(args)?;
    let args = &why::with_complaint(args).await?;
    if !args.values("--from").is_empty() {
        return Box::pin(from_file::run(args)).await;
    }
    match &*args.command {
        "version" => version::run(args).await,
        "mcp" => crate::mcp::run(args).await,
        "completion" => print(complete::SCRIPT.to_owned()).await,
        RUN_PRIVILEGED => Box::pin(debug_pod::run_program(args)).await,
        "explain" => {
            print(explain::text(args.names.first().map(String::as_str)).map_err(Usage)?).await
        }
        _ => {
            let api = Api::connect(args).await?;
            output::announce_later(api.target().line());
            // Also if there was no output.
            ask(&api, args).await.map(|()| output::announce())
        }
    }
}

fn unknown_command(command: &str) -> anyhow::Error {
    let hint = typo::hint(typo::closest(command, help::commands()));
    Usage(format!("unknown command {command}{hint}")).into()
}

/// The mistakes that need no cluster to be found.
fn check(args: &Args) -> Result<()> {
    let command = args.command.as_str();
    if command.is_empty() {
        to_stderr(help::USAGE);
        return Exit::with(2);
    }
    if help::of(command).is_none() {
        return Err(unknown_command(command));
    }
    if let Some(flag) = args.secret_for_agent() {
        refuse!(
            "{flag} may hold a secret, and the cluster's audit log would record it. Name a file in the agents' pods with \
             --bearer-token-file, or run `tracer {command} --prometheus URL` on your machine instead of the plugin"
        );
    }
    if let ("completion", [_, ..]) = (command, &args.names[..]) {
        refuse!(
            "completion needs no shell, because one script serves all. Save its output in your PATH as the executable {}",
            complete::PROGRAM
        );
    }
    if let ("explain", [_, name]) | ("mcp" | "version", [name, ..]) = (command, &args.names[..]) {
        refuse!("{name} is one name too many");
    }
    match (command, args.format()) {
        ("record" | "explain" | "completion", _) if args.value("--output").is_some() => {
            refuse!("{command} has no --output")
        }
        ("why" | "calls", _) | (_, Format::Text | Format::Json | Format::Yaml) => {}
        (_, Format::Wide) => refuse!("--output wide is for why and calls"),
        (_, Format::Markdown) => refuse!("--output markdown is for why and calls"),
    }
    if args.duration("--trace").is_some_and(|time| !time.is_zero())
        && (command != "why" || args.past().is_some())
    {
        refuse!("--trace is for why without --since or --at");
    }
    // A flag that is ignored would let the user share names that seem redacted.
    if matches!(command, "why" | "calls")
        && (args.is_on("--redact") || args.is_on("--redact-names"))
    {
        refuse!("{command} cannot redact. Use: kubectl tracer record --redact");
    }
    if command != "why" && !args.values("--error").is_empty() {
        refuse!("--error is for why");
    }
    if command != "why" && args.fail_on().is_some() {
        refuse!("--fail-on is for why");
    }
    if args.value("--at").is_some()
        && (!matches!(command, "why" | "calls") || args.value("--since").is_some())
    {
        refuse!("--at is for why and calls, without --since");
    }
    if command == "calls" {
        calls::check(args)?;
    } else if command != "why" && args.value("--to").is_some() {
        refuse!("--to is for why and calls");
    } else if args.value("--each").is_some() {
        refuse!("--each is for calls");
    }
    Ok(())
}

async fn ask(api: &Api, args: &Args) -> Result<()> {
    let started = Instant::now();
    let of_peer = names::peer(args, api)
        .await?
        .map(|to| args.about_peer(to))
        .transpose()?;
    let args = of_peer.as_ref().unwrap_or(args);
    why::check_complaint(args)?;
    let subject = Subject::read(args, api).await?;
    let result = Box::pin(ask_agents(api, args, subject.clone(), started)).await;
    match result
        .as_ref()
        .err()
        .and_then(|error| error.downcast_ref::<NoAccess>())
    {
        Some(refusal) => without_exec::run(api, args, subject.as_ref(), refusal).await,
        None => result,
    }
}

async fn ask_agents(
    api: &Api,
    args: &Args,
    subject: Option<Subject>,
    started: Instant,
) -> Result<()> {
    let command = args.command.as_str();
    if args.value("--prometheus").is_some()
        && let Some(flags) = flags_for_prometheus(args, subject.as_ref())?
    {
        return direct::through_any_agent(api, args, &flags).await;
    }
    let mut agents = Agents::new(api, args);
    let is_live = command == "top" && top::is_live(args);
    let subject = match subject {
        // Scripts for a cluster with one node get the output of its agent.
        Some(namespace @ Subject::Namespace(_))
            if command == "doctor" || command == "top" && !is_live =>
        {
            match default_subject(args, &mut agents).await? {
                Subject::Cluster => namespace,
                node => node,
            }
        }
        Some(subject) => subject,
        None => default_subject(args, &mut agents).await?,
    };
    let needs_verdict = matches!(command, "why" | "calls" | "record");
    if needs_verdict && command != "calls" && !subject.is_on_one_node() {
        check_flags_for_several_nodes(args)?;
    }
    let is_past =
        matches!(command, "why" | "calls") && args.past().is_some() && args.one_node_flag.is_none();
    let question = if is_past {
        Question::about_the_past(subject.clone(), api).await
    } else {
        Question::about(subject.clone(), api).await
    };
    let mut question = match question {
        Ok(question) => question,
        Err(error) => return without_exec::about_missing_pods(api, args, &subject, error).await,
    };
    // Only the view of one node has the columns of `--sort`. Events of a Service or a workload may be on any node.
    if !needs_verdict && command != "events" && (!is_live || args.value("--sort").is_some()) {
        question = question.about_only_pod(api).await?;
    }
    // The past calls of a pod are those of its workload, on any node.
    let is_of_workload = is_past && command == "calls";
    if question.subject.is_on_one_node() && !question.pods.is_empty() && !is_of_workload {
        let nodes = question.nodes();
        agents.find(&nodes).await?;
        let agent = agents.on(&nodes[0]).filter(|agent| agent.is_running);
        if let Some(agent) = agent.filter(|_| is_live)
            && top::one_node(api, args, agent).await?
        {
            return Ok(());
        }
        if !needs_verdict
            || agent.is_none()
            || args.one_node_flag.is_some() && command != "calls"
            || args.past().is_some() && args.complaint.is_empty()
        {
            return direct::on_node(api, args, &agents, &question.subject, &nodes[0]).await;
        }
    }
    match command {
        "top" => return top::several_nodes(api, args, agents, question).await,
        "events" => return events::run(api, args, agents, &question).await,
        _ => {}
    }
    let inquiry = Inquiry {
        api,
        args,
        agents,
        question: &question,
        started,
    };
    match command {
        "why" => why::run(inquiry).await,
        "calls" => calls::run(inquiry).await,
        "doctor" => doctor::run(inquiry).await,
        _ => record::run(inquiry).await,
    }
}

/// The flags for an agent that asks Prometheus about all nodes. `None` if the agents are asked about their own nodes.
fn flags_for_prometheus(args: &Args, subject: Option<&Subject>) -> Result<Option<Vec<String>>> {
    Ok(match (&*args.command, args.value("--since"), subject) {
        (
            "top",
            _,
            Some(
                Subject::Node(node)
                | Subject::Pod {
                    node: Some(node), ..
                },
            ),
        ) => Some(vec![format!("--node={node}")]),
        ("top", ..) | ("why", Some(_), None | Some(Subject::Cluster)) => Some(Vec::new()),
        ("why", Some(_), Some(Subject::Namespace(_))) => {
            say("the timeline of Prometheus covers all namespaces");
            Some(Vec::new())
        }
        ("why", Some(_), Some(subject)) if !subject.is_on_one_node() => {
            refuse!(
                "the timeline of Prometheus has only nodes. Leave out --prometheus to ask the agents"
            )
        }
        _ => None,
    })
}

/// The only node, else the cluster. A recording needs a choice.
async fn default_subject(args: &Args, agents: &mut Agents<'_>) -> Result<Subject> {
    agents.find_all().await?;
    let first = agents.any_running()?.node.clone();
    if args.command != "record" && agents.nodes().len() > 1 {
        return Ok(Subject::Cluster);
    }
    if unique(agents.running().map(|agent| &agent.node)).len() > 1 {
        refuse!("which node? Name a pod, or a node, such as node/{first}");
    }
    Ok(Subject::Node(first))
}

fn check_flags_for_several_nodes(args: &Args) -> Result<()> {
    if let Some(flag) = &args.one_node_flag {
        refuse!(
            "{flag} is for one pod or node, or is no flag of {}",
            args.command
        );
    }
    if args
        .value("--since")
        .is_some_and(|since| args.command == "record" || since.parse::<Span>().is_err())
    {
        refuse!("--since is for why and events, with a time range such as 2h, and at most 30d");
    }
    Ok(())
}
