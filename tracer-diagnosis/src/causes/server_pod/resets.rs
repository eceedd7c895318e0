//! A server on this node resets established connections, and its kernel reports why (all reasons since Linux 6.12).

use super::lost_requests::{local_closer, of_resets};
use crate::causes::prelude::*;

pub const UNKNOWN_CONNECTION: CauseId =
    CauseId::new("connection-unknown-to-server").with(&[Trait::ServerAbsent]);
pub const OTHER: CauseId =
    CauseId::new("reset-by-server").with(&[Trait::OnlyTheError, Trait::ServerAbsent]);
pub const CAUSE: Cause = Cause::new(&[UNKNOWN_CONNECTION, OTHER], explain);

/// The kernel's reasons, and what each means.
const REASONS: [(&str, &str); 5] = [
    ("tcp_abort_on_memory", "its kernel had no memory for them"),
    (
        "tcp_keepalive_timeout",
        "it got no answer to its keepalive packets",
    ),
    (
        "tcp_abort_on_close",
        "a process there closed them before it had read everything",
    ),
    (
        "tcp_abort_on_linger",
        "the application closed them without waiting (SO_LINGER)",
    ),
    (
        "tcp_abort_on_data",
        "the application had closed them, and more data came",
    ),
];

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    // A refusal is a reset too.
    let last = symptom
        .events
        .last()
        .filter(|_| symptom.rule == Rule::ConnectionsReset)?;
    let reason = last.rare.reset_reason.as_deref()?;
    let servers = symptom.called.map(Object::Socket);
    // The second one is the reason at a port with a listener, which takes only SYNs.
    if matches!(reason, "no_socket" | "tcp_flags") {
        let explanation = Explanation::observed(
            UNKNOWN_CONNECTION,
            Hop::ServerPod,
            Blame::Involved,
            unknown_connection,
        );
        return Some(explanation.of(servers));
    }
    let known = REASONS.into_iter().find(|(name, _)| *name == reason);
    let describe = move |case: &Case| Description {
        headline: say!(
            case,
            "{} [resets|reset] {}",
            case.servers(),
            if case.main().mostly(Failure::is_reset_in_use) {
                "connections that are in use"
            } else {
                "established connections"
            }
        ),
        why: known.map_or_else(
            || say!(case, "its kernel's reason [is|was] {reason}"),
            |(_, why)| why.to_owned(),
        ) + &of_resets(case, local_closer(case.evidence, case.main()).as_deref()),
        unknown: (reason == "tcp_abort_on_close").then(|| {
            "whether that is the application, or a mesh proxy in its pod that refuses the client, \
             as one with strict mutual TLS refuses plain text"
                .into()
        }),
        commands: log(case),
        ..Description::default()
    };
    Some(
        Explanation::observed(OTHER, Hop::ServerPod, Blame::Involved, describe)
            .partial()
            .may_wait(symptom)
            .of(servers),
    )
}

fn unknown_connection(case: &Case) -> Description {
    Description {
        headline: say!(
            case,
            "{} [resets|reset] connections that its kernel [does|did] not know",
            case.servers()
        ),
        why: say!(case, "its kernel [has|had] no socket for them"),
        unknown: Some(
            "why: the process has restarted, the packets now reach another backend, or one came \
             with an address that was not translated back"
                .into(),
        ),
        commands: log(case),
        ..Description::default()
    }
}

fn log(case: &Case) -> Vec<Command> {
    let log = case
        .main()
        .server_pod
        .and_then(|pod| Command::of_pod("logs", pod, " --tail=50"));
    log.into_iter().chain([case.events()]).collect()
}
