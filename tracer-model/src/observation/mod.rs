//! What one node contributes to a question about several: its recording, reduced to what a verdict needs. It has typed
//! facts and events, and no sentences.

mod connects;
mod ends;
mod figures;
mod flows;
mod line;
pub mod narrow;
mod shorten;
mod subject;
#[cfg(test)]
mod tests;
mod thin;
mod traces;
mod variant;

use std::{collections::HashSet, time::SystemTime};

pub use figures::are_tables_calm;
pub use flows::compared_flows;
use line::Draft;
pub use subject::is_of_subject;
use thin::Ranking;

use crate::{
    event::{Event, Field},
    looked_up,
    owner::Owner,
    peer_rows,
    question::Scope,
    recording::Recording,
    snapshot::{Collected, Part, Snapshot},
};

/// Most bytes of an observation's line, and the default.
pub const LIMIT: usize = 250 << 10;
/// A smaller limit counts as this one, which has space for the node's own figures.
pub const LEAST_LIMIT: usize = 4 << 10;
/// Below this limit, the facts of a node with several faults may not fit. The plugin asks with less only if hundreds of nodes fail.
pub const LEAST_SHARE: usize = 16 << 10;
/// An observation has at most one event for so many bytes of its limit. Events compress well, so the length of the line
/// alone would not limit the judge's memory and time.
const BYTES_PER_EVENT: usize = 128;
/// The same for the flows of its snapshot.
const BYTES_PER_FLOW: usize = 256;
/// The same for its rows of datagrams, and for those of lookups.
const BYTES_PER_PEER_ROW: usize = 128;
/// The same for its changes, its destinations, its failed connects and the answers to its lookups.
const BYTES_PER_CHANGE: usize = 512;
/// The same for its samples of DNS queries.
const BYTES_PER_SAMPLE: usize = 4096;
/// The same for the packets and sightings of its traces.
const BYTES_PER_PACKET: usize = 32;
/// A connection attempt may go on for so many seconds after its first packets were dropped.
pub const LONGEST_ATTEMPT: f64 = 150.0;

/// The evidence of one node.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// Its figures and facts.
    pub snapshot: Snapshot,
    /// Its events, oldest first. Each may stand for more: [`Event::omitted`].
    pub events: Vec<Event>,
    /// How many events were left out for the size limit.
    pub events_omitted: u64,
    /// How many flows lost all their events. Unless this is 0, a missing event does not show that nothing happened.
    pub flows_omitted: u64,
    /// How many facts, addresses and figures of pods were left out for the size limit.
    pub facts_omitted: u64,
}

impl Observation {
    /// All of a recording, whatever its size.
    pub fn whole(recording: Recording) -> Self {
        Self {
            snapshot: recording.snapshot,
            events: recording.events,
            ..Self::default()
        }
    }

    /// What a question needs of a recording. Its line has at most `limit` bytes.
    pub fn of(recording: Recording, scope: &Scope, limit: usize) -> Self {
        Self::with_line(recording, scope, limit).0
    }

    /// The same with its line. Writing that is most of the work, and it must be written to know its size.
    pub fn with_line(recording: Recording, scope: &Scope, limit: usize) -> (Self, String) {
        let limit = limit.clamp(LEAST_LIMIT, LIMIT);
        let mut observation = Self::whole(recording);
        observation.snapshot.had_calls =
            scope.has_all_tenants() && observation.snapshot.has_calls();
        if !scope.is_specific() {
            observation.snapshot.node_facts.destinations.clear();
        }
        thin::remove_unread(&mut observation);
        connects::remove_repeats(&mut observation.events);
        figures::remove_unread(&mut observation, scope);
        observation.thin(scope, limit / BYTES_PER_EVENT);
        flows::shorten(&mut observation.snapshot, scope, limit / BYTES_PER_FLOW);
        observation.shorten_connects(scope, limit / BYTES_PER_CHANGE);
        keep_peer_rows(&mut observation.snapshot, scope, limit / BYTES_PER_PEER_ROW);
        observation.keep_names(scope);
        looked_up::shorten(
            &mut observation.snapshot.looked_up,
            limit / BYTES_PER_CHANGE,
        );
        (observation.snapshot.node_facts.changes).truncate(limit / BYTES_PER_CHANGE);
        flows::shorten_destinations(&mut observation.snapshot, scope, limit / BYTES_PER_CHANGE);
        let samples = &mut observation.snapshot.node_facts.names.queries;
        samples.sort_by_key(|of| !scope.has_pod(&of.pod));
        // Without the sample of a server that fails, the verdict may name another cause.
        let left_out = samples.iter().skip(limit / BYTES_PER_SAMPLE);
        let failing = left_out.filter(|of| of.failed() > 0).count();
        samples.truncate(limit / BYTES_PER_SAMPLE);
        observation.facts_omitted += failing as u64;
        (observation.snapshot.node_facts.names.paths).truncate(limit / BYTES_PER_FLOW);
        observation.facts_omitted += traces::shorten(
            &mut observation.snapshot.node_facts.traces,
            scope,
            limit / BYTES_PER_PACKET,
        );
        let mut draft = Draft::of(&observation);
        // Failures matter more than what works.
        if !draft.fits(limit) && !observation.snapshot.lacks(Part::Flows) {
            observation.remove_protocol_errors();
            flows::shorten_destinations(
                &mut observation.snapshot,
                scope,
                limit / BYTES_PER_CHANGE / 4,
            );
            flows::shorten(&mut observation.snapshot, scope, limit / BYTES_PER_FLOW / 4);
            observation.shorten_connects(scope, limit / BYTES_PER_CHANGE / 4);
            peer_rows::shorten(&mut observation.snapshot, limit / BYTES_PER_PEER_ROW / 16);
            looked_up::shorten(
                &mut observation.snapshot.looked_up,
                limit / BYTES_PER_CHANGE / 8,
            );
            draft = Draft::of(&observation);
        }
        if !draft.fits(limit) {
            draft = observation.shrink(scope, draft.size(), limit);
        }
        (observation, draft.into_line())
    }

    /// Keeps what the subject has looked up. A question about many pods gets only the names of those that have events.
    fn keep_names(&mut self, scope: &Scope) {
        let is_node_asked = scope.node() == Some(&self.snapshot.node);
        let all = &mut self.snapshot.looked_up;
        let owners: HashSet<&Owner> = self.events.iter().map(|of| &*of.pod).collect();
        let failing: HashSet<String> = owners.into_iter().map(ToString::to_string).collect();
        all.retain(|of| {
            is_node_asked
                || scope.has_pod(&of.pod)
                || !scope.is_specific() && failing.contains(&of.pod)
        });
        all.sort_by_key(|of| !failing.contains(&of.pod));
    }

    /// The flows keep their counts.
    fn remove_protocol_errors(&mut self) {
        self.events.retain(|of| !of.details.is_protocol_error());
    }

    /// True if a fault may be missing or miscounted: whole flows or facts are left out, or fewer events are kept than
    /// [`LEAST_SHARE`] allows.
    pub const fn may_lack_faults(&self) -> bool {
        self.flows_omitted > 0
            || self.facts_omitted > 0
            || self.events_omitted > 0 && self.events.len() < LEAST_SHARE / BYTES_PER_EVENT
    }

    /// The least limit that allows its number of events.
    pub const fn size_of_events(&self) -> usize {
        self.events.len() * BYTES_PER_EVENT
    }

    /// Keeps at most so many events. They stand for the others of their flows.
    pub fn thin(&mut self, scope: &Scope, most: usize) {
        if self.events.len() > most {
            Ranking::of(self, scope, most).keep(self, most);
        }
    }

    /// If the snapshot and the events are both large, each gets half of the limit.
    fn shrink(&mut self, scope: &Scope, size: usize, limit: usize) -> Draft {
        let events = std::mem::take(&mut self.events);
        let mut draft = Draft::of(self);
        let of_events = size.saturating_sub(draft.size());
        let of_facts = shorten::longest_list(&self.snapshot.node_facts);
        let mut most = shorten::LONGEST_LIST;
        while !draft.fits(limit - of_events.min(limit / 2)) && most > 0 {
            most = most * 3 / 4;
            let before = self.lengths();
            self.shorten_connects(scope, most);
            let snapshot = &mut self.snapshot;
            flows::shorten(snapshot, scope, most);
            peer_rows::shorten(snapshot, most);
            snapshot.looked_up = Collected::default();
            self.facts_omitted += traces::shorten(&mut snapshot.node_facts.traces, scope, most);
            self.facts_omitted += shorten::shorten(snapshot, scope, most);
            if most < of_facts {
                self.facts_omitted += shorten::shorten_facts(&mut snapshot.node_facts, scope, most);
            }
            // The first ten rounds or so remove nothing.
            if self.lengths() != before {
                draft = Draft::of(self);
            }
        }
        self.events = events;
        draft = Draft::of(self);
        while !draft.fits(limit) && !self.events.is_empty() {
            self.thin(scope, self.events.len() * 3 / 4);
            draft = Draft::of(self);
        }
        draft
    }

    /// Changes whenever a list of the snapshot is shortened. The three lists are those that [`Self::facts_omitted`] may miss.
    fn lengths(&self) -> (u64, [usize; 3]) {
        let of = &self.snapshot;
        let rows = of.connects_by_server.len() + peer_rows::len(of);
        let flows = of.flows.len() + rows + usize::from(!of.looked_up.is_missing());
        let lists = [flows, of.peers.len(), of.node_facts.traces.len()];
        (self.facts_omitted, lists)
    }

    /// A function that is true for the events that a verdict reads.
    fn is_recent(&self) -> impl Fn(&Event) -> bool + use<> {
        let (age, oldest) = (self.ages(), self.snapshot.window_seconds + LONGEST_ATTEMPT);
        move |event| age(event) <= oldest
    }

    /// A function for the seconds from an event to the snapshot.
    fn ages(&self) -> impl Fn(&Event) -> f64 + use<> {
        let seconds = |time: Option<SystemTime>| {
            let since = time.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
            since.unwrap_or_default().as_secs_f64()
        };
        let now = seconds(self.snapshot.time.known());
        move |event| {
            now - seconds(match &event.time {
                Field::Known(time) => Some(*time),
                Field::Text(text) => humantime::parse_rfc3339(text).ok(),
            })
        }
    }
}

/// Keeps at most so many rows of datagrams and of lookups, and only those of the subject and of pods whose lookups fail. A question
/// about the whole cluster also gets those of pods whose UDP sockets got errors.
fn keep_peer_rows(snapshot: &mut Snapshot, scope: &Scope, most: usize) {
    let is_node_asked = scope.node() == Some(&snapshot.node);
    let has_merged = |of: &Snapshot| {
        of.datagrams.iter().any(|row| row.merged)
            || of.lookups_by_server.iter().any(|row| row.merged)
    };
    let datagrams = snapshot.datagrams.iter();
    let refused = datagrams.filter(|of| scope.has_node(&snapshot.node) && !of.errors.is_empty());
    let lookups = snapshot.lookups_by_server.iter();
    let failed = lookups.filter(|of| of.failed > 0).map(|of| &of.pod);
    let failing: HashSet<String> = refused.map(|of| &of.pod).chain(failed).cloned().collect();
    peer_rows::retain(snapshot, |pod| {
        is_node_asked || scope.has_pod(pod) || failing.contains(pod)
    });
    // The cuts of other pods' rows do not concern the subject.
    if !is_node_asked && !has_merged(snapshot) {
        let cut = &mut snapshot.peer_rows_cut;
        (cut.datagrams, cut.lookups) = (0, 0);
    }
    peer_rows::shorten(snapshot, most);
}
