//! Hook `tcp`: destinations that answer nobody, who had them last, and when they leave.

use std::net::SocketAddr;
use std::time::Duration;

use tests::netns::Pod;
use tests::nft::Rules;
use tests::pod_file::{Listed, Pods};
use tests::router::Wiring;
use tests::tcp::scene::{CLOSED, DROPPED, PATIENCE, prepare};
use tests::tcp::truth::{DEAD, DEAD_INFO, dead_of, last_owner};
use tests::tcp::{Attempt, Manner, Means, Scene, Server, Tally, run};
use tests::wait::ensure;
use tests::{Agent, Family, eventually};

const SOON: Duration = Duration::from_secs(5);
const UNTRACKED: &str = "tracer_node_connect_destinations_untracked_total";

/// Calls one after the other, which must end like this.
fn call(pod: &Pod, to: SocketAddr, means: Means, times: usize, result: &str) {
    for _ in 0..times {
        let patience = if result == "timeout" {
            Duration::from_millis(200)
        } else {
            PATIENCE
        };
        let ended = run(&pod.netns, &[Attempt::new(to, means, patience)], 1);
        assert_eq!(ended[0].result, result, "the lab failed: {ended:?}");
    }
}

/// Waits until all that these pods did has been counted: then a dead endpoint would show.
fn await_counted(agent: &Agent, pods: &[(&Pod, u64)]) {
    for (pod, attempts) in pods {
        agent.await_count(SOON, "tracer_pod_connects_total", &pod.labels(), *attempts);
    }
}

fn await_dead(agent: &Agent, pod: &Pod, to: SocketAddr, attempts: u64) {
    let to = to.to_string();
    eventually(SOON, || {
        let metrics = agent.metrics();
        let shown = (
            dead_of(&metrics, pod.labels(), &to),
            last_owner(&metrics, &to),
        );
        ensure(shown.0 == Some(attempts) && shown.1.is_some(), || {
            format!("{to}: {shown:?}, not {attempts}")
        })
    });
}

/// Each case has its own pods and destinations.
#[test]
fn a_destination_is_dead_after_three_failures_until_it_answers() {
    let names = ["unlucky", "lucky", "first", "second", "meshed", "other"];
    let (scene, [unlucky, lucky, first, second, meshed, other]) = Scene::new(Wiring::Routed, names);
    // These two come first, because they count all dead destinations.
    endpoint_that_answers_between_failures_is_not_dead(&scene, &unlucky, &lucky);
    three_failures_in_a_row_make_a_destination_dead(&scene, &first);
    dead_endpoint_is_cleared_when_it_answers_again(&scene, &second);
    sidecar_accepting_connects_does_not_hide_a_dead_endpoint(&scene, &meshed, &other);
    scene.agent.stop_cleanly();
}

fn endpoint_that_answers_between_failures_is_not_dead(scene: &Scene, client: &Pod, other: &Pod) {
    let to = scene.port(Family::V4, 92);
    for _ in 0..3 {
        call(client, to, Means::Polled, 2, "refused");
        // An answer to any pod of the node counts.
        let server = Server::start(&scene.node.far.netns, &[to], Manner::Close);
        call(other, to, Means::Polled, 1, "established");
        drop(server);
    }
    await_counted(&scene.agent, &[(client, 6), (other, 3)]);
    assert_eq!(scene.dead(), [], "it answered in between");
}

fn three_failures_in_a_row_make_a_destination_dead(scene: &Scene, client: &Pod) {
    let far = format!("(netns)/{}", scene.node.far.netns.name());
    let mut all = 0;
    for family in Family::ALL {
        let destinations = [
            (scene.port(family, CLOSED), "refused"),
            (scene.port(family, DROPPED), "timeout"),
        ];
        for (to, result) in destinations {
            call(client, to, Means::Polled, 2, result);
            all += 2;
            await_counted(&scene.agent, &[(client, all)]);
            let shown = last_owner(&scene.agent.metrics(), &to.to_string());
            assert_eq!(shown, None, "two failures to {to}");
            call(client, to, Means::Blocking, 1, result);
            await_dead(&scene.agent, client, to, 3);
            all += 1;
            let shown = last_owner(&scene.agent.metrics(), &to.to_string());
            assert_eq!(shown.as_deref(), Some(far.as_str()), "who has {to}");
        }
    }
    // The same destination by a mapped address.
    let to = scene.port(Family::V4, CLOSED);
    call(client, to, Means::Mapped, 2, "refused");
    await_dead(&scene.agent, client, to, 5);
    assert_eq!(scene.dead().len(), 4);
}

/// A sidecar takes whatever its pod begins; that the pod is connected to it says nothing of who was asked.
fn sidecar_accepting_connects_does_not_hide_a_dead_endpoint(
    scene: &Scene,
    meshed: &Pod,
    other: &Pod,
) {
    let rules = Rules::load(
        &meshed.netns,
        " chain sidecar { type nat hook output priority -100; tcp dport 91 counter name hit redirect to :15001; }",
    );
    let any: [SocketAddr; 2] =
        ["127.0.0.1:15001", "[::1]:15001"].map(|at| at.parse().expect("an address"));
    let _sidecar = Server::start(&meshed.netns, &any, Manner::Close);
    let dead = Family::ALL.map(|family| scene.port(family, 91));
    for to in dead {
        for _ in 0..3 {
            call(other, to, Means::Polled, 1, "refused");
            call(meshed, to, Means::Polled, 1, "established");
        }
    }
    assert!(rules.hits() >= 6, "the lab failed");
    for to in dead {
        await_dead(&scene.agent, other, to, 3);
    }
}

fn dead_endpoint_is_cleared_when_it_answers_again(scene: &Scene, client: &Pod) {
    let mut failed = 0;
    for family in Family::ALL {
        let to = scene.port(family, 90);
        let text = to.to_string();
        for round in 1..=2 {
            call(client, to, Means::Polled, 4, "refused");
            failed += 4;
            eventually(SOON, || {
                let metrics = scene.agent.metrics();
                ensure(last_owner(&metrics, &text).is_some(), || {
                    format!("{text} is not dead in round {round}")
                })
            });
            let before = scene.agent.metrics().count(DEAD, &client.labels());
            assert_eq!(before, failed, "failed attempts to the dead");
            let server = Server::start(&scene.node.far.netns, &[to], Manner::Close);
            call(client, to, Means::Polled, 1, "established");
            drop(server);
            eventually(SOON, || {
                let shown = last_owner(&scene.agent.metrics(), &text);
                ensure(shown.is_none(), || format!("{text} is still dead"))
            });
            let after = scene.agent.metrics().count(DEAD, &client.labels());
            assert_eq!(after, before, "a sum of counters moved");
        }
    }
}

/// A pod file that has only the client.
fn file_of(client: &Pod) -> Pods {
    Pods::of([Listed::in_netns("client", &client.netns, [])])
}

/// Adds a pod with these addresses to the file, and waits until the agent knows it.
fn add(pods: &mut Pods, agent: &Agent, name: &str, at: &[SocketAddr]) {
    pods.add([Listed::at(name, at.iter().map(SocketAddr::ip))]);
    pods.await_known(agent);
}

fn remove(pods: &mut Pods, agent: &Agent, name: &str) {
    pods.remove(name);
    pods.await_known(agent);
}

const CLIENT: [(&str, &str); 2] = [("namespace", "shop"), ("pod", "client")];

fn await_owner(agent: &Agent, to: SocketAddr, owner: Option<&str>) {
    eventually(SOON, || {
        let shown = last_owner(&agent.metrics(), &to.to_string());
        ensure(shown.as_deref() == owner, || {
            format!("{to} is {shown:?}, not {owner:?}")
        })
    });
}

/// What failed before it was owned anew does not count against the new owner.
#[test]
fn earlier_failures_do_not_count_against_a_new_address_owner() {
    let (node, [client]) = prepare(Wiring::Routed, ["client"]);
    let mut pods = file_of(&client);
    let scene = Scene::begin(node, &["--pods", &pods.argument()]);
    let to = scene.nobody(Family::V6, 11);
    add(&mut pods, &scene.agent, "old", &[to]);
    remove(&mut pods, &scene.agent, "old");
    // Repeat an attempt if it ended without the kernel running any eBPF program.
    let fail = |times| {
        let attempt = [Attempt::new(to, Means::Polled, PATIENCE)];
        let all = (0..20).flat_map(|_| run(&client.netns, &attempt, 1));
        let seen = all.filter(|one| !scene.is_unseen(one)).take(times);
        let results: Vec<_> = seen.map(|one| one.result).collect();
        assert_eq!(results, vec!["unreachable"; times], "the lab failed");
    };
    fail(3);
    await_owner(&scene.agent, to, Some("shop/old"));
    add(&mut pods, &scene.agent, "new", &[to]);
    await_owner(&scene.agent, to, None);
    // It is starting: two calls come too early.
    fail(2);
    scene
        .agent
        .await_count(SOON, "tracer_pod_connects_total", &CLIENT, 5);
    let shown = last_owner(&scene.agent.metrics(), &to.to_string());
    assert_eq!(shown, None, "two failures");
    scene.agent.stop_cleanly();
}

/// Ten thousand attempts with a deadline need the CPUs to themselves.
mod alone {
    use super::*;

    /// One client may have a quarter of the node's 8,192 destinations. A hundred have a name, among them the busiest.
    #[test]
    fn dead_endpoints_beyond_the_quota_count_as_untracked() {
        const DESTINATIONS: u16 = 2500;
        let (scene, [client]) = Scene::new(Wiring::Routed, ["client"]);
        let busy = scene.port(Family::V6, 1000);
        let attempts: Vec<Attempt> = (0..DESTINATIONS)
            .map(|n| Attempt::new(scene.port(Family::V4, 1000 + n), Means::Polled, PATIENCE))
            .collect();
        let mut failed = 0;
        for _ in 0..4 {
            call(&client, busy, Means::Polled, 10, "refused");
            let ended = run(&client.netns, &attempts, u32::MAX);
            failed += 10 + Tally::of(&ended).count("refused");
        }
        assert_eq!(failed, 4 * (u64::from(DESTINATIONS) + 10), "the lab failed");
        await_counted(&scene.agent, &[(&client, failed)]);
        let metrics = eventually(SOON, || {
            let metrics = scene.agent.metrics();
            let busiest = dead_of(&metrics, client.labels(), &busy.to_string());
            ensure(busiest == Some(40), || {
                format!("the busiest has {busiest:?} of 40")
            })?;
            let shown = metrics.count(DEAD, &client.labels());
            let untracked = metrics.count(UNTRACKED, &[]);
            ensure(shown + untracked == failed, || {
                format!("{shown} and {untracked} untracked of {failed}")
            })
            .map(|()| metrics)
        });
        let named = metrics.matching(DEAD, &client.labels()).count();
        let told = metrics.matching(DEAD_INFO, &[]).count();
        assert!(named <= 101 && told <= 100, "{named} series, {told} told");
        let other = dead_of(&metrics, client.labels(), "(other)");
        assert!(other >= Some(4 * 100), "the rest is {other:?}");
        let followed = metrics.count(DEAD, &client.labels());
        assert!(followed >= 4 * 2000, "{followed} of {failed}");
        assert!(metrics.count(UNTRACKED, &[]) > 0);
        scene.agent.stop_cleanly();
    }
}
