//! For fuzzing: draws every page with an agent's figures on a terminal in memory.

use std::time::Duration;

use ratatui::{Terminal, backend::TestBackend, crossterm::event::KeyCode};
use tracer_diagnosis::evidence::Failure;
use tracer_model::snapshot::Snapshot;

use super::{
    draw, keys,
    state::{Page, Top},
    update::Update,
};
use crate::{overview::List, plain::assert_drawn, screen::theme::Theme};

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

fn check(state: &Top) {
    let theme = Theme {
        color: true,
        unicode: true,
        old: false,
    };
    for (width, height) in [(40, 10), (132, 50)] {
        let backend = TestBackend::new(width, height);
        let mut terminal = Terminal::new(backend).expect("memory is a terminal");
        let drawn = terminal.draw(|frame| draw::draw(frame, state, theme));
        assert_drawn(drawn.expect("memory takes it").buffer);
    }
}
