//! The plugin at a terminal of util-linux's `script`. A mock of a terminal emulator keeps what is on its screen.

use std::{
    io::{BufReader, Read as _, Write as _},
    process::{Child, Stdio},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use crate::standin::{PLUGIN, Standin};

const SIZE: (usize, usize) = (80, 24);

/// It knows only how to move the cursor and how to clear the screen.
struct MockScreen {
    lines: Vec<Vec<u8>>,
    cursor: (usize, usize),
    /// The escape sequence that has begun.
    escape: Option<String>,
    /// All output.
    bytes: Vec<u8>,
}

impl MockScreen {
    fn blank() -> Vec<Vec<u8>> {
        vec![vec![b' '; SIZE.0]; SIZE.1]
    }

    fn take(&mut self, byte: u8) {
        self.bytes.push(byte);
        match (self.escape.take(), byte) {
            (None, 0x1b) => self.escape = Some(String::new()),
            (None, _) => {
                let (row, column) = self.cursor;
                let cell = self.lines.get_mut(row).and_then(|of| of.get_mut(column));
                if let Some(cell) = cell.filter(|_| !byte.is_ascii_control()) {
                    *cell = byte;
                    self.cursor.1 += 1;
                }
            }
            (Some(escape), b'H') => {
                let mut numbers = escape[1..].split(';').map(|of| of.parse().unwrap_or(1) - 1);
                self.cursor = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
            }
            (Some(_), b'J') => self.lines = Self::blank(),
            (Some(_), _) if byte.is_ascii_alphabetic() => {}
            (Some(escape), _) => self.escape = Some(format!("{escape}{}", byte as char)),
        }
    }
}

pub struct Terminal {
    script: Child,
    screen: Arc<Mutex<MockScreen>>,
    reader: Option<thread::JoinHandle<()>>,
}

impl Terminal {
    /// Runs the plugin with these words in the cluster's folder, at 80x24, in ASCII.
    pub fn open(cluster: &Standin, words: &str) -> Self {
        let (columns, rows) = SIZE;
        let line = format!("stty cols {columns} rows {rows}; echo $$ >pid; exec {PLUGIN} {words}");
        let mut script = cluster.command("script");
        script
            .args(["-qec", &line, "/dev/null"])
            .env("TERM", "xterm");
        let script = script
            .current_dir(cluster.path(""))
            .stderr(Stdio::inherit());
        let mut script = script.spawn().unwrap();
        let screen = Arc::new(Mutex::new(MockScreen {
            lines: MockScreen::blank(),
            cursor: (0, 0),
            escape: None,
            bytes: Vec::new(),
        }));
        let (output, shared) = (script.stdout.take().unwrap(), Arc::clone(&screen));
        let reader = Some(thread::spawn(move || {
            for byte in BufReader::new(output).bytes().map_while(Result::ok) {
                shared.lock().unwrap().take(byte);
            }
        }));
        Self {
            script,
            screen,
            reader,
        }
    }

    pub fn press(&mut self, keys: &str) {
        let input = self.script.stdin.as_mut().unwrap();
        input.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits until these texts are all on the screen, and returns it.
    #[track_caller]
    pub fn wait_for(&self, texts: &[&str]) -> String {
        let deadline = Instant::now() + Duration::from_mins(2);
        loop {
            let screen = self.screen.lock().unwrap().lines.join(&b'\n');
            let screen = String::from_utf8_lossy(&screen).into_owned();
            if texts.iter().all(|text| screen.contains(text)) {
                return screen;
            }
            assert!(Instant::now() < deadline, "no {texts:?} in\n{screen}");
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits for the end. Returns the exit code, and what was printed after the view had given the terminal back.
    pub fn end(mut self) -> (Option<i32>, String) {
        let _keys = self.script.stdin.take();
        let code = self.script.wait().unwrap().code();
        self.reader.take().unwrap().join().unwrap();
        let all = String::from_utf8_lossy(&self.screen.lock().unwrap().bytes).into_owned();
        let (_, after) = all
            .rsplit_once("\x1b[?1049l")
            .expect("the screen is given back");
        (code, after.to_owned())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
