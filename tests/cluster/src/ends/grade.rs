//! Compares a verdict with what a cell has broken.

use serde_json::Value;

use super::cell::{Called, Cell, Fault, Role};
use crate::{
    api::{elements, text},
    grade::{Grade, Outcome},
    places::fault::WRONG_MAC,
    workload::steady::Traffic,
};

/// The right answer. It follows from the cell alone.
struct Truth {
    causes: &'static [&'static str],
    /// Another cause at one of these hops is not wrong.
    hops: &'static [&'static str],
    /// What the finding must mention.
    words: Vec<String>,
}

impl Truth {
    fn of(cell: &Cell) -> Self {
        let truth = |causes, hops, words: &[String]| Self {
            causes,
            hops,
            words: words.to_vec(),
        };
        let server = &["service", "server_pod"];
        if cell.server == Role::Outside && cell.fault != Fault::ServerError {
            let causes: &[&str] = match (cell.fault, cell.traffic) {
                (Fault::OtherPort | Fault::Loopback, _) => &["outside-server-refuses"],
                (Fault::Stopped, Traffic::Connects) => &["outside-server-hangs"],
                _ => &["outside-server-silent"],
            };
            return truth(
                causes,
                &["network", "server_pod"],
                &[cell.outside().to_string()],
            );
        }
        // Nothing shows which program of a node was meant, unless a Service selects it.
        let is_server_known = cell.server == Role::Pod
            || cell.server == Role::HostPod && cell.called != Called::Direct;
        match cell.fault {
            Fault::OtherPort if is_server_known => truth(
                &["wrong-target-port", "listens-on-other-port"],
                server,
                &[cell.bound().port().to_string()],
            ),
            Fault::OtherPort | Fault::Healthy => truth(
                &["port-closed"],
                server,
                &[cell.server_node_name(), cell.port().to_string()],
            ),
            Fault::Loopback => truth(&["listens-on-loopback"], server, &[cell.server()]),
            Fault::Firewall => truth(
                &["firewall-rule"],
                &["client_node", "server_node"],
                &[cell.server_node_name(), cell.chain()],
            ),
            Fault::Stopped => truth(&["process-stopped"], &["server_pod"], &[cell.server()]),
            Fault::Deleted if cell.called == Called::Direct => {
                truth(&["deleted-pod"], server, &[cell.server()])
            }
            // The rule of a host port goes with its pod.
            Fault::Deleted if cell.called == Called::HostPort => truth(
                &["port-closed"],
                server,
                &[cell.server_node_name(), cell.host_port().port().to_string()],
            ),
            Fault::Deleted => truth(&["stale-endpoint"], server, &[cell.server()]),
            Fault::LostRequests => truth(
                &["lost-between-nodes"],
                &["network"],
                &["Requests".into(), cell.server_node_name()],
            ),
            Fault::LostReplies => truth(
                &["lost-between-nodes"],
                &["network"],
                &["Replies".into(), cell.server_node_name()],
            ),
            Fault::WrongMac => truth(
                &["wrong-mac-address"],
                &["client_node", "server_node"],
                &[cell.server_node_name(), WRONG_MAC.into()],
            ),
            Fault::ServerError => truth(
                &["dns-server-error"],
                &["name", "server_pod"],
                &[
                    "SERVFAIL".into(),
                    if cell.server == Role::Outside {
                        cell.outside().to_string()
                    } else {
                        cell.server()
                    },
                ],
            ),
        }
    }
}

/// True if tracer is right to give only `warning`. Its finding must still name the cause.
fn may_only_warn(cell: &Cell) -> bool {
    match cell.fault {
        // The question comes within the allowance for a pod that has ended.
        Fault::Deleted => true,
        // The server has never answered, and no agent sees why.
        Fault::Stopped => cell.server == Role::Outside && cell.traffic == Traffic::Connects,
        // Anybody can try a port that a working pod does not have.
        Fault::OtherPort => cell.caller == Role::Outside && !cell.has_service(),
        _ => false,
    }
}

pub fn outcome(cell: &Cell, verdict: &Value) -> Outcome {
    // A node's verdict also has the faults of other cells.
    let unit = format!("(host)/{}.service", cell.client());
    let is_own = |finding: &&Value| {
        cell.caller != Role::Process || elements(&finding["pods"]).iter().any(|pod| *pod == unit)
    };
    let (minor, major): (Vec<&Value>, Vec<&Value>) = elements(&verdict["findings"])
        .iter()
        .filter(is_own)
        .filter(|finding| finding["weight"] != "past")
        .partition(|finding| finding["weight"] == "few");
    let findings = if major.is_empty() && may_only_warn(cell) {
        minor
    } else {
        major
    };
    let headlines = findings.iter().map(|finding| {
        format!(
            "[{}] {}",
            text(&finding["cause"]),
            text(&finding["headline"])
        )
    });
    let details = headlines.collect::<Vec<_>>().join("\n");
    let Some(first) = findings.first() else {
        let grade = if cell.fault == Fault::Healthy {
            Grade::Quiet
        } else {
            Grade::Silent
        };
        return Outcome::new(grade, details);
    };
    let (truth, cause, hop) = (Truth::of(cell), text(&first["cause"]), text(&first["hop"]));
    let is_right = truth.causes.contains(&cause);
    let has_words = truth
        .words
        .iter()
        .all(|word| text(&first["sentence"]).contains(word));
    let grade = match cause {
        _ if cell.fault == Fault::Healthy => Grade::FalseAlarm,
        _ if is_right && has_words && findings.len() == 1 => Grade::Named,
        _ if is_right || truth.hops.contains(&hop) => Grade::Partial,
        "unknown" if hop == "unknown" => Grade::Silent,
        _ => Grade::Wrong,
    };
    Outcome::new(grade, details)
}
