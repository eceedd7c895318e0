//! Selects the packets that a cell loses, as an nftables match or as a BPF program.

use std::net::{IpAddr, SocketAddr};

use tests::bpf_object::{PASS, object};

use super::cell::{Direction, Share};

const ETHERNET_HEADER: usize = 14;
/// A packet with more bytes is large.
const LARGE: usize = 1000;
const ONE_IN: i32 = 5;

/// A BPF program's helper for reading a packet, and its return values.
#[derive(Clone, Copy)]
pub struct Hook {
    load_bytes: i32,
    lose: i32,
    pass: i32,
}

/// `bpf_skb_load_bytes`, `TC_ACT_SHOT`, and `TC_ACT_UNSPEC`, which continues with the filters of other cells.
pub const TC_DROP: Hook = Hook {
    load_bytes: 26,
    lose: 2,
    pass: -1,
};
/// The same with `TC_ACT_STOLEN`.
pub const TC_STEAL: Hook = Hook { lose: 4, ..TC_DROP };
/// `bpf_xdp_load_bytes`, `XDP_DROP` and `XDP_PASS`.
pub const XDP_DROP: Hook = Hook {
    load_bytes: 189,
    lose: 1,
    pass: 2,
};

pub struct Filter {
    /// The expected bytes, with their offsets from the outermost IP header.
    words: Vec<(usize, [u8; 2])>,
    share: Share,
}

impl Filter {
    /// Matches the server's address and port. `start` is the size of a tunnel's headers, or 0.
    pub fn new(server: SocketAddr, direction: Direction, share: Share, start: usize) -> Self {
        let (address, source, ports) = match server.ip() {
            IpAddr::V4(ip) => (ip.octets().to_vec(), start + 12, start + 20),
            IpAddr::V6(ip) => (ip.octets().to_vec(), start + 8, start + 40),
        };
        let (address_at, port_at) = match direction {
            Direction::Request => (source + address.len(), ports + 2),
            Direction::Reply => (source, ports),
        };
        let address = (address_at..)
            .step_by(2)
            .zip(address.as_chunks().0.iter().copied());
        let words = address
            .chain([(port_at, server.port().to_be_bytes())])
            .collect();
        Self { words, share }
    }

    pub fn nft(&self) -> String {
        let words = self
            .words
            .iter()
            .map(|(offset, word)| format!("@nh,{},16 {}", 8 * offset, u16::from_be_bytes(*word)));
        let share = match self.share {
            Share::All => None,
            Share::Fifth => Some(format!("numgen random mod {ONE_IN} 0")),
            Share::Large => Some(format!("meta length gt {LARGE}")),
        };
        words.chain(share).collect::<Vec<_>>().join(" ")
    }

    /// An ELF file with the section `program`.
    pub fn program(&self, hook: Hook) -> Vec<u8> {
        const GET_PRANDOM_U32: i32 = 7;
        let end = |verdict| [instruction(0xb7, 0, 0, verdict), PASS[1]]; // r0 = verdict; exit
        // Passes the packet unless w0 has this value.
        let require = |value| [&[instruction(0x16, 0, 2, value)][..], &end(hook.pass)].concat();
        let load = |offset: usize| {
            let call = [
                instruction(0xbf, 0x61, 0, 0), // r1 = r6
                instruction(0xb7, 0x02, 0, (ETHERNET_HEADER + offset) as i32), // r2 = offset
                instruction(0xbf, 0xa3, 0, 0), // r3 = r10
                instruction(0x07, 0x03, 0, -8), // r3 -= 8
                instruction(0xb7, 0x04, 0, 2), // r4 = 2
                instruction(0x85, 0, 0, hook.load_bytes),
            ];
            [&call[..], &require(0)].concat()
        };
        let mut code = vec![instruction(0xbf, 0x16, 0, 0)]; // r6 = r1
        for (offset, word) in &self.words {
            code.extend(load(*offset));
            code.push(instruction(0x69, 0xa0, -8, 0)); // r0 = *(u16 *)(r10 - 8)
            code.extend(require(u16::from_le_bytes(*word).into()));
        }
        match self.share {
            Share::All => {}
            Share::Fifth => {
                code.push(instruction(0x85, 0, 0, GET_PRANDOM_U32));
                code.push(instruction(0x94, 0, 0, ONE_IN)); // w0 %= ONE_IN
                code.extend(require(0));
            }
            Share::Large => code.extend(load(LARGE)),
        }
        code.extend(end(hook.lose));
        object("lose_packets", code.as_flattened())
    }
}

/// `registers` has the source in its upper half.
fn instruction(code: u8, registers: u8, offset: i16, value: i32) -> [u8; 8] {
    let mut bytes = [code, registers, 0, 0, 0, 0, 0, 0];
    bytes[2..4].copy_from_slice(&offset.to_le_bytes());
    bytes[4..].copy_from_slice(&value.to_le_bytes());
    bytes
}
