//! Adds the selected calls to a verdict. The findings stay those of the plain question.

use std::collections::BTreeSet;

use anyhow::Result;
use tracer_model::{
    question::{PodName, Scope, Subject},
    recording::Recording,
};

use super::{
    Complaint,
    candidates::{self, Candidate},
    kind::Kind,
    matches,
    select::select,
};
use crate::Answers;
use crate::calls::{
    ends::Book,
    gaps, groups, rows,
    to::{Host, To},
};
use crate::evidence::{Failure, cluster::Cluster};
use crate::judge::{Judgement, Question, health::doubtful_calls};
use crate::query::{node_recording, single_node};
use crate::render::{complaint::sentences, verdict::verdict};
use crate::verdict::{
    Health, Verdict,
    complaint::Matched,
    finding::{Finding, Weight},
};
use crate::words::{argument, list};

/// Most rows that are listed if no call matches.
const MOST_ROWS: usize = 10;
/// What may give any error without a call of the subject.
const ALWAYS_REMAINS: &str =
    "the error may be older, come from another pod, or come from a call that the server made";

impl Complaint {
    /// The verdict on the answers of several nodes. It is an error if nothing is known about the subject.
    pub fn verdict(&self, answers: &Answers) -> Result<Verdict> {
        if self.is_empty() {
            return answers.verdict();
        }
        answers.about_subject(|cluster, question, judgement| {
            let asked = (Some(&*answers.subject), answers.limits());
            let plain = verdict(cluster, question, judgement, asked);
            self.add_to(plain, cluster, question, judgement)
        })
    }

    /// The verdict on one node, or on a pod of it.
    pub fn verdict_on_node(&self, recording: &Recording, pod: Option<&PodName>) -> Result<Verdict> {
        let plain = node_recording::verdict(recording, pod)?;
        if self.is_empty() {
            return Ok(plain);
        }
        let failures: Vec<Failure> = recording.events.iter().map(Failure::of).collect();
        let subject =
            (plain.pod.clone()).map_or_else(|| Subject::Node(plain.node.clone()), Subject::Pod);
        let scope = Scope::from_iter([subject]);
        let then = |cluster: &Cluster, question: &Question, judgement: &Judgement| {
            self.add_to(plain, cluster, question, judgement)
        };
        Ok(single_node::about(
            &recording.snapshot,
            &failures,
            &scope,
            then,
        ))
    }

    fn add_to(
        &self,
        verdict: Verdict,
        cluster: &Cluster,
        question: &Question,
        judgement: &Judgement,
    ) -> Verdict {
        let book = Book::of(cluster);
        let mut groups = groups::of(cluster, &book, judgement.entries(cluster, question));
        groups.sort_by_cached_key(rows::rank);
        let all = candidates::of(&groups, judgement);
        let selection = select(self, &all, &book);
        let describe = |places| matches::of(places, &all, &groups, &book, &verdict.findings);
        let ((best, matches_omitted), (others, _)) =
            (describe(&selection.matches), describe(&selection.others));
        let (count, unit) = matches::total(&selection.matches, &all);
        let mut matched = Matched {
            asked: self.asked(),
            is: (self.to.as_ref().filter(|_| self.is_subject)).map(|to| what_it_is(to, &book)),
            count,
            unit,
            matches: best,
            matches_omitted,
            others_count: matches::total(&selection.others, &all).0,
            others,
            window_seconds: gaps::period(cluster),
            missing: gaps::of(cluster, question, &groups, self.is_subject),
            has_peer: !selection.rows.is_empty(),
            is_peer_unknown: selection.is_peer_unknown,
            ..Matched::default()
        };
        matched.asked.notes.extend(selection.notes);
        matched.lookups = super::lookups::of(self, &matched, &book);
        if count == 0 {
            self.rule_out(&verdict, &all, &mut matched);
            // If the other end has no row, the calls to other ends are the evidence.
            let is_shown = |(place, _): &(usize, _)| {
                selection.rows.contains(place) || !matched.has_peer && !self.is_subject
            };
            let mut rows = groups.iter().enumerate().filter(is_shown);
            matched.calls = (rows.by_ref().take(MOST_ROWS))
                .map(|(_, group)| matches::figures(group, &book))
                .collect();
            matched.calls_omitted = rows.count();
        }
        let mut pairs = selection
            .rows
            .iter()
            .flat_map(|place| &groups[*place].pairs);
        let has_doubts = pairs.any(|pair| {
            pair.failed() > 0 || pair.entry.as_ref().is_some_and(|of| doubtful_calls(of) > 0)
        });
        self.finish(verdict, matched, has_doubts)
    }

    /// Says what it means that no call matches.
    fn rule_out(&self, verdict: &Verdict, all: &[Candidate], matched: &mut Matched) {
        let mut kinds: Vec<Kind> = self
            .errors()
            .iter()
            .flat_map(|of| of.kinds)
            .copied()
            .collect();
        kinds.sort_unstable();
        kinds.dedup_by_key(|kind| kind.meaning().title);
        // Such as a pod without a route, whose connects fail before they send a packet.
        let with_calls: BTreeSet<usize> = all.iter().flat_map(|of| &of.findings).copied().collect();
        let without_calls = verdict.findings.iter().enumerate().filter(|(place, of)| {
            !self.is_subject
                && matches!(of.weight, Weight::Elsewhere | Weight::Node)
                && !with_calls.contains(place)
        });
        let causes: BTreeSet<&str> = without_calls.map(|(_, of)| of.cause).collect();
        if !causes.is_empty() {
            let note = format!(
                "tracer cannot list the calls that fail by {} (below), so it rules nothing out",
                list(causes.iter())
            );
            matched.asked.notes.push(note);
        } else if !kinds.is_empty() && matched.others.is_empty() {
            // What was not watched is not ruled out.
            if verdict.is_complete && !matched.is_peer_unknown {
                matched.ruled_out = kinds.iter().map(|kind| kind.meaning().ruled_out).collect();
            }
            let of_kinds = kinds
                .iter()
                .map(|kind| format!("it may be about {}", kind.meaning().remains));
            matched.remains = [ALWAYS_REMAINS.to_owned()]
                .into_iter()
                .chain(of_kinds)
                .collect();
        }
    }

    /// `has_doubts`: true if any call with the other end that was asked for did not succeed.
    fn finish(&self, mut verdict: Verdict, mut matched: Matched, has_doubts: bool) -> Verdict {
        let explaining = put_first(&mut verdict.findings, &mut matched);
        if self.is_subject {
            // The other failures of the cluster are not about this address.
            verdict.findings.truncate(explaining);
            let addresses = || matched.all().flat_map(|of| &of.addresses);
            (verdict.calls).retain(|row| addresses().any(|at| row.server == Some(at.to_string())));
            (verdict.findings_omitted, verdict.all_clear) = (0, Vec::new());
            verdict.is_complete &= !matched.is_peer_unknown;
            verdict.doubts.clear();
            let is_seen =
                matched.has_peer && !matched.is_peer_unknown && verdict.watched.is_complete();
            verdict.health =
                Health::of_faults(verdict.findings.iter().map(|of| (of.weight, of.is_over)))
                    .unwrap_or(Health::without_fault(has_doubts, is_seen));
        }
        // "Nothing needs action" would contradict the user, and the matches replace the proof's peers.
        if verdict.has_no_fault() {
            // The matches have the same calls as the doubts, or better ones.
            let doubts = verdict.doubts.iter().filter(|_| matched.count == 0);
            let notes = verdict.proof.iter().flat_map(|of| &of.notes);
            verdict.all_clear = doubts.chain(notes).cloned().collect();
            if matched.count > 0 {
                (verdict.proof, verdict.unread) = (None, None);
            }
            // The error may have been read wrongly, so the calls that may be related count too.
            if matched.count > 0 || matched.others_count > 0 {
                verdict.health = Health::Warning;
            }
        }
        if let Some(first) = verdict.findings.first().filter(|_| explaining > 0) {
            verdict.next.clone_from(&first.next);
        }
        if let Some(to) = &self.to {
            verdict.calls_command = format!(
                "{} --to {}",
                verdict.calls_command,
                argument(&to.to_string())
            );
        }
        verdict.complaint = Some(matched);
        verdict.sentences = sentences(&verdict);
        verdict
    }
}

/// Moves the findings that explain the selected calls to the front, and returns their number.
fn put_first(findings: &mut Vec<Finding>, matched: &mut Matched) -> usize {
    let places: BTreeSet<usize> = matched.all().flat_map(|of| &of.findings).copied().collect();
    let mut all: Vec<_> = findings.drain(..).enumerate().collect();
    all.sort_by_key(|(place, _)| !places.contains(place));
    findings.extend(all.into_iter().map(|(_, finding)| finding));
    let selected = matched.matches.iter_mut().chain(&mut matched.others);
    for place in selected.flat_map(|of| &mut of.findings) {
        *place = places.range(..*place).count();
    }
    places.len()
}

/// What has an address or a name.
fn what_it_is(to: &To, book: &Book) -> String {
    let services = book
        .services()
        .filter(|(at, _)| to.has_address(at.ip()) || to.object_at(&book.server(*at)).is_some());
    let headless = (book
        .cluster
        .directory()
        .endpoints
        .iter()
        .map(|of| &*of.service))
    .filter(|name| to.is_service(name));
    let services: BTreeSet<&str> = services.map(|(_, name)| name).chain(headless).collect();
    match &to.host {
        _ if !services.is_empty() => format!("Service {}", list(services.iter())),
        Host::Range(range) => match range.host().map(|address| book.client(address)) {
            Some(end) if end.address.is_loopback() => {
                "a loopback address, which each pod has for itself".to_owned()
            }
            Some(end) if !end.is_unnamed() => end.described(),
            Some(_) => {
                "not the address of any pod, Service or node that tracer could read".to_owned()
            }
            None => "a range of addresses".to_owned(),
        },
        _ => "not a Service, a node, or a pod in this namespace".to_owned(),
    }
}
