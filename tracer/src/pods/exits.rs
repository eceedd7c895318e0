//! Notices which of many processes have ended, with one system call for all. Each has a pidfd (pidfd_open(2)), which keeps
//! neither the process nor its namespaces alive.

use std::os::fd::OwnedFd;

use foldhash::{HashMap, HashSet};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Resource, getrlimit, pidfd_open},
};

/// The pidfds take at most one in so many of the files that the agent may open.
const FILES_PER_PIDFD: u64 = 4;

/// The watched processes.
pub(super) struct Exits {
    pidfds: HashMap<u32, OwnedFd>,
    most: u64,
}

impl Default for Exits {
    fn default() -> Self {
        Self {
            pidfds: HashMap::default(),
            most: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / FILES_PER_PIDFD,
        }
    }
}

impl Exits {
    /// Stops watching the processes that have ended, and those that are not `wanted`.
    pub(super) fn keep_running(&mut self, wanted: &HashSet<u32>) {
        self.pidfds.retain(|pid, _| wanted.contains(pid));
        let pidfds = self.pidfds.values();
        let mut polled: Vec<_> = pidfds.map(|fd| PollFd::new(fd, PollFlags::IN)).collect();
        let has_failed = poll(&mut polled, Some(&Timespec::default())).is_err();
        let ended: Vec<u32> = (self.pidfds.keys().zip(polled))
            .filter(|(_, polled)| has_failed || !polled.revents().is_empty())
            .map(|(pid, _)| *pid)
            .collect();
        for pid in ended {
            self.pidfds.remove(&pid);
        }
    }

    /// Watches this process, if possible. True if it was watched already, so that it still ran at the last
    /// [`Self::keep_running`].
    pub(super) fn watch(&mut self, pid: u32) -> bool {
        let is_watched = self.pidfds.contains_key(&pid);
        if !is_watched
            && (self.pidfds.len() as u64) < self.most
            && let Some(process) = Pid::from_raw(pid.cast_signed())
            && let Ok(pidfd) = pidfd_open(process, PidfdFlags::empty())
        {
            self.pidfds.insert(pid, pidfd);
        }
        is_watched
    }
}
