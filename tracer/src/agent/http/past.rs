//! This node's part of `calls --since` and `calls --at`.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use tracer_collector::{
    aggregate::past::{Peer, Sum},
    engine::Engine,
};
use tracer_diagnosis::calls::period::{Answer, Question, Row};
use tracer_model::{flow::Side, past::Transport, time::Time};

/// Sums the subject's rows in this period.
pub fn answer(engine: &Engine, question: &Question, range: [SystemTime; 2]) -> Result<Answer> {
    // Reading the counters adds the latest calls to the past.
    engine.snapshot_now()?;
    let row = |mut sum: Sum| {
        let (side, transport, address, via_proxy) = match sum.peer {
            Peer::Socket {
                side,
                transport,
                at,
                via_proxy,
            } => (side, transport, Some(at), via_proxy),
            Peer::Name(_) => {
                sum.calls.counts.answered = 0;
                (Side::Client, Transport::Dns, None, false)
            }
        };
        let is_asked = question.has(engine.node(), sum.workload, side, address);
        (is_asked && sum.calls.counts.all() > 0).then(|| Row {
            workload: sum.workload.to_owned(),
            side,
            transport,
            address,
            via_proxy,
            peer: String::new(),
            calls: sum.calls,
            until: Time::seconds(sum.until),
            fails_more: sum.fails_more,
        })
    };
    // The step that begins at the end of a minute is no part of it.
    let last = range[1] - Duration::from_secs(question.when.is_minute().into());
    let rows = engine
        .past()
        .between(range[0], last)
        .filter_map(row)
        .collect();
    Ok(question.answer(engine.node(), range, rows))
}
