//! The live view: lists of findings, nodes, workloads and pods, the page of one row, its calls, and the events.

mod calls;
mod draw;
mod export;
mod field;
pub mod fuzz;
mod keys;
mod latencies;
mod log;
mod node;
mod state;
mod trends;
mod update;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ratatui::Frame;
use ratatui::crossterm::event::KeyCode;

pub use self::state::Plugin;
pub use self::state::{Origin, Top};
pub use self::update::Update;
use crate::screen::theme::Theme;
use crate::screen::view::{Controls, View};

impl View for Top {
    type Update = Update;

    fn draw(&self, frame: &mut Frame, theme: Theme) {
        draw::draw(frame, self, theme);
    }

    fn key(&mut self, key: KeyCode) -> bool {
        keys::press(self, key)
    }

    fn feed(&mut self, update: Update) -> bool {
        let at_once = update.changes_figures();
        self.update(update);
        at_once
    }

    fn scroll(&mut self, rows: isize) {
        self.scroll(rows);
    }

    fn filter(&mut self) -> &mut String {
        self.filter()
    }

    fn controls(&mut self) -> &mut Controls {
        &mut self.controls
    }

    fn export(&self, folder: &Path) -> io::Result<PathBuf> {
        export::screen(self, folder)
    }

    fn tick(&mut self, passed: Duration) {
        self.tick(passed);
    }
}
