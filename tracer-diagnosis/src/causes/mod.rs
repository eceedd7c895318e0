//! The causes, one in each file, in a folder for each hop. A cause sees only a symptom and the evidence, so it applies to
//! lookups, connects, established connections and dropped packets alike.
//!
//! A new cause is a file, its `mod` line and an entry in [`CAUSES`]. Tests then ask for a section in `docs/causes.md` and a
//! recording.
//!
//! What all causes share is beside the folders: [`explanation`] is their result, `veto` and `choose` pick one, [`path`] has
//! the hops that its calls have passed, [`command`] and `plugin` make their commands,
//! [`proposals`] keeps what later passes find, and [`diagnoses`] indexes the explained symptoms.

pub(crate) mod choose;
pub mod command;
pub mod diagnoses;
pub mod explanation;

pub mod path;
pub(crate) mod plugin;
pub mod proposals;
pub(crate) mod related;
pub(crate) mod same_calls;
pub(crate) mod states;
pub(crate) mod tense;

mod client_pod {
    pub mod duplicate_address;
    pub mod local_ports;
    pub mod mesh_proxy;
    pub mod no_route;
    pub mod port_scan;
    pub mod send_only;
}
pub mod kubernetes;
pub mod lost;
pub(crate) mod name {
    pub mod dns_cache;
    pub mod dns_proxy;
    pub mod forwarding_loop;
    pub mod malformed_query;
    pub mod origin;
    pub mod search_list;
    pub mod server_error;
    pub mod silent_upstream;
    pub mod slow_upstream;
    pub mod unresolved;
    pub mod wrong_address;
}
mod network {
    pub mod bad_path;
    pub mod card_losses;
    pub mod delayed_lookups;
    pub mod idle;
    pub mod large_packets;
    pub mod lost_flows;
    pub mod neighbour_entry;
    pub mod next_hop;
    pub mod next_node;
    pub mod rejected;
    pub mod stalled_answers;
    pub mod takeover;
}
pub(crate) mod node {
    pub mod conntrack_full;
    pub mod conntrack_invalid;
    pub mod conntrack_missing;
    pub mod device_down;
    pub mod firewall;
    pub mod forwarding;
    pub mod kernel_drop;
    pub mod neighbour_table;
    pub mod network_policy;
    pub mod route;
    pub mod routes_deleted;
    pub mod source_ports;
}
mod old_address;
pub mod outside;
pub(crate) mod prelude;
pub mod protocol;
pub mod remote;
pub(crate) mod server_pod {
    pub mod accept_queue;
    pub mod agent_paused;
    pub mod closes;
    pub mod cpu;
    pub mod cpu_bursts;
    pub mod deleted_pod;
    pub mod lost_requests;
    pub mod no_keep_alive;
    pub mod plain_to_tls;
    pub mod port_closed;
    pub mod process;
    pub mod receive_buffer;
    pub mod resets;
    pub mod unread;
}
pub(crate) mod service {
    pub mod balancer;
    pub mod behind_service;
    pub mod deleted_backend;
    pub mod dns_backend;
    pub mod hairpin;
    pub mod host_port;
    pub mod no_endpoints;
    pub mod node_port;
    pub mod not_sent;
    pub mod other_address;
    pub mod refused_at_socket;
    pub mod stale_socket;
}
mod unknown;
mod veto;

use std::collections::BTreeSet;

use self::choose::choose;
use self::explanation::{Blame, Case, Cause, Description, Explained, Explanation, UNKNOWN};
pub use self::node::routes_deleted::context;
pub use self::server_pod::cpu_bursts::throttling_note;
use self::veto::is_possible;
use crate::evidence::Evidence;
use crate::evidence::drop_reasons::MEANINGS;
use crate::symptoms::Symptom;

/// The most specific first. That decides between two observations, or two inferences: see [`choose`].
const CAUSES: &[Cause] = &[
    node::neighbour_table::CAUSE,
    server_pod::agent_paused::CAUSE,
    client_pod::port_scan::CAUSE,
    client_pod::send_only::CAUSE,
    name::forwarding_loop::CAUSE,
    name::malformed_query::CAUSE,
    node::conntrack_invalid::CAUSE,
    node::conntrack_missing::CAUSE,
    server_pod::cpu_bursts::CAUSE,
    client_pod::mesh_proxy::OUTGOING,
    client_pod::mesh_proxy::ACCEPTED,
    client_pod::no_route::CAUSE,
    client_pod::local_ports::CAUSE,
    client_pod::duplicate_address::CAUSE,
    network::neighbour_entry::CAUSE,
    service::host_port::CAUSE,
    service::stale_socket::CAUSE,
    service::deleted_backend::CAUSE,
    service::dns_backend::STALE_ENTRY,
    name::dns_cache::CAUSE,
    name::wrong_address::CAUSE,
    service::behind_service::CAUSE,
    service::not_sent::CAUSE,
    service::no_endpoints::CAUSE,
    service::node_port::CAUSE,
    service::refused_at_socket::CAUSE,
    name::dns_proxy::CAUSE,
    node::network_policy::CAUSE,
    node::source_ports::CAUSE,
    node::conntrack_full::CAUSE,
    node::firewall::CAUSE,
    server_pod::deleted_pod::CAUSE,
    node::device_down::CAUSE,
    node::forwarding::CAUSE,
    node::routes_deleted::CAUSE,
    node::route::CAUSE,
    service::hairpin::CAUSE,
    service::other_address::CAUSE,
    server_pod::process::CAUSE,
    server_pod::cpu::CAUSE,
    server_pod::accept_queue::CAUSE,
    server_pod::unread::CAUSE,
    server_pod::receive_buffer::CAUSE,
    client_pod::mesh_proxy::INCOMING,
    network::takeover::CAUSE,
    server_pod::port_closed::CAUSE,
    network::rejected::CAUSE,
    network::next_hop::CAUSE,
    node::kernel_drop::CAUSE,
    node::network_policy::WITHOUT_DROP,
    network::large_packets::CAUSE,
    network::idle::CAUSE,
    network::next_node::CAUSE,
    network::bad_path::CAUSE,
    network::lost_flows::CAUSE,
    network::delayed_lookups::CAUSE,
    network::stalled_answers::CAUSE,
    server_pod::no_keep_alive::CAUSE,
    server_pod::plain_to_tls::CAUSE,
    server_pod::closes::CAUSE,
    server_pod::resets::CAUSE,
    name::unresolved::CAUSE,
    name::origin::CAUSE,
    name::silent_upstream::CAUSE,
    name::slow_upstream::CAUSE,
    service::dns_backend::ONE_REPLICA,
    name::server_error::CAUSE,
    name::search_list::CAUSE,
];

/// The ids of all causes.
pub(crate) fn ids() -> BTreeSet<&'static str> {
    let of_drops = MEANINGS.iter().filter_map(|of| Some(of.cause.as_ref()?.id));
    let own = CAUSES.iter().flat_map(|cause| cause.ids).copied();
    own.chain(of_drops)
        .chain(kubernetes::IDS)
        .chain(lost::IDS)
        .chain(outside::IDS)
        .chain(protocol::IDS)
        .chain([UNKNOWN])
        .map(|id| id.name)
        .collect()
}

/// A cause in words.
pub fn describe(explanation: &Explanation, case: &Case) -> Description {
    let mut description = (explanation.describe)(case);
    if let Some(note) =
        client_pod::mesh_proxy::note(case).filter(|_| explanation.blame > Blame::Nobody)
    {
        description.why = format!("{}. {note}", description.why);
    }
    let notes = [
        node::network_policy::note(case, explanation).map(str::to_owned),
        service::balancer::note(case),
    ];
    for note in notes.into_iter().flatten() {
        description.why = format!("{}. {note}", description.why);
    }
    if explanation.blame > Blame::Nobody {
        name::origin::words::add(case, explanation, &mut description);
    }
    if case.main().mostly(|event| event.dialogue.unsure) {
        description.unknown = Some("whether the server's only record after each TLS handshake is a session ticket, as tracer assumes, or the answer: the client's log shows that".into());
    } else if case
        .main()
        .mostly(|event| event.may_be_message() && event.circumstances.request_read != Some(false))
    {
        description.unknown = Some("whether the client needs an answer, which TLS hides: the idle timeout of a client that only sends looks like the timeout of a request".into());
    }
    description
}

/// The cause of a symptom, by the evidence of its node.
pub fn explain<'a>(evidence: &'a Evidence, symptom: Symptom<'a>) -> Explained<'a> {
    let candidates = CAUSES
        .iter()
        .filter_map(|cause| (cause.explain)(evidence, &symptom));
    let known = choose(candidates, |of| is_possible(evidence, &symptom, of));
    let explanation = known.unwrap_or_else(|| unknown::explain(evidence, &symptom));
    (symptom, explanation)
}

/// The paths that lose or delay packets, unless these failures show that already.
pub fn bad_paths<'a>(evidence: &'a Evidence, failures: &[Explained]) -> Vec<Explained<'a>> {
    network::bad_path::states(evidence, failures)
}

/// The missing names and the bad states of a node. They have their causes from the start.
pub fn of_facts<'a>(
    evidence: &'a Evidence,
    locate: impl Fn(Symptom<'a>) -> Symptom<'a>,
) -> Vec<Explained<'a>> {
    let mut all: Vec<Explained> = name::unresolved::symptoms(evidence, locate).collect();
    all.extend(name::search_list::states(evidence));
    all.extend(client_pod::no_route::states(evidence));
    all.extend(node::neighbour_table::states(evidence));
    all.extend(node::conntrack_full::state(evidence));
    all.extend(client_pod::duplicate_address::states(evidence));
    all
}
