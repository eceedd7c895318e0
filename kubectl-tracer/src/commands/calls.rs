//! `kubectl tracer calls`: the calls of a subject, from the answers of the nodes that `why` would ask.

use std::{collections::HashSet, time::SystemTime};

use anyhow::Result;
use tracer_diagnosis::calls::{at::When, period, text, to::To, view::View};
use tracer_model::{owner::workload_by_name, text::printable};

use super::{answer::Printer, each};
use crate::{
    args::{Args, Format},
    ask::{Inquiry, judge::judge, past::Calls},
    error::{Usage, refuse},
    output::print,
    subject::Subject,
};

/// Finds the mistakes that need no cluster.
pub fn check(args: &Args) -> Result<()> {
    let flags = ["--at", "--each", "--for", "--from", "--since", "--to"];
    if let Some(flag) = args.passed_except(&flags) {
        refuse!("{flag} is no flag of calls");
    }
    let to = to(args)?;
    if let Some((flag, time)) = args.past() {
        let when = format!("{flag}={time}").parse::<When>();
        let when = when.map_err(|why| Usage(format!("--{why}")))?;
        when.range(SystemTime::now()).map_err(Usage)?;
        if args.is_on("--each") {
            refuse!("--each cannot be combined with --{flag}, because the past has only sums");
        }
        if to.is_some_and(|to| to.is_name() && to.service().is_none()) {
            refuse!("the past has no DNS names, so --to needs an object, an address or :PORT");
        }
    }
    each::follow_time(args).map(drop)
}

/// The value of `--to`.
pub fn to(args: &Args) -> Result<Option<To>> {
    let parse = |text: &str| {
        let shown: String = printable(text).chars().take(80).collect();
        (text.parse()).map_err(|why| Usage(format!("--to '{shown}': {why}")))
    };
    Ok(args.values("--to").pop().map(parse).transpose()?)
}

/// Markdown gets the wide text.
pub fn table(view: &View, format: Format) -> String {
    if format == Format::Text {
        text::text(view)
    } else {
        text::wide(view)
    }
}

pub async fn run(mut inquiry: Inquiry<'_>) -> Result<()> {
    let (to, format) = (to(inquiry.args)?, inquiry.args.format());
    let (api, args) = (inquiry.api, inquiry.args);
    if let Some((flag, time)) = args.past() {
        let view = Box::pin(past(&mut inquiry, format!("{flag}={time}"), to.as_ref())).await?;
        let target = api.target();
        let printer = Printer { target, format };
        let text = || view.text(format != Format::Text);
        return printer.print_table(&view, text).await;
    }
    if let Some(time) = each::follow_time(args)? {
        return each::follow(
            api,
            args,
            inquiry.agents,
            inquiry.question,
            to.as_ref(),
            time,
        )
        .await;
    }
    let mut survey = inquiry.survey();
    let mut answers = inquiry.observe(&mut survey, usize::MAX).await?;
    Box::pin(inquiry.describe_peers(&mut answers, to.as_ref())).await?;
    answers = Box::pin(inquiry.ask_udp_servers(&mut survey, answers, to.clone())).await?;
    if args.is_on("--each") {
        return print(each::past(args, &answers, to.as_ref())?).await;
    }
    let view = judge(&mut answers, move |all| all.calls(to.as_ref())).await??;
    let target = inquiry.api.target();
    let printer = Printer { target, format };
    printer.print_table(&view, || table(&view, format)).await
}

/// The calls of a period. `when` is the word of a [`When`].
async fn past(inquiry: &mut Inquiry<'_>, when: String, to: Option<&To>) -> Result<period::View> {
    let (mut nodes, mut words) = inquiry.everywhere().await?;
    let question = inquiry.question;
    if matches!(question.subject, Subject::Node(_)) {
        nodes = question.nodes();
    }
    // One pod stands for all of its workload.
    let mut workloads = HashSet::new();
    words.retain(|word| {
        let workload = word.strip_prefix("pod=").and_then(workload_by_name);
        workload.is_none_or(|name| workloads.insert(name.to_owned()))
    });
    let ports = (question.directory.services.iter()).chain(&question.directory.udp_services);
    let called = ports.filter_map(|port| port.address);
    words.extend(called.map(|at| format!("called={at}")).chain([when]));
    let (answers, nodes) = inquiry.ask_about_the_past(&nodes, Calls(words)).await?;
    let word = question.subject.lasting_word();
    let pod = word.as_deref().and_then(|word| word.strip_prefix("pod="));
    let title = period::title(&question.subject.to_string(), pod);
    let named = inquiry.name_past_peers(to, |to, directory| {
        period::View::of(&title, &answers, &nodes, to, directory)
    });
    named.await
}
