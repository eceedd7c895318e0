//! `tracer why` on real incidents: it names what the lab did, with the lab's figures.

use std::time::Duration;

use serde_json::{Value, json};
use tests::field::apps::{REFUSED, TIMEOUT};
use tests::field::replay_over;
use tests::health::has_no_failure;
use tests::mechanisms::agent_without;
use tests::overflow::{LIMITS, Overflow};
use tests::process::{run, tracer};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Thresholds, eventually};

const LIMIT: Duration = Duration::from_secs(10);

fn text(agent: &Agent, pod: Option<&str>) -> String {
    let mut command = tracer();
    let ended = run(
        command.args(["why", "--agent", &agent.address()]).args(pod),
        LIMIT,
    );
    assert!(ended.status.success(), "{ended:#?}");
    ended.stdout
}

/// The hook for drops only adds causes, so a verdict without it is complete.
#[test]
fn an_agent_without_its_tcp_hook_does_not_say_fine() {
    let _lab = Lab::new();
    for (program, is_complete) in [("tcp_state", false), ("kfree_skb", true)] {
        let agent = agent_without(&format!("TRACER_WITHOUT=load:{program}"), &[]);
        let said = text(&agent, None);
        let first = said.lines().next().unwrap_or_default();
        let has_gap = first.contains("could not watch TCP connections");
        assert_eq!(has_gap, !is_complete, "{said}");
        let verdict = agent.why(None);
        assert!(has_no_failure(&verdict), "{verdict:#}");
        assert!(is_complete || verdict["health"] == "unknown", "{verdict:#}");
        assert_eq!(verdict["complete"], is_complete, "{verdict:#}");
        assert_eq!(
            verdict["watched"]["connections"], is_complete,
            "{verdict:#}"
        );
    }
}

#[test]
fn an_error_selects_only_the_calls_that_failed_with_it() {
    replay_over(
        &[Family::V4],
        ["cart", "api", "db"],
        |case, [cart, api, db]| {
            let (closed, silent) = (api.at(81), db.at(80));
            let _loss = case.lose(db, "tcp dport 80");
            cart.call(4, closed, REFUSED);
            cart.call(3, silent, TIMEOUT);
            for (error, to, count) in [
                (format!("dial tcp {silent}: i/o timeout"), silent, 3),
                (format!("Error: connect ECONNREFUSED {closed}"), closed, 4),
            ] {
                eventually(LIMIT, || {
                    let mut why = tracer();
                    why.args(["why", &cart.name, "--error", &error, "--output", "json"]);
                    let said = run(why.args(["--agent", &case.agent.address()]), LIMIT).stdout;
                    let verdict: Value = serde_json::from_str(&said).unwrap_or_default();
                    let selected = &verdict["complaint"];
                    let is_right = selected["matched"] == count
                        && selected["matches"][0]["addresses"] == json!([to]);
                    ensure(is_right, || format!("{count} times {error}: {said}"))
                });
            }
        },
    );
}

fn unknown_pod_gives_an_error_with_advice(agent: &Agent) {
    let mut command = tracer();
    command.args(["why", "shop/nobody", "--agent", &agent.address()]);
    run(&mut command, LIMIT).assert_refused(1, &["shop/nobody", "node lab", "tracer top"]);
    let mut command = tracer();
    command.args(["why", "nobody", "--agent", &agent.address()]);
    run(&mut command, LIMIT).assert_refused(2, &["NS/NAME"]);
}

/// The limits of the neighbour table belong to the whole kernel.
mod alone {
    use super::*;

    #[test]
    fn an_overflow_is_named_with_figures_and_the_command_that_ends_it() {
        let mut lab = Lab::new();
        let scene = Overflow::new(&lab, &[]);
        let healthy = scene.agent.why(None);
        assert!(has_no_failure(&healthy), "{healthy:#}");
        assert_eq!(healthy["findings"], json!([]), "{healthy:#}");
        let said = text(&scene.agent, None);
        assert!(
            said.starts_with("node lab: fine") || said.starts_with("node lab: unknown"),
            "{said}"
        );
        scene.agent.save_recording(Some("fine"));

        unknown_pod_gives_an_error_with_advice(&scene.agent);

        let limits = Thresholds::set(lab.lock(), LIMITS);
        let (lost, refused) = scene.strike();
        let all_lost = lost[0] + lost[1];
        let verdict = eventually(Duration::from_secs(10), || {
            let verdict = scene.agent.why(None);
            let figures = &verdict["findings"][0]["figures"];
            let right = figures["lookups_failed"] == all_lost && figures["refused"] == refused;
            ensure(right, || {
                format!("{all_lost} lookups died, {refused} were refused: {verdict:#}")
            })
            .map(|()| verdict)
        });
        scene.agent.save_recording(Some("overflow"));
        let worst = &verdict["findings"][0];
        assert_eq!(worst["rule"], "table-full", "{verdict:#}");
        assert_eq!(verdict["health"], "sick", "{verdict:#}");
        assert_eq!(worst["figures"]["limit"], LIMITS[2], "{verdict:#}");
        let greedy = format!("(netns)/{}", scene.greedy.netns.name());
        assert_eq!(worst["figures"]["top_holder"], greedy, "{verdict:#}");
        assert!(worst["since"].is_string(), "{verdict:#}");
        let next = verdict["next"].as_str().expect("it is text");
        assert!(
            next.starts_with("sysctl -w net.ipv4.neigh.default.gc_thresh3="),
            "{next}"
        );

        let said = text(&scene.agent, None);
        for words in [
            "sick",
            "critical[neighbour-table-full]: The IPv4 neighbour table is full",
            &greedy,
            "change  sysctl",
        ] {
            assert!(said.contains(words), "{words} in:\n{said}");
        }
        eprintln!("{said}");
        // The pod: its own share of it.
        let pod = scene.agent.why(Some(&greedy));
        assert_eq!(
            pod["findings"][0]["figures"]["lookups_failed"], lost[0],
            "{pod:#}"
        );
        eprintln!("{}", text(&scene.agent, Some(&greedy)));
        drop(limits);
        scene.agent.stop_cleanly();
    }
}
