//! Reads the rules of `iptables-legacy`. The structures are in include/uapi/linux/netfilter_ipv4/ip_tables.h and
//! netfilter_ipv6/ip6_tables.h.

use std::{collections::HashMap, fs};

use rustix::net::{AddressFamily, SocketType, socket};

use super::{
    rules::{Base, Chain, Expression, Rule, Ruleset, Source, Tool, Verdict},
    xtables,
};
use crate::{host::netlink::c_text, sys::get_socket_option};

const GET_INFO: i32 = 64;
const GET_ENTRIES: i32 = 65;
const NAME: usize = 32;
/// Bytes of `struct ipt_getinfo`, and of `struct ipt_get_entries` before the entries.
const INFO: usize = 84;
const BEFORE_ENTRIES: usize = 40;
/// Most bytes of a table.
const MOST: usize = 16 << 20;
/// The tables that may drop packets, and their priorities.
const TABLES: [(&str, i32); 3] = [("raw", -300), ("mangle", -150), ("filter", 0)];
const HOOKS: [&str; 5] = ["PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"];

/// Where the parts of an entry are.
struct Layout {
    family: AddressFamily,
    level: i32,
    /// The file that lists the existing tables. A request for any other table would create it.
    names: &'static str,
    /// Bytes of an address, and the offset of the source in the IP header.
    address: (usize, usize),
    /// The offset of `flags`. `invflags` comes next.
    flags: usize,
    goto_flag: u8,
    /// The offset of `target_offset`. `next_offset` comes next.
    offsets: usize,
    counters: usize,
}

const LAYOUTS: [Layout; 2] = [
    Layout {
        family: AddressFamily::INET,
        level: libc::SOL_IP,
        names: "ip_tables_names",
        address: (4, 12),
        flags: 82,
        goto_flag: 2,
        offsets: 88,
        counters: 96,
    },
    Layout {
        family: AddressFamily::INET6,
        level: libc::SOL_IPV6,
        names: "ip6_tables_names",
        address: (16, 8),
        flags: 131,
        goto_flag: 4,
        offsets: 140,
        counters: 152,
    },
];

pub(super) fn read() -> Vec<Ruleset> {
    let of_family = |layout: &'static Layout| {
        let names =
            fs::read_to_string(format!("/proc/self/net/{}", layout.names)).unwrap_or_default();
        let tables = TABLES
            .iter()
            .filter(move |(table, _)| names.lines().any(|name| name == *table));
        tables.filter_map(move |(table, priority)| layout.table(table, *priority))
    };
    LAYOUTS.iter().flat_map(of_family).collect()
}

/// True if the IPv4 table `nat` of this thread's network namespace has rules, or exists and cannot be read. Before Linux
/// 5.15, loading its module creates an empty one.
pub fn has_legacy_nat() -> bool {
    let layout = &LAYOUTS[0];
    let names = fs::read_to_string(format!("/proc/thread-self/net/{}", layout.names));
    let has_rules = || {
        let info = layout.ask("nat", GET_INFO, INFO, &[])?;
        // Each built-in chain has an entry for its policy, and one more ends the table.
        Some(word(&info, INFO - 8)? > word(&info, NAME)?.count_ones() + 1)
    };
    names.is_ok_and(|names| names.lines().any(|name| name == "nat")) && has_rules().unwrap_or(true)
}

fn half(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?).into())
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Name, revision and data of a match or a target.
fn extension(bytes: &[u8]) -> Option<(String, u32, &[u8])> {
    let data = bytes.get(32..half(bytes, 0)?)?;
    Some((c_text(&bytes[2..31]), bytes[31].into(), data))
}

impl Layout {
    fn ask(&self, table: &str, option: i32, length: usize, size: &[u8]) -> Option<Vec<u8>> {
        let socket = socket(self.family, SocketType::DGRAM, None).ok()?;
        let mut bytes = vec![0; length];
        bytes[..table.len()].copy_from_slice(table.as_bytes());
        bytes[NAME..][..size.len()].copy_from_slice(size);
        get_socket_option(&socket, self.level, option, &mut bytes).ok()?;
        Some(bytes)
    }

    fn table(&self, table: &str, priority: i32) -> Option<Ruleset> {
        let info = self.ask(table, GET_INFO, INFO, &[])?;
        let size = word(&info, INFO - 4).filter(|size| *size as usize <= MOST)?;
        let answer = self.ask(
            table,
            GET_ENTRIES,
            BEFORE_ENTRIES + size as usize,
            &size.to_ne_bytes(),
        )?;
        let entries = self.entries(&answer[BEFORE_ENTRIES..])?;

        // Where each chain begins. An entry with the target ERROR holds the name of the chain that follows.
        let hooks = (0..HOOKS.len())
            .filter(|hook| word(&info, NAME).is_some_and(|valid| valid >> hook & 1 != 0));
        let mut starts: HashMap<usize, String> = HashMap::new();
        starts.extend(hooks.filter_map(|hook| {
            Some((
                word(&info, NAME + 4 + 4 * hook)? as usize,
                HOOKS[hook].to_owned(),
            ))
        }));
        for (at, entry) in &entries {
            let (name, _, data) = extension(entry.get(half(entry, self.offsets)?..)?)?;
            if name == "ERROR" {
                starts.insert(at + entry.len(), c_text(data));
            }
        }
        let (mut chains, mut current) = (HashMap::<String, Chain>::new(), None);
        for (at, entry) in &entries {
            current = starts.get(at).or(current);
            let rule = self.rule(entry, &starts)?;
            chains
                .entry(current?.clone())
                .or_default()
                .rules
                .extend(rule);
        }
        for (hook, name) in (0..).zip(HOOKS) {
            // The last rule of a built-in chain is its policy.
            if let Some(chain) = chains.get_mut(name)
                && let Some(policy) = chain.rules.pop()
            {
                let drops = matches!(
                    policy.expressions.last(),
                    Some(Expression::Verdict(Verdict::Drop))
                );
                chain.base = Some(Base {
                    hook,
                    priority,
                    devices: Vec::new(),
                    drops,
                    packets: policy.packets,
                });
            }
        }
        Some(Ruleset {
            tool: Tool::Legacy,
            family: self.family.as_raw() as u8,
            table: table.to_owned(),
            chains,
        })
    }

    /// Each entry with its offset.
    fn entries<'a>(&self, bytes: &'a [u8]) -> Option<Vec<(usize, &'a [u8])>> {
        let (mut entries, mut at) = (Vec::new(), 0);
        while at < bytes.len() {
            let length =
                half(bytes, at + self.offsets + 2).filter(|length| *length > self.counters + 16)?;
            entries.push((at, bytes.get(at..at + length)?));
            at += length;
        }
        Some(entries)
    }

    /// `None` if the entry is malformed, and `Some(None)` if it is not a rule.
    #[expect(clippy::option_option, reason = "each level is described")]
    fn rule(&self, entry: &[u8], starts: &HashMap<usize, String>) -> Option<Option<Rule>> {
        let target = half(entry, self.offsets)?;
        let (name, _, data) = extension(entry.get(target..)?)?;
        let mut expressions = self.conditions(entry)?;
        let mut matches = entry.get(self.counters + 16..target)?;
        let mut comment = None;
        while !matches.is_empty() {
            let (name, revision, info) = extension(matches)?;
            comment = comment.or(xtables::comment(&name, info));
            expressions.extend(xtables::conditions(&name, revision, info));
            matches = &matches[32 + info.len()..];
        }
        let verdict = match name.as_str() {
            "ERROR" => return Some(None),
            // An offset to jump to, or a verdict as `-verdict - 1`.
            "" => match word(data, 0)?.cast_signed() {
                -1 => Some(Verdict::Drop),
                -2 => Some(Verdict::Accept),
                ..0 => Some(Verdict::Return),
                to if entry[self.flags] & self.goto_flag != 0 => {
                    starts.get(&(to as usize)).cloned().map(Verdict::Goto)
                }
                to => starts.get(&(to as usize)).cloned().map(Verdict::Jump),
            },
            name => xtables::verdict(name),
        };
        expressions.extend(verdict.map(Expression::Verdict));
        let packets = Some(u64::from_ne_bytes(*entry[self.counters..].first_chunk()?));
        Some(Some(Rule {
            expressions,
            packets,
            comment,
        }))
    }

    /// Addresses, devices and the protocol: `struct ipt_ip`.
    fn conditions(&self, entry: &[u8]) -> Option<Vec<Expression>> {
        let ((size, source), inverted) = (self.address, entry[self.flags + 1]);
        let devices = 4 * size;
        // What is compared, where its value and its mask are, their length, and the bit that inverts it.
        let parts = [
            (Source::Network(source), 0, 2 * size, size, 0x08),
            (Source::Network(source + size), size, 3 * size, size, 0x10),
            (Source::InputName, devices, devices + 32, 16, 0x01),
            (Source::OutputName, devices + 16, devices + 48, 16, 0x02),
        ];
        let mut all = Vec::new();
        for (source, value, mask, length, bit) in parts {
            all.extend(Expression::test_bits(
                source,
                &entry[mask..][..length],
                &entry[value..][..length],
                inverted & bit != 0,
            ));
        }
        let protocol = half(entry, devices + 64)? as u8;
        if protocol != 0 {
            all.extend(Expression::test_bits(
                Source::Protocol,
                &[u8::MAX],
                &[protocol],
                inverted & 0x40 != 0,
            ));
        }
        Some(all)
    }
}
