//! `tracer why` reads the neighbour entries of failing calls, and compares them with the real devices. Each has a lookalike.

use std::io::ErrorKind;

use tests::field::apps::{Call, SHORT, Seen, TIMEOUT};
use tests::field::causes::{ARP_BLOCKED, CLOSED_PORT, WRONG_MAC};
use tests::field::{Host, replay, shell};
use tests::netns::DEVICE;

fn pin(host: &Host, mac: &str) {
    let gateway = host.gateway;
    host.netns.ip(&format!(
        "neigh replace {gateway} lladdr {mac} dev {DEVICE} nud permanent"
    ));
}

/// The other pod's entry is permanent too, and right.
#[test]
fn a_wrong_permanent_entry_in_a_pod_is_named() {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        const MAC: &str = "02:00:00:00:00:99";
        let _server = api.serve(80);
        case.node
            .ip(&format!("link set {} address {MAC}", web.link));
        pin(cart, MAC);
        pin(web, MAC);
        web.call(1, api.at(80), Seen::Answer);
        web.call(
            6,
            api.at(81),
            Seen::NoConnection(ErrorKind::ConnectionRefused),
        );
        let words = [WRONG_MAC, "permanent", MAC, &cart.gateway.to_string()];
        case.expect_after(cart, &words, || cart.call(3, api.at(80), TIMEOUT));
        case.expect(web, &[CLOSED_PORT]);
    });
}

#[test]
fn a_rule_that_drops_arp_or_neighbour_discovery_is_named() {
    replay(["cart", "api"], |case, [cart, api]| {
        let _server = api.serve(80);
        let (family, kind) = case.pick(
            ("arp", "arp operation request"),
            ("ip6", "icmpv6 type nd-neighbor-solicit"),
        );
        shell(
            case.node,
            &format!(
                "nft add table {family} guard
             nft 'add chain {family} guard screen {{ type filter hook input priority 0; }}'
             nft add rule {family} guard screen iifname {} {kind} drop",
                cart.link
            ),
        );
        cart.netns.ip(&format!("neigh flush dev {DEVICE} nud all"));
        let words = [ARP_BLOCKED, "screen", &cart.gateway.to_string()];
        case.expect_after(cart, &words, || {
            let seen = cart.at_once(3, || Call::new(api.at(80), SHORT).run());
            assert!(!seen.contains(&Seen::Answer), "the lab failed");
        });
        shell(case.node, &format!("nft delete table {family} guard"));
    });
}
