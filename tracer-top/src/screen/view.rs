//! A live view: a state that keys and updates change, and a picture drawn from it.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;

use super::theme::Theme;

/// What every view can do with its screen.
#[derive(Debug, Default)]
pub struct Controls {
    /// The list of keys covers the view.
    pub help: bool,
    /// The screen stands still; updates wait.
    pub frozen: bool,
    /// The user is typing the filter.
    pub editing: bool,
    /// Shown in the bottom line until the next key.
    pub message: Option<String>,
}

/// The state of a live view. The event loop calls all of these, one at a time.
pub trait View {
    /// What the source of the figures sends.
    type Update;

    /// Draws the state.
    fn draw(&self, frame: &mut Frame, theme: Theme);

    /// Handles a key that not every view has; false if the view does not have it either.
    fn key(&mut self, key: KeyCode) -> bool;

    /// Takes an update; true if it must be drawn at once, false if it may wait for others.
    fn feed(&mut self, update: Self::Update) -> bool;

    /// Moves the cursor or the text by so many rows.
    fn scroll(&mut self, rows: isize);

    /// The text that the user filters by.
    fn filter(&mut self) -> &mut String;

    /// The switches that every view has.
    fn controls(&mut self) -> &mut Controls;

    /// Writes what the screen shows to a new file in this folder, and returns its path.
    fn export(&self, folder: &Path) -> io::Result<PathBuf>;

    /// Called once a second, with the time since the last call.
    fn tick(&mut self, _passed: Duration) {}
}
