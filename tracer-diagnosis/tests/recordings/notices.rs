//! No notice has a name or an address of another namespace.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tracer_diagnosis::{
    evidence::{Evidence, Failure},
    judge::explain,
    link::fault::{Scale, faults},
    notice::{self, Notice, PodNotice},
    render,
};
use tracer_model::{event::Event, snapshot::Snapshot};

use crate::cases::cases;

fn notices(snapshot: &Snapshot, failures: &[Failure]) -> Vec<PodNotice> {
    let evidence = &Evidence::of(snapshot, failures);
    explain(evidence, |diagnoses| {
        let faults = faults(evidence, diagnoses.node(), Scale::EachPod);
        let of_fault =
            |fault| notice::of_fault(evidence, fault, &render::finding(evidence, fault).pods);
        faults.iter().flat_map(of_fault).collect()
    })
}

/// Moves each pod, Service and policy into a namespace of its own, `of-NAME`.
fn separate(value: &mut Value, namespaces: &BTreeSet<&str>) {
    match value {
        Value::String(text) => {
            if let Some((_, name)) = text.split_once('/').filter(|of| namespaces.contains(of.0)) {
                *text = format!("of-{name}/{name}");
            }
        }
        Value::Array(all) => all.iter_mut().for_each(|of| separate(of, namespaces)),
        Value::Object(fields) => {
            let text = |key| fields.get(key).and_then(Value::as_str);
            if let Some(name) = text("pod").or(text("name"))
                && text("namespace").is_some_and(|of| namespaces.contains(of))
            {
                fields["namespace"] = format!("of-{name}").into();
            }
            fields.values_mut().for_each(|of| separate(of, namespaces));
        }
        _ => {}
    }
}

/// The words of the Event that its readers must not get.
fn leaks(of: &PodNotice, snapshot: &Snapshot, failures: &[Failure]) -> Vec<String> {
    let own = format!("{}/", of.pod.split_once('/').unwrap().0);
    let is_foreign = |object: &str| !object.starts_with(&own) && !object.starts_with('(');
    let (mut secret, mut allowed) = (BTreeSet::new(), BTreeSet::new());
    for failure in failures {
        let peer = failure.peer.as_deref().cloned().unwrap_or_default();
        let words = if is_foreign(&failure.pod) {
            &mut secret
        } else {
            &mut allowed
        };
        let [name, last_owner] =
            [&failure.name, &failure.last_owner].map(|of| of.as_deref().map(str::to_owned));
        words.extend(name.into_iter().chain(peer.service));
        if peer
            .pod
            .iter()
            .chain(&last_owner)
            .any(|pod| is_foreign(pod))
        {
            let address = failure.server().map(|at| at.ip());
            secret.extend(
                address
                    .filter(|at| !at.is_loopback())
                    .map(|at| at.to_string()),
            );
        }
        let pod = failure.pod.to_string();
        let objects = [&pod].into_iter().chain(&peer.pod).chain(&last_owner);
        let objects = objects
            .chain(&failure.rare.policies)
            .chain(&peer.would_deny);
        secret.extend(objects.filter(|of| is_foreign(of)).cloned());
    }
    for name in &Evidence::of(snapshot, &failures[..0]).facts().names.missing {
        let words = if is_foreign(&name.pod) {
            &mut secret
        } else {
            &mut allowed
        };
        words.insert(name.qname.clone());
    }
    // A DNS server forwards the names of its clients.
    if failures.iter().any(|call| {
        call.name.is_some() && call.last_owner.as_deref() == Some(&of.pod) && is_foreign(&call.pod)
    }) {
        allowed.retain(|word| word.contains('/'));
    }
    // The message is made from this alone.
    let text = json!(of.notice).to_string();
    // The keys are tracer's own words, although a pod may look one of them up.
    let values = text.split_inclusive("\":").map(|part| {
        let before_key = part.strip_suffix("\":").and_then(|of| of.rsplit_once('"'));
        before_key.map_or(part, |(value, _)| value)
    });
    let words = values
        .flat_map(|of| of.split([' ', '"', ',', ';', '[', ']']))
        .map(|of| of.trim_end_matches(['.', ':']));
    let words = words.flat_map(|word| [word, word.rsplit_once(':').unwrap_or_default().0]);
    let is_leak = |word: &&str| {
        let is_secret = secret.contains(*word) || word.starts_with("of-") && is_foreign(word);
        !word.is_empty() && is_secret && !allowed.contains(*word)
    };
    words
        .filter(is_leak)
        .map(|word| format!("{} learns {word}: {text}", of.pod))
        .collect()
}

#[test]
fn notices_have_nothing_of_other_namespaces() {
    let (mut found, mut causes) = (Vec::new(), BTreeSet::new());
    for (name, answers) in cases(|_| true) {
        for node in answers.observations.iter().map(|of| &of.observation) {
            let pods = node.snapshot.pods.iter().map(|of| &*of.namespace);
            let namespaces = pods
                .filter(|of| !of.starts_with('('))
                .chain(["(netns)"])
                .collect();
            let (mut snapshot, mut events) = (json!(node.snapshot), json!(node.events));
            separate(&mut snapshot, &namespaces);
            separate(&mut events, &namespaces);
            let events: Vec<Event> = serde_json::from_value(events).unwrap();
            let separated: Vec<Failure> = events.iter().map(Failure::with_sentence).collect();
            for (snapshot, failures) in [
                (
                    &node.snapshot,
                    node.events.iter().map(Failure::of).collect(),
                ),
                (&serde_json::from_value(snapshot).unwrap(), separated),
            ] {
                for of in notices(snapshot, &failures) {
                    let read: Notice = serde_json::from_value(json!(of.notice)).unwrap();
                    assert_eq!(read, of.notice, "{name}");
                    found.extend(
                        leaks(&of, snapshot, &failures)
                            .iter()
                            .map(|of| format!("{name}: {of}")),
                    );
                    causes.insert(of.notice.cause.to_string());
                }
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    assert!(causes.len() > 80, "{causes:?}");
}
