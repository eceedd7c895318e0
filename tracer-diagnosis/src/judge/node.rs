//! The stages that need only the evidence of one node.

use crate::causes::explanation::{Blame, Explained};
use crate::causes::{self, lost, related};
use crate::corrections;
use crate::evidence::cluster::Node;
use crate::locate::locator::Locator;
use crate::symptoms::{Symptom, resent};

/// Locates and explains these symptoms, and adds the bad states that no failure shows.
pub(super) fn explain_symptoms<'a>(
    node: Node<'a>,
    symptoms: Vec<Symptom<'a>>,
    locator: &Locator<'a>,
) -> Vec<Explained<'a>> {
    let evidence = node.evidence;
    let locate = |mut symptom: Symptom<'a>| {
        locator.locate(node, &mut symptom);
        symptom
    };
    let explain =
        |symptom| corrections::apply(evidence, causes::explain(evidence, locate(symptom)));

    let (small, large): (Vec<_>, Vec<_>) = symptoms.into_iter().partition(|of| of.is_weak);
    let mut all = related::join(evidence, large.into_iter().map(explain).collect());
    let paths = causes::bad_paths(evidence, &all).into_iter();
    all.extend(paths.map(|(symptom, cause)| (locate(symptom), cause)));
    all.extend(causes::of_facts(evidence, locate));

    // These come last, so that they change no other explanation.
    all.extend(small.into_iter().map(explain));
    all.retain(|(symptom, _)| !(symptom.is_weak && symptom.is_slow()));
    let is_new = |(new, _): &Explained| {
        !all.iter().any(|(old, cause)| {
            (old.pod, old.called) == (new.pod, new.called)
                && cause.blame > Blame::Nobody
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
