//! The connects that a finding's failures are a share of: those of the same pod to the same servers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::SystemTime;

use tracer_model::{data_path::Plugin, event::Signal, flow::Flow, snapshot::Part};

use crate::evidence::Evidence;
use crate::symptoms::{
    Symptom,
    count::{Count, sum},
};
use crate::thresholds::{BURST_PAUSE, is_most};
use crate::words::seconds_between;

/// A number of calls, and which ones it has.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Base {
    pub calls: u64,
    /// True if it leaves out calls from before the first failure.
    pub is_since_failure: bool,
    /// True if it leaves out many calls to other servers.
    pub is_by_server: bool,
}

impl Base {
    pub fn plus(self, other: Self) -> Self {
        Self {
            calls: self.calls.saturating_add(other.calls),
            is_since_failure: self.is_since_failure || other.is_since_failure,
            is_by_server: self.is_by_server || other.is_by_server,
        }
    }
}

/// The connects of one pod to the servers of these symptoms. `start`: that of their fault. `None` if they are not known.
pub(super) fn connects<'a>(
    evidence: &Evidence<'a>,
    pod: &'a str,
    symptoms: &[&Symptom],
    start: Option<SystemTime>,
) -> Option<Base> {
    // A proxy in the pod repeats the connects, to other addresses.
    if evidence.counters.is_meshed(Some(pod)) {
        return None;
    }
    let mut servers: BTreeMap<SocketAddr, Vec<&Symptom>> = BTreeMap::new();
    for symptom in symptoms {
        servers.entry(symptom.called?).or_default().push(symptom);
    }
    let flows = flows(evidence, pod);
    let of_server = |(called, symptoms): (SocketAddr, Vec<&Symptom>)| {
        let (own, is_slow) = (
            sum(symptoms.iter().map(|of| of.failed)),
            symptoms[0].is_slow(),
        );
        // Slow connects are in the flows.
        let failing: &[&Symptom] = if is_slow { &[] } else { &symptoms };
        let in_other_findings = (evidence.failed_connects(pod, called).in_window)
            .saturating_sub(sum(failing.iter().map(|of| of.events.total())));
        let base = |flows: &[&Flow], is_since_failure| Base {
            calls: own.max(Count::of(evidence, flows, failing, (0, in_other_findings)).attempts),
            is_since_failure,
            is_by_server: true,
        };
        let Some(flows) = flows.as_ref().filter(|_| has_own_flows(evidence, called)) else {
            let dead = evidence.counters.dead_for(pod, called);
            return dead
                .filter(|dead| !is_slow && dead.attempts >= own)
                .map(|_| base(&[], true));
        };
        let flows = flows.get(&called).map_or(&[][..], Vec::as_slice);
        let first = symptoms.iter().filter_map(|of| of.first()).min().max(start);
        let last = symptoms.iter().filter_map(|of| of.last()).max();
        // Of one burst, those that fail may all end after the others.
        let have_stopped = first.zip(last).is_some_and(|(first, last)| {
            let idle = evidence.counters.age(first) - 1.0;
            seconds_between(first, last) >= BURST_PAUSE
                && flows.iter().all(|flow| flow.traffic.idle_seconds >= idle)
        });
        Some(if have_stopped && !is_slow {
            base(&[], !flows.is_empty())
        } else {
            base(flows, false)
        })
    };
    let mut all = servers.into_iter().map(of_server);
    all.try_fold(Base::default(), |all, of| Some(all.plus(of?)))
}

/// The pod's flows by the address that it called. `None` if they lack many of its successful connects.
fn flows<'a>(evidence: &Evidence<'a>, pod: &str) -> Option<BTreeMap<SocketAddr, Vec<&'a Flow>>> {
    let counters = &evidence.counters;
    let (mut flows, mut connections) = (BTreeMap::<_, Vec<&Flow>>::new(), 0_u64);
    let all = counters.snapshot.flows.iter();
    for flow in all.filter(|flow| flow.pod == pod && !flow.pod_replaced) {
        match flow.called() {
            // A size limit has joined several.
            Some(called) if called.ip().is_unspecified() => return None,
            Some(called) => flows.entry(called).or_default().push(flow),
            None => continue,
        }
        connections = connections.saturating_add(flow.traffic.connections());
    }
    let (failed, _) = counters.totals(Some(pod), Signal::Connect);
    let worked = counters
        .attempts(pod, Signal::Connect)
        .saturating_sub(failed);
    let has_most = worked == 0 || is_most(connections, worked);
    (has_most && !counters.snapshot.lacks(Part::Flows)).then_some(flows)
}

/// If a BPF program translates a Service at the socket, the flows have the backends' addresses.
fn has_own_flows(evidence: &Evidence, called: SocketAddr) -> bool {
    let path = evidence.data_path();
    !(evidence.is_service(called.ip()) && (path.socket_programs || path.is(Plugin::Cilium)))
}
