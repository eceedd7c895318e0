//! Saves what the agents of tests have seen, if `TRACER_RECORD` names a folder. Unit tests can then judge it again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;
use std::{env, fs, panic, process, thread};

use crate::process::{run, tracer};

/// How often each name was used.
static USED: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// Saves `tracer record` of the agent at this socket as `NAME.recording`; the second of a name as `NAME-2.recording`.
/// Without a name, it is that of the test.
pub(crate) fn save(socket: &Path, name: Option<&str>) {
    if let Some(folder) = env::var_os("TRACER_RECORD") {
        save_in(Path::new(&folder), socket, name);
    }
}

/// Saves the evidence of the agent at this socket if the test fails, even without `TRACER_RECORD`. The failure may be hard to repeat.
pub(crate) struct SaveOnPanic(pub PathBuf);

impl Drop for SaveOnPanic {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        let fallback = || env::temp_dir().join(format!("tracer-failed-{}", process::id()));
        let folder = env::var_os("TRACER_RECORD").map_or_else(fallback, PathBuf::from);
        // A second panic would end the process before it restores the machine's settings.
        if panic::catch_unwind(|| save_in(&folder, &self.0, None)).is_ok() && folder.exists() {
            eprintln!("for `tracer why --from`, see {}", folder.display());
        }
    }
}

fn save_in(folder: &Path, socket: &Path, name: Option<&str>) {
    let name = numbered(name.map_or_else(test_name, str::to_owned));
    let mut command = tracer();
    command.args(["record", "--agent", &format!("unix:{}", socket.display())]);
    let ended = run(&mut command, Duration::from_mins(1));
    // Some tests turn the API off, move it or block it.
    if !ended.status.success() {
        eprintln!("{name} is not recorded: {}", ended.stderr);
        return;
    }
    let path = folder.join(format!("{name}.recording"));
    fs::create_dir_all(folder)
        .and_then(|()| fs::write(&path, ended.stdout))
        .unwrap_or_else(|e| panic!("cannot write {}: {e}", path.display()));
}

fn test_name() -> String {
    match thread::current().name() {
        Some(name) => name.replace("::", "-"),
        None => format!("process-{}", process::id()),
    }
}

fn numbered(name: String) -> String {
    let mut used = USED.lock().expect("no holder panics");
    let count = used.entry(name.clone()).or_default();
    *count += 1;
    match *count {
        1 => name,
        count => format!("{name}-{count}"),
    }
}
