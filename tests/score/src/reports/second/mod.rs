//! Replays of public reports of any kind.

pub mod in_namespace;
mod on_machines;

use serde_json::{Value, json};

use crate::trial::{CLIENT, Fault, client};

pub const ALL: &[Fault] = &[
    Fault {
        name: "second/egress_policy_without_dns",
        is_local: true,
        inject: in_namespace::egress_policy_without_dns,
    },
    Fault {
        name: "second/policy_with_service_port",
        is_local: true,
        inject: in_namespace::policy_with_service_port,
    },
    Fault {
        name: "second/unknown_port_name",
        is_local: true,
        inject: in_namespace::unknown_port_name,
    },
    Fault {
        name: "second/selector_too_wide",
        is_local: true,
        inject: in_namespace::selector_too_wide,
    },
    Fault {
        name: "second/host_network_resolver",
        is_local: true,
        inject: in_namespace::host_network_resolver,
    },
    Fault {
        name: "second/sidecar_not_running",
        is_local: true,
        inject: in_namespace::sidecar_not_running,
    },
    Fault {
        name: "second/forwarding_off",
        is_local: false,
        inject: on_machines::forwarding_off,
    },
    Fault {
        name: "second/stale_service_rules",
        is_local: false,
        inject: on_machines::stale_service_rules,
    },
    Fault {
        name: "second/no_masquerade",
        is_local: false,
        inject: on_machines::no_masquerade,
    },
    Fault {
        name: "second/remembered_pod_address",
        is_local: true,
        inject: in_namespace::remembered_pod_address,
    },
];

/// The pod `client` for `NAME:PORT`. Its resolver gives up after two seconds, so that its log soon shows a failure.
fn client_by_name(to: &str) -> Value {
    let mut pod = client(CLIENT, to);
    pod["spec"]["dnsConfig"] = json!({"options": [
        {"name": "timeout", "value": "2"}, {"name": "attempts", "value": "1"},
    ]});
    pod
}
