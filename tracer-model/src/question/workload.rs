//! Recognises the pods of a workload by their names, because deleted pods have no labels.

/// The characters of the parts that Kubernetes generates. Without vowels, they form no words.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";
/// The API server cuts the start of a generated name to this length.
const LONGEST_BASE: usize = 58;
/// It then adds so many characters.
const RANDOM: usize = 5;

/// True if this pod, `NS/NAME`, is named like those of a workload, `KIND/NS/NAME`. For a custom kind, each usual pattern counts.
pub fn is_named_like_pod_of(workload: &str, pod: &str) -> bool {
    let (kind, name) = workload.split_once('/').unwrap_or_default();
    match (name.split_once('/'), pod.split_once('/')) {
        (Some((namespace, name)), Some((other, pod))) if namespace == other => {
            has_whole_name(kind, name, pod) || has_cut_name(kind, name, pod)
        }
        _ => false,
    }
}

fn is_random(part: &str) -> bool {
    part.chars().all(|c| GENERATED.contains(c))
}

fn is_number(part: &str) -> bool {
    part.parse::<u32>().is_ok()
}

fn has_whole_name(kind: &str, name: &str, pod: &str) -> bool {
    let Some(rest) = pod.strip_prefix(name).and_then(|of| of.strip_prefix('-')) else {
        return false;
    };
    let is_generated = |part: &str| part.len() >= RANDOM && is_random(part);
    // A CronJob names its Jobs after the minutes since 1970.
    let is_time = |part: &str| part.len() >= 8 && is_number(part);
    match (kind, &rest.split('-').collect::<Vec<_>>()[..]) {
        ("statefulset", [index]) => is_number(index),
        ("daemonset" | "replicaset" | "replicationcontroller" | "job", [own]) => is_generated(own),
        ("job", [index, own]) => is_number(index) && is_generated(own),
        ("cronjob", [time, own]) => is_time(time) && is_generated(own),
        ("cronjob", [time, index, own]) => is_time(time) && is_number(index) && is_generated(own),
        (
            "statefulset"
            | "daemonset"
            | "replicaset"
            | "replicationcontroller"
            | "job"
            | "cronjob",
            _,
        )
        | ("deployment" | "rollout", [_]) => false,
        (_, [template, own]) => is_generated(template) && is_generated(own),
        (_, [own]) => is_number(own) || is_generated(own),
        _ => false,
    }
}

/// Two workloads cannot be told apart if their names differ only in the part that is cut.
fn has_cut_name(kind: &str, name: &str, pod: &str) -> bool {
    let Some((base, own)) = pod.split_at_checked(LONGEST_BASE) else {
        return false;
    };
    if own.len() != RANDOM || !is_random(own) || kind == "statefulset" {
        return false;
    }
    // The pod of an indexed Job keeps its index, and loses more of the name.
    let indexed = base.strip_suffix('-').and_then(|of| of.rsplit_once('-'));
    let indexed =
        indexed.filter(|(_, index)| matches!(kind, "job" | "cronjob") && is_number(index));
    let fits = |base: &str| match base.strip_prefix(name).and_then(|of| of.strip_prefix('-')) {
        None => name.starts_with(base),
        Some("") => true,
        Some(part) => match kind {
            "daemonset" | "replicaset" | "replicationcontroller" | "job" => false,
            "cronjob" => is_number(part),
            _ => is_random(part),
        },
    };
    fits(base) || indexed.is_some_and(|(base, _)| fits(base))
}

#[cfg(test)]
mod tests {
    use super::is_named_like_pod_of as has_pod;

    #[test]
    fn pods_of_a_workload_with_a_longer_name_do_not_count() {
        for (kind, own, other) in [
            ("deployment", "97f5f9545-tzt44", "cache-97f5f9545-tzt44"),
            ("deployment", "97f5f9545-tzt44", "agent-tzt44"),
            ("statefulset", "0", "db-0"),
            ("daemonset", "tzt44", "proxy"),
            ("job", "3-tzt44", "97f5f9545-tzt44"),
            ("cronjob", "29453760-tzt44", "3-tzt44"),
            ("rollout", "97f5f9545-tzt44", "tzt44"),
            ("database", "0", "backup-0"),
        ] {
            let has = |rest| has_pod(&format!("{kind}/shop/web"), &format!("shop/web-{rest}"));
            assert!(has(own) && !has(other), "{kind} {other}");
        }
    }

    #[test]
    fn pods_are_recognised_however_long_the_name_is() {
        for (kind, middle) in [
            ("deployment", "-97f5f9545b-"),
            ("daemonset", "-"),
            ("cronjob", "-29453760-"),
        ] {
            for length in 40..70 {
                let name = "a".repeat(length);
                let pod = format!("shop/{:.58}tzt44", format!("{name}{middle}"));
                assert!(has_pod(&format!("{kind}/shop/{name}"), &pod), "{pod}");
                for other in [
                    format!("shop/b{name}"),
                    format!("dev/{name}"),
                    format!("shop/{name:.39}"),
                ] {
                    assert!(!has_pod(&format!("{kind}/{other}"), &pod), "{other} {pod}");
                }
            }
        }
        let name = "a".repeat(60);
        assert!(has_pod(
            &format!("job/shop/{name}"),
            &format!("shop/{name:.54}-12-tzt44")
        ));
    }
}
