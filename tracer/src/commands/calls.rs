//! `tracer calls`: the calls of this node or of one pod, from the agent or from recordings.

use anyhow::{Result, bail};
use tracer_diagnosis::{
    Answers,
    calls::{period, text},
    query::{
        node_recording,
        saved::{self, Evidence},
    },
};
use tracer_model::{
    directory::Directory, nodes::Nodes, question::PodName, recording::Recording, text::plain_json,
};
use tracer_top::answer::fitted;
use url::form_urlencoded::Serializer;

use super::{
    each,
    fetch::{self, PATIENCE, fetch_all},
    look,
};
use crate::{
    client::{Client, PAST},
    config::{AgentAddr, CallsConfig, CallsOutput},
};

/// Returns what to print.
pub async fn run(config: &CallsConfig) -> Result<String> {
    if let Some(period) = &config.period {
        return of_period(config, period).await;
    }
    let (pod, to) = (config.pod.as_ref(), config.to.as_ref());
    let mut late = None;
    let answers = if config.from.is_empty() {
        let client = Client::new(config.agent.clone());
        let fetched = fetch_all(&client, PATIENCE).await?;
        let mut answers = of_node(fetched.recording, pod)?;
        // An agent that is older, or is asked over TCP, does not look.
        if let Some(targets) = answers.calls(to)?.looks().into_values().next()
            && let Ok(looks) = client.look(&targets).await
        {
            let snapshot = &mut answers.observations[0].observation.snapshot;
            snapshot.node_facts.add_looks(looks);
        }
        late = (!fetched.is_complete).then(|| fetch::LATE.to_owned());
        answers
    } else {
        match fetch::files(&config.from, pod)? {
            Evidence::Node(recording) => of_node(*recording, pod)?,
            Evidence::Nodes(answers) => answers,
            Evidence::Past(_) => {
                bail!("the file has a timeline, which only `tracer why --from` shows")
            }
        }
    };
    if config.each {
        let (listing, lines) = answers.each_call(to, late)?;
        let text = |line| each::text(&listing, line, config.output);
        return Ok(lines.iter().map(text).collect());
    }
    let mut view = answers.calls(to)?;
    view.is_complete &= late.is_none();
    view.missing.extend(late);
    Ok(match config.output {
        CallsOutput::Text => fitted(|| text::text(&view)),
        CallsOutput::Wide => fitted(|| text::wide(&view)),
        CallsOutput::Json => plain_json(serde_json::to_string_pretty(&view)? + "\n"),
    })
}

/// The agent's answer to the words of a [`period::Question`].
pub async fn past(agent: AgentAddr, words: &[String]) -> Result<period::Answer> {
    let query = Serializer::new(String::new())
        .extend_pairs(words.iter().map(|word| ("word", word)))
        .finish();
    let client = Client::new(agent).with_patience(PATIENCE);
    match client.get_json(&format!("{PAST}?{query}")).await {
        Err(error) if error.is_not_found() => bail!("the agent is too old to keep past calls"),
        answer => Ok(answer?),
    }
}

async fn of_period(config: &CallsConfig, when: &str) -> Result<String> {
    let pod = config.pod.as_ref();
    let pod = pod.map(|pod| format!("{}/{}", pod.namespace, pod.name));
    let word = (pod.as_ref()).map_or_else(|| "all".to_owned(), |pod| format!("pod={pod}"));
    let answer = past(config.agent.clone(), &[when.to_owned(), word]).await?;
    let subject = match &pod {
        Some(pod) => format!("pod {pod} on node {}", answer.node),
        None => format!("node {}", answer.node),
    };
    let view = period::View::of(
        &period::title(&subject, pod.as_deref()),
        &[answer],
        &Nodes::default(),
        config.to.as_ref(),
        &Directory::default(),
    )?;
    Ok(match config.output {
        CallsOutput::Json => plain_json(serde_json::to_string_pretty(&view)? + "\n"),
        output => fitted(|| view.text(output == CallsOutput::Wide)),
    })
}

/// The question about a node, or about one of its pods. An unknown pod gets the error of `tracer why`.
fn of_node(mut recording: Recording, pod: Option<&PodName>) -> Result<Answers> {
    let Some(name) = pod else {
        return Ok(saved::of_node(recording));
    };
    let unknown = node_recording::find(&recording.snapshot, name).err();
    let mut answers = look::question(&mut recording, pod);
    answers.subject = format!("pod {}/{}", name.namespace, name.name);
    match unknown {
        Some(error) if !answers.calls(None).is_ok_and(|view| !view.rows.is_empty()) => Err(error),
        _ => Ok(answers),
    }
}
