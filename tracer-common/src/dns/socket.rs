//! Sockets that DNS packets went through, their sends and their errors.

use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

use super::{counters::Key, hash::MIX};

/// Places in the map `SOCKETS`.
pub const SOCKETS_LEN: u32 = 1 << 12;

/// The properties of a datagram socket that never change: value of the map `SOCKETS`. Each socket has one place there, which
/// a later one may overwrite. The checksum is wrong if two CPUs wrote at once, or one writes while another reads.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, FromBytes, Immutable, KnownLayout)]
pub struct KnownSocket {
    /// `bpf_get_socket_cookie`: unique until the machine restarts.
    pub cookie: u64,
    /// Address of its `struct sock`.
    pub sk: u64,
    /// Whose counters.
    pub key: Key,
    /// Inode of its namespace.
    pub netns: u32,
    /// Keeps the layout free of padding.
    pub _pad: u32,
    /// Checksum of all that; never 0.
    pub sum: u64,
    /// Up to a power of two.
    pub _line: [u64; 2],
}

const _: () = assert!(size_of::<KnownSocket>() == 64);

impl KnownSocket {
    /// Place of a socket in the map `SOCKETS`.
    #[inline(always)]
    pub const fn place(cookie: u64) -> u32 {
        // Not by the low bits: each CPU gives cookies out of a block of 4096 of its own (include/linux/cookie.h), and
        // its first sockets are those that live longest.
        (cookie.wrapping_mul(MIX) >> 48) as u32 % SOCKETS_LEN
    }

    /// One that is whole, as this build knows it.
    #[inline(always)]
    pub const fn new(cookie: u64, sk: u64, key: Key, netns: u32, build: u64) -> Self {
        let mut known = Self {
            cookie,
            sk,
            key,
            netns,
            _pad: 0,
            sum: 0,
            _line: [0; 2],
        };
        known.sum = known.sum_of(build);
        known
    }

    /// True if this is the complete record of the socket with that cookie, written by this build. Another build may have
    /// determined other values.
    #[inline(always)]
    pub const fn is_of(&self, cookie: u64, build: u64) -> bool {
        self.cookie == cookie && self.sum == self.sum_of(build)
    }

    /// Never 0, so that an empty place matches no socket.
    #[inline(always)]
    const fn sum_of(&self, build: u64) -> u64 {
        let mut sum = (self.cookie ^ build).wrapping_mul(MIX);
        sum = (sum ^ sum >> 32 ^ self.sk).wrapping_mul(MIX);
        sum = (sum ^ sum >> 32 ^ self.key.cgroup_id).wrapping_mul(MIX);
        sum = (sum ^ sum >> 32 ^ self.key.net_cookie).wrapping_mul(MIX);
        sum = (sum ^ sum >> 32 ^ self.netns as u64).wrapping_mul(MIX);
        sum | 1
    }
}

/// Places in the map `SENT`.
pub const COUNTED_SENDS_LEN: u32 = 1024;

/// A send in progress whose query is already counted: value of the map `SENT`.
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct CountedSend {
    /// Address of the task that sends; 0: none.
    pub task: u64,
    /// Address of its `struct sock`.
    pub sk: u64,
}

impl CountedSend {
    /// Place of a task. Two that meet there would have to send at the same moment.
    #[inline(always)]
    pub const fn place(task: u64) -> u32 {
        (task.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48) as u32 % COUNTED_SENDS_LEN
    }
}

/// Entries of the map `SOCKET_ERRORS`. Each is needed until its lookups have ended, half a second after the error.
pub const SOCKET_ERRORS_LEN: u32 = 8192;

/// A socket connected to a DNS port got an ICMP error: value of the map `SOCKET_ERRORS`, by [`LookupKey::socket`].
#[repr(C)]
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable, KnownLayout)]
pub struct SocketError {
    /// When, `CLOCK_MONOTONIC` nanoseconds.
    pub ktime_ns: u64,
    /// The error that the application gets.
    pub error: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = Key {
        cgroup_id: 77,
        net_cookie: 3,
    };
    const SK: u64 = 0xffff_8880_1234_5600;

    #[test]
    fn torn_or_foreign_socket_cache_entry_is_rejected() {
        const BUILD: u64 = 99;
        let written = KnownSocket::new(5, SK, KEY, 4_026_531_840, BUILD);
        assert!(written.is_of(5, BUILD) && !written.is_of(6, BUILD));
        assert!(!KnownSocket::default().is_of(0, BUILD));
        for bit in 0..64 {
            assert!(!written.is_of(5, BUILD ^ 1 << bit));
            let (mut sk, mut netns, mut cgroup, mut net) = (written, written, written, written);
            sk.sk ^= 1 << bit;
            netns.netns ^= 1 << (bit % 32);
            cgroup.key.cgroup_id ^= 1 << bit;
            net.key.net_cookie ^= 1 << bit;
            for torn in [sk, netns, cgroup, net] {
                assert!(!torn.is_of(5, BUILD), "{torn:?}");
            }
        }
    }
}
