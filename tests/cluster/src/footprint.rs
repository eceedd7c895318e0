//! Everything that a cluster creates on this machine outside its namespaces: one folder, and one cgroup in each hierarchy.

use std::{
    collections::HashSet,
    env,
    fs::{self, DirBuilder, File},
    io::PipeReader,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    process::{self, Command},
};

use anyhow::{Context as _, Result};
use xtask::{disk, sh};

use super::{
    cgroups::{self, Cgroup},
    lifeline,
};

/// The folder and the cgroups are named with this prefix and the ID of this process.
const PREFIX: &str = "tracer-cluster-";

/// Dropping it stops the cluster, and removes the folder and the cgroups.
pub struct Footprint {
    pub folder: PathBuf,
    pub cgroup: Cgroup,
    /// The standard input of process 1 on each machine.
    pub lifeline: PipeReader,
    /// A lock on the cgroup, which shows other runs that it is in use.
    _in_use: File,
}

impl Footprint {
    /// Also removes the folders and cgroups that killed runs have left behind.
    pub fn create() -> Result<Self> {
        let root = Cgroup::root()?;
        root.check_controllers()?;
        // Keeps other runs from removing the new cgroup before it is locked.
        let one_at_a_time = File::open(&root.v2)?;
        one_at_a_time.lock()?;
        remove_abandoned(&root)?;
        let lifeline = lifeline::open()?;
        let name = format!("{PREFIX}{}", process::id());
        let cgroup = root.child(&name);
        disk::create_dir_all(&cgroup.v2)?;
        let in_use = File::open(&cgroup.v2)?;
        in_use.lock()?;
        let footprint = Self {
            folder: env::temp_dir().join(name),
            cgroup,
            lifeline,
            _in_use: in_use,
        };
        footprint.cgroup.create()?;
        footprint.cgroup.delegate()?;
        // The folder is private, because it holds the administrator's key.
        let private = DirBuilder::new().mode(0o700).create(&footprint.folder);
        private.with_context(|| format!("failed to make {}", footprint.folder.display()))?;
        Ok(footprint)
    }
}

impl Drop for Footprint {
    fn drop(&mut self) {
        if let Ok(own) = fs::metadata("/proc/thread-self/ns/net") {
            disconnect(&self.cgroup.v2, &mut HashSet::from([own.ino()]));
        }
        lifeline::cut();
        if let Err(error) = remove(&self.cgroup) {
            sh::step(format!("the cluster left something behind: {error:#}"));
        }
    }
}

/// Takes down the devices and ends the connections in each network namespace of a cgroup's processes, except in those that
/// are `done`. A closed connection can keep its namespace alive for minutes, and the next tests would count its packets.
fn disconnect(cgroup: &Path, done: &mut HashSet<u64>) {
    for id in cgroups::processes(cgroup) {
        if let Ok(namespace) = File::open(format!("/proc/{id}/ns/net"))
            && namespace.metadata().is_ok_and(|of| done.insert(of.ino()))
        {
            let script = "ip link set group default down; ss --kill --tcp --numeric";
            let mut nsenter = Command::new("nsenter");
            nsenter.args(["--net=/proc/self/fd/0", "sh", "-c", script]);
            // The cluster must end even if this fails.
            let _ = nsenter.stdin(namespace).output();
        }
    }
    cgroups::children(cgroup).for_each(|child| disconnect(&child, done));
}

fn remove_abandoned(root: &Cgroup) -> Result<()> {
    for path in cgroups::children(&root.v2) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let id = name.strip_prefix(PREFIX);
        if id.is_some_and(|id| id.parse::<u32>().is_ok())
            && File::open(&path).is_ok_and(|cgroup| cgroup.try_lock().is_ok())
        {
            sh::step(format!("removing {name}, which a killed run has left"));
            remove(&root.child(&name))?;
        }
    }
    Ok(())
}

fn remove(cgroup: &Cgroup) -> Result<()> {
    cgroup.remove()?;
    let folder = env::temp_dir().join(cgroup.v2.file_name().context("a cgroup has no name")?);
    if folder.exists() {
        disk::remove_dir_all(folder)?;
    }
    Ok(())
}
