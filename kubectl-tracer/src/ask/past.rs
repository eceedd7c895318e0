//! Asks all nodes about the past. Their answers share one size limit, so no node is skipped for its size.
//!
//! Each node first gets an even share. Those that need more are asked again, and share what the others have left.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use anyhow::Result;
use tracer_diagnosis::{calls::period, timeline::part::Part};
use tracer_model::{
    nodes::{NoAnswer, Nodes},
    observation::LEAST_LIMIT,
    question::{Scope, Subject},
};

use super::{
    Inquiry,
    judge::in_thread,
    pace,
    requests::{Call, Failure, Request, stdout},
    survey::{Collector, Limit},
};
use crate::{agents::Agent, question::unique};

/// The size of the findings in a timeline.
const FINDINGS: usize = 96 << 20;
/// Most bytes of the observations in a timeline.
const OBSERVATIONS: usize = 16 << 20;
/// Most rows of past calls.
const ROWS: usize = 100_000;
/// Most bytes of an answer, not counting its findings. An agent's observations and its rows are smaller.
const OTHER_BYTES: usize = 4 << 20;
/// Most words of a subject that fit into a request.
const MOST_WORDS: usize = 100;

/// A question that an agent answers within a limit.
pub trait Limited: Send + Sync + 'static {
    type Answer: Send + 'static;
    /// The limit of all answers together.
    const TOTAL: usize;

    fn arguments(&self, limit: usize) -> Vec<String>;

    fn most_bytes(limit: usize) -> usize;

    /// The answer, and the limit that it needs. `None` if it is malformed.
    fn read(&self, from: Sender, text: &str, limit: usize) -> Option<(Self::Answer, usize)>;
}

/// A node's name and addresses.
type Sender = (String, Vec<IpAddr>);

/// The findings of a period.
pub struct Findings {
    words: Vec<String>,
    scope: Scope,
}

impl Findings {
    /// `when` is `since=DURATION` or `at=TIME`. If a node has too many findings, it prefers those of the `subjects`.
    pub fn new(when: String, subjects: &[Subject], nodes: usize) -> Self {
        let is_pod = |subject: &&Subject| matches!(subject, Subject::Pod(_));
        let owners: Scope = subjects.iter().filter(|of| !is_pod(of)).cloned().collect();
        let mut subjects = subjects.to_vec();
        subjects.retain(|subject| !matches!(subject, Subject::Pod(pod) if owners.has_pod(pod)));
        if subjects.len() > MOST_WORDS {
            subjects = vec![Subject::All];
        }
        let share = OBSERVATIONS / nodes.max(1);
        let observations = (share >= LEAST_LIMIT).then(|| format!("observations={share}"));
        let words = [when].into_iter().chain(observations);
        Self {
            words: words
                .chain(subjects.iter().map(Subject::to_string))
                .collect(),
            scope: subjects.into_iter().collect(),
        }
    }
}

impl Limited for Findings {
    type Answer = Part;
    const TOTAL: usize = FINDINGS;

    fn arguments(&self, limit: usize) -> Vec<String> {
        arguments("history", limit, &self.words)
    }

    fn most_bytes(limit: usize) -> usize {
        limit + OTHER_BYTES
    }

    fn read(&self, (node, addresses): Sender, text: &str, limit: usize) -> Option<(Part, usize)> {
        let mut part = Part::read(node, addresses, text)?;
        let needed = part.fit(&self.scope, limit);
        Some((part, needed))
    }
}

/// The calls of a period, by the words of a [`period::Question`].
pub struct Calls(pub Vec<String>);

impl Limited for Calls {
    type Answer = period::Answer;
    const TOTAL: usize = ROWS;

    fn arguments(&self, limit: usize) -> Vec<String> {
        arguments("past", limit, &self.0)
    }

    fn most_bytes(_: usize) -> usize {
        OTHER_BYTES
    }

    fn read(&self, _: Sender, text: &str, _: usize) -> Option<(period::Answer, usize)> {
        let answer: period::Answer = serde_json::from_str(text).ok()?;
        let needed = answer.rows_available();
        Some((answer, needed))
    }
}

fn arguments(command: &str, limit: usize, words: &[String]) -> Vec<String> {
    [&[command.to_owned(), format!("limit={limit}")], words].concat()
}

/// A question with the limit for each node.
struct Round<Q>(Arc<Q>, usize);

impl<Q: Limited> Request for Round<Q> {
    type Answer = (Q::Answer, usize);

    async fn ask(&self, call: &Call<'_>) -> Result<(Self::Answer, usize), Failure> {
        let (question, limit) = (Arc::clone(&self.0), self.1);
        let arguments = question.arguments(limit);
        let text = stdout(call.run(&arguments, Q::most_bytes(limit)).await?)?;
        let from = (call.agent.node.clone(), call.agent.addresses.clone());
        let bytes = text.len();
        match in_thread(move || question.read(from, &text, limit)).await {
            Ok(Some(answer)) => Ok((answer, bytes)),
            Ok(None) => Err(Failure::Final(NoAnswer::Malformed)),
            Err(error) => Err(Failure::Final(NoAnswer::Failed(format!("{error:#}")))),
        }
    }

    fn concurrency(&self) -> usize {
        pace::MOST
    }
}

/// The latest answer of each node, with the limit that it needs.
struct Latest<A>(BTreeMap<String, (A, usize)>);

impl<A> Collector<(A, usize)> for Latest<A> {
    async fn take(&mut self, agent: &Agent, answer: (A, usize)) -> Result<Result<(), NoAnswer>> {
        self.0.insert(agent.node.clone(), answer);
        Ok(Ok(()))
    }
}

impl Inquiry<'_> {
    /// The nodes and the words of a question about the past: deleted pods and the cause may have been anywhere.
    pub async fn everywhere(&mut self) -> Result<(Vec<String>, Vec<String>)> {
        let first = self.first_nodes().await?;
        self.agents.find_all().await?;
        let nodes = unique(first.into_iter().chain(self.agents.nodes()));
        let words = self.question.words().into_iter();
        let lasting = self.question.subject.lasting_word();
        Ok((nodes, unique(words.chain(lasting))))
    }

    /// The answers in the order of their nodes' names, and who did not answer.
    pub async fn ask_about_the_past<Q: Limited>(
        &self,
        nodes: &[String],
        question: Q,
    ) -> Result<(Vec<Q::Answer>, Nodes)> {
        let (question, even) = (Arc::new(question), Q::TOTAL / nodes.len().max(1));
        let limit = Limit {
            bytes: usize::MAX,
            ..self.limit()
        };
        let (mut survey, mut latest) = (self.survey(), Latest(BTreeMap::new()));
        let round = Round(Arc::clone(&question), even);
        (survey.ask(&self.agents, nodes, &round, limit, &mut latest)).await?;

        let needs = latest.0.iter().map(|(node, (_, needed))| (node, *needed));
        let fair = fair_share(needs.clone().map(|(_, needed)| needed).collect(), Q::TOTAL);
        // A few more findings or rows are not worth a second command.
        let gains = |needed: usize| needed > even && (needed <= fair || fair > even + even / 4);
        let again = needs.filter(|(_, needed)| gains(*needed));
        let again: Vec<String> = again.map(|(node, _)| node.clone()).collect();
        let (mut second, round) = (self.survey(), Round(question, fair));
        // If that fails, the first answers stay, and they report what they lack.
        let _ = (second.ask(&self.agents, &again, &round, limit, &mut latest)).await;

        let answers = latest.0.into_values().map(|(answer, _)| answer);
        Ok((answers.collect(), survey.nodes().await))
    }
}

/// The highest limit for each node with which all answers together stay within the total.
fn fair_share(mut needs: Vec<usize>, total: usize) -> usize {
    needs.sort_unstable();
    let (mut left, mut share) = (total, total);
    for (place, needed) in needs.iter().enumerate() {
        share = left / (needs.len() - place);
        if *needed > share {
            break;
        }
        left -= needed;
    }
    share
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_answers_share_what_the_small_ones_leave() {
        assert_eq!(fair_share(vec![500, 10, 0, usize::MAX], 100), 45);
        assert_eq!(fair_share(vec![500; 4], 100), 25);
        assert_eq!(fair_share(vec![10, 60, 10], 100), 80);
    }

    #[test]
    fn a_request_names_few_pods() {
        let words = |owner: Option<&str>| {
            let pods = (0..=MOST_WORDS).map(|n| Subject::Pod(format!("shop/db-{n}")));
            let owner = owner.map(|name| Subject::Workload(name.into()));
            let subjects: Vec<Subject> = pods.chain(owner).collect();
            Findings::new("since=1h".into(), &subjects, 5000).words
        };
        assert_eq!(words(None), ["since=1h", "all"]);
        assert_eq!(
            words(Some("statefulset/shop/db")),
            ["since=1h", "workload=statefulset/shop/db"]
        );
    }
}
