//! Describes an old address: where the calls go, whose address that is, and who keeps it.

use std::net::SocketAddr;

use tracer_model::facts::{Daemon, DaemonState};

use super::{Entries, Keeper, OldAddress, Owner};
use crate::causes::command::Action;
use crate::causes::prelude::*;
use crate::causes::states::daemons;
use crate::words::{argument, list};

pub(super) fn describe(case: &Case, old: &OldAddress) -> Description {
    let mut description = match &old.keeper {
        Keeper::Client => client(case, old),
        Keeper::Socket(pod, port) => socket(case, old, pod, *port),
        Keeper::Entries(entries) => of_entries(case, old, entries),
        Keeper::Rule => rule(case, old),
        Keeper::Slice(slice) => Description {
            headline: format!(
                "an EndpointSlice of {} still {} a deleted pod",
                old.what_is_called(),
                case.tense("lists", "listed")
            ),
            why: format!(
                ". EndpointSlice {} {} it as ready, so every node {} calls there. {}",
                slice.slice,
                case.tense("lists", "listed"),
                case.tense("sends", "sent"),
                match &slice.manager {
                    _ if slice.follows_selector => "Kubernetes manages this slice, so the pod's object is out of date, or the controller manager is behind".to_owned(),
                    Some(manager) => format!("This slice does not follow the Service's selector: it is managed by {manager}"),
                    None => "This slice does not follow the Service's selector, and names no manager".to_owned(),
                }
            ),
            commands: Vec::from_iter(Command::of_object("get endpointslice", &slice.slice, " -o yaml")),
            ..Description::default()
        },
        Keeper::Unclear => unclear(case, old),
    };
    description.why = format!("{}{}", way(case, old), description.why);
    if matches!(old.owner, Owner::Unused) && description.unknown.is_none() {
        description.unknown =
            Some("which pod had the address, if any: the node does not remember one".into());
    }
    let backend = (old.address != old.called || matches!(old.keeper, Keeper::Socket(..)))
        .then_some(old.address);
    description.figures.extend(figures([
        ("service", json!(old.service)),
        ("backend", json!(backend)),
    ]));
    description
}

impl OldAddress<'_> {
    fn node(&self) -> &str {
        &self.translator.counters.snapshot.node
    }

    fn what_is_called(&self) -> String {
        (self.service).map_or_else(|| self.called.to_string(), |name| format!("Service {name}"))
    }

    /// The owner in a headline.
    fn whom(&self) -> String {
        match self.owner {
            Owner::Deleted(pod, _) => format!("the deleted pod {pod}"),
            Owner::Ending(_) => "a pod that was being deleted".to_owned(),
            Owner::Unused => "an unused address".to_owned(),
            Owner::Answers(pod) => pod.to_owned(),
            Owner::Former => format!("the former backend {}", self.address.ip()),
        }
    }

    /// The node's kube-proxy, if it does not run.
    fn stopped_proxy(&self) -> Option<&Daemon> {
        daemons::kube_proxy(self.translator).filter(|proxy| proxy.state != DaemonState::Running)
    }

    /// Shows whether the endpoints have the address, and whether the node's rules do.
    fn comparison(&self) -> Vec<Command> {
        let host = self.address.ip();
        // The commands of this finding run on the address's node, which has other rules.
        if let Some(service) = self.service.filter(|_| self.home.is_some()) {
            let advice = format!(
                "if it lacks that address, read the log of kube-proxy on node {}",
                self.node()
            );
            return Vec::from_iter(
                Command::of_object("describe service", service, "").map(|show| show.note(advice)),
            );
        }
        vec![
            Command::kubectl(&format!("get endpointslices -A -o yaml | grep -wF {host}")),
            plugin::show_service(self.translator, host),
        ]
    }
}

/// Where the calls go, and whose address that is.
fn way(case: &Case, old: &OldAddress) -> String {
    let (address, go) = (old.address, case.tense("go", "went"));
    let start = match old.keeper {
        Keeper::Socket(_, port) => format!(
            "its socket at port {port} still {} to {address}",
            case.tense("sends", "sent")
        ),
        Keeper::Client => format!("the calls {go} to {address}"),
        Keeper::Slice(_) => format!("calls for {} {go} to {address}", old.what_is_called()),
        _ => format!(
            "node {} {} calls for {} to {address}",
            old.node(),
            case.tense("sends", "sent"),
            old.what_is_called()
        ),
    };
    let home = old
        .home
        .map(|node| format!(" on node {node}"))
        .unwrap_or_default();
    let owner = match old.owner {
        Owner::Deleted(pod, Some(gone)) => {
            format!("the address of {pod}{home} until {}", case.clock(gone))
        }
        Owner::Deleted(pod, None) | Owner::Ending(pod) => {
            format!("the address of the deleted pod {pod}{home}")
        }
        Owner::Unused => {
            format!("a pod address{home} that no pod has: usually the pod was deleted")
        }
        Owner::Answers(pod) => format!("where {pod} {} them", case.tense("answers", "answered")),
        Owner::Former => "which is no longer an endpoint of the Service".to_owned(),
    };
    format!("{start}, {owner}")
}

fn client(case: &Case, old: &OldAddress) -> Description {
    let call = case.tense("call", "called");
    let is_open = |symptom: &&Symptom| matches!(symptom.what, What::Established(_));
    let remedy = if case.symptoms.iter().all(is_open) {
        "it must notice that the old connection is dead, and connect again"
    } else {
        "find out where it gets this address"
    };
    let logs = (case.main().pod).and_then(|pod| Command::of_pod("logs", pod, " --tail=50"));
    let logs = logs.filter(|_| old.home.is_some());
    Description {
        headline: match old.owner {
            Owner::Deleted(pod, _) => {
                format!("{pod} was deleted, but clients still {call} its address")
            }
            _ => format!(
                "clients {call} {}, which no pod {}",
                old.address.ip(),
                case.tense("has", "had")
            ),
        },
        commands: vec![logs.map_or_else(|| case.events(), |logs| logs.note(remedy))],
        ..Description::default()
    }
}

fn socket(case: &Case, old: &OldAddress, pod: &str, port: u16) -> Description {
    let translation = (old.called != old.address).then(|| {
        format!(
            ". A BPF program chose that backend for {} when the socket was connected",
            old.called
        )
    });
    Description {
        headline: format!(
            "{pod} {} a socket connected to {}",
            case.tense("keeps", "kept"),
            old.whom()
        ),
        why: format!(
            "{}{}",
            translation.unwrap_or_default(),
            case.advice(". Reload or restart the application, so that it opens a new one")
        ),
        commands: Command::check(format!("ss -tuanp sport = :{port}"))
            .inside(case.evidence, Some(pod)),
        figures: figures([("client_port", json!(port))]),
        unknown: None,
    }
}

fn of_entries(case: &Case, old: &OldAddress, entries: &Entries) -> Description {
    let (protocol, calls) = match (entries.udp, case.main().lookup_cause()) {
        (true, Some(_)) => ("udp", "lookups"),
        (true, None) => ("udp", "datagrams"),
        (false, _) => ("tcp", "calls"),
    };
    let ports = match &entries.ports[..] {
        [] => "port".to_owned(),
        [port] => format!("port {port}"),
        all => format!("ports {}", list(all.iter().map(ToString::to_string))),
    };
    let others = (!entries.answering.is_empty()).then(|| {
        format!(
            ". Calls from other ports {} to {} and {} answered",
            case.tense("go", "went"),
            list(entries.answering.iter().map(ToString::to_string)),
            case.tense("are", "were")
        )
    });
    let command = match entries.proven {
        Some(client) => Command {
            action: Action::Change,
            ..Command::check(format!(
                "conntrack -D -p {protocol} -s {} --sport {}",
                client.ip(),
                client.port()
            ))
            .note("there is nothing to undo: the next packet creates a new entry")
        },
        None => Command::check(format!(
            "conntrack -L -p {protocol} --orig-dst {} --reply-src {}",
            old.called.ip(),
            old.address.ip()
        ))
        .note("remove these entries with -D in place of -L"),
    };
    let is_rule_possible = entries.proven.is_none() && others.is_none();
    let only_port = entries.ports.first().filter(|_| entries.ports.len() == 1);
    Description {
        headline: format!(
            "connection tracking still {} {calls} to {}",
            case.tense("sends", "sent"),
            old.whom()
        ),
        why: format!(
            ". The client {} its source {ports}, so each packet {} an old conntrack entry{}",
            case.tense("keeps", "kept"),
            case.tense("renews", "renewed"),
            others.unwrap_or_default()
        ),
        unknown: is_rule_possible.then(|| {
            "whether a rule of the node still has that address: then new entries appear with it"
                .into()
        }),
        commands: vec![command],
        figures: figures([("client_port", json!(only_port))]),
    }
}

fn rule(case: &Case, old: &OldAddress) -> Description {
    let (node, program) = (old.node(), plugin::service_proxy(old.translator));
    let stopped = old.stopped_proxy().map(|proxy| daemons::words(proxy, node));
    let headline = match (old.owner, &stopped) {
        (Owner::Answers(pod), _) => format!(
            "a stale rule on node {node} {} calls for {} to {pod}",
            case.tense("sends", "sent"),
            old.what_is_called()
        ),
        (_, Some(stopped)) => format!("stale Service rules: {stopped}"),
        _ => format!(
            "node {node}'s rules still {} calls to {}",
            case.tense("send", "sent"),
            old.whom()
        ),
    };
    let keeper = match (stopped, daemons::kube_proxy(old.translator)) {
        (Some(_), _) if !matches!(old.owner, Owner::Answers(_)) => {
            ". Nothing updates the rules of any Service there".to_owned()
        }
        (Some(stopped), _) => {
            format!(". Nothing updates the rules of any Service, because {stopped}")
        }
        _ if old.endpoints.is_none() => String::new(),
        (None, Some(_)) => format!(
            ". {program} runs there, but {} behind",
            case.tense("is", "was")
        ),
        (None, None) => format!(". The rules come from {program}"),
    };
    let Some(endpoints) = old.endpoints else {
        return Description {
            headline,
            why: keeper,
            unknown: Some(format!(
                "whether the Service's endpoints are out of date, or only the node's rules; the log of {program} shows the second"
            )),
            commands: old.comparison(),
            ..Description::default()
        };
    };
    let listed = match &endpoints.listed[..] {
        [] => "no endpoint".to_owned(),
        all => format!("only {}", list(all.iter().map(SocketAddr::to_string))),
    };
    let selector = argument(&format!("spec.nodeName={node}"));
    Description {
        headline,
        why: format!(
            ", while the EndpointSlices {} {listed}{keeper}",
            case.tense("have", "had")
        ),
        commands: vec![
            Command::kubectl(&format!("get pods -A --field-selector {selector}"))
                .note(format!("find {program}, and read its log")),
            plugin::show_service(old.translator, old.address.ip()),
        ],
        ..Description::default()
    }
}

fn unclear(case: &Case, old: &OldAddress) -> Description {
    if matches!(old.owner, Owner::Ending(_)) {
        return Description {
            headline: format!("calls for {} went to {}", old.what_is_called(), old.whom()),
            commands: old.comparison(),
            ..Description::default()
        };
    }
    let is_tracked = plugin::uses_conntrack(old.translator)
        && !case.main().mostly(|call| call.translated_at().is_some());
    let stopped = old
        .stopped_proxy()
        .map(|proxy| format!(", and {}", daemons::words(proxy, old.node())));
    Description {
        headline: format!(
            "calls to {} {} to {}",
            old.what_is_called(),
            case.tense("go", "went"),
            old.whom()
        ),
        why: stopped.unwrap_or_default(),
        unknown: Some(if is_tracked {
            format!(
                "what sends them there: if neither the endpoints nor the rules have the address, \
                 `conntrack -D --reply-src {}` removes the old entries",
                old.address.ip()
            )
        } else {
            "whether the Service's endpoints are out of date, or only the node's copy".into()
        }),
        commands: old.comparison(),
        ..Description::default()
    }
}
