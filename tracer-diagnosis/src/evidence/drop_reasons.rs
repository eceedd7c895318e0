//! What the kernel's reasons for dropping a packet mean. A new reason is one more entry here, and one in
//! `event/drop_reason.rs`.

use tracer_model::event::DropReason;

use crate::cause_id::{CauseId, Trait};
use crate::causes::command::line::{Needs, Program};

const IP: Program = Program("ip", Needs::Nothing);

/// What one or several reasons mean.
///
/// In the texts, `[is|was]` is a word in the present and in the past. `{device}`, `{from}` and `{to}` are the packet's
/// device and addresses. `{place}` is the pod or the node that dropped it.
#[derive(Debug)]
pub struct Meaning {
    /// The kernel's reasons.
    reasons: &'static [DropReason],
    /// How much it matters if no failed call is known, because the client is on another node.
    pub without_client: WithoutClient,
    /// `None`: a cause has a file of its own for these reasons.
    pub cause: Option<DropCause>,
}

/// How much dropped packets matter if no failed call is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithoutClient {
    /// Such drops are routine.
    Ignored,
    /// They are reported, and need no action.
    Minor,
    /// They are a fault of this node.
    Fault,
}

/// A cause that the reason alone proves.
#[derive(Debug)]
pub struct DropCause {
    /// The cause's id.
    pub id: CauseId,
    /// What drops with this cause have in common if they are one fault.
    pub shared: Shared,
    /// At most 12 words.
    pub headline: &'static str,
    /// The mechanism.
    pub why: &'static str,
    /// What ends it or shows more.
    pub advice: Advice,
}

/// What the drops of one fault have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shared {
    /// The pod or node that dropped them.
    Place,
    /// The device there.
    Device,
    /// The destination's address.
    Destination,
    /// A client or a server.
    Ends,
}

/// What somebody can do about dropped packets, and where.
#[derive(Clone, Copy, Debug)]
pub enum Advice {
    /// Run a program with these arguments, which shows more.
    Show(Where, Program, &'static str),
    /// The same, with a note on what to look for.
    Noted(Where, Program, &'static str, &'static str),
    /// Ask the network plugin why it drops them. With a plugin that is not known, run this command on the node.
    AskPlugin(Program, &'static str),
    /// Relax the reverse path filter, where the packet was dropped.
    RelaxFilter,
}

/// Where a command has to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Where {
    /// On the node.
    Node,
    /// In the network namespace in which the packet was dropped.
    Drop,
    /// In the network namespace of the pod that sent the packet.
    Sender,
}

/// The id of rare reasons, and of those that this table lacks.
pub const KERNEL_DROP: CauseId = CauseId::new("kernel-drop").with(&[Trait::WithoutPlace]);
/// The id of the cause for packets that arrive damaged.
pub const BAD_CHECKSUM: CauseId = CauseId::new("bad-checksum");
/// The id of packets that arrive with the MAC address of another host.
pub const WRONG_MAC: CauseId =
    CauseId::new("wrong-mac-address").with(&[Trait::WithoutPlace, Trait::WrongMac]);

/// The id of packets that arrive at a host which does not have their address.
pub const NOT_FORWARDED: CauseId = CauseId::new("not-forwarded");

/// The id of a tunnel without an entry for another node.
pub const ENTRY_MISSING: CauseId = CauseId::new("tunnel-entry-missing");

/// The id of a route that is missing or forbids the packets.
pub const NO_ROUTE: CauseId = CauseId::new("no-route");

/// The id of filters that are neither BPF programs nor rules.
const PLUGIN_FILTER: CauseId = CauseId::new("plugin-filter");

/// The most specific first: of several reasons with evidence, the first is reported.
pub const MEANINGS: &[Meaning] = &[
    Meaning {
        reasons: &[DropReason::IpRpfilter],
        without_client: WithoutClient::Fault,
        cause: Some(DropCause {
            id: CauseId::new("reverse-path-filter"),
            shared: Shared::Device,
            headline: "the reverse path filter [drops|dropped] packets on {device} of {place}",
            why: "packets from {from} [arrive|arrived] on {device}, but the route back to {from} [uses|used] another device",
            advice: Advice::RelaxFilter,
        }),
    },
    Meaning {
        reasons: &[DropReason::TcpListenOverflow],
        without_client: WithoutClient::Fault,
        cause: None,
    },
    Meaning {
        reasons: &[DropReason::PktTooBig],
        without_client: WithoutClient::Ignored,
        cause: Some(DropCause {
            id: CauseId::new("packet-too-big"),
            shared: Shared::Place,
            headline: "packets [are|were] larger than the MTU of a route on {place}",
            why: "large packets from {from} to {to} [are|were] dropped, and their connections [stall|stalled]",
            advice: Advice::Show(Where::Drop, IP, "route get {to}"),
        }),
    },
    Meaning {
        reasons: &[DropReason::IpInaddrerrors],
        without_client: WithoutClient::Ignored,
        cause: Some(DropCause {
            id: NOT_FORWARDED,
            shared: Shared::Place,
            headline: "{place} [does|did] not forward packets for {to}",
            why: "the address [is|was] not its own: a neighbour entry or a route [is|was] wrong, or IP forwarding [is|was] off",
            advice: Advice::Show(Where::Sender, IP, "neigh show {to}"),
        }),
    },
    Meaning {
        reasons: &[DropReason::Otherhost],
        without_client: WithoutClient::Fault,
        cause: Some(DropCause {
            id: WRONG_MAC,
            shared: Shared::Destination,
            headline: "the neighbour entry for {to} [has|had] a wrong MAC address",
            why: "packets [arrive|arrived] on {device} of {place} with a MAC address that [is|was] not its own",
            advice: Advice::Noted(
                Where::Node,
                IP,
                "neigh show {to}",
                "on a bridge, also look in the network namespace of {from}",
            ),
        }),
    },
    Meaning {
        reasons: &[
            DropReason::IpCsum,
            DropReason::UdpCsum,
            DropReason::TcpCsum,
            DropReason::IcmpCsum,
            DropReason::SkbCsum,
        ],
        without_client: WithoutClient::Fault,
        cause: Some(DropCause {
            id: BAD_CHECKSUM,
            shared: Shared::Device,
            headline: "packets with a wrong checksum [arrive|arrived] on {device} of {place}",
            why: "they [come|came] from {from}, and the kernel [drops|dropped] them",
            advice: Advice::Noted(
                Where::Drop,
                Program("ethtool", Needs::Nothing),
                "-k {device}",
                "compare the checksum offload of the tunnel and the network card, also on the node of {from}",
            ),
        }),
    },
    Meaning {
        reasons: &[
            DropReason::QdiscDrop,
            DropReason::QdiscOverlimit,
            DropReason::QdiscCongested,
            DropReason::QdiscBurstDrop,
            DropReason::CakeFlood,
            DropReason::FqBandLimit,
            DropReason::FqHorizonLimit,
            DropReason::FqFlowLimit,
        ],
        without_client: WithoutClient::Minor,
        cause: Some(DropCause {
            id: CauseId::new("send-queue-full"),
            shared: Shared::Device,
            headline: "the send queue (qdisc) of {device} on {place} [drops|dropped] packets",
            why: "packets [come|came] faster than the device or its bandwidth limit [lets|let] them out",
            advice: Advice::Show(
                Where::Drop,
                Program("tc", Needs::Nothing),
                "-s qdisc show dev {device}",
            ),
        }),
    },
    Meaning {
        reasons: &[DropReason::CpuBacklog],
        without_client: WithoutClient::Minor,
        cause: Some(DropCause {
            id: CauseId::new("cpu-backlog-full").with(&[Trait::LackOfCpu]),
            shared: Shared::Place,
            headline: "a CPU's queue of received packets [is|was] full",
            why: "more packets [arrive|arrived] at once than net.core.netdev_max_backlog allows",
            advice: Advice::Show(
                Where::Node,
                Program("sysctl", Needs::Nothing),
                "net.core.netdev_max_backlog",
            ),
        }),
    },
    rare(
        &[DropReason::ProtoMem],
        WithoutClient::Fault,
        "sockets [use|used] all the memory that they are allowed",
        "the limit is that of the protocol, or that of the pod",
        Advice::Show(
            Where::Node,
            Program("cat", Needs::Nothing),
            "/proc/net/sockstat; sysctl net.ipv4.tcp_mem net.ipv4.udp_mem",
        ),
    ),
    rare(
        &[DropReason::Nomem],
        WithoutClient::Fault,
        "the kernel [has|had] no memory for packets",
        "it [drops|dropped] packets from {from} to {to}",
        Advice::Show(Where::Node, Program("free", Needs::Nothing), "-m"),
    ),
    Meaning {
        reasons: &[DropReason::SocketRcvbuff, DropReason::SocketBacklog],
        without_client: WithoutClient::Ignored,
        cause: None,
    },
    rare(
        &[DropReason::FullRing],
        WithoutClient::Ignored,
        "the queue of {device} on {place} [is|was] full",
        "packets [arrive|arrived] faster than the program behind the device [reads|read] them",
        Advice::Show(Where::Drop, IP, "-s link show dev {device}"),
    ),
    rare(
        &[DropReason::DevReady],
        WithoutClient::Ignored,
        "{device} on {place} [is|was] down",
        "packets from {from} to {to} [are|were] dropped there",
        Advice::Show(Where::Drop, IP, "link show dev {device}"),
    ),
    Meaning {
        reasons: &[
            DropReason::TcIngress,
            DropReason::TcEgress,
            DropReason::NetkitDrop,
            DropReason::Xdp,
            DropReason::BpfCgroupEgress,
            DropReason::SocketFilter,
        ],
        without_client: WithoutClient::Minor,
        cause: Some(DropCause {
            id: CauseId::new("bpf-filter"),
            shared: Shared::Ends,
            headline: "a BPF program or tc filter on {place} [drops|dropped] packets",
            why: "network plugins use such programs, for example to enforce a network policy",
            advice: Advice::AskPlugin(Program::BPFTOOL, "net"),
        }),
    },
    Meaning {
        reasons: &[DropReason::NfqueueDrop],
        without_client: WithoutClient::Minor,
        cause: Some(DropCause {
            id: PLUGIN_FILTER,
            shared: Shared::Ends,
            headline: "a netfilter queue (NFQUEUE) on {place} [drops|dropped] packets",
            why: "a rule [hands|handed] them to a program, such as kube-network-policies, that \
                  [denies|denied] them or [does|did] not run",
            advice: Advice::Noted(
                Where::Drop,
                Program("cat", Needs::Nothing),
                "/proc/net/netfilter/nfnetlink_queue",
                "it is empty if no program reads a queue",
            ),
        }),
    },
    Meaning {
        reasons: &[DropReason::OvsDrop],
        without_client: WithoutClient::Minor,
        cause: Some(DropCause {
            id: PLUGIN_FILTER,
            shared: Shared::Ends,
            headline: "Open vSwitch on {place} [drops|dropped] packets",
            why: "its flows [send|sent] them nowhere, as for a network policy or an address that no pod has",
            advice: Advice::AskPlugin(
                Program("ovs-appctl", Needs::NodeRoot),
                "dpctl/dump-flows | grep -w drop",
            ),
        }),
    },
    Meaning {
        reasons: &[DropReason::RefusedAtSocket],
        without_client: WithoutClient::Minor,
        cause: None,
    },
    Meaning {
        reasons: &[DropReason::NoTxTarget, DropReason::VxlanNoRemote],
        without_client: WithoutClient::Minor,
        cause: Some(DropCause {
            id: ENTRY_MISSING,
            shared: Shared::Device,
            headline: "the tunnel {device} on {place} [has|had] no entry for another node",
            why: "its forwarding table [does|did] not say where to send packets for {to}; the network plugin writes that table",
            advice: Advice::Show(
                Where::Drop,
                Program("bridge", Needs::Nothing),
                "fdb show dev {device}",
            ),
        }),
    },
    rare(
        &[DropReason::VxlanVniNotFound],
        WithoutClient::Minor,
        "{place} [has|had] no VXLAN device for arriving packets",
        "{from} [sends|sent] them with a network identifier (VNI) that no device here has",
        Advice::Show(Where::Drop, IP, "-d link show type vxlan"),
    ),
    rare(
        &[DropReason::XfrmPolicy],
        WithoutClient::Ignored,
        "an IPsec policy on {place} [drops|dropped] packets",
        "packets from {from} to {to} [do|did] not meet it",
        Advice::Show(Where::Drop, Program("ip", Needs::NetAdmin), "xfrm policy"),
    ),
    rare(
        &[DropReason::SecurityHook],
        WithoutClient::Ignored,
        "a security module of the kernel [drops|dropped] packets",
        "it [does|did] not allow packets from {from} to {to}",
        Advice::Show(
            Where::Node,
            Program("cat", Needs::NodeFiles(&["/sys/kernel/security/lsm"])),
            "",
        ),
    ),
    Meaning {
        reasons: &[DropReason::IpOutnoroutes, DropReason::IpInnoroutes],
        without_client: WithoutClient::Ignored,
        cause: Some(DropCause {
            id: NO_ROUTE,
            shared: Shared::Ends,
            headline: "{place} [has|had] no route to {to}",
            why: "the route [is|was] missing, or [forbids|forbade] the packets (blackhole, unreachable, prohibit)",
            advice: Advice::Show(Where::Drop, IP, "route get {to}"),
        }),
    },
    rare(
        &[DropReason::IpInvalidSource, DropReason::IpLocalnet],
        WithoutClient::Ignored,
        "the source address {from} [is|was] not allowed on {device} of {place}",
        "the kernel [drops|dropped] packets that [arrive|arrived] there with it",
        Advice::Show(Where::Drop, IP, "route get {from}"),
    ),
    Meaning {
        reasons: &[DropReason::NeighCreatefail],
        without_client: WithoutClient::Ignored,
        cause: None,
    },
    Meaning {
        reasons: &[
            DropReason::NeighFailed,
            DropReason::NeighDead,
            DropReason::NeighHhFillfail,
            DropReason::NeighQueuefull,
        ],
        without_client: WithoutClient::Ignored,
        cause: None,
    },
    Meaning {
        reasons: &[DropReason::NetfilterDrop],
        without_client: WithoutClient::Minor,
        cause: None,
    },
];

const fn rare(
    reasons: &'static [DropReason],
    without_client: WithoutClient,
    headline: &'static str,
    why: &'static str,
    advice: Advice,
) -> Meaning {
    Meaning {
        reasons,
        without_client,
        cause: Some(DropCause {
            id: KERNEL_DROP,
            shared: Shared::Place,
            headline,
            why,
            advice,
        }),
    }
}

/// The rank of a reason in [`MEANINGS`]. `None` for reasons that explain no failure.
pub fn rank(reason: &DropReason) -> Option<usize> {
    // Only a lookup shows that it was connection tracking. To the kernel, netfilter has dropped the packet.
    let reason = if reason.is_conntrack() {
        &DropReason::NetfilterDrop
    } else {
        reason
    };
    MEANINGS.iter().position(|m| m.reasons.contains(reason))
}

/// The meaning of a reason.
pub fn meaning(reason: &DropReason) -> Option<&'static Meaning> {
    rank(reason).map(|rank| &MEANINGS[rank])
}

impl Meaning {
    /// The name of its first reason.
    pub fn name(&self) -> &'static str {
        self.reasons.first().map_or("", DropReason::name)
    }

    /// True if this is the meaning of that reason.
    pub fn includes(&self, reason: &DropReason) -> bool {
        self.reasons.contains(reason)
    }

    /// True if the packet found no host with its destination address.
    pub fn is_missing_host(&self) -> bool {
        use DropReason::{IpInaddrerrors, IpOutnoroutes, NeighFailed};
        [IpInaddrerrors, IpOutnoroutes, NeighFailed]
            .iter()
            .any(|reason| self.includes(reason))
    }

    /// True if not every such drop is seen: the kernel reports only some of the last packets of handshakes (since 6.16).
    pub fn is_sampled(&self) -> bool {
        self.includes(&DropReason::TcpListenOverflow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_there_once() {
        let reasons = MEANINGS.iter().flat_map(|m| m.reasons);
        let mut all: Vec<_> = reasons.map(DropReason::name).collect();
        let listed = all.len();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), listed);
        assert!(meaning(&DropReason::NoSocket).is_none());
    }

    #[test]
    fn no_headline_has_more_than_12_words() {
        for cause in MEANINGS.iter().filter_map(|m| m.cause.as_ref()) {
            let headline = cause.headline.replace("{place}", "node n1");
            assert!(headline.split(' ').count() <= 12, "{headline}");
        }
    }
}
