//! Reads the `net` folder of a pod's network namespace.

use std::{
    fs::File,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    slice,
    sync::Mutex,
};

use tracer_model::owner::Owner;

use crate::{
    engine::locks::lock,
    host::processes,
    pods::{Resolver, local, run_inside},
};

/// A way to access a network namespace.
#[derive(Clone, Debug)]
pub enum Inside {
    /// The namespace is the agent's own.
    Own,
    /// Through a process that is in the namespace with this inode.
    Process(u32, u32),
    /// Through its name. That works without a process, but needs `CAP_SYS_ADMIN`.
    Named(PathBuf),
}

impl Inside {
    /// `None` if the pod has no namespace of its own, or none that can be read.
    pub fn of(owner: &Owner, resolver: &Mutex<Resolver>) -> Option<Self> {
        let place = lock(resolver).place(owner)?;
        let netns = place.netns?;
        if is_own(netns) {
            return Some(Self::Own);
        }
        if let Owner::NetworkNamespace { name, .. } = owner {
            let path = Path::new(local::DIRECTORY).join(name);
            if run_inside(&path, || Ok(())).is_ok() {
                return Some(Self::Named(path));
            }
        }
        // A process of the pod may have made a namespace for itself.
        let mut processes = processes::find(slice::from_ref(&place)).pop()?.into_iter();
        let pid = processes.find(|pid| processes::network_namespace(*pid) == Some(netns))?;
        Some(Self::Process(pid, netns))
    }

    /// Calls `read` with the namespace's `net` folder. `None` if the namespace can no longer be accessed this way.
    pub fn read<T: Send>(&self, read: impl FnOnce(&Path) -> Option<T> + Send) -> Option<T> {
        match self {
            Self::Own => read(Path::new("/proc/self/net")),
            Self::Process(pid, netns) => {
                let found = read(Path::new(&format!("/proc/{pid}/net")));
                // Process IDs are reused.
                found.filter(|_| processes::network_namespace(*pid) == Some(*netns))
            }
            Self::Named(path) => {
                run_inside(path, || Ok(read(Path::new("/proc/thread-self/net")))).ok()?
            }
        }
    }

    /// A process in the namespace, and the namespace's inode.
    pub fn process(&self) -> Option<(u32, u32)> {
        match *self {
            Self::Own => Some((
                1,
                processes::network_namespace(1).filter(|inode| is_own(*inode))?,
            )),
            Self::Process(pid, netns) => Some((pid, netns)),
            Self::Named(_) => None,
        }
    }

    /// Reads a pod's own settings in `/proc/sys/net`, which only a thread inside the namespace sees. `None` for the agent's
    /// namespace, and without `CAP_SYS_ADMIN`.
    pub fn read_settings<T: Send>(&self, read: impl FnOnce() -> Option<T> + Send) -> Option<T> {
        let namespace = self.open()?;
        let path = format!("/proc/self/fd/{}", namespace.as_raw_fd());
        run_inside(path.as_ref(), || Ok(read())).ok()?
    }

    /// The namespace of a pod as a file.
    pub fn open(&self) -> Option<File> {
        match self {
            Self::Own => None,
            Self::Process(pid, _) => File::open(format!("/proc/{pid}/ns/net")).ok(),
            Self::Named(path) => File::open(path).ok(),
        }
    }
}

/// True if the agent is in the network namespace with this inode.
pub fn is_own(netns: u32) -> bool {
    processes::network_namespace(std::process::id()) == Some(netns)
}
