//! Finds other software's programs that may refuse or translate `connect()` and `sendmsg()`, as the load
//! balancers of Cilium and Calico do.

use std::{
    collections::HashSet,
    ffi::OsString,
    fs::File,
    os::fd::AsFd as _,
    path::{Path, PathBuf},
};

use crate::{
    host::cgroup,
    sys::{effective_programs_at, programs_at},
};

/// `BPF_F_ALLOW_MULTI` (include/uapi/linux/bpf.h).
const ALLOW_MULTI: u32 = 1 << 1;
/// Cgroups below the root that one search looks at.
const SEARCHED: usize = 8;
/// Maximum number of cgroups that wait for their turn.
const MOST_WAITING: usize = 10_000;

/// The calls, with their numbers in `enum bpf_attach_type`.
const CALLS: [(&str, u32); 4] = [
    ("connect4", 10),
    ("connect6", 11),
    ("sendmsg4", 14),
    ("sendmsg6", 15),
];

/// The programs for one call at the root, in the order in which they run.
#[derive(Debug, Default)]
pub struct AtRoot {
    /// Their ids.
    pub ids: Vec<u32>,
    /// True if the kernel allows no second one.
    pub is_exclusive: bool,
}

/// The cgroups of a node.
pub struct Search {
    root: PathBuf,
    folder: File,
    /// A cgroup below the root that has programs of its own.
    found: Option<PathBuf>,
    /// The children of the root at the last search.
    children: HashSet<OsString>,
    /// Cgroups that have not had their turn in this round.
    waiting: Vec<PathBuf>,
}

impl Search {
    /// `root`: where cgroup2 is mounted.
    pub fn new(root: PathBuf) -> std::io::Result<Self> {
        Ok(Self {
            folder: File::open(&root)?,
            root,
            found: None,
            children: HashSet::new(),
            waiting: Vec::new(),
        })
    }

    /// The root.
    pub const fn folder(&self) -> &File {
        &self.folder
    }

    /// The programs for this call at the root. Empty if the kernel does not show them.
    pub fn at_root(&self, call: &str) -> AtRoot {
        let place = CALLS.iter().find(|(name, _)| *name == call);
        let found = place.and_then(|(_, place)| programs_at(self.folder.as_fd(), *place).ok());
        found.map_or_else(AtRoot::default, |found| AtRoot {
            is_exclusive: !found.ids.is_empty() && found.flags & ALLOW_MULTI == 0,
            ids: found.ids,
        })
    }

    /// True if a cgroup above the root has programs. They run after those of the root.
    pub fn has_above(&self) -> bool {
        CALLS[..2].iter().any(|(call, place)| {
            let all = effective_programs_at(self.folder.as_fd(), *place);
            all.is_ok_and(|all| all.ids.len() > self.at_root(call).ids.len())
        })
    }

    /// True if a cgroup below the root is known to have programs. The kernel does not announce new programs, so each search
    /// looks at the root's new children, and at a few other cgroups in turn.
    pub fn has_below(&mut self) -> bool {
        if self.found.as_deref().is_some_and(has_programs) {
            return true;
        }
        let children = cgroup::children(&self.root);
        let is_new = |path: &&PathBuf| !self.children.contains(path.as_os_str());
        let new: Vec<PathBuf> = children.iter().filter(is_new).cloned().collect();
        self.found = None;
        if self.waiting.is_empty() {
            self.waiting.clone_from(&children);
        }
        self.children = children.into_iter().map(PathBuf::into_os_string).collect();
        let turn = self.waiting.len().min(SEARCHED);
        // The oldest first, so that the levels next to the root come before those of the pods.
        let turn: Vec<PathBuf> = self.waiting.drain(..turn).collect();
        for path in &turn {
            if self.waiting.len() < MOST_WAITING {
                self.waiting.extend(cgroup::children(path));
            }
        }
        // A program may be attached a moment after its cgroup is created, so a new cgroup is checked a second time.
        self.waiting.splice(..0, new.iter().cloned());
        self.found = new.into_iter().chain(turn).find(|path| has_programs(path));
        self.found.is_some()
    }
}

/// True if the cgroup has a program for `connect()`, which a load balancer always has.
fn has_programs(cgroup: &Path) -> bool {
    File::open(cgroup).is_ok_and(|folder| {
        let mut places = CALLS[..2].iter();
        places.any(|(_, place)| {
            programs_at(folder.as_fd(), *place).is_ok_and(|found| !found.ids.is_empty())
        })
    })
}
