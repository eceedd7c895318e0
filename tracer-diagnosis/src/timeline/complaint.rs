//! Finds the stories that may fit the user's error or destination. The history has faults, and not how each call has ended.

use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::Serialize;
use tracer_model::{history::Ties, rule::Rule};

use super::{
    story::Story,
    times::{date, minute},
    totals::{CONNECTS_FAILED, LOOKUPS_FAILED, REQUESTS_FAILED},
};
use crate::calls::{
    to::To,
    view::{End, Holder},
};
use crate::complaint::{Complaint, kind::Kind};
use crate::render;
use crate::verdict::complaint::Asked;
use crate::words::counted;

/// Most stories that the notes name.
const NAMED: usize = 10;

/// A complaint about the past.
#[derive(Clone, Debug, Default)]
pub struct PastComplaint {
    /// What the user has added to the question.
    pub complaint: Complaint,
    /// The first sentence of the verdict on the present. Only that has single calls.
    pub present: Option<String>,
}

/// The stories that may fit `--error` or `--to`.
#[derive(Serialize, JsonSchema)]
pub(super) struct Fitting {
    /// What was asked.
    #[serde(flatten)]
    asked: Asked,
    /// Their ids.
    stories: Vec<u64>,
    /// What matches among the calls of the last minute, if they could be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    present: Option<String>,
    /// All of it for people.
    #[serde(skip)]
    pub notes: Vec<String>,
}

impl Fitting {
    /// `None` for a plain question.
    pub fn of(PastComplaint { complaint, present }: &PastComplaint, all: &[Story]) -> Option<Self> {
        (!complaint.is_empty()).then_some(())?;
        let errors = complaint.errors();
        let fits = |story: &&Story| {
            // The history may have only the address behind a Service, so a server in the text does not exclude a story.
            complaint.to.as_ref().is_none_or(|to| has_peer(story, to))
                && (errors.is_empty()
                    || (errors.iter().flat_map(|of| of.kinds)).any(|kind| has_kind(story, *kind)))
        };
        let (fitting, asked): (Vec<&Story>, _) =
            (all.iter().filter(fits).collect(), complaint.asked());
        let what = match &complaint.to {
            Some(to) if errors.is_empty() => format!("the calls with {to}"),
            Some(to) => format!("your error and {to}"),
            None => "your error".to_owned(),
        };
        let first = format!(
            "{} of {} may fit {what}",
            fitting.len(),
            counted(all.len() as u64, "fault", "faults")
        );
        let named = fitting.iter().rev().take(NAMED).map(|of| {
            format!(
                "fits: {} {} {} [{}]",
                date(of.start),
                minute(of.start),
                of.headline,
                of.cause
            )
        });
        let used = render::complaint::asked(&asked).into_iter();
        let limit = "the history has no single calls";
        Some(Self {
            notes: ([first].into_iter().chain(named))
                .chain(used.map(|(label, text)| format!("{label}: {text}")))
                .chain([limit.to_owned()])
                .chain(
                    present
                        .iter()
                        .map(|text| format!("in the last minute: {text}")),
                )
                .collect(),
            stories: fitting.iter().map(|of| of.id).collect(),
            asked,
            present: present.clone(),
        })
    }
}

fn has_kind(story: &Story, kind: Kind) -> bool {
    // Dropped packets may be those of any call.
    let has =
        |(_, what): (&str, &str)| story.totals.iter().any(|of| of.what == what || of.indirect);
    let has_rule = |rule| story.steps.iter().any(|of| of.entry.rule == rule);
    match kind {
        // A deadline or a proxy's error may follow any failure.
        Kind::ConnectTimeout | Kind::AnswerTimeout | Kind::Http => true,
        Kind::NoAddress | Kind::DnsFailure => has(LOOKUPS_FAILED) || has_rule(Rule::NameUnresolved),
        Kind::Reset | Kind::Closed | Kind::CutOff | Kind::Tls | Kind::Login => {
            has_rule(Rule::ConnectionsReset)
                || has(REQUESTS_FAILED) && !has_rule(Rule::ConnectionsUnanswered)
        }
        Kind::Refused | Kind::Unreachable | Kind::NotPermitted | Kind::NoLocalPort => {
            has(CONNECTS_FAILED)
        }
    }
}

fn has_peer(story: &Story, to: &To) -> bool {
    let is_tied = |ties: &Ties| {
        let holder = |pod: Option<&String>, node: Option<&String>| Holder {
            pod: pod.cloned(),
            node: node.cloned(),
            is_deleted: false,
        };
        let pods = ties.servers.iter().map(|pod| holder(Some(pod), None));
        let objects = End {
            holders: pods
                .chain(
                    ties.server_nodes
                        .iter()
                        .map(|node| holder(None, Some(node))),
                )
                .collect(),
            ..End::of(Ipv4Addr::UNSPECIFIED.into())
        };
        to.object_at(&objects).is_some()
            || ties.services.iter().any(|service| to.is_service(service))
            || (ties.endpoints.iter())
                .any(|at| to.has_address(at.ip()) && to.has_port([at.port()].into_iter()))
    };
    let mut names = story.steps.iter().filter_map(|of| of.entry.missing_name());
    story.ties.iter().copied().any(is_tied) || names.any(|name| to.has_name(name))
}
