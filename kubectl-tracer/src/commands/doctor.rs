//! `kubectl tracer doctor` for several nodes: a row for each, and each next step once.

use std::{collections::BTreeMap, fmt::Write as _};

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};
use tracer_diagnosis::words::{counted, list};
use tracer_model::{
    nodes::{NoAnswer, Nodes},
    text::{printable, wrap},
};
use tracer_top::grid::table;

use super::answer::Printer;
use crate::{
    agents::Agent,
    ask::{Inquiry, requests::Text, survey::Collector},
    error::Exit,
};

/// What the summary needs of the JSON of `tracer doctor`.
#[derive(Deserialize)]
struct Report {
    main_job_can_run: bool,
    version: String,
    kernel: String,
    hooks: Vec<Hook>,
    next: Vec<Step>,
}

#[derive(Deserialize)]
struct Hook {
    name: String,
    state: String,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    why: String,
    command: Option<String>,
}

/// Each report by its node, also as the agent has sent it.
#[derive(Default)]
struct Reports(BTreeMap<String, (Report, Value)>);

impl Collector<String> for Reports {
    async fn take(&mut self, agent: &Agent, text: String) -> Result<Result<(), NoAnswer>> {
        let whole: Value = serde_json::from_str(&text).unwrap_or_default();
        let Ok(report) = Report::deserialize(&whole) else {
            return Ok(Err(NoAnswer::Malformed));
        };
        self.0.insert(agent.node.clone(), (report, whole));
        Ok(Ok(()))
    }
}

/// The exit code is 0 only if all nodes have answered and can do tracer's main job.
pub async fn run(mut inquiry: Inquiry<'_>) -> Result<()> {
    let nodes = inquiry.first_nodes().await?;
    let (mut survey, mut reports) = (inquiry.survey(), Reports::default());
    let request = Text::doctor(&inquiry.args.passed);
    (survey.ask(
        &inquiry.agents,
        &nodes,
        &request,
        inquiry.limit(),
        &mut reports,
    ))
    .await?;
    let asked = survey.nodes().await;
    let whole: BTreeMap<_, _> = reports
        .0
        .iter()
        .map(|(node, (_, whole))| (node, whole))
        .collect();
    let data = json!({"reports": whole, "nodes": asked});
    let (target, format) = (inquiry.api.target(), inquiry.args.format());
    Printer { target, format }
        .print(&data, || text(&reports, &asked))
        .await?;
    let working = reports.0.values().filter(|(of, _)| of.main_job_can_run);
    Exit::with((working.count() < nodes.len()).into())
}

fn text(Reports(reports): &Reports, nodes: &Nodes) -> String {
    let (mut rows, mut steps) = (Vec::new(), BTreeMap::<&Step, Vec<&str>>::new());
    for (node, (report, _)) in reports {
        let lacking = report.hooks.iter().filter(|of| of.state != "attached");
        let lacking: Vec<String> = lacking
            .map(|of| format!("{} {}", of.name, of.state))
            .collect();
        let (rank, state, hooks) = match (report.main_job_can_run, lacking.is_empty()) {
            (false, _) => (0, "NO", lacking.join(", ")),
            (true, false) => (2, "part", lacking.join(", ")),
            (true, true) => (3, "ok", "all".to_owned()),
        };
        rows.push((
            rank,
            [node, state, &report.version, &report.kernel, &hooks].map(cell),
        ));
        for step in &report.next {
            steps.entry(step).or_default().push(node);
        }
    }
    let reasons = nodes
        .unanswered
        .iter()
        .map(|of| (&of.node, of.reason.to_string()));
    let left_out = nodes
        .left_out
        .iter()
        .map(|node| (node, "it was not asked in time".to_owned()));
    for (node, why) in reasons.chain(left_out) {
        rows.push((
            1,
            [node, "?", "-", "-", &format!("unknown: {why}")].map(cell),
        ));
    }
    rows.sort();
    let (mut out, head) = (
        String::new(),
        ["NODE", "STATE", "TRACER", "KERNEL", "HOOKS"],
    );
    let rows = rows.into_iter().map(|(_, cells)| cells.into());
    table(&mut out, head.map(cell).into(), rows, &[0, 1, 2, 3, 4]);
    for (Step { why, command }, nodes) in steps {
        let (number, names) = (
            counted(nodes.len() as u64, "node", "nodes"),
            list(nodes.iter()),
        );
        wrap(
            &mut out,
            "\n",
            "  ",
            &format!("on {number} ({names}): {why}"),
        );
        if let Some(command) = command {
            writeln!(out, "    {}", printable(command)).expect("a String takes every text");
        }
    }
    out + "\nthe whole report of a node: kubectl tracer doctor node/NAME\n"
}

fn cell(text: &str) -> String {
    printable(text).into_owned()
}
