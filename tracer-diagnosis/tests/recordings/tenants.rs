//! A recording about a subject has no other tenants, and gives the verdict of the whole one.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tracer_diagnosis::{Answers, evidence::Failure, words};
use tracer_model::{
    observation::is_of_subject,
    owner::workload_by_name,
    question::{Scope, Subject},
};

use crate::cases::{about, case, check_all, check_verdicts, difference, findings, verdict};

/// All that a file would have of the nodes.
fn evidence(answers: &Answers) -> String {
    let all = answers.observations.iter().map(|of| &of.observation);
    serde_json::to_string(&Vec::from_iter(all.map(|of| (&of.snapshot, &of.events)))).unwrap()
}

/// The flows, datagrams, queries, traced packets and next hops that have the subject at one end, as JSON.
fn calls(whole: &Answers) -> Vec<String> {
    let mut all = Vec::new();
    for snapshot in whole.observations.iter().map(|of| &of.observation.snapshot) {
        let facts = &snapshot.node_facts;
        all.extend(snapshot.flows.iter().map(|of| json!(of).to_string()));
        all.extend(snapshot.datagrams.iter().map(|of| json!(of).to_string()));
        let samples = facts.names.queries.iter();
        all.extend(samples.map(|of| json!(of).to_string()));
        let ways = facts.traces.iter().flat_map(|of| &of.ways);
        all.extend(ways.map(|of| json!(of).to_string()));
        let hops = facts.traces.iter().flat_map(|of| &of.neighbours.next_hops);
        all.extend(hops.map(|of| json!(of).to_string()));
    }
    let is_own = |pod: &str| whole.scope.has_pod(pod);
    let hosts = whole.directory.hosts.iter();
    let hosts = hosts.filter(|of| of.pod.as_deref().is_some_and(is_own));
    let addresses = Vec::from_iter(hosts.flat_map(|of| &of.addresses).map(ToString::to_string));
    all.retain(|of| {
        (of.split('"')).any(|text| is_own(text) || addresses.iter().any(|of| of == text))
    });
    all
}

/// A pod of the whole recording that is left, although it is neither the subject, a replica of it, nor named with its calls.
fn unrelated_pod(whole: &Answers, verdict: &Value, narrowed: &Answers) -> Option<String> {
    let (scope, left) = (&whole.scope, evidence(narrowed));
    let nodes = || whole.observations.iter().map(|of| &of.observation);
    let workload = scope.only_pod().and_then(workload_by_name);
    let mut pods: BTreeSet<String> = nodes()
        .flat_map(|of| &of.snapshot.pods)
        .map(words::name)
        .collect();
    pods.retain(|pod| {
        let (namespace, name) = pod.split_once('/').unwrap();
        let forms = [
            format!("\"{pod}\""),
            format!(r#""{namespace}","pod":"{name}""#),
            format!(r#""{namespace}","name":"{name}""#),
        ];
        (!pod.starts_with('(') || namespace == "(netns)")
            && !scope.has_pod(pod)
            // A pseudonym in a recording that was about one subject already.
            && !name.starts_with("zz-anon-")
            && (workload.is_none() || workload_by_name(pod) != workload)
            && forms.iter().any(|of| left.contains(of))
    });
    pods.first()?;
    let events = nodes().flat_map(|of| &of.events);
    let events = Vec::from_iter(events.filter(|of| is_of_subject(of, scope)));
    let mut related = serde_json::to_string(&(verdict, &whole.directory, events)).unwrap();
    related.extend(calls(whole));
    let pod = pods
        .iter()
        .find(|pod| !related.contains(pod.split_once('/').unwrap().1))?;
    Some(format!("{pod} is left"))
}

/// One of the subject's first pods that is `fine` only because others were removed.
fn falsely_fine(whole: &Answers, narrowed: &Answers) -> Option<String> {
    let pods = narrowed
        .observations
        .iter()
        .flat_map(|of| &of.observation.snapshot.pods);
    let pods = pods
        .map(words::name)
        .filter(|pod| !whole.scope.is_one_pod() && whole.scope.has_pod(pod));
    let is_fine =
        |answers, pod: &str| verdict(&about(answers, Subject::Pod(pod.into())))["health"] == "fine";
    let pod = pods
        .take(3)
        .find(|pod| is_fine(narrowed, pod) && !is_fine(whole, pod))?;
    Some(format!("{pod} is fine only without the others"))
}

/// What the recording about this subject has lost, or should not have.
fn flaws(whole: &Answers, expected: &Value) -> Vec<String> {
    let subject = whole.scope.only_pod().unwrap_or(&whole.subject);
    let narrowed = match whole.narrowed() {
        Ok(narrowed) => narrowed,
        Err(error) => return vec![format!("{subject}: {error}")],
    };
    let flaw = difference(expected, &verdict(&narrowed));
    let flaws = flaw
        .into_iter()
        .chain(unrelated_pod(whole, expected, &narrowed))
        .chain(falsely_fine(whole, &narrowed));
    flaws.map(|flaw| format!("{subject}: {flaw}")).collect()
}

#[test]
fn the_verdict_stays_the_same_without_other_tenants() {
    check_all(|answers| {
        if answers.scope.has_all_tenants() {
            return Vec::new();
        }
        flaws(answers, &verdict(answers))
    });
}

#[test]
#[ignore = "slow: it judges each pod with a finding, in each recording of a node or the cluster"]
fn the_verdict_about_each_pod_stays_the_same_without_other_tenants() {
    check_all(|answers| {
        if !answers.scope.has_all_tenants() {
            return Vec::new();
        }
        let own = verdict(answers);
        let failing = findings(&own).iter().filter_map(|of| of["pods"].as_array());
        let pods: BTreeSet<&str> = failing.flatten().filter_map(Value::as_str).collect();
        let ask = |pod: &str| {
            let answers = about(answers, Subject::Pod(pod.to_owned()));
            flaws(&answers, &verdict(&answers))
        };
        pods.into_iter().flat_map(ask).collect()
    });
}

#[test]
fn no_name_address_or_lookup_of_another_tenant_is_left() {
    let whole = case("udp-socket-aborted");
    let is_other = |pod: &str| pod.starts_with('s') && !pod.starts_with("s708/");
    let (mut namespaces, mut texts) = (BTreeSet::new(), BTreeSet::new());
    for snapshot in whole.observations.iter().map(|of| &of.observation.snapshot) {
        for lookups in snapshot.looked_up.iter().filter(|of| is_other(&of.pod)) {
            namespaces.insert(lookups.pod.split_once('/').unwrap().0);
            texts.extend(lookups.answers.iter().map(|of| format!("\"{}\"", of.qname)));
        }
        let former = snapshot.addresses.former.iter();
        let former = former
            .filter(|of| is_other(&of.last_owner))
            .map(|of| of.address);
        let flows = snapshot.flows.iter();
        let peers = flows.filter(|of| of.last_owner.as_deref().is_some_and(is_other));
        for address in former.chain(peers.map(|of| of.address)) {
            texts.extend([format!("\"{address}\""), format!("\"{address}:")]);
        }
    }
    assert!(namespaces.len() > 10 && texts.len() > 20, "{texts:?}");
    let left = evidence(&whole.narrowed().unwrap());
    assert!(left.contains("s708/client-"));
    let all = texts.iter().map(String::as_str).chain(namespaces);
    let found = Vec::from_iter(all.filter(|text| left.contains(text)));
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn a_question_about_what_was_removed_is_refused() {
    let narrowed = about(case("ten-faults"), Subject::Namespace("shop".into()));
    let narrowed = narrowed.narrowed().unwrap();
    let ask = |word: &str| {
        let scope = Scope::from_iter([word.parse::<Subject>().unwrap()]);
        let answers = Answers {
            scope,
            ..narrowed.clone()
        };
        (verdict(&answers), answers.calls(None).is_ok())
    };
    for word in [
        "namespace=shop",
        "pod=shop/to-inward",
        "service=shop/prices",
    ] {
        let (verdict, has_calls) = ask(word);
        assert!(has_calls && verdict["error"].is_null(), "{word}: {verdict}");
    }
    for word in [
        "all",
        "node=node1",
        "namespace=kube-system",
        "pod=other/cart",
        "service=kube-system/kube-dns",
        "workload=deployment/kube-system/coredns",
    ] {
        let (verdict, has_calls) = ask(word);
        let is_refused = verdict["error"]
            .to_string()
            .contains("only the evidence about");
        assert!(is_refused && !has_calls, "{word}: {verdict}");
    }
}

/// The agent logs these two. Only `--log-level debug` has the findings that need no action.
#[test]
fn no_headline_or_next_command_has_a_looked_up_name() {
    check_verdicts(|answers, verdict| {
        let mut names = BTreeSet::new();
        for node in answers.observations.iter().map(|of| &of.observation) {
            let missing = node.snapshot.node_facts.names.missing.iter();
            names.extend(missing.map(|of| of.qname.clone()));
            let events = node.events.iter().map(Failure::of);
            names.extend(events.filter_map(|of| of.name.as_deref().map(str::to_owned)));
        }
        // A single label may be any word.
        names.retain(|name| name.trim_matches('.').contains('.'));
        let texts = findings(verdict)
            .iter()
            .filter(|of| of["weight"] != "past")
            .map(|of| json!([of["headline"], of["next"]]).to_string());
        texts
            .filter(|text| names.iter().any(|name| text.contains(name)))
            .collect()
    });
}
