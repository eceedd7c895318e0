//! Nothing comes back through a tunnel, or from behind one node.

use std::collections::BTreeSet;

use tracer_model::facts::{RouteFault, Silence, Tunnel};

use crate::causes::node::route::broken;
use crate::causes::prelude::*;
use crate::thresholds::{FEW, PATTERN, TUNNEL_SILENT};
use crate::words::{argument, counted, list, span};

pub const TUNNEL: CauseId = CauseId::new("tunnel-silent").with(&[
    Trait::WithoutPlace,
    Trait::BetweenNodes,
    Trait::NodeCutOff,
]);
pub const WRONG_MAC: CauseId =
    CauseId::new("tunnel-wrong-mac").with(&[Trait::WithoutPlace, Trait::WrongMac]);
pub const NODE: CauseId = CauseId::new("next-node-silent").with(&[
    Trait::ServerAbsent,
    Trait::GuessesPlace,
    Trait::NodeCutOff,
]);
pub const CAUSE: Cause = Cause::new(&[TUNNEL, WRONG_MAC, NODE], explain);

/// The device towards the server, and what is known of its silence.
pub fn silence<'a>(evidence: &Evidence<'a>, symptom: &Symptom) -> Option<(&'a str, &'a Silence)> {
    let route = broken(evidence, symptom).filter(|_| symptom.dropped.is_none())?;
    match &route.fault {
        RouteFault::Silent(silence) => Some((&route.device, silence)),
        _ => None,
    }
}

/// True if the only silent addresses are those of one pod in both families.
fn is_one_pod(evidence: &Evidence, silence: &Silence) -> bool {
    let routes = evidence.facts().broken_routes.iter();
    let silent = routes.filter(|of| matches!(of.fault, RouteFault::Silent(_)));
    let pods: Vec<_> = silent.map(|of| evidence.peer(of.to)).collect();
    silence.servers == 2 && matches!(pods[..], [Some(one), Some(other)] if one == other)
}

/// The same silence without the addresses of deleted pods. Those give no answer on a healthy path either. Nor do addresses
/// count that answered again while the symptom's server did not, or the other way round.
fn without_unrelated(
    evidence: &Evidence,
    symptom: &Symptom,
    device: &str,
    silence: &Silence,
) -> Silence {
    let is_unrelated = |address| {
        evidence.lives.is_vacant(address)
            || (symptom.server)
                .is_some_and(|own| evidence.recoveries.are_independent(own.ip(), address))
    };
    let routes = evidence.facts().broken_routes.iter();
    let silent = routes.filter_map(|route| match &route.fault {
        RouteFault::Silent(of) if route.device == device => Some((route.to, of.next_node)),
        _ => None,
    });
    let (unrelated, others): (Vec<_>, Vec<_>) =
        silent.partition(|(address, _)| is_unrelated(*address));
    let mut silence = silence.clone();
    if unrelated.is_empty() {
        return silence;
    }
    let on_node = others.iter().filter(|(_, node)| *node == silence.next_node);
    silence.servers = silence.servers.min(on_node.count());
    if let Some(tunnel) = &mut silence.tunnel {
        let nodes: BTreeSet<_> = others.iter().filter_map(|(_, node)| *node).collect();
        tunnel.servers = tunnel.servers.min(others.len());
        tunnel.nodes = tunnel.nodes.min(nodes.len());
    }
    silence
}

/// True if the server answers most of the client's sampled queries. An agent lists a path only while answers still arrive.
pub fn answers_lookups(evidence: &Evidence, symptom: &Symptom) -> bool {
    let ends = (symptom.pod, symptom.server.map(|server| server.ip()));
    let mut paths = evidence.facts().names.paths.iter();
    paths.any(|path| {
        ends == (Some(&*path.pod), Some(path.server)) && !is_most(path.unanswered, path.queries)
    })
}

fn is_silent(tunnel: &Tunnel) -> bool {
    tunnel.sent >= PATTERN as u64 && tunnel.seconds >= TUNNEL_SILENT
}

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let (device, silence) =
        silence(evidence, symptom).filter(|_| !symptom.mostly(Failure::is_singled_out))?;
    if let Some(tunnel) = &silence.tunnel
        && tunnel.for_other_hosts >= PATTERN as u64
    {
        let describe = move |case: &Case| wrong_mac(case, device, tunnel);
        let explanation = Explanation::observed(WRONG_MAC, Hop::Network, Blame::Involved, describe);
        return Some(explanation.of([Object::Name(device)]));
    }
    if is_one_pod(evidence, silence) || answers_lookups(evidence, symptom) {
        return None;
    }
    let tunnel = silence.tunnel.as_ref();
    let silence = without_unrelated(evidence, symptom, device, silence);
    // One pod may be dead, and one node may be down.
    let is_blocked = |of: &Tunnel| {
        is_silent(of) && (of.nodes > 1 || of.servers > 1 && (of.nodes == 0 || silence.node_answers))
    };
    if let Some(tunnel) = tunnel.filter(|_| silence.tunnel.as_ref().is_some_and(is_blocked)) {
        let describe = move |case: &Case| of_tunnel(case, device, tunnel);
        return Some(
            Explanation::inferred(TUNNEL, Hop::Network, Blame::Elsewhere, describe)
                .of([Object::Name(device)]),
        );
    }
    // A few clients that a server no longer hears from may have been deleted.
    let may_have_left = symptom.is_server_end && symptom.failed < FEW;
    let node = silence
        .next_node
        .filter(|_| silence.servers > 1 && !may_have_left)?;
    let describe = move |case: &Case| {
        let name = case.symptoms.iter().find_map(|of| of.peer_node());
        let others = match silence.others_answer {
            0 => String::new(),
            others => say!(
                case,
                "; connections through {} [are|were] answered",
                counted(others as u64, "other node", "other nodes")
            ),
        };
        let ask = name.map(Command::why_node);
        Description {
            headline: say!(
                case,
                "several addresses behind {} [do|did] not answer",
                name.map_or_else(|| node.to_string(), |name| format!("node {name}"))
            ),
            why: say!(
                case,
                "{} addresses there [give|gave] no answer{}{others}",
                silence.servers,
                way(case).unwrap_or_default()
            ),
            unknown: Some(if silence.node_answers {
                "why: the node itself answers, so it does not forward, a firewall or policy blocks \
                 its pods, or only these are down"
                    .into()
            } else {
                "whether that node is down or does not forward, a firewall blocks the packets, or \
                 only these pods are down"
                    .into()
            }),
            commands: ask
                .into_iter()
                .chain([Command::check(format!("ping -c 3 {node}"))])
                .collect(),
            figures: figures([("next_node", json!(node)), ("device", json!(device))]),
        }
    };
    Some(
        Explanation::inferred(NODE, Hop::Network, Blame::Elsewhere, describe)
            .of([Object::Host(node)]),
    )
}

/// `VXLAN, UDP port 8472`.
fn kind(tunnel: &Tunnel) -> String {
    let port = tunnel
        .port
        .map_or_else(String::new, |port| format!(", UDP port {port}"));
    format!("{}{port}", tunnel.kind.to_uppercase())
}

/// `; the packets go through flannel.1 (VXLAN, UDP port 8472) to 192.168.0.2`, if that is known.
pub fn way(case: &Case) -> Option<String> {
    let (device, silence) = silence(case.evidence, case.main())?;
    let to = silence
        .next_node
        .map_or_else(String::new, |node| format!(" to {node}"));
    Some(match &silence.tunnel {
        Some(tunnel) if is_silent(tunnel) => say!(
            case,
            "; the packets [go|went] through {device} ({}){to}, and that tunnel received nothing for {}",
            kind(tunnel),
            span(tunnel.seconds)
        ),
        Some(tunnel) => say!(
            case,
            "; the packets [go|went] through {device} ({}){to}",
            kind(tunnel)
        ),
        None => say!(case, "; the packets [go|went] through {device}{to}"),
    })
}

fn wrong_mac(case: &Case, device: &str, tunnel: &Tunnel) -> Description {
    let shown = argument(device);
    Description {
        headline: say!(
            case,
            "other nodes [send|sent] to a wrong MAC address of {device}"
        ),
        why: format!(
            "the tunnel {device} ({}) dropped {} for another MAC address, and took none; that \
             address changes when the device is created again{advice}",
            kind(tunnel),
            counted(tunnel.for_other_hosts, "packet", "packets"),
            advice = case.advice(", so restart the network plugin on the other nodes")
        ),
        unknown: Some("which address the other nodes use".into()),
        commands: vec![
            Command::check(format!("ip link show {shown}"))
                .note("compare it with the output of ip neigh and bridge fdb on another node"),
        ],
        figures: figures([
            ("device", json!(device)),
            ("packets_dropped", json!(tunnel.for_other_hosts)),
        ]),
    }
}

fn of_tunnel(case: &Case, device: &str, tunnel: &Tunnel) -> Description {
    let silences = || {
        case.symptoms
            .iter()
            .filter_map(|of| silence(case.evidence, of))
    };
    let nodes: BTreeSet<String> = silences()
        .filter_map(|(_, of)| Some(of.next_node?.to_string()))
        .collect();
    let to = if nodes.is_empty() {
        String::new()
    } else {
        format!(" to {}", list(nodes.iter()))
    };
    let itself = if silences().any(|(_, of)| of.node_answers) {
        case.tense(
            "; connections outside the tunnel are answered",
            "; connections outside the tunnel were answered",
        )
    } else {
        ""
    };
    let filter = tunnel.port.map_or_else(
        || {
            nodes
                .first()
                .map_or_else(String::new, |node| format!("host {node}"))
        },
        |port| format!("udp port {port}"),
    );
    Description {
        headline: say!(case, "nothing [comes|came] back through the tunnel {device}"),
        why: format!(
            "the tunnel ({}) sent {}{to} in {}, and received none{itself}",
            kind(tunnel),
            counted(tunnel.sent, "packet", "packets"),
            span(tunnel.seconds)
        ),
        unknown: Some(
            "whether a firewall between the nodes blocks the tunnel, or the other nodes discard \
             its packets, as for a wrong checksum"
                .into(),
        ),
        commands: vec![Command::check(format!(
            "timeout 30 tcpdump -c 20 -ni any {filter}")).note("run it on the other node too: if nothing arrives there, allow the tunnel in the firewall between the nodes")],
        figures: figures([
            ("device", json!(device)),
            ("tunnel_port", json!(tunnel.port)),
            ("next_nodes", json!(nodes)),
            ("packets_sent", json!(tunnel.sent)),
        ]),
    }
}
