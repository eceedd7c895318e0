//! A stand-in for the load balancers of Cilium and Calico: programs at the root of cgroup2 that refuse the calls to one
//! Service, or connect their sockets to a backend.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

pub use crate::balancer_program::Verdict;
use crate::balancer_program::{NAME, program};
use crate::bpffs::BpfFs;
use crate::process::check;

/// The programs for one Service. Detached on drop.
#[derive(Debug)]
pub struct StandinBalancer {
    calls: [&'static str; 2],
    bpffs: BpfFs,
}

impl StandinBalancer {
    /// Attaches them behind the programs that are there.
    pub fn attach(service: SocketAddr, verdict: Verdict) -> Self {
        Self::attach_with(service, verdict, &["multi"])
    }

    fn attach_with(service: SocketAddr, verdict: Verdict, flags: &[&str]) -> Self {
        let calls = if service.is_ipv4() {
            ["connect4", "sendmsg4"]
        } else {
            ["connect6", "sendmsg6"]
        };
        let balancer = Self {
            calls,
            bpffs: BpfFs::mount(),
        };
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        let file = folder.path().join("program.o");
        fs::write(&file, program(&[(service, verdict)])).expect("files can be written");
        for call in calls {
            let mut load = Command::new("bpftool");
            load.args(["prog", "load"])
                .arg(&file)
                .arg(balancer.bpffs.join(call));
            check(load.args(["type", &format!("cgroup/{call}")]));
            check(balancer.bpftool("attach", call).args(flags));
        }
        balancer
    }

    /// True once another program runs after these.
    pub fn is_followed(&self) -> bool {
        let mut list = Command::new("bpftool");
        let output = list
            .args(["cgroup", "show"])
            .arg(crate::cgroup::mount())
            .output();
        let text = String::from_utf8(output.expect("bpftool runs").stdout).expect("it is text");
        self.calls.iter().all(|call| {
            // Newer versions write `cgroup_inet4_connect`.
            let (verb, family) = call.split_at(call.len() - 1);
            let is_for_call = |line: &&str| {
                let kind = line.split_whitespace().nth(1).unwrap_or_default();
                kind.contains(verb) && kind.contains(family)
            };
            let hindmost = text.lines().rfind(is_for_call);
            hindmost.is_some_and(|line| !line.contains(NAME))
        })
    }

    fn bpftool(&self, verb: &str, call: &str) -> Command {
        let mut command = Command::new("bpftool");
        command.args(["cgroup", verb]).arg(crate::cgroup::mount());
        command.args([call, "pinned"]).arg(self.bpffs.join(call));
        command
    }
}

impl Drop for StandinBalancer {
    fn drop(&mut self) {
        for call in self.calls {
            if !self
                .bpftool("detach", call)
                .status()
                .is_ok_and(|of| of.success())
            {
                eprintln!("cannot detach the stand-in from {call}");
            }
        }
    }
}
