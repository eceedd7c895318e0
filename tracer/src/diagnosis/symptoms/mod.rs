//! Groups the failures of a node into symptoms. Nothing here looks for a cause.

mod counted;
mod established;
mod flows;
mod packets;
mod remote;
pub mod symptom;

pub use self::symptom::{Symptom, What};
use super::evidence::Evidence;

/// All symptoms of the window, in an order that depends on the evidence only.
pub fn group<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    let mut symptoms = counted::symptoms(evidence);
    symptoms.extend(established::symptoms(evidence));
    symptoms.extend(remote::unread(evidence));
    let packets = packets::symptoms(evidence, &symptoms);
    symptoms.extend(packets);
    symptoms
}
