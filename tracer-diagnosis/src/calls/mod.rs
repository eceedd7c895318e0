//! The calls of a subject, as `tracer calls` shows them: the [ledger](crate::judge::ledger), with what the flows and events know
//! about each row. It states facts and blames nobody, so it helps where no cause fits.
//!
//! - [`to`] reads which other end is asked for, and [`ends`] names the addresses.
//! - `groups` sorts the evidence into rows, and `rows` sums each.
//! - `endings` lists how the calls of a row ended, and `common` finds what they have in common.
//! - `tracked` has conntrack's view, `names` the looked-up names, and `gaps` what is missing.
//! - [`view`] is the result, and [`text`] prints it.
//! - [`each`] lists single calls instead.

pub mod at;
mod common;
pub mod each;
pub(crate) mod endings;
pub mod ends;
mod fields;
pub(crate) mod gaps;
pub mod gate;
pub(crate) mod groups;
mod names;
pub mod period;
pub(crate) mod rows;
pub mod text;
pub mod to;
mod tracked;
pub mod view;

use std::collections::BTreeSet;

use anyhow::Result;

use self::{
    ends::Book,
    to::To,
    view::{Selection, View},
};
use crate::Answers;

/// Most rows of a view, and most names.
pub const MOST_ROWS: usize = 200;

impl Answers {
    /// The subject's calls, or those with one other end. It is an error if nothing is known about the subject.
    pub fn calls(&self, to: Option<&To>) -> Result<View> {
        self.about_subject(|cluster, question, judgement| {
            let book = Book::of(cluster);
            let entries = judgement.entries(cluster, question);
            let mut groups = groups::of(cluster, &book, entries);
            let all_rows = groups.len();
            let pods: BTreeSet<&str> = (groups.iter().flat_map(|of| &of.pods).copied())
                .chain(cluster.connections.subject())
                .collect();
            let mut missing = gaps::of(cluster, question, &groups, false);
            missing.extend(self.limits());
            let mut names = names::of(cluster, &book, &groups, to);
            let mut matched: BTreeSet<String> =
                names.iter().filter_map(|of| of.matched.clone()).collect();
            if let Some(to) = to {
                groups.retain_mut(|group| group.select(to, &book, &mut matched));
            }
            groups.sort_by_cached_key(rows::rank);
            let rest = groups.split_off(groups.len().min(MOST_ROWS));
            let names_omitted = names.split_off(names.len().min(MOST_ROWS)).len();
            let snapshot = cluster.clock(question.home.map(|home| home.name)).snapshot;
            View {
                subject: self.subject.clone(),
                time: snapshot.time,
                window_seconds: gaps::period(cluster),
                deleted_pods: pods.iter().filter(|pod| book.is_deleted(pod)).count(),
                pods: pods.len(),
                is_complete: missing.is_empty(),
                missing,
                to: to.map(|to| Selection {
                    asked: to.to_string(),
                    matched: matched.into_iter().collect(),
                    all_rows,
                    is_name: to.is_name(),
                }),
                rows: groups.iter().map(|group| rows::row(group, &book)).collect(),
                rows_omitted: rest.len(),
                failing_rows_omitted: rest.iter().filter(|group| group.failed() > 0).count(),
                names,
                names_omitted,
            }
        })
    }
}
