//! No pass changes the result of another. It reads the explanations so far, and returns its own as proposals.
//! They are kept side by side, and for each symptom the latest one counts.

use std::collections::HashMap;
use std::hash::Hash;
use std::rc::Rc;

use super::explanation::Explanation;
use crate::symptoms::Symptom;

/// A symptom among those of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    /// The number of its node.
    pub node: usize,
    /// Its place among the symptoms of that node.
    pub symptom: usize,
}

/// A symptom of the node, and its explanation so far.
pub type Known<'s, 'a> = (&'s Symptom<'a>, &'s Explanation<'a>);

/// The places of the symptoms for which this holds.
pub fn places(known: &[Known], holds: impl Fn(&Symptom, &Explanation) -> bool) -> Vec<usize> {
    (0..known.len())
        .filter(|at| holds(known[*at].0, known[*at].1))
        .collect()
}

/// What one pass proposes. `P` is the place of a symptom.
pub type Proposals<'a, P = Place> = Vec<(P, Explanation<'a>)>;

/// The proposals of all passes so far, in their order.
pub struct Proposed<'a, P = Place>(Vec<HashMap<P, Rc<Explanation<'a>>>>);

impl<P> Default for Proposed<'_, P> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'a, P: Eq + Hash> Proposed<'a, P> {
    /// Runs the next pass. Of its proposals for one symptom, the later counts.
    #[must_use]
    pub fn then(mut self, pass: impl FnOnce(&Self) -> Proposals<'a, P>) -> Self {
        let proposals = pass(&self).into_iter();
        let own = proposals.map(|(place, cause)| (place, Rc::new(cause)));
        self.0.push(own.collect());
        self
    }

    /// The proposal that counts for this symptom, if there is any.
    pub fn latest(&self, place: &P) -> Option<&Rc<Explanation<'a>>> {
        self.0.iter().rev().find_map(|pass| pass.get(place))
    }

    /// The explanation that counts for a symptom whose first one is `own`.
    pub fn or<'s>(&'s self, place: &P, own: &'s Explanation<'a>) -> &'s Explanation<'a> {
        self.latest(place).map_or(own, Rc::as_ref)
    }
}
