//! Lets a question wait for a new reading, because the facts about a lasting fault are read seldom.

use std::{
    mem,
    os::fd::{AsFd as _, BorrowedFd, OwnedFd},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
        mpsc::{Sender, channel},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use rustix::event::{EventfdFlags, eventfd};

use crate::engine::locks::lock;

/// After this time, a question goes on with the earlier facts.
const PATIENCE: Duration = Duration::from_secs(1);

/// Shared by the API's handlers and the thread that reads the facts.
pub struct Questions {
    /// Readable while somebody waits.
    bell: OwnedFd,
    /// Each question waits until its sender is dropped.
    waiting: Mutex<Vec<Sender<()>>>,
    are_facts_old: AtomicBool,
}

impl Questions {
    /// Creates an empty queue.
    pub fn new() -> Result<Self> {
        Ok(Self {
            bell: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)
                .context("cannot create an eventfd")?,
            waiting: Mutex::default(),
            are_facts_old: AtomicBool::new(false),
        })
    }

    /// Blocks for a new reading, if the last one is old. True if it had to wait.
    pub fn await_facts(&self) -> bool {
        let is_old = self.are_facts_old.load(Ordering::Relaxed);
        if is_old {
            let (done, wait) = channel();
            lock(&self.waiting).push(done);
            // If this fails, the thread finds the question at its next step.
            let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
            let _ = wait.recv_timeout(PATIENCE);
        }
        is_old
    }

    pub(super) fn bell(&self) -> BorrowedFd<'_> {
        self.bell.as_fd()
    }

    /// The questions that wait. Dropping them lets them go on.
    pub(super) fn take(&self) -> Vec<Sender<()>> {
        // It fails if the eventfd is not set.
        let _ = rustix::io::read(&self.bell, &mut [0; 8]);
        mem::take(&mut lock(&self.waiting))
    }

    pub(super) fn set_old(&self, is_old: bool) {
        self.are_facts_old.store(is_old, Ordering::Relaxed);
    }
}
