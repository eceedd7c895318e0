//! Finds the DNS servers of this node that answer every query at once. If their clients wait, the time is lost on the way.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_common::dns::{Counts, Outcome};
use tracer_model::owner::Owner;

/// Added to the window, because the node of a client may have been asked this much earlier.
const SPREAD: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct DnsServers {
    /// For each server: the count of its queries, and the count of queries whose answer was not timed.
    counts: HashMap<Arc<Owner>, [Counter; 2]>,
}

#[derive(Clone, Copy, Default)]
struct Counter {
    value: u64,
    changed: Option<Instant>,
}

impl Counter {
    /// Stores the current value. True if the counter has changed in the last `within`.
    fn update(&mut self, value: u64, now: Instant, within: Duration) -> bool {
        if value != self.value {
            (self.value, self.changed) = (value, Some(now));
        }
        self.changed.is_some_and(|at| now < at + within)
    }
}

impl DnsServers {
    /// `NS/NAME` of each server that answers at once. `may_be_slow` returns whether a server may have given a slow answer
    /// within the given time.
    pub fn prompt<'a>(
        &mut self,
        pods: impl Iterator<Item = (&'a Arc<Owner>, &'a Counts)>,
        now: Instant,
        window: Duration,
        may_be_slow: impl Fn(&Owner, Duration) -> bool,
    ) -> Vec<String> {
        let mut earlier = std::mem::take(&mut self.counts);
        let mut prompt = Vec::new();
        for (pod, counts) in pods.filter(|(_, counts)| counts.received > 0) {
            let [mut queries, mut untimed] = earlier.remove(pod).unwrap_or_default();
            let missed = counts.served[Outcome::Timeout as usize] + counts.served_untracked;
            let has_missed = untimed.update(missed, now, window + SPREAD);
            if queries.update(counts.received, now, window)
                && !has_missed
                && !may_be_slow(pod, window + SPREAD)
            {
                prompt.push(pod.to_string());
            }
            self.counts.insert(pod.clone(), [queries, untimed]);
        }
        prompt.sort();
        prompt
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_prompt_only_while_all_its_answers_are_timed_and_fast() {
        let pod = Arc::new(Owner::from_labels("kube-system".into(), "dns".into(), None));
        let (mut servers, start) = (DnsServers::default(), Instant::now());
        for (second, received, served_untracked, is_slow, is_prompt) in [
            (0, 0, 0, false, false),
            (1, 5, 0, false, true),
            (2, 6, 0, true, false),
            (70, 6, 0, false, false),
            (71, 7, 1, false, false),
            (150, 8, 1, false, false),
            (170, 9, 1, false, true),
        ] {
            let counts = Counts {
                received,
                served_untracked,
                ..Counts::default()
            };
            let (pods, now) = (
                std::iter::once((&pod, &counts)),
                start + Duration::from_secs(second),
            );
            let prompt = servers.prompt(pods, now, Duration::from_mins(1), |_, _| is_slow);
            assert_eq!(prompt == ["kube-system/dns"], is_prompt, "second {second}");
        }
    }
}
