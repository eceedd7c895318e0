//! What a case changes in the network of the node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use super::{Case, Host};
use crate::Netns;
use crate::netns::{DEVICE, await_ipv6};
use crate::nft::Rules;
use crate::process::run;

/// Results of tc programs, from include/uapi/linux/pkt_cls.h.
const TC_ACT_SHOT: u32 = 2;
const TC_ACT_STOLEN: u32 = 4;
/// Classic BPF that returns the packet's mark: `ld mark; ret a`.
const RETURN_MARK: &str = "2,32 0 0 4294963220,22 0 0 0";

/// Runs shell commands in a namespace, and returns their output. Panics if one fails.
pub fn shell(netns: &Netns, commands: &str) -> String {
    let ended = netns.run(|| {
        run(
            Command::new("sh").args(["-ec", commands]),
            Duration::from_secs(10),
        )
    });
    assert!(ended.status.success(), "{commands}: {ended:#?}");
    ended.stdout
}

impl Case<'_> {
    /// The family's name in nftables.
    pub fn ip(&self) -> &'static str {
        self.pick("ip", "ip6")
    }

    /// Adds a rule to the node, in a chain such as `filter hook forward priority 0`.
    pub fn rule(&self, chain: &str, rule: &str) -> Rules {
        static TABLES: AtomicU32 = AtomicU32::new(0);
        let table = format!("case{}", TABLES.fetch_add(1, Ordering::Relaxed));
        let family = self.family.label();
        Rules::named(
            self.node,
            table.leak(),
            &format!("chain one {{ type {chain}; meta nfproto {family} {rule}; }}"),
        )
    }

    /// A network policy that drops these packets to a pod.
    pub fn deny(&self, to: &Host, matches: &str) -> Rules {
        self.rule(
            "filter hook forward priority 0",
            &format!("oifname {} {matches} counter name hit drop", to.link),
        )
    }

    /// Loses these packets to a pod as a network beyond the node does: the kernel reports no drop.
    pub fn lose(&self, to: &Host, matches: &str) -> Rules {
        let link = &to.link;
        shell(
            self.node,
            &format!(
                "tc qdisc replace dev {link} clsact
             tc filter add dev {link} egress bpf da bytecode '{RETURN_MARK}'"
            ),
        );
        self.rule(
            "filter hook forward priority 10",
            &format!("oifname {link} {matches} counter name hit meta mark set {TC_ACT_STOLEN}"),
        )
    }

    /// The address of a Service. No host has it.
    pub fn service_address(&self, port: u16) -> SocketAddr {
        let address: IpAddr = self.pick(
            Ipv4Addr::new(172, 20, 0, 10).into(),
            Ipv6Addr::new(0xfd20, 0, 0, 0, 0, 0, 0, 10).into(),
        );
        SocketAddr::new(address, port)
    }

    /// A policy that drops all TCP and UDP packets of a pod at tc, before the node routes them.
    pub fn deny_from(&self, from: &Host) {
        let (kind, protocol) = self.pick((0x0800, 23), (0x86dd, 20));
        // Classic BPF: compares the Ethernet type, then the protocol.
        let program = format!(
            "7,40 0 0 12,21 0 4 {kind},48 0 0 {protocol},21 1 0 6,21 0 1 17,6 0 0 {TC_ACT_SHOT},6 0 0 0"
        );
        let link = &from.link;
        shell(
            self.node,
            &format!(
                "tc qdisc replace dev {link} clsact; tc filter add dev {link} ingress bpf da bytecode '{program}'"
            ),
        );
    }

    /// A Service that sends new connections to these pods in turn, and its address.
    pub fn service(&self, port: u16, backends: &[&Host]) -> (Rules, SocketAddr) {
        let address = self.service_address(port).ip();
        let turns: Vec<String> = (backends.iter().enumerate())
            .map(|(turn, host)| format!("{turn} : {}", host.ip))
            .collect();
        let rule = format!(
            "{ip} daddr {address} meta l4proto {{ tcp, udp }} th dport {port} \
             dnat {ip} to numgen inc mod {} map {{ {} }}",
            turns.len(),
            turns.join(", "),
            ip = self.ip(),
        );
        (
            self.rule("nat hook prerouting priority -100", &rule),
            SocketAddr::new(address, port),
        )
    }

    /// Makes a pod stand for the outside: it answers at an address that is no pod's. Returns that address.
    pub fn outside(&self, router: &Host, number: u16) -> IpAddr {
        let address: IpAddr = self.pick(
            Ipv4Addr::new(203, 0, 113, number as u8).into(),
            Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, number).into(),
        );
        router
            .netns
            .ip(&format!("route add local {address} dev lo"));
        // The source of its neighbour solicitations for answers from that address.
        router
            .netns
            .ip(&format!("address replace fe80::2/64 dev {DEVICE} nodad"));
        self.node
            .ip(&format!("route replace default via {}", router.ip));
        address
    }

    /// Deletes a pod, which must have no sockets. Its name and address stay readable.
    pub fn delete(&self, host: &mut Host) {
        self.node.ip(&format!("link del {}", host.link));
        host.netns = Arc::clone(self.node);
    }

    /// Puts pods on a bridge, over which they reach each other directly.
    pub fn bridge(&self, hosts: &[&Host]) {
        let (bridge, prefix) = self.pick(("br4", "16"), ("br6", "64 nodad"));
        self.node.ip_batch(&format!(
            "link add {bridge} up type bridge mcast_snooping 0\naddress add fe80::1/64 dev {bridge} nodad"
        ));
        for host in hosts {
            let Host { link, gateway, .. } = host;
            self.node.ip_batch(&format!(
                "address flush dev {link}\nlink set {link} master {bridge}\naddress add {gateway}/{prefix} dev {bridge}"
            ));
            for other in hosts.iter().filter(|other| other.ip != host.ip) {
                host.netns
                    .ip(&format!("route add {} dev {DEVICE}", other.ip));
            }
        }
        await_ipv6(self.node, bridge, self.pick(1, 1 + hosts.len()));
    }
}
