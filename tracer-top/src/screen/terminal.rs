//! Takes the terminal for a live view and restores it in every case, including panics and Ctrl-Z.

use std::io::{self, IsTerminal as _, stdout};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{DisableMouseCapture, EnableMouseCapture};
use ratatui::crossterm::execute;

use super::job_control::JobControl;
use crate::held_log::{self, Held};

/// True if the terminal can show the live view and somebody can press keys.
pub fn is_interactive() -> bool {
    // The terminals of Windows do not set the variable.
    let term = std::env::var_os("TERM");
    let dumb = term.map_or(cfg!(unix), |term| term.is_empty() || term == "dumb");
    !dumb && io::stdout().is_terminal() && io::stdin().is_terminal()
}

static HOOK: Once = Once::new();
/// True while the live view has the terminal. Restoring it twice would move the cursor above the message of a panic.
static TAKEN: AtomicBool = AtomicBool::new(false);

/// The terminal while the live view has it. Dropping this restores the terminal.
pub(super) struct Screen {
    terminal: DefaultTerminal,
    mouse: bool,
    /// Holds log lines back, because they would be written over the view.
    held: Option<Held>,
}

impl Screen {
    /// Takes the terminal. A panic restores it before its message is printed: ratatui's hook leaves the alternate
    /// screen, and the hook set here releases the mouse.
    pub fn take() -> io::Result<Self> {
        let terminal = ratatui::try_init()?;
        TAKEN.store(true, Ordering::Relaxed);
        HOOK.call_once(|| {
            let leave_screen = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |info| {
                TAKEN.store(false, Ordering::Relaxed);
                // Errors are ignored, because the message of the panic must be printed in any case.
                let _ = execute!(stdout(), DisableMouseCapture);
                leave_screen(info);
            }));
        });
        let mut screen = Self {
            terminal,
            mouse: false,
            held: Some(held_log::hold()),
        };
        screen.capture_mouse(true)?;
        Ok(screen)
    }

    /// With the mouse captured, the wheel scrolls the view. Without, the user can select text to copy.
    pub fn capture_mouse(&mut self, capture: bool) -> io::Result<()> {
        if capture == self.mouse {
            return Ok(());
        }
        self.mouse = capture;
        if capture {
            execute!(stdout(), EnableMouseCapture)
        } else {
            execute!(stdout(), DisableMouseCapture)
        }
    }

    /// The terminal to draw on.
    pub fn terminal(&mut self) -> &mut DefaultTerminal {
        &mut self.terminal
    }

    /// Restores the terminal, stops this process until SIGCONT, and takes the terminal again.
    pub fn suspend(self) -> io::Result<Self> {
        drop(self);
        JobControl::stop()?;
        Self::take()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if TAKEN.swap(false, Ordering::Relaxed) {
            // Errors are ignored, because there is nothing better to do while the program ends.
            let _ = execute!(stdout(), DisableMouseCapture);
            ratatui::restore();
        }
        self.held.take();
    }
}
