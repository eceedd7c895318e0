//! Follows a packet through the rules. A condition that cannot be checked, such as a mark, may hold or not: the walk follows
//! both ways.

use super::{
    nftables::{self, Element},
    packet::{Bytes, Packet, known},
    rules::{Culprit, Expression, Output, Rule, Ruleset, Source, Verdict},
};
use crate::host::netlink::octets;

/// Most rules that are tried for one packet, and most keys that are looked up in sets.
const MOST_STEPS: usize = 20_000;
const MOST_LOOKUPS: usize = 100;
/// `NFT_JUMP_STACK_SIZE`.
const DEEPEST: usize = 16;
/// Bytes of all registers.
const REGISTERS: usize = 64;

/// A rule that may drop the packet.
pub(super) struct Suspect {
    pub culprit: Culprit,
    /// True if it drops the packet unless an earlier rule decides otherwise.
    pub is_certain: bool,
    pub packets: Option<u64>,
}

/// The rules that may drop the packet, in their order.
pub(super) fn suspects(rulesets: &[Ruleset], packet: &Packet) -> Vec<Suspect> {
    let chains = rulesets.iter().flat_map(|ruleset| {
        let chains = ruleset.chains.iter();
        chains.filter_map(move |(name, chain)| Some((ruleset, name, chain.base.as_ref()?)))
    });
    let mut chains: Vec<_> = chains
        .filter(|(ruleset, _, base)| packet.meets(ruleset.family, base))
        .collect();
    chains.sort_by_key(|(ruleset, name, base)| (base.hook, base.priority, &ruleset.table, *name));
    let mut walk = Walk {
        packet,
        found: Vec::new(),
        steps: 0,
        lookups: 0,
        may_accept: false,
    };
    for (ruleset, name, base) in chains {
        walk.may_accept = false;
        let is_undecided = walk.chain(ruleset, name, true, 0);
        if is_undecided && base.drops {
            walk.note(ruleset.culprit(name, None), true, base.packets);
        }
        if walk.steps > MOST_STEPS {
            return Vec::new();
        }
        if !walk.may_accept && (base.drops || !is_undecided) {
            break;
        }
    }
    walk.found
}

struct Walk<'a> {
    packet: &'a Packet,
    found: Vec<Suspect>,
    steps: usize,
    lookups: usize,
    /// True if a rule of the current base chain may accept the packet.
    may_accept: bool,
}

impl Walk<'_> {
    fn note(&mut self, culprit: Culprit, is_certain: bool, packets: Option<u64>) {
        match self
            .found
            .iter_mut()
            .find(|suspect| suspect.culprit == culprit)
        {
            Some(known) => known.is_certain |= is_certain,
            None => self.found.push(Suspect {
                culprit,
                is_certain,
                packets,
            }),
        }
    }

    /// True if the packet may come back from this chain. `is_certain`: all conditions on the way here hold.
    fn chain(&mut self, ruleset: &Ruleset, name: &str, is_certain: bool, depth: usize) -> bool {
        let Some(chain) = ruleset.chains.get(name).filter(|_| depth <= DEEPEST) else {
            return true;
        };
        let mut may_return = false;
        for (number, rule) in (1..).zip(&chain.rules) {
            self.steps += 1;
            if self.steps > MOST_STEPS {
                return true;
            }
            let Some((verdict, matches)) = self.rule(ruleset, rule) else {
                continue;
            };
            let is_certain = is_certain && matches;
            match &verdict {
                Verdict::Accept => self.may_accept = true,
                Verdict::Drop => self.note(
                    ruleset.culprit(name, Some(number)),
                    is_certain,
                    rule.packets,
                ),
                Verdict::Return => may_return = true,
                Verdict::Jump(to) if self.chain(ruleset, to, is_certain, depth + 1) => continue,
                Verdict::Jump(_) => {}
                Verdict::Goto(to) => may_return |= self.chain(ruleset, to, is_certain, depth + 1),
            }
            if matches {
                return may_return;
            }
        }
        true
    }

    /// The verdict of a rule that may match, and whether it surely does.
    fn rule(&mut self, ruleset: &Ruleset, rule: &Rule) -> Option<(Verdict, bool)> {
        let mut registers = Registers([None; REGISTERS]);
        let mut is_certain = true;
        for expression in &rule.expressions {
            let holds = match expression {
                Expression::Load {
                    register,
                    source,
                    length,
                } => {
                    registers.store(*register, self.load(source), *length);
                    continue;
                }
                Expression::Bitwise {
                    from,
                    to,
                    mask,
                    xor,
                } => {
                    let bytes = registers.0.iter().skip(*from).zip(mask.iter().zip(xor));
                    let result = bytes.map(|(byte, (mask, xor))| {
                        Some(byte.or((*mask == 0).then_some(0))? & mask ^ xor)
                    });
                    registers.store(*to, Some(result.collect()), None);
                    continue;
                }
                Expression::Compare {
                    register,
                    ranges,
                    is_inverted,
                } => {
                    let value = registers.get(
                        *register,
                        ranges.first().map_or(0, |range| range.start().len()),
                    );
                    value.map(|value| {
                        ranges.iter().any(|range| range.contains(&value)) != *is_inverted
                    })
                }
                Expression::Lookup {
                    register,
                    set,
                    length,
                    output,
                    is_inverted,
                } => {
                    self.lookups += 1;
                    let key = registers
                        .get(*register, *length)
                        .filter(|_| self.lookups <= MOST_LOOKUPS);
                    let element =
                        key.map_or(Element::Unknown, |key| nftables::element(ruleset, set, key));
                    if let Output::Register(to) = output {
                        registers.store(*to, None, None);
                    }
                    match (output, element) {
                        (Output::Verdict, Element::Found(verdict)) => {
                            return Some((verdict?, is_certain));
                        }
                        // The map may accept the packet, so later chains must be walked too.
                        (Output::Verdict, Element::Unknown) => {
                            return Some((Verdict::Accept, false));
                        }
                        (_, Element::Found(_)) => Some(!is_inverted),
                        (_, Element::Missing) => Some(*is_inverted),
                        (_, Element::Unknown) => None,
                    }
                }
                Expression::Unknown => None,
                Expression::Verdict(verdict) => return Some((verdict.clone(), is_certain)),
            };
            match holds {
                Some(false) => return None,
                Some(true) => {}
                None => is_certain = false,
            }
        }
        None
    }

    fn load(&self, source: &Source) -> Option<Bytes> {
        let packet = self.packet;
        let index = |device: &Option<(u32, String)>| Some(known(&device.as_ref()?.0.to_ne_bytes()));
        let name = |device: &Option<(u32, String)>| {
            let mut name = known(device.as_ref()?.1.as_bytes());
            name.resize(libc::IFNAMSIZ, Some(0));
            Some(name)
        };
        match source {
            Source::Network(offset) => Some(packet.network_header().get(*offset..)?.to_vec()),
            Source::Transport(offset) => Some(packet.transport_header().get(*offset..)?.to_vec()),
            Source::Family => Some(known(&[packet.family(), 0, 0, 0])),
            Source::FrameType => Some(known(&[packet.frame_type().to_be_bytes(), [0; 2]].concat())),
            Source::Protocol => Some(known(&[packet.protocol, 0, 0, 0])),
            Source::InputIndex => index(&packet.input),
            Source::OutputIndex => index(&packet.output),
            Source::InputName => name(&packet.input),
            Source::OutputName => name(&packet.output),
            Source::State => Some(known(&packet.state()?.to_ne_bytes())),
            Source::CalledAddress => Some(known(&octets(packet.called.ip()))),
            Source::CalledPort => Some(known(
                &[&packet.called.port().to_be_bytes()[..], &[0, 0]].concat(),
            )),
            Source::Unknown => None,
        }
    }
}

struct Registers([Option<u8>; REGISTERS]);

impl Registers {
    /// As in the kernel, a value with a length is filled with zeros to a multiple of four bytes.
    fn store(&mut self, register: usize, value: Option<Bytes>, length: Option<usize>) {
        let mut value = value.unwrap_or_else(|| vec![None; 16]);
        if let Some(length) = length.filter(|length| *length <= REGISTERS) {
            value.resize(length, None);
            value.resize(length.next_multiple_of(4), Some(0));
        }
        for (place, byte) in self.0.iter_mut().skip(register).zip(value) {
            *place = byte;
        }
    }

    fn get(&self, register: usize, length: usize) -> Option<Vec<u8>> {
        self.0
            .get(register..register.checked_add(length)?)?
            .iter()
            .copied()
            .collect()
    }
}
