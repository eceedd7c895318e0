//! Groups the failures of a node into symptoms. Nothing here looks for a cause.

pub mod bad_hop;
mod connecting;
pub mod count;
mod counted;
mod ended;
pub mod errors;
mod established;
mod flows;
mod group;
mod invalid;
pub mod lookups;
mod packets;
pub mod policies;
mod remote;
pub mod resent;
pub mod route;
mod sampled;
mod server;
pub mod symptom;
mod without_events;

pub use self::group::{Backends, Group, Owner, Source};
use self::packets::Requests;
pub use self::symptom::{Symptom, What};
use super::evidence::Evidence;

/// All symptoms of the window, in an order that depends on the evidence only.
pub fn group<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    collect(evidence, Requests::Faults)
}

/// The same with every dropped request, however routine. It matters if another node knows that its client fails.
pub fn with_all_requests<'a>(evidence: &'a Evidence) -> Vec<Symptom<'a>> {
    collect(evidence, Requests::All)
}

fn collect<'a>(evidence: &'a Evidence, requests: Requests) -> Vec<Symptom<'a>> {
    let mut symptoms = counted::symptoms(evidence);
    symptoms.extend(connecting::symptoms(evidence));
    symptoms.extend(established::symptoms(evidence));
    symptoms.extend(remote::unread(evidence));
    symptoms.extend(invalid::symptoms(evidence, &symptoms));
    symptoms.extend(without_events::of_clients(evidence, &symptoms));
    symptoms.extend(without_events::of_servers(evidence, &symptoms));
    symptoms.extend(without_events::of_dns_servers(evidence));
    let packets = packets::symptoms(evidence, &symptoms, requests);
    symptoms.extend(packets);
    symptoms
}
