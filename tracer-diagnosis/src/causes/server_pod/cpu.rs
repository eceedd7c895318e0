//! A server on this node does not answer in time, because it gets no CPU.

use tracer_model::facts::CpuWait;

use super::receive_buffer;
use crate::causes::prelude::*;
use crate::thresholds::{CPU_STARVED_SHARE, CPU_WAIT_FRESH};
use crate::words::{count, span};

pub const THROTTLED: CauseId = CauseId::new("cpu-throttled").with(&[Trait::Overload(3)]);
const WAITING: CauseId = CauseId::new("cpu-starved").with(&[Trait::Overload(2), Trait::LackOfCpu]);
pub const CAUSE: Cause = Cause::new(&[THROTTLED, WAITING], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let waits = evidence.counters.snapshot.node_facts.cpu_waits.iter();
    let mut starved = waits
        .filter(|wait| wait.share >= CPU_STARVED_SHARE)
        .peekable();
    starved.peek()?;
    // Packets that are dropped on the way never reach the server.
    let is_waiting = symptom.lacks_answer()
        && !symptom.clears_dns_server()
        && (symptom.dropped.is_none() || symptom.is_answered_late())
        || symptom.is_dropped(&DropReason::TcpListenOverflow);
    let (pod, address) = match receive_buffer::reader(evidence, symptom) {
        Some(reader) => (reader, None),
        None if is_waiting && symptom.rule != Rule::LargePacketsLost && !symptom.is_server_end => {
            (symptom.server_pod, symptom.server)
        }
        None => return None,
    };
    let wait = starved.find(|wait| {
        pod.and_then(|pod| pod.split_once('/')) == Some((&wait.namespace, &wait.pod))
            || address.is_some_and(|at| wait.addresses.contains(&at.ip()))
    })?;
    let periods = wait.periods.zip(wait.throttled_periods);
    let is_throttled =
        periods.is_some_and(|(all, throttled)| throttled > 0 && throttled >= all.div_ceil(2));
    // CoreDNS repeats a refused connect without a pause. More CPU time would not help its clients.
    let forwarder = pod.and_then(|pod| evidence.dns_servers.forwarder(pod));
    if !is_throttled && forwarder.is_some_and(|of| of.is_tcp && of.is_cut_off()) {
        return None;
    }
    let id = if is_throttled { THROTTLED } else { WAITING };
    let is_dropped = symptom.dropped.is_some() && !symptom.is_answered_late();
    let blame = if is_dropped || symptom.rule == Rule::ReceiveBufferFull {
        Blame::Node
    } else {
        Blame::Involved
    };
    let describe = move |case: &Case| describe(case, wait, is_throttled);
    Some(Explanation {
        scope: &wait.namespace,
        ..Explanation::observed(id, Hop::ServerPod, blame, describe).of([Object::Name(&wait.pod)])
    })
}

fn describe(case: &Case, wait: &CpuWait, is_throttled: bool) -> Description {
    let pod = format!("{}/{}", wait.namespace, wait.pod);
    let when = match wait.time.known() {
        Some(end) if case.evidence.counters.age(end) > CPU_WAIT_FRESH => {
            format!("the {} before {}", span(wait.seconds), case.clock(end))
        }
        _ => format!("the last {}", span(wait.seconds)),
    };
    let because = match wait.periods.zip(wait.throttled_periods) {
        Some((all, throttled)) if is_throttled => {
            format!(
                ", and it used up its limit in {} of {} periods",
                count(throttled),
                count(all)
            )
        }
        // A limit that applies at times explains only a part.
        Some((all, throttled)) if throttled <= all / 10 => {
            ", because the node's CPUs were busy".to_owned()
        }
        _ => String::new(),
    };
    let has = |reason| case.symptoms.iter().any(|of| of.is_dropped(&reason));
    let overflow = if has(DropReason::TcpListenOverflow) {
        "; its accept queue overflowed"
    } else if has(DropReason::SocketRcvbuff) {
        "; its receive buffer overflowed"
    } else {
        ""
    };
    let (headline, command) = if is_throttled {
        let limit =
            Command::of_pod("describe pod", &pod, "").map(|of| of.note("its CPU limit is too low"));
        (say!(case, "a CPU limit [throttles|throttled] {pod}"), limit)
    } else {
        let top = Command::check("top -b -n 1 | head -n 20");
        (
            say!(case, "{pod} [gets|got] too little CPU time"),
            Some(top),
        )
    };
    Description {
        headline,
        why: format!(
            "one of its threads spent {:.0} % of {when} waiting for a CPU{because}{overflow}",
            100.0 * wait.share
        ),
        unknown: None,
        commands: Vec::from_iter(command),
        figures: figures([
            (
                "cpu_wait_ratio",
                json!((100.0 * wait.share).round() / 100.0),
            ),
            ("cpu_periods", json!(wait.periods)),
            ("cpu_periods_throttled", json!(wait.throttled_periods)),
        ]),
    }
}
