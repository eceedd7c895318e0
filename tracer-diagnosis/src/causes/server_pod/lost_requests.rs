//! The facts about requests at which a server has closed or reset the connection: who, where, when and how often.

use tracer_common::{ending::Ending, protocol::Step};
use tracer_model::flow::{Flow, Side, Traffic};

use crate::causes::prelude::*;
use crate::evidence::failure::median_wait;
use crate::thresholds::{UNDER_WAY, is_most};
use crate::words::{list, seconds, share};

/// How far most of the connections had come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Handshake(Step),
    FirstRequest,
    LaterRequest,
}

/// See the module.
pub struct LostRequests {
    /// All connections between the two ends.
    pub traffic: Traffic,
    /// `None` if neither the events nor the flows show it.
    pub stage: Option<Stage>,
    /// The seconds from the request to the close, unless it came at once.
    pub waited: Option<f64>,
}

fn lost(traffic: &Traffic) -> u64 {
    traffic
        .count(Ending::Closed)
        .saturating_add(traffic.count(Ending::Reset))
}

impl LostRequests {
    pub fn of(evidence: &Evidence, symptom: &Symptom) -> Self {
        let is_between_ends = |flow: &&Flow| match flow.called() {
            None => {
                symptom.is_server_end
                    && symptom.called.is_some_and(|at| at.ip() == flow.address)
                    && lost(&flow.traffic) > 0
            }
            called => called == symptom.called,
        };
        let flows = evidence.counters.snapshot.flows.iter();
        let own = flows
            .filter(is_between_ends)
            .filter(|flow| Some(&*flow.pod) == symptom.pod);
        let traffic: Traffic = own.map(|flow| &flow.traffic).sum();
        let request = |is_later: bool| {
            if is_later {
                Stage::LaterRequest
            } else {
                Stage::FirstRequest
            }
        };
        let of_events = symptom
            .events
            .most_common(|event| match event.dialogue.tls_step {
                Some(step) if step < Step::Done => Some(Stage::Handshake(step)),
                _ => Some(request(event.dialogue.answers? > 0)),
            });
        let of_flows = traffic
            .lost_later
            .map(|later| request(is_most(later, lost(&traffic))));
        let waited = median_wait(symptom.events.iter().copied()).or(traffic.lost_after_seconds);
        Self {
            stage: of_events.map(|(stage, _)| stage).or(of_flows),
            waited: waited.filter(|wait| *wait >= UNDER_WAY),
            traffic,
        }
    }

    /// `right after the first request (30.0 % of the client's calls in the window)`.
    pub fn words(&self, case: &Case) -> Option<String> {
        // The flows lack the requests that were sent after the outcome was counted.
        if case
            .main()
            .mostly(|of| of.dialogue.ending == Some(Ending::Answered))
        {
            return Some("between an answer and the client's next request".into());
        }
        let after = match self.stage? {
            Stage::Handshake(Step::ClientHello) => "the client's TLS hello",
            Stage::Handshake(Step::ServerHello) => "its own TLS hello",
            Stage::Handshake(_) => "the client's last step of the TLS handshake",
            Stage::FirstRequest => "the first request",
            Stage::LaterRequest => "a later request on a reused connection",
        };
        let wait = self.waited.map_or_else(|| "right".to_owned(), seconds);
        let lost = lost(&self.traffic);
        let part = (lost > 0).then(|| {
            format!(
                " ({} of the client's calls in the window)",
                share(lost, lost.saturating_add(self.traffic.answers))
            )
        });
        // The facts are those of one client.
        let main = case.main();
        let client = if main.is_server_end {
            main.called.map(|at| at.ip().to_string())
        } else {
            main.pod.map(str::to_owned)
        };
        let has_others = case
            .symptoms
            .iter()
            .any(|other| (other.pod, other.called) != (main.pod, main.called));
        let whose = client
            .filter(|_| has_others)
            .map_or_default(|client| format!("for {client} "));
        Some(format!(
            "{whose}{wait} after {after}{}",
            part.unwrap_or_default()
        ))
    }
}

/// `container app at port 8080`: the socket of a server pod that has lost the most requests. With a sidecar, that is the
/// application if it loses the sidecar's requests too.
pub fn closer<'f>(
    flows: impl Iterator<Item = &'f Flow>,
    client: impl Fn(&Flow) -> bool,
) -> Option<String> {
    let losing: Vec<&Flow> = flows
        .filter(|flow| flow.side == Side::Server && lost(&flow.traffic) > 0)
        .collect();
    let outer = losing
        .iter()
        .max_by_key(|flow| (client(flow), lost(&flow.traffic)))?;
    let inner = losing
        .iter()
        .find(|flow| flow.is_inside_pod() && is_most(lost(&flow.traffic), lost(&outer.traffic)));
    let flow = inner.unwrap_or(outer);
    let containers = &flow.containers;
    Some(match containers.len() {
        0 => format!("the server at port {}", flow.port),
        1 => format!(
            "container {} at port {}",
            list(containers.iter()),
            flow.port
        ),
        _ => format!(
            "one of the containers {} at port {}",
            list(containers.iter()),
            flow.port
        ),
    })
}

/// The same for a server on the node of this symptom.
pub fn local_closer(evidence: &Evidence, symptom: &Symptom) -> Option<String> {
    let pod = if symptom.is_server_end {
        symptom.pod
    } else {
        symptom.server_pod
    }?;
    let flows = evidence.counters.snapshot.flows.iter();
    let is_asked = |flow: &Flow| {
        symptom.server.is_some_and(|at| {
            if symptom.is_server_end {
                at.ip() == flow.address
            } else {
                at.port() == flow.port
            }
        })
    };
    closer(flows.filter(|flow| flow.pod == pod), is_asked)
}

/// The end of a sentence about resets. It is empty if they have lost no request.
pub fn of_resets(case: &Case, closer: Option<&str>) -> String {
    let main = case.main();
    let words = LostRequests::of(case.evidence, main)
        .words(case)
        .filter(|_| main.mostly(|event| event.dialogue.ending == Some(Ending::Reset)));
    let closer = closer.unwrap_or("the server");
    words.map_or_else(String::new, |words| {
        say!(case, "; {closer} [ends|ended] them {words}")
    })
}
