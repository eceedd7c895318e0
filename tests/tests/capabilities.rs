//! The least capabilities that tracer needs, and what is lost without each of them.

use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;
use tests::agent::run_refused;
use tests::daemonset::capabilities;
use tests::doctor::Doctor;
use tests::entries::add;
use tests::host::HostLock;
use tests::kubernetes::{objects, only, read};
use tests::neigh::statistics;
use tests::netns::Pod;
use tests::overflow::{self, Overflow};
use tests::point::{NODE_CREATES, NODE_EVICTIONS, POD_CREATES};
use tests::rights::{ForAnyone, LEAST, root_with, words};
use tests::storm::FULL;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, Thresholds, eventually};

const SOON: Duration = Duration::from_secs(30);

fn killed_by_the_table(metrics: &Metrics, pod: &Pod) -> u64 {
    let labels = [&pod.labels()[..], &[("cause", "neighbour_table_full")]].concat();
    metrics.count("tracer_pod_dns_failures_total", &labels)
}

fn state(metrics: &Metrics, hook: &str) -> String {
    let hook = [("hook", hook)];
    let mut states = metrics
        .matching("tracer_hook_state", &hook)
        .filter(|(_, value)| *value > 0.0)
        .map(|(labels, _)| labels["state"].clone());
    states.next().expect("every hook has a state")
}

/// `manifests.rs` compares the chart and the unit with this manifest.
#[test]
fn manual_manifest_and_doctor_agree() {
    let doctor = Doctor::ask(&["setpriv", "--bounding-set=-all"], &[]);
    let known = doctor.json["capabilities"].as_array().expect("a list");
    let text = |capability: &Value, field: &str| -> String {
        capability[field].as_str().expect("it is text").to_owned()
    };
    let manual = read("docs/security.md");
    let rows: Vec<&str> = manual
        .lines()
        .filter(|line| line.starts_with("| `CAP_"))
        .collect();
    let expected: Vec<String> = known
        .iter()
        .map(|capability| {
            let [name, purpose, without] =
                ["name", "purpose", "without"].map(|field| text(capability, field));
            format!("| `{name}` | {purpose} | {without} |")
        })
        .collect();
    assert_eq!(rows, expected, "docs/security.md and doctor differ");

    let names = |some: &dyn Fn(&Value) -> bool| -> Vec<String> {
        let some = known.iter().filter(|capability| some(capability));
        some.map(|capability| text(capability, "name").replace("CAP_", ""))
            .collect()
    };
    let manifest = objects(&read("deploy/tracer.yaml"));
    let container = &only(&manifest, "DaemonSet")["spec"]["template"]["spec"]["containers"][0];
    let context = &container["securityContext"];
    assert_eq!(capabilities(context, "drop"), ["ALL"]);
    let mut added = capabilities(context, "add");
    let mut expected = names(&|capability| capability["name"] != "CAP_SYS_ADMIN");
    added.sort();
    expected.sort();
    assert_eq!(added, expected, "deploy/tracer.yaml and doctor differ");
    let least = LEAST.iter().map(|name| name.to_uppercase());
    assert_eq!(
        names(&|capability| capability["required"] == true),
        least.collect::<Vec<_>>()
    );
}

/// They change the limits of the neighbour table, or check all hooks as on a real node.
mod alone {
    use super::*;

    /// Two agents see the same overflow: a user with the least capabilities, and root with CAP_SYSLOG besides. Only the second
    /// knows which entries a forced collection has evicted.
    #[test]
    fn minimal_capabilities_count_an_overflow_exactly() {
        let mut lab = Lab::new();
        let copy = ForAnyone::copy();
        let old = lab.pod("old", 3, 1);
        add(&old, Family::V4, 1000..1040, "stale");
        // Younger ones are not evicted.
        sleep(Duration::from_millis(5200));

        let flags = ["--dns-timeout", "1s", "--node", "lab", "--pods", "local"];
        let mut others = Vec::new();
        let scene = Overflow::with(&lab, || {
            let mut nobody = copy.agent(LEAST, &flags);
            nobody.wait_ready();
            others.push(("nobody", nobody));
            let wrapper = root_with(&[LEAST, &["syslog"]].concat());
            let mut root = Agent::launch(&words(&wrapper), &flags);
            root.wait_ready();
            root
        });
        let kernel = statistics(Family::V4);
        let limits = Thresholds::set(lab.lock(), overflow::LIMITS);
        let (lost, refusals) = scene.strike();
        drop(limits);

        let Overflow {
            agent,
            greedy,
            victim,
            ..
        } = scene;
        others.push(("root with CAP_SYSLOG", agent));
        for (who, agent) in &others {
            let metrics = eventually(SOON, || {
                let metrics = agent.metrics();
                let removed = statistics(Family::V4).removed_since(&kernel);
                let found = (
                    metrics.count(NODE_CREATES, &FULL),
                    metrics.count(POD_CREATES, &FULL),
                    [&greedy, &victim].map(|pod| killed_by_the_table(&metrics, pod)),
                    metrics.count(NODE_EVICTIONS, &[("family", "ipv4")]),
                );
                let truth = (refusals, refusals, lost, removed);
                ensure(found == truth, || {
                    format!(
                        "{who}: {found:?}, not {truth:?}; it said:\n{}",
                        agent.stderr()
                    )
                })
                .map(|()| metrics)
            });
            let by = |gc| metrics.count(NODE_EVICTIONS, &[("family", "ipv4"), ("gc", gc)]);
            let known = who.contains("SYSLOG");
            let expected = if known { "attached" } else { "degraded" };
            assert_eq!(state(&metrics, "gc"), expected, "{who}");
            assert_eq!(state(&metrics, "drops"), expected, "{who}");
            assert_eq!(by("forced") >= 40, known, "{who}: {}", by("forced"));
            for hook in ["neigh", "dns", "tcp", "cgroups"] {
                assert_eq!(state(&metrics, hook), "attached", "{who}: {hook}");
            }
        }
        for (_, agent) in others {
            agent.stop_cleanly();
        }
    }

    #[test]
    #[ignore = "slow: loads the programs without each capability"]
    fn doctor_reports_the_effect_of_each_missing_capability() {
        let _lock = HostLock::take();
        let all = ["bpf", "perfmon", "net_admin", "syslog", "sys_ptrace"];
        for missing in all {
            let rest: Vec<&str> = all.into_iter().filter(|one| *one != missing).collect();
            let wrapper = root_with(&rest);
            let wrapper = words(&wrapper);
            let doctor = Doctor::ask(&wrapper, &[]);
            let name = format!("CAP_{}", missing.to_uppercase());
            for capability in doctor.json["capabilities"].as_array().expect("a list") {
                // Never given here.
                let held =
                    capability["name"] != name.as_str() && capability["name"] != "CAP_SYS_ADMIN";
                assert_eq!(capability["held"], held, "without {name}: {capability}");
            }
            let required = LEAST.contains(&missing);
            assert_eq!(doctor.will_do(), !required, "without {name}");
            let lost: &[(&str, &str)] = match missing {
                "bpf" | "perfmon" => &[
                    ("neigh", "unavailable"),
                    ("dns", "unavailable"),
                    ("drops", "unavailable"),
                    ("gc", "unavailable"),
                    ("tcp", "unavailable"),
                    ("cgroups", "unavailable"),
                ],
                "net_admin" => &[("dns", "unavailable")],
                "syslog" => &[("gc", "degraded"), ("drops", "degraded")],
                _ => &[],
            };
            for hook in doctor.json["hooks"].as_array().expect("a list") {
                let hook = hook["name"].as_str().expect("it is text");
                let (state, reason) = doctor.hook(hook);
                let expected = lost.iter().find(|(lost, _)| *lost == hook);
                assert_eq!(
                    state,
                    expected.map_or("attached", |(_, state)| state),
                    "without {name}: {hook}: {reason}"
                );
                assert_eq!(
                    reason.contains(&name),
                    expected.is_some(),
                    "{hook}: {reason}"
                );
            }
            if required {
                run_refused(&wrapper, &[]).assert_refused(1, &[&name]);
                assert!(doctor.next().contains(&name), "{}", doctor.next());
            }
        }
    }
}
