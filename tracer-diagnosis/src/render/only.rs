//! The group that a fault hits, in words.

use std::collections::HashSet;
use std::rc::Rc;

use crate::symptoms::{Backends, Group};
use crate::verdict::finding::Only;
use crate::words::{counted, list, span};

/// Most names that the JSON has of one group.
const NAMES: usize = 100;

/// The groups that all these contrasts have. A fault may hit the calls to several Services, which are compared apart.
pub(super) fn shared<'c, 'a: 'c>(
    contrasts: impl Iterator<Item = &'c Rc<[Group<'a>]>>,
) -> Vec<Only> {
    let mut known = HashSet::new();
    let distinct = contrasts.filter(|groups| known.insert(Rc::as_ptr(groups).addr()));
    let all = distinct.map(|groups| groups.iter().map(only).collect::<Vec<_>>());
    let shared = all.reduce(|mut shared, next| {
        shared.retain(|own| {
            next.iter()
                .any(|of| (of.by, &of.names) == (own.by, &own.names))
        });
        shared
    });
    shared.unwrap_or_default()
}

fn successes(counts: Option<Backends>) -> String {
    let Some(Backends {
        failed,
        answers,
        others,
    }) = counts
    else {
        return "some of its calls succeed".into();
    };
    format!(
        "{} and {} there; {} gave {}",
        counted(failed, "failure", "failures"),
        counted(answers, "answer", "answers"),
        counted(others.0 as u64, "other pod", "other pods"),
        counted(others.1, "answer", "answers")
    )
}

fn only(group: &Group) -> Only {
    let pods = |number: usize| counted(number as u64, "pod", "pods");
    let (by, names, text): (_, Vec<&str>, _) = match group {
        Group::Clients(failing, working) => (
            "client_pod",
            failing.iter().copied().collect(),
            format!(
                "{} of {} replicas: {}. The others make calls too, and none fails there",
                failing.len(),
                failing.len() + working,
                list(failing.iter())
            ),
        ),
        Group::SingledOut(failing) => (
            "client_pod",
            failing.iter().copied().collect(),
            format!(
                "the calls of {}: other clients reach the same server",
                list(failing.iter())
            ),
        ),
        Group::ClientNode(node, others) => (
            "client_node",
            vec![node],
            format!(
                "clients on {node}: those on {} work",
                counted(*others as u64, "other node", "other nodes")
            ),
        ),
        Group::NewClients(age, older) => (
            "new_pods",
            Vec::new(),
            format!(
                "pods of the last {}, and none of {}",
                span(*age),
                counted(*older as u64, "older pod", "older pods")
            ),
        ),
        Group::FirstSeconds(number, seconds) => (
            "first_seconds",
            Vec::new(),
            format!(
                "pods in their first {}: {} failed from their first call on, and the older ones then worked",
                span(*seconds),
                pods(*number)
            ),
        ),
        Group::BackendOwner(owner, backends, counts) => (
            "backend_owner",
            vec![owner.workload],
            format!(
                "calls to the {} of {} behind Service {}: {}",
                pods(*backends),
                owner.workload,
                owner.service,
                successes(Some(*counts))
            ),
        ),
        Group::Device(device, node) => (
            "device",
            vec![device],
            format!("packets that {node} sends through {device}"),
        ),
        Group::Backend(pod, counts) => (
            "backend",
            vec![pod],
            format!(
                "calls that the Service sends to {pod}: {}, and none failed at another pod",
                successes(*counts)
            ),
        ),
        Group::BackendNode(node, backends, counts) => (
            "backend_node",
            vec![node],
            format!(
                "calls that the Service sends to {} on {node}: {}, and none failed on another node",
                pods(*backends),
                successes(*counts)
            ),
        ),
        Group::OldConnections(_) => (
            "old_connections",
            Vec::new(),
            "connections that had worked: no new connect failed".into(),
        ),
    };
    Only {
        by,
        names: names.into_iter().take(NAMES).map(str::to_owned).collect(),
        text,
    }
}
