//! The keys of the lists and their pages. Those of every view are in [`crate::screen::keys`].

use std::path::Path;

use ratatui::crossterm::event::KeyCode;

use super::export;
use super::field::Field;
use super::state::{Origin, Page, Table, Top};
use crate::column::Column;
use crate::overview::List;
use crate::screen::keys::next_column;

/// Handles a key; false if the view does not have it.
pub(super) fn press(state: &mut Top, key: KeyCode) -> bool {
    let orders = state.orders();
    let (sort, is_reversed) = state.sort();
    let list_after = |by: usize| List::ALL[(state.list as usize + by) % List::ALL.len()];
    match key {
        // Metrics have no findings, workloads, events or calls.
        KeyCode::Char('1'..='4' | 'e' | 'c' | 'n' | 'R') | KeyCode::Tab | KeyCode::BackTab
            if state.origin == Origin::Metrics =>
        {
            return false;
        }
        KeyCode::Char(digit @ '1'..='4') => {
            state.switch_to(List::ALL[digit as usize - '1' as usize]);
        }
        KeyCode::Tab => state.switch_to(list_after(1)),
        KeyCode::BackTab => state.switch_to(list_after(List::ALL.len() - 1)),
        KeyCode::Char(' ' | 'f') => state.toggle_frozen(),
        KeyCode::Char('/') if has_filter(state) => state.controls.editing = true,
        KeyCode::Char('e') if state.page == Page::Events => leave_events(state),
        KeyCode::Char('e') => state.turn_to(Page::Events),
        KeyCode::Char('c') => show_calls(state, state.page == Page::Calls && state.calls.is_wide),
        KeyCode::Enter if state.page == Page::Calls => show_calls(state, !state.calls.is_wide),
        KeyCode::Esc | KeyCode::Backspace => back(state),
        KeyCode::Enter | KeyCode::Char('l') if state.page == Page::List => state.open(),
        KeyCode::Enter | KeyCode::Char('l')
            if state.page == Page::Detail && state.list != List::Pods && !state.awaits_pods() =>
        {
            let opened = state.opened.take();
            state.switch_to(List::Pods);
            state.row_filter.clear();
            state.within = opened;
        }
        KeyCode::Char('h') if state.page == Page::List => state.hide_healthy = !state.hide_healthy,
        KeyCode::Char('s' | '>') | KeyCode::Right => {
            state.sort_mut().0 = next_column(&orders, sort, 1);
        }
        KeyCode::Char('S' | '<') | KeyCode::Left => {
            state.sort_mut().0 = next_column(&orders, sort, orders.len() - 1);
        }
        KeyCode::Char('n') if matches!(state.page, Page::List | Page::Detail) => {
            show_neighbours(state);
        }
        KeyCode::Char('w') => state.sort_mut().0 = Field::Worst,
        KeyCode::Char('r') => state.sort_mut().1 = !is_reversed,
        KeyCode::Char('R') => {
            state.controls.message = Some(match export::recording(state, Path::new(".")) {
                Ok(path) => format!("recorded in {}", path.display()),
                Err(error) => format!("cannot save a recording: {error:#}"),
            });
        }
        _ => return false,
    }
    state.publish_open_node();
    true
}

const fn has_filter(state: &Top) -> bool {
    matches!(state.page, Page::List | Page::Events)
}

/// Asks for the calls of the open row, or of the one under the cursor.
fn show_calls(state: &mut Top, is_wide: bool) {
    if state.page == Page::List {
        state.open();
    }
    // One question at a time, even if the key is held down.
    let is_busy = state.page == Page::Calls && state.calls.text.get().is_none();
    if state.opened.is_some() && !is_busy {
        state.calls = Table::ask(state, is_wide);
        state.turn_to(Page::Calls);
    }
}

/// Lists the pods by their neighbour entries: those of the node under the cursor, or all.
fn show_neighbours(state: &mut Top) {
    if state.list == List::Nodes && state.page == Page::List {
        state.open();
    }
    let node = state.opened.take().filter(|row| row.list == List::Nodes);
    state.switch_to(List::Pods);
    state.row_filter.clear();
    (state.within, state.hide_healthy) = (node, false);
    let field = if state.is_of_one_node() {
        Field::Figure(Column::Entries)
    } else {
        Field::Entries
    };
    *state.sort_mut() = (field, false);
}

fn leave_events(state: &mut Top) {
    let is_open = state.opened.is_some();
    state.turn_to(if is_open { Page::Detail } else { Page::List });
}

/// One step back towards the whole list.
fn back(state: &mut Top) {
    if has_filter(state) && !state.filter().is_empty() {
        state.filter().clear();
    } else if matches!(state.page, Page::Events | Page::Calls) {
        leave_events(state);
    } else if state.page == Page::Detail {
        state.turn_to(Page::List);
    } else if let Some(row) = state.within.take() {
        (state.list, state.selected) = (row.list, Some(row.key));
    } else {
        state.selected = None;
    }
}
