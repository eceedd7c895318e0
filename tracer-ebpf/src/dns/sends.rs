//! Sends in progress whose query is already counted.
//!
//! A send may fail after IP output, when its query has already been counted there or at its drop. So each program that
//! counts a query records that in `COUNTED_SENDS`, under the sending task and the socket, until the send returns
//! ([`super::unsent`]).

use aya_ebpf::helpers::bpf_get_current_task;
use tracer_common::dns::CountedSend;

use crate::maps::{COUNTED_SENDS, SENDS_WATCHED};

/// Notes that the query which this task is sending on that socket is counted.
#[inline(always)]
pub fn note(sk: u64) {
    let Some(watched) = SENDS_WATCHED.get_ptr(0) else {
        return;
    };
    // SAFETY: an array's value.
    if unsafe { *watched } != 0 {
        // SAFETY: the helper has no precondition.
        let task = unsafe { bpf_get_current_task() };
        if let Some(place) = COUNTED_SENDS.get_ptr_mut(CountedSend::place(task)) {
            // SAFETY: an array's value.
            unsafe { *place = CountedSend { task, sk } };
        }
    }
}
