//! A real etcd and API server in the hub's namespace. No controller runs, so the benchmark writes all objects itself.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::crowd::HUB;
use tests::process::{Reaped, check};
use tests::{Netns, http, kubernetes, wait};

/// The range of the Services' addresses.
pub const SERVICES: &str = "10.96.0.0/16";
/// Not on etcd's usual port, because the agent would watch these connections, which a worker node does not have.
const ETCD: &str = "http://127.0.0.1:12379";
/// Token, user, ID and group. The agent is the chart's service account.
const USERS: &str = "admin,admin,1,system:masters\nagent,system:serviceaccount:tracer:tracer,2\n";

/// Its processes are killed on drop.
pub struct ApiServer {
    processes: Vec<Reaped>,
    folder: TempDir,
}

impl ApiServer {
    /// Starts the programs in this folder, and gives the agent the rights that the chart gives it.
    pub fn start(hub: &Netns, programs: &Path) -> Result<Self> {
        let mut server = Self {
            processes: Vec::new(),
            folder: tempfile::tempdir()?,
        };
        fs::write(server.file("users.csv"), USERS)?;
        for user in ["admin", "agent"] {
            let cluster = json!({
                "server": format!("https://{HUB}:6443"),
                "certificate-authority": server.file("apiserver.crt"),
            });
            let config = json!({
                "apiVersion": "v1", "kind": "Config", "current-context": "lab",
                "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
                "clusters": [{"name": "lab", "cluster": cluster}],
                "users": [{"name": "lab", "user": {"token": user}}],
            });
            fs::write(server.file(user), config.to_string())?;
        }
        check(
            Command::new("openssl")
                .args([
                    "ecparam",
                    "-name",
                    "prime256v1",
                    "-genkey",
                    "-noout",
                    "-out",
                ])
                .arg(server.file("accounts.key")),
        );
        let etcd = format!(
            "--data-dir=etcd --unsafe-no-fsync --log-level=error --listen-client-urls={ETCD}
             --advertise-client-urls={ETCD} --listen-peer-urls=http://127.0.0.1:12380"
        );
        server.spawn(hub, &programs.join("etcd"), &etcd)?;
        let api = format!(
            "--etcd-servers={ETCD} --bind-address={HUB} --advertise-address={HUB} --cert-dir=.
             --service-cluster-ip-range={SERVICES} --token-auth-file=users.csv --authorization-mode=RBAC
             --disable-admission-plugins=ServiceAccount --service-account-issuer=https://kubernetes.default.svc
             --service-account-signing-key-file=accounts.key --service-account-key-file=accounts.key"
        );
        server.spawn(hub, &programs.join("kube-apiserver"), &api)?;
        // The server writes its own certificate, and then the key.
        server.wait("the API server has a certificate", || {
            Ok(fs::metadata(server.file("apiserver.key")).map(drop)?)
        })?;
        let proxy = "--kubeconfig=admin proxy --unix-socket=api.sock";
        server.spawn(hub, &programs.join("kubectl"), proxy)?;
        server.wait("the API server is ready", || {
            server.ask("GET /readyz", None).map(drop)
        })?;
        let chart = kubernetes::objects(&kubernetes::read("deploy/tracer.yaml"));
        for kind in ["ClusterRole", "ClusterRoleBinding"] {
            let plural = kind.to_lowercase() + "s";
            let path = format!("/apis/rbac.authorization.k8s.io/v1/{plural}");
            server.create(&path, kubernetes::only(&chart, kind))?;
        }
        Ok(server)
    }

    /// The agent's kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.file("agent")
    }

    /// Returns the object as it was stored.
    pub fn create(&self, collection: &str, object: &Value) -> Result<Value> {
        let body = ("application/json", &*object.to_string());
        let stored = self.ask(&format!("POST {collection}"), Some(body))?;
        Ok(serde_json::from_str(&stored)?)
    }

    pub fn patch(&self, path: &str, changes: &Value) -> Result<()> {
        let body = ("application/merge-patch+json", &*changes.to_string());
        self.ask(&format!("PATCH {path}"), Some(body)).map(drop)
    }

    pub fn delete(&self, path: &str) -> Result<()> {
        self.ask(&format!("DELETE {path}"), None).map(drop)
    }

    fn ask(&self, request: &str, body: Option<(&str, &str)>) -> Result<String> {
        http::ask(http::connect(&self.file("api.sock"))?, request, body)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn spawn(&mut self, hub: &Netns, program: &Path, arguments: &str) -> Result<()> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.file("log"))?;
        let mut command = Command::new(program);
        command
            .args(arguments.split_whitespace())
            .current_dir(&self.folder)
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let child = hub.run(|| command.spawn());
        let child = child.with_context(|| format!("cannot run {}", program.display()))?;
        self.processes.push(Reaped(child));
        Ok(())
    }

    fn wait(&self, what: &str, attempt: impl FnMut() -> Result<()>) -> Result<()> {
        wait::until(what, attempt).with_context(|| {
            let log = fs::read_to_string(self.file("log")).unwrap_or_default();
            format!("the API server did not start:\n{log}")
        })
    }
}
