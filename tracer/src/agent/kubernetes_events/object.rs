//! The event as an object of the API, core/v1, as the kubelet creates them: unlike those of events.k8s.io, their message
//! can be renewed.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use k8s_openapi::{
    api::core::v1::{Event, EventSource, ObjectReference},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
};
use serde_json::json;
use tracer_diagnosis::notice::{ANNOTATION, OVER, PodNotice};
use tracer_model::rule::Rule;

/// Kubernetes' own components keep to this limit, in bytes.
const MAX_MESSAGE: usize = 1024;
/// The limit of Kubernetes is 253, and the hash follows.
const MAX_POD_NAME: usize = 230;
/// Names tracer in the column `From` of `kubectl describe`.
const COMPONENT: &str = "tracer";

/// The event for a finding on a pod of this node. The name is always the same for a pod and a cause, so that the server
/// has one event of them, also after a restart of the agent.
pub fn event(finding: &PodNotice, node: &str, pod: ObjectReference, now: Time) -> Event {
    let mut hasher = DefaultHasher::new();
    (&pod.uid, key(finding)).hash(&mut hasher);
    let name = pod.name.as_deref().unwrap_or_default();
    let name: String = name.chars().take(MAX_POD_NAME).collect();
    let name = name.trim_end_matches(['.', '-']);
    Event {
        metadata: ObjectMeta {
            name: Some(format!("{name}.{:016x}", hasher.finish())),
            namespace: pod.namespace.clone(),
            annotations: Some(annotations(finding)),
            ..ObjectMeta::default()
        },
        type_: Some("Warning".to_owned()),
        reason: Some(reason(finding.rule)),
        message: Some(message(finding)),
        count: Some(1),
        first_timestamp: Some(now.clone()),
        last_timestamp: Some(now),
        source: Some(EventSource {
            component: Some(COMPONENT.to_owned()),
            host: Some(node.to_owned()),
        }),
        reporting_component: Some(COMPONENT.to_owned()),
        reporting_instance: Some(node.to_owned()),
        involved_object: pod,
        ..Event::default()
    }
}

/// A pod has one event for all findings with the same key.
pub fn key(finding: &PodNotice) -> String {
    format!("{} {}", reason(finding.rule), finding.notice.cause)
}

/// The rule in one word: `TableFull` for `table-full`.
fn reason(rule: Rule) -> String {
    if matches!(rule, Rule::DnsKilledHere | Rule::DnsKilledElsewhere) {
        return "LookupsFail".to_owned();
    }
    let name = rule.to_string();
    let words = name.split(|c: char| !c.is_ascii_alphanumeric());
    words
        .map(|word| match word.split_at_checked(1) {
            Some((first, rest)) => first.to_ascii_uppercase() + rest,
            None => String::new(),
        })
        .collect()
}

/// The notice, for the plugin.
pub fn annotations(finding: &PodNotice) -> BTreeMap<String, String> {
    [(ANNOTATION.to_owned(), json!(finding.notice).to_string())].into()
}

/// The sentence, cut if it is too long, the cause's id, and the question for the plugin. The sentence is ASCII.
pub fn message(PodNotice { pod, notice, .. }: &PodNotice) -> String {
    let next = format!(
        ". Cause: {}. The next step may need a cluster administrator. Next: kubectl tracer why {pod}",
        notice.cause
    );
    let over = if notice.is_over { OVER } else { "" };
    let mut sentence = format!("{over}{}", notice.sentence());
    let space = MAX_MESSAGE - next.len();
    if sentence.len() > space {
        sentence.truncate(space - "..".len());
        sentence.push_str("..");
    }
    sentence + &next
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;
    use tracer_diagnosis::notice::{Detail, Name, Notice};

    use super::*;

    fn of_pod(name: &str, uid: &str, cause: &str, looked_up: &str) -> Event {
        let pod = ObjectReference {
            namespace: Some("shop".to_owned()),
            name: Some(name.to_owned()),
            uid: Some(uid.to_owned()),
            ..ObjectReference::default()
        };
        let detail = Name::new(looked_up).map(Detail::LookedUp);
        let finding = PodNotice {
            pod: format!("shop/{name}"),
            rule: Rule::DnsSlow,
            notice: Notice {
                cause: Name::new(cause).unwrap(),
                details: detail.into_iter().cycle().take(4).collect(),
                ..Notice::default()
            },
        };
        event(&finding, "n1", pod, Time(Timestamp::now()))
    }

    #[test]
    fn event_name_is_stable_per_pod_and_cause() {
        let name = |pod: &str, uid: &str, cause: &str| {
            let event = of_pod(pod, uid, cause, "");
            event.metadata.name.unwrap()
        };
        let first = name("cart", "1", "dns");
        assert!(first.starts_with("cart."), "{first}");
        assert_eq!(name("cart", "1", "dns"), first);
        assert_ne!(name("cart", "2", "dns"), first, "another pod of that name");
        assert_ne!(name("cart", "1", "drops"), first);
        let long = format!("{}-{}", "a".repeat(229), "b".repeat(20));
        let long = name(&long, "1", "dns");
        assert!(long.len() <= 253 && long.contains("aa."), "{long}");
    }

    #[test]
    fn no_text_breaks_an_event() {
        let hostile = "\u{1b}[2J\nä\0";
        let longest = "a".repeat(253);
        assert_eq!(Name::new(hostile), None);
        let message = of_pod(&longest, "1", "dns", &longest).message.unwrap();
        assert_eq!(message.len(), MAX_MESSAGE);
        assert!(message.bytes().all(|byte| (b' '..=b'~').contains(&byte)));
        assert!(message.ends_with(&longest), "{message}");
    }

    #[test]
    fn a_reason_is_one_word() {
        assert_eq!(reason(Rule::TableFull), "TableFull");
        assert_eq!(reason(Rule::DnsKilledHere), "LookupsFail");
    }
}
