//! The keys that only the view of all nodes has.

use ratatui::crossterm::event::KeyCode;

use super::state::ClusterView;
use crate::config::NodeColumn;
use tracer_top::screen::keys::next_column;

/// Handles a key; false if the view does not have it.
pub(super) fn press(state: &mut ClusterView, key: KeyCode) -> bool {
    let columns = &NodeColumn::ALL;
    let in_table = state.open.is_none();
    match key {
        KeyCode::Char(' ' | 'f') => state.toggle_frozen(),
        KeyCode::Esc | KeyCode::Backspace => state.back(),
        KeyCode::Char('/') if in_table => state.controls.editing = true,
        KeyCode::Enter | KeyCode::Char('l') if in_table => state.open_selected(),
        KeyCode::Char('h') if in_table => state.only_odd = !state.only_odd,
        KeyCode::Char('s' | '>') | KeyCode::Right => {
            state.sort = next_column(columns, state.sort, 1);
        }
        KeyCode::Char('S' | '<') | KeyCode::Left => {
            state.sort = next_column(columns, state.sort, columns.len() - 1);
        }
        KeyCode::Char('w') => state.sort = NodeColumn::Oddness,
        KeyCode::Char('r') => state.reverse = !state.reverse,
        _ => return false,
    }
    true
}
