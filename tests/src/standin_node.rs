//! A stand-in for a node that is a container, as Docker starts it without a cgroup namespace: its own processes, network
//! namespace and cgroup. Its process 1 is `sleep` under another name. `cargo xtask cluster` has nodes with a real kubelet.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;

use crate::agent::Agent;
use crate::cgroup::Cgroup;
use crate::netns::Netns;
use crate::process::Reaped;
use crate::wait::eventually;

/// Runs the command in its other arguments in the cgroup that the first one names.
const IN_CGROUP: [&str; 3] = ["sh", "-ec", r#"echo $$ > "$0/cgroup.procs"; exec "$@""#];

/// The node. Its processes end when it is dropped.
#[derive(Debug)]
pub struct StandinNode {
    /// Its own network namespace.
    pub netns: Arc<Netns>,
    /// Its process 1, by the ID that it has outside.
    init: String,
    // Before the cgroup, which must be empty when it goes.
    _unshare: Reaped,
    cgroup: Cgroup,
    _folder: TempDir,
}

impl StandinNode {
    /// Starts one whose process 1 is called `kubelet`.
    pub fn start(name: &str) -> Self {
        Self::start_with(name, "kubelet", true)
    }

    /// Starts one whose process 1 has this name. Without `own_network`, it stays in the test's network namespace.
    pub fn start_with(name: &str, program: &str, own_network: bool) -> Self {
        let netns = Arc::new(Netns::new(name));
        let cgroup = Cgroup::make(name);
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        let link = folder.path().join(program);
        symlink("/bin/sleep", &link).expect("the folder can be written");
        let mut command = Command::new(IN_CGROUP[0]);
        command.args(&IN_CGROUP[1..]).arg(cgroup.path());
        if own_network {
            let net = format!("--net={}", netns.path().display());
            command.args(["nsenter", &net]);
        }
        // Namespaces that get a name later must be visible inside. A node does not see the name of its own.
        command.args([
            "unshare",
            "--pid",
            "--kill-child",
            "--mount-proc",
            "--propagation=slave",
        ]);
        command
            .args(["sh", "-ec", r#"mount --bind /dev/null "$0"; exec "$@""#])
            .arg(netns.path());
        let unshare = Reaped(command.arg(link).arg("600").spawn().expect("sh runs"));
        let init = eventually(Duration::from_secs(10), || {
            let all = fs::read_to_string(cgroup.path().join("cgroup.procs")).unwrap_or_default();
            let name_of = |pid: &str| fs::read_to_string(format!("/proc/{pid}/comm"));
            let mut pids = all.lines();
            let init = pids.find(|pid| name_of(pid).is_ok_and(|name| name.trim() == program));
            init.map(str::to_owned).ok_or("process 1 has not started")
        });
        Self {
            netns,
            init,
            _unshare: unshare,
            cgroup,
            _folder: folder,
        }
    }

    /// A network namespace that a process of this node creates, as its container runtime would.
    pub fn pod(&self, label: &str) -> Arc<Netns> {
        let cgroup = self.cgroup.path().to_str().expect("the path is text");
        Arc::new(Netns::made_by(&[&IN_CGROUP[..], &[cgroup]].concat(), label))
    }

    /// What runs a program as a pod with `hostPID: true` and `hostNetwork: false`: it sees the node's processes, and stays in
    /// the test's network namespace.
    pub fn enter(&self) -> [&str; 5] {
        ["nsenter", "--pid", "--mount", "--target", &self.init]
    }

    /// An agent on this node, started so. It ends with the node.
    pub fn agent(&self, arguments: &[&str]) -> Agent {
        let mut agent = Agent::launch(&self.enter(), arguments);
        agent.wait_ready();
        agent
    }
}
