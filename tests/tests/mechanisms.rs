//! A hook that lacks an optional mechanism reports that, and goes on counting the rest.

use std::time::Duration;

use tests::mechanisms::{agent_without, hook, live};
use tests::neigh::burst;
use tests::nft::Rules;
use tests::unseen::{has_drop_reasons, has_tracepoint};
use tests::wait::ensure;
use tests::{Family, Lab, eventually};

/// What a hook can do without, and the kernel refuses, is done without: the rest counts on.
#[test]
fn a_rejected_optional_program_or_a_missing_symbol_only_degrades_its_hook() {
    let lab = Lab::new();
    let pod = lab.pod("pod", 1, 1);
    let agent = agent_without(
        "TRACER_WITHOUT=load:conntrack_begin,load:udp_fail_queue,load:walk,load:tcp_age,___neigh_create",
        &[],
    );
    let (state, reason) = hook(&agent, "drops");
    assert_eq!(state, "degraded", "{reason}");
    for lost in ["conntrack", "receive buffers", "disabled by TRACER_WITHOUT"] {
        assert!(reason.contains(lost), "{lost}: {reason}");
    }
    // The function may be inlined, or have another name.
    let (state, reason) = hook(&agent, "gc");
    assert_eq!(state, "degraded", "{reason}");
    assert!(
        reason.contains("forced collections count as gc=\"other\"")
            && reason.contains("no function ___neigh_create of its own"),
        "{reason}"
    );
    // These have stand-ins that are as exact.
    assert_eq!(hook(&agent, "neigh").0, "attached");
    if has_tracepoint("sock/inet_sk_error_report") {
        assert_eq!(hook(&agent, "tcp").0, "attached");
    } else {
        tests::skip("the state of the tcp hook: this kernel has no inet_sk_error_report");
    }
    let rules = Rules::drop(&pod.netns, "output", "udp dport 9");
    burst(&pod, Family::V4, 1, 1);
    let entries = Family::ALL.map(|family| {
        tests::entries::add(&pod, family, 2000..2010, "permanent");
        tests::entries::entries(&pod.netns, family).len()
    });
    eventually(Duration::from_secs(5), || {
        let metrics = agent.metrics();
        let labels = [&pod.labels()[..], &[("reason", "netfilter_drop")]].concat();
        let drops = metrics.count("tracer_pod_drops_total", &labels);
        let died = if has_drop_reasons() { rules.hits() } else { 0 };
        ensure(drops == died && rules.hits() > 0, || {
            format!("{drops} drops of {died}")
        })?;
        for (family, there) in Family::ALL.into_iter().zip(entries) {
            let shown = live(&metrics, &pod.labels(), family);
            ensure(shown == there, || format!("{shown} of {there} entries"))?;
        }
        Ok::<(), String>(())
    });
    agent.stop_cleanly();
}
