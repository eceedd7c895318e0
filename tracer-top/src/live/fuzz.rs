//! For fuzzing: draws every page with an agent's figures or with metrics on a terminal in memory.

use std::time::Duration;

use ratatui::{Terminal, backend::TestBackend, buffer::Cell, crossterm::event::KeyCode};
use tracer_diagnosis::evidence::Failure;
use tracer_model::snapshot::Snapshot;

use super::{
    draw, keys,
    state::{Page, Top},
    update::Update,
};
use crate::{
    overview::{List, Overview},
    plain::assert_drawn,
    screen::theme::Theme,
};

/// Panics if a page has a character that could control a terminal.
pub fn agent(before: &Snapshot, after: &Snapshot, failures: &[Failure]) {
    let mut state = Top::default();
    for snapshot in [before, after] {
        let snapshot = Box::new(snapshot.clone());
        state.update(Update::Figures(snapshot, Duration::from_secs(1)));
        for failure in failures {
            state.update(Update::Event(Box::new(failure.clone()), String::new()));
        }
    }
    state.turn_to(Page::Events);
    check(&state);
    for list in [List::Findings, List::Pods] {
        state.switch_to(list);
        check(&state);
        state.open();
        check(&state);
        keys::press(&mut state, KeyCode::Char('c'));
        check(&state);
    }
}

/// The same for metrics. Returns the text of the nodes, of the first node, of its pods and of the first pod.
pub fn metrics(overview: Overview) -> [String; 4] {
    let (mut state, _) = Top::of_metrics(None, None);
    state.update(Update::Overview(Box::new(overview), None));
    std::array::from_fn(|_| {
        let text = check(&state);
        keys::press(&mut state, KeyCode::Enter);
        text
    })
}

/// Returns the text of the larger screen.
fn check(state: &Top) -> String {
    let theme = Theme {
        color: true,
        unicode: true,
        old: false,
    };
    let [_, large] = [(40, 10), (132, 50)].map(|(width, height)| {
        let backend = TestBackend::new(width, height);
        let mut terminal = Terminal::new(backend).expect("memory is a terminal");
        let drawn = terminal.draw(|frame| draw::draw(frame, state, theme));
        let buffer = drawn.expect("memory takes it").buffer;
        assert_drawn(buffer);
        let cells = buffer.content().iter();
        cells.map(Cell::symbol).collect::<String>()
    });
    large
}
