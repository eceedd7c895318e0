//! The gauges that show how full the neighbour tables are. `incident_overflow` checks the forecast and its events.

use std::time::Duration;

use tests::entries::{add, entries, flush};
use tests::neigh::{FIRST_SILENT, burst, statistics};
use tests::netns::{DEVICE, Pod};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, eventually};

const SOON: Duration = Duration::from_secs(10);

fn gauge(metrics: &Metrics, name: &str, family: Family) -> f64 {
    let labels = [("family", family.label())];
    metrics
        .get(&format!("tracer_node_neighbour_{name}"), &labels)
        .unwrap_or_else(|| panic!("no {name} of {family:?}"))
}

fn a_burst_between_two_scrapes_shows_in_the_peak(agent: &Agent, pod: &Pod, family: Family) {
    let before = gauge(&agent.metrics(), "entries_peak", family);
    assert!(
        before < 200.0,
        "{family:?}: {before} entries before the test"
    );
    burst(pod, family, FIRST_SILENT, 250);
    // Those on loopback devices do not count against the limit.
    let all = entries(&pod.netns, family);
    let reached = all.iter().filter(|entry| entry.device == DEVICE).count() as f64;
    let most = statistics(family).entries as f64;
    flush(&pod.netns, family);
    assert!(reached >= 250.0, "the lab failed: {reached}");
    eventually(SOON, || {
        let metrics = agent.metrics();
        let [now, peak] = ["entries", "entries_peak"].map(|name| gauge(&metrics, name, family));
        ensure(now < 100.0 && (reached..=most).contains(&peak), || {
            format!("{family:?}: {now} are left, peak {peak}, the pod had {reached} of {most}")
        })
    });
}

/// The kernel's total includes permanent entries, which do not count against the limit.
fn permanent_entries_are_exempt(agent: &Agent, pod: &Pod, family: Family) {
    let exempt = || statistics(family).entries as f64 - gauge(&agent.metrics(), "entries", family);
    // The host may have exempt entries of its own. A scrape can return a reading that is a second old.
    let of_host = eventually(SOON, || {
        let first = exempt();
        std::thread::sleep(Duration::from_millis(1200));
        let is_steady = (exempt() - first).abs() < 0.5;
        ensure(is_steady, || "entries come and go".to_owned()).map(|()| first)
    });
    let expect = |step: &str, expected: f64| {
        eventually(SOON, || {
            let found = exempt() - of_host;
            ensure((found - expected).abs() < 0.5, || {
                format!("{step}: {found} of {family:?} are exempt")
            })
        });
    };
    burst(pod, family, FIRST_SILENT, 50);
    expect("50 of the usual kind", 0.0);
    add(pod, family, 2000..2020, "permanent");
    expect("20 permanent ones", 20.0);
    add(pod, family, 2000..2005, "reachable");
    expect("5 permanent ones no longer so", 15.0);
    pod.netns.ip(&format!("link set {DEVICE} down"));
    expect("all gone", 0.0);
}

/// Compares with the neighbour statistics of the whole kernel.
mod alone {
    use super::*;

    #[test]
    fn gauges_show_the_peak_and_the_entries_that_count_against_the_limit() {
        let lab = Lab::new();
        let [brief, mixed4, mixed6] = [1, 2, 3].map(|index| lab.pod("pod", index, 1));
        let agent = Agent::start(&[]);
        for family in Family::ALL {
            a_burst_between_two_scrapes_shows_in_the_peak(&agent, &brief, family);
        }
        permanent_entries_are_exempt(&agent, &mixed4, Family::V4);
        permanent_entries_are_exempt(&agent, &mixed6, Family::V6);
        agent.stop_cleanly();
    }
}
