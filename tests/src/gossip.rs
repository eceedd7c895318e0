//! A real gossip cluster: serf (the member list of Consul) in network namespaces that stand for nodes, on one
//! segment, and a way to make one of them sick.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::cgroup::Cgroup;
use crate::clock::second_of;
use crate::netns::{DEVICE, Lab, Netns};
use crate::process::{Collected, Reaped, collect};
use crate::unpacked;
use crate::wait::{ensure, eventually};

/// Package and program.
const SERF: &str = "serf";
/// Each node is in two clusters, as Consul's servers are: one of the site, one of all sites. Their ports on UDP and
/// TCP, and those of the command line.
const POOLS: [(u16, u16); 2] = [(7946, 7373), (7947, 7374)];

/// What is done to a sick node, as to a machine that its host forgets.
pub const FAULT: &str = "stands still for 6 s of each 10 s";

/// One node: a namespace, and a cgroup with all its processes, which are serfs.
#[derive(Debug)]
pub struct Member {
    /// Its name, in serf and to tracer.
    pub name: String,
    /// Its namespace.
    pub netns: Arc<Netns>,
    number: u8,
    serfs: [(Reaped, Collected); POOLS.len()],
    // After the processes, which must be gone when it goes.
    cgroup: Cgroup,
}

impl Member {
    fn start(lab: &Lab, number: u8) -> Self {
        let name = format!("n{number}");
        let netns = Arc::new(Netns::new(&name));
        let index = 100 + u32::from(number);
        netns.ip_batch(&format!(
            "link add {DEVICE} index {index} type veth peer name {name} netns {}\n\
             address add {}/24 dev {DEVICE}\nlink set {DEVICE} up",
            lab.hub.name(),
            address(number)
        ));
        lab.hub.ip_batch(&format!(
            "link set {name} master gossip\nlink set {name} up"
        ));
        let cgroup = Cgroup::make(&name);
        let serfs = POOLS.map(|(port, command_port)| {
            let mut serf = netns.run(|| {
                // Other tests must not hold up a healthy member: tracer would rightly list even one late answer.
                Command::new("nice")
                    .args(["-n", "-20"])
                    .arg(unpacked::program(SERF, SERF))
                    .args(["agent", "-log-level=debug", "-retry-interval=1s"])
                    .arg(format!("-rpc-addr=127.0.0.1:{command_port}"))
                    .arg(format!("-node={name}"))
                    .arg(format!("-bind={}:{port}", address(number)))
                    .arg(format!("-retry-join={}:{port}", address(1)))
                    .env("TZ", "UTC")
                    .stdin(Stdio::null())
                    .stdout(Stdio::piped())
                    .stderr(Stdio::null())
                    .spawn()
                    .expect("serf runs")
            });
            let said = collect(serf.stdout.take().expect("stdout is piped"));
            cgroup.take_in(serf.id());
            (Reaped(serf), said)
        });
        Self {
            name,
            netns,
            number,
            serfs,
            cgroup,
        }
    }

    /// Where the others find it.
    pub fn address(&self) -> IpAddr {
        address(self.number)
    }

    /// What its serfs have logged, one behind the other.
    pub fn log(&self) -> String {
        self.serfs.iter().map(|(_, said)| said.text()).collect()
    }

    /// How often its serfs suspected a member, as they logged it.
    pub fn suspected(&self, member: &str) -> usize {
        let line = format!("memberlist: Suspect {member} has failed");
        self.log().lines().filter(|l| l.contains(&line)).count()
    }

    /// When its serfs gave up to wait for an answer on a connection to this address, as they logged it: seconds since midnight,
    /// UTC.
    pub fn waited(&self, address: IpAddr) -> Vec<f64> {
        let words = ["read tcp", &format!("->{address}:"), "i/o timeout"];
        let log = self.log();
        let lines = log.lines();
        let lines = lines.filter(|line| words.iter().all(|word| line.contains(word)));
        // `2026/12/21 17:44:06 [ERR] …`
        let times = lines.filter_map(|line| line.split_whitespace().nth(1));
        times.map(|time| second_of(&format!("T{time}"))).collect()
    }

    /// `Ok` once each of its serfs has seen so many members; panics if one has ended.
    fn check(&mut self, nodes: usize) -> Result<(), String> {
        for (serf, said) in &mut self.serfs {
            let ended = serf.0.try_wait().expect("child can be waited for");
            assert!(ended.is_none(), "serf ended ({ended:?}): {}", said.text());
            let joined = said.text().matches("EventMemberJoin: ").count();
            ensure(joined >= nodes, || {
                format!("{} knows {joined} of {nodes}: {}", self.name, said.text())
            })?;
        }
        Ok(())
    }
}

fn address(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 88, 0, number).into()
}

/// The cluster.
#[derive(Debug)]
pub struct GossipCluster {
    /// Its nodes.
    pub members: Vec<Member>,
    // Last: the segment and the host's lock.
    _lab: Lab,
}

impl GossipCluster {
    /// So many nodes, of which every one knows every other as alive.
    pub fn start(nodes: u8) -> Self {
        let lab = Lab::new();
        lab.hub
            .ip_batch("link add gossip type bridge\nlink set gossip up");
        let members = (1..=nodes).map(|n| Member::start(&lab, n)).collect();
        let mut gossip = Self { members, _lab: lab };
        // What gossip has lost comes with the next exchange of everything, each 30 s.
        eventually(Duration::from_secs(75), || {
            let mut members = gossip.members.iter_mut();
            members.try_for_each(|member| member.check(nodes.into()))
        });
        gossip
    }

    /// A member by its name.
    pub fn member(&self, name: &str) -> &Member {
        let found = self.members.iter().find(|member| member.name == name);
        found.unwrap_or_else(|| panic!("there is no {name}"))
    }

    /// Ground truth: how often each member was suspected by the others.
    pub fn suspicions(&self) -> Vec<(&str, usize)> {
        let of = |name: &str| -> usize {
            let others = self.members.iter().filter(|member| member.name != name);
            others.map(|member| member.suspected(name)).sum()
        };
        let members = self.members.iter().map(|member| member.name.as_str());
        members.map(|name| (name, of(name))).collect()
    }

    /// Ground truth: connections to a member on which the others' serf waited in vain for an answer, as it logged
    /// them.
    pub fn unanswered(&self, name: &str) -> usize {
        let to = self.member(name).address();
        let others = self.members.iter().filter(|member| member.name != name);
        others.map(|member| member.waited(to).len()).sum()
    }

    /// Ground truth: the timeouts that the other members logged for each other. If there is one, the machine has held up a
    /// healthy member.
    pub fn timeouts_without(&self, name: &str) -> String {
        let address = format!("{}:", self.member(name).address());
        let others = self.members.iter().filter(|member| member.name != name);
        let logs: String = others.map(Member::log).collect();
        let is_one = |line: &&str| line.contains("i/o timeout") && !line.contains(&address);
        logs.split_inclusive('\n').filter(is_one).collect()
    }

    /// Makes a member sick until the guard goes.
    pub fn disturb(&self, name: &str) -> FaultyMember {
        let member = self.member(name);
        let [still, runs] = [6, 4].map(Duration::from_secs);
        let well = Arc::new(AtomicBool::new(false));
        let file = member.cgroup.path().join("cgroup.freeze");
        let ends = Arc::clone(&well);
        let turns = thread::spawn(move || {
            // Its last word is always that it may run. Without the file the member is gone.
            while !ends.load(Ordering::Relaxed) {
                for (word, time) in [("1", still), ("0", runs)] {
                    if fs::write(&file, word).is_err() {
                        return;
                    }
                    thread::park_timeout(time);
                }
            }
        });
        FaultyMember {
            turns: Some((well, turns)),
        }
    }
}

/// A sick member; it is well again when this is dropped.
#[derive(Debug)]
pub struct FaultyMember {
    turns: Option<(Arc<AtomicBool>, JoinHandle<()>)>,
}

impl Drop for FaultyMember {
    fn drop(&mut self) {
        if let Some((well, turns)) = self.turns.take() {
            well.store(true, Ordering::Relaxed);
            turns.thread().unpark();
            // It cannot panic.
            let _ = turns.join();
        }
    }
}
