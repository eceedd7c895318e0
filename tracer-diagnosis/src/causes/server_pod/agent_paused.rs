//! Probes and scrapes of tracer's own agent get no answer while it does not run.

use crate::causes::prelude::*;
use crate::thresholds::AGENT_NOTICES;
use crate::words::seconds_between;

const ID: CauseId = CauseId::new("agent-paused");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pauses = &evidence.facts().agent_pauses;
    let port = pauses.first()?.port;
    let last = symptom.events.last()?;
    let server = if symptom.is_server_end {
        last.source
    } else {
        symptom.server
    };
    let is_in_pause = |event: &Failure| {
        pauses.iter().any(|pause| {
            (-pause.seconds..=AGENT_NOTICES).contains(&seconds_between(pause.time, event.time))
        })
    };
    // The kernel accepts the connections and acknowledges the requests without the agent.
    let is_own = server?.port() == port
        && symptom.is_server_here(evidence)
        && matches!(symptom.what, What::Established(_))
        && !symptom.is_cut_off()
        && symptom.mostly(is_in_pause);
    let describe = move |_: &Case| Description {
        headline: format!("tracer's own agent did not answer at port {port}"),
        why: "it was stopped or got no CPU time, so its probes and scrapes had to wait".into(),
        ..Description::default()
    };
    is_own.then(|| Explanation::observed(ID, Hop::ServerPod, Blame::Nobody, describe))
}
