//! Process 1 of a node. It starts in new namespaces, mounts the node's own file systems, and then reaps orphans until
//! its input is closed.

use std::{
    ffi::CString,
    fs, io,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    process, ptr,
};

use anyhow::{Context as _, Result, ensure};
use xtask::disk;

use super::cgroups::{self, Hierarchy};

/// Machine-wide sysctls that a kubelet would change, with the values that it expects. Ordinary files are mounted over them.
const SYSCTLS: &[(&str, &str)] = &[
    ("vm/overcommit_memory", "1"),
    ("vm/panic_on_oom", "0"),
    ("kernel/panic", "10"),
    ("kernel/panic_on_oops", "1"),
    ("kernel/keys/root_maxkeys", "1000000"),
    ("kernel/keys/root_maxbytes", "25000000"),
];

/// Once the node is set up, prints its own process ID as seen from outside the node.
pub fn run(hostname: &str) -> Result<()> {
    ensure!(process::id() == 1, "only `cargo xtask cluster` starts this");
    let outer_id = fs::read_link("/proc/self")?;
    mount_file_systems()?;
    disk::write("/proc/sys/kernel/hostname", hostname)?;
    // SAFETY: no handler is installed. The kernel reaps the children of a process that ignores SIGCHLD.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
    println!("{}", outer_id.display());
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}

fn mount_file_systems() -> Result<()> {
    let hierarchies = cgroups::hierarchies()?;
    // Symbolic links, such as cpu -> cpu,cpuacct.
    let links: Vec<(PathBuf, PathBuf)> = disk::read_dir(cgroups::MOUNT_POINT)?
        .flatten()
        .filter_map(|entry| Some((fs::read_link(entry.path()).ok()?, entry.path())))
        .collect();
    // From here on, nothing that is mounted or unmounted reaches the machine.
    mount("", "/", libc::MS_REC | libc::MS_PRIVATE, "")?;
    replace("proc", "/proc")?;
    replace("sysfs", "/sys")?;
    let read_only = libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY;
    mount("", "/sys", read_only, "")?;
    mount("bpf", "/sys/fs/bpf", 0, "")?;
    mount_cgroups(&hierarchies)?;
    for (content, link) in links {
        disk::symlink(content, link)?;
    }
    for folder in ["/run", "/var/lib", "/var/log"] {
        replace("tmpfs", folder)?;
    }
    disk::create_dir_all("/run/sysctl")?;
    for (name, value) in SYSCTLS {
        let file = format!("/run/sysctl/{}", name.replace('/', "."));
        disk::write(&file, value)?;
        mount(&file, format!("/proc/sys/{name}"), libc::MS_BIND, "")?;
    }
    // Containers must see volumes that are mounted after their start.
    mount("", "/", libc::MS_REC | libc::MS_SHARED, "")
}

/// A new mount shows the root of the cgroup namespace, which is the node's cgroup.
fn mount_cgroups(hierarchies: &[Hierarchy]) -> Result<()> {
    let top = Path::new(cgroups::MOUNT_POINT);
    if hierarchies.iter().all(|hierarchy| hierarchy.path != top) {
        mount("tmpfs", top, 0, "mode=755")?;
    }
    for Hierarchy { path, controllers } in hierarchies {
        disk::create_dir_all(path)?;
        match controllers {
            Some(controllers) => mount("cgroup", path, 0, controllers)?,
            None => mount("cgroup2", path, 0, "")?,
        }
    }
    Ok(())
}

/// Mounts a new file system.
/// Earlier mounts at `target` are removed first, because programs would still find them in the mount table.
fn replace(kind: &str, target: &str) -> Result<()> {
    let path = CString::new(target)?;
    // SAFETY: the path is a C string. The call fails, and does nothing, if that is no mount point.
    while unsafe { libc::umount2(path.as_ptr(), libc::MNT_DETACH) } == 0 {}
    mount(kind, target, 0, "")
}

/// `source` is the type of a new file system, or the path of a bind mount.
fn mount(source: &str, target: impl AsRef<Path>, flags: libc::c_ulong, data: &str) -> Result<()> {
    let target = target.as_ref();
    let path = CString::new(target.as_os_str().as_bytes())?;
    let (kind, options) = (CString::new(source)?, CString::new(data)?);
    let options = if data.is_empty() {
        ptr::null()
    } else {
        options.as_ptr().cast()
    };
    // SAFETY: all pointers are C strings that outlive the call, or null.
    if unsafe { libc::mount(kind.as_ptr(), path.as_ptr(), kind.as_ptr(), flags, options) } != 0 {
        return Err(io::Error::last_os_error())
            .with_context(|| format!("failed to mount {source} on {}", target.display()));
    }
    Ok(())
}
