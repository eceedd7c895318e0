//! A server accepts connections, and ends them before its answer.

use tracer_common::ending::Ending;

use crate::causes::prelude::*;
use crate::evidence::failure::median_wait;
use crate::words::seconds;

const ID: &str = "closed-before-answer";
pub const CAUSE: Cause = Cause {
    ids: &[ID],
    explain,
};

/// A server that closes within so many seconds has not waited for anything.
const AT_ONCE: f64 = 0.1;

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    if symptom.what != What::Established(Outcome::Closed) {
        return None;
    }
    // A server that restarts closes many at once.
    let blame = if symptom.are_lasting_resets || symptom.is_below_threshold {
        Blame::Elsewhere
    } else {
        Blame::Harmless
    };
    let explanation = Explanation::observed(ID, Hop::ServerPod, blame, describe);
    let called = symptom.called.filter(|_| !symptom.is_server_end);
    let explanation = explanation
        .inferred_if(is_cut_off(symptom))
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

fn server<'a>(symptom: &Symptom<'a>) -> Option<&'a str> {
    let own = symptom.pod.filter(|_| symptom.is_server_end);
    own.or_else(|| symptom.called_pod())
}

fn describe(case: &Case) -> Description {
    let main = case.main();
    let own = main.pod.filter(|_| main.is_server_end);
    let waited = median_wait(main.events.iter().copied()).filter(|wait| *wait >= AT_ONCE);
    let (when, reasons) = match waited {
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
        None => (
            String::new(),
            "a connection limit, a crash, the wrong protocol, or a proxy without a backend",
        ),
    };
    let log =
        server(main).and_then(|pod| Command::of_object("logs", pod, " --all-containers --tail=50"));
    Description {
        headline: format!(
            "{} {} connections {}",
            own.map_or_else(|| case.servers(), str::to_owned),
            case.tense("closes", "closed"),
            if is_cut_off(main) {
                "in the middle of an answer"
            } else {
                "without an answer"
            }
        ),
        why: format!(
            "the connects {}, and the server's side {} each of these connections first{when}",
            case.tense("succeed", "succeeded"),
            case.tense("ends", "ended"),
        ),
        unknown: Some(format!(
            "why: the log of the application, or of a proxy in front of it, may show {reasons}"
        )),
        commands: vec![log.unwrap_or_else(|| case.events())],
        ..Description::default()
    }
}
