//! A proxy that repeats lost requests, and the proxies that look like it.

use tracer_diagnosis::judge;
use tracer_model::flow::{Side, Traffic};

use super::*;

/// Judges a proxy that lost 7 requests at its server, after a change to the traffic with its own clients.
fn is_excused(change: impl FnOnce(&mut Traffic)) -> bool {
    let (mut snapshot, events) = recordings::load("proxy-retries");
    let mut flows = snapshot.flows.iter_mut().flatten();
    let served = flows.find(|flow| flow.pod == "(netns)/proxy" && flow.side == Side::Server);
    change(&mut served.unwrap().traffic);
    let proxy = snapshot.pods.iter().find(|pod| pod.pod == "proxy").unwrap();
    causes(&judge(&snapshot, &events, Some(proxy))).contains(&"retried-requests")
}

#[test]
fn a_proxy_is_excused_only_if_its_clients_see_no_failure() {
    assert!(is_excused(|_| {}));
    assert!(!is_excused(|served| {
        served.outcomes.insert("closed".to_owned(), 7);
    }));
    assert!(!is_excused(|served| {
        let errors = json!([{"kind": "http_status", "code": 502, "count": 7}]);
        served.errors = serde_json::from_value(errors).unwrap();
    }));
    // Inside TLS, its own errors show only as additional answers.
    assert!(!is_excused(|served| served.answers += 7));
}
