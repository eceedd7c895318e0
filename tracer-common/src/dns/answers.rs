//! Answers that have just arrived, and lookups that have ended.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use super::{counters::Key, hash::MIX, lookup::LookupKey, server::Server};

/// Value of the map `EXPIRED`, by key with slot 0: the lookup that ended so last.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct Ended {
    /// The deadline, `CLOCK_MONOTONIC` nanoseconds.
    pub deadline_ns: u64,
    /// As [`Lookup::question_hash`](super::Lookup::question_hash).
    pub question_hash: u64,
}

/// Places in the map `ANSWERS`.
pub const ANSWERS_LEN: u32 = 1 << 14;

/// A lookup that was answered without an error: value of the map `ANSWERS`, where each question and id has two slots in one
/// cache line. It replaces the older of their answers.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct AnsweredLookup {
    /// As [`LookupKey::socket`].
    pub socket: u64,
    /// When it was answered, `CLOCK_MONOTONIC` nanoseconds.
    pub answered_ns: u64,
    /// [`Self::question`].
    pub question: u64,
    /// Transaction id, and above it the process that asked.
    pub id: u64,
}

impl AnsweredLookup {
    /// What is in `id`.
    #[inline(always)]
    pub const fn id(id: u16, pid: u32) -> u64 {
        id as u64 | (pid as u64) << 16
    }

    /// Identifies a question of a client.
    #[inline(always)]
    pub const fn question(question_hash: u64, client: &Key) -> u64 {
        question_hash ^ (client.net_cookie ^ client.cgroup_id << 32).wrapping_mul(MIX)
    }

    /// One slot of a question with this id in the map `ANSWERS`; the other differs in the lowest bit. Resolvers keep the id when
    /// they ask another server.
    #[inline(always)]
    pub const fn place(question: u64, id: u16) -> u32 {
        ((question ^ (id as u64) << 48).wrapping_mul(MIX) >> 48) as u32 % ANSWERS_LEN
    }

    /// True if this slot, and not the other, holds the answer to this question, or should take it.
    #[inline(always)]
    pub const fn is_slot_for(&self, other: &Self, question: u64, id: u16) -> bool {
        self.difference(question, id) == 0
            || other.difference(question, id) != 0 && self.answered_ns <= other.answered_ns
    }

    /// 0 if this is the answer to that question.
    #[inline(always)]
    pub const fn difference(&self, question: u64, id: u16) -> u64 {
        (self.question ^ question) | (self.id as u16 ^ id) as u64
    }

    /// True if this question was answered on that socket, less than the timeout ago.
    #[inline(always)]
    pub const fn matches(
        &self,
        key: &LookupKey,
        question: u64,
        now_ns: u64,
        timeout_ns: u64,
    ) -> bool {
        self.socket == key.socket
            && self.id as u16 == key.id
            && self.question == question
            && now_ns <= self.answered_ns.saturating_add(timeout_ns)
    }

    /// True if another server answered the question of the same process on another socket than this, after that lookup had
    /// begun. `id`: as [`Self::id`] gives it.
    #[inline(always)]
    pub const fn replaces(&self, socket: u64, id: u64, question: u64, started_ns: u64) -> bool {
        self.socket != socket
            && self.id == id
            && self.question == question
            && self.answered_ns > started_ns
    }
}

/// The last answer that this CPU saw at a socket's filter. It is not in the socket yet: the next event on that CPU may be
/// its drop, because the receive buffer is full. Value of the per-CPU map `ANSWERED`.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct LastAnswer {
    /// [`Self::mark`] of the answer's packet; 0 if none waits.
    pub packet: u64,
    /// The lookup that it answers.
    pub key: LookupKey,
}

impl LastAnswer {
    /// Identifies a packet: the lower half of its `sk_buff`'s address, which another packet may soon have, and a hash of its
    /// source and destination port. Never 0.
    #[inline(always)]
    pub const fn mark(address: u64, from: &Server, to_port: u16) -> u64 {
        let [a, b, c, d] = from.address;
        let mut hash = (a as u64 | (b as u64) << 32).wrapping_mul(MIX);
        hash = (hash ^ (hash >> 32) ^ (c as u64 | (d as u64) << 32)).wrapping_mul(MIX);
        hash =
            (hash ^ (hash >> 32) ^ (from.port as u64 | (to_port as u64) << 16)).wrapping_mul(MIX);
        (hash | 1 << 63) & !(u32::MAX as u64) | address & u32::MAX as u64
    }
}

/// An answer that was not dropped for this long has arrived. Nanoseconds.
pub const ARRIVED_NS: u64 = 1_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: LookupKey = LookupKey {
        socket: 5,
        id: 7,
        slot: 0,
        port: 40_000,
        _pad: 0,
    };

    #[test]
    fn an_answer_survives_the_next_one_with_the_same_slots() {
        let answer = |question, answered_ns| AnsweredLookup {
            socket: 5,
            answered_ns,
            question,
            id: AnsweredLookup::id(7, 99),
        };
        let (old, new) = (answer(1, 10), answer(2, 20));
        for (question, takes_old) in [(1, true), (2, false), (3, true)] {
            assert_eq!(old.is_slot_for(&new, question, 7), takes_old);
            assert_eq!(new.is_slot_for(&old, question, 7), !takes_old);
        }
        assert!(old.is_slot_for(&new, 2, 8), "another id is another lookup");
    }

    #[test]
    fn a_question_is_asked_again_until_the_timeout() {
        let answered = AnsweredLookup {
            socket: 5,
            answered_ns: 90,
            question: 99,
            id: 7,
        };
        assert!(answered.matches(&KEY, 99, 100, 10));
        // Never after it, however long the machine runs.
        assert!((0..64).all(|bit| !answered.matches(&KEY, 99, 101 + (1 << bit), 10)));
        let (socket, id) = (LookupKey { socket: 6, ..KEY }, LookupKey { id: 8, ..KEY });
        assert!(!answered.matches(&KEY, 98, 0, 10) && !answered.matches(&socket, 99, 0, 10));
        assert!(!answered.matches(&id, 99, 0, 10));
        let second = LookupKey { slot: 1, ..KEY };
        assert!(answered.matches(&second, 99, 0, 10));
    }

    #[test]
    fn an_answer_on_another_socket_replaces_a_lookup_that_began_before_it() {
        let answered = AnsweredLookup {
            socket: 6,
            answered_ns: 90,
            question: 99,
            id: 7,
        };
        assert!(answered.replaces(5, 7, 99, 89) && !answered.replaces(5, 7, 99, 90));
        assert!(!answered.replaces(5, 7, 98, 89));
        assert!(!answered.replaces(5, 8, 99, 89));
        assert!(!answered.replaces(6, 7, 99, 89));
    }
}
