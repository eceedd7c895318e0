//! Sums up the queries at the server that first fails them.

use std::net::IpAddr;

use tracer_common::dns;
use tracer_model::{
    event::DropReason,
    facts::{QueryResult, QuerySample},
    flow::Side,
};

use super::{
    class::Class,
    compare,
    counts::{ranked, sum},
    index::Lookups,
    row::Row,
};
use crate::symptoms::lookups::{Followed, Forwards, Origin, Property, Shared};
use crate::thresholds::{MOST_CANDIDATES, is_most};

impl<'a> Lookups<'a> {
    /// `rows`: the queries at the origin. `None` if none of them fails.
    pub(super) fn compare(
        &self,
        client: &'a QuerySample,
        forwarders: Vec<&'a str>,
        rows: &[Row<'a>],
        class: Class,
    ) -> Option<Followed<'a>> {
        let failed = || rows.iter().filter(|of| of.fails);
        let side = failed().next()?.sample.side;
        let mut shared = compare::shared(rows, &client.search, &|address| self.name(address));
        let origin = if side == Side::Server {
            let pods = ranked(failed().map(|of| (&*of.sample.pod, of.group.count)));
            Origin::Pod {
                pods: pods.into_iter().map(|(pod, _)| pod).collect(),
                forwards: self.forwards(rows),
            }
        } else {
            let peers = ranked(failed().filter_map(|of| Some((of.group.peer?, of.group.count))));
            Origin::Addresses(peers.into_iter().map(|(peer, _)| peer).collect())
        };
        if let (Origin::Addresses(addresses), true) = (&origin, shared.is_empty()) {
            shared.extend(
                addresses
                    .first()
                    .and_then(|at| self.among_clients(rows, *at, class)),
            );
        }
        let mut result = ranked(failed().map(|of| (of.group.result, of.group.count)))[0].0;
        if result == QueryResult::Silent && failed().any(is_answered_late) {
            result = QueryResult::Slow;
        }
        let places = compare::failing_places(rows);
        let is_at_origin = |row: &&Row| places.contains(&row.place());
        let at_origin = || rows.iter().filter(is_at_origin);
        let count =
            |is: fn(&Row) -> bool| sum(at_origin().filter(|of| is(of)).map(|of| of.group.count));
        let in_group = |name: &&str| {
            shared.iter().all(|of| match of.property {
                Property::Zone(zone) | Property::SearchDomain(zone) => name.ends_with(zone),
                _ => true,
            })
        };
        let names = ranked(failed().map(|of| (&*of.group.domain, of.group.count)));
        Some(Followed {
            client,
            called: None,
            forwarders,
            origin,
            result,
            counts: [count(|of| of.fails), count(|_| true)],
            example: names
                .into_iter()
                .map(|(name, _)| name)
                .find(in_group)
                .unwrap_or_default(),
            are_most_negative: is_most(
                count(|of| of.group.result == QueryResult::Negative),
                count(|of| !of.fails),
            ),
            shared,
        })
    }

    /// Only these clients fail at a server whose own socket is not seen.
    fn among_clients(&self, rows: &[Row<'a>], server: IpAddr, class: Class) -> Option<Shared<'a>> {
        let others = self
            .with
            .get(&(Side::Client, server))?
            .iter()
            .take(MOST_CANDIDATES);
        let others = others.filter(|(_, of)| rows.iter().all(|row| !std::ptr::eq(row.sample, *of)));
        let all = rows
            .iter()
            .copied()
            .chain(others.flat_map(|of| Row::all(*of, class)));
        compare::clients(
            &all.filter(|of| of.group.peer == Some(server))
                .collect::<Vec<_>>(),
        )
    }

    fn forwards(&self, rows: &[Row<'a>]) -> Forwards {
        let failed = || rows.iter().filter(|of| of.fails);
        let upstreams =
            ranked(failed().map(|of| (of.group.forwarded.map(|to| to.address), of.group.count)));
        let asks = |row: &Row<'a>| {
            self.samples
                .contains_key(&(row.node.name, &*row.sample.pod, Side::Client))
        };
        match upstreams[0].0 {
            Some(upstream) => Forwards::To(upstream),
            None if failed().any(asks) => Forwards::Others,
            None => Forwards::Nothing,
        }
    }
}

/// True if answers come after this client has closed its socket, where the samples do not see them.
fn is_answered_late(row: &Row) -> bool {
    let events = row.node.evidence.events.iter();
    let own = events.filter(|of| {
        of.pod == row.sample.pod
            && of.lookup_cause.is_some()
            && of.destination.map(|at| at.ip()) == row.group.peer
    });
    let late = own.clone().filter(|of| {
        of.drop_reason == Some(DropReason::NoSocket)
            || of.is_slow() && of.lookup_cause == Some(dns::Cause::Server)
    });
    is_most(late.count(), own.count())
}
