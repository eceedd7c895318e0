//! `tracer why` names the rule that drops a packet, and not the others that could.

use tests::field::apps::{Seen, TIMEOUT};
use tests::field::causes::FIREWALL;
use tests::field::{replay, shell};
use tests::nft::Rules;

#[test]
fn a_rule_and_a_policy_of_nftables_are_named() {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        let (ip, table) = (case.ip(), case.pick("four", "six"));
        let other = case.pick("ipv6", "ipv4");
        let _rules = Rules::named(case.node, table, &format!(
            "set banned {{ type {family}_addr; flags interval; elements = {{ {cart} }}; }}
             chain guests {{ tcp dport 22 drop; {ip} saddr @banned tcp dport {{ 80, 443 }} drop comment \"banned\"; }}
             chain never {{ drop; }}
             chain through {{
                 type filter hook forward priority 0; policy drop;
                 meta nfproto {other} accept; ct state invalid drop; ct state established,related accept;
                 meta mark 7 counter drop; udp dport 80 jump never;
                 oifname vmap {{ \"{link}\" : jump guests }}; tcp dport 1-100 accept;
             }}",
            family = case.family.label(), cart = cart.ip, link = api.link,
        ));
        let _server = api.serve(80);
        web.call(1, api.at(80), Seen::Answer);
        let calls = || {
            cart.call(3, api.at(80), TIMEOUT);
            web.call(3, api.at(8080), TIMEOUT);
        };
        let rule = format!(
            "by rule 2 of chain guests in table {table} (nftables, comment \"banned\"), which matches `saddr @banned protocol tcp dport {{...}}`."
        );
        case.expect_after(cart, &[FIREWALL, &rule], calls);
        case.expect_after(
            web,
            &[
                FIREWALL,
                &format!("by the policy of chain through in table {table} (nftables)."),
            ],
            calls,
        );
        case.fix(cart, &format!("nft -a list chain inet {table} guests"));
    });
}

/// A mark decides between two rules, so only their counters tell them apart.
fn rules_of_iptables_are_named(back_end: &str, shown: &str) {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        let name = case.pick("iptables", "ip6tables");
        let rules = [
            "-N GUESTS".to_owned(),
            "-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT".to_owned(),
            "-A FORWARD -p udp --dport 80 -j DROP".to_owned(),
            format!(
                "-A FORWARD -s {} -o {} -m comment --comment guests -j GUESTS",
                cart.ip, api.link
            ),
            "-A FORWARD -p tcp -m multiport --dports 22,70:90 -j ACCEPT".to_owned(),
            "-A GUESTS -m mark --mark 7 -j DROP".to_owned(),
            "-A GUESTS -p tcp --syn -m mark --mark 0 -m comment --comment banned -j DROP"
                .to_owned(),
            "-P FORWARD DROP".to_owned(),
        ];
        shell(
            case.node,
            &rules
                .map(|rule| format!("{name}-{back_end} -w {rule}"))
                .join("\n"),
        );
        let _server = api.serve(80);
        web.call(1, api.at(80), Seen::Answer);
        let calls = || {
            cart.call(3, api.at(80), TIMEOUT);
            web.call(3, api.at(8080), TIMEOUT);
        };
        case.expect_after(
            cart,
            &[
                FIREWALL,
                &format!(
                    "by rule 2 of chain guests in table filter ({name}{shown}, comment \"banned\"), which matches `protocol tcp ...`."
                ),
            ],
            calls,
        );
        case.expect_after(
            web,
            &[FIREWALL, "by the policy of chain forward in table filter"],
            calls,
        );
        case.fix(
            cart,
            &format!("{name}{shown} -t filter -vnL GUESTS --line-numbers"),
        );
    });
}

#[test]
fn a_rule_and_a_policy_of_iptables_are_named() {
    rules_of_iptables_are_named("nft", "");
}

#[test]
fn a_rule_and_a_policy_of_legacy_iptables_are_named() {
    rules_of_iptables_are_named("legacy", "-legacy");
}
