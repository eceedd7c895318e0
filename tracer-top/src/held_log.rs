//! Log lines for stderr. They are held back while the live view is on the terminal.

use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

/// Most bytes held; the oldest are dropped first.
const MOST: usize = 64 << 10;

/// The held lines; `None` while lines go straight to stderr.
static HELD: Mutex<Option<Vec<u8>>> = Mutex::new(None);

/// Dropping this writes the held lines.
#[derive(Debug)]
pub struct Held(());

/// Holds log lines back until the returned value is dropped.
pub fn hold() -> Held {
    let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
    held.get_or_insert_default();
    Held(())
}

/// True while the live view is on the terminal.
pub fn is_holding() -> bool {
    HELD.lock()
        .unwrap_or_else(PoisonError::into_inner)
        .is_some()
}

impl Drop for Held {
    fn drop(&mut self) {
        let lines = HELD.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Ignored, because a closed stderr must not make the program fail.
        let _ = io::stderr().write_all(&lines.unwrap_or_default());
    }
}

/// Writes to stderr, or holds the lines back.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
        match held.as_mut() {
            Some(lines) => {
                let too_many = (lines.len() + bytes.len()).saturating_sub(MOST);
                lines.drain(..too_many.min(lines.len()));
                lines.extend_from_slice(bytes);
                Ok(bytes.len())
            }
            None => io::stderr().write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_log_lines_are_buffered_up_to_a_limit() {
        let held = hold();
        for _ in 0..MOST {
            Stderr.write_all(b"line\n").unwrap();
        }
        let length = || HELD.lock().unwrap().as_ref().map(Vec::len);
        assert_eq!(length(), Some(MOST));
        // Empties the buffer, so that the test does not write it to stderr.
        *HELD.lock().unwrap() = Some(Vec::new());
        drop(held);
        assert_eq!(length(), None);
    }
}
