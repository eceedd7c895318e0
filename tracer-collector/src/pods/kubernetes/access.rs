//! How to reach the API server: its address, and the credentials.

use std::{
    env, fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::Path,
    time::Duration,
};

use anyhow::Result;
use kube::config::{Config, KubeConfigOptions};

use super::failure::describe;
use crate::{pods::cri::is_debug_pod, settings::UsageError};

/// Where Kubernetes puts the token of a pod's service account.
const SERVICE_ACCOUNT_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// An API server that sends nothing for this long is unreachable: it sends a bookmark every minute.
const SILENCE: Duration = Duration::from_secs(100);
/// Pause before another attempt to get credentials after a failure.
pub(super) const RETRY: Duration = Duration::from_secs(10);
/// If no request has succeeded for this long, the kubeconfig is checked for changes. The file may have been replaced, and so
/// may a certificate that it names: certificates are renewed in place, and the client reads them only once.
pub(super) const STALE: Duration = Duration::from_secs(10);

/// Where the address and the credentials are configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The files that `KUBECONFIG` names.
    Variable,
    /// The service account of the pod that the agent runs in.
    ServiceAccount,
    /// `~/.kube/config`, as kubectl uses it.
    Home,
}

impl Access {
    /// Access that was configured for the agent: what `--pods auto` uses.
    pub fn arranged() -> Option<Self> {
        if env::var_os("KUBECONFIG").is_some_and(|paths| !paths.is_empty()) {
            return Some(Self::Variable);
        }
        let in_pod = env::var_os("KUBERNETES_SERVICE_HOST").is_some_and(|host| !host.is_empty());
        let has_token = in_pod && Path::new(SERVICE_ACCOUNT_TOKEN).exists();
        // A debug pod has its namespace's default account, which may not list pods.
        (has_token && !is_debug_pod()).then_some(Self::ServiceAccount)
    }

    /// Any access that there is: what `--pods kubernetes` uses.
    pub fn any() -> Option<Self> {
        Self::arranged().or_else(|| {
            let home = env::home_dir()?.join(".kube/config");
            home.exists().then_some(Self::Home)
        })
    }

    /// Reads the configuration, without a request to the server. Fails with a [`UsageError`].
    pub async fn load(self) -> Result<Config> {
        let (result, whose) = match self {
            Self::ServiceAccount => (
                Config::incluster().map_err(Into::into),
                "the pod's service account",
            ),
            // In both cases the client reads the files of the variable, else the one in the home directory.
            Self::Variable => (choose().await, "the files of KUBECONFIG"),
            Self::Home => (choose().await, "~/.kube/config"),
        };
        let mut config =
            result.map_err(|why| UsageError(format!("cannot use {whose}: {}", describe(&why))))?;
        config.read_timeout = Some(SILENCE);
        config.reset_reader_on_write = true;
        Ok(config)
    }

    /// A client that sends each request once. By default, the library would repeat a request to an overloaded server up to
    /// 15 times.
    pub async fn client_without_retries(self) -> Result<kube::Client> {
        let mut config = self.load().await?;
        config.default_retry = false;
        Ok(config.try_into()?)
    }

    /// True if the configuration has changed since the fingerprint was taken. False if it cannot be read.
    pub(super) async fn has_changed_since(self, before: &Fingerprint) -> bool {
        let now = self.load().await;
        now.is_ok_and(|config| Fingerprint::of(&config) != *before)
    }
}

/// Fingerprint of the address and of the credentials that the client reads only once. Tokens are not part of it, because the
/// client reads them again.
#[derive(PartialEq, Eq)]
pub(super) struct Fingerprint(u64);

impl Fingerprint {
    pub(super) fn of(config: &Config) -> Self {
        let mut hasher = DefaultHasher::new();
        config.cluster_url.hash(&mut hasher);
        config.root_cert.hash(&mut hasher);
        let who = &config.auth_info;
        (&config.tls_server_name, config.accept_invalid_certs).hash(&mut hasher);
        config.proxy_url.hash(&mut hasher);
        // A JSON value has its keys in a fixed order.
        let value = serde_json::to_value(who).unwrap_or_default();
        value.to_string().hash(&mut hasher);
        for path in [&who.client_certificate, &who.client_key]
            .into_iter()
            .flatten()
        {
            fs::read(path).unwrap_or_default().hash(&mut hasher);
        }
        Self(hasher.finish())
    }
}

/// The current context of the kubeconfig.
async fn choose() -> Result<Config> {
    Ok(Config::from_kubeconfig(&KubeConfigOptions::default()).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_certificate_or_key_renewed_in_place_changes_the_fingerprint() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &str| {
            let path = folder.path().join(name);
            fs::write(&path, content).unwrap();
            path.display().to_string()
        };
        let mut config = Config::new("https://api.test".parse().unwrap());
        config.auth_info.client_certificate = Some(write("certificate", "old"));
        config.auth_info.client_key = Some(write("key", "old"));
        config.auth_info.token_file = Some(write("token", "old"));
        for (file, content, needs_new_client) in [
            ("certificate", "old", false),
            ("certificate", "new", true),
            ("key", "new", true),
            // The client reads this file again by itself.
            ("token", "new", false),
        ] {
            let before = Fingerprint::of(&config);
            write(file, content);
            let has_changed = Fingerprint::of(&config) != before;
            assert_eq!(has_changed, needs_new_client, "{content} {file}");
        }
    }
}
