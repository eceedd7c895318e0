//! `tracer why` with two causes at the same time: each is reported with its own failures, and neither hides the other.

use std::thread;

use tests::field::apps::{Call, SHORT, Seen, TIMEOUT};
use tests::field::causes::{
    ACCEPT_QUEUE, FIREWALL, HANGS, LARGE_PACKETS, QDISC, TC_POLICY, UNREAD, failed,
};
use tests::field::{replay, shell};

#[test]
fn one_client_meets_a_policy_and_a_full_accept_queue() {
    replay(["cart", "db", "api"], |case, [cart, db, api]| {
        let (_policy, _listener) = (case.deny(db, ""), api.listen(80, 1));
        let _queued = cart.hold(2, api.at(80));
        cart.call(9, db.at(5432), TIMEOUT);
        cart.call(6, api.at(80), TIMEOUT);
        case.expect_each(
            cart,
            &[
                &[FIREWALL, &db.at(5432).to_string(), &failed(9)],
                &[ACCEPT_QUEUE, &api.at(80).to_string(), &failed(6)],
            ],
        );
        case.expect(db, &[FIREWALL, &failed(9)]);
        case.expect(api, &[ACCEPT_QUEUE, &failed(6)]);
    });
}

#[test]
fn two_clients_of_one_server_fail_for_different_reasons() {
    replay(["denied", "cart", "api"], |case, [denied, cart, api]| {
        let _policy = case.deny(api, &format!("iifname {}", denied.link));
        let _listener = api.listen(80, 1);
        let _queued = cart.hold(2, api.at(80));
        denied.call(9, api.at(80), TIMEOUT);
        cart.call(6, api.at(80), TIMEOUT);
        case.expect(denied, &[FIREWALL, &failed(9)]);
        case.expect(cart, &[ACCEPT_QUEUE, &failed(6)]);
        case.expect_each(api, &[&[FIREWALL, &failed(9)], &[ACCEPT_QUEUE, &failed(6)]]);
    });
}

#[test]
fn a_policy_does_not_explain_what_is_lost_elsewhere() {
    replay(["denied", "cart", "api"], |case, [denied, cart, api]| {
        let _policy = case.deny(api, &format!("iifname {}", denied.link));
        let _down = case.lose(api, "");
        denied.call(9, api.at(80), TIMEOUT);
        cart.call(6, api.at(80), TIMEOUT);
        case.expect(denied, &[FIREWALL, &failed(9)]);
        case.expect(cart, &["no answer|does not answer", &failed(6)]);
        case.expect_each(api, &[&[FIREWALL, &failed(9)], &["no answer", &failed(6)]]);
    });
}

#[test]
fn lookups_of_one_client_are_dropped_for_two_reasons() {
    replay(
        ["cart", "first", "second"],
        |case, [cart, first, second]| {
            let _servers = (first.serve_dns(), second.serve_dns());
            cart.look_up(1, second.at(53), "ok.test", Seen::Answer);
            let _policy = case.deny_at_tc(first, "");
            shell(
                case.node,
                &format!("tc qdisc add dev {} root pfifo limit 0", second.link),
            );
            thread::scope(|scope| {
                scope.spawn(|| cart.look_up(9, first.at(53), "ok.test", Seen::NoAnswer));
                cart.look_up(6, second.at(53), "ok.test", Seen::NoAnswer);
            });
            case.expect_each(
                cart,
                &[
                    &[TC_POLICY, &first.at(53).to_string(), &failed(9)],
                    &[QDISC, &second.at(53).to_string(), &failed(6)],
                ],
            );
        },
    );
}

#[test]
fn one_server_hangs_while_large_packets_of_another_are_lost() {
    replay(["cart", "hung", "files"], |case, [cart, hung, files]| {
        let _servers = (hung.listen(80, 64), files.serve(443));
        let _lost = case.lose(cart, "meta length > 1420");
        cart.call(7, hung.at(80), Seen::NoAnswer);
        cart.send(
            5,
            Call {
                answer: 2000,
                ..Call::new(files.at(443), 2 * SHORT)
            },
            Seen::NoAnswer,
        );
        case.expect_each(
            cart,
            &[
                &[UNREAD, HANGS, &hung.at(80).to_string(), &failed(7)],
                &[LARGE_PACKETS, &files.name, &failed(5)],
            ],
        );
        case.expect(hung, &[UNREAD, HANGS, &failed(7)]);
        case.expect(files, &[LARGE_PACKETS, &failed(5)]);
    });
}
