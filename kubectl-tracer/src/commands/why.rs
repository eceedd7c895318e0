//! `kubectl tracer why`: one verdict or one timeline from the answers of several nodes.

use std::time::{Duration, SystemTime};

use anyhow::{Error, Result};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};
use tracer_diagnosis::{
    Answers,
    calls::at::At,
    complaint::{Complaint, log::Log},
    query::tracing::{WAITING, lost_calls},
    render::text,
    timeline::{complaint::PastComplaint, markdown, part::Part, timelines::Timelines},
    words::clock,
};
use tracer_model::{
    nodes::NoAnswer,
    question::{Span, Subject},
};

use super::{answer::Printer, calls, direct};
use crate::{
    args::{Args, Format},
    ask::{
        Inquiry, MANY_NODES,
        judge::{in_thread, judge},
        past::Findings,
        survey::Survey,
    },
    error::{Exit, Usage, refuse},
    output::{
        self, formats,
        progress::{self, Progress},
    },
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
    let Ok(Span(since)) = since.parse::<Span>() else {
        refuse!("--{flag} can go back at most 30d");
    };
    let (parts, question) = parts(inquiry, format!("{flag}={time}")).await?;
    let present = match moment {
        Some(_) => None,
        None => Box::pin(present(inquiry)).await,
    };
    let (complaint, gate) = (args.complaint.clone(), args.fail_on());
    let (timelines, stops) = in_thread(move || {
        let mut timelines = Timelines::new(parts, since, question)?;
        add_present(&mut timelines, present.as_ref(), complaint);
        let Some(gate) = gate else {
            return anyhow::Ok((timelines, false));
        };
        let verdict = present.and_then(|all| all.verdict().ok());
        let stops = moment.is_none() && gate.stops_since(verdict.as_ref(), now - since)
            || gate.stops_timeline(&timelines.json())?;
        Ok((timelines, stops))
    })
    .await??;
    let title = moment.map(|[start, _]| {
        let start = clock(start, SystemTime::UNIX_EPOCH);
        format!("{}, at {start}", inquiry.question.subject)
    });
    print(timelines, moment, title, printer).await?;
    Exit::at_gate(stops)
}

/// Prints a timeline. That of a `moment` has a `title` of its own.
async fn print(
    timelines: Timelines,
    moment: Option<[SystemTime; 2]>,
    title: Option<String>,
    printer: &Printer<'_>,
) -> Result<()> {
    let (format, cluster) = (printer.format, printer.target.clone());
    if matches!(format, Format::Json | Format::Yaml) {
        output::cancel_announcement();
        // The text can be as large as the histories, so it is written while it is made.
        return in_thread(move || {
            let json = timelines.json();
            let json = cluster.with(match moment {
                Some(range) => json.at(range),
                None => json,
            });
            output::write(|stdout| match format {
                Format::Yaml => Ok(stdout.write_all(formats::yaml(&json)?.as_bytes())?),
                _ => formats::write_json(&json, stdout),
            })
        })
        .await?;
    }
    let mut page = in_thread(move || timelines.page()).await?;
    page.title = title.unwrap_or(page.title);
    if format == Format::Markdown {
        printer.print_markdown(&markdown::text(&page)).await
    } else {
        printer.print(&(), || page.text()).await
    }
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

/// The findings of all nodes in the period `when`, and the question with the nodes that were asked.
async fn parts(inquiry: &mut Inquiry<'_>, when: String) -> Result<(Vec<Part>, Answers)> {
    let (nodes, words) = inquiry.everywhere().await?;
    let subjects: Result<Vec<Subject>, String> = words.iter().map(|word| word.parse()).collect();
    let subjects = subjects.map_err(Error::msg)?;
    let findings = Findings::new(when, &subjects, nodes.len());
    let (parts, nodes) = inquiry.ask_about_the_past(&nodes, findings).await?;
    let question = Answers {
        subject: inquiry.question.subject.to_string(),
        scope: subjects.into_iter().collect(),
        nodes,
        ..Answers::default()
    };
    Ok((parts, question))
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

fn add_present(timelines: &mut Timelines, present: Option<&Answers>, complaint: Complaint) {
    if let Some(present) = present {
        timelines.add_present(present);
    }
    let verdict = present
        .filter(|_| !complaint.is_empty())
        .and_then(|all| complaint.verdict(all).ok());
    let present = verdict.and_then(|verdict| verdict.sentences.into_iter().next());
    timelines.complaint = PastComplaint { complaint, present };
}
