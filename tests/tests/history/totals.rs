//! The stories of `tracer why --since`, compared with what the clients have counted.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use serde_json::Value;
use tests::clock::second_of_day;
use tests::dns::zone::{Entry, Zone};
use tests::field::apps::{LONG, Seen};
use tests::field::{Host, replay_over};
use tests::netns::Pod;
use tests::process::{run, tracer};
use tests::storm::{CLOSED, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

use super::{SECOND, SOON, time};

fn why(agent: &Agent, more: &[&str]) -> String {
    let mut command = tracer();
    command
        .args(["why", "--since=10m", "--agent", &agent.address()])
        .args(more);
    run(&mut command, SOON).stdout
}

/// Waits until the stories of the node or a pod have these totals. Returns their starts.
fn expect_totals(agent: &Agent, pod: Option<&str>, totals: &[u64]) -> Vec<f64> {
    eventually(2 * SOON, || {
        let answer = why(agent, &[&["--output=json"], pod.as_slice()].concat());
        let answer: Value = serde_json::from_str(&answer).expect("the timeline is JSON");
        let stories = answer["stories"].as_array().expect("they are a list");
        let found: Vec<u64> = stories
            .iter()
            .filter_map(|of| of["totals"][0]["count"].as_u64())
            .collect();
        ensure(found == totals, || {
            format!("{found:?}, not {totals:?}: {}", why(agent, pod.as_slice()))
        })?;
        Ok::<_, String>(stories.iter().map(|of| time(&of["start"])).collect())
    })
}

#[test]
fn six_missing_names_are_one_story_with_all_lookups() {
    replay_over(&[Family::V4], ["cart", "dns"], |case, [cart, dns]| {
        let _zone = Zone::serve(&dns.netns, dns.at(53), |_| Entry::Missing);
        let names = ["a", "b", "c", "d", "e", "f"].map(|name| format!("{name}.example"));
        let (start, mut lookups) = (second_of_day(), 0);
        // In the second round, another name has the fewest lookups.
        for round in [&names[..], &names[1..]] {
            for name in round.iter().cycle().take(8 * round.len()) {
                cart.resolve(dns.at(53), name, LONG);
                lookups += 1;
            }
            for pod in [None, Some(&*cart.name)] {
                let starts = expect_totals(case.agent, pod, &[lookups]);
                assert!(
                    (starts[0] - start).abs() <= 2.0 * SECOND,
                    "{starts:?}, not {start}"
                );
            }
        }
        let text = why(case.agent, &[]);
        eprintln!("{text}");
        assert!(
            names.iter().all(|name| text.contains(name))
                && text.contains("tracer explain name-not-found"),
            "{text}"
        );
    });
}

#[test]
fn pods_that_share_a_fault_have_their_own_start_and_total() {
    replay_over(
        &[Family::V4],
        ["cart", "web", "db"],
        |case, [cart, web, db]| {
            let _server = db.serve(8080);
            let call = |host: &Host, count| {
                host.call(
                    count,
                    db.at(8081),
                    Seen::NoConnection(ErrorKind::ConnectionRefused),
                );
            };
            call(cart, 30);
            expect_totals(case.agent, None, &[30]);
            let joined = second_of_day();
            call(web, 12);
            expect_totals(case.agent, None, &[42]);
            expect_totals(case.agent, Some(&db.name), &[42]);
            expect_totals(case.agent, Some(&cart.name), &[30]);
            let starts = expect_totals(case.agent, Some(&web.name), &[12]);
            assert!(
                (starts[0] - joined).abs() <= 2.0 * SECOND,
                "{starts:?}, not {joined}"
            );
            let blamed = [
                ("blamed_namespace", "(netns)"),
                ("blamed_pod", db.netns.name()),
            ];
            assert_eq!(case.metrics().count("tracer_finding_cause", &blamed), 1);
        },
    );
}

#[test]
fn a_recreated_pod_has_a_story_of_its_own() {
    let lab = Lab::new();
    let [old, new] = [("old", 1), ("new", 2)].map(|(label, index)| lab.pod(label, index, 1));
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let [path, draft] = ["pods.toml", "draft"].map(|name| folder.path().join(name));
    let name = |pod: &Pod| {
        let (netns, ip) = (pod.netns.name(), pod.address(Family::V4));
        let entry = format!(
            "[[pod]]\nnamespace = 'shop'\nname = 'web-0'\nuid = '{netns}'\nnetns = '/run/netns/{netns}'\nips = ['{ip}']\n"
        );
        fs::write(&draft, entry)
            .and_then(|()| fs::rename(&draft, &path))
            .expect("files can be written");
    };
    new.netns
        .ip(&format!("route add default via {}", new.hub(Family::V4)));
    name(&old);
    let agent = Agent::start(&["--pods", &format!("file:{}", path.display())]);
    let call = |pod, count| {
        let failed = refused(pod, old.hub(Family::V4), std::iter::repeat_n(CLOSED, count));
        assert_eq!(failed, count as u64, "the lab failed");
    };
    call(&old, 30);
    expect_totals(&agent, Some("shop/web-0"), &[30]);
    name(&new);
    eventually(Duration::from_secs(10), || {
        let former = &agent.snapshot()["addresses"]["former"];
        ensure(former[0]["last_owner"] == "shop/web-0", || {
            former.to_string()
        })
    });
    let recreated = second_of_day();
    call(&new, 25);
    for pod in [None, Some("shop/web-0")] {
        let starts = expect_totals(&agent, pod, &[30, 25]);
        assert!(
            (starts[1] - recreated).abs() <= 2.0 * SECOND,
            "{starts:?}, not {recreated}"
        );
    }
    agent.stop_cleanly();
}
