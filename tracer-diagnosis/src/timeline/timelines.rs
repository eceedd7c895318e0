//! One timeline from the histories of several nodes.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result};
use schemars::JsonSchema;
use serde::{Serialize, Serializer, ser::SerializeSeq as _};
use tracer_model::time::Time;
use tracer_model::{
    history::{Change, Entry, NAMED_PODS, Severity},
    nodes::{NoAnswer, Nodes, Unanswered},
    question::{Scope, Span},
    recording::Bundle,
    text::printable,
};

use super::{
    complaint::{Fitting, PastComplaint},
    history::History,
    join::Member,
    judged, lines,
    page::Page,
    part::{Omitted, Part},
    since,
    story::{self, Story},
    times::{date, minute, moment},
    totals,
};
use crate::{
    Answers, Health,
    render::nodes::missing,
    words::{counted, list, rfc3339},
};

/// The histories of the nodes that answered.
pub struct Timelines {
    subject: String,
    nodes: Nodes,
    scope: Scope,
    /// The pod, if the question is about it alone.
    pod: Option<String>,
    histories: Vec<(String, History)>,
    /// What each of them has left out.
    omitted: Vec<Omitted>,
    range: [SystemTime; 2],
    /// The state by the same question about the present, if that was asked, and its doubts.
    present: Option<(Health, Vec<String>)>,
    /// What the user has added to the question.
    pub complaint: PastComplaint,
}

/// The answer for programs.
#[derive(Serialize, JsonSchema)]
pub struct Json<'a> {
    /// What the question is about.
    subject: &'a str,
    /// The end of the time range.
    time: String,
    /// The start of the time range.
    since: String,
    /// By the severity of the findings that have not ended, so any failure elsewhere gives `warning` here. Without such a finding it is
    /// `fine` only if the verdict on the present is. It is `unknown` if there is no such verdict, or if the field `unknown` has a line.
    health: Health,
    /// Those of the verdict on the present.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    doubts: &'a [String],
    /// One for each line of the timeline.
    sentences: Vec<String>,
    /// One for each fault.
    #[serde(serialize_with = "each")]
    #[schemars(with = "Vec<Story<'a>>")]
    stories: Arc<Vec<Story<'a>>>,
    /// For each story: one `started`, any number of `changed`, and one `ended` if it is over.
    #[serde(serialize_with = "entries_by_time")]
    #[schemars(with = "Vec<NodeEntry<'a>>")]
    findings: (Arc<Vec<Story<'a>>>, SystemTime),
    /// With `--error` or `--to`: the stories that may fit.
    #[serde(skip_serializing_if = "Option::is_none")]
    complaint: Option<Fitting>,
    /// What the timeline may lack.
    unknown: Vec<String>,
    /// The nodes that were asked.
    nodes: &'a Nodes,
}

#[derive(Serialize, JsonSchema)]
struct NodeEntry<'a> {
    /// The node that recorded the entry.
    node: &'a str,
    /// The number of the finding in that node's history and log.
    node_finding: u64,
    #[serde(flatten)]
    entry: Entry,
}

impl Timelines {
    /// Reads the answers of the bundle. `question` has the rest of it.
    pub fn of(bundle: &Bundle, since: &str, mut question: Answers) -> Result<Self> {
        let since: Span = (since.parse().ok()).context("its `since` is no duration")?;
        let mut parts = Vec::new();
        for answer in &bundle.answers {
            let (node, addresses) = (answer.node.to_owned(), answer.addresses.clone());
            if let Some(part) = Part::read(node, addresses, answer.text) {
                parts.push(part);
            } else {
                bundle.check_malformed(answer)?;
                let unanswered = Unanswered::new(answer.node, NoAnswer::Malformed);
                question.nodes.unanswered.push(unanswered);
            }
        }
        Self::new(parts, since.0, question)
    }

    /// Joins the parts of the nodes. `question` has the subject, and the nodes that were asked.
    pub fn new(parts: Vec<Part>, since: Duration, question: Answers) -> Result<Self> {
        let Answers {
            subject,
            scope,
            nodes,
            ..
        } = question;
        let omitted = parts.iter().map(|part| part.omitted).collect();
        let (mut histories, observed): (Vec<_>, Vec<_>) = (parts.into_iter())
            .map(|part| ((part.observed.node.clone(), part.history), part.observed))
            .unzip();
        judged::revise(&mut histories, &observed);
        let mut times: Vec<SystemTime> = histories.iter().map(|(_, of)| of.now).collect();
        times.sort_unstable();
        // One clock may be wrong.
        let now = *times
            .get(times.len() / 2)
            .with_context(|| format!("no node has answered: {}", missing(&nodes).join("; ")))?;
        let range = [now.checked_sub(since).unwrap_or(now), now];
        // A workload with one pod also stands for its earlier pods.
        let pod = scope.only_pod().filter(|_| scope.is_one_pod());
        Ok(Self {
            subject,
            pod: pod.map(str::to_owned),
            nodes,
            scope,
            histories,
            omitted,
            range,
            present: None,
            complaint: PastComplaint::default(),
        })
    }

    /// Adds what the same question about the present shows.
    pub fn add_present(&mut self, present: &Answers) {
        judged::add_present(&mut self.histories, present, self.range[1]);
        self.present = present.verdict().ok().map(|of| match of.health {
            Health::Fine if !of.is_complete => (Health::Unknown, of.doubts),
            health => (health, of.doubts),
        });
    }

    /// The histories lack the calls that may be harmless.
    fn doubts(&self) -> &[String] {
        self.present.as_ref().map_or(&[], |(_, doubts)| doubts)
    }

    /// Each agent has sent only the findings of the range.
    fn stories(&self) -> Vec<Story<'_>> {
        let members = self.histories.iter().flat_map(|(node, history)| {
            let findings = history.findings.iter();
            findings.map(move |finding| Member::of(node, finding, self.range[1]))
        });
        story::all(members.collect(), &self.scope, self.pod.as_deref())
    }

    /// `15 findings on n1 and n2`, if nodes have left out findings of this kind.
    fn left_out(&self, number: fn(&Omitted) -> u32) -> Option<String> {
        let all = self.histories.iter().zip(self.omitted.iter().map(number));
        let cut = all.filter(|(_, number)| *number > 0);
        let sum: u64 = cut.clone().map(|(_, number)| u64::from(number)).sum();
        let nodes: Vec<&String> = cut.map(|((node, _), _)| node).collect();
        let findings = counted(sum, "finding", "findings");
        (sum > 0).then(|| format!("{findings} on {}", list(nodes.iter())))
    }

    fn unknown(&self, stories: &[Story]) -> Vec<String> {
        let with = |lacks: &dyn Fn(&History) -> bool| -> Vec<&String> {
            let lacking = self.histories.iter().filter(|(_, history)| lacks(history));
            lacking.map(|(node, _)| node).collect()
        };
        let partly =
            with(&|of| of.since > self.range[0] || of.gaps_within(self.range).next().is_some());
        let is_off = |of: &History| {
            let off = of
                .now
                .duration_since(self.range[1])
                .unwrap_or_else(|early| early.duration());
            off > Duration::from_mins(1)
        };
        let off = with(&is_off);
        let mut unknown = missing(&self.nodes);
        if let Some(findings) = self.left_out(|omitted| omitted.asked) {
            unknown.push(format!(
                "what is in {findings}: they exceed the size limit of a timeline, so faults are missing \
                 and totals may be too low. Ask about a shorter time or fewer pods"
            ));
        }
        // Other findings can only add a cause to a story.
        let others = self.left_out(|omitted| omitted.others);
        if let Some(findings) = others.filter(|_| !stories.is_empty()) {
            unknown.push(format!(
                "whether a cause is in {findings} about other pods: they exceed the size limit of a \
                 timeline. Ask about a shorter time"
            ));
        }
        if !partly.is_empty() {
            let nodes = list(partly.iter());
            unknown.push(format!(
                "all that happened on {nodes}: no agent watched for a part of this time"
            ));
        }
        if !off.is_empty() {
            unknown.push(format!(
                "the true times on {}: the clock differs from the others",
                list(off.iter())
            ));
        }
        unknown
    }

    /// For people.
    pub fn page(&self) -> Page {
        let [from, to] = self.range;
        let stories = self.stories();
        let blocks: Vec<_> = stories.iter().map(|of| lines::of(of, to, true)).collect();
        let unknown = self.unknown(&stories);
        let nothing = (blocks.is_empty() && self.doubts().is_empty()).then(|| {
            let limit = if unknown.is_empty() {
                ""
            } else {
                ", but the answer is incomplete"
            };
            format!("tracer has no finding{limit}")
        });
        let doubts = self.doubts().iter().map(|line| format!("now: {line}"));
        let unknown = unknown.iter().map(|line| format!("cannot know {line}"));
        Page {
            title: format!(
                "{}, {} {} to {} UTC",
                self.subject,
                date(from),
                minute(from),
                moment(to, from)
            ),
            notes: (Fitting::of(&self.complaint, &stories)
                .into_iter()
                .flat_map(|of| of.notes))
            .chain(nothing)
            .chain(doubts)
            .chain(unknown)
            .chain(lines::manual(&stories, "kubectl tracer"))
            .collect(),
            tables: vec![since::table("", lines::rows(blocks, from))],
        }
    }

    /// For programs.
    pub fn json(&self) -> Json<'_> {
        let (stories, now) = (Arc::new(self.stories()), self.range[1]);
        let worst = stories.iter().filter_map(|of| of.severity_now).max();
        let sentence = |(time, line)| printable(&format!("{} {line}", rfc3339(time))).into_owned();
        let unknown = self.unknown(&stories);
        Json {
            subject: &self.subject,
            time: rfc3339(self.range[1]),
            since: rfc3339(self.range[0]),
            health: match (worst, &self.present) {
                (Some(Severity::Critical), _) => Health::Sick,
                (None, Some((Health::Fine, _))) if unknown.is_empty() => Health::Fine,
                (None, None | Some((Health::Fine | Health::Unknown, _))) => Health::Unknown,
                _ => Health::Warning,
            },
            doubts: self.doubts(),
            sentences: stories
                .iter()
                .flat_map(|of| lines::of(of, now, true))
                .map(sentence)
                .collect(),
            findings: (Arc::clone(&stories), now),
            complaint: Fitting::of(&self.complaint, &stories),
            stories,
            unknown,
            nodes: &self.nodes,
        }
    }
}

impl Json<'_> {
    /// The same as the answer about a moment.
    #[must_use]
    pub fn at(self, range: [SystemTime; 2]) -> Self {
        let [since, time] = range.map(rfc3339);
        Self {
            time,
            since,
            ..self
        }
    }
}

fn each<S: Serializer>(stories: &Arc<Vec<Story>>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(stories.iter())
}

/// Makes the entries while they are written, because all of them would take as much memory as the stories.
/// The stories are sorted by their starts, and no entry is earlier than the start of its story.
fn entries_by_time<S: Serializer>(
    (stories, now): &(Arc<Vec<Story>>, SystemTime),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let (mut list, mut waiting) = (serializer.serialize_seq(None)?, BTreeMap::new());
    for (number, story) in stories.iter().enumerate() {
        let own = entries(story, *now).into_iter().enumerate();
        waiting.extend(own.map(|(place, of)| ((of.entry.time, number, place), of)));
        let next = stories.get(number + 1).map(|next| Time::millis(next.start));
        while let Some(first) = waiting.first_entry()
            && next.is_none_or(|next| first.key().0 <= next)
        {
            list.serialize_element(&first.remove())?;
        }
    }
    list.end()
}

/// The entries of a story under its id: one start, its changes, and one end if it is over.
fn entries<'a>(story: &Story<'a>, now: SystemTime) -> Vec<NodeEntry<'a>> {
    let of = |node, time, entry: Entry| NodeEntry {
        node,
        node_finding: entry.finding,
        entry: Entry {
            time: Time::millis(time),
            finding: story.id,
            ..entry
        },
    };
    let steps = story.steps.iter().enumerate().map(|(place, step)| {
        let change = if place == 0 {
            Change::Started
        } else {
            Change::Changed
        };
        of(
            step.node,
            step.time,
            Entry {
                change,
                ..step.entry.clone()
            },
        )
    });
    let first = &story.steps[0];
    let end = story.end.map(|time| {
        let counts = story.steps.iter().map(|of| of.entry.pod_count);
        let entry = Entry {
            change: Change::Ended,
            cause: story.cause.to_owned(),
            headline: story.headline.to_owned(),
            severity: story.severity,
            pods: story
                .pods
                .iter()
                .take(NAMED_PODS)
                .map(|&pod| pod.to_owned())
                .collect(),
            pod_count: counts.fold(story.pods.len() as u64, Ord::max),
            sentence: lines::end(story, now),
            figures: totals::figures(&story.totals, story.lasted(now)),
            hit: String::new(),
            next: String::new(),
            ..first.entry.clone()
        };
        of(first.node, time, entry)
    });
    steps.chain(end).collect()
}
