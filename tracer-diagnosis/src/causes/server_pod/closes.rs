//! A server accepts connections, and ends them before its answer.

use tracer_common::{ending::Ending, protocol::Step};

use super::lost_requests::{LostRequests, Stage, local_closer};
use crate::causes::prelude::*;
use crate::words::seconds;

pub const ID: CauseId =
    CauseId::new("closed-before-answer").with(&[Trait::OnlyTheError, Trait::ServerAbsent]);
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if symptom.what != What::Established(Outcome::Closed) {
        return None;
    }
    let describe =
        |case: &Case| describe(case, local_closer(case.evidence, case.main()).as_deref());
    let explanation = Explanation::observed(ID, Hop::ServerPod, Blame::Elsewhere, describe);
    let called = symptom.called.filter(|_| !symptom.is_server_end);
    let explanation = explanation
        .inferred_if(
            symptom.mostly(Failure::may_be_idle_close)
                || symptom.mostly(|event| event.dialogue.unsure),
        )
        .partial()
        .may_wait(symptom);
    Some(
        explanation
            .of(called.map(Object::Socket))
            .of(server(symptom).map(Object::Name)),
    )
}

fn is_cut_off(symptom: &Symptom) -> bool {
    symptom.mostly(|of| of.dialogue.ending == Some(Ending::CutOff))
}

pub(super) fn server<'a>(symptom: &Symptom<'a>) -> Option<&'a str> {
    let own = symptom.pod.filter(|_| symptom.is_server_end);
    own.or_else(|| symptom.called_pod())
}

/// `closer`: see [`super::lost_requests::closer`].
pub fn describe(case: &Case, closer: Option<&str>) -> Description {
    let main = case.main();
    let own = main.pod.filter(|_| main.is_server_end);
    let lost = LostRequests::of(case.evidence, main);
    let (mut when, reasons) = match lost.waited {
        wait if main.mostly(Failure::lacks_body) => (
            format!(
                "{}, before the answer has reached its Content-Length",
                wait.map_or_else(String::new, |wait| format!(
                    ", {} after the request",
                    seconds(wait)
                ))
            ),
            "a time limit for the answer or for a pause in it, a crash, or a wrong length",
        ),
        Some(wait) if is_cut_off(main) => (
            format!(
                ", after {} without data, while the client waits for more",
                seconds(wait)
            ),
            "an idle timeout of that length",
        ),
        Some(wait) => (
            format!(" {} after the request", seconds(wait)),
            "a timeout or a crash",
        ),
        None if lost.stage == Some(Stage::Handshake(Step::ClientFinished)) => (
            String::new(),
            "that it rejects the client's certificate, or a proxy without a backend",
        ),
        None if lost.stage == Some(Stage::LaterRequest) => (
            String::new(),
            "a crash, or a limit on the requests or the age of a connection",
        ),
        None => (
            String::new(),
            "a connection limit, a crash, the wrong protocol, or a proxy without a backend",
        ),
    };
    if let Some(words) = lost.words(case).filter(|_| !is_cut_off(main)) {
        when = format!(", {words}");
    }
    let log =
        server(main).and_then(|pod| Command::of_pod("logs", pod, " --all-containers --tail=50"));
    Description {
        headline: say!(
            case,
            "{} [closes|closed] connections {}",
            own.map_or_else(|| case.servers(), str::to_owned),
            if is_cut_off(main) {
                "in the middle of an answer"
            } else if matches!(lost.stage, Some(Stage::Handshake(_))) {
                "during the TLS handshake"
            } else {
                "without an answer"
            }
        ),
        why: say!(
            case,
            "the connects [succeed|succeeded], and {} [ends|ended] each of these connections first{when}",
            closer.unwrap_or("the server's side")
        ),
        unknown: Some(format!(
            "why: the log of the application, or of a proxy in front of it, may show {reasons}"
        )),
        commands: vec![log.unwrap_or_else(|| case.events())],
        ..Description::default()
    }
}
