//! Replays a failure on a small node, and compares the verdicts of `tracer why` with the true cause.
//!
//! The agent runs in the node's network namespace, so that it has the node's routes and connection tracking. A case runs
//! for IPv4 and IPv6 at the same time, each with its own pods. Every case also checks that `tracer top` marks the pods
//! that `tracer why` reports.
//!
//! `TRACER_RECORD=DIR` keeps a recording and the verdicts of each case.

pub mod apps;
pub mod causes;
mod network;
pub mod traces;
mod verdicts;

use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crate::host::Settings;
use crate::netns::{DEVICE, Pod};
use crate::recordings::SaveOnPanic;
use crate::{Agent, Family, Lab, Netns};

pub use network::shell;
use verdicts::Results;

/// A pod that uses one address family.
#[derive(Debug)]
pub struct Host {
    /// Its network namespace.
    pub netns: Arc<Netns>,
    /// `NAMESPACE/POD`, as tracer shows it.
    pub name: String,
    /// Its address.
    pub ip: IpAddr,
    /// The node's address on its link.
    pub gateway: IpAddr,
    /// The node's device on its link.
    pub link: String,
    /// An unused address of its subnet.
    pub spare: IpAddr,
}

impl Host {
    /// Routes the pod through the hub.
    pub fn new(lab: &Lab, pod: Pod, family: Family) -> Self {
        let (gateway, link) = (pod.hub(family), pod.link());
        // Without segmentation offload, packets have the size that they would have on a wire.
        pod.netns.ip_batch(&format!(
            "route add default via {gateway}\nlink set {DEVICE} gso_max_segs 1"
        ));
        if family == Family::V6 {
            // The source of neighbour solicitations for forwarded packets.
            lab.hub
                .ip(&format!("address add fe80::1/64 dev {link} nodad"));
        }
        Self {
            name: format!("(netns)/{}", pod.netns.name()),
            ip: pod.address(family),
            spare: pod.neighbour(family, 9),
            gateway,
            link,
            netns: pod.netns,
        }
    }

    /// One of its ports.
    pub fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip, port)
    }
}

impl Drop for Host {
    /// Ends its connections, which would otherwise keep resending lost packets during the next test.
    fn drop(&mut self) {
        // For kernels that cannot destroy sockets.
        self.netns.sysctl("ipv4/tcp_orphan_retries", "1");
        let killed = self.netns.run(|| {
            Command::new("ss")
                .args(["--kill", "--tcp", "--numeric"])
                .output()
        });
        if let Err(error) = killed {
            eprintln!("cannot end the connections of {}: {error}", self.name);
        }
    }
}

/// The node, as the replay for one address family sees it.
#[derive(Debug)]
pub struct Case<'a> {
    /// The family of all addresses.
    pub family: Family,
    /// The node's network namespace.
    pub node: &'a Arc<Netns>,
    /// The node's agent.
    pub agent: &'a Agent,
    lab: &'a Mutex<Lab>,
    results: &'a Results,
}

impl Case<'_> {
    /// The value for this family.
    pub fn pick<T>(&self, v4: T, v6: T) -> T {
        match self.family {
            Family::V4 => v4,
            Family::V6 => v6,
        }
    }

    /// The agent's metrics.
    pub fn metrics(&self) -> crate::metrics::Metrics {
        self.node.run(|| self.agent.metrics())
    }

    /// Waits until a pod's series with this name and these further labels add up to `expected`.
    pub fn await_count(&self, host: &Host, name: &str, labels: &[(&str, &str)], expected: u64) {
        let labels = [&host.netns.labels(), labels].concat();
        let limit = Duration::from_secs(10);
        self.node
            .run(|| self.agent.await_count(limit, name, &labels, expected));
    }

    /// Runs `f` while a setting of the whole machine has another value.
    pub fn with_setting(&self, path: &str, value: usize, f: impl FnOnce()) {
        let mut lab = self.lab.lock().expect("no other replay has failed");
        let _changed = Settings::set(lab.lock(), &[(path.to_owned(), value.to_string())]);
        f();
    }
}

/// Replays a case over IPv4 and IPv6, with pods of these names.
pub fn replay<const N: usize>(names: [&str; N], case: impl Fn(&Case, &mut [Host; N]) + Sync) {
    replay_over(&Family::ALL, names, case);
}

/// Replays a case over some families only.
pub fn replay_over<const N: usize>(
    families: &[Family],
    names: [&str; N],
    case: impl Fn(&Case, &mut [Host; N]) + Sync,
) {
    replay_with(&[], families, names, case);
}

/// The same with more arguments for the agent.
pub fn replay_with<const N: usize>(
    arguments: &[&str],
    families: &[Family],
    names: [&str; N],
    case: impl Fn(&Case, &mut [Host; N]) + Sync,
) {
    replay_dyn(arguments, families, names, &case);
}

/// Compiled once for each number of pods, and not for each test.
fn replay_dyn<const N: usize>(
    arguments: &[&str],
    families: &[Family],
    names: [&str; N],
    case: &(dyn Fn(&Case, &mut [Host; N]) + Sync),
) {
    let lab = Mutex::new(Lab::new());
    let unshared = lab.lock().expect("it is new");
    let node = Arc::clone(&unshared.hub);
    node.sysctl("ipv4/ip_forward", "1");
    node.sysctl("ipv6/conf/all/forwarding", "1");
    for scope in ["all", "default"] {
        node.sysctl(&format!("ipv4/conf/{scope}/rp_filter"), "0");
    }
    let mut index = 0;
    let hosts_of = |&family: &Family| {
        names.map(|name| {
            index += 1;
            let pod = unshared.pod(&format!("{name}-{}", family.label()), index, 1);
            Host::new(&unshared, pod, family)
        })
    };
    let mut hosts: Vec<[Host; N]> = families.iter().map(hosts_of).collect();
    drop(unshared);

    let agent = node.run(|| Agent::start(&[&["--dns-timeout", "1s"], arguments].concat()));
    let results = Results::default();
    let _evidence = SaveOnPanic(agent.socket());
    thread::scope(|scope| {
        for (&family, hosts) in families.iter().zip(&mut hosts) {
            let of_family = Case {
                family,
                node: &node,
                agent: &agent,
                lab: &lab,
                results: &results,
            };
            // Recordings get their names from the thread.
            let test = thread::current().name().unwrap_or("case").to_owned();
            thread::Builder::new()
                .name(test)
                .spawn_scoped(scope, move || case(&of_family, hosts))
                .expect("threads can be started");
        }
    });
    results.finish(&agent, hosts.as_flattened());
    agent.stop_cleanly();
}
