//! The commands of a user who may not run tracer in the agents' pods.

use anyhow::{Error, Result, anyhow, bail};
use tracer_model::{question::Span, typo};

use super::answer::Printer;
use crate::{
    agents::{self, NoAccess},
    api::{Api, ApiError},
    args::Args,
    error::{Exit, refuse},
    notices::{self, Answer},
    output::say,
    subject::Subject,
};

const ADVICE: &str = "Without them, `kubectl tracer why` answers from Kubernetes Events";

/// Answers `why` from Events. Any other command fails with the refusal, and with what works instead.
pub async fn run(
    api: &Api,
    args: &Args,
    subject: Option<&Subject>,
    refusal: &NoAccess,
) -> Result<()> {
    if args.command != "why" {
        bail!("{refusal}. {ADVICE}");
    }
    if let Some(flag) = flag_for_agents(args) {
        bail!("{refusal}. {ADVICE}, but not with {flag}");
    }
    let is_forbidden = |error: &Error| matches!(error.downcast_ref(), Some(ApiError::Forbidden(_)));
    let mut found = answer(api, args, subject.unwrap_or(&Subject::Cluster)).await;
    if subject.is_none() && found.as_ref().is_err_and(is_forbidden) {
        found = answer(api, args, &Subject::Namespace(api.namespace().to_owned())).await;
    }
    let found = found.map_err(|error| match subject.and_then(Subject::namespace) {
        _ if !is_forbidden(&error) => error,
        Some(_) => anyhow!("{refusal}. {ADVICE}, but it {error:#}"),
        None => anyhow!(
            "{refusal}. {ADVICE}, but only in namespaces that you may read: kubectl tracer why -n NAMESPACE"
        ),
    })?;
    show(api, args, &found).await
}

/// The subject's pods were not found, which `error` describes. Deleted pods may still have Events.
pub async fn about_missing_pods(
    api: &Api,
    args: &Args,
    subject: &Subject,
    error: Error,
) -> Result<()> {
    let is_missing = matches!(error.downcast_ref(), None | Some(ApiError::NotFound(_)));
    if is_missing
        && args.command == "why"
        && flag_for_agents(args).is_none()
        && let Ok(found) = answer(api, args, subject).await
        && !found.findings.is_empty()
        && agents::check_access(api, args).await.is_err()
    {
        return show(api, args, &found).await;
    }
    // The error about a pod has its suggestion already.
    if is_missing && !subject.is_on_one_node() {
        let hint = typo::hint(subject.similar(api).await);
        bail!("{error:#}{hint}");
    }
    Err(error)
}

fn flag_for_agents(args: &Args) -> Option<&str> {
    let prometheus = args.value("--prometheus").map(|_| "--prometheus");
    let complaint = args
        .complaint
        .is_subject
        .then_some("an address or a DNS name");
    let at = args.value("--at").map(|_| "--at");
    (args.one_node_flag.as_deref().or(at))
        .or(prometheus)
        .or(complaint)
}

async fn answer(api: &Api, args: &Args, subject: &Subject) -> Result<Answer> {
    let Ok(since) = args.value("--since").map(str::parse::<Span>).transpose() else {
        refuse!("--since needs a time range, such as 2h");
    };
    notices::answer(api, subject, since.map(|span| span.0)).await
}

async fn show(api: &Api, args: &Args, answer: &Answer) -> Result<()> {
    if !args.complaint.is_empty() {
        say(
            "--error and --to are not used, because Kubernetes Events do not list individual calls",
        );
    }
    let (target, format) = (api.target(), args.format());
    Printer { target, format }
        .print(answer, || answer.text())
        .await?;
    // Events cannot show that all is well.
    Exit::at_gate(args.fail_on().is_some())
}
