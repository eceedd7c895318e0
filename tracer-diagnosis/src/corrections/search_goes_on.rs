//! A server fails one name of a search, and the resolver gets an address for a later one in time.

use crate::causes::prelude::*;
use crate::thresholds::{NEARLY_ALL, SLOW_LOOKUP};

/// Resolvers repeat a failed query, and some give it a new id each time.
const MOST_TRIES: f64 = 2.0;

const ID: CauseId = CauseId::new("search-goes-on");
pub const CAUSE: Cause = Cause::new(&[ID], explain);

fn explain<'a>(evidence: &'a Evidence, symptom: &Symptom<'a>) -> Option<Explanation<'a>> {
    let pod = symptom
        .pod
        .filter(|_| symptom.lookup_cause() == Some(dns::Cause::Server) && !symptom.is_slow())?;
    let went_on = |name: &str| {
        let lookup = evidence.lookups.with_query(pod, name)?;
        let own = || lookup.steps.iter().filter(|step| step.name == name);
        let found = lookup.found().max_by_key(|step| step.count)?;
        let tries = own().map(|step| step.count).max()?;
        // Lookups in which this name got a normal answer show nothing about an error.
        (own().all(|step| step.answers.is_none() && found.age <= step.age + SLOW_LOOKUP)
            && lookup.seconds() < SLOW_LOOKUP
            // A server that fails slowly may answer from its cache in between.
            && own().all(|step| step.seconds < SLOW_LOOKUP)
            && (found.count as f64 + 1.0) * MOST_TRIES >= NEARLY_ALL * tries as f64)
            .then_some(())
    };
    let names = symptom.events.ranked(|event| event.name.as_deref());
    if names.is_empty() || !names.iter().all(|(name, _)| went_on(name).is_some()) {
        return None;
    }
    let describe = move |case: &Case| {
        Description {
        headline: format!("{} fails a name that {pod} tries, but a later name of the search list resolves", case.servers()),
        why: "the lookups end with an address in under a second. Other resolvers, such as musl, would stop at the error".to_owned(),
        ..Description::default()
    }
    };
    let explanation = Explanation::observed(ID, Hop::Name, Blame::Harmless, describe);
    Some(explanation.of([Object::Client(pod)]))
}
