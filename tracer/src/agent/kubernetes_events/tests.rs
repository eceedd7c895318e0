//! Against a stand-in for the API server. `cargo xtask cluster` asks a real one.

use serde_json::{Value, json};
use standin_apiserver::StandinApiserver;
use tracer_diagnosis::{
    link::fault::Weight,
    notice::{ANNOTATION, Detail, Name, Notice},
};
use tracer_model::rule::Rule;

use super::*;

/// A server with pod shop/cart on node n1, and a client of it. A request that the agent has no right to make fails the test.
fn start() -> (StandinApiserver, Client) {
    let server = StandinApiserver::start();
    put_pod(&server, "shop/cart", "uid-1", "n1");
    server.gateway(|seen| {
        let (method, path) = seen.line.split_once(" /api/v1/namespaces/").unwrap();
        let request = (method, path.split(['/', '?']).nth(1).unwrap());
        assert!(
            matches!(request, ("GET", "pods") | ("POST" | "PATCH", "events")),
            "{seen:?}"
        );
        None
    });
    let url = format!("http://{}", server.address);
    let client = Client::try_from(kube::Config::new(url.parse().unwrap()));
    (server, client.unwrap())
}

fn put_pod(server: &StandinApiserver, pod: &str, uid: &str, node: &str) {
    let (namespace, name) = pod.split_once('/').unwrap();
    let pod =
        json!({"metadata": {"namespace": namespace, "name": name}, "spec": {"nodeName": node}});
    server.apply("pods", uid, pod);
}

fn events(server: &StandinApiserver) -> Vec<Value> {
    server.state().store.all("events").clone()
}

/// An agent that has just started.
fn agent() -> KubernetesEvents {
    KubernetesEvents {
        access: Access::Home,
        node: "n1".to_owned(),
        limits: Limits::new(Instant::now()),
        open: OpenEvents::default(),
        turn: Turn::default(),
        has_failed: false,
        refused: HashSet::new(),
    }
}

/// The last failure of each pod was at second 1000.
fn finding(pods: &[&str], looked_up: &str) -> Vec<PodNotice> {
    let of_pod = |pod: &&str| PodNotice {
        pod: (*pod).to_owned(),
        rule: Rule::DnsSlow,
        notice: Notice {
            cause: Name::new("dns-cache-down").unwrap(),
            last: Some(1000),
            details: Vec::from_iter(Name::new(looked_up).map(Detail::LookedUp)),
            ..Notice::default()
        },
    };
    pods.iter().map(of_pod).collect()
}

fn at(second: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(second)
}

#[test]
fn the_worst_goes_first_and_namespaces_take_turns() {
    let mut findings = finding(&["shop/a", "shop/a", "shop/b", "bank/a", "shop/worst"], "");
    findings[4].notice.weight = Some(Weight::Node);
    let queue = OpenEvents::default().queue(findings);
    let pods: Vec<&str> = queue.iter().map(|of| &*of.pod).collect();
    assert_eq!(pods, ["shop/worst", "shop/a", "bank/a", "shop/b"]);
}

#[test]
fn an_event_does_not_end_while_its_pod_may_still_fail() {
    let first = finding(&["shop/cart"], "").remove(0);
    let (mut over, mut other) = (first.clone(), first.clone());
    over.notice.is_over = true;
    other.notice.cause = Name::new("no-route").unwrap();
    let mut open = OpenEvents::default();
    open.insert("first".into(), first.clone(), at(1000));
    let mut ends = |current: &[&PodNotice], is_affected, now| {
        !open.ended(current, |_| is_affected, at(now)).is_empty()
    };
    assert!(ends(&[&over], true, 1030) && ends(&[], false, 1030));
    assert!(!ends(&[&over], true, 1010), "a short pause");
    assert!(!ends(&[&first], true, 1050), "rare failures");
    assert!(!ends(&[], true, 1050), "other pods have more failures");
    assert!(
        !ends(&[&other], true, 1050),
        "the new cause has no event yet"
    );
    open.insert("other".into(), other.clone(), at(1050));
    let ended = open.ended(&[&other], |_| true, at(1060));
    assert!(matches!(&ended[..], [only] if only.name == "first"));
}

#[tokio::test]
async fn an_event_ends_once_and_returns_with_its_fault() {
    let (server, client) = start();
    let (findings, mut agent) = (finding(&["shop/cart"], ""), agent());
    let state = || {
        let event = events(&server).remove(0);
        let notice = event["metadata"]["annotations"][ANNOTATION]
            .as_str()
            .unwrap();
        let notice: Notice = serde_json::from_str(notice).unwrap();
        json!([
            event["type"],
            event["reason"],
            event["count"],
            notice.is_over
        ])
    };
    agent.send(&client, &findings).await.unwrap();
    for (refused, is_left) in [(&["/"][..], true), (&[], false)] {
        server.refuse(502, refused);
        let ended = agent.open.ended(&[], |_| false, at(2000));
        assert_eq!(agent.end(&client, ended).await.is_err(), is_left);
    }
    assert!(agent.open.ended(&[], |_| false, at(2000)).is_empty());
    assert_eq!(state(), json!(["Normal", "DnsSlow", 1, true]));
    agent.send(&client, &findings).await.unwrap();
    assert_eq!(state(), json!(["Warning", "DnsSlow", 2, false]));
    let ended = [1100, 1300].map(|now| agent.open.ended(&[], |_| false, at(now)).len());
    assert_eq!(ended, [0, 1], "the second end takes longer");
}

#[tokio::test]
async fn a_pod_gets_an_event() {
    let (server, client) = start();
    let findings = finding(&["shop/cart", "shop/gone"], "");
    let mut agent = agent();
    assert!(agent.is_due(&findings));
    agent.send(&client, &findings).await.unwrap();
    assert!(!agent.is_due(&findings), "not again for a while");
    let events = events(&server);
    let [event] = &events[..] else {
        panic!("{events:?}");
    };
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "namespace": "shop", "name": "cart", "uid": "uid-1",
    });
    assert_eq!(event["involvedObject"], pod);
    assert_eq!(
        (&event["type"], &event["reason"]),
        (&json!("Warning"), &json!("DnsSlow"))
    );
    assert_eq!(
        event["message"],
        "The node's DNS cache is not running. Cause: dns-cache-down. The next step may need a cluster administrator. Next: kubectl tracer why shop/cart"
    );
}

#[tokio::test]
async fn a_later_event_is_counted_with_the_first() {
    let (server, client) = start();
    let send = async |looked_up| {
        // The next agent has no memory of the last one's events.
        let findings = finding(&["shop/cart"], looked_up);
        agent().send(&client, &findings).await.unwrap();
        events(&server)
    };
    assert_eq!(send("a").await[0]["count"], 1);
    let soon = send("b").await;
    assert!(
        soon[0]["message"].as_str().unwrap().contains("\"a\""),
        "{soon:?}"
    );
    server.state().store.all("events")[0]["lastTimestamp"] = json!("2026-01-01T00:00:00Z");
    let later = send("c").await;
    assert_eq!((later.len(), &later[0]["count"]), (1, &json!(2)));
    assert!(
        later[0]["message"].as_str().unwrap().contains("\"c\""),
        "{later:?}"
    );
    assert_ne!(later[0]["lastTimestamp"], "2026-01-01T00:00:00Z");
}

#[tokio::test]
async fn pod_that_moved_to_another_node_gets_no_event() {
    let (server, client) = start();
    put_pod(&server, "shop/cart", "uid-1", "n2");
    let findings = finding(&["shop/cart"], "");
    agent().send(&client, &findings).await.unwrap();
    assert!(events(&server).is_empty());
}

#[tokio::test]
async fn a_server_that_fails_is_asked_once_a_round() {
    let (server, client) = start();
    server.refuse(502, &["/"]);
    let findings = finding(&["shop/cart", "shop/db", "shop/web"], "");
    let mut agent = agent();
    agent.send(&client, &findings).await.unwrap_err();
    assert_eq!(server.state().requests.len(), 1);
    // Nothing is lost: it is due again.
    server.refuse(502, &[]);
    agent.send(&client, &findings).await.unwrap();
    assert_eq!(events(&server).len(), 1);
}

#[tokio::test]
async fn a_namespace_that_refuses_events_stops_no_other() {
    let (server, client) = start();
    put_pod(&server, "full/cart", "uid-2", "n1");
    put_pod(&server, "full/db", "uid-3", "n1");
    server.refuse(403, &["POST /api/v1/namespaces/full/events"]);
    let findings = finding(&["full/cart", "full/db", "shop/cart"], "");
    let mut agent = agent();
    let mut send = async || {
        agent.send(&client, &findings).await.unwrap();
        let requests = server.state().requests.len();
        (requests, events(&server).len())
    };
    // For each event, the pod is read first.
    assert_eq!(send().await, (4, 1), "full/cart and shop/cart");
    assert_eq!(send().await, (6, 1), "full/db");
    assert_eq!(send().await, (6, 1), "nobody for ten minutes");
}
