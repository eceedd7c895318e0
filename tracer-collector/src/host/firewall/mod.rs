//! Finds the rule that drops a packet: reads the rules of the agent's network namespace, and follows the packet through
//! them. Nothing here changes a rule.

mod culprits;
pub mod edits;
mod legacy;
mod nftables;
mod outline;
mod packet;
mod rules;
mod walk;
mod words;
mod xtables;

use std::collections::HashMap;

use self::rules::Ruleset;
pub use self::{
    legacy::has_legacy_nat,
    outline::Outline,
    packet::{Packet, Way},
    rules::{Culprit, Tool},
};

/// The most rules that are named for one packet. A longer list would not help, so none is named then.
const MOST: usize = 3;

/// The rules at one moment.
#[derive(Default)]
pub struct Firewall {
    rulesets: Vec<Ruleset>,
    /// The counters of the rules that drop, at the previous reading.
    earlier: HashMap<Culprit, u64>,
}

impl Firewall {
    /// Reads the rules again. Those that cannot be read are missing.
    pub fn read(&mut self) {
        self.rulesets = nftables::read().unwrap_or_else(|error| {
            tracing::debug!("cannot read the rules of nftables: {error}");
            Vec::new()
        });
        self.rulesets.extend(legacy::read());
    }

    /// Frees the rules, and keeps their counters for the next reading.
    pub fn forget_rules(&mut self) {
        let rulesets = std::mem::take(&mut self.rulesets);
        if !rulesets.is_empty() {
            self.earlier = rulesets.iter().flat_map(Ruleset::counters).collect();
        }
    }

    /// The rule that drops this packet, or the few that may. Empty if that is not known.
    pub fn culprits(&self, packet: &Packet) -> Vec<Culprit> {
        let mut found = walk::suspects(&self.rulesets, packet);
        found.retain(|rule| rule.packets != Some(0));
        // A counter that grows is better evidence than a rule that fits.
        let grows = |rule: &walk::Suspect| {
            rule.packets > Some(self.earlier.get(&rule.culprit).copied().unwrap_or_default())
        };
        if found.iter().any(|rule| rule.is_certain && grows(rule)) {
            found.retain(grows);
        } else if found.iter().any(grows) {
            found.retain(|rule| rule.is_certain || grows(rule));
        } else {
            found.retain(|rule| rule.is_certain || rule.packets.is_none());
        }
        let culprits: Vec<Culprit> = found.into_iter().map(|rule| rule.culprit).collect();
        if culprits.len() <= MOST {
            culprits
        } else {
            Vec::new()
        }
    }
}
