//! Reports the begin and the end of single connections. See [`tracer_common::each`].
//!
//! The functions with C linkage are global: see [`crate::util`].

use aya_ebpf::helpers::{bpf_get_current_task, bpf_ktime_get_ns};
use tracer_common::{
    each::{Connection, KIND_CONNECTION, step},
    event,
    exchange::{
        judge::socket::{RESET, TIMED_OUT},
        since,
    },
    tcp::{Connecting, Dialogue, Ends},
};

use super::{
    exchanges, inspect,
    life::unacknowledged,
    socket::{has_fields, owner, try_ends},
};
use crate::{
    each,
    layout::*,
    util::{read_fast, read_into},
};

/// A client has connected.
#[inline(always)]
pub fn opened(sk: u64, connecting: &Connecting) {
    if each::is_on() {
        // SAFETY: any bytes are valid.
        let [first, second]: [u64; 2] = unsafe { core::mem::transmute(connecting.comm) };
        tcp_each(
            sk,
            step::OPENED as u64,
            connecting.pid as u64,
            first,
            second,
        );
    }
}

/// An end has closed a connection. `how`: the bits of [`tracer_common::exchange::judge::socket`], and `steps` those of [`step`].
#[inline(always)]
pub fn closed(sk: u64, how: u32, steps: u32) {
    let steps = steps
        | ((how & RESET != 0) as u32 * step::RESET)
        | ((how & TIMED_OUT != 0) as u32 * step::TIMED_OUT);
    tcp_each(sk, steps as u64, 0, 0, 0);
}

/// The last two arguments are the name of the process.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn tcp_each(sk: u64, steps: u64, pid: u64, first: u64, second: u64) -> u64 {
    report(sk, steps as u32, pid as u32, [first, second]).is_some() as u64
}

#[inline(always)]
fn report(sk: u64, steps: u32, pid: u32, comm: [u64; 2]) -> Option<()> {
    // Without these fields, the end of a connection is not seen.
    let (key, netns) = owner(sk).filter(|_| has_fields())?;
    let calls = (steps & step::NO_CALL == 0) as u64;
    let mut entry = each::reserve::<Connection>(&key, netns, calls)?;
    // SAFETY: the ring reserved this memory, and every field is written. The helpers have no precondition.
    unsafe {
        let record = &mut *entry.as_mut_ptr();
        record.header = event::Header {
            kind: KIND_CONNECTION,
            version: event::VERSION,
            netns,
            ktime_ns: bpf_ktime_get_ns(),
            net_cookie: key.net_cookie,
            cgroup_id: key.cgroup_id,
            pid,
            _pad: 0,
            comm: core::mem::transmute::<[u64; 2], [u8; 16]>(comm),
        };
        if steps & step::BY_PROCESS != 0 {
            let task = bpf_get_current_task();
            read_into(task, OFF_TASK_TGID.load(), &mut record.header.pid);
            read_into(task, OFF_TASK_COMM.load(), &mut record.header.comm);
        }
        (record.step, record.idle_ms, record.written) = (steps, 0, 0);
        record.ends = Ends::default();
        record.dialogue = Dialogue::default();
        describe(sk, record);
    }
    each::submit(entry);
    Some(())
}

#[inline(always)]
fn describe(sk: u64, record: &mut Connection) -> Option<()> {
    try_ends(sk, &mut record.ends)?;
    record.idle_ms = since(exchanges::now(), exchanges::of(sk)?.active_at);
    record.written =
        read_fast::<u64>(sk, OFF_TCP_SOCK_BYTES_ACKED.load())? + unacknowledged(sk)? as u64;
    inspect::describe(sk, &mut record.dialogue)
}
