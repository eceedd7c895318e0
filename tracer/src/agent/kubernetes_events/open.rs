//! The events that say a fault goes on. The agent remembers them, so that it can mark them as over.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    time::{Duration, SystemTime},
};

use tracer_diagnosis::notice::{MOST, PodNotice};

use super::{
    failing::{CALM, LONG},
    object::key,
};

/// By default, the API server deletes an event after this time. With the rate limit, this also bounds the list.
const EXPIRY: Duration = Duration::from_hours(1);

/// An event that this agent has written.
#[derive(Clone, Debug)]
pub struct Written {
    /// The name of the object.
    pub name: String,
    /// Its content, with the time of the latest failure.
    pub content: PodNotice,
    at: SystemTime,
}

#[derive(Default)]
pub struct OpenEvents {
    /// By the pod and the event's name. A new pod of the same name has another event.
    open: BTreeMap<(String, String), Written>,
    /// The names of those that have ended once, and when they were written.
    ended: HashMap<String, SystemTime>,
}

/// The namespace and the name of the pod.
pub fn names(of: &PodNotice) -> (&str, &str) {
    of.pod.split_once('/').unwrap_or_default()
}

impl OpenEvents {
    pub fn insert(&mut self, name: String, content: PodNotice, at: SystemTime) {
        let key = (content.pod.clone(), name.clone());
        self.open.insert(key, Written { name, content, at });
    }

    pub fn remove(&mut self, event: &Written) {
        self.ended.insert(event.name.clone(), event.at);
        self.open
            .remove(&(event.content.pod.clone(), event.name.clone()));
    }

    fn find(&self, like: &PodNotice) -> Option<&PodNotice> {
        let mut all = self.open.values().map(|of| &of.content);
        all.find(|of| of.pod == like.pod && of.notice.cause == like.notice.cause)
    }

    /// One notice for each event, in the order of sending: the worst first, then the namespaces with the fewest events.
    pub fn queue(&self, lasting: Vec<PodNotice>) -> Vec<PodNotice> {
        let mut queue: Vec<(usize, PodNotice)> = Vec::new();
        let mut counts: HashMap<String, usize> = HashMap::new();
        for event in self.open.values() {
            *counts
                .entry(names(&event.content).0.to_owned())
                .or_default() += 1;
        }
        for mut new in lasting {
            let same = queue
                .iter_mut()
                .find(|(_, of)| of.pod == new.pod && key(of) == key(&new));
            if let Some((_, same)) = same {
                same.notice.hits.append(&mut new.notice.hits);
                same.notice.hits.truncate(MOST);
                continue;
            }
            // A short pause is not the end. `ended` decides that.
            new.notice.is_over = false;
            // The evidence may reach back for only one window.
            let earlier = self.find(&new).and_then(|of| of.notice.since);
            new.notice.since = earlier.into_iter().chain(new.notice.since).min();
            let count = counts.entry(names(&new).0.to_owned()).or_default();
            *count += 1;
            queue.push((*count, new));
        }
        queue.sort_by_key(|(rank, of)| (Reverse(of.notice.weight), *rank));
        queue.into_iter().map(|(_, of)| of).collect()
    }

    /// The events whose fault is over. `current`: the notices of all findings. `is_affected`: true if a finding has this
    /// pod, even without a notice.
    pub fn ended(
        &mut self,
        current: &[&PodNotice],
        is_affected: impl Fn(&str) -> bool,
        now: SystemTime,
    ) -> Vec<Written> {
        let age = |time| now.duration_since(time).unwrap_or_default();
        self.open.retain(|_, of| age(of.at) < EXPIRY);
        self.ended.retain(|_, at| age(*at) < EXPIRY);
        for Written { content, .. } in self.open.values_mut() {
            let same = current
                .iter()
                .filter(|of| of.pod == content.pod && of.notice.cause == content.notice.cause);
            content.notice.last = same
                .filter_map(|of| of.notice.last)
                .chain(content.notice.last)
                .max();
        }
        let has_ended = |event: &&Written| {
            let PodNotice { pod, notice, .. } = &event.content;
            let last = SystemTime::UNIX_EPOCH
                + Duration::from_secs(notice.last.unwrap_or_default().into());
            let mut own = current.iter().filter(|of| of.pod == *pod).peekable();
            // A fault that comes and goes must not use up the events of the node.
            let has_returned = self.ended.contains_key(&event.name);
            // A pod that now fails for another cause must not look repaired, so that cause needs its event first.
            age(last) >= if has_returned { CALM } else { LONG }
                && (own.peek().is_some() || !is_affected(pod))
                && own.all(|of| {
                    of.notice.is_over || of.notice.cause != notice.cause && self.find(of).is_some()
                })
        };
        self.open.values().filter(has_ended).cloned().collect()
    }
}
