//! The neighbour table overflows at the kernel's default limits: tracer warns before, counts exactly
//! while it lasts, names who holds and who is hit and what to do, and says when it is over.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tests::dns::truth::{CAUSES, check_node};
use tests::incident::overflow::busy_node::{BRIDGE, Resident};
use tests::incident::overflow::callers::Tally;
use tests::incident::overflow::{DEFAULT_LIMITS, Overflow};
use tests::incident::story::{assert_exact, later};
use tests::incident::{Stage, Timeline, page};
use tests::lasting::{self, Scrape};
use tests::neigh::table_fulls;
use tests::point::{NODE_CREATES, POD_CREATES, POD_ENTRIES};
use tests::wait::{await_eq, ensure, is_guest};
use tests::{Family, Lab, Metrics, Thresholds, eventually};

const FULL: [(&str, &str); 2] = [("family", "ipv4"), ("result", "table_full")];
const FAILURES: &str = "tracer_pod_dns_failures_total";
/// The agent's window.
const WINDOW: Duration = Duration::from_secs(20);

fn count(metrics: &Metrics, name: &str, one: &Resident, more: &[(&str, &str)]) -> u64 {
    metrics.count(name, &[&one.listed.labels()[..], more].concat())
}

/// Warned, with a forecast that fell and was right, before anything failed.
fn check_omen(scene: &Overflow, timeline: &Timeline) {
    let failure = timeline.reached(Stage::Failure).expect("it failed");
    let warning = timeline.between(Stage::Warning, Stage::Failure);
    eprintln!("the warning came {warning:?} before the first refusal");
    let finite: Vec<_> = scene
        .forecasts
        .iter()
        .filter(|one| one.at < failure && one.seconds.is_finite() && one.entries >= 512.0)
        .collect();
    assert!(finite.len() >= 5, "{:?}", scene.forecasts);
    let [first, last] = [finite[0], finite[finite.len() - 1]];
    assert!(
        last.seconds < 0.5 * first.seconds,
        "the forecast fell from {} s to {} s",
        first.seconds,
        last.seconds
    );
    for one in finite {
        let left = (failure - one.at).as_secs_f64();
        // The load grows in steps of a second.
        assert!(
            (one.seconds - left).abs() < 3.0 + 0.5 * left,
            "forecast {one:?}, and {left} s were left"
        );
    }
}

/// Everything that each pod was refused, and every lookup of it that died, and of what.
fn check_exact(scene: &mut Overflow) {
    let seen = scene.callers.seen();
    let refused_answers = scene.dns.refused();
    let refused = scene.refused();
    let fulls = table_fulls(Family::V4) - scene.fulls;
    let traced: u64 = refused.values().map(|(all, _)| all).sum();
    assert_eq!(
        traced, fulls,
        "the lab failed: the kernel's trace and its counter"
    );
    let unseen: u64 = refused.values().map(|(_, unseen)| unseen).sum();
    eprintln!(
        "{fulls} refused, {unseen} shown to no program; lookups: {:?}",
        seen.total()
    );
    let busy_node = &scene.busy_node;
    let by_device = |device: &str| refused.get(device).copied().unwrap_or_default();
    let near = |what: &str, shown: u64, (truth, unseen): (u64, u64)| {
        ensure(shown <= truth && shown + unseen >= truth, || {
            format!("{what}: {shown}, not {truth} ({unseen} unseen)")
        })
    };
    scene.events.listen(Duration::from_secs(1));
    let scene = &*scene;
    eventually(Duration::from_secs(15), || {
        let metrics = scene.agent.metrics();
        near(
            "the node",
            metrics.count(NODE_CREATES, &FULL),
            (fulls, unseen),
        )?;
        // What passes through the node is charged to its source.
        let node = [("namespace", "kube-system"), ("pod", "node")];
        let node = metrics.count(POD_CREATES, &[&node[..], &FULL].concat());
        let outside = count(&metrics, POD_CREATES, &busy_node.outside, &FULL);
        near("the node's own", node + outside, by_device(BRIDGE))?;
        for one in busy_node
            .all()
            .filter(|one| one.address != busy_node.outside.address)
        {
            let shown = count(&metrics, POD_CREATES, one, &FULL);
            near(&one.name(), shown, by_device(&one.device))?;
        }
        for (one, tally) in busy_node
            .calm
            .iter()
            .chain(&busy_node.pods)
            .zip(&seen.tallies)
        {
            let Tally {
                asked,
                answered,
                failed,
                no_entry,
            } = *tally;
            let lookups = |outcome| {
                let outcome = [("outcome", outcome)];
                count(&metrics, "tracer_pod_dns_lookups_total", one, &outcome)
            };
            let shown = (
                count(&metrics, "tracer_pod_dns_queries_total", one, &[]),
                lookups("noerror"),
                lookups("timeout"),
                count(
                    &metrics,
                    FAILURES,
                    one,
                    &[("cause", "neighbour_table_full")],
                ),
            );
            let of_answers = refused_answers.get(&one.address).copied().unwrap_or(0);
            let saw = (asked, answered, failed, no_entry + of_answers);
            let all = CAUSES.map(|c| (c, count(&metrics, FAILURES, one, &[("cause", c)])));
            ensure(shown == saw || unseen > 0 && shown.2 == saw.2, || {
                let told = scene.events.seen.iter();
                let told = told.filter(|e| e.is("dns_failure", &one.listed.name));
                let ids: Vec<_> = told.map(|e| e.json["id"].to_string()).collect();
                let pending = metrics.count("tracer_node_dns_pending", &[]);
                let name = one.name();
                format!("{name}: {shown:?}, the client saw {saw:?}; {all:?} {pending} {ids:?}")
            })?;
        }
        check_node(&metrics)
    });
}

/// Who holds most, by the kernel's own list.
fn check_holders(scene: &Overflow) {
    eventually(Duration::from_secs(5), || {
        let truth = scene.busy_node.holders();
        let metrics = scene.agent.metrics();
        let mut shown: Vec<(String, u64)> = metrics
            .matching(POD_ENTRIES, &[("family", "ipv4")])
            .filter(|(labels, _)| {
                labels["namespace"] != "(netns)" && labels["namespace"] != "(host)"
            })
            .map(|(labels, held)| {
                (
                    format!("{}/{}", labels["namespace"], labels["pod"]),
                    held as u64,
                )
            })
            .collect();
        shown.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        let most = |all: Vec<String>| all.into_iter().take(3).collect::<BTreeSet<_>>();
        let (saw, says) = (
            most(truth.iter().map(|one| one.0.clone()).collect()),
            most(shown.iter().map(|one| one.0.clone()).collect()),
        );
        ensure(saw == says, || format!("{says:?} hold most, not {saw:?}"))?;
        let verdict = scene.agent.why(None);
        let top = verdict["findings"][0]["figures"]["top_holder"].as_str();
        ensure(top.is_some_and(|top| saw.contains(top)), || {
            format!("not one of {saw:?}: {verdict:#}")
        })
    });
}

/// Who needs no entry fails nowhere, whatever is looked at.
fn check_calm(scene: &Overflow) {
    let metrics = scene.agent.metrics();
    for calm in &scene.busy_node.calm {
        let failed: f64 = [FAILURES, "tracer_pod_drops_total"]
            .map(|name| metrics.sum(name, &calm.listed.labels()))
            .iter()
            .sum();
        let refused = count(&metrics, POD_CREATES, calm, &FULL);
        assert!(failed == 0.0 && refused == 0, "{}", calm.name());
        let verdict = scene.agent.why(Some(&calm.name()));
        assert_eq!(verdict["health"], "fine", "{verdict:#}");
    }
    let accused = scene.events.seen.iter().find(|event| {
        scene
            .busy_node
            .calm
            .iter()
            .any(|calm| event.json["pod"]["name"] == calm.listed.name)
    });
    assert!(accused.is_none(), "{accused:?}");
}

/// The history has the early warning, the first refusal, the cause and the end.
fn check_story(scene: &Overflow, timeline: &mut Timeline) {
    let story = scene.tell(timeline);
    let failure = timeline.reached(Stage::Failure).expect("it failed");
    assert_eq!(story[0]["rule"], "table-fills", "{story:#?}");
    assert!(later(&story[0], failure) < 0.0, "{story:#?}");
    let full = story.iter().find(|entry| entry["rule"] == "table-full");
    let full = full.expect("it was full");
    assert_exact(full, failure);
    let sentence = full["sentence"].as_str().unwrap_or_default();
    assert!(sentence.contains("neighbour table is full"), "{full:#}");
    let end = &story[story.len() - 1];
    let over = timeline.reached(Stage::Over).expect("it is over");
    let last_refusal = scene.last_refusal.expect("it is over");
    assert!(later(end, last_refusal) >= -1.0, "{story:#?}");
    assert!(later(end, over) <= 1.0, "{story:#?}");
}

/// The pressure ends 30 s after the limit was raised, and does not come back.
fn check_pressure_ends_once(scene: &mut Overflow, raised: Instant) {
    scene.events.listen(Duration::from_secs(2));
    let events = scene.events.seen.iter().filter(|event| {
        event.at > raised
            && event.text("kind") == "neighbour_pressure"
            && event.text("family") == "ipv4"
    });
    let changes: Vec<(&str, u64)> = events
        .map(|event| (event.text("state"), (event.at - raised).as_secs()))
        .collect();
    assert!(matches!(changes[..], [("normal", 28..38)]), "{changes:?}");
}

/// The neighbour table and its limits belong to the whole kernel.
mod alone {
    use super::*;

    #[test]
    fn pods_arrive_until_the_table_is_full_and_the_advice_ends_it() {
        let mut timeline = Timeline::of_test();
        let mut lab = Lab::new();
        let node = Arc::clone(&lab.hub);
        let limits = Thresholds::set(lab.lock(), DEFAULT_LIMITS);
        let mut scene = Overflow::new(&node, &mut timeline);
        scene.fill(&mut timeline);
        check_omen(&scene, &timeline);
        eprintln!("named after {:?}", timeline.assert_named());
        let took = timeline.between(Stage::Failure, Stage::Named);
        eprintln!("and {took:?} after the first refusal");

        let first = Scrape::from(scene.agent.metrics());
        scene.suffer(&mut timeline);
        scene.ask(&mut timeline);
        check_holders(&scene);
        let verdict = scene.agent.why(None);
        assert_eq!(verdict["health"], "sick", "{verdict:#}");
        assert_eq!(verdict["findings"][0]["rule"], "table-full", "{verdict:#}");
        let last = Scrape::with_finding(&scene.agent, "table-full");

        // Nobody asks while figures are compared.
        scene.callers.pause(true);
        await_eq(Duration::from_secs(10), || scene.callers.under_way(), 0);
        let begun = Instant::now();
        check_exact(&mut scene);
        eprintln!("compared after {:?}", begun.elapsed());
        check_calm(&scene);
        scene.callers.pause(false);

        scene.follow_advice(&mut timeline);
        let advised = Instant::now();
        scene.recover(&mut timeline);
        let now = Instant::now();
        let from = now.checked_sub(WINDOW).expect("the lab is older");
        let (failed, all) = scene.callers.seen().between(from, now);
        assert!(failed == 0 && all > 2000, "{failed} of {all} lookups fail");
        check_calm(&scene);
        check_story(&scene, &mut timeline);
        check_pressure_ends_once(&mut scene, advised);
        eprintln!("{timeline:?}");
        page::renew("overflow", &timeline, "tracer why");
        drop(limits);
        scene.agent.stop_cleanly();
        if !is_guest() {
            let alerts = lasting::alerts([("lab", &first, &last)]);
            assert_eq!(alerts, ["critical TracerNeighbourTableFull lab"]);
        }
    }
}
