//! What the kernel's reasons for dropping a packet mean, in words. A new reason is one more line here, and one in
//! `event/drop_reason.rs`.

use std::net::SocketAddr;

use super::failure::Failure;
use super::finding::Weight;
use super::words::counted;
use crate::event::DropReason;
use crate::kernel::platform::Platform;

/// Where a command has to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// On the node.
    Node,
    /// In the network namespace in which the packet was dropped.
    OfDrop,
    /// In the network namespace of the pod that the drop is attributed to.
    OfPod,
    /// In the network namespace of the pod that sent the packet, wherever it was dropped.
    OfSender,
}

/// What one reason means.
#[derive(Debug)]
pub struct Meaning {
    /// The kernel's reasons.
    reasons: &'static [DropReason],
    /// How bad it is if connections or lookups fail because of it.
    pub weight: Weight,
    /// The same if no failure is known, because the client is elsewhere. `None`: such drops are routine.
    pub alone: Option<Weight>,
    /// A clause. `DEVICE`, `FROM` and `TO` stand for the packet's device and addresses, `SOCKET` for `TO`
    /// with the port, `WHO` for the pod that dropped it, or the node, `WHERE` for its network namespace, `QUEUE` for
    /// the length of the accept queue, `APPLICATION` for the owner of the socket.
    says: &'static str,
    /// What ends it or shows more, with the same words.
    next: Next,
}

/// What somebody can do about dropped packets, and where.
#[derive(Clone, Copy, Debug)]
enum Next {
    /// Run a command that shows more.
    Show(Place, &'static str),
    /// Give a kernel setting another value.
    Set(Place, &'static str, u64),
}

/// A command as people get it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Shows something.
    Show(String),
    /// Changes a kernel setting.
    Set(String),
}

/// The most specific first: of several reasons with evidence, the first is reported.
const MEANINGS: &[Meaning] = &[
    meaning(
        &[DropReason::IpRpfilter],
        Weight::Node,
        Some(Weight::Node),
        "this node drops packets from FROM that arrive on DEVICE, because the route back to FROM does not use DEVICE (reverse path filter)",
        Next::Set(Place::OfDrop, "net.ipv4.conf.DEVICE.rp_filter", 2),
    ),
    meaning(
        &[DropReason::TcpListenOverflow],
        Weight::Node,
        Some(Weight::Node),
        "the accept queue of SOCKET is fullQUEUE: APPLICATION accepts connections too slowly, or not at all",
        Next::Show(Place::OfPod, "ss -ltn"),
    ),
    meaning(
        &[DropReason::PktTooBig],
        Weight::Node,
        None,
        "this node drops packets from FROM to TO that are larger than the MTU of the route",
        Next::Show(Place::OfDrop, "ip route get TO"),
    ),
    meaning(
        &[DropReason::IpInaddrerrors],
        Weight::Node,
        None,
        "packets to TO reach WHO, which does not have this address and does not forward them: a neighbour entry or a route is wrong, or IP forwarding is off",
        Next::Show(Place::OfSender, "ip neigh show TO"),
    ),
    meaning(
        &[DropReason::Otherhost],
        Weight::Node,
        Some(Weight::Node),
        "packets to TO arrive on DEVICE with a MAC address that is not its own: the neighbour entry for TO is wrong",
        Next::Show(
            Place::Node,
            "ip neigh show TO  # on a bridge, also in the network namespace of FROM",
        ),
    ),
    meaning(
        &[
            DropReason::IpCsum,
            DropReason::UdpCsum,
            DropReason::TcpCsum,
            DropReason::IcmpCsum,
            DropReason::SkbCsum,
        ],
        Weight::Node,
        Some(Weight::Node),
        "this node drops packets from FROM that arrive on DEVICE with a wrong checksum",
        Next::Show(
            Place::OfDrop,
            "ethtool -k DEVICE  # and on the node of FROM: compare the checksum offload of the tunnel and the network card",
        ),
    ),
    meaning(
        &[
            DropReason::QdiscDrop,
            DropReason::QdiscOverlimit,
            DropReason::QdiscCongested,
            DropReason::QdiscBurstDrop,
            DropReason::CakeFlood,
            DropReason::FqBandLimit,
            DropReason::FqHorizonLimit,
            DropReason::FqFlowLimit,
        ],
        Weight::Node,
        Some(Weight::Few),
        "the send queue (qdisc) of DEVICE drops packets from FROM",
        Next::Show(Place::OfDrop, "tc -s qdisc show dev DEVICE"),
    ),
    meaning(
        &[DropReason::CpuBacklog],
        Weight::Node,
        Some(Weight::Few),
        "the receive queue of a CPU on this node is full (net.core.netdev_max_backlog)",
        Next::Show(Place::Node, "sysctl net.core.netdev_max_backlog"),
    ),
    meaning(
        &[DropReason::ProtoMem],
        Weight::Node,
        Some(Weight::Node),
        "the sockets of the protocol, or those of the pod, use all the memory that they are allowed",
        Next::Show(
            Place::Node,
            "cat /proc/net/sockstat; sysctl net.ipv4.tcp_mem net.ipv4.udp_mem",
        ),
    ),
    meaning(
        &[DropReason::Nomem],
        Weight::Node,
        Some(Weight::Node),
        "the kernel of this node has no memory for packets",
        Next::Show(Place::Node, "free -m"),
    ),
    meaning(
        &[DropReason::SocketRcvbuff, DropReason::SocketBacklog],
        Weight::Node,
        None,
        "the receive buffer of SOCKET is full: data arrives faster than APPLICATION reads it",
        Next::Show(Place::OfPod, "ss -tuamn"),
    ),
    meaning(
        &[DropReason::FullRing],
        Weight::Node,
        None,
        "the queue of DEVICE is full: packets arrive faster than the program behind it reads them",
        Next::Show(Place::OfDrop, "ip -s link show dev DEVICE"),
    ),
    meaning(
        &[DropReason::DevReady],
        Weight::Node,
        None,
        "DEVICE is down",
        Next::Show(Place::OfDrop, "ip link show dev DEVICE"),
    ),
    meaning(
        &[
            DropReason::TcIngress,
            DropReason::TcEgress,
            DropReason::Xdp,
            DropReason::BpfCgroupEgress,
            DropReason::SocketFilter,
        ],
        Weight::Node,
        Some(Weight::Few),
        "a BPF program or a tc filter on this node drops the packets, such as a network policy",
        Next::Show(Place::Node, "bpftool net"),
    ),
    meaning(
        &[DropReason::XfrmPolicy],
        Weight::Node,
        None,
        "an IPsec policy of this node drops the packets",
        Next::Show(Place::OfDrop, "ip xfrm policy"),
    ),
    meaning(
        &[DropReason::SecurityHook],
        Weight::Node,
        None,
        "a security module of this node's kernel drops the packets",
        Next::Show(Place::Node, "cat /sys/kernel/security/lsm"),
    ),
    meaning(
        &[DropReason::IpOutnoroutes, DropReason::IpInnoroutes],
        Weight::Node,
        None,
        "WHO has no route to TO, or one that forbids it (blackhole, unreachable, prohibit)",
        Next::Show(Place::OfDrop, "ip route get TO"),
    ),
    meaning(
        &[DropReason::IpInvalidSource, DropReason::IpLocalnet],
        Weight::Node,
        None,
        "this node drops packets from FROM on DEVICE, because this source address is not allowed there",
        Next::Show(Place::OfDrop, "ip route get FROM"),
    ),
    meaning(
        &[DropReason::NeighCreatefail],
        Weight::Node,
        None,
        "the neighbour table of this node is full",
        Next::Show(Place::Node, "tracer doctor"),
    ),
    meaning(
        &[
            DropReason::NeighFailed,
            DropReason::NeighDead,
            DropReason::NeighHhFillfail,
            DropReason::NeighQueuefull,
        ],
        Weight::Elsewhere,
        None,
        "the next host on the way to TO does not answer ARP or neighbour discovery",
        Next::Show(Place::OfDrop, "ip neigh show"),
    ),
    meaning(
        &[DropReason::NetfilterDrop],
        Weight::Node,
        Some(Weight::Few),
        "netfilter WHERE drops the packets",
        Next::Show(Place::OfDrop, "nft list ruleset"),
    ),
];

const fn meaning(
    reasons: &'static [DropReason],
    weight: Weight,
    alone: Option<Weight>,
    says: &'static str,
    next: Next,
) -> Meaning {
    Meaning {
        reasons,
        weight,
        alone,
        says,
        next,
    }
}

/// The meaning of a reason, and its place in the list; `None` for those that explain no failure.
pub fn explain(reason: &DropReason) -> Option<(usize, &'static Meaning)> {
    let mut meanings = MEANINGS.iter().enumerate();
    meanings.find(|(_, meaning)| meaning.reasons.contains(reason))
}

impl Meaning {
    /// True for packets that netfilter drops. It has many causes, and may reject the packet as well.
    pub fn is_netfilter(&self) -> bool {
        self.reasons.contains(&DropReason::NetfilterDrop)
    }

    /// True for packets that a network policy may have blocked: those that netfilter or tc drops.
    pub fn is_blocked(&self) -> bool {
        self.is_netfilter() || self.reasons.contains(&DropReason::TcIngress)
    }

    /// True if the packet found no host with its destination address.
    pub fn is_missing_host(&self) -> bool {
        [
            DropReason::IpInaddrerrors,
            DropReason::IpOutnoroutes,
            DropReason::NeighFailed,
        ]
        .iter()
        .any(|reason| self.reasons.contains(reason))
    }

    /// True where not every such drop is seen: of the last packets of handshakes, the kernel reports some (since 6.16).
    pub fn is_sampled(&self) -> bool {
        self.reasons.contains(&DropReason::TcpListenOverflow)
    }

    /// The clause, for one of the dropped packets.
    pub fn sentence(&self, drop: &Failure) -> String {
        // Each pod has devices of its own, mostly with the same names.
        let says = match &drop.dropped_in {
            Some(pod) => &self.says.replacen("DEVICE", &format!("DEVICE of {pod}"), 1),
            None => self.says,
        };
        fill(says, drop, str::to_owned)
    }

    /// The command, for one of the dropped packets, and where it has to run.
    pub fn next(&self, drop: &Failure, platform: Platform) -> (Place, Command) {
        match self.next {
            Next::Show(place, command) => {
                let command = fill(command, drop, str::to_owned);
                (place, Command::Show(command))
            }
            Next::Set(place, name, value) => {
                // A dot in the name of a device is a slash to sysctl(8).
                let name = fill(name, drop, |device| device.replace('.', "/"));
                // The configuration of the platform does not reach a pod.
                let platform = match drop.dropped_in {
                    Some(_) => Platform::Linux,
                    None => platform,
                };
                (place, Command::Set(platform.set(&[(&name, value)])))
            }
        }
    }
}

/// Where a packet was dropped: a pod has netfilter rules of its own.
pub fn place(drop: &Failure) -> String {
    match drop.dropped_by_end() {
        Some(pod) => format!("in the network namespace of {pod}"),
        None => "on this node".to_owned(),
    }
}

/// Replaces the words with what is known of the packet. A word without a value stays as a placeholder.
fn fill(text: &str, drop: &Failure, device: impl Fn(&str) -> String) -> String {
    // The command is pasted into a shell, and the kernel allows nearly any device name.
    let is_plain = |name: &&str| {
        !name.is_empty() && (name.chars()).all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
    };
    let address = |text: &Option<String>| text.as_deref()?.parse::<SocketAddr>().ok();
    let [from, to] = [&drop.source, &drop.towards].map(address);
    let host = |address: Option<SocketAddr>| address.map(|address| address.ip().to_string());
    let who = drop.dropped_in.as_deref();
    let queue = drop
        .accept_queue
        .map(|most| format!(" ({})", counted(most.into(), "connection", "connections")));
    let words = [
        ("QUEUE", Some(queue.unwrap_or_default())),
        ("WHO", Some(who.unwrap_or("this node").to_owned())),
        (
            "APPLICATION",
            Some(who.unwrap_or("the application").to_owned()),
        ),
        ("WHERE", Some(place(drop))),
        ("SOCKET", to.map(|to| to.to_string())),
        ("FROM", host(from)),
        ("TO", host(to)),
        // Last: the name may contain one of the words.
        (
            "DEVICE",
            drop.device.as_deref().filter(is_plain).map(device),
        ),
    ];
    let known = words
        .into_iter()
        .filter_map(|(word, value)| Some((word, value?)));
    known.fold(text.to_owned(), |text, (word, value)| {
        text.replace(word, &value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drop(device: &str) -> Failure {
        Failure {
            source: Some("172.16.7.7:40000".into()),
            towards: Some("[fd00::5]:80".into()),
            device: Some(device.into()),
            ..Failure::default()
        }
    }

    #[test]
    fn a_reason_becomes_a_sentence_and_a_command() {
        let (_, meaning) = explain(&DropReason::IpRpfilter).unwrap();
        let eth0 = drop("eth0.100");
        assert!(
            meaning
                .sentence(&eth0)
                .contains("arrive on eth0.100, because the route back to 172.16.7.7 does")
        );
        assert_eq!(
            meaning.next(&eth0, Platform::Linux).1,
            Command::Set("sysctl -w net.ipv4.conf.eth0/100.rp_filter=2".to_owned())
        );
        let in_pod = Failure {
            dropped_in: Some("shop/cart".into()),
            ..eth0.clone()
        };
        let sentence = meaning.sentence(&in_pod);
        assert!(
            sentence.contains("arrive on eth0.100 of shop/cart, because")
                && sentence.contains("use eth0.100 ("),
            "{sentence}"
        );
        assert_eq!(
            meaning.next(&in_pod, Platform::Talos),
            (
                Place::OfDrop,
                Command::Set("sysctl -w net.ipv4.conf.eth0/100.rp_filter=2".to_owned())
            )
        );
        let (_, meaning) = explain(&DropReason::PktTooBig).unwrap();
        assert_eq!(
            meaning.next(&eth0, Platform::Linux).1,
            Command::Show("ip route get fd00::5".to_owned())
        );
        assert!(explain(&DropReason::NoSocket).is_none());
    }

    #[test]
    fn no_device_name_is_given_to_a_shell_unless_it_is_plain() {
        let (_, meaning) = explain(&DropReason::QdiscDrop).unwrap();
        for name in ["a;reboot", "$(reboot)", ""] {
            let (_, next) = meaning.next(&drop(name), Platform::Linux);
            let expected = "tc -s qdisc show dev DEVICE".to_owned();
            assert_eq!(next, Command::Show(expected));
        }
    }

    #[test]
    fn each_reason_is_there_once() {
        let reasons = MEANINGS.iter().flat_map(|m| m.reasons);
        let mut all: Vec<_> = reasons.map(DropReason::name).collect();
        let listed = all.len();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), listed);
    }
}
