//! Cilium's own reason for a drop.
//!
//! Since 1.12, Cilium passes five words to the program that reports a drop (`bpf/lib/drop.h`), and they are still in the packet when
//! the kernel frees it. That is no promised interface, and with its drop events off the words are zeros or leftovers.

use std::ops::Not;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `TC_ACT_SHOT`.
const DROP: u32 = 2;
/// Lower numbers are no reasons for a drop.
const FIRST_REASON: u8 = 130;

/// The reasons that tracer has words for.
const REASONS: [(u8, &str); 19] = [
    (132, "the source address is not the pod's"),
    (CiliumDrop::NOT_ALLOWED, "no policy allows it"),
    (136, "the packet is too large"),
    (139, "the protocol is not enabled"),
    (140, "a program is missing, as during an upgrade"),
    (CiliumDrop::UNROUTABLE, "no pod has the address"),
    (CiliumDrop::CONNECTIONS_FULL, "its connection table is full"),
    (158, "the Service has no backend"),
    (160, "no tunnel leads to the address"),
    (162, "the pod is over its bandwidth limit"),
    (
        CiliumDrop::NAT_FULL,
        "its masquerade has no free port or entry",
    ),
    (169, "the node has no route or neighbour entry"),
    (177, "loadBalancerSourceRanges excludes the client"),
    (CiliumDrop::DENIED, "a policy denies it"),
    (189, "a policy requires authentication"),
    (194, "no egress gateway is available"),
    (195, "the packet is not encrypted"),
    (202, "the node's programs are not ready"),
    (203, "the pod's programs are not ready"),
];

/// What Cilium has noted in a packet that it dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CiliumDrop {
    /// Its number, as `drop_reason` in Hubble.
    pub reason: u8,
    /// The security identity of the sender; 0 if it was not known.
    pub source_identity: u32,
    /// The same of the receiver.
    pub destination_identity: u32,
    /// True if it was dropped on its way into a pod.
    #[serde(skip_serializing_if = "Not::not")]
    pub ingress: bool,
}

impl CiliumDrop {
    /// Policies select the pod, and none allows the packet.
    pub const NOT_ALLOWED: u8 = 133;
    /// A deny rule matches.
    pub const DENIED: u8 = 181;
    /// The address is in the node's range, and no pod has it.
    pub const UNROUTABLE: u8 = 151;
    /// No entry could be added to its connection table.
    pub const CONNECTIONS_FULL: u8 = 155;
    /// The same for its NAT table.
    pub const NAT_FULL: u8 = 167;

    /// `None` unless the words are plausible: each has its range, and the last has the verdict, a file and a line.
    pub fn read([source, destination, error, endpoint, place]: [u32; 5]) -> Option<Self> {
        let reason = error as u8;
        let is_plausible = reason >= FIRST_REASON
            && (error | endpoint) >> 16 == 0
            && place & 0xff == DROP
            && place & 0xff00 != 0
            && place >> 16 != 0;
        is_plausible.then_some(Self {
            reason,
            source_identity: source,
            destination_identity: destination,
            ingress: endpoint != 0,
        })
    }

    /// True if policies have decided.
    pub const fn is_policy(self) -> bool {
        matches!(self.reason, Self::NOT_ALLOWED | Self::DENIED)
    }

    /// True if the peer of the pod that the policy selects is a pod too. Other identities are reserved, or belong to addresses.
    pub const fn is_peer_a_pod(self) -> bool {
        let identity = if self.ingress {
            self.source_identity
        } else {
            self.destination_identity
        };
        matches!(identity, 0x100..0x0100_0000)
    }

    /// `a policy denies it (reason 181)`.
    pub fn words(self) -> String {
        match REASONS.iter().find(|(number, _)| *number == self.reason) {
            Some((number, words)) => format!("{words} (reason {number})"),
            None => format!("reason {}", self.reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plausible_words_are_a_reason() {
        let words = [7001, 7002, 0xfe00 + 181, 93, 0x076c_0202];
        let read = CiliumDrop::read(words).unwrap();
        assert_eq!((read.reason, read.ingress), (181, true));
        assert_eq!(CiliumDrop::read([0; 5]), None);
        for (place, word) in [
            (2, 2),
            (2, 0x1_0000 + 181),
            (3, 1 << 16),
            (4, 2),
            (4, 0x0101_0107),
        ] {
            let mut wrong = words;
            wrong[place] = word;
            assert_eq!(CiliumDrop::read(wrong), None, "{wrong:?}");
        }
    }
}
