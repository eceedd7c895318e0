//! NodeLocal DNSCache and its upstream server.

use serde_json::Value;

use super::*;

const NONE: &Value = &Value::Null;
const CACHE: &str = "169.254.20.10:53";
const UPSTREAM: &str = "10.96.0.11:53";
const SILENT: [&str; 1] = ["dns-upstream-silent"];

/// The cache leaves the lookups of `cart` unanswered.
fn silent_cache() -> Scene {
    Scene::new()
        .with(|of| of.node_facts.data_path.dns_cache = vec![[169, 254, 20, 10].into()])
        .lookups(("cart", CACHE, "no_answer"), 40..60, [NONE; 2])
        .count("cache", ("served", "unanswered"), 20, 59)
}

#[test]
fn a_cache_that_waits_for_its_upstream_server_is_not_blamed() {
    let over_tcp = silent_cache().calls(("cache", UPSTREAM, "timeout"), 50..60);
    let over_udp = silent_cache().lookups(("cache", UPSTREAM, "no_answer"), 50..60, [NONE; 2]);
    for scene in [over_tcp, over_udp] {
        for verdict in [scene.node(), scene.pod("cart")] {
            assert_eq!(causes(&verdict), SILENT);
            says(&verdict, &[UPSTREAM]);
        }
    }
}

#[test]
fn unrelated_failures_do_not_excuse_a_cache_that_hangs() {
    let other_name = json!({"qname": "b.test"});
    for scene in [
        silent_cache().calls(("cache", "10.96.0.1:443", "timeout"), 50..60),
        silent_cache().calls(("web", UPSTREAM, "timeout"), 50..60),
        silent_cache()
            .calls(("cache", UPSTREAM, "timeout"), 50..60)
            .succeed("cache", "connect", 500, 59),
        silent_cache().lookups(
            ("cache", UPSTREAM, "no_answer"),
            50..60,
            [&other_name, NONE],
        ),
    ] {
        assert_eq!(causes(&scene.pod("cart")), ["unknown"]);
    }
}

#[test]
fn a_cache_that_is_busy_with_refused_connects_does_not_need_more_cpu() {
    let wait = json!({"namespace": "shop", "pod": "cache", "addresses": [], "share": 0.9, "seconds": 10.0, "time": time(59)});
    let busy = silent_cache()
        .with(|of| of.node_facts.cpu_waits = vec![serde_json::from_value(wait).unwrap()]);
    assert_eq!(causes(&busy.pod("cart")), ["cpu-starved"]);
    let refused = busy.calls(("cache", UPSTREAM, "refused"), 40..60);
    assert_eq!(causes(&refused.pod("cart")), SILENT);
}

#[test]
fn a_cache_without_its_address_is_not_confused_with_a_cloud_resolver() {
    for (server, cause) in [
        (CACHE, "dns-cache-down"),
        ("169.254.25.10:53", "dns-cache-down"),
        ("169.254.169.253:53", "unknown"),
    ] {
        let scene = Scene::new().lookups(("cart", server, "no_answer"), 40..60, [NONE; 2]);
        assert_eq!(causes(&scene.node()), [cause], "{server}");
    }
}
