//! Hook `dns`: lookups over UDP, how they ended, and why the failed ones failed.

mod answers;
mod counters;
mod drops;
mod failure;
mod hash;
mod lookup;
mod names;
mod packets;
mod samples;
mod seen;
mod served;
mod server;
mod slots;
mod socket;

pub use self::{
    answers::*, counters::*, drops::*, failure::*, lookup::*, names::*, packets::*, samples::*,
    seen::*, served::*, server::*, slots::*, socket::*,
};

#[cfg(test)]
mod tests {
    use core::mem::replace;

    use super::*;

    #[test]
    fn consecutive_keys_rarely_collide() {
        const TASK: u64 = 0xffff_8880_1234_5600;
        let in_set = |id| {
            let client = Endpoint {
                address: [1, 0, 0, 0],
                net_cookie: 0,
                port: 33_000,
                id,
            };
            client.hash() as u32 % ENDPOINT_SETS
        };
        let seldom = |place: &dyn Fn(u16) -> u32, len: u32| {
            let mut taken = [false; ANSWERS_LEN as usize];
            let taken = &mut taken[..len as usize];
            let met = (0..100).filter(|n| replace(&mut taken[place(*n) as usize], true));
            assert!(met.count() < 10);
        };
        seldom(&|n| AnsweredLookup::place(n.into(), 7), ANSWERS_LEN);
        seldom(&|n| AnsweredLookup::place(TASK, n), ANSWERS_LEN);
        seldom(&in_set, ENDPOINT_SETS);
        seldom(&|n| KnownSocket::place(n.into()), SOCKETS_LEN);
        seldom(
            &|n| CountedSend::place(TASK + u64::from(n) * 0x2e80),
            COUNTED_SENDS_LEN,
        );
    }
}
