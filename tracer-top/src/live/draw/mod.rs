//! Draws the view. Drawing only depends on the state.

mod calls;
mod cells;
mod detail;
mod events;
mod figures;
mod head;
mod list;
mod names;
mod node;

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};

use super::state::{Origin, Page, Top};
use crate::overview::List;
use crate::screen::theme::Theme;
use crate::screen::widgets::{self, put};

/// A screen of at least this height shows the events below a list.
const HEIGHT_FOR_EVENTS: u16 = 36;

const HELP: [(&str, &str); 18] = [
    ("1 2 3 4, Tab", "findings, nodes, workloads, pods"),
    ("up down, j k", "move; PgUp PgDn, g G, mouse wheel too"),
    ("Enter, l", "the verdict of a row; again: its pods"),
    ("Esc", "back; clears the filter"),
    ("n", "the pods that fill a node's neighbour table"),
    ("e", "events: all, or those of the open row"),
    ("c", "the calls of a row; Enter: all details"),
    ("/", "filter the rows or the events by typing"),
    ("s S, < >, arrows", "sort by the next or previous column"),
    ("w, r", "worst first; reverse the order"),
    ("h", "hide healthy rows, or show them"),
    ("Space, f", "freeze the screen (to copy), or go on"),
    ("x, R", "save the screen as JSON; save a recording"),
    ("Ctrl-L, Ctrl-Z", "redraw; suspend; fg comes back"),
    ("q, Ctrl-C", "quit"),
    (
        "DNS% NAME% CONN%",
        "failed lookups, missing names, failed connects",
    ),
    ("FAIL%", "the failed share of the worst kind of call"),
    ("TREND", "FAIL% since top started, 5 s for each cell"),
];

/// The keys and the columns that a view of metrics lacks.
const NOT_IN_METRICS: [&str; 8] = ["1 2 3 4, Tab", "n", "e", "c", "R", "x, R", "FAIL%", "TREND"];

/// Draws the whole screen.
pub(super) fn draw(frame: &mut Frame, state: &Top, theme: Theme) {
    if widgets::is_too_small(frame) {
        return;
    }
    let area = frame.area();
    let theme = Theme {
        old: state.silent.is_some(),
        ..theme
    };
    state.columns.set(area.width.into());
    let head = head::lines(state, theme, area);
    let has_events = state.origin != Origin::Metrics;
    let tall = area.height >= HEIGHT_FOR_EVENTS && state.page == Page::List && has_events;
    let [top, middle, below, bottom] = Layout::vertical([
        Constraint::Length(head.len() as u16),
        Constraint::Min(3),
        Constraint::Length(if tall { area.height / 4 } else { 0 }),
        Constraint::Length(1),
    ])
    .areas(area);
    put(frame, top, head);
    match state.page {
        Page::List => list::draw(frame, middle, state, theme),
        Page::Detail => detail::draw(frame, middle, state, theme),
        Page::Calls => calls::draw(frame, middle, state, theme),
        Page::Events => events::draw(frame, middle, state, theme),
    }
    if tall {
        events::draw(frame, below, state, theme);
    }
    let filter = match state.page {
        Page::Events => &state.event_filter,
        Page::List | Page::Detail | Page::Calls => &state.row_filter,
    };
    let footer = widgets::footer(&state.controls, filter, &keys(state), bottom.width, theme);
    put(frame, bottom, vec![footer]);
    if state.controls.help {
        let marks = (
            theme.sign("★ ●", "* !"),
            "failing for less than 60 s, failing",
        );
        let others = (
            theme.sign("○", "~"),
            "slow, few failures, over, or silent: see Enter",
        );
        let thresholds = (
            theme.sign("│ in a bar", "| in a bar"),
            "gc_thresh1, gc_thresh2; its end is gc_thresh3",
        );
        let mut keys = [&HELP[..], &[marks, others, thresholds]].concat();
        if state.origin == Origin::Metrics {
            keys.truncate(HELP.len());
            keys.retain(|(key, _)| !NOT_IN_METRICS.contains(key));
            keys.push(("x", "save the figures as JSON"));
        }
        widgets::help(frame, area, 68, &keys, theme);
    }
}

/// The keys of this page, the most useful first.
fn keys(state: &Top) -> Vec<(&'static str, &'static str)> {
    let freeze = if state.controls.frozen {
        ("Space", "go on")
    } else {
        ("Space", "freeze")
    };
    let healthy = if state.hide_healthy {
        ("h", "show all")
    } else {
        ("h", "hide healthy")
    };
    let (back, events, filter) = (("Esc", "back"), ("e", "events"), ("/", "filter"));
    let mut keys = vec![("q", "quit"), ("?", "help")];
    match state.page {
        Page::List => {
            keys.extend(state.within.is_some().then_some(back));
            let page = if state.origin == Origin::Metrics {
                "details"
            } else {
                "verdict"
            };
            keys.extend([("Enter", page), events, filter, ("s", "sort"), freeze]);
            keys.extend([healthy, ("r", "reverse")]);
        }
        Page::Detail => {
            keys.push(back);
            keys.extend((state.list != List::Pods).then_some(("Enter", "pods")));
            keys.extend([("c", "calls"), events, freeze]);
        }
        Page::Calls => keys.extend([
            back,
            ("c", "ask again"),
            (
                "Enter",
                if state.calls.is_wide {
                    "less"
                } else {
                    "details"
                },
            ),
        ]),
        Page::Events => keys.extend([back, filter, ("Down", "older"), ("g", "newest"), freeze]),
    }
    keys.extend((state.origin != Origin::Recording).then_some(("R", "record")));
    keys.push(("x", "export"));
    keys.retain(|(key, _)| state.origin != Origin::Metrics || !NOT_IN_METRICS.contains(key));
    keys
}

#[cfg(test)]
mod tests;
