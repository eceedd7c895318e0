//! A Service has no ready endpoints.

use tracer_model::directory::Directory;
use tracer_model::event::{ServiceState, Unready};

use crate::causes::node::firewall;
use crate::causes::prelude::*;
use crate::thresholds::NODE_FOLLOWS_ENDPOINTS;
use crate::words::{argument, counted, seconds_between};

pub const ID: CauseId =
    CauseId::new("service-without-endpoints").with(&[Trait::NoServer, Trait::NotServing]);
const NO_POD: CauseId = CauseId::new("service-selects-no-pod");
const PODS_GONE: CauseId = CauseId::new("service-scaled-to-zero");
pub const NOT_READY: CauseId = CauseId::new("service-pods-not-ready");
pub const CAUSE: Cause = Cause::new(&[ID, NO_POD, PODS_GONE, NOT_READY], explain);

fn explain<'a>(_: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    // These calls reached an endpoint, or were on their way to one.
    let had_endpoint = symptom.called != symptom.server
        || symptom.is_slow()
        || matches!(symptom.what, What::Established(_))
        || symptom.lookup_cause() == Some(dns::Cause::Server);
    // The agent may ask the API server only so often, so not every event has the answer.
    let rejected = symptom
        .is_dropped(&DropReason::NetfilterDrop)
        .then(|| symptom.packets());
    let mut events = symptom
        .events
        .iter()
        .chain(rejected.unwrap_or(Events::NONE))
        .rev();
    let found = events.find_map(|event| {
        let peer = event.peer.as_ref().filter(|peer| peer.no_ready_endpoints)?;
        let service = peer
            .service
            .as_deref()
            .filter(|_| event.rare.translated_from.is_none())?;
        Some((service, event.time))
    });
    let (service, was_empty) = found.filter(|_| !had_endpoint)?;
    let state = symptom.service_state().map(|(state, _)| state);
    // Calls that still fail once the node has learned of an endpoint have another cause.
    let has_gone_on = |last| seconds_between(was_empty, last) > NODE_FOLLOWS_ENDPOINTS;
    if matches!(state, Some(ServiceState::Backends(_))) && symptom.last().is_some_and(has_gone_on) {
        return None;
    }
    let id = match state {
        Some(ServiceState::NoPod { had_pods: true, .. }) => PODS_GONE,
        Some(ServiceState::NoPod { .. }) => NO_POD,
        Some(ServiceState::NotReady { .. }) => NOT_READY,
        _ => ID,
    };
    let explanation = Explanation::observed(id, Hop::Service, Blame::Involved, move |case| {
        describe(case, service, state)
    });
    Some(Explanation {
        family: ID,
        // The pod's node may know why it is not ready.
        is_partial: id == NOT_READY,
        waits_for: symptom.unready_pod().filter(|_| {
            !matches!(
                state,
                Some(ServiceState::NotReady {
                    oom_killed: true,
                    ..
                })
            )
        }),
        ..explanation.of([Object::Name(service)])
    })
}

/// The same from the plugin's endpoints, for rejected calls of which the agent has not read the Service in time.
pub fn of_directory<'a>(
    directory: &Directory,
    symptom: &Symptom<'a>,
    present: &Explanation,
) -> Option<Explanation<'a>> {
    let service = symptom
        .service()
        .filter(|_| present.id == firewall::ID && symptom.called == symptom.server)?;
    let changed = directory
        .endpoints(service)
        .filter(|endpoints| !endpoints.has_ready)?
        .changed?;
    let was_empty = *changed <= symptom.first()?;
    (was_empty && symptom.connect_result() == Some(Outcome::Refused)).then(|| {
        Explanation::observed(ID, Hop::Service, Blame::Involved, move |case| {
            describe(case, service, None)
        })
        .of([Object::Name(service)])
    })
}

fn describe(case: &Case, service: &str, state: Option<&ServiceState>) -> Description {
    let namespace = argument(
        service
            .split_once('/')
            .map_or("", |(namespace, _)| namespace),
    );
    let (headline, why, command) = match state {
        Some(ServiceState::NoPod {
            selector,
            had_pods,
            pod,
            labels,
        }) => {
            let selector = selector.join(",");
            let nearest = pod.as_ref().map(|pod| {
                say!(
                    case,
                    "; the nearest labels [are|were] {}, of {pod}",
                    labels.join(",")
                )
            });
            let why = say!(
                case,
                "it [has|had] no ready endpoints, because no pod [has|had] the labels {selector}"
            );
            if *had_pods {
                (
                    say!(case, "the Service {service} [has|had] no pods any more"),
                    format!(
                        "{why}. It had some, so they were scaled to zero, deleted or given other \
                         labels{}",
                        nearest.unwrap_or_default()
                    ),
                    Some(Command::kubectl(&format!(
                        "get deployments,statefulsets -n {namespace} -o wide"
                    ))),
                )
            } else {
                (
                    say!(
                        case,
                        "the selector of Service {service} [matches|matched] no pod"
                    ),
                    format!(
                        "{why}{}",
                        nearest.as_deref().unwrap_or(
                            case.tense("; no pod has similar ones", "; no pod had similar ones")
                        )
                    ),
                    Some(Command::kubectl(&format!(
                        "get pods -n {namespace} --show-labels"
                    ))),
                )
            }
        }
        Some(ServiceState::NotReady {
            pods,
            pod,
            state,
            oom_killed,
            unready,
            ..
        }) => {
            let killed = if *oom_killed {
                ", after a container was killed for lack of memory (OOMKilled)"
            } else {
                ""
            };
            let reason = reason(case, state.as_deref(), *unready);
            (
                say!(case, "no pod of the Service {service} [is|was] ready"),
                say!(
                    case,
                    "it [has|had] {} and no ready endpoints: {pod} {reason}{killed}",
                    counted(*pods as u64, "pod", "pods")
                ),
                Command::of_pod("describe pod", pod, ""),
            )
        }
        _ => (
            say!(case, "the Service {service} [has|had] no ready endpoints"),
            say!(
                case,
                "the node [has|had] no pod to send the calls to{}",
                selects_none(case, service)
            ),
            None,
        ),
    };
    Description {
        headline,
        why,
        commands: command
            .into_iter()
            .chain(Command::of_object("describe service", service, ""))
            .collect(),
        figures: figures([("service", json!(service)), ("service_state", json!(state))]),
        ..Description::default()
    }
}

/// Why a pod is not ready, after its name.
fn reason(case: &Case, state: Option<&str>, unready: Option<Unready>) -> String {
    let because = match (state, unready) {
        (Some("PodInitializing"), Some(Unready::InitContainer)) => {
            return say!(case, "[is|was] waiting for an init container to finish");
        }
        (Some(state), _) => return say!(case, "[is|was] in the state {state}"),
        (None, Some(Unready::StartupProbe)) => {
            say!(
                case,
                ", because its startup probe [has|had] not succeeded yet"
            )
        }
        (None, Some(Unready::ProbePending)) => {
            say!(
                case,
                ", because its readiness probe [has|had] not succeeded yet"
            )
        }
        (None, Some(Unready::ProbeFails)) => {
            say!(case, ", because its readiness probe [fails|failed]")
        }
        (None, Some(Unready::Gate)) => say!(case, ", because a readiness gate [is|was] not met"),
        (None, Some(Unready::Node)) => ", because its node became NotReady".to_owned(),
        (None, Some(Unready::InitContainer) | None) => String::new(),
    };
    say!(case, "[runs|ran] but [is|was] not ready{because}")
}

/// What the plugin has read, if the agent had no request left for the Service's pods.
fn selects_none(case: &Case, service: &str) -> String {
    let endpoints = case.directory.and_then(|all| all.endpoints(service));
    let empty = endpoints
        .filter(|of| of.listed.is_empty() && of.pods.is_empty() && !of.selector.is_empty());
    empty.map_or_else(String::new, |of| {
        format!(
            ". Its selector {} matches no pod that has an address",
            of.selector.join(",")
        )
    })
}
