//! Draws the first lines: the subject, whether it is healthy, what the figures lack, and the keys of the lists.

use ratatui::layout::Rect;
use ratatui::style::Modifier;
use ratatui::text::{Line, Span};
use tracer_diagnosis::{
    Health, Verdict,
    words::{clock, count, counted, share, span},
};
use tracer_model::text::printable;
use tracer_model::time::Time;

use super::{list::headline, node};
use crate::live::state::{Origin, Page, Top};
use crate::overview::{Entry, List, Overview, Share, State, lists::NEARLY_FULL};
use crate::screen::theme::{Theme, Tone};
use crate::screen::widgets::{shorten, shorten_end, wrap};

/// On a screen with fewer lines, the head shows only what is most important.
const LOW: u16 = 16;
/// Figures of at least so many seconds show their age.
const AGED: u64 = 5;
/// The most characters of a context. Longer names, such as those of EKS, lose their middle.
const CONTEXT: usize = 24;

/// Returns the lines of the head. They leave at least a third of the screen for the rest. The verdict and the problems
/// of tracer itself are always shown above a list; of the others, the least important are left out first.
pub(super) fn lines<'a>(state: &Top, theme: Theme, area: Rect) -> Vec<Line<'a>> {
    let width = usize::from(area.width);
    let Some(overview) = state.overview() else {
        let why = state.silent.as_ref().map(|(why, _)| why);
        let what = why.or(state.progress.as_ref());
        let what = what.map_or("asking for the first figures", String::as_str);
        let lines = wrap(&format!("tracer top: {}", printable(what)), width - 2);
        return lines
            .iter()
            .map(|line| Line::raw(format!(" {line}")))
            .collect();
    };
    let mut lines = vec![title(state, overview, theme)];
    if let Some((why, _)) = &state.silent {
        // The reason is current, though the figures are old.
        let why = format!(" {}", printable(why));
        lines.push(Line::styled(why, theme.fresh().style(Tone::Warn)));
    }
    if state.page != Page::List {
        return lines;
    }
    let most = match area.height {
        ..LOW => 1,
        LOW..30 => 3,
        _ => 6,
    };
    lines.extend(verdict(state, overview, theme, width, most));
    let tabs = (area.height >= LOW && overview.metrics.is_none()).then(|| tabs(state, theme));
    let below = 1 + usize::from(area.height / 3).max(3) + tabs.iter().len();
    let free = usize::from(area.height).saturating_sub(below + lines.len());
    let mut trouble = overview.notes.clone();
    if let Some(figures) = state.node() {
        trouble.extend(node::trouble(state, &figures.snapshot));
    }
    let trouble = fitted(trouble, free, theme);
    if let Some(figures) = state.node().filter(|_| state.list != List::Findings) {
        let most = free.saturating_sub(trouble.len());
        lines.extend(node::lines(figures, theme, width, most));
    }
    lines.extend(trouble);
    lines.extend(tabs);
    lines
}

/// Shortens the list of problems to `most` lines. The last line then shows how many are left out.
fn fitted<'a>(mut trouble: Vec<String>, most: usize, theme: Theme) -> Vec<Line<'a>> {
    if trouble.len() > most {
        let kept = most.saturating_sub(1);
        let more = format!("{} more on a taller screen", trouble.len() - kept);
        trouble.truncate(kept);
        trouble.push(more);
    }
    let line = |text: String| {
        Line::styled(
            format!(" {} {}", theme.sign("▲", "!"), printable(&text)),
            theme.style(Tone::Warn),
        )
    };
    trouble.into_iter().map(line).collect()
}

fn tabs<'a>(state: &Top, theme: Theme) -> Line<'a> {
    let tab = |list: List| {
        // Without the colon, the key would look like a count.
        let text = format!(" {}:{}s ", list as usize + 1, list.singular());
        let style = if list == state.list {
            theme.fresh().badge(Tone::Title)
        } else {
            theme.style(Tone::Plain)
        };
        [Span::raw(" "), Span::styled(text, style)]
    };
    List::ALL.into_iter().flat_map(tab).collect()
}

fn title<'a>(state: &Top, overview: &Overview, theme: Theme) -> Line<'a> {
    let badge = match (&state.silent, state.controls.frozen) {
        (Some((_, since)), _) => {
            let text = format!(" NO ANSWER {} ", span(since.as_secs_f64()));
            Span::styled(text, theme.fresh().badge(Tone::Bad))
        }
        (None, true) => Span::styled(" FROZEN ", theme.badge(Tone::Warn)),
        _ if state.origin == Origin::Recording => {
            Span::styled(" RECORDING ", theme.badge(Tone::Title))
        }
        _ if overview.is_loading => Span::styled(" LOADING ", theme.badge(Tone::Warn)),
        _ if state.age.as_secs() >= AGED => {
            let text = format!("live, {} old", span(state.age.as_secs_f64()));
            Span::styled(text, theme.style(Tone::Good))
        }
        _ => Span::styled("live", theme.style(Tone::Good)),
    };
    let now = overview.time;
    // The time of a recording needs its date.
    let day = if state.origin == Origin::Recording {
        Time::default()
    } else {
        now
    };
    // The context comes first, because a narrow screen cuts the line off.
    let context = state.context.iter();
    let context = context.map(|name| format!("context: {}", shorten(name, CONTEXT, theme)));
    let mut details: Vec<String> = context.chain([clock(now, day)]).collect();
    if let Some(figures) = state.node() {
        let since = figures.snapshot.since;
        details.extend(now.duration_since(*since).ok().map(|age| {
            let (since, age) = (clock(since, now), span(age.as_secs_f64()));
            format!("since {since} ({age})")
        }));
    } else {
        let nodes = overview.list(List::Nodes);
        let answering = nodes.iter().filter(|of| of.silence.is_none()).count();
        let all = counted(nodes.len() as u64, "node", "nodes");
        details.push(if answering == nodes.len() {
            all
        } else {
            format!("{} of {all}", count(answering as u64))
        });
    }
    details.extend((state.origin == Origin::InProcess).then(|| "tracing in-process".to_owned()));
    let scope = if state.is_of_one_node() {
        "  this node only"
    } else {
        ""
    };
    Line::from(vec![
        Span::styled(" tracer top ", theme.style(Tone::Title)),
        Span::styled(
            printable(&overview.subject).into_owned(),
            theme.style(Tone::Plain).add_modifier(Modifier::BOLD),
        ),
        Span::raw("  "),
        badge,
        Span::styled(scope, theme.style(Tone::Plain)),
        Span::styled(
            format!("  {}", printable(&details.join("  "))),
            theme.style(Tone::Faint),
        ),
    ])
}

/// The state of the subject and what fails, in at most `most` lines.
fn verdict<'a>(
    state: &Top,
    overview: &Overview,
    theme: Theme,
    width: usize,
    most: usize,
) -> Vec<Line<'a>> {
    let mut nodes = overview.list(List::Nodes).iter();
    let (word, tone) = match &overview.verdict {
        Some(verdict) => health(verdict),
        None if nodes.any(|of| of.state != State::Healthy) => ("ODD", Tone::Bad),
        // Nodes that are alike may all fail.
        None => ("ALIKE", Tone::Title),
    };
    // The figures are old, so the current state is unknown.
    let word = format!(" {}{word} ", if theme.old { "WAS " } else { "" });
    let width = width.saturating_sub(word.len() + 3);
    let mut lines = match (&overview.verdict, overview.list(List::Findings)) {
        (None, _) => {
            let summary = overview.metrics.as_ref().map(|of| of.summary.as_str());
            wrap(&printable(summary.unwrap_or_default()), width)
        }
        (Some(verdict), _) if state.node().is_none() || state.list == List::Findings => {
            wrap(&summary(overview, verdict.window_seconds), width)
        }
        (Some(verdict), all) if verdict.has_no_fault() || all.is_empty() => {
            let all_clear = verdict.all_clear.first();
            wrap(&printable(all_clear.map_or("", String::as_str)), width)
        }
        (_, [only]) => wrap(&with_evidence(overview, only), width),
        (_, all) => headlines(overview, all, most),
    };
    if lines.len() > most {
        let rest = lines.split_off(most - 1).join(" ");
        lines.push(rest);
    }
    let line = |(place, text): (usize, String)| {
        let lead = match place {
            0 => Span::styled(word.clone(), theme.badge(tone)),
            _ => Span::raw(" ".repeat(word.len())),
        };
        let text = format!(" {}", shorten_end(&text, width, theme));
        Line::from(vec![
            Span::raw(" "),
            lead,
            Span::styled(text, theme.style(Tone::Plain)),
        ])
    };
    lines.into_iter().enumerate().map(line).collect()
}

fn health(verdict: &Verdict) -> (&'static str, Tone) {
    match verdict.health {
        Health::Unknown if !verdict.watched.is_complete() => ("BLIND", Tone::Warn),
        Health::Unknown => ("IDLE", Tone::Warn),
        Health::Fine => ("FINE", Tone::Good),
        Health::FailsElsewhere => ("FAILS", Tone::Warn),
        Health::Warning => ("WARN", Tone::Warn),
        Health::Sick => ("SICK", Tone::Bad),
    }
}

/// A single finding has space for its evidence, such as who fills the table.
fn with_evidence(overview: &Overview, entry: &Entry) -> String {
    let Some(finding) = overview.worst(entry) else {
        return String::new();
    };
    let when = if finding.when.is_empty() {
        String::new()
    } else {
        format!(" ({})", finding.when)
    };
    let hit = finding.hit.first().filter(|hit| **hit != finding.why);
    let hit = hit.map_or_else(String::new, |hit| format!("; {hit}"));
    printable(&format!(
        "{}{when}: {}{hit}.",
        finding.headline, finding.why
    ))
    .into_owned()
}

/// One line for each finding. The last shows how many are left out.
fn headlines(overview: &Overview, all: &[Entry], most: usize) -> Vec<String> {
    let shown = if all.len() > most { most - 1 } else { most };
    let mut lines: Vec<String> = all
        .iter()
        .take(shown)
        .map(|of| headline(overview, of))
        .collect();
    if all.len() > shown {
        lines.push(format!(
            "{} findings in all: the key 1 lists them",
            all.len()
        ));
    }
    lines
}

/// How much fails, and whether it gathers on a node.
fn summary(overview: &Overview, window: f64) -> String {
    let nodes = overview.list(List::Nodes);
    let sum =
        |part: fn(&Entry) -> Share| nodes.iter().map(part).fold(Share::default(), Share::plus);
    let (calls, pods) = (sum(Entry::calls), sum(|of| of.pods));
    let mut text = format!(
        "{} of {} failed in {window:.0} s",
        count(calls.failed),
        counted(calls.all, "call", "calls"),
    );
    let failing = nodes.iter().filter(|of| of.state == State::Failing);
    let worst = failing.max_by_key(|of| of.calls().failed);
    if let Some(worst) = worst.filter(|of| nodes.len() > 1 && of.calls().failed > calls.failed / 2)
    {
        let part = share(worst.calls().failed, calls.failed);
        text = format!("{text}, {part} of them on {}", worst.name);
    }
    if pods.failed > 0 {
        let all = counted(pods.all, "pod", "pods");
        text = format!("{} of {all} failing; {text}", count(pods.failed));
    }
    let tables = nodes
        .iter()
        .filter_map(|of| Some((of.table_ratio()?, &of.name)));
    let fullest = tables.max_by(|a, b| a.0.total_cmp(&b.0));
    if let Some((full, node)) = fullest.filter(|(full, _)| *full >= NEARLY_FULL) {
        text = format!(
            "{text}; the neighbour table of {node} is {:.0} % full",
            100.0 * full
        );
    }
    text
}
