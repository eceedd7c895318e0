//! The id of a cause, and the traits by which other rules refer to it.

use std::fmt;

/// Names a cause. A cause declares its traits with its id, so that a rule about several causes needs no list of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CauseId {
    /// It never changes, and `docs/causes.md` has a section for it.
    pub name: &'static str,
    traits: &'static [Trait],
}

/// What a cause has in common with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Trait {
    /// A pod gives it by not being there, or by not serving. It is only a warning while that pod starts or ends.
    ServerAbsent,
    /// The same for a whole family: a Service or a name has no pod behind it.
    NoServer,
    /// It says no more than the error that the client got, so it does not make a state `fails`.
    OnlyTheError,
    /// It shows that one replica fails while others answer.
    OneReplica,
    /// It knows nothing about a name but that it has no address.
    VagueName,
    /// It only guesses where packets are lost, so a trace replaces it.
    GuessesPlace,
    /// It has evidence for what happens to the packets, but not for the hop at fault.
    WithoutPlace,
    /// Packets are sent to a wrong MAC address. A trace that sees this adds the hop.
    WrongMac,
    /// It blames the path between two nodes. It is kept only if the trace may have ended on that path.
    BetweenNodes,
    /// It shows only that a replica does not serve, which may follow from an overload.
    NotServing,
    /// Only a trace shows it: the place at which packets end, without a reason.
    Traced,
    /// It blames a server outside the cluster.
    Outside,
    /// For unanswered calls, it gives no reason.
    OnlySilence,
    /// No packet seems to reach the server's node, whatever its port.
    NodeCutOff,
    /// Calls go to an address that their server has left. A higher number is more specific about who keeps the address.
    OldAddress(u8),
    /// A server lacks something. An overload can cause those with a lower number.
    Overload(u8),
    /// It leaves open why a server does not answer.
    SilenceUnexplained,
    /// A node that is short of CPU time can bring it about.
    LackOfCpu,
    /// The same for memory.
    LackOfMemory,
    /// The same for CPU time, memory or disk I/O.
    LackOfAnything,
}

impl CauseId {
    /// Without traits.
    pub const fn new(name: &'static str) -> Self {
        Self { name, traits: &[] }
    }

    /// The same with these traits.
    #[must_use]
    pub const fn with(self, traits: &'static [Trait]) -> Self {
        Self { traits, ..self }
    }

    /// True if it declares this trait.
    pub fn has(self, wanted: Trait) -> bool {
        self.traits.contains(&wanted)
    }

    /// Its number in [`Trait::OldAddress`].
    pub fn old_address(self) -> Option<u8> {
        self.traits.iter().find_map(|own| match own {
            Trait::OldAddress(number) => Some(*number),
            _ => None,
        })
    }

    /// Its number in [`Trait::Overload`].
    pub fn overload(self) -> Option<u8> {
        self.traits.iter().find_map(|own| match own {
            Trait::Overload(number) => Some(*number),
            _ => None,
        })
    }
}

impl fmt::Display for CauseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
