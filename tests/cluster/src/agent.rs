//! Queries the agent of one node.

use std::{fs, net::TcpStream, path::PathBuf, process::Command};

use anyhow::{Context as _, Result, ensure};
use rustix::net::sockopt::socket_peercred;
use serde_json::Value;

use super::{
    api::{Api, elements, text},
    chart, http,
    machine::Machine,
    metrics::Metrics,
    wait,
};

/// The chart's default.
pub const METRICS_PORT: u16 = 9773;

pub struct Agent<'a> {
    pub node: &'a Machine,
    /// The name of its pod.
    pub pod: String,
    /// The Unix socket of its API.
    socket: PathBuf,
}

impl<'a> Agent<'a> {
    /// Waits until the DaemonSet has an agent on the node that knows the node's pods.
    pub fn of_daemonset(api: &Api, node: &'a Machine) -> Result<Self> {
        let name = &node.name;
        wait::until(&format!("{name} has an agent"), || {
            let pods = api.list(&format!(
                "{}&fieldSelector=spec.nodeName%3D{name}",
                chart::AGENTS
            ))?;
            let stays = |pod: &&Value| pod["metadata"]["deletionTimestamp"].is_null();
            let pod = pods.iter().find(stays).context("it has no pod")?;
            let status = &pod["status"];
            ensure!(
                status["phase"] == "Running",
                "its pod has the status {status}"
            );
            let uid = text(&pod["metadata"]["uid"]);
            let volume = format!("/var/lib/kubelet/pods/{uid}/volumes/kubernetes.io~empty-dir/run");
            let agent = Self {
                node,
                pod: text(&pod["metadata"]["name"]).to_owned(),
                socket: node.file(&volume).join("tracer.sock"),
            };
            agent.is_watching().with_context(|| status.to_string())?;
            Ok(agent)
        })
    }

    /// Its process ID on this machine.
    pub fn pid(&self) -> Result<u32> {
        let peer = socket_peercred(http::connect(&self.socket)?)?;
        Ok(peer.pid.as_raw_nonzero().get() as u32)
    }

    /// The command `tracer`, in the namespaces and with the environment of the agent's container.
    /// `kubectl exec` would take several times the CPU time, and the plugin's scenes already test it.
    pub fn command(&self) -> Result<Command> {
        let pid = self.pid()?;
        let variables = fs::read_to_string(format!("/proc/{pid}/environ"))?;
        let mut command = Command::new("nsenter");
        command
            .args([
                &format!("--target={pid}"),
                "--all",
                "--root",
                "--wd",
                "tracer",
            ])
            .env_clear()
            .envs(variables.split('\0').filter_map(|of| of.split_once('=')));
        Ok(command)
    }

    pub fn snapshot(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.get("/api/v1/snapshot")?)?)
    }

    pub fn metrics(&self) -> Result<Metrics> {
        let file = format!("/proc/{}/root/etc/tracer/metrics/token", self.pid()?);
        let token = format!("Bearer {}", fs::read_to_string(file)?);
        let connect = || Ok(TcpStream::connect(("127.0.0.1", METRICS_PORT))?);
        let stream = self.node.in_network(connect)?;
        stream.set_read_timeout(Some(http::TIMEOUT))?;
        let headers = [("authorization", &*token)];
        let answer = http::exchange(stream, "GET /metrics HTTP/1.0", &headers, "")?;
        ensure!(answer.status == 200, "{answer:?}");
        Ok(Metrics::parse(&answer.body))
    }

    /// The state of the source that the chart's `podSource` names.
    pub fn source(&self) -> Result<Value> {
        let snapshot = self.snapshot()?;
        let mut sources = elements(&snapshot["sources"]).iter();
        let found =
            sources.find(|source| source["name"] == "kubernetes" || source["name"] == "cri");
        found.cloned().context("it has no pod source")
    }

    /// Fails unless its pod source works.
    fn is_watching(&self) -> Result<()> {
        let source = self.source()?;
        ensure!(source["reason"] == "", "its pod source is {source}");
        Ok(())
    }

    /// Waits until a figure in a pod's row of the snapshot has this value. `figure` is like `/dns/outcomes/servfail`.
    pub fn wait_for_figure(
        &self,
        namespace: &str,
        pod: &str,
        figure: &str,
        wanted: u64,
    ) -> Result<()> {
        wait::until(&format!("{} has counted for {pod}", self.node.name), || {
            let row = self.row(namespace, pod)?;
            let found = row.pointer(figure).and_then(Value::as_u64).unwrap_or(0);
            ensure!(found == wanted, "{figure} is {found}, not {wanted}: {row}");
            Ok(())
        })
    }

    /// Fails if a lookup or a connect was counted for the pod `(unknown)`.
    /// Dropped packets are not checked: as in a real cluster, a packet from another node has no owner on this node.
    pub fn knows_every_owner(&self) -> Result<()> {
        let metrics = self.metrics()?;
        for counted in ["dns_queries", "connects"] {
            let metric = format!("tracer_pod_{counted}_total");
            let unknown = metrics.count(&metric, &[("pod", "(unknown)")]);
            ensure!(
                unknown == 0,
                "{} has {unknown} in {metric} for the pod (unknown)",
                self.node.name
            );
        }
        Ok(())
    }

    /// The past events of one kind, the oldest first.
    pub fn events(&self, kind: &str) -> Result<Vec<Value>> {
        let lines = self.get("/api/v1/events?since=30m&follow=false")?;
        let all = lines
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        Ok(all.filter(|event| event["kind"] == kind).collect())
    }

    /// A pod's row in the snapshot; null if it has none.
    fn row(&self, namespace: &str, pod: &str) -> Result<Value> {
        let snapshot = self.snapshot()?;
        let mut rows = elements(&snapshot["pods"]).iter();
        let row = rows.find(|row| row["namespace"] == namespace && row["pod"] == pod);
        Ok(row.cloned().unwrap_or_default())
    }

    /// The answer of its API.
    pub fn get(&self, path: &str) -> Result<String> {
        http::ask(http::connect(&self.socket)?, &format!("GET {path}"), None)
    }
}
