//! The Linux capabilities that the agent uses, and what it needs each for.
//!
//! [`NEEDS`] is the only list of them. `tracer doctor` prints it, and a test compares it with docs/security.md, the
//! manifests and the systemd unit.

use std::fs;

use anyhow::{Result, bail};
use rustix::thread::{CapabilitySet, capabilities};

/// A capability, what it is for, and whether the agent requires it.
pub struct Need {
    /// As in capabilities(7).
    pub name: &'static str,
    /// What it enables.
    pub purpose: &'static str,
    /// What is lost without it.
    pub without: &'static str,
    /// True if the agent cannot start without it.
    pub required: bool,
    set: CapabilitySet,
}

/// All capabilities that tracer uses.
pub const NEEDS: &[Need] = &[
    Need {
        name: "CAP_BPF",
        purpose: "loading the eBPF programs",
        without: "nothing can be traced: the agent exits with an error",
        required: true,
        set: CapabilitySet::BPF,
    },
    Need {
        name: "CAP_PERFMON",
        purpose: "reading kernel memory in the programs, attaching them to tracepoints",
        without: "nothing can be traced: the agent exits with an error",
        required: true,
        set: CapabilitySet::PERFMON,
    },
    Need {
        name: "CAP_NET_ADMIN",
        purpose: "attaching to the root of cgroup2, for lookups; reading the firewall's rules",
        without: "lookups cannot be followed: the agent exits with an error",
        required: true,
        set: CapabilitySet::NET_ADMIN,
    },
    Need {
        name: "CAP_SYSLOG",
        purpose: "addresses of kernel functions, which show what removed a neighbour entry or dropped a \
                  packet",
        without: "hooks `gc` and `drops` are degraded: forced collections count as `other`, and over IPv6 \
                  `neighbour_unresolved` shows as `dropped`. Before Linux 5.18, `neighbour_unresolved` and \
                  `netfilter` both show as `dropped`, and queries that netfilter refuses in their own pod \
                  are not seen",
        required: false,
        set: CapabilitySet::SYSLOG,
    },
    Need {
        name: "CAP_SYS_PTRACE",
        purpose: "network namespaces of pods' processes",
        without: "neighbour entries show as `(unknown)`; lookups and connections keep their names by \
                  cgroup; `tracer why` does not see the sockets and search lists of pods",
        required: false,
        set: CapabilitySet::SYS_PTRACE,
    },
    Need {
        name: "CAP_SYS_ADMIN",
        purpose: "addresses and settings that only a process inside a network namespace can read; \
                  not in the default: `exactNamespaces: true` adds it",
        without: "a pod's range of local ports is not read; packets that a router drops for a \
                  namespace of `ip netns` show as `(unknown)`",
        required: false,
        set: CapabilitySet::SYS_ADMIN,
    },
];

/// `PROC_USER_INIT_INO` (include/linux/proc_ns.h): the first user namespace.
const FIRST_USER_NAMESPACE: &str = "user:[4026531837]";

/// True if the process has the capability, and not only inside a user namespace. `CAP_SYS_ADMIN` includes the newer
/// `CAP_BPF` and `CAP_PERFMON`.
pub fn has(need: &Need) -> bool {
    let Ok(sets) = capabilities(None) else {
        return false;
    };
    let stand_in = (need.set == CapabilitySet::BPF || need.set == CapabilitySet::PERFMON)
        && sets.effective.contains(CapabilitySet::SYS_ADMIN);
    (sets.effective.contains(need.set) || stand_in) && !in_user_namespace()
}

/// True if the process is in a user namespace of its own, as in rootless containers. Root has all capabilities there, but
/// only over that namespace.
pub fn in_user_namespace() -> bool {
    fs::read_link("/proc/self/ns/user").is_ok_and(|link| link.as_os_str() != FIRST_USER_NAMESPACE)
}

/// The names of the required capabilities that are missing.
pub fn missing() -> Vec<&'static str> {
    NEEDS
        .iter()
        .filter(|need| need.required && !has(need))
        .map(|need| need.name)
        .collect()
}

/// Fails if a required capability is missing.
pub fn check() -> Result<()> {
    let missing = missing();
    if !missing.is_empty() {
        let what_to_do = match (in_user_namespace(), missing.len()) {
            (true, _) => {
                "the process is root in a user namespace of its own only: run it outside, as root"
            }
            (false, 1) => "run as root, or give the process it",
            (false, _) => "run as root, or give the process them",
        };
        bail!("{} missing: {what_to_do}", missing.join(", "));
    }
    Ok(())
}
