//! The stages that need only the evidence of one node.

use crate::causes::explanation::{Blame, Explained};
use crate::causes::sensitivity::{Sensitivity, counts_if_asked};
use crate::causes::{self, lost, related};
use crate::evidence::cluster::Node;
use crate::expected::Expected;
use crate::locate::locator::Locator;
use crate::symptoms::{Symptom, resent};

/// Locates and explains these symptoms, and adds the bad states that no failure shows.
pub(super) fn explain_symptoms<'a>(
    node: Node<'a>,
    symptoms: Vec<Symptom<'a>>,
    sensitivity: Sensitivity,
    locator: &Locator<'a>,
) -> Vec<Explained<'a>> {
    let evidence = node.evidence;
    let rules = Expected::of(evidence, sensitivity);
    let locate = |mut symptom: Symptom<'a>| {
        locator.locate(node, &mut symptom);
        symptom
    };
    let expected = |(symptom, cause): Explained<'a>| {
        let cause = rules.recognise(&symptom, cause);
        (symptom, cause)
    };
    let explain = |symptom| expected(causes::explain(evidence, locate(symptom)));

    let (small, large): (Vec<_>, Vec<_>) =
        symptoms.into_iter().partition(|of| of.is_below_threshold);
    let mut all = related::join(evidence, large.into_iter().map(explain).collect());
    let paths = causes::bad_paths(evidence, &all).into_iter();
    all.extend(paths.map(|(symptom, cause)| (locate(symptom), cause)));
    all.extend(causes::of_facts(evidence, locate).into_iter().map(expected));
    if sensitivity == Sensitivity::Normal {
        all.retain(|(symptom, _)| !symptom.is_below_threshold);
        return all;
    }

    // These come last, so that they change no other explanation.
    all.extend(small.into_iter().map(explain));
    all.retain(|(symptom, cause)| {
        !symptom.is_below_threshold || counts_if_asked(evidence, symptom, cause)
    });
    let is_new = |(new, _): &Explained| {
        !all.iter().any(|(old, cause)| {
            (old.pod, old.called) == (new.pod, new.called)
                && cause.blame > Blame::Undecided
                && !old.is_slow()
        })
    };
    let lossy = resent::symptoms(evidence)
        .map(locate)
        .filter_map(lost::of_resent);
    let lossy: Vec<Explained> = lossy.filter(is_new).collect();
    all.extend(lossy);
    all
}
