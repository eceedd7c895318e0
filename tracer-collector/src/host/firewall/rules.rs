//! One representation of rules for both nftables and iptables. It follows nftables: expressions load registers and compare
//! them.

use std::{collections::HashMap, ops::RangeInclusive};

/// The program that manages a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Tool {
    /// `nft`, and `iptables` on top of nftables.
    Nftables,
    /// `iptables-legacy`.
    Legacy,
}

/// A rule that drops or rejects packets.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Culprit {
    /// Its program.
    pub tool: Tool,
    /// As `nft` names it, such as `ip` or `arp`.
    pub family: &'static str,
    /// Its table.
    pub table: String,
    /// Its chain.
    pub chain: String,
    /// Its position in the chain, counted from 1. `None` for the chain's policy.
    pub number: Option<usize>,
    /// Its comment.
    pub comment: Option<String>,
    /// What it matches.
    pub conditions: Vec<String>,
}

/// The `NFPROTO_…` families of tables in which only ARP and neighbour discovery packets are followed.
pub(super) mod family {
    pub const ARP: u8 = 3;
    pub const NETDEV: u8 = 5;
    pub const BRIDGE: u8 = 7;
}

/// One table.
pub(super) struct Ruleset {
    pub tool: Tool,
    /// `NFPROTO_…`
    pub family: u8,
    pub table: String,
    pub chains: HashMap<String, Chain>,
}

#[derive(Default)]
pub(super) struct Chain {
    pub base: Option<Base>,
    pub rules: Vec<Rule>,
}

/// The settings of a base chain, which a netfilter hook calls.
pub(super) struct Base {
    pub hook: u32,
    pub priority: i32,
    /// The only devices for which it is called. Empty for all.
    pub devices: Vec<String>,
    /// True if its policy is to drop.
    pub drops: bool,
    /// The number of packets that reached the policy, if they are counted.
    pub packets: Option<u64>,
}

pub(super) struct Rule {
    pub expressions: Vec<Expression>,
    /// The number of packets that matched, if they are counted.
    pub packets: Option<u64>,
    pub comment: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

/// What a register is loaded with.
#[derive(Hash)]
pub(super) enum Source {
    /// Offset in the IP header.
    Network(usize),
    /// Offset in the TCP or UDP header.
    Transport(usize),
    Family,
    /// The type of the Ethernet frame.
    FrameType,
    Protocol,
    InputIndex,
    OutputIndex,
    InputName,
    OutputName,
    State,
    /// The address that the client called.
    CalledAddress,
    CalledPort,
    Unknown,
}

/// One step of a rule. Registers are given as offsets in bytes.
#[derive(Hash)]
pub(super) enum Expression {
    /// Loads a register. Without a length, it loads the whole value.
    Load {
        register: usize,
        source: Source,
        length: Option<usize>,
    },
    Bitwise {
        from: usize,
        to: usize,
        mask: Vec<u8>,
        xor: Vec<u8>,
    },
    /// Goes on if the register is in one of the ranges, or with `is_inverted` in none.
    Compare {
        register: usize,
        ranges: Vec<RangeInclusive<Vec<u8>>>,
        is_inverted: bool,
    },
    /// Goes on if a set has the key.
    Lookup {
        register: usize,
        set: String,
        length: usize,
        output: Output,
        is_inverted: bool,
    },
    /// A condition that cannot be checked.
    Unknown,
    Verdict(Verdict),
}

/// What a lookup does with the element that it has found.
#[derive(Hash)]
pub(super) enum Output {
    /// A plain set has only keys.
    Nothing,
    /// A map loads the element's value into this register.
    Register(usize),
    /// A verdict map ends the rule with the element's verdict.
    Verdict,
}

impl Expression {
    /// The expressions that compare a value with some ranges.
    pub fn test(
        source: Source,
        ranges: Vec<RangeInclusive<Vec<u8>>>,
        is_inverted: bool,
    ) -> [Self; 2] {
        [
            Self::Load {
                register: 0,
                source,
                length: None,
            },
            Self::Compare {
                register: 0,
                ranges,
                is_inverted,
            },
        ]
    }

    /// Like [`Self::test`], but compares only the bits in `mask`.
    pub fn test_bits(source: Source, mask: &[u8], wanted: &[u8], is_inverted: bool) -> [Self; 3] {
        let wanted: Vec<u8> = wanted
            .iter()
            .zip(mask)
            .map(|(byte, mask)| byte & mask)
            .collect();
        let [load, compare] = Self::test(source, vec![wanted.clone()..=wanted], is_inverted);
        let (mask, xor) = (mask.to_vec(), vec![0; mask.len()]);
        [
            load,
            Self::Bitwise {
                from: 0,
                to: 0,
                mask,
                xor,
            },
            compare,
        ]
    }
}
