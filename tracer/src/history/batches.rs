//! The failures of a fault's window by kind, namespace and second. Successive looks report the same batches again, so each
//! failure can be counted once, even if its event comes late.

use std::{collections::BTreeMap, time::SystemTime};

use tracer_diagnosis::{
    evidence::Evidence,
    fault::Fault,
    symptoms::{Symptom, What},
    words::parse_time,
};
use tracer_model::{event::FailureKind, rule::Rule};

/// The words for one failure, and for several.
pub type Words = (&'static str, &'static str);

const PACKETS: Words = ("packet was dropped", "packets were dropped");
const SERVED: Words = ("incoming connection failed", "incoming connections failed");
/// What the clients count too, as calls.
pub const INDIRECT: [Words; 2] = [PACKETS, SERVED];

/// So many failures of a symptom may be counted before their events arrive.
const ON_THEIR_WAY: u64 = 10;

/// The failures of one kind.
#[derive(Clone, Debug, Default)]
pub struct Batches {
    /// By namespace, and by second since 1970.
    pub counts: BTreeMap<String, BTreeMap<u64, u64>>,
    /// True if events are missing.
    pub is_sampled: bool,
}

impl Batches {
    /// Adds failures of a pod, each with its time and number.
    pub fn add(&mut self, pod: &str, failures: impl Iterator<Item = (SystemTime, u64)>) {
        let (namespace, _) = pod.split_once('/').unwrap_or_default();
        let counts = self.counts.entry(namespace.to_owned()).or_default();
        for (time, count) in failures {
            let time = time
                .duration_since(SystemTime::UNIX_EPOCH)
                .unwrap_or_default();
            *counts.entry(time.as_secs()).or_default() += count;
        }
    }
}

/// Those of all symptoms of a fault.
pub fn of(evidence: &Evidence, fault: &Fault) -> BTreeMap<Words, Batches> {
    let mut all: BTreeMap<Words, Batches> = BTreeMap::new();
    for symptom in fault.symptoms() {
        let Some(words) = unit(symptom) else { continue };
        let batches = all.entry(words).or_default();
        let pod = symptom.pod.unwrap_or_default();
        let recorded: u64 = symptom.events.iter().map(|of| of.count).sum();
        batches.is_sampled |= match symptom.what {
            // The last few events may still be on their way.
            What::Counted(_) => symptom.failed.saturating_sub(recorded) > ON_THEIR_WAY,
            What::Packets => evidence.drops.has_gaps,
            _ => symptom.is_sampled,
        };
        batches.add(pod, symptom.events.iter().map(|of| (of.began(), of.count)));
        // A name has a counter in place of events. It is one batch that grows.
        if let (What::Unresolved, Some(period)) = (symptom.what, symptom.period) {
            let mut names = evidence.facts().names.missing.iter();
            let name =
                names.find(|of| of.pod == pod && parse_time(&of.since) == Some(period.first));
            batches.add(pod, name.map(|of| (period.first, of.total)).into_iter());
        }
    }
    all
}

fn unit(symptom: &Symptom) -> Option<Words> {
    Some(match symptom.what {
        What::Counted(kind) => words(kind),
        What::Established(_) if symptom.is_server_end || symptom.rule == Rule::RequestsUnread => {
            SERVED
        }
        What::Established(_) => (
            "established connection failed",
            "established connections failed",
        ),
        What::Packets => PACKETS,
        What::Unresolved => ("lookup got no address", "lookups got no address"),
        What::State => return None,
    })
}

/// The words for what the agent counts.
pub fn words(kind: FailureKind) -> Words {
    match kind {
        FailureKind::Dns(_) => ("lookup failed", "lookups failed"),
        FailureKind::Slow(_) => ("lookup was slow", "lookups were slow"),
        FailureKind::Connect(_) => ("TCP connect failed", "TCP connects failed"),
        FailureKind::SynLost => ("TCP connect was slow", "TCP connects were slow"),
        FailureKind::TableFull(_) => ("new entry was refused", "new entries were refused"),
        FailureKind::Recreated(_) => (
            "entry was evicted and created again",
            "entries were evicted and created again",
        ),
        FailureKind::Unanswered => ("DNS query was unanswered", "DNS queries were unanswered"),
        FailureKind::ReceiveBufferFull => ("datagram was lost", "datagrams were lost"),
    }
}
