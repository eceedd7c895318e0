//! Fits a printed answer, such as that of `why`, to the terminal. Pipes and files always get the same plain text.

use std::{
    env,
    io::{self, IsTerminal as _},
};

use tracer_diagnosis::render::colour::coloured;
use tracer_model::text::with_width;

/// The variable with the width for a table that `top` reads from a pipe.
pub(crate) const COLUMNS: &str = "TRACER_COLUMNS";

/// The text that `write` makes, as stdout should get it.
pub fn styled(write: impl FnOnce() -> String) -> String {
    let text = fitted(write);
    if io::stdout().is_terminal() && has_colours() {
        coloured(&text)
    } else {
        text
    }
}

/// The same without colours, for a text that is no verdict.
pub fn fitted(write: impl FnOnce() -> String) -> String {
    let of_terminal = io::stdout().is_terminal().then(crossterm::terminal::size);
    let of_terminal = of_terminal.and_then(|size| Some(usize::from(size.ok()?.0)));
    match of_terminal.or_else(|| env::var(COLUMNS).ok()?.parse().ok()) {
        Some(columns @ 1..) => with_width(columns, write),
        _ => write(),
    }
}

fn has_colours() -> bool {
    #[cfg(windows)]
    if !crossterm::ansi_support::supports_ansi() {
        return false;
    }
    env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && env::var_os("TERM").is_none_or(|name| name != "dumb")
}
