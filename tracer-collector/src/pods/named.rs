//! The network namespaces with a name in a folder, such as `/run/netns`.
//!
//! Listing them takes a system call for each, so the list is kept until the folder or the mount table changes.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tracer_model::owner::Owner;

use super::netns::{self, Inode};

/// A name appears before the namespace is bound to it, and two changes may have the same modification time. So the folder
/// counts as changing for this long after a change.
const SETTLE: Duration = Duration::from_millis(500);

/// A namespace with a name.
#[derive(Clone, Debug)]
pub(super) struct Named {
    pub owner: Arc<Owner>,
    pub path: PathBuf,
    pub inode: Inode,
}

/// The folder, and what was last found in it.
pub(super) struct Folder {
    path: PathBuf,
    /// Reports each mount and unmount, because neither changes the folder's modification time.
    mounts: Option<File>,
    modified: Option<SystemTime>,
    noticed: Option<Instant>,
    /// `None` if the folder has to be read.
    listed: Option<Arc<[Named]>>,
}

impl Folder {
    pub fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            mounts: File::open("/proc/thread-self/mountinfo").ok(),
            modified: None,
            noticed: None,
            listed: None,
        }
    }

    /// True for a while after a name was added or removed.
    pub fn is_changing(&mut self) -> bool {
        let modified = fs::metadata(&self.path).and_then(|m| m.modified()).ok();
        if modified != self.modified {
            self.modified = modified;
            self.noticed = Some(Instant::now());
            self.listed = None;
        }
        self.noticed.is_some_and(|at| at.elapsed() < SETTLE)
    }

    /// The namespaces that exist now. `is_namespace` returns true for inodes that are already known to be namespaces, which
    /// saves a system call.
    pub fn list(&mut self, is_namespace: impl Fn(&Inode) -> bool) -> Arc<[Named]> {
        // Check both the folder and the mounts before reading, so that a change during the read is noticed the next time.
        let mut may_keep = !self.is_changing();
        if !self.have_mounts_changed()
            && let Some(listed) = &self.listed
        {
            return listed.clone();
        }
        let mut found = Vec::new();
        // Without the folder there are no named namespaces.
        let entries = fs::read_dir(&self.path);
        may_keep &= entries.is_ok();
        for entry in entries.into_iter().flatten() {
            let file = entry.as_ref().ok().and_then(|entry| entry.metadata().ok());
            // A link to `/proc/PID/ns/net` breaks when its process ends, and nothing reports that.
            may_keep &= file.as_ref().is_some_and(|file| !file.is_symlink());
            let Ok(entry) = entry else { continue };
            let path = entry.path();
            let known = file.map(|file| netns::inode_of(&file));
            if let Some(inode) = known.filter(&is_namespace).or_else(|| netns::inode(&path)) {
                let owner = Owner::network_namespace(&entry.file_name().to_string_lossy());
                found.push(Named { owner, path, inode });
            }
        }
        let found: Arc<[Named]> = found.into();
        self.listed = may_keep.then(|| found.clone());
        found
    }

    /// True if anything was mounted or unmounted since the last call (proc_pid_mounts(5)), or if that is not known.
    fn have_mounts_changed(&self) -> bool {
        self.mounts.as_ref().is_none_or(|mounts| {
            let mut wanted = [PollFd::new(mounts, PollFlags::PRI)];
            poll(&mut wanted, Some(&Timespec::default())) != Ok(0)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, os::unix::fs::symlink};

    use super::*;

    /// Lists the folder as if its last change was long ago. Returns how many files it looked at, and the namespaces.
    fn list_settled(folder: &mut Folder) -> (usize, usize) {
        folder.is_changing();
        folder.noticed = None;
        let files = Cell::new(0);
        let found = folder.list(|_| {
            files.set(files.get() + 1);
            false
        });
        (files.get(), found.len())
    }

    #[test]
    fn directory_is_reread_only_after_a_change_or_if_it_has_links() {
        let path = tempfile::tempdir().unwrap();
        let mut folder = Folder::new(path.path());
        // A file that never reports a change: other processes may mount something meanwhile.
        folder.mounts = Some(tempfile::tempfile().unwrap());
        fs::write(path.path().join("unbound"), "").unwrap();
        assert_eq!(list_settled(&mut folder), (1, 0));
        assert_eq!(list_settled(&mut folder), (0, 0));

        symlink("/proc/self/ns/net", path.path().join("link")).unwrap();
        let changed = File::open(path.path()).unwrap();
        changed.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert!(folder.is_changing());
        assert_eq!(list_settled(&mut folder), (2, 1));
        assert_eq!(list_settled(&mut folder), (2, 1));
    }
}
