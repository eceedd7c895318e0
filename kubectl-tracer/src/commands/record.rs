//! `kubectl tracer record`: writes the recordings of the nodes as they arrive.

use std::{collections::HashMap, mem, time::Duration};

use anyhow::{Context as _, Result, ensure};
use tracer_diagnosis::Answers;
use tracer_model::{
    facts::NodeFacts,
    nodes::NoAnswer,
    recording::{BundleWriter, Raw, redact::Redactor},
    text::plain_json,
};

use super::redact;
use crate::{
    agents::Agent,
    ask::{
        FURTHER_NODES, Inquiry, MANY_NODES,
        requests::Text,
        survey::{Collector, Limit, Survey},
    },
    output::{print, say},
    question::unique,
};

const NODE_TIMEOUT: Duration = Duration::from_secs(40);
/// `tracer why --from` reads 512 MiB. The rest is for the lines about the nodes.
const MAX_BYTES: usize = 500 << 20;

struct Recorder {
    /// `None` if there is only one node. Its recording is then the whole file.
    bundle: Option<BundleWriter<Vec<u8>>>,
    redactor: Option<Redactor>,
    bytes: usize,
    /// What each node has read for the question, by its name.
    looks: HashMap<String, NodeFacts>,
}

fn with_looks(recording: &str, looks: NodeFacts) -> Result<String> {
    let mut raw = Raw::parse(recording)?;
    raw.add_looks(looks)?;
    raw.to_file()
}

impl Collector<String> for Recorder {
    async fn take(&mut self, agent: &Agent, mut text: String) -> Result<Result<(), NoAnswer>> {
        let (mut node, mut addresses) = (agent.node.clone(), agent.addresses.clone());
        if let Some(looks) = self.looks.remove(&node) {
            match with_looks(&text, looks) {
                Ok(whole) => text = whole,
                Err(_) => return Ok(Err(NoAnswer::Malformed)),
            }
        }
        if let Some(redactor) = &mut self.redactor {
            node = redactor.node(&node);
            addresses = addresses
                .into_iter()
                .map(|address| redactor.address(address))
                .collect();
            match redact::recording(redactor, &text) {
                Ok(redacted) => text = redacted,
                Err(_) => return Ok(Err(NoAnswer::Malformed)),
            }
        }
        // A real recording is printable ASCII already.
        let mut text = plain_json(text);
        // The answers that were on their way when the survey reached its limit.
        if self.bytes + text.len() > MAX_BYTES {
            return Ok(Err(NoAnswer::TooLarge));
        }
        self.bytes += text.len();
        if let Some(bundle) = &mut self.bundle {
            bundle.answer(&node, &addresses, &text)?;
            text = String::from_utf8(mem::take(bundle.get_mut()))?;
        }
        print(text).await.map(Ok)
    }
}

pub async fn run(mut inquiry: Inquiry<'_>) -> Result<()> {
    let (args, question) = (inquiry.args, inquiry.question);
    let all = if question.subject.is_on_all_nodes() {
        inquiry.first_nodes().await?
    } else {
        Vec::new()
    };
    let mut looks = HashMap::new();
    // Only a verdict shows which objects matter. For many nodes, it would double the time.
    let (wanted, left_out, mut directory) = if all.len() > MANY_NODES {
        (all, Vec::new(), question.directory.clone())
    } else {
        let Answers {
            nodes,
            mut directory,
            observations,
            scope,
            ..
        } = inquiry
            .observe(&mut inquiry.survey(), FURTHER_NODES)
            .await?;
        if args.is_on("--redact") {
            directory.deleted_pods = redact::deleted_pods(&scope, &observations);
        }
        let facts = (observations.into_iter())
            .map(|answer| (answer.name, answer.observation.snapshot.node_facts));
        looks.extend(facts.filter(|(_, facts)| !facts.looks.is_empty()));
        (
            unique(question.nodes().into_iter().chain(all).chain(nodes.asked)),
            nodes.left_out,
            directory,
        )
    };
    let mut redactor = args.is_on("--redact").then(Redactor::default);
    let (subject, words) = match &mut redactor {
        Some(redactor) => redact::question(redactor, question),
        None => (question.subject.to_string(), question.words()),
    };
    // The recording of one node has no place for what the API server has shown.
    let needs_directory = question.scope().only_pod().is_some()
        && (!directory.endpoints.is_empty() || directory.troubled_pods().next().is_some());
    let is_one_file = question.subject.is_on_one_node() && wanted.len() == 1 && !needs_directory;
    let bundle = (!is_one_file)
        .then(|| BundleWriter::new(Vec::new(), &subject, words, None))
        .transpose()?;
    let mut recorder = Recorder {
        bundle,
        redactor,
        bytes: 0,
        looks,
    };

    let mut survey = Survey::new(
        inquiry.api,
        args.duration("--node-timeout").unwrap_or(NODE_TIMEOUT),
    );
    let limit = Limit {
        time: args
            .duration("--time-limit")
            .map(|limit| inquiry.started + limit),
        bytes: MAX_BYTES,
    };
    survey
        .ask(
            &inquiry.agents,
            &wanted,
            &Text::recording(args.is_on("--redact-names")),
            limit,
            &mut recorder,
        )
        .await?;
    survey.want(&left_out);
    let Some(mut bundle) = recorder.bundle else {
        let reason = survey.reason(&wanted[0]).cloned();
        return reason
            .map_or(Ok(()), Err)
            .with_context(|| format!("cannot record node {}", wanted[0]));
    };
    let mut nodes = survey.nodes().await;
    if let Some(redactor) = &mut recorder.redactor {
        redact::nodes(redactor, &mut nodes);
        directory = redactor.directory(&directory)?;
    }
    bundle.directory(&directory)?;
    print(String::from_utf8(bundle.finish(&nodes)?)?).await?;
    let (answered, all) = (
        nodes.asked.len() - nodes.unanswered.len(),
        nodes.asked.len() + nodes.left_out.len(),
    );
    ensure!(
        answered > 0,
        "no node has answered. The reasons are in the output"
    );
    if answered < all {
        say(format!("only {answered} of {all} nodes have answered"));
    }
    Ok(())
}
