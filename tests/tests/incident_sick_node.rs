//! A gossip cluster flaps because one node is sick: real serf, a real Prometheus, an agent for each node.

use std::time::Duration;

use tests::clock::second_of;
use tests::eventually;
use tests::incident::sick_node::{SICK, SickNode, TABLE, begin_fault, end_fault};
use tests::incident::{Timeline, page};
use tests::lasting::{self, Scrape};
use tests::wait::ensure;

#[test]
fn a_paused_node_is_named() {
    let scene = SickNode::start();
    let mut timeline = Timeline::of_test();
    let nodes = || scene.gossip.members.iter().map(|of| of.name.as_str());
    let scrape = |node| Scrape::from(scene.agent(node).metrics());
    let first: Vec<_> = nodes().map(scrape).collect();
    let sick = begin_fault(&mut timeline, &scene);
    let last: Vec<_> = nodes().map(scrape).collect();
    end_fault(&mut timeline, sick);
    let took = timeline.assert_named();
    let blamed = scene.blamed();
    // Ground truth: it is whom the others' serf suspects.
    let suspicions = scene.gossip.suspicions();
    let most = suspicions.iter().max_by_key(|(_, n)| *n).expect("members");
    assert_eq!(most.0, SICK, "the lab failed: {suspicions:?}");
    let waited = eventually(Duration::from_secs(15), || {
        let [shown, waited] = [scene.unanswered(SICK), scene.gossip.unanswered(SICK)];
        // One that wakes just then answers after serf has logged it, and before serf closes the connection.
        let right = shown <= waited && shown + 2 >= waited;
        ensure(right, || format!("{shown}, serf says {waited}")).map(|()| waited)
    });
    eprintln!(
        "{} of serf's {waited} timeouts were counted",
        scene.unanswered(SICK)
    );
    assert!(waited >= 10, "the lab failed: {waited}");
    let sick = scene.gossip.member(SICK).address();
    assert!(
        blamed.iter().eq([&sick]),
        "{blamed:?} are blamed; the healthy members' serfs logged:\n{}",
        scene.gossip.timeouts_without(SICK)
    );
    // Nobody else is accused, by then or later.
    assert_eq!(scene.odd(), [SICK], "{timeline:?}");
    eprintln!("named after {took:?}; {suspicions:?}\n{}", timeline.text());
    check_story(&scene, &mut timeline);
    page::renew("sick-node", &timeline, TABLE);
    let alerts = lasting::alerts(
        nodes()
            .enumerate()
            .map(|(i, node)| (node, &first[i], &last[i])),
    );
    assert_eq!(
        alerts,
        [format!("critical TracerManyNodesFailTowardsPeer {SICK}")]
    );
}

/// A history begins and ends when serf logged that it had waited in vain.
fn check_story(scene: &SickNode, timeline: &mut Timeline) {
    let (member, story) = scene.story(timeline);
    let waited = member.waited(scene.gossip.member(SICK).address());
    for entry in [&story[0], &story[story.len() - 1]] {
        let time = second_of(entry["time"].as_str().expect("it is text"));
        // serf logs whole seconds.
        let is_logged = waited.iter().any(|logged| (time - logged).abs() <= 1.0);
        assert!(is_logged, "{time}, {waited:?}: {story:#?}");
    }
}
