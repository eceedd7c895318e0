//! `kubectl tracer version`: of the plugin, and of the agents.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use anyhow::Result;
use futures_util::{StreamExt as _, stream};
use schemars::JsonSchema;
use serde::Serialize;
use tracer_diagnosis::words::counted;
use tracer_model::question::OfCluster;

use crate::{
    agents::{Agent, Agents},
    api::{Api, one_line},
    args::{Args, Format},
    output::{filter::plain, formats, print},
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// So many agents with the same image are tried.
const TRIES: usize = 3;

#[derive(Serialize, JsonSchema)]
struct Versions {
    /// The plugin's version.
    plugin: &'static str,
    /// The running agents, grouped by image.
    #[serde(skip_serializing_if = "Option::is_none")]
    agents: Option<Vec<Build>>,
}

/// The running agents with the same image.
#[derive(Serialize, JsonSchema)]
struct Build {
    /// The agents' version. `None` if none of them has answered.
    version: Option<String>,
    /// Their image.
    image: String,
    /// Their nodes.
    nodes: Vec<String>,
}

/// As kubectl does, it prints its own version even if the cluster cannot be asked.
pub async fn run(args: &Args) -> Result<()> {
    let is_local = args.is_on("--client") || args.is_on("--version");
    let asked = async {
        let api = Api::connect(args).await?;
        anyhow::Ok((builds(&api, args).await?, api))
    };
    let (agents, api, error) = match if is_local { None } else { Some(asked.await) } {
        Some(Ok((builds, api))) => (Some(builds), Some(api), None),
        Some(Err(error)) => (None, None, Some(error)),
        None => (None, None, None),
    };
    let target = api.as_ref().map(Api::target);
    let versions = Versions {
        plugin: env!("CARGO_PKG_VERSION"),
        agents,
    };
    let of_no_cluster = OfCluster {
        answer: &versions,
        context: None,
        api_server: None,
    };
    let data = target.map_or(of_no_cluster, |target| target.with(&versions));
    let text = match args.format() {
        Format::Json => formats::json(&data)?,
        Format::Yaml => formats::yaml(&data)?,
        Format::Text | Format::Wide | Format::Markdown => {
            let mut text = format!("plugin: {}\n", versions.plugin);
            for Build {
                version,
                image,
                nodes,
            } in versions.agents.iter().flatten()
            {
                let (version, nodes) = (
                    version.as_deref().unwrap_or("unknown"),
                    counted(nodes.len() as u64, "node", "nodes"),
                );
                writeln!(text, "agents: {version} on {nodes} ({image})")?;
            }
            text.extend(target.map(|target| target.line() + "\n"));
            plain(&text)
        }
    };
    print(text).await?;
    error.map_or(Ok(()), Err)
}

async fn builds(api: &Api, args: &Args) -> Result<Vec<Build>> {
    let mut agents = Agents::new(api, args);
    agents.find_all().await?;
    agents.any_running()?;
    let mut by_image: BTreeMap<&str, Vec<&Agent>> = BTreeMap::new();
    for agent in agents.running() {
        by_image.entry(&agent.image_id).or_default().push(agent);
    }
    let builds = stream::iter(by_image.values()).map(async |agents| Build {
        version: version(api, agents).await,
        image: agents[0].image.clone(),
        nodes: agents.iter().map(|agent| agent.node.clone()).collect(),
    });
    Ok(builds.buffered(8).collect().await)
}

async fn version(api: &Api, agents: &[&Agent]) -> Option<String> {
    for agent in agents.iter().take(TRIES) {
        if let Ok(Ok(output)) = tokio::time::timeout(
            TIMEOUT,
            api.run(&agent.pod, &["--version".to_owned()], 4096),
        )
        .await
            && let Some(version) = output.stdout.strip_prefix("tracer ")
        {
            return Some(one_line(version));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #[test]
    fn reference_of_the_json() {
        let command = "`kubectl tracer version`";
        tracer_reference::schema::expect::<super::OfCluster<super::Versions>>("version", command);
    }
}
