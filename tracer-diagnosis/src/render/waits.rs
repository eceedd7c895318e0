//! Shows what a server waits for if it answers late for no known reason. Its own calls succeed, so they are no finding.

use tracer_model::flow::{Side, Traffic};

use super::traffic;
use crate::causes::explanation::UNKNOWN;
use crate::evidence::hop::Hop;
use crate::evidence::traffic::Connections;
use crate::link::incident::Incident;
use crate::thresholds::{CALLS_PER_ANSWER, NOTABLE_WAIT, PATTERN, ratio};

pub(super) fn line(incident: &Incident, connections: &Connections) -> Option<String> {
    let fault = &incident.lead().fault;
    let (cause, symptom) = (fault.cause(), fault.main());
    let is_open =
        cause.id == UNKNOWN && cause.hop == Some(Hop::ServerPod) && symptom.lacks_answer();
    let pod = symptom.called_pod().filter(|_| is_open)?;
    let requests = connections.served(pod).calls();
    let waited = |of: &Traffic| of.answers as f64 * of.answer_seconds.unwrap_or_default();
    let peers = connections.peers(&[pod].into(), Side::Client);
    // Rare calls, such as long polls, are not part of serving a request.
    let slow = peers.iter().filter(|of| {
        of.traffic.answers >= PATTERN as u64
            && ratio(of.traffic.answers, requests) >= CALLS_PER_ANSWER
            && of.traffic.answer_seconds >= Some(NOTABLE_WAIT)
    });
    let peer = slow.max_by(|a, b| waited(&a.traffic).total_cmp(&waited(&b.traffic)))?;
    Some(format!(
        "{pod} may be slow because it waits for another server: {}",
        traffic::peer(peer)
    ))
}
