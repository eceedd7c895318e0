//! The causes, one in each file, in a folder for each hop. A cause sees only a symptom and the evidence, so it applies to
//! lookups, connects, established connections and dropped packets alike.
//!
//! A new cause is a file, its `mod` line and an entry in [`CAUSES`]. Tests then ask for a section in `docs/causes.md` and a
//! recording.
//!
//! What all causes share is beside the folders: [`explanation`] is their result, `choose` picks one, [`command`] and `plugin`
//! make their commands, [`sensitivity`] decides how much must fail, and [`diagnoses`] indexes the explained symptoms.

pub(crate) mod choose;
pub mod command;
pub mod diagnoses;
pub mod explanation;
pub(crate) mod plugin;
pub mod sensitivity;
pub(crate) mod states;

mod client_pod {
    pub mod duplicate_address;
    pub mod local_ports;
    pub mod mesh_proxy;
    pub mod no_route;
}
pub mod kubernetes;
pub mod lost;
mod name {
    pub mod dns_cache;
    pub mod forwarding_loop;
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
    pub mod next_hop;
    pub mod next_node;
    pub mod rejected;
    pub mod stalled_answers;
    pub mod takeover;
}
mod node {
    pub mod conntrack_full;
    pub mod conntrack_invalid;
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
pub(crate) mod prelude;
pub mod protocol;
pub mod remote;
mod server_pod {
    pub mod accept_queue;
    pub mod closes;
    pub mod cpu;
    pub mod cpu_bursts;
    pub mod deleted_pod;
    pub mod lost_requests;
    pub mod no_keep_alive;
    pub mod port_closed;
    pub mod process;
    pub mod receive_buffer;
    pub mod resets;
    pub mod unread;
}
pub(crate) mod service {
    pub mod deleted_backend;
    pub mod dns_backend;
    pub mod hairpin;
    pub mod no_endpoints;
    pub mod not_sent;
    pub mod other_address;
    pub mod refused_at_socket;
    pub mod stale_socket;
}
mod unknown;

use std::collections::{BTreeSet, HashMap};

use tracer_model::rule::Rule;

use self::choose::choose;
use self::explanation::{Blame, Case, Cause, Description, Explained, Explanation, UNKNOWN};
pub use self::node::routes_deleted::context;
use self::sensitivity::{Sensitivity, counts_if_asked};
pub use self::server_pod::cpu_bursts::throttling_note;
use crate::evidence::Evidence;
use crate::evidence::drop_reasons::MEANINGS;
use crate::expected;
use crate::locate::{path::is_possible, traced::Locator};
use crate::symptoms::{Symptom, resent};

/// The most specific first. That decides between two observations, or two inferences: see [`choose`].
const CAUSES: &[Cause] = &[
    node::neighbour_table::CAUSE,
    name::forwarding_loop::CAUSE,
    node::conntrack_invalid::CAUSE,
    server_pod::cpu_bursts::CAUSE,
    expected::agent_paused::CAUSE,
    expected::port_scan::CAUSE,
    expected::fallback::CAUSE,
    client_pod::mesh_proxy::OUTGOING,
    expected::starting::CAUSE,
    expected::restart::CAUSE,
    expected::rollout::CAUSE,
    expected::unanswered::CAUSE,
    expected::retried::CAUSE,
    expected::send_only::CAUSE,
    client_pod::mesh_proxy::ACCEPTED,
    client_pod::no_route::CAUSE,
    client_pod::local_ports::CAUSE,
    client_pod::duplicate_address::CAUSE,
    service::stale_socket::CAUSE,
    service::deleted_backend::CAUSE,
    service::dns_backend::STALE_ENTRY,
    name::dns_cache::CAUSE,
    name::wrong_address::CAUSE,
    service::not_sent::CAUSE,
    service::no_endpoints::CAUSE,
    service::refused_at_socket::CAUSE,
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
    server_pod::closes::CAUSE,
    server_pod::resets::CAUSE,
    name::silent_upstream::CAUSE,
    name::slow_upstream::CAUSE,
    name::unresolved::CAUSE,
    service::dns_backend::ONE_REPLICA,
    name::server_error::CAUSE,
    name::search_list::CAUSE,
];

/// All ids that a finding may have.
pub fn ids() -> BTreeSet<&'static str> {
    let of_drops = MEANINGS.iter().filter_map(|of| Some(of.cause.as_ref()?.id));
    let own = CAUSES.iter().flat_map(|cause| cause.ids).copied();
    own.chain(expected::lifecycle::IDS)
        .chain(of_drops)
        .chain(kubernetes::IDS)
        .chain(lost::IDS)
        .chain(protocol::IDS)
        .chain([UNKNOWN])
        .collect()
}

/// A cause in words.
pub fn describe(explanation: &Explanation, case: &Case) -> Description {
    let mut description = (explanation.describe)(case);
    if let Some(note) =
        client_pod::mesh_proxy::note(case).filter(|_| explanation.blame > Blame::Undecided)
    {
        description.why = format!("{}. {note}", description.why);
    }
    if case.main().mostly(|event| event.dialogue.unsure) {
        description.unknown = Some("whether the server's only record after each TLS handshake is a session ticket, as tracer assumes, or the answer: the client's log shows that".into());
    } else if explanation.blame > Blame::Undecided
        && case.main().mostly(|event| {
            event.may_be_message() && event.circumstances.request_read != Some(false)
        })
    {
        description.unknown = Some("whether the client needs an answer, which TLS hides: one that only sends, such as a log shipper, looks the same at an idle timeout".into());
    }
    description
}

/// Finds the cause of each symptom, and adds the bad states that no failure shows.
pub fn explain<'a>(
    evidence: &'a Evidence,
    symptoms: Vec<Symptom<'a>>,
    sensitivity: Sensitivity,
    locator: Option<Locator<'_, 'a>>,
) -> Vec<Explained<'a>> {
    let located = |mut symptom: Symptom<'a>| {
        locator.inspect(|of| of.locate(evidence, &mut symptom));
        symptom
    };
    let cause = |symptom: Symptom<'a>| {
        let symptom = located(symptom);
        let candidates = CAUSES
            .iter()
            .filter_map(|cause| (cause.explain)(evidence, &symptom))
            .filter(|of| {
                sensitivity == Sensitivity::Normal
                    || !expected::rollout::is_refuted(evidence, &symptom, of)
                        && !expected::unanswered::may_be_timeouts(evidence, &symptom, of)
            });
        let known = choose(candidates, |of| is_possible(evidence, &symptom, of));
        let explanation = known.unwrap_or_else(|| unknown::explain(evidence, &symptom));
        (symptom, explanation)
    };
    let (small, symptoms): (Vec<_>, Vec<_>) =
        symptoms.into_iter().partition(|of| of.is_below_threshold);
    let mut explained: Vec<Explained> = symptoms.into_iter().map(cause).collect();
    network::rejected::explain_timeouts(&mut explained);
    node::network_policy::explain_same_rule(evidence, &mut explained);
    explain_nameless(&mut explained);
    client_pod::mesh_proxy::count_once(&mut explained);
    client_pod::mesh_proxy::join_captured_lookups(&mut explained);
    excuse_servers(&mut explained);
    let paths = network::bad_path::states(evidence, &explained).into_iter();
    explained.extend(paths.map(|(symptom, cause)| (located(symptom), cause)));
    explained.extend(name::unresolved::symptoms(evidence));
    explained.extend(name::search_list::states(evidence));
    explained.extend(client_pod::no_route::states(evidence));
    explained.extend(node::neighbour_table::states(evidence));
    explained.extend(node::conntrack_full::state(evidence));
    explained.extend(client_pod::duplicate_address::states(evidence));
    // They come last, so that they change no other explanation.
    explained.extend(
        small
            .into_iter()
            .filter(|_| sensitivity == Sensitivity::High)
            .map(cause),
    );
    expected::lifecycle::excuse(evidence, &mut explained, sensitivity);
    explained.retain(|(symptom, cause)| {
        !symptom.is_below_threshold
            || sensitivity == Sensitivity::High && counts_if_asked(evidence, symptom, cause)
    });
    if sensitivity == Sensitivity::High {
        let is_new = |new: &Symptom| {
            !explained.iter().any(|(of, cause)| {
                (of.pod, of.called) == (new.pod, new.called)
                    && cause.blame > Blame::Undecided
                    && !of.is_slow()
            })
        };
        let lossy = resent::symptoms(evidence)
            .map(located)
            .filter_map(lost::of_resent);
        explained.extend(
            lossy
                .filter(|(symptom, _)| is_new(symptom))
                .collect::<Vec<_>>(),
        );
    }
    explained
}

/// A DNS server seems to leave queries unanswered if its answers are dropped on their way out. That is one fault, not two.
fn excuse_servers(explained: &mut Vec<Explained>) {
    let mut lost: HashMap<String, u64> = HashMap::new();
    for (symptom, _) in explained.iter() {
        let is_lost =
            symptom.dropped.as_ref().is_some_and(|of| of.is_answer) && !symptom.is_answered_late();
        if let Some(packet) = symptom.packet().filter(|of| is_lost && of.is_udp) {
            *lost.entry(packet.pod.clone()).or_default() += symptom.failed;
        }
    }
    explained.retain(|(symptom, cause)| {
        let is_unanswered = cause.id == UNKNOWN && symptom.rule == Rule::ServerDoesNotAnswer;
        let lost = symptom.pod.and_then(|pod| lost.get(pod));
        // A client may send each query several times.
        !is_unanswered || lost.is_none_or(|lost| 4 * lost < symptom.failed)
    });
}

/// The address behind a Service is not known for every call. Such calls have the cause of the same client's other calls to
/// that Service, if those are more.
fn explain_nameless(explained: &mut [Explained]) {
    let key = |of: &Symptom| (of.pod.map(str::to_owned), of.called, of.rule);
    let mut known: HashMap<_, usize> = HashMap::new();
    for (place, (symptom, cause)) in explained.iter().enumerate() {
        if cause.id != UNKNOWN && cause.blame > Blame::Undecided && symptom.called != symptom.server
        {
            let most = known.entry(key(symptom)).or_insert(place);
            if symptom.failed > explained[*most].0.failed {
                *most = place;
            }
        }
    }
    for place in 0..explained.len() {
        let (symptom, cause) = &explained[place];
        if cause.id == UNKNOWN
            && symptom.called == symptom.server
            && let Some((other, cause)) = known.get(&key(symptom)).map(|at| &explained[*at])
            && other.what == symptom.what
            && other.failed >= symptom.failed
        {
            explained[place].1 = cause.clone();
        }
    }
}
