//! The programs that the tests need.

use anyhow::Result;

use crate::{
    dist,
    setup::{self, Tool},
};

/// What the end-to-end tests make their labs with.
const TOOLS: &[Tool] = &[
    Tool {
        program: "ip",
        package: "iproute2",
    },
    Tool {
        program: "tmux",
        package: "tmux",
    },
    Tool {
        program: "nft",
        package: "nftables",
    },
    Tool {
        program: "iptables-legacy",
        package: "iptables",
    },
    Tool {
        program: "conntrack",
        package: "conntrack",
    },
    Tool {
        program: "tcpdump",
        package: "tcpdump",
    },
    Tool {
        program: "ethtool",
        package: "ethtool",
    },
    Tool {
        program: "dnsmasq",
        package: "dnsmasq-base",
    },
    Tool {
        program: "dig",
        package: "bind9-dnsutils",
    },
    Tool {
        program: "musl-gcc",
        package: "musl-tools",
    },
    Tool {
        program: "/usr/include/ares.h",
        package: "libc-ares-dev",
    },
    Tool {
        program: "runc",
        package: "runc",
    },
    Tool {
        program: "/usr/lib/cni/bridge",
        package: "containernetworking-plugins",
    },
    Tool {
        program: "bpftool",
        package: "bpftool",
    },
    Tool {
        program: "curl",
        package: "curl",
    },
    Tool {
        program: "openssl",
        package: "openssl",
    },
    Tool {
        program: "pgrep",
        package: "procps",
    },
    Tool {
        program: "/lib/systemd/systemd",
        package: "systemd",
    },
    Tool {
        program: "shellcheck",
        package: "shellcheck",
    },
];

/// The same, of packages that would start a daemon if they were installed.
const UNPACKED: &[Tool] = &[
    Tool {
        program: "prometheus",
        package: "prometheus",
    },
    Tool {
        program: "prometheus-alertmanager",
        package: "prometheus-alertmanager",
    },
    Tool {
        program: "containerd",
        package: "containerd",
    },
    Tool {
        program: "serf",
        package: "serf",
    },
];

/// Installs or fetches what is missing for the tests on this kernel.
pub fn for_host() -> Result<()> {
    setup::unpacked::ensure(UNPACKED)?;
    setup::unpacked::busybox()?;
    setup::real_programs::ensure_packages()?;
    let tools = [TOOLS, setup::kubernetes::TOOLS, dist::TOOLS].concat();
    setup::ensure_tools(&tools)?;
    dist::fetch_crates()?;
    setup::kubernetes::Kubernetes::ensure().map(drop)
}
