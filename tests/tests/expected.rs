//! Failures that `--expect` declares as expected. The test of the annotation is in `peer_names.rs`.

use std::time::Duration;

use tests::field::apps::REFUSED;
use tests::field::replay_with;
use tests::tcp::truth::POD_CONNECTS;
use tests::wait::ensure;
use tests::{Family, eventually};

#[test]
fn expected_failures_are_counted_but_are_no_fault() {
    replay_with(
        &["--expect", ":4317"],
        &Family::ALL,
        ["declared", "other", "server"],
        |case, [declared, other, server]| {
            declared.call(20, server.at(4317), REFUSED);
            other.call(20, server.at(4318), REFUSED);
            case.await_count(declared, POD_CONNECTS, &[("result", "refused")], 20);
            eventually(Duration::from_secs(10), || {
                let why = case.why(other);
                ensure(why["health"] == "fails_elsewhere", || why.to_string())
            });
            let why = case.why(declared);
            assert_eq!(why["health"], "fine", "{why}");
            assert!(why.to_string().contains("--expect"), "{why}");
        },
    );
}
