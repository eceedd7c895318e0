//! Notices which of many processes have ended, with one system call for all. Each has a pidfd (pidfd_open(2)), which keeps
//! neither the process nor its namespaces alive.

use std::os::fd::OwnedFd;

use foldhash::{HashMap, HashSet};
use rustix::{
    buffer::spare_capacity,
    event::{Timespec, epoll},
    process::{Pid, PidfdFlags, Resource, getrlimit, pidfd_open},
};

/// The pidfds may use one in this many of the agent's allowed open files.
const FILES_PER_PIDFD: u64 = 4;

/// The watched processes.
pub(super) struct Exits {
    pidfds: HashMap<u32, OwnedFd>,
    /// Reports the ready pidfds without checking the others. Closing a pidfd removes it from the set.
    epoll: Option<OwnedFd>,
    most: u64,
}

impl Default for Exits {
    fn default() -> Self {
        Self {
            pidfds: HashMap::default(),
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC).ok(),
            most: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / FILES_PER_PIDFD,
        }
    }
}

impl Exits {
    /// Stops watching the processes that have ended, and those that are not `wanted`.
    pub(super) fn keep_running(&mut self, wanted: &HashSet<u32>) {
        self.pidfds.retain(|pid, _| wanted.contains(pid));
        let Some(epoll) = self.epoll.as_ref().filter(|_| !self.pidfds.is_empty()) else {
            return;
        };
        let mut ended = Vec::with_capacity(self.pidfds.len());
        if epoll::wait(
            epoll,
            spare_capacity(&mut ended),
            Some(&Timespec::default()),
        )
        .is_err()
        {
            self.pidfds.clear();
        }
        for event in ended {
            self.pidfds.remove(&(event.data.u64() as u32));
        }
    }

    /// Watches this process, if possible. Returns true if it was already watched, which means that it was still running at
    /// the last [`Self::keep_running`].
    pub(super) fn watch(&mut self, pid: u32) -> bool {
        let is_watched = self.pidfds.contains_key(&pid);
        if !is_watched
            && (self.pidfds.len() as u64) < self.most
            && let Some(process) = Pid::from_raw(pid.cast_signed())
            && let Ok(pidfd) = pidfd_open(process, PidfdFlags::empty())
            && let Some(epoll) = &self.epoll
            && epoll::add(
                epoll,
                &pidfd,
                epoll::EventData::new_u64(pid.into()),
                epoll::EventFlags::IN,
            )
            .is_ok()
        {
            self.pidfds.insert(pid, pidfd);
        }
        is_watched
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn only_a_process_that_has_ended_is_no_longer_watched() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let pids = [std::process::id(), child.id()];
        let mut exits = Exits::default();
        let mut have_run = || {
            exits.keep_running(&pids.into_iter().collect());
            pids.map(|pid| exits.watch(pid))
        };
        let before = [have_run(), have_run()];
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(before, [[false; 2], [true; 2]]);
        assert_eq!(have_run(), [true, false]);
    }
}
