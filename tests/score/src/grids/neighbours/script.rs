//! The commands of a cell, and pieces that several cells use.

use anyhow::Result;
use cluster::places::{pair::Pair, path::Host};

type Step = (Host, String);
/// Takes the seconds since the start, and returns true if the step is due.
type Schedule = fn(usize) -> bool;

#[derive(Default)]
pub struct Script {
    start: Vec<Step>,
    /// Only what other cells need is restored. The pods are deleted anyway.
    undo: Vec<Step>,
    timed: Vec<(Schedule, Step)>,
}

impl Script {
    pub fn run(&mut self, host: Host, commands: impl Into<String>) {
        self.start.push((host, commands.into()));
    }

    pub fn undo(&mut self, host: Host, commands: impl Into<String>) {
        self.undo.push((host, commands.into()));
    }

    pub fn at(&mut self, when: Schedule, host: Host, commands: String) {
        self.timed.push((when, (host, commands)));
    }

    /// Adds an nftables table with one chain.
    pub fn filter(&mut self, host: Host, table: &str, chain: &str, hook: &str, rule: &str) {
        let body = format!("type filter hook {hook} priority 0; {rule};");
        self.run(
            host,
            format!("nft 'table {table} {{ chain {chain} {{ {body} }}; }}'"),
        );
        self.undo(host, format!("nft delete table {table}"));
    }

    /// Adds a network namespace whose `eth0` is connected to a bridge. The bridge's port has the namespace's name.
    pub fn attach(&mut self, host: Host, bridge: &str, name: &str) {
        let settings = format!(
            "{}; {}; ip link set eth0 up",
            sysctl("ipv6/conf/eth0/accept_dad", 0),
            announce_changes("eth0")
        );
        self.run(
            host,
            format!(
                "ip netns add {name}; ip link add {name} up master {bridge} type veth peer name eth0 netns {name}; {}",
                inside(name, &settings)
            ),
        );
        self.undo(
            host,
            format!("ip link delete {name}; ip netns delete {name}"),
        );
    }

    pub fn start(&self, pair: &Pair) -> Result<()> {
        let mut steps = self.start.iter();
        steps.try_for_each(|(host, commands)| pair.shell(*host, commands).map(drop))
    }

    pub fn tick(&self, pair: &Pair, second: usize) -> Result<()> {
        let mut due = self.timed.iter().filter(|(when, _)| when(second));
        due.try_for_each(|(_, (host, commands))| pair.shell(*host, commands).map(drop))
    }

    /// Tries all steps, the last one first.
    pub fn end(&self, pair: &Pair) -> Result<()> {
        let mut result = Ok(());
        for (host, commands) in self.undo.iter().rev() {
            result = result.and(pair.shell(*host, commands).map(drop));
        }
        result
    }

    /// The commands as text, for the saved evidence.
    pub fn lines(&self) -> Vec<String> {
        let start = self.start.iter().map(|step| ("", step));
        let timed = self.timed.iter().map(|(_, step)| ("later ", step));
        let line =
            |(when, (host, commands)): (&str, &Step)| format!("{when}in {host:?}: {commands}");
        start.chain(timed).map(line).collect()
    }
}

/// The command that changes a setting of the network namespace.
pub fn sysctl(name: &str, value: u32) -> String {
    format!("echo {value} >/proc/sys/net/{name}")
}

/// The command that runs others in a named network namespace.
pub fn inside(netns: &str, commands: &str) -> String {
    format!("nsenter --net=/run/netns/{netns} sh -ec '{commands}'")
}

/// After this command, a device announces its addresses whenever its MAC address is set, even to the same value.
pub fn announce_changes(device: &str) -> String {
    [
        "ipv4/conf/DEVICE/arp_notify",
        "ipv6/conf/DEVICE/ndisc_notify",
    ]
    .map(|name| sysctl(&name.replace("DEVICE", device), 1))
    .join("; ")
}

/// A MAC address that no other cell uses.
pub fn spare_mac(cell: usize, index: u8) -> String {
    format!("02:99:00:{index:02x}:{:02x}:{:02x}", cell / 256, cell % 256)
}
