//! What changed, in a cluster that also has new nodes, pods and rules.

use super::traffic::load;

#[test]
fn only_the_change_that_matters_gets_a_line() {
    for (name, words) in [
        (
            "changed-policy",
            "after NetworkPolicy s101/default-deny-ingress was created",
        ),
        (
            "changed-forwarding",
            "ip_forward was set to 0 on node node2; it flaps",
        ),
        (
            "changed-service",
            "after Service s127/gateway was changed (by kubectl-patch)",
        ),
        ("changed-pod", "pod s148/api-789ffc8f6d-tvfvl ended"),
    ] {
        let lines = &load(name).verdict().unwrap().findings[0].changed;
        assert!(
            matches!(&lines[..], [only] if only.text.contains(words)),
            "{name}: {lines:?}"
        );
    }
}
