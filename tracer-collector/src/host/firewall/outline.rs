//! A firewall rule, reduced to the parts that show which calls it may affect.

use std::{
    hash::{DefaultHasher, Hash, Hasher as _},
    ops::RangeInclusive,
};

use tracer_model::{change::Effect, range::Range};

use super::rules::{Expression, Rule, Source, Verdict};
use crate::host::netlink::{address, c_text};

/// Prefixes of chains that are rewritten automatically for each pod and Service. The changes of those pods and Services are
/// more informative.
const MANAGED_CHAINS: [&str; 6] = [
    "KUBE-",
    "cali-",
    "CNI-",
    "CILIUM_",
    "OLD_CILIUM_",
    "WEAVE-NPC",
];
/// Whole tables that are rewritten in that way.
const MANAGED_TABLES: [&str; 2] = ["kube-proxy", "calico"];

/// True if changes of this chain are routine.
pub(super) fn is_managed(table: &str, chain: &str) -> bool {
    MANAGED_TABLES.contains(&table)
        || MANAGED_CHAINS
            .iter()
            .any(|prefix| chain.starts_with(prefix))
}

/// A rule, the policy of a chain, or an address in a set. Conditions that are not understood are left out, so the real rule
/// may match fewer packets than its outline.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Outline {
    /// `NFPROTO_…`
    pub family: u8,
    /// Its table.
    pub table: String,
    /// Its chain or set.
    pub chain: String,
    /// What it does.
    pub effect: Effect,
    /// The sources that it is for.
    pub from: Option<Range>,
    /// The destinations.
    pub to: Option<Range>,
    /// The first and the last port of each range that it is for, at either end.
    pub ports: Vec<[u16; 2]>,
    /// The device that it is for.
    pub device: Option<String>,
    /// The chain that it leads to.
    pub jump: Option<String>,
    /// A hash of the rule's content. It stays the same if the rule is written again.
    pub content: u64,
}

impl Outline {
    pub(super) fn new(family: u8, table: &str, chain: &str, effect: Effect) -> Self {
        Self {
            family,
            table: table.to_owned(),
            chain: chain.to_owned(),
            effect,
            ..Self::default()
        }
    }

    /// Adds the conditions and the verdict of a rule. `rest` is any other data that distinguishes the rule. `None` for a
    /// rule that only counts, logs or marks, and for a rule that leads to the managed chain of one pod.
    pub(super) fn with(mut self, rule: &Rule, rest: impl Hash) -> Option<Self> {
        let (mut loaded, mut masked) = (&Source::Unknown, None);
        for expression in &rule.expressions {
            match expression {
                Expression::Load { source, .. } => (loaded, masked) = (source, None),
                Expression::Bitwise { mask, .. } => masked = Some(&mask[..]),
                Expression::Compare {
                    ranges,
                    is_inverted: false,
                    ..
                } => {
                    self.narrow(loaded, masked, ranges);
                }
                Expression::Verdict(Verdict::Drop) => self.effect = Effect::Drop,
                Expression::Verdict(Verdict::Accept | Verdict::Return) => {
                    self.effect = Effect::Accept;
                }
                Expression::Verdict(Verdict::Jump(to) | Verdict::Goto(to)) => {
                    self.jump = Some(to.clone());
                }
                _ => {}
            }
        }
        let mut hasher = DefaultHasher::new();
        (&rule.expressions, rest).hash(&mut hasher);
        self.content = hasher.finish();
        let is_for_pod = self.from.or(self.to).and_then(Range::host).is_some();
        let matters = match &self.jump {
            Some(to) => !is_for_pod || !is_managed("", to),
            None => self.effect != Effect::Other,
        };
        matters.then_some(self)
    }

    fn narrow(&mut self, source: &Source, mask: Option<&[u8]>, ranges: &[RangeInclusive<Vec<u8>>]) {
        let exact = match ranges {
            [only] if only.start() == only.end() => &only.start()[..],
            _ => &[],
        };
        let ones = |mask: &[u8]| mask.iter().map(|byte| byte.count_ones() as usize).sum();
        let bits = mask.map_or(8 * exact.len(), ones);
        // nft loads only the bytes of the prefix.
        let range = |length: usize| {
            let mut first = exact.to_vec();
            first.resize(length, 0);
            Some(Range {
                first: address(&first).filter(|_| !exact.is_empty() && bits > 0)?,
                bits: bits.try_into().ok()?,
            })
        };
        let port = |bytes: &[u8]| Some(u16::from_be_bytes(bytes.try_into().ok()?));
        match source {
            Source::Network(12) => self.from = range(4),
            Source::Network(16) => self.to = range(4),
            // This is the source address of IPv6. IPv4 has its one-byte TTL at the same offset.
            Source::Network(8) if exact.len() > 1 => self.from = range(16),
            Source::Network(24) => self.to = range(16),
            Source::CalledAddress => self.to = range(exact.len()),
            Source::Transport(0 | 2) | Source::CalledPort => {
                let ports = ranges
                    .iter()
                    .filter_map(|span| Some([port(span.start())?, port(span.end())?]));
                self.ports
                    .extend(ports.filter(|span| *span != [0, u16::MAX]));
            }
            // Without its final zero, a name is a prefix.
            Source::InputName | Source::OutputName
                if exact.iter().take(bits / 8).any(|byte| *byte == 0) =>
            {
                self.device = Some(c_text(exact));
            }
            _ => {}
        }
    }
}
