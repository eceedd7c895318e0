//! Cgroups of cgroup2, as the kubelet and container runtimes make them.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::host::require_whole_kernel;
use crate::netns::Netns;
use crate::process::{Reaped, check};

static COUNTER: AtomicU32 = AtomicU32::new(0);

/// How long the last process may take to leave.
const LEAVING: Duration = Duration::from_secs(5);

/// Where cgroup2 is mounted.
pub fn mount() -> PathBuf {
    let mounts = fs::read_to_string("/proc/self/mounts").expect("there are mounts");
    mounts
        .lines()
        .map(|line| line.split(' ').collect::<Vec<_>>())
        .find(|fields| fields[2] == "cgroup2")
        .map(|fields| PathBuf::from(fields[1]))
        .expect("cgroup2 is mounted")
}

/// A cgroup with all above it, below one of the test's own; gone after drop, its processes have to
/// be gone before.
#[derive(Debug)]
pub struct Cgroup {
    top: PathBuf,
    path: PathBuf,
}

impl Cgroup {
    /// Makes it and what is missing above.
    pub fn make(name: &str) -> Self {
        Self::make_in(&mount(), name)
    }

    /// The same, in the hierarchy that is mounted there.
    pub fn make_in(mount: &Path, name: &str) -> Self {
        let number = COUNTER.fetch_add(1, Ordering::Relaxed);
        let top = mount.join(format!("tracer-test-{}-{number}", std::process::id()));
        Self::make_at(top, name)
    }

    /// Makes `TOP/NAME` below this one.
    #[must_use]
    pub fn below(&self, top: &str, name: &str) -> Self {
        Self::make_at(self.path.join(top), name)
    }

    fn make_at(top: PathBuf, name: &str) -> Self {
        let path = top.join(name);
        fs::create_dir_all(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        Self { top, path }
    }

    /// Its folder.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Moves a process into it.
    pub fn take_in(&self, pid: u32) {
        fs::write(self.path.join("cgroup.procs"), pid.to_string())
            .unwrap_or_else(|e| panic!("cannot move {pid} into {}: {e}", self.path.display()));
    }
}

/// Takes this process out of all cgroups: what pods of a lab may take is each one's own then, as that of containers is,
/// and not the test's.
pub fn leave() {
    require_whole_kernel();
    let root = mount().join("cgroup.procs");
    let pid = std::process::id();
    fs::write(&root, pid.to_string()).unwrap_or_else(|e| panic!("{}: {e}", root.display()));
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let end = Instant::now() + LEAVING;
        for folder in self.path.ancestors() {
            // A process that is waited for may still be on its way out of the cgroup.
            while let Err(why) = fs::remove_dir(folder)
                && why.kind() == ErrorKind::ResourceBusy
                && Instant::now() < end
            {
                sleep(Duration::from_millis(1));
            }
            if folder == self.top {
                break;
            }
        }
    }
}

/// A hierarchy of version 1 without controllers, as systemd has one on hybrid hosts; not mounted any more after drop.
#[derive(Debug)]
pub struct Version1(TempDir);

impl Version1 {
    /// Mounts it.
    pub fn mount() -> Self {
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        let options = ["-t", "cgroup", "-o", "none,name=systemd", "none"];
        check(Command::new("mount").args(options).arg(folder.path()));
        Self(folder)
    }

    /// Where.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Version1 {
    fn drop(&mut self) {
        check(Command::new("umount").arg(self.path()));
    }
}

/// A process in a network namespace and in a pod's cgroup, as a container runtime arranges it.
#[derive(Debug)]
pub struct Container {
    // Before the cgroup, which must be empty when it goes.
    _process: Reaped,
    _cgroup: Cgroup,
}

impl Container {
    /// The same, with its cgroup in the hierarchy that is mounted there.
    pub fn start_in(mount: &Path, netns: &Netns, uid: &str) -> Self {
        let cgroup = Cgroup::make_in(mount, &format!("kubepods/pod{uid}/main"));
        let process = netns.run(|| {
            Command::new("sleep")
                .arg("600")
                .spawn()
                .expect("sleep runs")
        });
        cgroup.take_in(process.id());
        Self {
            _process: Reaped(process),
            _cgroup: cgroup,
        }
    }
}

/// A CPU limit. It is lifted on drop, so that the processes can end.
#[derive(Debug)]
pub struct CpuLimit {
    file: PathBuf,
    unlimited: &'static str,
}

impl CpuLimit {
    /// A cgroup in the hierarchy that has the CPU controller.
    pub fn cgroup() -> Cgroup {
        let version_1 = Path::new("/sys/fs/cgroup/cpu");
        if version_1.join("cpu.cfs_quota_us").exists() {
            return Cgroup::make_in(version_1, "pod");
        }
        let cgroup = Cgroup::make("pod");
        fs::write(
            cgroup.path().with_file_name("cgroup.subtree_control"),
            "+cpu",
        )
        .expect("the CPU controller is enabled");
        cgroup
    }

    /// Allows so many milliseconds in each period.
    pub fn set(cgroup: &Cgroup, quota_ms: u32, period_ms: u32) -> Self {
        let period = cgroup.path().join("cpu.cfs_period_us");
        let (file, limit, unlimited) = if period.exists() {
            fs::write(period, format!("{period_ms}000")).expect("the period can be set");
            ("cpu.cfs_quota_us", format!("{quota_ms}000"), "-1")
        } else {
            ("cpu.max", format!("{quota_ms}000 {period_ms}000"), "max")
        };
        let file = cgroup.path().join(file);
        fs::write(&file, limit).expect("the limit can be set");
        Self { file, unlimited }
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        if let Err(error) = fs::write(&self.file, self.unlimited) {
            eprintln!("cannot write {}: {error}", self.file.display());
        }
    }
}
