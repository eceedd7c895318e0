//! Recognises the pods of a workload by their names, because deleted pods have no labels.

/// The characters of the parts that Kubernetes generates. Without vowels, they form no words.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";

/// True if this pod, `NS/NAME`, is named like those of a workload, `KIND/NS/NAME`.
pub(super) fn has_pod(workload: &str, pod: &str) -> bool {
    let (kind, name) = workload.split_once('/').unwrap_or_default();
    let Some(rest) = pod.strip_prefix(name).and_then(|of| of.strip_prefix('-')) else {
        return false;
    };
    let is_generated = |part: &str| part.len() >= 5 && part.chars().all(|c| GENERATED.contains(c));
    let is_number = |part: &str| part.parse::<u32>().is_ok();
    match (kind, rest.split_once('-')) {
        ("deployment", Some((template, own))) => is_generated(template) && is_generated(own),
        ("job", Some((index, own))) => is_number(index) && is_generated(own),
        ("statefulset", None) => is_number(rest),
        ("daemonset" | "replicaset" | "job", None) => is_generated(rest),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::has_pod;

    #[test]
    fn pods_of_a_workload_with_a_longer_name_do_not_count() {
        for (kind, own, other) in [
            ("deployment", "97f5f9545-tzt44", "cache-97f5f9545-tzt44"),
            ("deployment", "97f5f9545-tzt44", "agent-tzt44"),
            ("statefulset", "0", "db-0"),
            ("daemonset", "tzt44", "proxy"),
            ("job", "3-tzt44", "97f5f9545-tzt44"),
        ] {
            let has = |rest| has_pod(&format!("{kind}/shop/web"), &format!("shop/web-{rest}"));
            assert!(has(own) && !has(other), "{kind} {other}");
        }
    }
}
