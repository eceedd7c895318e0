//! The kubeconfig and kubectl's global flags, merged by kubectl's rules.

use std::{env, path::Path, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail};
use hyper::Uri;
use kube::{
    Config,
    config::{AuthInfo, Cluster, Context, ExecAuthCluster, Kubeconfig},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::proxy;
use crate::{args::Args, error::refuse};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the file of `--kubeconfig`, else the files of `KUBECONFIG` that exist, else `~/.kube/config`.
pub fn read_files(args: &Args) -> Result<Kubeconfig> {
    if let Some(path) = args.value("--kubeconfig") {
        return read_file(Path::new(path));
    }
    let paths: Vec<_> = match env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list).collect(),
        None => Vec::from_iter(env::home_dir().map(|home| home.join(".kube").join("config"))),
    };
    let mut merged = Kubeconfig::default();
    for path in paths.iter().filter(|path| path.exists()) {
        let mut next = read_file(path)?;
        next.current_context = next.current_context.filter(|name| !name.is_empty());
        merged = merged
            .merge(next)
            .map_err(|error| anyhow!("cannot use the kubeconfig {}: {error}", path.display()))?;
    }
    Ok(merged)
}

fn read_file(path: &Path) -> Result<Kubeconfig> {
    Kubeconfig::read_from(path).map_err(|error| {
        // The further lines of a YAML error quote the file, which has secrets.
        let error = error.to_string();
        let error = error.lines().next().unwrap_or_default();
        anyhow!("cannot read the kubeconfig {} ({error}): correct it, or name another with --kubeconfig", path.display())
    })
}

/// Returns the configuration of the client, and the name of its context.
pub(super) fn load(args: &Args) -> Result<(Config, Option<String>)> {
    let files = read_files(args)?;
    let name = args.value("--context").or(files.current_context.as_deref());
    let name = name.filter(|name| !name.is_empty());
    let context = match name {
        Some(name) => {
            let found = files.contexts.iter().find(|context| context.name == name);
            found
                .ok_or_else(|| unknown("context", name))?
                .context
                .clone()
        }
        None => None,
    };
    let context = context.unwrap_or_default();
    let cluster = cluster(args, &files, &context)?;
    let mut user = user(args, &files, &context)?;

    let mut config = if let Some(server) = &cluster.server {
        let access = ExecAuthCluster::try_from(&cluster).map_err(|error| anyhow!("{error}"))?;
        let mut config = Config::new(server_url(server)?);
        config.root_cert = access
            .certificate_authority_data
            .as_deref()
            .map(certificates)
            .transpose()?;
        config.proxy_url =
            proxy::choose(&config.cluster_url, cluster.proxy_url.as_deref(), |name| {
                env::var(name).ok()
            })?;
        if let Some(helper) = &mut user.exec {
            helper.cluster = helper.provide_cluster_info.then_some(access);
        }
        config
    } else {
        let Ok(config) = Config::incluster() else {
            bail!(
                "no cluster is configured: set KUBECONFIG, or choose one with --kubeconfig or --context"
            );
        };
        user.token_file.clone_from(&config.auth_info.token_file);
        config
    };
    if let Some(namespace) = context.namespace.filter(|name| !name.is_empty()) {
        config.default_namespace = namespace;
    }
    config.auth_info = user;
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
    config.disable_compression = cluster.disable_compression == Some(true);
    config.tls_server_name = cluster.tls_server_name;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    // The plugin must see each 429, to ask fewer nodes at a time.
    config.default_retry = false;
    Ok((config, name.map(str::to_owned)))
}

/// As for kubectl, an empty field is a missing one, and Base64 may have line breaks.
fn tidied<T: Serialize + DeserializeOwned>(entry: T) -> T {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(&entry) else {
        return entry;
    };
    for (name, value) in &mut fields {
        if let (true, Value::String(base64)) = (name.ends_with("-data"), value) {
            base64.retain(|c| c != '\r' && c != '\n');
        }
    }
    fields.retain(|_, value| *value != "");
    serde_json::from_value(fields.into()).unwrap_or(entry)
}

fn unknown(kind: &str, name: &str) -> anyhow::Error {
    anyhow!("the kubeconfig has no {kind} \"{name}\": choose one from `kubectl config get-{kind}s`")
}

fn cluster(args: &Args, files: &Kubeconfig, context: &Context) -> Result<Cluster> {
    let name = args.value("--cluster").unwrap_or(&context.cluster);
    let mut cluster = match files.clusters.iter().find(|cluster| cluster.name == name) {
        Some(found) => tidied(found.cluster.clone().unwrap_or_default()),
        None if name.is_empty() => Cluster::default(),
        None => return Err(unknown("cluster", name)),
    };
    let flag = |name| args.value(name).map(str::to_owned);
    cluster.server = flag("--server").or(cluster.server);
    if args.value("--server").is_some() {
        cluster.tls_server_name = None;
    }
    cluster.tls_server_name = flag("--tls-server-name").or(cluster.tls_server_name);
    let is_insecure = args.is_on("--insecure-skip-tls-verify");
    if is_insecure || args.value("--certificate-authority").is_some() {
        cluster.insecure_skip_tls_verify = Some(is_insecure);
        cluster.certificate_authority = flag("--certificate-authority");
        cluster.certificate_authority_data = None;
    }
    if args.is_on("--disable-compression") {
        cluster.disable_compression = Some(true);
    }
    Ok(cluster)
}

fn user(args: &Args, files: &Kubeconfig, context: &Context) -> Result<AuthInfo> {
    let name = args.value("--user").or(context.user.as_deref());
    let mut user = match files
        .auth_infos
        .iter()
        .find(|user| Some(&*user.name) == name)
    {
        Some(found) => tidied(found.auth_info.clone().unwrap_or_default()),
        None => match args.value("--user") {
            Some(name) => return Err(unknown("user", name)),
            None => AuthInfo::default(),
        },
    };
    let flag = |name| args.value(name).map(str::to_owned);
    if let Some(token) = flag("--token") {
        (user.token, user.auth_provider, user.username) = (Some(token.into()), None, None);
    }
    if let Some(file) = flag("--client-certificate") {
        (user.client_certificate, user.client_certificate_data) = (Some(file), None);
    }
    if let Some(file) = flag("--client-key") {
        (user.client_key, user.client_key_data) = (Some(file), None);
    }
    user.username = flag("--username").or(user.username);
    user.password = flag("--password").map(Into::into).or(user.password);
    user.impersonate = flag("--as").or(user.impersonate);
    user.impersonate_uid = flag("--as-uid").or(user.impersonate_uid);
    let groups = args.values("--as-group");
    if !groups.is_empty() {
        user.impersonate_groups = Some(groups.into_iter().map(str::to_owned).collect());
    }
    for extra in args.values("--as-user-extra") {
        let Some((key, value)) = extra.split_once('=') else {
            refuse!("--as-user-extra needs KEY=VALUE");
        };
        let extras = user.impersonate_user_extra.get_or_insert_default();
        extras
            .entry(key.to_owned())
            .or_default()
            .push(value.to_owned());
    }
    Ok(user)
}

pub(super) fn server_url(server: &str) -> Result<Uri> {
    let url = if server.contains("://") {
        server.to_owned()
    } else {
        format!("https://{server}")
    };
    url.parse().map_err(|_| {
        anyhow!("\"{server}\" is not the URL of a server: correct the kubeconfig or --server")
    })
}

fn certificates(pem: &[u8]) -> Result<Vec<Vec<u8>>> {
    let all =
        CertificateDer::pem_slice_iter(pem).map(|certificate| certificate.map(|der| der.to_vec()));
    let all = all
        .collect::<Result<Vec<_>, _>>()
        .ok()
        .filter(|all| !all.is_empty());
    all.context("the cluster's certificate authority is not in PEM format: correct the kubeconfig")
}
