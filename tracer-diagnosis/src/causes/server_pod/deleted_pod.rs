//! Clients call the address of a pod that no longer exists.

use crate::causes::prelude::*;
use crate::words::parse_time;

pub const ID: &str = "deleted-pod";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let called = symptom
        .called
        .filter(|_| symptom.called == symptom.server)?;
    // Where packets to that address go does not matter. A plugin's own data path drops them if no pod has it.
    let has_other_cause = symptom
        .dropped
        .as_ref()
        .is_some_and(|of| !of.is_missing_host() && !of.reason.is_of_data_path());
    if has_other_cause
        || symptom.is_slow()
        || symptom.is_server_end
        || symptom.rule == Rule::RequestsUnread
        || symptom.lookup_cause() == Some(dns::Cause::Server)
    {
        return None;
    }
    let peer = symptom.peer().filter(|peer| peer.service.is_none());
    // Calls that the pod refused while it ended are the start of the same fault.
    let of_cluster = peer
        .and_then(|peer| peer.pod.as_deref())
        .map(|pod| (pod, evidence.is_deleted(called.ip(), pod)));
    let (pod, gone_since) = match of_cluster {
        // A pod of another node has the address now.
        Some((_, false)) => return None,
        of_cluster => {
            let of_events = symptom
                .events
                .last()
                .and_then(|of| of.last_owner.as_deref().zip(of.rare.gone_since));
            let of_counter = symptom.dead.and_then(|dead| {
                dead.last_owner
                    .as_deref()
                    .zip(parse_time(dead.owner_gone_since.as_ref()?))
            });
            let here = of_counter
                .or(of_events)
                .map(|(pod, gone)| (pod, Some(gone)));
            here.or(of_cluster.map(|(pod, _)| (pod, None)))?
        }
    };
    let describe = move |case: &Case| {
        let until =
            gone_since.map_or_else(String::new, |gone| format!(" until {}", case.clock(gone)));
        Description {
            headline: format!(
                "{pod} was deleted, but clients still {} its address",
                case.tense("call", "called")
            ),
            why: format!("{called} was the address of {pod}{until}"),
            commands: vec![case.events()],
            ..Description::default()
        }
    };
    Some(
        Explanation::observed(ID, Hop::ServerPod, Blame::Elsewhere, describe)
            .of([Object::Host(called.ip())]),
    )
}
