//! Hook `neigh`: a refused creation becomes a `neighbour_overflow`.
//!
//! Known inaccuracies: a lack of memory is rarely reported as a full table, and since Linux 6.8 the reverse can happen too. A
//! forced collection counts for the pod that creates the next entry on the same CPU. A refusal that cannot be matched with
//! its dropped packet counts for the namespace of the device.

use std::net::IpAddr;

use tracer_common::neigh::{Overflow, WANTED_BY_KERNEL, WANTED_BY_SOURCE};
use tracer_model::event::{Details, Family, KernelName};

use crate::bpf::address::address;

/// The event's own fields.
pub fn details(record: &Overflow) -> Details {
    let refused = &record.refused;
    let family = refused.family as u16;
    Details::NeighbourOverflow {
        family: Family::of(family).into(),
        destination: address(family, refused.destination).into(),
        device: KernelName(refused.device).into(),
        entries: Some(refused.entries),
        limit: Some(refused.limit),
        source: source(record).map(Into::into),
        wanted_by_kernel: record.wanted_by == WANTED_BY_KERNEL,
    }
}

/// The source of the dropped packet, if the packet was forwarded. The refusal is attributed to this address.
pub fn source(record: &Overflow) -> Option<IpAddr> {
    (record.wanted_by == WANTED_BY_SOURCE)
        .then(|| address(record.source_family as u16, record.source))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tracer_common::{
        AF_INET, AF_INET6,
        neigh::{Refused, WANTED_BY_POD},
    };
    use zerocopy::FromZeros as _;

    use super::*;
    use crate::bpf::address::words;

    #[test]
    fn overflow_event_has_requester_and_destination() {
        let record = Overflow {
            refused: Refused {
                destination: words([10, 0, 0, 9].into()),
                device: *b"eth0\0\0\0\0\0\0\0\0\0\0\0\0",
                family: AF_INET.into(),
                entries: 1024,
                limit: 1000,
                ..Refused::default()
            },
            // In a tunnel.
            source: words("fd00::7".parse().unwrap()),
            source_family: AF_INET6.into(),
            ..Overflow::new_zeroed()
        };
        let pods = json!({"kind": "neighbour_overflow", "family": "ipv4",
            "destination": "10.0.0.9", "device": "eth0", "entries": 1024, "limit": 1000});
        let mut kernels = pods.clone();
        kernels["wanted_by_kernel"] = json!(true);
        let mut forwarded = pods.clone();
        forwarded["source"] = json!("fd00::7");
        for (wanted_by, expected) in [
            (WANTED_BY_POD, pods),
            (WANTED_BY_KERNEL, kernels),
            (WANTED_BY_SOURCE, forwarded),
        ] {
            let told = details(&Overflow {
                wanted_by,
                ..record
            });
            assert_eq!(serde_json::to_value(told).unwrap(), expected);
        }
    }
}
