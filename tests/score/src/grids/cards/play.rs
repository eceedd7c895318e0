//! Plays one cell: builds its network, injects the fault, asks tracer once, and saves the evidence.

use std::{
    mem, thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use cluster::{
    evidence::Evidence,
    grade::{Outcome, label},
};

use super::{
    api::NAMESPACE,
    cell::{Cell, End, Fault},
    counters::{self, Counters},
    grade,
    lab::Lab,
    truth::{Counts, Truth},
    wire,
};

/// This many calls must work before the fault.
const GOOD_CALLS: usize = 8;
/// An agent counts a lookup at most 5 s after its start, and then needs a moment to publish that.
const COUNTED_WITHIN: Duration = Duration::from_secs(15);

pub fn play(lab: &mut Lab, cell: Cell, after: Duration, evidence: &Evidence) -> Result<Outcome> {
    let devices = lab.run(cell, "add_link; add_network; add_pod; describe")?;
    evidence.save("devices", Ok(devices.join("\n")))?;
    lab.show(cell)?;
    lab.node(End::Client).run(Some(cell), "await_path")?;
    let mut server = lab.node(End::Server).start(Some(cell), "serve")?;
    server.output.lines(1)?;
    lab.run(cell, "start_agent")?;
    let before = Counters::read(lab, cell)?;
    let mut client = lab.node(End::Client).start(Some(cell), "call")?;
    ensure!(
        !client.output.lines(GOOD_CALLS)?.contains("failed"),
        "calls fail before the fault"
    );

    match (cell.fault, cell.faulty_node()) {
        (Fault::Wire, _) => wire::cut(cell.sender())?,
        (_, Some(end)) => drop(lab.node(end).run(Some(cell), "inject")?),
        (fault, None) => server.input.send(label(&fault) + "\n")?,
    }
    // The age of the fault is a parameter of the measurement.
    thread::sleep(after);
    let verdict = ask(lab, cell, evidence)?;

    let calls = evidence.save("log", Ok(client.finish()?))?;
    let [ok, slow, failed] = ["ok", "slow", "failed"].map(|result| count(&calls, result));
    lab.run(cell, "raise_neighbour_limits")?;
    let nodes = Counters::read(lab, cell)?.since(&before, cell);
    let hits = match (cell.fault, cell.faulty_node()) {
        (Fault::Wire, _) => counters::packets(&wire::rule()?)?,
        (Fault::FullTable, Some(end)) => nodes[end as usize].table_fulls,
        (_, Some(end)) => counters::packets(&lab.node(end).run(Some(cell), "list_rule")?)?,
        (_, None) => count(&server.finish()?, "ignored"),
    };
    let (mut truth, ended) = (
        Truth {
            cell,
            ok,
            slow,
            failed,
            hits,
            nodes,
        },
        Instant::now(),
    );
    while !truth.wrong_counts().is_empty() && ended.elapsed() < COUNTED_WITHIN {
        thread::sleep(Duration::from_secs(1));
        let later = Counters::read(lab, cell)?.since(&before, cell);
        for (counts, later) in truth.nodes.iter_mut().zip(later) {
            // The server has ended, so its tap device really drops packets now.
            *counts = Counts {
                drops: mem::take(&mut counts.drops),
                ..later
            };
        }
    }
    evidence.save("truth", Ok(serde_json::to_string_pretty(&truth)?))?;
    grade::outcome(&verdict, &truth)
}

fn ask(lab: &Lab, cell: Cell, evidence: &Evidence) -> Result<String> {
    let (subject, trace) = match cell.fault {
        Fault::Healthy => ("--all-namespaces".to_owned(), "--trace=0"),
        // An emulated agent may need the default time just to load the programs of a trace.
        _ => (
            format!("{NAMESPACE}/{}", cell.pod(End::Client)),
            "--trace=30s",
        ),
    };
    let verdict = evidence.save(
        "json",
        Ok(lab.ask(&["why", &subject, trace, "--output=json"])?),
    )?;
    evidence.save("recording", Ok(lab.ask(&["record", &subject])?))?;
    evidence.save("txt", evidence.judge(&lab.tracer, "text"))?;
    Ok(verdict)
}

fn count(log: &str, word: &str) -> u64 {
    log.lines().filter(|line| *line == word).count() as u64
}
