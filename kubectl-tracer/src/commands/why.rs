//! `kubectl tracer why`: one verdict or one timeline from the answers of several nodes.

use std::time::{Duration, SystemTime};

use anyhow::{Result, bail};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};
use tracer_diagnosis::{
    Answers,
    calls::at::At,
    complaint::{Complaint, log::Log},
    query::{
        saved::{self, Evidence},
        tracing::{WAITING, lost_calls},
    },
    render::text,
    timeline::{complaint::PastComplaint, markdown, timelines::Timelines},
    words::{clock, rfc3339},
};
use tracer_model::{
    nodes::NoAnswer,
    question::Span,
    recording::{Bundle, BundleWriter},
};

use super::{answer::Printer, calls, direct};
use crate::{
    agents::Agent,
    args::{Args, Format},
    ask::{
        Inquiry, MANY_NODES,
        judge::judge,
        requests::Text,
        survey::{Collector, Survey},
    },
    error::{Exit, Usage, refuse},
    output::progress::{self, Progress},
    question::unique,
};

/// Least time between two questions while no call has failed yet.
const WAIT: Duration = Duration::from_secs(1);

/// Reads `--error` and `--to` of `why`, before any node is asked.
pub async fn with_complaint(args: &Args) -> Result<Args> {
    let mut with = args.clone();
    if args.command != "why" {
        return Ok(with);
    }
    with.complaint.to = calls::to(args)?;
    let errors = args.values("--error");
    if errors.contains(&"-") && (errors.len() > 1 || args.values("--from").contains(&"-")) {
        refuse!(
            "--error - reads a whole log, so it cannot be combined with another --error or with --from -"
        );
    }
    if !errors.is_empty() {
        let text = errors.join("\n");
        let log = spawn_blocking(move || Log::of_flag(&text)).await?;
        with.complaint.log = Some(log.map_err(|error| Usage(format!("--error: {error:#}")))?);
    }
    Ok(with)
}

/// Refuses the flags with which a node would judge by itself.
pub fn check_complaint(args: &Args) -> Result<()> {
    let has_timeline = args
        .value("--since")
        .and(args.value("--prometheus"))
        .map(|_| "--prometheus");
    let at = args.value("--at").map(|_| "--at");
    match args.one_node_flag.as_deref().or(at).or(has_timeline) {
        Some(flag) if !args.complaint.is_empty() => {
            refuse!(
                "{flag} cannot be combined with --error, --to or an address. For the past, use --since alone"
            )
        }
        _ => Ok(()),
    }
}

pub async fn run(mut inquiry: Inquiry<'_>) -> Result<()> {
    let (target, format) = (inquiry.api.target(), inquiry.args.format());
    let printer = Printer { target, format };
    if let Some(past) = inquiry.args.past() {
        return Box::pin(timeline(&mut inquiry, past, &printer)).await;
    }
    let (mut survey, mut answers) = evidence(&mut inquiry).await?;
    let Inquiry {
        api,
        args,
        agents,
        question,
        ..
    } = &inquiry;
    if let (true, [node]) = (question.subject.is_on_one_node(), &question.nodes()[..])
        && survey.reason(node) == Some(&NoAnswer::OlderAgent)
    {
        return direct::on_node(api, args, agents, &question.subject, node).await;
    }
    let complaint = args.complaint.clone();
    if !complaint.is_empty() {
        Box::pin(inquiry.describe_peers(&mut answers, complaint.to.as_ref())).await?;
        answers =
            Box::pin(inquiry.ask_udp_servers(&mut survey, answers, complaint.to.clone())).await?;
    }
    let verdict = judge(&mut answers, move |all| complaint.verdict(all)).await??;
    // Markdown gets the wide text.
    let write = if format == Format::Text {
        text::text
    } else {
        text::wide
    };
    printer
        .print(&verdict, || write(&verdict) + &text::manual(&verdict))
        .await?;
    let gate = inquiry.args.fail_on();
    Exit::at_gate(gate.is_some_and(|gate| gate.stops(&verdict)))
}

/// Answers `--since` and `--at`. For the latter, each agent sends only the findings of that moment.
async fn timeline(
    inquiry: &mut Inquiry<'_>,
    (flag, time): (&str, &str),
    printer: &Printer<'_>,
) -> Result<()> {
    let (args, now) = (inquiry.args, SystemTime::now());
    let moment = (flag == "at").then(|| time.parse::<At>()?.range(now));
    let moment = (moment.transpose()).map_err(|why| Usage(format!("--at: {why}")))?;
    let since = match moment {
        Some([start, _]) => format!("{}s", now.duration_since(start)?.as_secs() + 1),
        None => time.to_owned(),
    };
    let Ok(span) = since.parse::<Span>() else {
        refuse!("--{flag} can go back at most 30d");
    };
    let bundle = timelines(inquiry, (flag, time), &since).await?;
    let present = match moment {
        Some(_) => None,
        None => Box::pin(present(inquiry)).await,
    };
    let (complaint, gate) = (args.complaint.clone(), args.fail_on());
    let (timelines, stops) = spawn_blocking(move || {
        let timelines = joined(&bundle, present.as_ref(), complaint)?;
        let Some(gate) = gate else {
            return anyhow::Ok((timelines, false));
        };
        let verdict = present.and_then(|all| all.verdict().ok());
        let stops = gate.stops_timeline(&timelines.json())?
            || moment.is_none() && gate.stops_since(verdict.as_ref(), now - span.0);
        Ok((timelines, stops))
    })
    .await??;
    let page = || {
        let mut page = timelines.page();
        if let Some([start, _]) = moment {
            let start = clock(start, SystemTime::UNIX_EPOCH);
            page.title = format!("{}, at {start}", inquiry.question.subject);
        }
        page
    };
    if printer.format == Format::Markdown {
        printer.print_markdown(&markdown::text(&page())).await?;
    } else if let Some(range) = moment {
        let mut json = serde_json::to_value(timelines.json())?;
        for (field, time) in ["since", "time"].into_iter().zip(range) {
            json[field] = rfc3339(time).into();
        }
        printer.print(&json, || page().text()).await?;
    } else {
        printer.print(&timelines.json(), || page().text()).await?;
    }
    Exit::at_gate(stops)
}

/// The observations, with a trace if calls are being lost. With `--trace`, it waits for a first failure.
async fn evidence<'a>(inquiry: &mut Inquiry<'a>) -> Result<(Survey<'a>, Answers)> {
    let (time, mut deadline, mut progress) =
        (inquiry.args.duration("--trace"), None, Progress::new());
    loop {
        let mut survey = inquiry.survey();
        let mut answers = inquiry.observe(&mut survey, usize::MAX).await?;
        if time == Some(Duration::ZERO) {
            return Ok((survey, answers));
        }
        deadline = deadline.or(time.map(|time| Instant::now() + time));
        let calls = judge(&mut answers, move |of| lost_calls(of, time.is_some())).await?;
        if !calls.is_empty() {
            drop(progress);
            let answers = Box::pin(inquiry.trace(&mut survey, answers, calls, deadline)).await?;
            return Ok((survey, answers));
        }
        // A large question is repeated less often.
        let pause = WAIT.max(2 * inquiry.started.elapsed());
        if deadline.is_none_or(|end| Instant::now() + pause >= end)
            || judge(&mut answers, Answers::has_present_failures).await?
        {
            return Ok((survey, answers));
        }
        sleep(progress::INTERVAL).await;
        progress.show(|| WAITING.to_owned());
        sleep(pause).await;
        inquiry.started = Instant::now();
    }
}

impl Collector<String> for BundleWriter<Vec<u8>> {
    async fn take(&mut self, agent: &Agent, history: String) -> Result<Result<(), NoAnswer>> {
        Ok(Ok(self.answer(&agent.node, &agent.addresses, &history)?))
    }
}

/// The nodes and the words of a question about the past: deleted pods and the cause may have been anywhere.
pub async fn everywhere(inquiry: &mut Inquiry<'_>) -> Result<(Vec<String>, Vec<String>)> {
    let first = inquiry.first_nodes().await?;
    inquiry.agents.find_all().await?;
    let nodes = unique(first.into_iter().chain(inquiry.agents.nodes()));
    let words = inquiry.question.words().into_iter();
    let lasting = inquiry.question.subject.lasting_word();
    Ok((nodes, unique(words.chain(lasting))))
}

/// The histories of all nodes, as a bundle that goes back by `since`.
async fn timelines(inquiry: &mut Inquiry<'_>, past: (&str, &str), since: &str) -> Result<String> {
    let (nodes, words) = everywhere(inquiry).await?;
    let (question, mut survey) = (inquiry.question, inquiry.survey());
    let mut bundle = BundleWriter::new(
        Vec::new(),
        &question.subject.to_string(),
        words,
        Some(since),
    )?;
    survey
        .ask(
            &inquiry.agents,
            &nodes,
            &Text::timeline(past, nodes.len()),
            inquiry.limit(),
            &mut bundle,
        )
        .await?;
    Ok(String::from_utf8(bundle.finish(&survey.nodes().await)?)?)
}

/// The evidence for the faults that go on. A timeline is useful without it, so it is left out if it fails, if the subject is
/// deleted, or if it would ask a large cluster twice.
async fn present(inquiry: &mut Inquiry<'_>) -> Option<Answers> {
    let nodes = if inquiry.question.subject.is_on_all_nodes() {
        inquiry.agents.nodes().len()
    } else {
        inquiry.question.nodes().len()
    };
    (1..=MANY_NODES).contains(&nodes).then_some(())?;
    evidence(inquiry).await.ok().map(|(_, answers)| answers)
}

fn joined(bundle: &str, present: Option<&Answers>, complaint: Complaint) -> Result<Timelines> {
    let mut bundle = Bundle::parse(bundle)?;
    // They have arrived in any order.
    bundle.answers.sort_by_key(|answer| answer.node);
    let Evidence::Past(mut timelines) = saved::of_bundle(&bundle, None)? else {
        bail!("the answers have no timeline");
    };
    if let Some(present) = present {
        timelines.add_present(present);
    }
    let verdict = present
        .filter(|_| !complaint.is_empty())
        .and_then(|all| complaint.verdict(all).ok());
    let present = verdict.and_then(|verdict| verdict.sentences.into_iter().next());
    timelines.complaint = PastComplaint { complaint, present };
    Ok(timelines)
}
