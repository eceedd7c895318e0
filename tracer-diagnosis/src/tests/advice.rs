//! Commands that depend on the data path.

use tracer_model::{
    facts::{PathFilter, PodLink},
    setting::{self, Setting},
};

use super::*;
use crate::command::Action;

#[track_caller]
fn advises(scene: &Scene, words: &str) {
    let commands = json!(scene.node().findings[0])["commands"].to_string();
    assert!(commands.contains(words), "{words:?} in: {commands}");
}

#[test]
fn the_path_filter_is_turned_off_only_where_the_loose_one_drops_too() {
    for (device, own, advised) in [("eth1", 1, 2), ("eth1", 2, 0), ("lxc12ab", 1, 0)] {
        let drop = json!({"reason": "ip_rpfilter", "device": device});
        let filter = PathFilter {
            device: device.into(),
            own,
            all: 0,
        };
        let scene = Scene::new().with(|of| of.node_facts.path_filters = vec![filter]);
        advises(
            &scene.blocked("cart", "10.0.0.9:80", 40..60, &drop),
            &format!("{device}.rp_filter={advised}"),
        );
    }
}

#[test]
fn a_deleted_backend_is_looked_up_where_the_node_keeps_its_services() {
    let gone =
        json!({"backend": "10.0.0.9:80", "last_owner": "shop/api", "owner_gone_since": time(5)});
    for (path, command) in [
        (json!({}), "nft list ruleset"),
        (json!({"iptables_legacy": true}), "iptables-legacy-save"),
        (json!({"ipvs": true}), "ipvsadm -Ln"),
        (json!({"plugin": "cilium"}), "cilium-dbg service list"),
        (json!({"plugin": "calico_ebpf"}), "calico-node -bpf nat"),
        (json!({"plugin": "ovn"}), "dump-groups br-int"),
    ] {
        let scene =
            Scene::new().with(|of| of.node_facts.data_path = serde_json::from_value(path).unwrap());
        let call = ("cart", "10.96.0.20:80", "timeout");
        advises(
            &scene.connects(call, 40..60, [&gone, &json!(null)]),
            command,
        );
    }
}

/// The facts that explain the failures stay for a while after a repair.
#[test]
fn a_setting_that_is_set_already_is_not_advised() {
    let changes = |snapshot: &_, events: &[_], cause: &str| {
        let findings = crate::judge(snapshot, events, None).findings.into_iter();
        let mut commands = findings
            .filter(|of| of.cause == cause)
            .flat_map(|of| of.commands);
        commands.any(|of| of.action == Action::Change)
    };
    let mut all: Vec<_> = recordings::names()
        .iter()
        .map(|name| recordings::load(name))
        .collect();
    let (mut bridged, events) = recordings::load("hairpin");
    let links = events.iter().map(|of| PodLink {
        pod: of.pod.clone(),
        device: "veth1".into(),
        hairpin_off: true,
        time: bridged.time.clone(),
        ..PodLink::default()
    });
    bridged.node_facts.pod_links = links.collect();
    all.push((bridged, events));
    for cause in [
        "forwarding-off",
        "device-down",
        "hairpin",
        "untranslated-answers",
    ] {
        let found = all
            .iter()
            .find(|(snapshot, events)| changes(snapshot, events, cause));
        let (mut snapshot, events) = found.expect(cause).clone();
        let facts = &mut snapshot.node_facts;
        let on = |name, device| Setting::new(name, device, 1);
        let global = [
            setting::IP_FORWARD,
            setting::IPV6_FORWARDING,
            setting::BRIDGE_IPV4,
            setting::BRIDGE_IPV6,
        ];
        facts.settings = global.map(|name| on(name, None)).into();
        let links = facts
            .pod_links
            .iter()
            .map(|of| of.disabled_bridge.as_ref().unwrap_or(&of.device));
        for device in links.chain(facts.forwarding_off.iter().map(|of| &of.device)) {
            let names = [setting::UP, setting::HAIRPIN, setting::DEVICE_FORWARDING];
            facts
                .settings
                .extend(names.map(|name| on(name, Some(device))));
        }
        assert!(!changes(&snapshot, &events, cause), "{cause}");
    }
}
