//! Cgroups in all hierarchies of this machine: cgroup2 alone, or cgroup2 beside those of version 1.

use std::{
    fs, io,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use xtask::disk;

pub const MOUNT_POINT: &str = "/sys/fs/cgroup";

/// A mounted hierarchy.
pub struct Hierarchy {
    pub path: PathBuf,
    /// For version 1, the mount options that select it. `None` for cgroup2.
    pub controllers: Option<String>,
}

pub fn hierarchies() -> Result<Vec<Hierarchy>> {
    let mounts = disk::read("/proc/self/mounts")?;
    Ok(parse_mounts(&String::from_utf8_lossy(&mounts)))
}

fn parse_mounts(mounts: &str) -> Vec<Hierarchy> {
    let selects = |option: &&str| {
        !["rw", "ro", "nosuid", "nodev", "noexec", "seclabel"].contains(option)
            && !option.ends_with("atime")
            && !option.starts_with("release_agent=")
    };
    let parse = |line: &str| {
        let [_, path, kind, options, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let options: Vec<&str> = options.split(',').filter(selects).collect();
        let controllers = match kind {
            "cgroup" => Some(options.join(",")),
            "cgroup2" => None,
            _ => return None,
        };
        let path = PathBuf::from(path);
        path.starts_with(MOUNT_POINT)
            .then_some(Hierarchy { path, controllers })
    };
    mounts.lines().filter_map(parse).collect()
}

/// The cgroups with the same path in every hierarchy.
#[derive(Clone)]
pub struct Cgroup {
    pub v2: PathBuf,
    pub v1: Vec<PathBuf>,
}

impl Cgroup {
    pub fn root() -> Result<Self> {
        let (v1, mut v2): (Vec<_>, Vec<_>) = hierarchies()?
            .into_iter()
            .partition(|hierarchy| hierarchy.controllers.is_some());
        let v2 = v2.pop().context("cgroup2 is not mounted")?.path;
        let v1 = v1.into_iter().map(|hierarchy| hierarchy.path).collect();
        Ok(Self { v2, v1 })
    }

    pub fn child(&self, name: &str) -> Self {
        Self {
            v2: self.v2.join(name),
            v1: self.v1.iter().map(|path| path.join(name)).collect(),
        }
    }

    pub fn create(&self) -> Result<()> {
        // The cgroup2 folder is created first and removed last, because it is used to find the cgroups of an aborted run.
        disk::create_dir_all(&self.v2)?;
        for cgroup in &self.v1 {
            disk::create_dir_all(cgroup)?;
            // A new cpuset of version 1 is empty, and accepts no process.
            for file in ["cpuset.cpus", "cpuset.mems"] {
                if let Ok(all) = fs::read(cgroup.with_file_name(file)) {
                    disk::write(cgroup.join(file), all)?;
                }
            }
        }
        Ok(())
    }

    /// Fails unless its children get the controllers that a kubelet needs. They are not turned on here, because that would
    /// be a setting of the whole machine.
    pub fn check_controllers(&self) -> Result<()> {
        if !self.v1.is_empty() {
            return Ok(());
        }
        let file = self.v2.join("cgroup.subtree_control");
        let enabled = String::from_utf8(disk::read(&file)?)?;
        for needed in ["cpu", "cpuset", "memory", "pids"] {
            ensure!(
                enabled.split_whitespace().any(|name| name == needed),
                "a kubelet needs the cgroup controller {needed}; to turn it on: echo +{needed} >{}",
                file.display()
            );
        }
        Ok(())
    }

    /// Lets its children use all its controllers of cgroup2. It must have no process of its own.
    pub fn delegate(&self) -> Result<()> {
        let controllers = disk::read(self.v2.join("cgroup.controllers"))?;
        for controller in String::from_utf8_lossy(&controllers).split_whitespace() {
            let file = self.v2.join("cgroup.subtree_control");
            disk::write(file, format!("+{controller}"))?;
        }
        Ok(())
    }

    /// Sets its CPU weight to `times` the default. The weight matters only while cgroups compete for the CPUs.
    pub fn set_cpu_weight(&self, times: u32) -> Result<()> {
        let v1 = self.v1.iter().map(|path| (path.join("cpu.shares"), 1024));
        let files = v1.chain([(self.v2.join("cpu.weight"), 100)]);
        files
            .filter(|(file, _)| file.exists())
            .try_for_each(|(file, default)| disk::write(file, (times * default).to_string()))
    }

    /// Kills all its processes, and removes it with all its children.
    pub fn remove(&self) -> Result<()> {
        let started = Instant::now();
        loop {
            kill(&self.v2);
            let mut all = self.v1.iter().chain([&self.v2]);
            match all.try_for_each(|cgroup| remove_tree(cgroup)) {
                Ok(()) => return Ok(()),
                Err(error) if started.elapsed() > Duration::from_mins(1) => {
                    bail!("failed to remove the cgroup {}: {error}", self.v2.display());
                }
                Err(_) => thread::sleep(Duration::from_millis(100)),
            }
        }
    }
}

/// The processes that are directly in a cgroup.
pub fn processes(cgroup: &Path) -> Vec<libc::pid_t> {
    let listed = fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default();
    let ids = listed.lines().filter_map(|line| line.parse().ok());
    // A process of another PID namespace is listed as 0.
    ids.filter(|id| *id > 0).collect()
}

/// Kills the processes of a cgroup2 and of its children.
pub fn kill(cgroup: &Path) {
    // The file exists since Linux 5.14.
    if fs::write(cgroup.join("cgroup.kill"), "1").is_err() {
        signal(cgroup, libc::SIGKILL);
        children(cgroup).for_each(|child| kill(&child));
    }
}

/// Sends a signal to the processes that are directly in a cgroup.
fn signal(cgroup: &Path, signal: libc::c_int) {
    for id in processes(cgroup) {
        // SAFETY: kill() takes no pointers.
        unsafe { libc::kill(id, signal) };
    }
}

pub fn children(cgroup: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(cgroup).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
}

fn remove_tree(cgroup: &Path) -> io::Result<()> {
    children(cgroup).try_for_each(|child| remove_tree(&child))?;
    match fs::remove_dir(cgroup) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
