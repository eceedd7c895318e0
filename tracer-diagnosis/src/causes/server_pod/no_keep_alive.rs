//! A server ends each connection after one answer, and its client reuses connections.

use tracer_common::{ending::Ending, protocol::Protocol};

use super::closes::server;
use super::lost_requests::{LostRequests, Stage, local_closer};
use crate::causes::prelude::*;
use crate::thresholds::{FEW, NEARLY_ALL, ratio};
use crate::words::{count, counted};

const ID: CauseId = CauseId::new("closes-after-each-answer");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if symptom.rule != Rule::ConnectionsReset || symptom.dropped.is_some() {
        return None;
    }
    let LostRequests { traffic, stage, .. } = LostRequests::of(evidence, symptom);
    // Otherwise the one answer may be that of a login.
    let has_served =
        traffic.protocols.has(Protocol::Http) || traffic.count(Ending::Answered) >= FEW;
    // A server that reads each second request may close because of it.
    let closes_anyway = traffic.count(Ending::Answered) > 0
        || traffic.count(Ending::Reset) > 0
        || symptom.mostly(|event| event.circumstances.crossed);
    let ended = traffic.ended();
    if stage != Some(Stage::LaterRequest)
        || !has_served
        || !closes_anyway
        || ended < FEW
        || ratio(traffic.ended_by_server, ended) < NEARLY_ALL
        // With an idle timeout, the server also closes first, but busy connections carry many answers.
        || traffic.answers > traffic.connections().saturating_add(1)
    {
        return None;
    }
    let describe = move |case: &Case| {
        let main = case.main();
        let own = main.pod.filter(|_| main.is_server_end);
        let log = server(main)
            .and_then(|pod| Command::of_pod("logs", pod, " --all-containers --tail=50"));
        Description {
            headline: say!(
                case,
                "{} [closes|closed] connections after one answer, and clients [reuse|reused] them",
                own.map_or_else(|| case.servers(), str::to_owned)
            ),
            why: format!(
                "{} ended {} of {} first, and they carried {} in all. The requests that fail are the next ones on a connection. \
                 Switch keep-alive on in the server, or off in the client or load balancer",
                local_closer(case.evidence, main)
                    .as_deref()
                    .unwrap_or("the server"),
                count(traffic.ended_by_server),
                counted(ended, "connection", "connections"),
                counted(traffic.answers, "answer", "answers"),
            ),
            unknown: Some("whether the client repeats such requests".into()),
            commands: vec![log.unwrap_or_else(|| case.events())],
            ..Description::default()
        }
    };
    let called = symptom.called.filter(|_| !symptom.is_server_end);
    let explanation = Explanation::observed(ID, Hop::ServerPod, Blame::Elsewhere, describe);
    Some(
        explanation
            .of(called.map(Object::Socket))
            .of(server(symptom).map(Object::Name)),
    )
}
