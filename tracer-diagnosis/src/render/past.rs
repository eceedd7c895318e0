//! The words of a fault that is over, whatever its cause: they are in the past tense, and advise no repair.

use crate::command::{Action, Command};
use crate::evidence::Evidence;
use crate::explanation::Description;
use crate::fault::Fault;
use crate::thresholds::OVER_AFTER;
use crate::words::seconds_between;

/// Verbs of causes that cannot be mistaken for a noun, with their past tense.
const VERBS: [(&str, &str); 32] = [
    ("is", "was"),
    ("are", "were"),
    ("has", "had"),
    ("does", "did"),
    ("cannot", "could not"),
    ("gets", "got"),
    ("asks", "asked"),
    ("sends", "sent"),
    ("listens", "listened"),
    ("selects", "selected"),
    ("runs", "ran"),
    ("lacks", "lacked"),
    ("loses", "lost"),
    ("fails", "failed"),
    ("goes", "went"),
    ("comes", "came"),
    ("keeps", "kept"),
    ("blocks", "blocked"),
    ("rejects", "rejected"),
    ("refuses", "refused"),
    ("allows", "allowed"),
    ("denies", "denied"),
    ("ignores", "ignored"),
    ("exists", "existed"),
    ("finds", "found"),
    ("knows", "knew"),
    ("declares", "declared"),
    ("reaches", "reached"),
    ("arrives", "arrived"),
    ("throttles", "throttled"),
    ("captures", "captured"),
    ("forgets", "forgot"),
];

/// The verbs with which causes begin their advice.
const ADVICE: [&str; 15] = [
    "allow", "bind", "change", "correct", "create", "end", "give", "let", "lower", "make", "raise",
    "remove", "restart", "run", "set",
];

/// Rewrites the description of a fault that is over.
pub(super) fn rewrite(description: &mut Description, fault: &Fault, evidence: &Evidence) {
    description.headline = past_tense(&description.headline);
    description.why = past_tense(&description.why);
    // A single burst has ended by itself, and may come again.
    let times = fault.first().zip(fault.last());
    if times.is_some_and(|(first, last)| seconds_between(first, last) < OVER_AFTER) {
        return;
    }
    description.why = without_advice(&description.why);
    let commands = &mut description.commands;
    commands.retain(|of| of.action != Action::Change);
    if commands.is_empty() {
        commands.push(if evidence.counters.is_in_cluster() {
            Command::kubectl("tracer why -A --since 1h")
        } else {
            Command::tracer(evidence, "why --since 1h")
        });
    }
}

/// Ends each sentence before its first imperative clause.
fn without_advice(text: &str) -> String {
    let is_advice = |clause: &str| {
        let word = clause.split(' ').next().unwrap_or_default();
        ADVICE.iter().any(|verb| word.eq_ignore_ascii_case(verb))
    };
    let sentences = text.split(". ").enumerate();
    let facts = sentences
        .filter(|(place, of)| *place == 0 || !is_advice(of))
        .map(|(_, sentence)| {
            let marks = ["; ", ": ", ", so "]
                .into_iter()
                .flat_map(|mark| sentence.match_indices(mark));
            let advice = marks.filter(|(at, mark)| is_advice(&sentence[at + mark.len()..]));
            advice.min().map_or(sentence, |(at, _)| &sentence[..at])
        });
    facts.collect::<Vec<_>>().join(". ")
}

/// Changes only the first sentence, which has the state. Later ones explain how things work in general.
fn past_tense(text: &str) -> String {
    let (first, rest) = text.split_at(text.find(". ").unwrap_or(text.len()));
    let mut is_quoted = false;
    let words = first.split(' ').map(|word| {
        is_quoted ^= word.matches(['"', '`']).count() % 2 == 1;
        let verb = VERBS
            .iter()
            .find(|(present, _)| *present == word && !is_quoted);
        verb.map_or(word, |(_, past)| past)
    });
    words.collect::<Vec<_>>().join(" ") + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_goes_and_evidence_stays() {
        assert_eq!(
            without_advice(
                "it was Local: 2 pods; run a pod, or set it. Set that. It settled; runs failed"
            ),
            "it was Local: 2 pods. It settled; runs failed"
        );
    }

    #[test]
    fn names_quotes_and_general_truths_keep_their_words() {
        assert_eq!(
            past_tense(r#"shop/is has the rule "it is off" and is down. A pod has one"#),
            r#"shop/is had the rule "it is off" and was down. A pod has one"#
        );
    }
}
