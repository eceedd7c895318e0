//! What the keys and the mouse wheel do in every live view. A view handles its own keys in [`View::key`].

use ratatui::crossterm::event::{
    Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers, MouseEventKind,
};

use super::view::View;

/// What the event loop has to do after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Draw what has changed.
    Draw,
    /// Clear the screen and draw everything.
    Redraw,
    /// End the program.
    Quit,
    /// Give the terminal back and stop the process, as a shell expects of Ctrl-Z.
    Suspend,
    /// Write what the screen shows to a file.
    Export,
    /// Nothing has changed.
    Nothing,
}

/// Rows that the mouse wheel moves by.
const WHEEL: isize = 3;
/// Rows of a page: fewer than any screen that shows anything.
const PAGE: isize = 10;

/// Handles an event of the terminal.
pub fn handle(view: &mut impl View, event: &Event) -> Action {
    match event {
        Event::Key(key) if key.kind != KeyEventKind::Release => press(view, *key),
        Event::Mouse(mouse) => match mouse.kind {
            MouseEventKind::ScrollUp => scroll(view, -WHEEL),
            MouseEventKind::ScrollDown => scroll(view, WHEEL),
            _ => Action::Nothing,
        },
        Event::Resize(..) => Action::Redraw,
        _ => Action::Nothing,
    }
}

fn scroll(view: &mut impl View, rows: isize) -> Action {
    view.scroll(rows);
    Action::Draw
}

fn press(view: &mut impl View, key: KeyEvent) -> Action {
    if key.modifiers.contains(KeyModifiers::CONTROL) {
        return match key.code {
            KeyCode::Char('c') => Action::Quit,
            KeyCode::Char('z') => Action::Suspend,
            KeyCode::Char('l') => Action::Redraw,
            KeyCode::Char('d' | 'f') => scroll(view, PAGE),
            KeyCode::Char('u' | 'b') => scroll(view, -PAGE),
            _ => Action::Nothing,
        };
    }
    let controls = view.controls();
    controls.message = None;
    if controls.editing {
        return edit(view, key.code);
    }
    if controls.help {
        // Any key closes the help, `q` too, so that it does not end the program by surprise.
        controls.help = false;
        return Action::Draw;
    }
    match key.code {
        KeyCode::Char('q') => Action::Quit,
        KeyCode::Char('x') => Action::Export,
        KeyCode::Char('?') | KeyCode::F(1) => {
            controls.help = true;
            Action::Draw
        }
        KeyCode::Up | KeyCode::Char('k') => scroll(view, -1),
        KeyCode::Down | KeyCode::Char('j') => scroll(view, 1),
        KeyCode::PageUp => scroll(view, -PAGE),
        KeyCode::PageDown => scroll(view, PAGE),
        KeyCode::Home | KeyCode::Char('g') => scroll(view, isize::MIN),
        KeyCode::End | KeyCode::Char('G') => scroll(view, isize::MAX),
        code if view.key(code) => Action::Draw,
        _ => Action::Nothing,
    }
}

/// Handles a key while the user types the filter.
fn edit(view: &mut impl View, code: KeyCode) -> Action {
    match code {
        KeyCode::Enter => view.controls().editing = false,
        KeyCode::Esc => {
            view.controls().editing = false;
            view.filter().clear();
        }
        KeyCode::Backspace => {
            view.filter().pop();
        }
        // Names are ASCII, and so is everything on the screen that a filter can match.
        KeyCode::Char(c) if c.is_ascii_graphic() || c == ' ' => view.filter().push(c),
        KeyCode::Up => return scroll(view, -1),
        KeyCode::Down => return scroll(view, 1),
        _ => return Action::Nothing,
    }
    Action::Draw
}

/// The column `by` places after the current one; after the last comes the first.
pub fn next_column<T: Copy + PartialEq>(columns: &[(T, &str)], current: T, by: usize) -> T {
    let at = columns.iter().position(|(column, _)| *column == current);
    columns[(at.unwrap_or(0) + by) % columns.len()].0
}
