//! Chooses the calls that a complaint is about.

use std::collections::{BTreeMap, BTreeSet};

use tracer_model::owner::OwnerRef;

use super::{
    Complaint,
    candidates::Candidate,
    kind::{ANY, Kind},
    log::Error,
};
use crate::calls::{
    ends::Book,
    groups::Pair,
    to::{Host, To},
    view::Transport,
};

/// How well an ending fits an error, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    Direct,
    Indirect,
    Normal,
}

/// What a complaint has selected.
#[derive(Default)]
pub(super) struct Selection {
    /// The places of the candidates.
    pub matches: BTreeMap<usize, Fit>,
    /// The rows with the other ends that were asked for.
    pub rows: BTreeSet<usize>,
    /// Unless a match has failed: the calls that fit less well, or that are with other peers than the text names.
    pub others: BTreeMap<usize, Fit>,
    /// True if the other end is a name whose address is not known.
    pub is_peer_unknown: bool,
    /// What was guessed.
    pub notes: BTreeSet<String>,
}

/// Candidates with their places.
type Fitting<'c, 'a> = Vec<(usize, &'c Candidate<'a>, Fit)>;

pub(super) fn select(complaint: &Complaint, all: &[Candidate], book: &Book) -> Selection {
    let errors = complaint.errors();
    let mut selection = Selection::default();
    for error in errors
        .iter()
        .map(Some)
        .chain(errors.is_empty().then_some(None))
    {
        let peers = Peers::of(complaint, error, all, book);
        let is_of_dns = error.is_some_and(|error| error.kinds.iter().any(|kind| kind.is_of_dns()));
        let is_asked = |of: &Candidate| {
            peers.has(of) || is_of_dns && complaint.to.is_none() && of.is_dns_connect()
        };
        let (asked, rest): (Vec<_>, Vec<_>) =
            all.iter().enumerate().partition(|(_, of)| is_asked(of));
        // Lookups without a name may be for any.
        let is_sure = |of: &Candidate| {
            peers.named.is_empty()
                || of.pair.transport != Transport::Dns
                || !of.is_normal
                || of.name.is_some()
        };
        selection.rows.extend(
            asked
                .iter()
                .filter(|(_, of)| is_sure(of))
                .map(|(_, of)| of.row),
        );
        let (best, mut worse) = graded(error, asked);
        // An address in a text may be a bystander's.
        if best.is_empty() && complaint.to.is_none() {
            worse = graded(error, rest).0;
            worse.retain(|(.., fit)| *fit == Fit::Direct);
        }
        selection
            .others
            .extend(worse.into_iter().map(|(place, _, fit)| (place, fit)));
        let is_guess = best
            .iter()
            .any(|(_, of, _)| of.pair.transport != Transport::Dns);
        selection.notes.extend(peers.guessed.iter().filter(|_| is_guess).map(|name| {
            format!("tracer does not know the address of {name}, so these may be calls to another server")
        }));
        selection.is_peer_unknown |=
            complaint.to.is_some() && !peers.guessed.is_empty() && (is_guess || best.is_empty());
        for (place, _, fit) in best {
            let known = selection.matches.entry(place).or_insert(fit);
            *known = fit.min(*known);
        }
    }
    let is_explained = selection
        .matches
        .keys()
        .any(|place| all[*place].has_failed && !all[*place].is_noted);
    (selection.others).retain(|place, _| !is_explained && !selection.matches.contains_key(place));
    selection
}

/// The calls that fit an error best, and those that did not end normally and fit it less well.
fn graded<'c, 'a>(
    error: Option<&Error>,
    all: Vec<(usize, &'c Candidate<'a>)>,
) -> (Fitting<'c, 'a>, Fitting<'c, 'a>) {
    let fitting = once(
        all.into_iter()
            .filter_map(|(place, of)| Some((place, of, fit(error, of)?)))
            .collect(),
    );
    let best =
        (fitting.iter().map(|(_, of, fit)| grade(of, *fit)).min()).filter(|_| error.is_some());
    let is_best =
        |(_, of, fit): &(_, &Candidate, Fit)| best.is_none_or(|best| grade(of, *fit) == best);
    let (best, mut worse): (Fitting, Fitting) = fitting.into_iter().partition(is_best);
    worse.retain(|(_, of, _)| !of.is_normal);
    (best, worse)
}

/// Without an error, all calls fit that did not end normally.
fn fit(error: Option<&Error>, candidate: &Candidate) -> Option<Fit> {
    let Some(error) = error else {
        return (!candidate.is_normal).then_some(Fit::Direct);
    };
    let status = (candidate.error)
        .filter(|_| candidate.ending == "http_error")
        .map(|of| of.code);
    let has_status = error.status.is_none() || status.is_none() || error.status == status;
    let has = |endings: &[&str]| {
        endings
            .iter()
            .any(|name| candidate.has_ending(name) || *name == ANY && !candidate.is_normal)
    };
    let of_kind = |kind: &Kind| {
        let meaning = kind.meaning();
        let fits = [
            (has(meaning.direct) && has_status, Fit::Direct),
            (
                has(meaning.indirect),
                if candidate.is_normal {
                    Fit::Normal
                } else {
                    Fit::Indirect
                },
            ),
            (has(meaning.normal), Fit::Normal),
        ];
        fits.into_iter()
            .find_map(|(holds, fit)| holds.then_some(fit))
    };
    error.kinds.iter().filter_map(of_kind).min()
}

/// Only the calls that fit an error best match it, so that others do not bury them. The best first.
fn grade(candidate: &Candidate, fit: Fit) -> u8 {
    // These have not ended, or have another ending too.
    let is_weak =
        candidate.is_secondary() || candidate.ending == "waiting" && !candidate.has_failed;
    match fit {
        Fit::Direct if !is_weak => 0,
        Fit::Direct => 1,
        Fit::Indirect if candidate.has_failed => 1,
        Fit::Indirect => 2,
        Fit::Normal => 3,
    }
}

/// Leaves out the endings under which a row has the same calls again.
fn once<'c, 'a>(mut all: Fitting<'c, 'a>) -> Fitting<'c, 'a> {
    let rows = |holds: fn(&Candidate) -> bool| -> BTreeSet<usize> {
        (all.iter().filter(|(_, of, _)| holds(of)))
            .map(|(_, of, _)| of.row)
            .collect()
    };
    let with_calls = rows(|of| !of.is_secondary() && !of.is_normal);
    // A close follows a failed handshake or login.
    let rejected = rows(|of| ["tls_error", "login_error"].contains(&of.ending));
    all.retain(|(_, of, fit)| match of.ending {
        "closed" | "reset" | "cut_off" => *fit == Fit::Direct || !rejected.contains(&of.row),
        "unread" | "slow_connect" | "dropped" => !with_calls.contains(&of.row),
        _ => true,
    });
    all
}

/// The other ends that one error is about.
struct Peers<'p> {
    book: &'p Book<'p>,
    /// Empty for all.
    named: Vec<&'p To>,
    /// Names that no row has, and of which tracer has seen no lookup.
    guessed: Vec<&'p To>,
    /// True if the other end may be a client.
    may_call: bool,
    /// True if the error names them.
    is_in_text: bool,
}

impl<'p> Peers<'p> {
    fn of(
        complaint: &'p Complaint,
        error: Option<&'p Error>,
        all: &[Candidate],
        book: &'p Book<'p>,
    ) -> Self {
        let mut peers = Self {
            book,
            named: Vec::new(),
            guessed: Vec::new(),
            may_call: !complaint.is_subject,
            is_in_text: complaint.to.is_none(),
        };
        let has_row = |to: &To| {
            all.iter()
                .any(|of| of.pair.transport != Transport::Dns && peers.has_end(to, of.pair))
        };
        let is_in_lookups = |to: &To| {
            all.iter()
                .any(|of| of.name.is_some_and(|name| is_looked_up(to, name)))
        };
        // `errno:111` is no server, and neither is the version in `Chrome/120.0.0.0`.
        let is_server = |to: &&To| {
            let is_plain = match &to.host {
                Host::Name(name) => {
                    name.contains('.')
                        || to.port.is_some()
                            && all.iter().any(|of| to.has_port(of.pair.port.into_iter()))
                }
                _ => to.port.is_some(),
            };
            is_plain || has_row(to) || is_in_lookups(to)
        };
        let named: Vec<&To> = match &complaint.to {
            Some(to) => vec![to],
            None => error
                .iter()
                .flat_map(|of| &of.peers)
                .filter(is_server)
                .collect(),
        };
        if !named.iter().any(|to| has_row(to)) {
            let is_service = |to: &To| book.services().any(|(_, name)| to.is_service(name));
            let lookups = book.lookups();
            let is_known = |to: &To| {
                lookups
                    .iter()
                    .any(|(_, of)| of.names().any(|name| to.has_name(name)))
            };
            peers.guessed = named
                .iter()
                .copied()
                .filter(|to| to.is_name() && !is_service(to) && !is_known(to))
                .collect();
        }
        peers.named = named;
        peers
    }

    fn has(&self, Candidate { pair, name, .. }: &Candidate) -> bool {
        let mut names = self
            .named
            .iter()
            .filter(|to| to.is_name() || to.service().is_some())
            .peekable();
        if pair.transport != Transport::Dns {
            self.named.is_empty()
                || self.named.iter().any(|to| self.has_end(to, pair))
                || self.guessed.iter().any(|to| self.may_have_name(to, pair))
        } else if names.peek().is_some() {
            names.any(|to| {
                name.map_or(self.may_call, |name| is_looked_up(to, name)) || self.has_end(to, pair)
            })
        } else {
            self.named.is_empty() || self.named.iter().any(|to| self.has_end(to, pair))
        }
    }

    /// An error may be that of the subject's client, so it may also name the subject's own end.
    fn has_end(&self, to: &To, pair: &Pair) -> bool {
        let is_other_end = pair.client.is_none() || self.may_call;
        if is_other_end && pair.is_selected(to, self.book, &mut BTreeSet::new()) {
            return true;
        }
        let scope = self.book.cluster.connections.scope;
        let mut services = scope.services().iter().chain(scope.own_services());
        if pair.client.is_some() && services.any(|service| to.is_service(service)) {
            return true;
        }
        let own = pair
            .pod
            .and_then(|pod| self.book.address_of(pod))
            .zip(pair.port);
        let mut called = (pair.called_addresses().into_iter()).chain(own.map(Into::into));
        pair.client.is_some()
            && matches!(to.host, Host::Range(_) | Host::Name(_))
            && called.any(|at| {
                to.has_port([at.port()].into_iter())
                    && (to.has_address(at.ip()) || to.object_at(&self.book.server(at)).is_some())
            })
    }

    /// True for the calls to this port of a server that has no other name. An error of the subject's client may have passed a proxy.
    fn may_have_name(&self, to: &To, pair: &Pair) -> bool {
        let Host::Name(name) = &to.host else {
            return false;
        };
        let is_unnamed = |at| {
            let (end, labels) = (self.book.server(at), name.split('.'));
            // A headless Service leads to the addresses of its pods.
            let is_other = |pod: OwnerRef| {
                pod.is_pod()
                    && !labels
                        .clone()
                        .take(2)
                        .any(|label| pod.name.starts_with(label))
            };
            end.service.is_none()
                && !(end.holders.iter())
                    .any(|of| of.pod.as_deref().map(OwnerRef::of).is_some_and(is_other))
        };
        match pair.client {
            Some(_) => self.is_in_text,
            None => {
                self.may_call
                    && to.has_port(pair.port.into_iter())
                    && pair.called.is_none_or(is_unnamed)
            }
        }
    }
}

/// True also with any search domain behind the name.
fn is_looked_up(to: &To, name: &str) -> bool {
    let rest = match &to.host {
        Host::Name(own) => name
            .split_at_checked(own.len())
            .filter(|(start, _)| start.eq_ignore_ascii_case(own)),
        _ => None,
    };
    to.has_name(name) || rest.is_some_and(|(_, rest)| rest.starts_with('.'))
}
