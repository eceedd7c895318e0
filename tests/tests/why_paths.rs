//! `tracer why` warns of a path that loses or delays packets while all calls succeed, and not of the paths beside it.

use std::time::{Duration, Instant};

use tests::field::apps::{Call, LONG, Seen};
use tests::field::causes::{LOSSY_PATH, SLOW_PATH};
use tests::field::{replay, shell};

#[test]
fn a_path_that_loses_packets_is_a_warning() {
    replay(
        ["cart", "lossy", "healthy"],
        |case, [cart, lossy, healthy]| {
            let _servers = (lossy.serve(80), healthy.serve(80));
            let _loss = case.lose(lossy, "tcp flags & psh == psh numgen inc mod 5 == 0");
            let calls = || {
                for server in [&*lossy, healthy] {
                    cart.send(10, Call::new(server.at(80), 4 * LONG), Seen::Answer);
                }
            };
            case.expect_on_node_after(
                &[
                    LOSSY_PATH,
                    &format!("to {} loses", lossy.ip),
                    "neither loss nor delay",
                ],
                calls,
            );
            case.expect_not_on_node(&format!("to {} ", healthy.ip));
            case.expect_health("warning");
        },
    );
}

/// A bandwidth limit delays each packet of a client that calls without a pause. A server that was always far is no fault.
#[test]
fn a_path_that_has_become_slow_is_a_warning() {
    replay(["cart", "near", "far"], |case, [cart, near, far]| {
        let _servers = (near.serve(80), far.serve(80));
        let slow_down = |link: &str| {
            shell(
                case.node,
                &format!("tc qdisc add dev {link} root tbf rate 24kbit burst 200 limit 10000"),
            )
        };
        let calls = |server: &tests::field::Host| {
            let call = Call {
                request: 1,
                ..Call::new(server.at(80), 4 * LONG)
            };
            for _ in 0..4 {
                cart.send(1, call, Seen::Answer);
            }
        };
        slow_down(&far.link);
        // The agent reads the figures every 3 s, and discards its first reading. One whole interval must be fast.
        let end = Instant::now() + Duration::from_secs(9);
        while Instant::now() < end {
            calls(near);
            calls(far);
        }
        slow_down(&near.link);
        case.expect_on_node_after(
            &[
                SLOW_PATH,
                &format!("to {} delays", near.ip),
                "ms instead of",
            ],
            || {
                std::thread::scope(|scope| {
                    scope.spawn(|| calls(far));
                    calls(near);
                });
            },
        );
        case.expect_not_on_node(&format!("to {} ", far.ip));
    });
}
