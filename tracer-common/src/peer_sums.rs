//! The calls of one container to one peer that need no connection: its datagrams, their errors, and its lookups.
//!
//! Time passes in *periods*. In each, a container may use a limited number of entries, and its other peers share a *merged*
//! one. An entry is evicted only after a whole period without use, by when user space has read it. So a container with very
//! many peers loses their addresses, but no counts, and displaces nobody.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use crate::{
    AF_INET, AF_INET6,
    counters::Counters,
    dns::{self, Server},
    slots::mix,
};

/// Length of the map `PEER_SUMS`.
pub const PEER_SUMS: u32 = 16_384;

/// A period has 2 to the power of this many nanoseconds: 8.6 s.
pub const PERIOD_BITS: u32 = 33;

/// The number of an error that the application had read before the programs could.
pub const UNKNOWN_ERROR: u8 = u8::MAX;

/// What an entry counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Kind {
    /// Datagrams, with the container as the client.
    Client = 0,
    /// Datagrams, with the container as the server.
    Server = 1,
    /// Lookups.
    Lookups = 2,
}

/// Indexes of [`Sums`]. An entry for an error has only the first.
pub mod index {
    /// Datagrams sent. The next one has their payload.
    pub const SENT: usize = 0;
    /// Datagrams received. The next one has their payload.
    pub const RECEIVED: usize = 2;
    /// Lookups that got an answer and did not fail. The next one has the time of all answers, nanoseconds.
    pub const ANSWERED: usize = 0;
    /// Lookups that failed.
    pub const FAILED: usize = 2;
    /// Those of them that got an answer.
    pub const ERROR_ANSWERS: usize = 3;
    /// Lookups whose answer the client no longer wanted.
    pub const ABANDONED: usize = 4;
}

/// The counters of an entry: see [`index`].
#[repr(transparent)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
pub struct Sums(pub [u64; 5]);

impl Counters for Sums {}

/// What an entry is about. It has five words, so that a global function can take it as numbers.
#[repr(C)]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, FromBytes, IntoBytes, Immutable, KnownLayout,
)]
pub struct Key {
    /// The owner of the sockets.
    pub owner: dns::Key,
    /// The other end, in the byte order of [`Server::address`].
    pub address: [u64; 2],
    /// From the highest bit: the inode of the network namespace (32), the server's port (16), an error (8), flags and the kind.
    pub details: u64,
}

const KIND: u64 = 3;
const IS_IPV6: u64 = 1 << 2;
const IS_MERGED: u64 = 1 << 3;
const ERROR: u64 = 0xff << 8;
const PORT: u64 = 0xffff << 16;

/// The entries that a container may use in a period: for each [`Kind`], for errors, and merged ones with a port.
const LIMITS: [u16; 5] = [1024, 1024, 256, 256, 64];

impl Key {
    /// `peer` has the server's port, whichever end that is.
    #[inline(always)]
    pub const fn new(owner: dns::Key, netns: u32, kind: Kind, peer: &Server) -> Self {
        const { assert!(AF_INET6 >> 1 & 4 == 4 && AF_INET >> 1 & 4 == 0) };
        let [a, b, c, d] = peer.address;
        // Without a branch, to save the verifier steps.
        let is_ipv6 = (peer.family >> 1) as u64 & IS_IPV6;
        Self {
            owner,
            address: [a as u64 | (b as u64) << 32, c as u64 | (d as u64) << 32],
            details: (netns as u64) << 32 | (peer.port as u64) << 16 | is_ipv6 | kind as u64,
        }
    }

    /// The key for this error number at the same peer.
    #[inline(always)]
    #[must_use]
    pub const fn with_error(mut self, error: u8) -> Self {
        self.details = self.details & !ERROR | (error as u64) << 8;
        self
    }

    /// The key that counts in place of this one: first without the address, then also without the port.
    #[inline(always)]
    #[must_use]
    pub const fn merged(mut self) -> Self {
        if self.is_merged() {
            self.details &= !PORT;
        }
        self.address = [0; 2];
        self.details = self.details & !IS_IPV6 | IS_MERGED;
        self
    }

    /// True if it stands for several peers.
    #[inline(always)]
    pub const fn is_merged(&self) -> bool {
        self.details & IS_MERGED != 0
    }

    /// The index in [`Quota::used`] and the limit. `None` for the last resort, of which a container can have only a few.
    #[inline(always)]
    pub const fn limit(&self) -> Option<(usize, u16)> {
        let share = match (self.is_merged(), self.details & ERROR != 0) {
            (true, _) if self.details & PORT == 0 => return None,
            (true, _) => return Some((4, LIMITS[4])),
            (false, true) => return Some((3, LIMITS[3])),
            (false, false) => self.kind(),
        };
        Some(match share {
            Kind::Client => (0, LIMITS[0]),
            Kind::Server => (1, LIMITS[1]),
            Kind::Lookups => (2, LIMITS[2]),
        })
    }

    /// Its hash. An entry has this tag, or [`second_tag`] of it.
    #[inline(always)]
    pub const fn tag(&self) -> u64 {
        let owner = mix(mix(1, self.owner.cgroup_id), self.owner.net_cookie);
        mix(
            mix(mix(owner, self.address[0]), self.address[1]),
            self.details,
        )
    }

    /// What it counts.
    #[inline(always)]
    pub const fn kind(&self) -> Kind {
        match self.details & KIND {
            0 => Kind::Client,
            1 => Kind::Server,
            _ => Kind::Lookups,
        }
    }

    /// The error that it counts; 0: none.
    pub const fn error(&self) -> u8 {
        (self.details >> 8) as u8
    }

    /// Inode of the owner's network namespace.
    pub const fn netns(&self) -> u32 {
        (self.details >> 32) as u32
    }

    /// The other end, with the server's port.
    pub const fn peer(&self) -> Server {
        let [low, high] = self.address;
        let words = [low, low >> 32, high, high >> 32];
        Server {
            address: [
                words[0] as u32,
                words[1] as u32,
                words[2] as u32,
                words[3] as u32,
            ],
            port: (self.details >> 16) as u16,
            family: if self.details & IS_IPV6 == 0 {
                AF_INET
            } else {
                AF_INET6
            },
        }
    }
}

/// The tag of an entry whose first set was full. It leads to another set.
#[inline(always)]
pub const fn second_tag(tag: u64) -> u64 {
    mix(2, tag)
}

/// Value of the map `PEER_SUMS`. Counting needs only its first cache line.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Entry {
    /// How many keys have had this place.
    pub generation: u64,
    /// See [`Key::tag`].
    pub tag: u64,
    /// The last period in which it was used.
    pub period: u64,
    /// Added to atomically.
    pub sums: Sums,
    /// See there.
    pub key: Key,
    /// Up to the next line of the cache.
    pub _line: [u64; 3],
}

const _: () = assert!(size_of::<Entry>() == 2 * 64);

impl Entry {
    /// False if it is free, or was copied while it got another key.
    pub const fn is_whole(&self) -> bool {
        let tag = self.key.tag();
        self.tag == tag || self.tag == second_tag(tag)
    }
}

/// The entries that the containers of one [`crate::quota::place`] have used in a period: value of the map `PEER_QUOTAS`.
#[repr(C, align(8))]
#[derive(Clone, Copy, Debug, Default)]
pub struct Quota {
    /// The low bits of the period.
    pub period: u32,
    /// See [`Key::limit`].
    pub used: [u16; 6],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_loses_its_address_and_then_its_port() {
        let peer = Server {
            address: [1, 2, 3, 4],
            port: 8125,
            family: AF_INET6,
        };
        let key = Key::new(dns::Key::default(), u32::MAX, Kind::Server, &peer).with_error(111);
        assert_eq!(key.peer(), peer);
        let keys = [key, key.merged(), key.merged().merged()];
        assert_eq!(keys.map(|of| of.peer().port), [8125, 8125, 0]);
        assert_eq!(
            keys.map(|of| of.limit()),
            [Some((3, 256)), Some((4, 64)), None]
        );
        for of in keys {
            assert_eq!(
                (of.kind(), of.error(), of.netns()),
                (Kind::Server, 111, u32::MAX)
            );
        }
    }
}
