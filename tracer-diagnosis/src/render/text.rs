//! A verdict for people: the state, a summary if there are many findings, then one block for each finding.

use std::fmt::Write as _;

use serde_json::{Map, Value};
use tracer_model::text::{printable, wrap};

use super::{complaint, past, summary};
use crate::causes::command::{Action, Command, Shell};
use crate::causes::explanation::{Certainty, UNKNOWN};
use crate::causes::path::{State, Step};
use crate::evidence::hop::Hop;
use crate::locate::client::Client;
use crate::verdict::finding::{Finding, Only, Weight};
use crate::verdict::{Health, Verdict, proof::Peer, route::RouteReport};
use crate::words::{counted, list};

/// So many findings get a whole block.
const IN_FULL: usize = 5;
/// So many get at least their headline, who is hit, and a command.
const SHOWN: usize = 20;
/// So many of those may be findings that show no outage.
const NOTED: usize = 3;

/// A longer block leaves out its details, unless the text is wide.
const BLOCK_LINES: usize = 12;
/// A longer `fine` leaves out peers without failures, likewise.
const FINE_LINES: usize = 8;

/// A block that is still longer leaves out more.
const LONG_BLOCK: usize = 14;
/// A `fine` that is still longer has one line for each finding, and only its main peer.
const LONG_FINE: usize = 10;

/// How much a text has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Length {
    Brief,
    Usual,
    Wide,
}

/// The usual text. Its last line says how much [`wide`] adds.
pub fn text(verdict: &Verdict) -> String {
    let all = wide(verdict);
    let shortened = |length| {
        let mut short = write(verdict, length);
        // That line must save more than it takes.
        match lines(&all).saturating_sub(lines(&short)) {
            more @ 2.. => wrap(
                &mut short,
                "",
                "",
                &format!("--output wide shows {more} more lines"),
            ),
            _ => short.clone_from(&all),
        }
        short
    };
    let usual = shortened(Length::Usual);
    if verdict.has_no_fault() && verdict.complaint.is_none() && lines(&usual) > LONG_FINE {
        shortened(Length::Brief)
    } else {
        usual
    }
}

/// The text with all details.
pub fn wide(verdict: &Verdict) -> String {
    write(verdict, Length::Wide)
}

/// The whole block of one finding, with one line for each item. It is for a view that wraps the lines itself.
pub fn unwrapped(verdict: &Verdict, finding: &Finding) -> String {
    let limits = Limits {
        wrap: |out, first, _, text| out.extend([first, &printable(text), "\n"]),
        ..Limits::NONE
    };
    block(verdict, finding, true, &limits)
}

fn lines(text: &str) -> usize {
    text.lines().filter(|line| !line.is_empty()).count()
}

/// The subject and its state, and the notes on that.
fn first_line(verdict: &Verdict) -> (String, String) {
    let (findings, is_fine) = (&verdict.findings, verdict.health == Health::Fine);
    let mut unwatched = verdict
        .unwatched
        .as_ref()
        .map(|what| format!("could not watch {what}"));
    let is_explained = verdict.health == Health::Unknown && verdict.complaint.is_none();
    let unknown = is_explained.then(|| {
        let reason = unwatched.take();
        let unseen = if verdict.watched.has_only_local_calls {
            "only probes or calls inside a pod were seen"
        } else {
            "nothing was seen"
        };
        format!("unknown; {}", reason.as_deref().unwrap_or(unseen))
    });
    let state = unknown.as_deref().unwrap_or(match verdict.health {
        Health::Unknown => "unknown",
        Health::Fine => "fine",
        Health::FailsElsewhere
            if verdict.is_blameless
                && findings.iter().all(|finding| finding.cause == UNKNOWN.name) =>
        {
            "fails; no cause seen here"
        }
        Health::FailsElsewhere => "fails",
        Health::Warning => "warning",
        Health::Sick => "sick",
    });
    let subject = match (&verdict.subject, &verdict.pod) {
        (Some(subject), _) if verdict.node.is_empty() => subject.clone(),
        (_, Some(pod)) => format!("pod {pod} on node {}", verdict.node),
        (_, None) => format!("node {}", verdict.node),
    };
    let serious = || {
        findings
            .iter()
            .filter(|finding| finding.weight > Weight::Noted)
    };
    let running = || serious().filter(|finding| !finding.is_over);
    let over = if running().next().is_none() {
        serious().next().map(|_| "over")
    } else {
        let worst = if verdict.health == Health::Sick {
            Weight::Node
        } else {
            Weight::Elsewhere
        };
        let is_worst = |finding: &Finding| finding.weight == worst;
        let has_recovered = serious().any(is_worst) && !running().any(is_worst);
        has_recovered.then_some("over; other findings are not")
    };
    let notes = [
        over.map(str::to_owned),
        verdict
            .gaps
            .as_ref()
            .map(|gaps| format!("incomplete: {gaps}")),
        unwatched,
        verdict
            .unread
            .as_ref()
            .map(|protocols| format!("answers not read: {protocols}")),
    ];
    let line = match &verdict.complaint {
        None => format!("{subject}: {state}"),
        Some(matched) => {
            let to = (matched.asked.to.as_ref()).filter(|_| matched.is.is_some());
            let state = (!is_fine).then(|| format!("{state}; "));
            format!(
                "{}: {}{}",
                to.map_or(subject.clone(), |to| format!(
                    "calls to {to} from {subject}"
                )),
                state.unwrap_or_default(),
                complaint::result(matched)
            )
        }
    };
    let notes = notes.into_iter().flatten().map(|note| format!("({note})"));
    (line, notes.collect::<Vec<_>>().join(" "))
}

fn write(verdict: &Verdict, length: Length) -> String {
    let (mut out, (first, notes)) = (String::new(), first_line(verdict));
    if let Some(matched) = &verdict.complaint {
        // Never broken, so that the first line has the count.
        out.extend([&printable(&first), "\n"]);
        if !notes.is_empty() {
            wrap(&mut out, "  ", "  ", &notes);
        }
        out += &complaint::text(verdict, matched, length == Length::Wide);
        let has_notes = !verdict.all_clear.is_empty()
            || verdict
                .findings
                .first()
                .is_some_and(|of| of.harmless.is_some());
        out.extend(has_notes.then_some('\n'));
    } else {
        wrap(&mut out, "", "  ", format!("{first} {notes}").trim_end());
    }
    let max_lines = FINE_LINES.saturating_sub(lines(&out));
    out += &match length {
        Length::Wide => all_clear(verdict, usize::MAX, false),
        Length::Usual => all_clear(verdict, max_lines, false),
        Length::Brief => all_clear(verdict, 0, true),
    };
    if let Some(log) = verdict.proof.as_ref().and_then(|of| of.log.as_ref()) {
        writeln!(out, "  check   {log}").expect("a String takes every text");
    }
    out += &summary::text(verdict, severity);
    let mut minor = 0;
    let is_shown = |finding: &&Finding| {
        minor += usize::from(finding.weight == Weight::Noted);
        finding.weight != Weight::Noted || minor <= NOTED || length == Length::Wide
    };
    let shown: Vec<&Finding> = verdict
        .findings
        .iter()
        .filter(is_shown)
        .take(SHOWN)
        .collect();
    // A user who asks about few pods, or with an error, wants to know all about their failures.
    let is_close =
        verdict.has_no_fault() && (verdict.proof.is_some() || verdict.complaint.is_some());
    for (place, finding) in shown.iter().enumerate() {
        let in_full = place < IN_FULL && finding.weight > Weight::Noted
            || place == 0
                && (is_close
                    || finding.certainty == Certainty::Observed
                        && !finding.is_over
                        && !verdict.doubts.is_empty());
        let with = |limits| block(verdict, finding, in_full, limits);
        let within = |limits, most| Some(with(limits)).filter(|block| lines(block) <= most);
        out += &match length {
            Length::Wide => with(&Limits::NONE),
            _ if finding.weight == Weight::Noted && !in_full => one_line(finding, wrap),
            Length::Brief if in_full => with(&Limits::SHORTEST),
            Length::Brief => one_line(finding, wrap),
            Length::Usual => within(&Limits::NONE, BLOCK_LINES)
                .or_else(|| within(&Limits::SHORT, LONG_BLOCK))
                .unwrap_or_else(|| with(&Limits::SHORTEST)),
        };
    }
    let more = verdict.findings.len() - shown.len() + verdict.findings_omitted;
    if more > 0 {
        let json = if verdict.findings_omitted == 0 {
            ", or use --output json"
        } else {
            ""
        };
        let more = counted(more as u64, "more finding is", "more findings are");
        wrap(
            &mut out,
            "\n",
            "",
            &format!("{more} not shown: ask for a pod{json}"),
        );
    }
    if let Some(nodes) = verdict
        .nodes
        .as_ref()
        .filter(|of| of.asked.len() > 1 && length != Length::Brief)
    {
        let asked = counted(nodes.asked.len() as u64, "node", "nodes");
        let names = list(nodes.asked.iter());
        wrap(&mut out, "\n", "  ", &format!("asked {asked}: {names}"));
    }
    if !verdict.blind_spots.is_empty() {
        out.push_str("\ncannot know:\n");
        for unknown in &verdict.blind_spots {
            wrap(&mut out, "  ", "    ", unknown);
        }
    }
    out
}

/// The last lines: the command that explains the worst finding's cause, and the one for the calls unless all causes are known.
pub fn manual(verdict: &Verdict) -> String {
    let has_no_fault = verdict.has_no_fault();
    let worst = (verdict.findings.first()).filter(|of| {
        (!has_no_fault
            || of.weight == Weight::Noted && of.cause != UNKNOWN.name && !verdict.doubts.is_empty())
            && (verdict.complaint.is_none() || of.weight > Weight::Noted)
    });
    let kubectl = if verdict.nodes.is_some() {
        "kubectl "
    } else {
        ""
    };
    let more = worst.map(|of| format!("more: {kubectl}tracer explain {}\n", of.cause));
    let lacks_cause = has_no_fault
        || verdict.complaint.is_some()
        || verdict.findings.iter().any(|of| of.cause == UNKNOWN.name)
        || verdict.calls.iter().any(|row| row.unexplained > 0);
    let calls = lacks_cause.then(|| format!("calls: {}\n", verdict.calls_command));
    let error = if !verdict.doubts.is_empty() && verdict.complaint.is_none() {
        "tip: if the program reports an error, ask again with --error 'ITS TEXT'\n"
    } else {
        ""
    };
    format!(
        "\n{}{error}{}",
        more.unwrap_or_default(),
        calls.unwrap_or_default()
    )
}

/// The evidence for `fine`. Above `max_lines`, it leaves out peers without failures, except the main server and client. If it is
/// brief, it keeps only one of those, and none beside a finding.
fn all_clear(verdict: &Verdict, max_lines: usize, is_brief: bool) -> String {
    let peers = verdict.proof.as_ref().map_or(&[][..], |of| &of.peers);
    let is_main = |peer: &Peer| {
        let mut same_side = peers.iter().filter(|of| is_brief || of.side == peer.side);
        peer.kind != "own_node"
            && (!is_brief || verdict.findings.is_empty())
            && same_side
                .next()
                .is_some_and(|first| first.text == peer.text)
    };
    // The doubts have the calls that matter.
    let has_doubts = !verdict.doubts.is_empty();
    let mut optional = peers
        .iter()
        .rev()
        .filter(|of| is_brief && has_doubts || !of.has_failures && !is_main(of));
    let mut shown = Vec::from_iter(&verdict.all_clear);
    loop {
        let mut out = String::new();
        for line in &shown {
            wrap(&mut out, "  ", "    ", line);
        }
        match optional.next().filter(|_| lines(&out) > max_lines) {
            Some(peer) => shown.retain(|line| **line != peer.text),
            None => return out,
        }
    }
}

/// How many lines of each kind a block has.
struct Limits {
    /// False if a backend is not named after its workload, which has the same counts.
    has_all_groups: bool,
    /// False if a trace's list of devices is left out.
    has_devices: bool,
    /// Of `hit`, and half as many of `trace`.
    hits: usize,
    effects: usize,
    /// Of `changed`, and of `lookup`.
    changes: usize,
    checks: usize,
    /// In place of `checks` if something is unclear, because the checks must show it.
    checks_if_unclear: usize,
    /// Appends an item, as [`wrap`] does.
    wrap: fn(&mut String, &str, &str, &str),
}

impl Limits {
    const NONE: Self = Self {
        has_all_groups: true,
        has_devices: true,
        hits: usize::MAX,
        effects: IN_FULL,
        changes: usize::MAX,
        checks: usize::MAX,
        checks_if_unclear: usize::MAX,
        wrap,
    };
    const SHORT: Self = Self {
        has_all_groups: false,
        has_devices: true,
        hits: usize::MAX,
        effects: 2,
        changes: 1,
        checks: 1,
        checks_if_unclear: 2,
        wrap,
    };
    const SHORTEST: Self = Self {
        has_devices: false,
        hits: 2,
        effects: 1,
        checks_if_unclear: 1,
        ..Self::SHORT
    };
}

fn severity(finding: &Finding) -> &'static str {
    match finding.weight {
        Weight::Node => "critical",
        Weight::Elsewhere | Weight::Warning => "warning",
        Weight::Noted | Weight::Harmless => "info",
    }
}

/// A finding that needs no action.
fn one_line(finding: &Finding, wrap: fn(&mut String, &str, &str, &str)) -> String {
    let times = finding
        .harmless
        .map(|failed| format!(", {}", counted(failed, "time", "times")));
    let line = format!(
        "{}[{}]: {}{}{}",
        severity(finding),
        finding.cause,
        finding.headline,
        times
            .or(finding.is_over.then(|| " (over)".to_owned()))
            .unwrap_or_default(),
        (finding.expected.as_ref()).map_or_default(|place| format!(" (expected by {place})")),
    );
    let mut text = String::new();
    wrap(&mut text, "  ", "    ", &line);
    text
}

fn block(verdict: &Verdict, finding: &Finding, in_full: bool, limits: &Limits) -> String {
    let mut text = String::new();
    let (out, wrap) = (&mut text, limits.wrap);
    let severity = severity(finding);
    if finding.harmless.is_some() {
        return one_line(finding, wrap);
    }
    let over = if finding.is_over { " (over)" } else { "" };
    out.push('\n');
    wrap(
        out,
        "",
        "    ",
        &format!("{severity}[{}]: {}{over}", finding.cause, finding.headline),
    );
    let mut line =
        |label: &str, text: &str| wrap(out, &format!("  {label:<8}"), &" ".repeat(10), text);
    line("why", &finding.why);
    for (place, text) in finding
        .trace
        .iter()
        .flat_map(|of| &of.lines)
        .take(limits.hits / 2)
        .filter(|text| limits.has_devices || !text.starts_with(super::trace::WAY))
        .enumerate()
    {
        line(if place == 0 { "trace" } else { "" }, text);
    }
    // The answer to a complaint has these above.
    let is_shown = |of: &&_| {
        verdict
            .complaint
            .iter()
            .all(|matched| !matched.lookups.contains(of))
    };
    for lookup in finding.lookups.iter().take(limits.changes).filter(is_shown) {
        line("lookup", &lookup.text);
    }
    for state in &finding.state {
        line("state", &state.text);
    }
    for rival in &finding.rivals {
        line("or", &format!("{} [{}]", rival.headline, rival.cause));
    }
    finding.chain.iter().for_each(|chain| line("chain", chain));
    for (place, hit) in finding.hit.iter().take(limits.hits).enumerate() {
        line(if place == 0 { "hit" } else { "" }, hit);
    }
    // The doubts have already said that the past is missing.
    let is_new = |text: &&String| *text != past::UNKNOWN || verdict.doubts.is_empty();
    if let Some(text) = finding.before.as_ref().filter(is_new) {
        line("before", text);
    }
    if let Some(callers) = crate::render::callers(finding) {
        line("caller", &callers);
    }
    let has_owner = finding.only.iter().any(|of| of.by == "backend_owner");
    let is_shown = |of: &&Only| limits.has_all_groups || !has_owner || of.by != "backend";
    for only in finding.only.iter().filter(is_shown) {
        line("only", &only.text);
    }
    finding
        .effects
        .iter()
        .take(limits.effects)
        .for_each(|effect| line("effect", &effect.line()));
    if let Some(more @ 1..) = finding.effects.len().checked_sub(limits.effects) {
        line("effect", &format!("{more} more: --output json has them"));
    }
    for changed in finding
        .changed
        .iter()
        .take(if in_full { limits.changes } else { 1 })
    {
        line("changed", &changed.text);
    }
    if in_full {
        line("path", &path(finding));
        if let Some(place) = crate::render::place(finding) {
            line("fails", &place);
        }
        finding
            .context
            .iter()
            .for_each(|context| line("also", context));
        if finding.cause == UNKNOWN.name && !finding.works.is_empty() {
            line("works", &finding.works.join("; "));
        }
        if !finding.when.is_empty() {
            line(
                "when",
                &format!(
                    "{}; counts cover the last {:.0} s",
                    finding.when, verdict.window_seconds
                ),
            );
        }
        if let Some(unknown) = &finding.unknown {
            line("unclear", unknown);
        }
        finding
            .unchecked
            .iter()
            .for_each(|unchecked| line("unseen", unchecked));
    }
    let commands = match finding.weight {
        Weight::Harmless => 0,
        _ if in_full => usize::MAX,
        _ => 1,
    };
    let is_clear = finding.certainty == Certainty::Observed && finding.unknown.is_none();
    let mut checks = 0..if is_clear {
        limits.checks
    } else {
        limits.checks_if_unclear
    };
    // The single failures add nothing to an observed cause.
    let adds = |of: &&Command| finding.certainty != Certainty::Observed || !of.lists_events();
    let shown = finding.commands.iter().filter(adds).take(commands);
    for command in shown.filter(|of| of.action == Action::Change || checks.next().is_some()) {
        let node = finding.cause_node.as_ref();
        command_lines(out, command, node.filter(|node| **node != verdict.node));
    }
    text
}

/// `shop/web ok > node1 BROKEN`. A hop without a known name shows its role.
fn path(finding: &Finding) -> String {
    let (mut steps, client, route) = (finding.path.clone(), finding.client, finding.route.as_ref());
    let has_two_nodes = steps.iter().any(|step| step.hop == Hop::ServerNode);
    if route.is_some_and(RouteReport::enters_elsewhere) {
        steps.sort_by_key(|step| match step.hop {
            Hop::Service => (Hop::Network, true),
            hop => (hop, false),
        });
    }
    let step = |step: &Step| {
        let is_only_node =
            step.hop == Hop::ClientNode && (!has_two_nodes || client == Client::Outside);
        let state = match step.state {
            State::NoDrop => "no drop",
            State::Suspect => "SUSPECT",
            State::Passed => "ok",
            State::Broken => "BROKEN",
            State::Unknown => "?",
        };
        let role = match step.hop {
            _ if is_only_node => "node",
            Hop::ClientPod if client == Client::Unknown => "client",
            hop => hop.label(),
        };
        let name = route.and_then(|route| route.name(step.hop));
        format!("{} {state}", name.as_deref().unwrap_or(role))
    };
    // The calls did not get further than the broken hop.
    let known = steps.iter().rposition(|step| step.state != State::Unknown);
    let steps = match known {
        Some(last) if steps[last].state == State::Broken => &steps[..=last],
        _ => &steps,
    };
    let outside = (client == Client::Outside).then(|| "outside caller".to_owned());
    outside
        .into_iter()
        .chain(steps.iter().map(step))
        .collect::<Vec<_>>()
        .join(" > ")
}

/// A command, its undo and its note. `other_node`: the node of the cause, unless the verdict is about that node.
fn command_lines(out: &mut String, command: &Command, other_node: Option<&String>) {
    let label = match command.action {
        Action::Check => "check",
        Action::Change => "change",
    };
    let undo = command.undo.as_ref().map(|undo| ("undo", undo));
    for (label, line) in [(label, &command.line)].into_iter().chain(undo) {
        // Never broken: it is to be copied.
        writeln!(out, "  {label:<8}{}", printable(&line.to_string()))
            .expect("a String takes every text");
    }
    let place = match command.shell {
        Shell::Workstation => None,
        Shell::Host => Some("run it on the host of the nodes".to_owned()),
        Shell::Node => other_node.map(|node| format!("run it on node {node}")),
    };
    for note in place.iter().chain(&command.note) {
        wrap(out, "  note    ", &" ".repeat(10), note);
    }
}

/// `entries=920 limit=1024`.
pub fn figures(figures: &Map<String, Value>) -> String {
    let figure = |(name, value): (&String, &Value)| match value {
        Value::String(text) => format!("{name}={text}"),
        Value::Number(number) if number.is_f64() => {
            let rounded = (number.as_f64().unwrap_or_default() * 1e4).round() / 1e4;
            format!("{name}={rounded:?}")
        }
        other => format!("{name}={other}"),
    };
    figures.iter().map(figure).collect::<Vec<_>>().join(" ")
}
