//! `kubectl tracer calls`: the calls of a subject, from the answers of the nodes that `why` would ask.

use anyhow::Result;
use tracer_diagnosis::calls::{text, to::To, view::View};
use tracer_model::text::printable;

use super::{answer::Printer, each};
use crate::{
    args::{Args, Format},
    ask::{Inquiry, judge::judge},
    error::{Usage, refuse},
    output::print,
};

/// Finds the mistakes that need no cluster.
pub fn check(args: &Args) -> Result<()> {
    match args.passed_except(&["--each", "--for", "--from", "--to"]) {
        Some(flag @ ("--since" | "--at")) => {
            refuse!("calls shows only the last minute. For earlier failures, use why {flag}")
        }
        Some(flag) => refuse!("{flag} is no flag of calls"),
        None => each::follow_time(args).and(to(args)).map(drop),
    }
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
