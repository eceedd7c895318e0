//! Nodes that share a kernel, such as those of kind, k3d and minikube: finds out whether this node is one, and how the
//! programs recognise what belongs to it (`tracer-ebpf/src/node.rs`).

use std::{
    fmt, fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

use super::{btf::Btf, offsets::ABSENT, test_settings};
use crate::host::cgroup::{self, ROOT_INODE};

/// Every node runs at least one of these programs.
const NODE_PROGRAMS: [&str; 7] = [
    "kubelet",
    "kubelite",
    "k3s-server",
    "k3s-agent",
    "containerd",
    "crio",
    "dockerd",
];

/// `PROC_PID_INIT_INO` (include/linux/proc_ns.h): the inode of the kernel's first PID namespace.
const FIRST_PID_NAMESPACE: u64 = 0xefff_fffc;

/// The cgroups that systemd and k3d move process 1 into, directly below the node's cgroup.
const INIT_CGROUPS: [&str; 2] = ["/init.scope", "/init"];

/// This node, among others on the same kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// Inode of its network namespace.
    pub netns: u32,
    /// How the programs find out whether this node created a network namespace.
    pub creators: Creators,
    /// False if only `netns` counts (`TRACER_ONLY_NETNS`).
    pub has_pods: bool,
}

/// Network namespaces that processes in this cgroup have created belong to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Creators {
    /// The ID in cgroup2.
    pub cgroup: u64,
    /// Offset of `net.rtnl`.
    pub socket_offset: u32,
    /// Offset of `cgroup.self.parent`.
    pub parent_offset: u32,
}

impl Creators {
    /// With this value, the programs rely on the namespaces that the pod sources know.
    pub const UNKNOWN: Self = Self {
        cgroup: 0,
        socket_offset: ABSENT,
        parent_offset: ABSENT,
    };

    fn of(cgroup: u64, btf: &Btf) -> Option<Self> {
        // The programs use the address of the parent's member `self` as that of the parent, so it must be the first member.
        btf.offset("cgroup", "self").ok().filter(|at| *at == 0)?;
        Some(Self {
            cgroup,
            socket_offset: btf.offset("net", "rtnl").ok()?,
            parent_offset: btf.offset("cgroup", "self.parent").ok()?,
        })
    }
}

impl Node {
    /// `None` if everything in this kernel is to be counted. `is_shared`: the user's setting, or `None` to find out.
    pub fn find(is_shared: Option<bool>, btf: &Btf) -> Result<Option<Self>> {
        if let Some(netns) = test_settings::only_netns()? {
            return Ok(Some(Self {
                netns,
                creators: Creators::UNKNOWN,
                has_pods: false,
            }));
        }
        if is_shared == Some(false) {
            return Ok(None);
        }
        let proc = Path::new("/proc");
        let container = is_container(proc).then(|| netns_of(&proc.join("1")));
        let (netns, init) = match (container, is_shared) {
            (Some(Ok(netns)), _) => (netns, Some(1)),
            (_, Some(true)) => (netns_of(&proc.join("self"))?, None),
            (Some(Err(why)), _) => {
                tracing::warn!(
                    "the node is a container, but other nodes on its kernel are counted too: {why:#}; \
                     add CAP_SYS_PTRACE, or run in the node's network namespace with --shared-kernel on"
                );
                return Ok(None);
            }
            (None, _) => return Ok(None),
        };
        let mount = cgroup::mount_point().ok();
        let cgroup = mount.and_then(|mount| node_cgroup(&mount, init));
        let creators = cgroup.and_then(|cgroup| Creators::of(cgroup, btf));
        Ok(Some(Self {
            netns,
            creators: creators.unwrap_or(Creators::UNKNOWN),
            has_pods: true,
        }))
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "only this node (network namespace {}) and its pods are counted; the neighbour \
             tables are those of all nodes",
            self.netns
        )?;
        if self.creators == Creators::UNKNOWN {
            f.write_str(
                "; the node has no cgroup of its own, so a pod is counted only once the pod source knows it",
            )?;
        }
        Ok(())
    }
}

/// True if process 1 is the node's, and runs in a container.
///
/// Without the node's process IDs (`hostPID`), process 1 is that of the agent's own container, on real nodes too. No kubelet
/// and no container runtime is visible then.
fn is_container(proc: &Path) -> bool {
    let pids = fs::metadata(proc.join("self/ns/pid"));
    // Only the kernel's first network namespace has this file (`neigh_table_init`, net/core/neighbour.c).
    pids.is_ok_and(|pids| pids.ino() != FIRST_PID_NAMESPACE)
        && proc.join("1/net/stat").exists()
        && !proc.join("1/net/stat/arp_cache").exists()
        && runs_node_program(proc)
}

fn runs_node_program(proc: &Path) -> bool {
    let processes = fs::read_dir(proc).into_iter().flatten().flatten();
    processes
        .filter_map(|process| fs::read_to_string(process.path().join("comm")).ok())
        .any(|name| NODE_PROGRAMS.contains(&name.trim_end()))
}

/// The inode of a process's network namespace.
fn netns_of(process: &Path) -> Result<u32> {
    let path = process.join("ns/net");
    let file = fs::metadata(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(u32::try_from(file.ino())?)
}

/// The ID of the cgroup that holds all processes of the node. `init` is the node's first process, if it is visible.
fn node_cgroup(mount: &Path, init: Option<u32>) -> Option<u64> {
    let id = |path: &Path| Some(fs::metadata(path).ok()?.ino()).filter(|id| *id != ROOT_INODE);
    // A node with a cgroup namespace has mounted only its own part of the hierarchy.
    id(mount).or_else(|| id(&cgroup_around(mount, init?)?))
}

/// The cgroup that a container was started in, by its first process. `/proc/PID/cgroup` does not help: its path depends on
/// the reader's cgroup namespace.
fn cgroup_around(mount: &Path, init: u32) -> Option<PathBuf> {
    let folder = |path: &str| mount.join(path.trim_start_matches('/'));
    let mut found = None;
    cgroup::walk(mount, "/", |_, path| {
        let processes = fs::read_to_string(folder(path).join("cgroup.procs")).unwrap_or_default();
        if processes.lines().any(|pid| pid.parse() == Ok(init)) {
            let above = INIT_CGROUPS.iter().find_map(|name| path.strip_suffix(name));
            found = Some(folder(above.unwrap_or(path)));
        }
    });
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, file: &str, text: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    fn the_nodes_cgroup_is_the_one_above_that_of_its_init() {
        for (init, node) in [
            ("docker/a/init.scope", "docker/a"),
            ("docker/a/init", "docker/a"),
            ("docker/a", "docker/a"),
        ] {
            let mount = tempfile::tempdir().unwrap();
            // The kernel shows 0 for processes of other PID namespaces.
            write(mount.path(), "docker/b/init.scope/cgroup.procs", "0\n11\n");
            write(mount.path(), &format!("{init}/cgroup.procs"), "7\n1\n");
            assert_eq!(
                cgroup_around(mount.path(), 1),
                Some(mount.path().join(node))
            );
            assert_eq!(cgroup_around(mount.path(), 2), None);
        }
    }
}
