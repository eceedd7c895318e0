//! The rules of a service mesh redirect a pod's connections to a proxy in that pod: a sidecar, or Istio's ztunnel. Such a
//! connection shows only what the proxy does. The proxy's own connections show what the server does.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::causes::prelude::*;
use crate::causes::proposals::{Known, places};
use crate::words::how_closed;

const DOWN: CauseId = CauseId::new("mesh-proxy-not-listening");
const FAILS: CauseId = CauseId::new("mesh-proxy-fails-calls");
/// The pod's own calls find no proxy.
pub const OUTGOING: Cause = Cause::new(&[DOWN], outgoing);
/// The calls of its clients find none.
pub const INCOMING: Cause = Cause::new(&[DOWN], incoming);
/// The proxy accepts the calls, and they fail then.
pub const ACCEPTED: Cause = Cause::new(&[FAILS], accepted);

/// How the threads of Envoy, Istio's DNS proxy, Linkerd's proxy and ztunnel are named.
const THREADS: [&str; 6] = [
    "envoy",
    "wrk:worker",
    "pilot-agent",
    "linkerd",
    "proxy",
    "ztunnel",
];
/// The sources from which Istio's sidecar calls its own application.
const PASSED_ON: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, 6)),
    IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0, 0, 0, 6)),
];

/// The port of the tunnel (HBONE) that carries all calls between pods in Istio's ambient mode.
const TUNNEL_PORT: u16 = 15_008;
/// The sources that the kubelet's probes get in that mode.
const PROBES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 7, 127)),
    IpAddr::V6(Ipv6Addr::new(
        0xfd16, 0x9254, 0x7127, 0x1337, 0xffff, 0xffff, 0xffff, 0xffff,
    )),
];

/// True if a proxy has made this call.
fn is_proxy(call: &Failure) -> bool {
    let comm = call.comm.as_deref().unwrap_or_default();
    THREADS.iter().any(|name| comm.starts_with(name))
}

/// The packet of these calls that found no socket in a pod.
fn unheard<'a>(evidence: &Evidence<'a>, symptom: &Symptom<'a>) -> Option<&'a Failure> {
    let dropped = symptom.packet();
    let dropped = dropped.filter(|of| of.drop_reason == Some(DropReason::NoSocket));
    let packet = dropped.or_else(|| evidence.unheard(symptom.events.last()?));
    packet.filter(|of| of.dropped_in.is_some() && !symptom.is_answered_late())
}

fn outgoing<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let is_loopback = |at: &SocketAddr| at.ip().to_canonical().is_loopback();
    let packet = unheard(evidence, symptom)?;
    let proxy = packet.destination.filter(is_loopback)?;
    symptom.called.filter(|called| !is_loopback(called))?;
    Some(down(symptom.pod?, proxy, packet, Hop::ClientPod))
}

fn incoming<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    // The packet shows a translation only if the pod's own rules have made it.
    let packet = unheard(evidence, symptom)?;
    let (called, proxy) = packet.rare.translated_from.zip(packet.destination)?;
    let pod = packet.dropped_in.as_deref()?;
    (called.ip() == proxy.ip()).then(|| down(pod, proxy, packet, Hop::ServerPod))
}

/// When and how the proxy closed the port of this packet, if the agent has seen that.
fn ending(case: &Case, packet: &Failure) -> Option<String> {
    let ago = Duration::try_from_secs_f64(packet.rare.port.closed_seconds?).ok()?;
    Some(format!(
        " The proxy stopped listening at {}, when {}.",
        case.clock(packet.time.checked_sub(ago)?),
        how_closed(packet.rare.port)
    ))
}

fn down<'a>(pod: &'a str, proxy: SocketAddr, packet: &'a Failure, hop: Hop) -> Explanation<'a> {
    let describe = move |case: &Case| {
        let (calls, effect) = if hop == Hop::ClientPod {
            (
                "its calls",
                "no packet leaves the pod, and the servers are not at fault",
            )
        } else {
            ("incoming calls", "they do not reach the application")
        };
        let containers = Command::of_pod("describe pod", pod, "")
            .map(|of| of.note("see whether the proxy's container is ready"));
        let ending = ending(case, packet).unwrap_or_default();
        let sockets = Command::check("ss -ltunp").inside(case.evidence, Some(pod));
        Description {
            headline: say!(
                case,
                "the mesh proxy of {pod} [does|did] not listen at port {}",
                proxy.port()
            ),
            why: format!(
                "the pod's own rules redirect {calls} to {proxy}, where a sidecar or ztunnel \
                 should take them. Without it, {effect}.{ending} If this happens only while the \
                 pod starts or ends, make the proxy a native sidecar"
            ),
            unknown: ending.is_empty().then(|| {
                "whether the proxy has not started yet, has ended, or was never added".into()
            }),
            commands: containers.into_iter().chain(sockets).collect(),
            figures: figures([("proxy", json!(proxy))]),
        }
    };
    Explanation {
        scope: if hop == Hop::ClientPod {
            "outgoing"
        } else {
            "incoming"
        },
        ..Explanation::observed(DOWN, hop, Blame::Involved, describe).of([Object::Name(pod)])
    }
}

fn accepted<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pod = symptom.pod.filter(|_| symptom.is_via_proxy())?;
    let is_reset = symptom.rule == Rule::ConnectionsReset;
    let (ends, ended) = match symptom.what {
        What::Established(Outcome::Closed) => ("closes", "closed"),
        _ => ("resets", "reset"),
    };
    let describe = move |case: &Case| {
        let servers = case.servers();
        let log = Command::of_pod("logs", pod, " --all-containers --tail=50");
        Description {
            headline: if is_reset {
                format!(
                    "the mesh proxy of {pod} {} calls to {servers}",
                    case.tense(ends, ended)
                )
            } else {
                say!(
                    case,
                    "calls to {servers} [get|got] no answer through the mesh proxy"
                )
            },
            why: say!(
                case,
                "a proxy in {pod} [accepts|accepted] the connections in place of the server, so they do not show \
                 whether the server can be reached"
            ),
            unknown: Some(
                "whether the proxy hangs, has no endpoint or a policy against the call, or waits \
                 for the server: its log says which"
                    .into(),
            ),
            commands: log.into_iter().chain([case.events()]).collect(),
            ..Description::default()
        }
    };
    Some(Explanation::observed(FAILS, None, Blame::Elsewhere, describe).of([Object::Client(pod)]))
}

/// The places of the application's side of calls whose failure the proxy's own connections show. Each must count once.
pub fn repeated_connects(explained: &[Known]) -> Vec<usize> {
    let mut upstream: HashMap<Option<String>, u64> = HashMap::new();
    for (symptom, cause) in explained {
        let is_tcp =
            symptom.connect_result().is_some() || matches!(symptom.what, What::Established(_));
        if is_tcp
            && cause.blame > Blame::Nobody
            && ![FAILS, DOWN].contains(&cause.id)
            && !symptom.is_server_end
        {
            *upstream.entry(symptom.pod.map(str::to_owned)).or_default() += symptom.failed;
        }
    }
    places(explained, |symptom, cause| {
        let shown = || upstream.get(&symptom.pod.map(str::to_owned));
        cause.id == FAILS && shown().is_some_and(|failed| 2 * failed >= symptom.failed)
    })
}

/// A proxy that captures lookups repeats them at the same address. If its own get no answer, the application gets SERVFAIL
/// or nothing, and that says nothing about the server. Such lookups count once, with the proxy's cause.
#[derive(Default)]
pub struct Captured {
    /// Of the applications' symptoms.
    pub places: Vec<usize>,
    /// Their failures, by the place of the proxy's symptom.
    failed: HashMap<usize, u64>,
}

impl Captured {
    /// The symptom at this place, with the lookups that it stands for.
    pub fn counted_with<'a>(&self, place: usize, own: Symptom<'a>) -> Symptom<'a> {
        match self.failed.get(&place) {
            Some(&captured) => Symptom {
                repeated: own.failed.min(captured),
                failed: own.failed.max(captured),
                ..own
            },
            None => own,
        }
    }

    pub fn of(explained: &[Known]) -> Self {
        let mut of_proxies = HashMap::new();
        for (place, (symptom, _)) in explained.iter().enumerate() {
            let is_lost = matches!(symptom.counted(), Some(FailureKind::Dns(cause)) if cause != dns::Cause::Server);
            if is_lost && symptom.mostly(is_proxy) {
                let names: HashSet<_> = symptom
                    .events
                    .iter()
                    .filter_map(|of| of.name.as_deref())
                    .collect();
                of_proxies.insert((symptom.pod, symptom.called), (place, names));
            }
        }
        let mut captured = Self::default();
        for (place, (symptom, _)) in explained.iter().enumerate() {
            let Some((proxy, names)) = of_proxies.get(&(symptom.pod, symptom.called)) else {
                continue;
            };
            // A lookup with a backend has left the pod.
            let is_repeated = |of: &Failure| {
                (of.lookup_cause == Some(dns::Cause::NoAnswer)
                    || of.outcome == Some(dns::Outcome::ServFail))
                    && of.backend.is_none()
                    && of.name.as_deref().is_some_and(|name| names.contains(name))
            };
            if !symptom.is_slow() && !symptom.mostly(is_proxy) && symptom.mostly(is_repeated) {
                captured.places.push(place);
                let sum = captured.failed.entry(*proxy).or_default();
                *sum = sum.saturating_add(symptom.failed);
            }
        }
        captured
    }
}

/// Why a policy that was written for the application blocks these packets in Istio's ambient mode.
fn ambient_note(symptom: &Symptom) -> Option<&'static str> {
    let is_filtered =
        symptom.is_dropped_by_plugin() || symptom.is_dropped(&DropReason::NetfilterDrop);
    // The filter may be on the server's node.
    let is_lost = symptom.dropped.is_none()
        && symptom.connect_result() == Some(Outcome::Timeout)
        && symptom.mostly(is_proxy);
    let source = symptom.packet().and_then(Failure::host);
    if is_filtered && source.is_some_and(|from| PROBES.contains(&from)) {
        Some(
            "Istio's ambient mode changes the source address of the kubelet's probes, so filters \
             must allow the new one",
        )
    } else if (is_filtered || is_lost) && symptom.server?.port() == TUNNEL_PORT {
        Some(
            "Istio's ambient mode sends calls through a tunnel (HBONE) to port 15008, so network \
             policies must allow that port too",
        )
    } else {
        None
    }
}

/// What a finding adds if the connections that fail are a proxy's own.
pub fn note(case: &Case) -> Option<&'static str> {
    let main = case.main();
    if let Some(note) = ambient_note(main) {
        return Some(note);
    }
    main.connect_result()?;
    if main.mostly(|of| of.host().is_some_and(|from| PASSED_ON.contains(&from))) {
        Some(
            "These are its clients' calls, which its sidecar passes on: the clients get an error \
             such as HTTP 503",
        )
    } else if case.evidence.counters.is_meshed(main.pod) && main.mostly(is_proxy) {
        Some(
            "It is the mesh proxy that cannot reach this upstream: the application gets an error \
             such as HTTP 503, or a closed connection",
        )
    } else {
        None
    }
}
