//! `tracer doctor`: examines this node, with the help of its agent if one runs.

use std::process::ExitCode;

use anyhow::Result;
use tokio::runtime::Runtime;
use tracer_collector::doctor;
use tracer_model::{snapshot::Snapshot, text::plain_json};

use crate::{
    client::Client,
    config::{self, AgentAddr, DoctorConfig, File, OutputFormat, args::DoctorArgs},
};

/// Returns the report and the exit code.
pub fn run(args: &DoctorArgs, file: &File, runtime: &Runtime) -> Result<(String, ExitCode)> {
    // An agent on this node knows what happened before. `doctor` also works without one.
    let agent: Option<Snapshot> = runtime
        .block_on(Client::new(AgentAddr::default()).get_json("/api/v1/snapshot"))
        .ok();
    let sources = if let Some(agent) = &agent {
        doctor::sources::of_agent(agent)
    } else {
        let node = config::node_of(file)?;
        runtime.block_on(doctor::sources::try_all(&node, config::runtime_of(file)))
    };
    let DoctorConfig {
        state_dir,
        shared_kernel,
        output,
    } = DoctorConfig::new(args, file);
    let report = doctor::examine(agent.as_ref(), sources, state_dir.as_deref(), shared_kernel);
    let text = match output {
        OutputFormat::Json => plain_json(serde_json::to_string_pretty(&report)? + "\n"),
        OutputFormat::Text => report.to_string(),
    };
    Ok((text, ExitCode::from(u8::from(!report.main_job_can_run))))
}
