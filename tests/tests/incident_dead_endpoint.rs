//! Clients keep calling endpoints that are dead in four ways. tracer reports who calls which address, who had it last and
//! until when, and blames nobody else.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tests::incident::dead_endpoint::{DeadEndpoint, DeadEndpointCase};
use tests::incident::story::assert_exact;
use tests::incident::{NAMED_WITHIN, Timeline, page};
use tests::lasting::{self, Scrape};
use tests::tcp::Tally;
use tests::tcp::truth::{DEAD_INFO, POD_CONNECTS, dead_of, last_owner};
use tests::unseen::{ENDS_OF_ATTEMPTS, Unseen};
use tests::wait::{ensure, is_guest};
use tests::{Lab, eventually};

/// Seconds since 1970 of an RFC 3339 time in UTC, by `date`.
fn seconds(text: &str) -> f64 {
    let output = std::process::Command::new("date")
        .args(["--date", text, "+%s.%N"])
        .output()
        .expect("date runs");
    let said = String::from_utf8_lossy(&output.stdout);
    let parsed = said.trim().parse();
    parsed.unwrap_or_else(|e| panic!("no time: {text:?}: {e}"))
}

/// Each event that tells of an owner that went tells when, to the second or so.
fn check_since(scene: &DeadEndpoint) {
    let went = scene.went.expect("they went");
    let went = went
        .duration_since(SystemTime::UNIX_EPOCH)
        .expect("it is later than 1970");
    for way in scene.ways.iter().filter(|way| way.gone) {
        let mut told = scene.events.seen.iter().filter(|event| way.is_told(event));
        let event = told.next().expect("it has a name");
        let since = seconds(event.text("owner_gone_since"));
        let late = since - went.as_secs_f64();
        assert!((-1.0..3.0).contains(&late), "{late} s late: {}", event.json);
    }
}

/// Only the dead are listed, and nobody is accused who calls with success.
fn check_nobody_else(scene: &DeadEndpoint) {
    let metrics = scene.agent.metrics();
    let dead: BTreeSet<String> = scene.ways.iter().map(|way| way.to.to_string()).collect();
    for (labels, _) in metrics.matching(DEAD_INFO, &[]) {
        let to = &labels["destination"];
        // Others of the host may call others.
        let ours = to.starts_with("10.99.") || to.starts_with("10.97.") || to.starts_with("10.96.");
        assert!(!ours || dead.contains(to), "{to} is listed: {labels:?}");
    }
    let (calm, client) = &scene.calm;
    assert!(client.ended().len() >= 3, "the lab failed");
    let failed = scene.events.seen.iter().find(|event| {
        event.is("connect_failure", &calm.listed.name)
            || event.text("destination") == scene.healthy.to_string()
    });
    assert!(failed.is_none(), "{failed:?}");
    let verdict = scene.agent.why(Some(&calm.name()));
    assert_eq!(verdict["health"], "fine", "{verdict:#}");
    for way in &scene.ways {
        let verdict = scene.agent.why(Some(&way.pod.name())).to_string();
        let healthy = scene.healthy.to_string();
        assert!(
            !verdict.contains(&healthy),
            "{healthy} is accused: {verdict}"
        );
    }
}

/// When the client's calls to its dead endpoint failed, without the ends that the kernel hid from eBPF programs.
fn visible_failures(way: &DeadEndpointCase, unseen: &Unseen) -> Vec<Instant> {
    let failed = way.client.failed(way.to).into_iter();
    let hidden = unseen.ports_of_attempts(way.pod.address);
    let visible = failed.filter(|(_, one)| !hidden.contains(&one.source.port()));
    visible.map(|(at, _)| at).collect()
}

/// The figures of a scrape may be so old: a second, and what a reading takes.
const READING: Duration = Duration::from_millis(1500);

/// Attempts of each client by result, and those at the dead: as the clients saw them.
fn check_counts(scene: &mut DeadEndpoint, unseen: &Unseen) {
    for way in &mut scene.ways {
        way.client.stop();
    }
    scene.calm.1.stop();
    let scene = &*scene;
    eventually(Duration::from_secs(10), || {
        let metrics = scene.agent.metrics();
        let clients = scene.ways.iter().map(|way| (&way.pod, &way.client));
        let calm = (&scene.calm.0, &scene.calm.1);
        for (pod, client) in clients.chain([calm]) {
            let ended = client.ended();
            let tally = Tally::of(ended.iter().map(|(_, one)| one));
            let hidden = unseen.ends_of_attempts(pod.address);
            for result in ["other", "established", "refused", "timeout", "unreachable"] {
                let labels = [&pod.listed.labels()[..], &[("result", result)]].concat();
                let shown = metrics.count(POD_CONNECTS, &labels);
                let saw = tally.count(result);
                ensure((shown..=shown + hidden).contains(&saw), || {
                    format!(
                        "{}: {result} {shown}, the client saw {saw}, {hidden} were hidden",
                        pod.name()
                    )
                })?;
            }
        }
        Ok::<(), String>(())
    });
}

/// The history has the first and the last call that failed of each endpoint that is back, and who called.
fn check_story(scene: &DeadEndpoint, unseen: &Unseen, timeline: &mut Timeline) {
    let stories = scene.tell(timeline);
    for (way, story) in [&scene.ways[0], &scene.ways[2]].into_iter().zip(&stories) {
        let failed = visible_failures(way, unseen);
        let [first, .., last] = failed[..] else {
            panic!("the lab failed: {failed:?}");
        };
        assert_exact(&story[0], first);
        let end = &story[story.len() - 1];
        assert_exact(end, last);
        assert_eq!(
            end["figures"]["TCP_connects_failed"],
            failed.len(),
            "{end:#}"
        );
        let told = story.iter().any(|entry| {
            let sentence = entry["sentence"].as_str().unwrap_or_default();
            sentence.contains(&way.pod.name()) && sentence.contains(&way.to.to_string())
        });
        assert!(told, "{story:#?}");
    }
}

#[test]
fn clients_of_a_dead_endpoint_are_named_with_its_last_owner() {
    let mut timeline = Timeline::of_test();
    let lab = Lab::new();
    let node = Arc::clone(&lab.hub);
    let unseen = Unseen::watch(&[ENDS_OF_ATTEMPTS]);
    let mut scene = DeadEndpoint::new(&node, &mut timeline);
    scene.events.listen(Duration::from_millis(500));
    check_nobody_else(&scene);
    let healthy = scene.agent.why(None);
    assert_eq!(healthy["health"], "fine", "{healthy:#}");

    scene.deploy(&mut timeline);
    let first = Scrape::from(scene.agent.metrics());
    let took = scene.name_all(&mut timeline);
    for (way, took) in scene.ways.iter().zip(&took) {
        eprintln!("{}: named by event and metric after {took:?}", way.what);
        assert!(*took < NAMED_WITHIN, "{took:?}");
    }
    timeline.assert_named();
    check_since(&scene);
    scene.await_results();
    // Each is told in the verdict on its client.
    for way in &scene.ways {
        let verdict = scene.agent.why(Some(&way.pod.name()));
        let finding = &verdict["findings"][0];
        assert_eq!(finding["rule"], "dead-endpoint", "{verdict:#}");
        assert_eq!(
            finding["figures"]["destination"],
            way.to.to_string(),
            "{verdict:#}"
        );
        let owner = finding["figures"]["last_owner"]
            .as_str()
            .unwrap_or_default();
        assert_eq!(owner, way.owner, "{verdict:#}");
        let gone = finding["figures"]["owner_gone_since"].is_string();
        assert_eq!(gone, way.gone, "{verdict:#}");
    }
    timeline.ask(&scene.agent, &["why"]);
    timeline.ask(&scene.agent, &["why", "bank/proxy-0"]);
    timeline.ask_head(&scene.agent, &["top", "--once"], 9);
    // Failed attempts at each: all of them, for none has succeeded since.
    eventually(Duration::from_secs(10), || {
        let old_enough = Instant::now().checked_sub(READING);
        let metrics = scene.agent.metrics();
        for way in &scene.ways {
            let failed = visible_failures(way, &unseen).into_iter();
            let before = failed.filter(|at| Some(*at) <= old_enough).count() as u64;
            let shown = dead_of(&metrics, way.pod.listed.labels(), &way.to.to_string());
            let after = way.client.failed(way.to).len() as u64;
            // One may have ended that the client has not noted yet.
            ensure(
                shown.is_some_and(|n| (before..=after + 1).contains(&n)),
                || format!("{}: {shown:?} attempts, not {before} to {after}", way.what),
            )?;
        }
        Ok::<(), String>(())
    });
    check_nobody_else(&scene);
    let last = Scrape::with_finding(&scene.agent, "dead-endpoint");

    scene.revive(&mut timeline);
    let metrics = scene.agent.metrics();
    for way in [&scene.ways[1], &scene.ways[3]] {
        let shown = last_owner(&metrics, &way.to.to_string());
        assert_eq!(shown.as_deref(), Some(way.owner), "{} goes on", way.what);
    }
    check_counts(&mut scene, &unseen);
    // Now that nobody calls: none of those that are still dead is missing.
    eventually(Duration::from_secs(10), || {
        let metrics = scene.agent.metrics();
        for way in [&scene.ways[1], &scene.ways[3]] {
            let failed = visible_failures(way, &unseen).len() as u64;
            let shown = dead_of(&metrics, way.pod.listed.labels(), &way.to.to_string());
            ensure(shown == Some(failed), || {
                format!("{}: {shown:?} attempts, not {failed}", way.what)
            })?;
        }
        Ok::<(), String>(())
    });
    check_story(&scene, &unseen, &mut timeline);
    eprintln!("{timeline:?}");
    page::renew("dead-endpoint", &timeline, "tracer why bank/proxy-0");
    scene.agent.stop_cleanly();
    if !is_guest() {
        // The page needs ten callers, and this node has four. So it stands for three nodes.
        let alerts = lasting::alerts(["lab", "n2", "n3"].map(|node| (node, &first, &last)));
        let expected = [
            "critical TracerDeadEndpointTrafficWidespread",
            // These two faults are not stale addresses, and each needs its own repair.
            "warning TracerCallsFailing bank/ledger stopped-listening",
            "warning TracerCallsFailing bank/proxy firewall-rule",
        ];
        assert_eq!(alerts, expected);
    }
}
