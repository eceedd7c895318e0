//! `--from` of `why`, `calls` and `top`: answers from recordings. They need no kubeconfig.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read},
};

use anyhow::{Context as _, Result, bail};
use tokio::task::spawn_blocking;
use tracer_diagnosis::{
    Answers,
    query::saved::{self, Evidence},
    render::text,
};
use tracer_top::{
    answer::{fitted, styled},
    overview::{Overview, saved::read_about},
};

use super::{calls, each, top};
use crate::{
    args::{Args, Format},
    error::{Exit, refuse},
    output::{formats, print},
    question::recorded,
    subject::names,
};

pub async fn run(args: &Args) -> Result<()> {
    let allowed: &[&str] = match &*args.command {
        "why" if args.duration("--trace").is_some_and(|time| time.is_zero()) => {
            &["--fail-on", "--from", "--to", "--trace"]
        }
        "why" => &["--fail-on", "--from", "--to"],
        "calls" => &["--each", "--from", "--to"],
        "top" => &["--from", "--color", "--once", "--sort"],
        _ => refuse!("--from is for why, calls and top"),
    };
    if let Some(flag) = args.passed_except(allowed) {
        refuse!("{flag} cannot be combined with --from, which shows one recorded moment");
    }
    // In another thread, so that Ctrl-C ends a read that blocks.
    let copy = args.clone();
    match &*args.command {
        "why" => {
            let (text, stops) = spawn_blocking(move || why(&copy)).await??;
            print(text).await?;
            Exit::at_gate(stops)
        }
        "calls" => print(spawn_blocking(move || calls(&copy)).await??).await,
        _ => top::recording(args, spawn_blocking(move || overview(&copy)).await??).await,
    }
}

fn open(path: &str) -> io::Result<Box<dyn Read>> {
    match path {
        "-" if io::stdin().is_terminal() => Err(io::Error::other("standard input is a terminal")),
        "-" => Ok(Box::new(io::stdin())),
        _ => Ok(Box::new(File::open(path)?)),
    }
}

fn load(args: &Args) -> Result<Answers> {
    let paths = args.values("--from").into_iter();
    Ok(
        match saved::read(paths.map(|path| (path.to_owned(), open(path))), None)? {
            Evidence::Node(recording) => saved::of_node(*recording),
            Evidence::Nodes(answers) => answers,
            Evidence::Past(_) => {
                bail!("the file has a timeline, which only `tracer why --from` shows")
            }
        },
    )
}

fn read(args: &Args) -> Result<Answers> {
    let mut answers = load(args)?;
    recorded::ask(args, &mut answers)?;
    Ok(answers)
}

fn calls(args: &Args) -> Result<String> {
    if args.is_on("--each") {
        return each::past(args, &read(args)?, calls::to(args)?.as_ref());
    }
    let (view, format) = (read(args)?.calls(calls::to(args)?.as_ref())?, args.format());
    Ok(match format {
        Format::Json => formats::json(&view)?,
        Format::Yaml => formats::yaml(&view)?,
        Format::Text | Format::Wide => fitted(|| calls::table(&view, format)),
        Format::Markdown => formats::fenced(&calls::table(&view, format)),
    })
}

/// The text, and whether it does not pass `--fail-on`.
fn why(args: &Args) -> Result<(String, bool)> {
    let (mut answers, mut complaint) = (load(args)?, args.complaint.clone());
    // The name of a pod or a node may have dots.
    if let Err(error) = recorded::ask(args, &mut answers) {
        let args = args.about_peer(names::as_peer(args).ok_or(error)?)?;
        recorded::ask(&args, &mut answers)?;
        complaint = args.complaint;
    }
    let verdict = complaint.verdict(&answers)?;
    let wide = || text::wide(&verdict) + &text::manual(&verdict);
    let shown = match args.format() {
        Format::Json => formats::json(&verdict)?,
        Format::Yaml => formats::yaml(&verdict)?,
        Format::Text => styled(|| text::text(&verdict) + &text::manual(&verdict)),
        Format::Wide => styled(wide),
        Format::Markdown => formats::fenced(&wide()),
    };
    let stops = args.fail_on().is_some_and(|gate| gate.stops(&verdict));
    Ok((shown, stops))
}

fn overview(args: &Args) -> Result<Box<Overview>> {
    let paths = args.values("--from");
    let (&[path], Format::Text) = (&paths[..], args.format()) else {
        refuse!("top shows one recording, as text. For several files, JSON or YAML, use why");
    };
    let file = open(path).with_context(|| format!("cannot read {path}"))?;
    read_about(file, |answers| recorded::ask(args, answers))
        .map(Box::new)
        .with_context(|| format!("cannot show {path}"))
}
