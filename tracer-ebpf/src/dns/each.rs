//! Reports single lookups that succeed. See [`tracer_common::each`].

use core::hint::black_box;

use aya_ebpf::{bindings::__sk_buff, helpers::generated::bpf_skb_load_bytes};
use tracer_common::{
    dns::{Lookup, LookupKey, Outcome, TYPE_A, TYPE_AAAA},
    each::{self as record, KIND_ANSWER, RECORDS_LEN},
};

use super::{
    end::fill,
    message::{Answer, HEADER},
    names::question_type,
};
use crate::{each, layout::DNS_SLOW_NS};

/// Reports the answer to a lookup, unless the lookup gets an event. Global: see [`crate::util`].
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn dns_each(
    skb: *mut __sk_buff,
    answer: *const Answer,
    lookup: *const Lookup,
) -> u64 {
    // SAFETY: the caller passes valid pointers, or null.
    if let (Some(answer), Some(lookup)) = (unsafe { answer.as_ref() }, unsafe { lookup.as_ref() }) {
        let _ = report(skb, answer, lookup); // not to be reported
    }
    0
}

#[inline(always)]
fn report(skb: *mut __sk_buff, answer: &Answer, lookup: &Lookup) -> Option<()> {
    let waited_ns = || lookup.answered_ns.wrapping_sub(lookup.started_ns);
    if Outcome::is_error(answer.outcome)
        || lookup.seen.was_resent()
        || waited_ns() >= DNS_SLOW_NS.load()
    {
        return None;
    }
    let mut entry = each::reserve::<record::Answer>(&lookup.key, lookup.netns, 1)?;
    let key = LookupKey {
        id: answer.id,
        port: answer.port,
        ..LookupKey::default()
    };
    // SAFETY: the ring reserved this memory, and user space reads only those `records` that are written. The verifier knows
    // the context's fields.
    unsafe {
        let record = &mut *entry.as_mut_ptr();
        let (to, now_ns) = (&raw mut record.lookup, lookup.answered_ns);
        fill(to, &key, lookup, answer.outcome, 0, waited_ns(), now_ns);
        record.lookup.header.kind = KIND_ANSWER;
        record.lookup.server = answer.server;
        (record.len, record.count) = ((*skb).len.wrapping_sub(answer.start), 0);
        let start = answer.start + HEADER + lookup.question_len as u32;
        // Other records, such as TXT, stay in the kernel.
        if matches!(question_type(lookup), Some(TYPE_A | TYPE_AAAA))
            && let Some(beyond_first) = (*skb).len.checked_sub(start + 1)
        {
            // As in `samples::query`.
            let beyond_first = black_box(beyond_first);
            let len = if beyond_first >= RECORDS_LEN as u32 {
                RECORDS_LEN as u32
            } else {
                beyond_first + 1
            };
            if bpf_skb_load_bytes(skb.cast(), start, (&raw mut record.records).cast(), len) == 0 {
                record.count = answer.records as u32;
            }
        }
    }
    each::submit(entry);
    Some(())
}
