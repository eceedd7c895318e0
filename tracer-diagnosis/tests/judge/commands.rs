//! Commands are complete, run in the right place, and can be undone.

use std::process;

use tracer_diagnosis::{
    Answer, Answers,
    causes::command::{Action, Command, TOOLS_IMAGE},
};
use tracer_model::{
    directory::PodState,
    facts::{PathFilter, PortRange},
    observation::Observation,
    platform::Platform,
    question::{Scope, Subject},
    recording::Recording,
    setting::{self, Setting},
};

use super::{
    output::{in_cluster, with_process},
    *,
};

const ON_NODE: &str = "kubectl tracer run-privileged --node lab -- ";

fn first(scene: &Scene) -> Command {
    scene.node().findings.remove(0).commands.remove(0)
}

fn full_buffer() -> Scene {
    Scene::new().count("cart", ("receive", "socket_buffer_full"), 88, 58)
}

/// The strict filter drops packets on this device of the node.
fn strict_filter(device: &str) -> Scene {
    let drop = json!({"reason": "ip_rpfilter", "device": device});
    let filter = PathFilter {
        device: device.into(),
        own: 1,
        ..PathFilter::default()
    };
    Scene::new()
        .with(|of| of.node_facts.path_filters = vec![filter])
        .blocked("cart", "10.0.0.9:80", 54..60, &drop)
}

#[test]
fn a_pod_is_entered_only_through_a_process_that_was_seen_in_it() {
    assert_eq!(
        first(&full_buffer().with(with_process)).line.to_string(),
        "nsenter -t 4711 -n ss -tuamn"
    );
    // As with ztunnel, which has left the pod again.
    let failure = json!({"pid": 7, "pod": {"namespace": "shop", "name": "cart"}});
    let scene = full_buffer().event("dns_failure", "", 50, &[&failure]);
    assert!(first(&scene).line.to_string().starts_with("tracer events"));
}

#[test]
fn named_namespaces_and_the_host_need_no_process() {
    for (namespace, name, command) in [
        ("(netns)", "hub", "ip netns exec hub ss -tuamn"),
        ("(netns)", "a;b", "ip netns exec 'a;b' ss -tuamn"),
        ("(host)", "statsd.service", "ss -tuamn"),
    ] {
        let mut snapshot = full_buffer().build();
        (snapshot.pods[0].namespace, snapshot.pods[0].pod) = (namespace.into(), name.into());
        assert_eq!(tracer_diagnosis::judge(&snapshot, &[], None).next, command);
    }
}

#[test]
fn in_a_cluster_kubectl_and_the_plugin_are_enough() {
    let scene = full_buffer().with(in_cluster);
    assert_eq!(
        first(&scene).line.to_string(),
        format!(
            "kubectl debug -n shop cart -it --profile=baseline --image=${{TRACER_TOOLS_IMAGE:-{TOOLS_IMAGE}}} -- ss -tuamn"
        )
    );
    assert!(TOOLS_IMAGE.contains("@sha256:"));
    assert_eq!(
        first(&scene.with(with_process)).line.to_string(),
        format!("{ON_NODE}nsenter -t 4711 -n ss -tuamn")
    );
    let scene = Scene::new().with(in_cluster);
    assert_eq!(
        first(&scene.calls(("cart", "203.0.113.9:80", "timeout"), 54..60))
            .line
            .to_string(),
        "kubectl tracer events --since 5m --for 1s --kind connect_failure --pod shop/cart --node lab"
    );
}

#[test]
fn a_node_without_a_shell_gets_the_same_command_and_the_place_to_keep_it() {
    let scene = strict_filter("eth1").with(in_cluster);
    let command = first(&scene.with(|of| of.platform = Platform::Talos));
    let set = format!("{ON_NODE}sysctl -w net.ipv4.conf.eth1.rp_filter");
    assert_eq!(command.line.to_string(), format!("{set}=2"));
    assert_eq!(command.undo, Some(format!("{set}=1").into()));
    assert!(command.note.unwrap().contains("machine.sysctls"));
}

#[test]
fn the_undo_restores_the_latest_reading() {
    let now = Setting::new(setting::DEVICE_RP_FILTER, Some("eth1"), 0);
    let scene = strict_filter("eth1").with(|of| of.node_facts.settings = vec![now]);
    assert!(
        first(&scene)
            .undo
            .unwrap()
            .to_string()
            .ends_with("rp_filter=0")
    );
}

#[test]
fn a_setting_that_was_not_read_is_only_shown() {
    let drop = json!({"reason": "ip_rpfilter", "device": "eth1", "dropped_in": "shop/cart"});
    let scene = Scene::new().blocked("cart", "10.0.0.9:80", 54..60, &drop);
    // The node has a device of the same name.
    let of_node = strict_filter("eth1").build().node_facts;
    let command = first(&scene.with(|of| of.node_facts = of_node).with(with_process));
    assert_eq!(
        (command.action, &*command.line.to_string()),
        (
            Action::Check,
            "nsenter -t 4711 -n sysctl net.ipv4.conf.eth1.rp_filter"
        )
    );
}

#[test]
fn a_change_in_a_pod_needs_its_process_and_checks_that_it_is_still_there() {
    let range = PortRange {
        pod: "shop/cart".into(),
        first: 2000,
        last: 3000,
        ..PortRange::default()
    };
    let no_port = json!({"source": "10.0.0.2:0"});
    let scene = Scene::new()
        .with(|of| of.node_facts.port_ranges = vec![range])
        .connects(
            ("cart", "10.0.0.9:80", "other"),
            40..60,
            [&no_port, &json!(null)],
        );
    assert_eq!(first(&scene).action, Action::Check);
    let command = first(&scene.with(with_process));
    let set = "test $(stat -Lc %i /proc/4711/ns/net) = 99 && nsenter -t 4711 -n sysctl -w net.ipv4.ip_local_port_range";
    assert_eq!(command.line.to_string(), format!("{set}=\"2000 65535\""));
    assert_eq!(command.undo, Some(format!("{set}=\"2000 3000\"").into()));
}

/// A real shell reads the command. Stand-ins for its programs print their arguments.
#[test]
fn any_name_of_a_device_stays_one_argument() {
    const STAND_INS: &str = r#"sysctl() { printf '%s\n' "$@"; }
        kubectl() { while [ "$1" != -- ]; do shift; done; shift; if [ "$1" = sh ]; then eval "$3"; else "$@"; fi; }"#;
    for name in [
        "a.100", "a;echo", "$(echo)", "`echo`", "a'b", "{to}", "#", "*",
    ] {
        for scene in [strict_filter(name), strict_filter(name).with(in_cluster)] {
            let script = format!("{STAND_INS}\n{}", first(&scene).line);
            let ran = process::Command::new("sh").args(["-c", &script]).output();
            assert_eq!(
                String::from_utf8(ran.unwrap().stdout).unwrap(),
                format!("-w\nnet.ipv4.conf.{}.rp_filter=2\n", name.replace('.', "/"))
            );
        }
    }
}

#[test]
fn a_command_with_a_gap_is_left_out() {
    assert!(
        first(&strict_filter(""))
            .line
            .to_string()
            .starts_with("tracer events")
    );
}

/// A rule inside the pod drops its calls.
fn rule_in_pod(is_legacy: bool) -> Scene {
    let drop = json!({"reason": "netfilter_drop", "dropped_in": "shop/cart"});
    Scene::new()
        .with(in_cluster)
        .with(|of| of.node_facts.data_path.iptables_legacy = is_legacy)
        .blocked("cart", "10.0.0.9:80", 54..60, &drop)
}

#[test]
fn a_program_of_the_node_keeps_its_root_directory_inside_a_pod() {
    for (is_legacy, command) in [
        (true, "chroot /host iptables-legacy-save"),
        (false, "nft list ruleset"),
    ] {
        assert_eq!(
            first(&rule_in_pod(is_legacy).with(with_process))
                .line
                .to_string(),
            format!("{ON_NODE}nsenter -t 4711 -n {command}")
        );
    }
}

#[test]
fn a_debug_container_gets_the_privileges_of_its_program_and_no_program_of_the_node() {
    let [legacy, nft] = [true, false].map(|of| first(&rule_in_pod(of)).line.to_string());
    assert!(legacy.starts_with("kubectl tracer events"), "{legacy}");
    assert!(nft.contains("--profile=netadmin"), "{nft}");
}

#[test]
fn no_check_names_a_deleted_pod_unless_a_new_pod_has_its_name() {
    let scene = full_buffer()
        .with(in_cluster)
        .with(|snapshot| snapshot.deleted_pods = vec!["shop/cart".into()]);
    let line = first(&scene).line.to_string();
    assert!(!line.contains("cart"), "{line}");

    for (in_api_server, is_named) in [("shop/web", false), ("shop/cart", true)] {
        let observation = Observation::whole(Recording::of(scene.build()));
        let mut answers = Answers {
            scope: Scope::from_iter([Subject::Node("lab".into())]),
            observations: vec![Answer::of(observation)],
            ..Answers::default()
        };
        answers.directory.pods.push(PodState {
            pod: in_api_server.into(),
            created: time(59),
            ..PodState::default()
        });
        let next = answers.verdict().unwrap().findings.remove(0).next;
        assert_eq!(next.contains("cart"), is_named, "{next}");
    }
}
