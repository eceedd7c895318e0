//! The lookups of one name by one client, while it is not known whether they get an address.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use tracer_common::dns::{AnswerHead, Reply};
use tracer_model::event::NoAddress;

use super::name::DnsName;
use crate::{hooks::answers::Answer, host::resolv_conf::ResolvConf};

/// Nearly all searches take less than this. Nanoseconds.
pub const QUICK_NS: u64 = 50_000_000;

/// Lookups within this time are kept together. Nanoseconds.
const TOGETHER_NS: u64 = 100_000_000;
/// Maximum number of names that a search tries: one for each search domain, and the name itself.
const MOST_CANDIDATES: usize = 33;

/// The names that the application may have passed to its resolver, given a name that the resolver asks for. Bit N is set if
/// the first N labels are such a name (a *stem*).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stems(u128);

impl Stems {
    /// The name itself, or the name without a search domain. If the search list is unknown, any prefix of its labels.
    pub fn of(name: &DnsName, conf: Option<&ResolvConf>) -> Self {
        let all = name.count();
        let Some(conf) = conf else {
            return Self::up_to(all);
        };
        let shorter = conf.search.iter().filter_map(|domain| name.before(domain));
        Self(shorter.fold(1 << all, |bits, labels| bits | 1 << labels))
    }

    const fn up_to(labels: usize) -> Self {
        Self(u128::MAX >> (127 - labels) & !1)
    }

    /// The stems that two names share, if they have this many first labels in common.
    pub fn shared(self, other: Self, common: usize) -> Option<Self> {
        Some(Self(self.0 & other.0 & Self::up_to(common).0)).filter(|shared| shared.0 != 0)
    }

    /// True if the first `labels` labels form a stem.
    pub const fn has(self, labels: usize) -> bool {
        self.0 >> labels & 1 == 1
    }

    const fn longest(self) -> usize {
        self.0.ilog2() as usize
    }
}

/// A name that the resolver has tried, and the answers without an address.
struct Candidate {
    name: DnsName,
    ipv4: u64,
    ipv6: u64,
    /// Truncated answers. A complete answer may follow each of them.
    truncated: u64,
    answer: NoAddress,
    /// The kernel's tags of its questions that got NXDOMAIN, by family.
    tags: [Option<u64>; 2],
    /// By family: the lookups that have asked for it once, and may ask again. See [`Search::is_second_try`].
    first_tries: [u64; 2],
}

impl Candidate {
    /// How many of its IPv4 queries got NXDOMAIN. After an empty answer, the other family may have an address.
    fn denied(&self) -> u64 {
        if self.answer == NoAddress::Nxdomain {
            self.ipv4
        } else {
            0
        }
    }
}

/// Lookups that got no address.
#[derive(Clone, Debug)]
pub struct Miss {
    /// As the application wrote it.
    pub name: DnsName,
    /// The last answer, with the time of these lookups.
    pub head: AnswerHead,
    /// The server that gave it.
    pub server: SocketAddr,
    /// The number of lookups.
    pub lookups: u64,
    /// Why there is no address.
    pub answer: NoAddress,
    /// True if search domains were tried.
    pub searched: bool,
    /// True if the name itself was not among those that got an answer.
    pub only_searched: bool,
    /// The search domains for which no answer was seen.
    pub untried: Vec<String>,
    /// The search domain at which an empty answer ended the search, or `.` if the resolver has given up at that domain.
    pub stopped_at: Option<String>,
    /// The client's settings, if they are known.
    pub conf: Option<Arc<ResolvConf>>,
}

/// The lookups of one name by one client that have not got an address yet.
pub struct Search {
    /// Not empty.
    candidates: Vec<Candidate>,
    stems: Stems,
    conf: Option<Arc<ResolvConf>>,
    last: (AnswerHead, SocketAddr),
    /// The lookups that are not decided yet: their time and their number.
    waiting: VecDeque<(u64, u64)>,
    /// All lookups, decided or not.
    begun: u64,
    /// Answers that were NXDOMAIN.
    pub nxdomains: u64,
    /// False if an answer just before its first one may have been missed.
    is_whole: bool,
}

impl Search {
    /// The caller must call [`Self::add`] next.
    pub fn new(answer: &Answer, stems: Stems, conf: Option<Arc<ResolvConf>>) -> Self {
        Self {
            candidates: Vec::new(),
            stems,
            conf,
            last: (answer.head, answer.server()),
            waiting: VecDeque::new(),
            begun: 0,
            nxdomains: 0,
            is_whole: answer.head.is_continued != 0,
        }
    }

    /// The stems that are left if this name belongs to the search.
    pub fn shared(&self, name: &DnsName, stems: Stems) -> Option<Stems> {
        self.stems
            .shared(stems, self.candidates[0].name.common(name))
    }

    /// True if an answer for this name ends the search. The resolver may use another search list than the file shows.
    pub fn is_ended_by(&self, name: &DnsName, stems: Stems) -> bool {
        self.conf.is_none()
            || self.shared(name, stems).is_some()
            || self.candidates[0].name.common(name) == name.count()
    }

    /// Adds an answer without an address.
    pub fn add(&mut self, answer: &Answer, name: &DnsName, stems: Stems) {
        self.stems = stems;
        let is_second_try = self.is_second_try(answer, name);
        if !self.follows_last(answer) {
            for candidate in &mut self.candidates {
                candidate.first_tries = [0; 2];
            }
        }
        self.last = (answer.head, answer.server());
        let known = self.candidates.iter().position(|tried| tried.name == *name);
        if known.is_none() && self.candidates.len() < MOST_CANDIDATES {
            self.candidates.push(Candidate {
                name: name.clone(),
                ipv4: 0,
                ipv6: 0,
                truncated: 0,
                tags: [None; 2],
                first_tries: [0; 2],
                answer: NoAddress::Nxdomain,
            });
        }
        let place = known.unwrap_or(self.candidates.len() - 1);
        let candidate = &mut self.candidates[place];
        let kind = match answer.reply {
            Reply::Empty => NoAddress::Empty,
            Reply::Alias => NoAddress::Alias,
            Reply::Truncated => NoAddress::Truncated,
            _ => NoAddress::Nxdomain,
        };
        self.nxdomains += u64::from(answer.reply == Reply::NxDomain);
        candidate.tags[usize::from(answer.is_ipv6)] =
            (answer.reply == Reply::NxDomain).then_some(answer.head.tag);
        if !answer.is_ipv6 {
            candidate.answer = kind;
        }
        let count = match (answer.reply, answer.is_ipv6) {
            // Resolvers repeat such queries.
            (Reply::Error, _) | (Reply::Truncated, true) => return,
            (Reply::Truncated, false) => &mut candidate.truncated,
            (_, false) => &mut candidate.ipv4,
            (_, true) => &mut candidate.ipv6,
        };
        let first_tries = &mut candidate.first_tries[usize::from(answer.is_ipv6)];
        if is_second_try {
            *first_tries -= 1;
            return;
        }
        *first_tries += 1;
        *count += 1;
        // Otherwise, each lookup asks for a candidate once.
        if *count > self.begun {
            self.begun += 1;
            let now_ns = answer.head.ktime_ns;
            match self.waiting.back_mut() {
                Some((at, lookups)) if now_ns < *at + TOGETHER_NS => *lookups += 1,
                _ => self.waiting.push_back((now_ns, 1)),
            }
        }
    }

    /// True if this answer is for a lookup that has asked for this name before. glibc tries a name with enough dots before the search
    /// list, and again if that list has the domain `.`. Other resolvers do not, so the query must directly follow the last answer.
    fn is_second_try(&self, answer: &Answer, name: &DnsName) -> bool {
        let asks_twice =
            |conf: &Arc<ResolvConf>| conf.searches_root && name.count() > usize::from(conf.ndots);
        let is_open = |itself: &Candidate| {
            itself.name == *name && itself.first_tries[usize::from(answer.is_ipv6)] > 0
        };
        self.conf.as_ref().is_some_and(asks_twice)
            && self.itself().is_some_and(is_open)
            && self.follows_last(answer)
    }

    /// True if the process that got the last answer had sent this query by then, or did so at once.
    fn follows_last(&self, Answer { head, .. }: &Answer) -> bool {
        let asked_ns = head.ktime_ns.saturating_sub(u64::from(head.waited) << 10);
        head.pid == self.last.0.pid && asked_ns < self.last.0.ktime_ns + QUICK_NS
    }

    /// Takes back the latest lookup, if this address is the answer to its second try.
    pub fn note_address(&mut self, answer: &Answer, name: &DnsName) {
        if self.is_second_try(answer, name)
            && let Some((_, lookups)) = self.waiting.back_mut()
        {
            *lookups = lookups.saturating_sub(1);
            self.begun = self.begun.saturating_sub(1);
            for candidate in &mut self.candidates {
                candidate.ipv4 = candidate.ipv4.min(self.begun);
            }
        }
    }

    /// True if some of its lookups are not decided yet.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// True if the client's search list is known.
    pub const fn has_settings(&self) -> bool {
        self.conf.is_some()
    }

    /// The tags of the candidates with a search domain, once the name is known to have one of these stems. If the name fails
    /// later, the remaining candidates still show the failure.
    pub fn detours(&self, stems: Stems) -> impl Iterator<Item = u64> {
        let longer = self
            .candidates
            .iter()
            .filter(move |candidate| candidate.name.count() > stems.longest());
        longer.flat_map(|candidate| candidate.tags).flatten()
    }

    /// True if a question for an IPv4 address got no address.
    pub fn lacks_ipv4(&self) -> bool {
        self.candidates
            .iter()
            .any(|candidate| candidate.ipv4 + candidate.truncated > 0)
    }

    /// The name without a search domain, if it was tried.
    fn itself(&self) -> Option<&Candidate> {
        let mut candidates = self.candidates.iter();
        candidates.find(|candidate| candidate.name.count() == self.stems.longest())
    }

    /// True if the name itself was tried, and is not just the first name of a search that goes on.
    pub fn has_tried_itself(&self) -> bool {
        self.itself().is_some_and(|itself| match &self.conf {
            _ if self.candidates.len() > 1 => true,
            Some(_) => self.stems.0.is_power_of_two(),
            None => !itself.name.is_of_cluster(),
        })
    }

    /// True if `name` may be the search's second name. Some resolvers try the name itself first, whatever `ndots` is.
    fn may_go_on_with(&self, name: &DnsName) -> bool {
        matches!(&self.candidates[..], [only] if only.name != *name)
    }

    /// How many lookups are known to have tried every name. The others may still get an address.
    fn exhausted(&self) -> u64 {
        let (Some(conf), Some(_)) = (&self.conf, self.itself()) else {
            return 0;
        };
        let labels = self.stems.longest();
        // With fewer dots than `ndots`, the name itself is the last or the only one.
        let is_only = self.candidates.len() == 1
            && self.stems.0.is_power_of_two()
            && labels <= usize::from(conf.ndots);
        if !is_only && self.candidates.len() <= conf.search.len() {
            return 0;
        }
        let tried = self.candidates.iter().map(Candidate::denied);
        tried.min().unwrap_or_default()
    }

    fn candidate(&self, name: &DnsName) -> Option<&Candidate> {
        self.candidates
            .iter()
            .find(|candidate| candidate.name == *name)
    }

    /// True if a query for this name and this family got NXDOMAIN.
    pub fn was_denied(&self, name: &DnsName, is_ipv6: bool) -> bool {
        self.candidate(name)
            .is_some_and(|candidate| candidate.tags[usize::from(is_ipv6)].is_some())
    }

    /// Counts the lookups that failed before this name got an address. Those since `recent_ns` may still be under way.
    pub fn decide_before(&mut self, name: &DnsName, recent_ns: u64, miss: impl FnMut(Miss)) {
        if self.may_go_on_with(name) {
            return;
        }
        // The kernel mutes the names that successful lookups try in vain, so a failed lookup may not show all of its names.
        let both = self
            .itself()
            .zip(self.candidate(name))
            .filter(|_| self.has_settings());
        let failed = both.map_or(0, |(itself, found)| itself.denied().min(found.denied()));
        let certain_ns = if self.has_tried_itself() {
            u64::MAX
        } else {
            recent_ns
        };
        self.decide_up_to(self.exhausted().max(failed), 0, certain_ns, true, miss);
    }

    /// True if the resolver has no reason to go on. A search that breaks off in the middle has met another failure.
    fn has_failed(&self, asks_ipv4: bool) -> bool {
        let is_stopped = |candidate: &Candidate| candidate.answer != NoAddress::Nxdomain;
        let has_tried_all =
            |conf: &Arc<ResolvConf>| self.candidates.len() >= conf.search.len().max(2);
        (self.lacks_ipv4() || !asks_ipv4 && self.is_whole)
            && (self.itself().is_some()
                || self.candidates.last().is_some_and(is_stopped)
                || self.conf.as_ref().is_some_and(has_tried_all))
    }

    /// Decides the lookups that began before `until_ns`, and those before `certain_ns` that have tried every name.
    pub fn decide(
        &mut self,
        until_ns: u64,
        certain_ns: u64,
        asks_ipv4: bool,
        miss: impl FnMut(Miss),
    ) {
        self.decide_up_to(self.exhausted(), until_ns, certain_ns, asks_ipv4, miss);
    }

    /// `exhausted`: how many of all its lookups can no longer get an address.
    fn decide_up_to(
        &mut self,
        exhausted: u64,
        until_ns: u64,
        certain_ns: u64,
        asks_ipv4: bool,
        mut miss: impl FnMut(Miss),
    ) {
        let decided = self.begun - self.waiting.iter().map(|(_, lookups)| lookups).sum::<u64>();
        let mut certain = exhausted.saturating_sub(decided);
        let has_failed = self.has_failed(asks_ipv4);
        while let Some((at, waiting)) = self.waiting.front().copied() {
            let lookups = match at {
                _ if at < until_ns => waiting,
                _ if at < certain_ns => waiting.min(certain),
                _ => 0,
            };
            if lookups > 0 && has_failed {
                miss(self.miss(at, lookups));
            }
            certain = certain.saturating_sub(lookups);
            if lookups < waiting {
                self.waiting[0].1 -= lookups;
                break;
            }
            self.waiting.pop_front();
        }
    }

    /// True if all its lookups are decided, and it has had no answer since `since_ns`.
    pub fn is_idle(&self, since_ns: u64) -> bool {
        self.waiting.is_empty() && self.last.0.ktime_ns < since_ns
    }

    /// The labels of the wanted name. A single try below the first domain is a search if the domain `.` may have ended it.
    fn wanted_labels(&self) -> usize {
        let conf = self
            .conf
            .as_ref()
            .filter(|conf| conf.searches_root && self.candidates.len() == 1);
        let shorter = conf.and_then(|conf| self.candidates[0].name.before(conf.search.first()?));
        shorter.unwrap_or(self.stems.longest())
    }

    fn miss(&self, ktime_ns: u64, lookups: u64) -> Miss {
        let (labels, tried) = (self.wanted_labels(), || {
            self.candidates.iter().map(|of| &of.name)
        });
        let only_searched = tried().all(|name| name.count() != labels);
        let searched = tried().any(|name| name.count() != labels);
        let domains = self.conf.iter().flat_map(|conf| &conf.search);
        let untried: Vec<String> = domains
            .filter(|domain| tried().all(|name| name.before(domain) != Some(labels)))
            .cloned()
            .collect();
        let is_at_root = searched
            && (only_searched || !untried.is_empty())
            && self.conf.as_ref().is_some_and(|conf| conf.searches_root);
        let last = self.candidates.last().filter(|_| only_searched);
        let stopped_at = last
            .filter(|candidate| candidate.answer == NoAddress::Empty)
            .map(|candidate| {
                let (whole, own) = (
                    candidate.name.to_string(),
                    candidate.name.first(labels).to_string(),
                );
                whole[own.len()..].trim_start_matches('.').to_owned()
            });
        Miss {
            name: self.candidates[0].name.first(labels),
            head: AnswerHead {
                ktime_ns,
                ..self.last.0
            },
            server: self.last.1,
            lookups,
            answer: self
                .candidates
                .iter()
                .map(|candidate| candidate.answer)
                .max()
                .unwrap_or_default(),
            searched: self.candidates.len() > 1,
            only_searched,
            untried,
            stopped_at: stopped_at.or(is_at_root.then(|| ".".to_owned())),
            conf: self.conf.clone(),
        }
    }
}
