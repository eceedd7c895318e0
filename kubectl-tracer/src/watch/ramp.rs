//! Limits how fast commands are started on nodes, and how many run at once.

use std::{cell::Cell, time::Duration};

use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

/// The time between two starts: 50 a second, which is the rate that kubectl allows itself.
const GAP: Duration = Duration::from_millis(20);
/// So many starts need not wait.
const BURST: u32 = 50;
/// Most commands at once. Each has a connection through the API server.
const MOST_LINKS: u64 = 2_000;
/// Open files that are left for everything else.
#[cfg(unix)]
const OTHER_FILES: u64 = 64;

/// See the module.
pub struct Ramp {
    /// Its waiters get their turns in order.
    queue: Mutex<()>,
    next: Cell<Instant>,
}

impl Ramp {
    pub fn new() -> Self {
        Self {
            queue: Mutex::new(()),
            next: Cell::new(start_of_burst()),
        }
    }

    /// Waits until a command may start.
    pub async fn turn(&self) {
        let _first = self.queue.lock().await;
        while self.next.get() > Instant::now() {
            sleep_until(self.next.get()).await;
        }
        self.next.set(self.next.get().max(start_of_burst()) + GAP);
    }

    /// The API server has asked for this pause.
    pub fn pause(&self, pause: Duration) {
        self.next.set(self.next.get().max(Instant::now() + pause));
    }
}

fn start_of_burst() -> Instant {
    let now = Instant::now();
    now.checked_sub(GAP * BURST).unwrap_or(now)
}

/// The number of nodes that can be followed. It raises the limit on open files, which is 256 on macOS and 1,024 on Linux.
pub fn most_links() -> usize {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, getrlimit, setrlimit};

        let mut limit = getrlimit(Resource::Nofile);
        let wanted = (MOST_LINKS + OTHER_FILES).min(limit.maximum.unwrap_or(u64::MAX));
        limit.current = limit.current.map(|current| current.max(wanted));
        // If this fails, the old limit counts.
        let _ = setrlimit(Resource::Nofile, limit);
        if let Some(files) = getrlimit(Resource::Nofile).current {
            return files.saturating_sub(OTHER_FILES).clamp(1, MOST_LINKS) as usize;
        }
    }
    MOST_LINKS as usize
}
