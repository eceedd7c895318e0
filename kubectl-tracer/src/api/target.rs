//! The cluster that the kubeconfig and the flags choose.

use anyhow::Result;
use hyper::Uri;
use kube::Config;
use tracer_model::{question::OfCluster, text::printable};

use super::{config, kubectl::Kubectl};
use crate::{args::Args, error::Usage};

#[derive(Clone)]
pub struct Target {
    /// `None` in a pod, or with only `--server`.
    context: Option<String>,
    /// The default namespace.
    pub namespace: String,
    pub(super) url: Uri,
}

impl Target {
    /// How [`Self::line`] begins.
    pub const LABEL: &str = "context: ";

    /// The name of the kubeconfig's context.
    pub fn context(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// It gets no credentials, and sends no request.
    pub async fn of(args: &Args) -> Result<Self> {
        Ok(Self::read(args).await?.0)
    }

    /// Also returns the settings for the plugin's own client, unless only kubectl understands the kubeconfig.
    pub(super) async fn read(args: &Args) -> Result<(Self, Option<Config>)> {
        match config::load(args) {
            Ok((config, context)) => {
                let target = Self {
                    context,
                    namespace: config.default_namespace.clone(),
                    url: config.cluster_url.clone(),
                };
                Ok((target, Some(config)))
            }
            Err(error) if error.is::<Usage>() => Err(error),
            Err(error) => Ok((Self::of_kubectl(args).await.ok_or(error)?, None)),
        }
    }

    async fn of_kubectl(args: &Args) -> Option<Self> {
        let view = Kubectl::find(args, None)?.current_config().await?;
        let server = view["clusters"][0]["cluster"]["server"].as_str();
        let namespace = view["contexts"][0]["context"]["namespace"].as_str();
        let server = args
            .value("--server")
            .or(server.filter(|of| !of.is_empty()))?;
        Some(Self {
            context: view["current-context"].as_str().map(str::to_owned),
            namespace: namespace.unwrap_or("default").to_owned(),
            url: config::server_url(server).ok()?,
        })
    }

    /// The API server's host and port, without a password that its URL may have.
    fn host(&self) -> &str {
        let authority = self.url.authority();
        authority
            .and_then(|all| all.as_str().rsplit('@').next())
            .unwrap_or_default()
    }

    /// The context, or the API server if there is none.
    pub fn short_name(&self) -> &str {
        self.context.as_deref().unwrap_or_else(|| self.host())
    }

    /// Such as `context: prod (10.0.0.1:6443)`. Many clusters have a context called `default`, so it has the server too.
    pub fn line(&self) -> String {
        let context = printable(self.context.as_deref().unwrap_or("none"));
        format!("{}{context} ({})", Self::LABEL, self.host())
    }

    /// The same as fields of an answer.
    pub fn with<T>(&self, answer: T) -> OfCluster<T> {
        OfCluster {
            answer,
            context: self.context.clone(),
            api_server: Some(self.host().to_owned()),
        }
    }

    /// Such as `the API server 10.0.0.1:6443 of context prod`.
    pub(super) fn name(&self) -> String {
        let context = self
            .context
            .as_ref()
            .map(|name| format!(" of context {name}"));
        format!(
            "the API server {}{}",
            self.host(),
            context.unwrap_or_default()
        )
    }
}
