//! The diagnosis on real recordings, and on made-up evidence for what a lab cannot produce at will.
//!
//! These are not unit tests, so that they share the compiled judge with the binary.

mod advice;
mod all_verdicts;
mod changes;
mod cluster;
mod commands;
mod connects;
mod contrast;
mod dns_cache;
mod error_texts;
mod facts;
mod lookups;
mod merging;
mod mesh;
mod never_fine;
mod node_facts;
mod not_fine;
mod output;
mod queries;
mod recorded;
mod redaction;
mod repairs;
mod replaced;
mod saved;
mod scene;
mod served;
mod shares;
mod shortages;
mod single_calls;
mod tables;
mod weights;

use serde_json::json;
use tracer_diagnosis::{Health, Verdict, recordings, verdict::finding::Weight};
use tracer_model::rule::Rule;

use self::scene::{Scene, time};

/// The ids of the causes, the worst first.
fn causes(verdict: &Verdict) -> Vec<&str> {
    verdict
        .findings
        .iter()
        .map(|finding| finding.cause)
        .collect()
}

/// Checks that the first sentence has all these words.
#[track_caller]
fn says(verdict: &Verdict, words: &[&str]) {
    let sentence = verdict.findings[0].sentence.to_lowercase();
    for words in words {
        assert!(
            sentence.contains(&words.to_lowercase()),
            "{words:?} in: {sentence}"
        );
    }
}
