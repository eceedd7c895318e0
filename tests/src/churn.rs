//! A node on which pods replace each other. A pod is a shell with a cgroup and a network namespace without a name. It gets the
//! address and the interface index of its slot, and the kernel reuses the inodes. The API server is a stand-in.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::UdpSocket;
use std::process::{ChildStdout, Command, Stdio};
use std::time::SystemTime;

use serde_json::json;
use standin_apiserver::StandinApiserver;
use tempfile::TempDir;

use crate::bpffs::BpfFs;
use crate::cgroup::Cgroup;
use crate::nft::Rules;
use crate::process::Reaped;
use crate::rights::{OF_CHART, root_with, words};
use crate::{Agent, Lab};

/// The node's addresses. Its DNS server never answers, it refuses connections, and its firewall drops other datagrams.
pub const GATEWAYS: [&str; 3] = ["10.8.0.1", "10.8.0.2", "10.8.0.3"];
/// A pod calls this port plus its number, so that each failure shows who made it.
pub const PORTS: usize = 20_000;

/// See the module.
pub struct Node {
    /// Its API server.
    pub api: StandinApiserver,
    /// Every node has the agent's own pod, which shows where the pods' cgroups are.
    _own_pod: Cgroup,
    cgroup: Cgroup,
    state: BpfFs,
    folder: TempDir,
    _dns: UdpSocket,
    _firewall: Rules,
    /// Its hub is the node's network namespace.
    pub lab: Lab,
}

/// What a pod was, and what it has done.
#[derive(Clone, Debug, Default)]
pub struct Truth {
    /// Given once.
    pub number: usize,
    /// In the namespace `shop`.
    pub name: String,
    /// Of its object.
    created: String,
    /// The neighbour entries that it has needed.
    pub neighbours: u64,
}

impl Truth {
    /// Its uid.
    pub fn uid(&self) -> String {
        format!("3f2b4c1d-0000-4000-8000-{:012}", self.number)
    }
}

/// A running pod.
pub struct Pod {
    /// So far.
    pub truth: Truth,
    slot: usize,
    output: BufReader<ChildStdout>,
    // Before the cgroup, which must be empty when it goes.
    shell: Reaped,
    _cgroup: Cgroup,
}

impl Node {
    /// Without pods and without an agent.
    pub fn start() -> Self {
        let lab = Lab::new();
        let hub = &lab.hub;
        hub.sysctl("ipv4/ip_forward", "1");
        hub.ip_batch(
            &GATEWAYS
                .map(|ip| format!("address add {ip}/32 dev lo"))
                .join("\n"),
        );
        hub.ip_batch(
            "link add out index 9 type veth peer name far\nlink set far up\nlink set out up\n\
             address add 10.9.0.1/24 dev out",
        );
        hub.sysctl("ipv4/neigh/out/mcast_solicit", "600");
        let dns = hub.udp((GATEWAYS[0], 53));
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&dns, 1 << 24)
            .expect("root may enlarge the buffer");
        let cgroup = Cgroup::make("kubepods");
        Self {
            api: StandinApiserver::start(),
            _own_pod: cgroup.below("pod3f2b4c1d-0000-4000-9000-000000000000", "tracer"),
            cgroup,
            state: BpfFs::mount(),
            folder: tempfile::tempdir().expect("temporary folders can be made"),
            _dns: dns,
            _firewall: Rules::drop(hub, "prerouting", &format!("udp dport {PORTS}-29999")),
            lab,
        }
    }

    /// An agent with the chart's capabilities, which continues the work of the last one.
    pub fn agent(&self) -> Agent {
        let mut capabilities = OF_CHART.to_vec();
        // Of the supported kernels, only this one counts maps against RLIMIT_MEMLOCK.
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").expect("/proc is mounted");
        capabilities.extend(release.starts_with("5.10.").then_some("sys_resource"));
        let mut wrapper = root_with(&capabilities);
        let config = self.api.kubeconfig(self.folder.path());
        wrapper.extend(["env".into(), format!("KUBECONFIG={}", config.display())]);
        let state = self.state.join("tracer").display().to_string();
        let flags = [
            "--node=lab",
            "--pods=kubernetes",
            "--dns-timeout=2s",
            "--state-dir",
            &state,
        ];
        let mut agent = Agent::launch(&words(&wrapper), &flags);
        agent.wait_ready();
        agent
    }

    /// Starts a pod. As in a cluster, its object exists first, and lacks the address until [`Self::report_address`].
    pub fn start_pod(&self, slot: usize, number: usize, name: &str) -> Pod {
        let truth = Truth {
            number,
            name: name.to_owned(),
            created: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            ..Truth::default()
        };
        self.apply(&truth, None);
        let cgroup = self.cgroup.below(&format!("pod{}", truth.uid()), "main");
        let mut shell = Command::new("unshare")
            .args(["--net", "bash", "--norc", "-e"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("unshare runs");
        let pid = shell.id();
        cgroup.take_in(pid);
        let mut pod = Pod {
            truth,
            slot,
            output: BufReader::new(shell.stdout.take().expect("stdout is piped")),
            shell: Reaped(shell),
            _cgroup: cgroup,
        };
        pod.run("echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6");
        let address = pod.address();
        self.lab.hub.ip_batch(&format!(
            "link add slot{slot} index {} type veth peer name eth0 netns {pid}\n\
             link set slot{slot} up\nroute add {address} dev slot{slot}",
            100 + slot
        ));
        pod.run(&format!(
            "ip -batch - <<<'link set eth0 up\naddress add {address}/16 dev eth0\nroute add default via {}'",
            GATEWAYS[0]
        ));
        pod
    }

    /// Puts a pod's address into its object.
    pub fn report_address(&self, pod: &Pod) {
        self.apply(&pod.truth, Some(&pod.address()));
    }

    fn apply(&self, pod: &Truth, address: Option<&str>) {
        let object = json!({
            "metadata": {"namespace": "shop", "name": pod.name, "uid": pod.uid(), "creationTimestamp": pod.created},
            "spec": {"nodeName": "lab"},
            "status": {"phase": "Running", "podIP": address},
        });
        self.api.apply("pods", &pod.uid(), object);
    }

    /// Kills a pod and frees its slot. Its object stays.
    pub fn kill(&self, pod: Pod) -> Truth {
        self.lab.hub.ip(&format!("link del slot{}", pod.slot));
        pod.truth
    }
}

impl Pod {
    /// That of its slot.
    pub fn address(&self) -> String {
        format!("10.8.1.{}", 1 + self.slot)
    }

    /// Runs a command that must succeed.
    pub fn run(&mut self, command: &str) {
        let input = self.shell.0.stdin.as_mut().expect("stdin is piped");
        writeln!(input, "{command}\necho done").expect("the shell reads");
        let mut line = String::new();
        self.output.read_line(&mut line).expect("the shell writes");
        assert_eq!(line, "done\n", "{command}");
    }

    /// Makes so many calls of each kind: a lookup of `pNUMBER.test` that it does not wait for, a datagram that is dropped, and
    /// a connect that is refused.
    pub fn fail(&mut self, calls: usize) {
        let number = self.truth.number;
        let (port, dns) = (PORTS + number, GATEWAYS[0]);
        for to in GATEWAYS.iter().cycle().take(calls) {
            self.run(&format!(
                r"exec {{lookup}}>/dev/udp/{dns}/53
                printf 'id\1\0\0\1\0\0\0\0\0\0\5p{number:04}\4test\0\0\1\0\1' >&$lookup
                echo >/dev/udp/{to}/{port}
                if true 2>/dev/null >/dev/tcp/{to}/{port}; then exit; fi"
            ));
        }
        self.truth.neighbours = self.truth.neighbours.max(calls.min(GATEWAYS.len()) as u64);
    }
}
