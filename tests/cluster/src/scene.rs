//! What a scene works with: a Kubernetes namespace of its own in the cluster.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{
    api::{elements, text},
    lab::Cluster,
    layout::{NODES, Policies, node_name},
    objects, wait,
    workload::{DNS_PORT, Report, TCP_PORT},
};

/// The error of a scene that cannot run in this cluster, with the reason.
#[derive(Debug)]
pub struct Skipped(pub &'static str);

impl fmt::Display for Skipped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}

/// The addresses of a pod or a Service, the one of the primary family first.
pub struct Addresses(pub Vec<IpAddr>);

impl Addresses {
    fn parse<'a>(all: impl Iterator<Item = &'a Value>) -> Result<Self> {
        let parsed: Result<_, _> = all.map(|address| text(address).parse()).collect();
        Ok(Self(parsed?))
    }

    /// The DNS port of [`objects::server`], in the primary family.
    pub fn dns(&self) -> SocketAddr {
        SocketAddr::new(self.0[0], DNS_PORT)
    }

    /// The TCP port of [`objects::server`], in the primary family.
    pub fn tcp(&self) -> SocketAddr {
        SocketAddr::new(self.0[0], TCP_PORT)
    }

    /// A port in each family.
    pub fn each(&self, port: u16) -> impl Iterator<Item = SocketAddr> {
        self.0
            .iter()
            .map(move |address| SocketAddr::new(*address, port))
    }
}

/// A pod that has started.
pub struct Pod {
    pub name: String,
    pub node: usize,
    pub addresses: Addresses,
}

impl Pod {
    fn started(object: &Value) -> Result<Self> {
        let status = &object["status"];
        let addresses = elements(&status["podIPs"]);
        let has_started = status["phase"] != "Pending" && !addresses.is_empty();
        ensure!(has_started, "a pod has the status {status}");
        let mut nodes = NODES.into_iter();
        let node = nodes.find(|node| object["spec"]["nodeName"] == node_name(*node));
        Ok(Self {
            name: text(&object["metadata"]["name"]).to_owned(),
            node: node.context("a pod has no node")?,
            addresses: Addresses::parse(addresses.iter().map(|entry| &entry["ip"]))?,
        })
    }
}

pub struct Scene<'a> {
    pub cluster: &'a Cluster,
    pub namespace: String,
}

impl<'a> Scene<'a> {
    /// Creates the scene's namespace.
    pub fn create(cluster: &'a Cluster, name: &str) -> Result<Self> {
        let namespace = name.replace('_', "-");
        let object =
            |kind, name| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
        cluster.api.apply("", &object("Namespace", &*namespace))?;
        // The API server refuses pods until the ServiceAccount exists, and the controller that creates it may be slow.
        let account = object("ServiceAccount", "default");
        wait::until("the namespace has an account", || {
            cluster.api.apply(&namespace, &account)
        })?;
        Ok(Self { cluster, namespace })
    }

    /// Deletes all that the scene has created in its namespace. Does not wait.
    pub fn delete_namespace(&self) -> Result<()> {
        self.cluster.api.delete(&self.path(""))?;
        // The namespace controller starts deleting pods after 5 s. Until then, failing pods would use up the agents' API
        // requests, which the next scene needs.
        self.delete_pods()
    }

    fn delete_pods(&self) -> Result<()> {
        self.cluster
            .api
            .delete(&self.path("/pods?gracePeriodSeconds=1"))
    }

    /// After [`Self::delete_namespace`], ends its pods at once and waits until they are gone.
    pub fn wait_until_empty(&self) -> Result<()> {
        let api = &self.cluster.api;
        self.delete_pods()?;
        wait::until("the scene's pods are gone", || {
            let pods = api.list(&self.path("/pods"))?.len();
            ensure!(pods == 0, "{pods} are left");
            Ok(())
        })
    }

    /// The API path of something in the namespace, such as `/pods/cart`.
    pub fn path(&self, rest: &str) -> String {
        format!("/api/v1/namespaces/{}{rest}", self.namespace)
    }

    /// `NAMESPACE/NAME`, as tracer shows pods, Services and policies.
    pub fn qualified(&self, name: &str) -> String {
        format!("{}/{name}", self.namespace)
    }

    /// Creates or changes an object in the namespace.
    pub fn apply(&self, object: &Value) -> Result<Value> {
        self.cluster.api.apply(&self.namespace, object)
    }

    /// Creates pods, and waits until all have started.
    pub fn start<const N: usize>(&self, pods: [Value; N]) -> Result<[Pod; N]> {
        for pod in &pods {
            self.apply(pod)?;
        }
        let mut started = Vec::new();
        for pod in pods {
            let name = text(&pod["metadata"]["name"]);
            let path = self.path(&format!("/pods/{name}"));
            let get = || Pod::started(&self.cluster.api.get(&path)?);
            started.push(wait::until(&format!("{name} has started"), get)?);
        }
        started.try_into().ok().context("a pod is missing")
    }

    /// Waits until `count` pods have the label `app=APP`, and all have started.
    pub fn pods(&self, app: &str, count: usize) -> Result<Vec<Pod>> {
        let path = self.path(&format!("/pods?labelSelector=app%3D{app}"));
        wait::until(&format!("{app} has {count} pods"), || {
            let pods = self.cluster.api.list(&path)?;
            ensure!(pods.len() == count, "it has {}", pods.len());
            pods.iter().map(Pod::started).collect()
        })
    }

    /// Creates or changes a Service, and waits until all nodes send its traffic to this number of pods.
    pub fn service(&self, service: &Value, pods: usize) -> Result<Addresses> {
        let stored = self.apply(service)?;
        self.cluster.wait_for_service(&stored, pods)?;
        Addresses::parse(elements(&stored["spec"]["clusterIPs"]).iter())
    }

    /// Starts the pod `server` on a node, behind the Service `server`. Returns both when they answer.
    pub fn server(&self, node: usize) -> Result<(Pod, Addresses)> {
        let [pod] = self.start([objects::server("server", node)])?;
        self.wait_for_log(&pod, "listening")?;
        Ok((pod, self.service(&objects::service("server", "server"), 1)?))
    }

    /// Waits until a pod's log has this text, and returns the log.
    pub fn wait_for_log(&self, pod: &Pod, wanted: &str) -> Result<String> {
        wait::until(&format!("{} logs {wanted:?}", pod.name), || {
            let log = self
                .cluster
                .api
                .text(&self.path(&format!("/pods/{}/log", pod.name)))?;
            ensure!(log.contains(wanted), "its log is {log:?}");
            Ok(log)
        })
    }

    /// The last lines of a pod's log.
    pub fn log_tail(&self, pod: &str, lines: usize) -> Result<String> {
        let path = self.path(&format!("/pods/{pod}/log?tailLines={lines}"));
        self.cluster.api.text(&path)
    }

    /// Waits for the report of a client that runs as the pod's command.
    pub fn report(&self, pod: &Pod) -> Result<Report> {
        Report::parse(&self.wait_for_log(pod, "}}")?)
    }

    /// Runs a client in a pod, and returns its report.
    pub fn run(&self, pod: &Pod, client: &str) -> Result<Report> {
        let exec = [
            "exec",
            "-n",
            &self.namespace,
            &pod.name,
            "--",
            "sh",
            "-ec",
            client,
        ];
        Report::parse(&self.cluster.kubectl(&exec)?)
    }

    /// Waits until the agent on the pod's node has counted `count` lookups of the pod with this outcome.
    pub fn wait_for_lookups(&self, pod: &Pod, outcome: &str, count: u64) -> Result<()> {
        let figure = format!("/dns/outcomes/{outcome}");
        let agent = self.cluster.agent(pod.node)?;
        agent.wait_for_figure(&self.namespace, &pod.name, &figure, count)
    }

    /// Waits until the agent of a pod's node has an event of this kind for it, and returns the last one.
    pub fn last_event(&self, pod: &Pod, kind: &str) -> Result<Value> {
        let agent = self.cluster.agent(pod.node)?;
        let is_own = |event: &Value| {
            event["pod"]["namespace"] == self.namespace && event["pod"]["name"] == pod.name
        };
        wait::until(&format!("{} has an event {kind}", pod.name), || {
            agent
                .events(kind)?
                .into_iter()
                .rfind(is_own)
                .context("it has none")
        })
    }

    /// Creates a NetworkPolicy for the pods with the label `app=APP`, and returns when the nodes enforce it.
    /// Skips the scene if they cannot.
    pub fn policy(&self, name: &str, app: &str, spec: Value) -> Result<()> {
        ensure!(
            self.cluster.layout.policies != Policies::None,
            Skipped("this cluster does not enforce policies")
        );
        self.apply(&objects::policy(name, app, spec))?;
        self.cluster.enforce_policies()
    }
}
