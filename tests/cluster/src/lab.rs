//! The running cluster: a control plane and three nodes, with CoreDNS and tracer's chart.

use std::{
    fmt::Write as _,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow, ensure};
use serde_json::Value;
use xtask::{build, disk, sh};

use super::{
    agent::Agent,
    api::{Api, elements, text},
    chart, control_plane, coredns,
    footprint::Footprint,
    image, kube_proxy,
    layout::{Layout, NODES, Network, Platform, Policies, node_name},
    lifeline,
    machine::Machine,
    network, node, own_plugin, pki,
    platforms::{node_dns, node_ingress, socket_balancer::SocketBalancer},
    policy_standin::PolicyStandIn,
    programs::Programs,
    wait,
};

/// In the cluster's folder: where kubectl finds the plugin.
const PLUGINS: &str = "plugins";

/// Dropping it removes the cluster.
pub struct Cluster {
    pub layout: Layout,
    pub api: Api,
    pub control_plane: Machine,
    /// The folder with etcd and the programs of Kubernetes.
    pub programs: PathBuf,
    /// Replaces kube-proxy with `--platform cilium`.
    balancer: Option<SocketBalancer>,
    nodes: Vec<Machine>,
    policies: PolicyStandIn,
    footprint: Footprint,
}

impl Cluster {
    /// Returns when the nodes, CoreDNS and the agents work. `tracer` is the binary for the image.
    pub fn start(programs: &Programs, layout: Layout, tracer: &Path) -> Result<Self> {
        let plugin = plugin()?;
        let footprint = Footprint::create()?;
        disk::create_dir_all(footprint.folder.join(PLUGINS))?;
        disk::symlink(plugin, footprint.folder.join(PLUGINS).join(build::PLUGIN))?;
        pki::make(&footprint.folder, layout)?;
        let control_plane = Machine::start(&footprint, "control-plane", &programs.path)?;
        network::make_underlay(&control_plane, layout)?;
        let mut nodes = Vec::new();
        for number in NODES {
            let node = Machine::start(&footprint, &node_name(number), &programs.path)?;
            network::connect(&control_plane, &node, number, layout)?;
            nodes.push(node);
        }
        let balancer = layout
            .is(Platform::Cilium)
            .then(|| SocketBalancer::install(&nodes));
        let cluster = Self {
            layout,
            balancer: balancer.transpose()?,
            api: control_plane::api(&control_plane),
            control_plane,
            programs: programs.folder.clone(),
            nodes,
            policies: PolicyStandIn::default(),
            footprint,
        };
        let booted = cluster.boot(programs, tracer);
        lifeline::check()?;
        booted.inspect_err(|_| eprint!("{}", cluster.logs()))?;
        Ok(cluster)
    }

    fn boot(&self, programs: &Programs, tracer: &Path) -> Result<()> {
        let (layout, api) = (self.layout, &self.api);
        control_plane::start_api_server(&self.control_plane, layout)?;
        let images = image::make(self.folder(), programs, tracer)?;
        self.on_all_nodes(|node, number| node::start_runtime(node, number, layout, &images))?;
        control_plane::start_controllers(&self.control_plane)?;
        self.on_all_nodes(|node, number| {
            node::join(node, number, layout, api)?;
            if layout.has_kube_proxy() {
                kube_proxy::start(node, number, layout)?;
            }
            Ok(())
        })?;
        self.write_shell(programs)?;
        if layout.network() == Network::None {
            own_plugin::install(self.folder(), api)?;
        } else {
            api.apply("", &other_policy_kind())?;
        }
        self.on_all_nodes(|node, _| node::wait_until_ready(&node.name, api))?;
        // CoreDNS and the agents call the API server through its Service.
        self.follow_services()?;
        coredns::start_upstream(&self.control_plane)?;
        let dns = if layout.is(Platform::EksAuto) {
            self.on_all_nodes(|node, _| node_dns::start(node))?;
            None
        } else {
            Some(coredns::install(api, layout)?)
        };
        chart::install(&self.control_plane)?;
        for number in NODES {
            self.agent(number)?;
        }
        if let Some(dns) = dns {
            self.wait_for_service(&dns, coredns::REPLICAS)?;
        }
        Ok(())
    }

    fn on_all_nodes(&self, work: impl Fn(&Machine, usize) -> Result<()> + Sync) -> Result<()> {
        let work = &work;
        thread::scope(|scope| {
            let threads = NODES.map(|number| scope.spawn(move || work(self.node(number), number)));
            let mut threads = threads.into_iter();
            threads
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?)
        })
    }

    /// Runs a function, and meanwhile keeps the stand-ins up to date.
    pub fn serve<T>(&self, work: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            let repeat = |pause: Duration, update: fn(&Self) -> Result<()>| {
                let (working, ended) = mpsc::channel::<()>();
                scope.spawn(move || {
                    while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                        // Errors are ignored, because a scene may have stopped the API server.
                        // A scene that needs the update runs it itself, and gets the error.
                        let _ = update(self);
                    }
                });
                working
            };
            let _policies = repeat(Duration::from_secs(2), Self::enforce_policies);
            let _services = repeat(Duration::from_millis(500), Self::follow_services);
            work()
        })
    }

    /// Updates the platform's stand-in for Services, if it has one.
    fn follow_services(&self) -> Result<()> {
        match &self.balancer {
            Some(balancer) => balancer.sync(&self.api, &self.nodes),
            None if self.layout.is(Platform::K3s) => node_ingress::sync(&self.api),
            None => Ok(()),
        }
    }

    /// Returns when the nodes enforce the policies for the pods that exist now.
    pub fn enforce_policies(&self) -> Result<()> {
        match self.layout.policies {
            Policies::StandIn if self.layout.network() != Network::None => {
                self.policies.sync(&self.api, &self.nodes, self.layout)
            }
            Policies::StandIn | Policies::None => Ok(()),
        }
    }

    /// Where its keys and logs are. All machines see this folder.
    pub fn folder(&self) -> &Path {
        &self.footprint.folder
    }

    /// Runs `work` with a high CPU weight for the cluster.
    /// Other programs get little more than the CPU time that it does not use.
    pub fn with_priority(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.footprint.cgroup.set_cpu_weight(10)?;
        work().and(self.footprint.cgroup.set_cpu_weight(1))
    }

    /// The folder with the plugin, for `PATH`.
    pub fn plugins(&self) -> PathBuf {
        self.folder().join(PLUGINS)
    }

    /// Node 1, 2 or 3.
    pub fn node(&self, number: usize) -> &Machine {
        &self.nodes[number - 1]
    }

    /// The DaemonSet's agent on a node. Waits until there is one.
    pub fn agent(&self, node: usize) -> Result<Agent<'_>> {
        Agent::of_daemonset(&self.api, self.node(node))
    }

    /// Runs kubectl as the administrator. [`Self::api`] is much cheaper.
    pub fn kubectl(&self, words: &[&str]) -> Result<String> {
        sh::output(self.control_plane.command("kubectl").args(words))
    }

    /// Waits until all nodes send the Service's traffic to this number of pods.
    pub fn wait_for_service(&self, service: &Value, pods: usize) -> Result<()> {
        let what = format!("the Service {} has its rules", service["metadata"]["name"]);
        if let Some(balancer) = &self.balancer {
            return wait::until(&what, || {
                self.follow_services()?;
                balancer.has_backends(service, pods)
            });
        }
        if !self.layout.has_kube_proxy() {
            return wait::until(&what, || self.has_endpoints(service, pods));
        }
        NODES.into_iter().try_for_each(|number| {
            let uses_iptables = self.layout.uses_iptables(number);
            wait::until(&what, || {
                kube_proxy::has_rules(self.node(number), uses_iptables, service, pods)
            })
        })
    }

    /// The tables of an unknown plugin cannot be read, so its input must do.
    fn has_endpoints(&self, service: &Value, pods: usize) -> Result<()> {
        let [namespace, name] = ["namespace", "name"].map(|key| text(&service["metadata"][key]));
        let slices = self.api.list(&format!(
            "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?labelSelector=kubernetes.io/service-name%3D{name}"
        ))?;
        let all = slices
            .iter()
            .flat_map(|slice| elements(&slice["endpoints"]));
        let ready = all.filter(|of| of["conditions"]["ready"] != false).count();
        let wanted = pods * elements(&service["spec"]["clusterIPs"]).len();
        ensure!(
            ready == wanted,
            "it has {ready} ready endpoints, not {wanted}"
        );
        Ok(())
    }

    /// The last log lines of all daemons and agents, to explain a failure.
    pub fn logs(&self) -> String {
        let machines = std::iter::once(&self.control_plane).chain(&self.nodes);
        let mut logs: String = machines.map(Machine::logs).collect();
        for pod in self.api.list(chart::AGENTS).unwrap_or_default() {
            let (name, node) = (
                text(&pod["metadata"]["name"]),
                text(&pod["spec"]["nodeName"]),
            );
            let path = format!(
                "/api/v1/namespaces/{}/pods/{name}/log?tailLines=10",
                chart::RELEASE
            );
            let log = self
                .api
                .text(&path)
                .unwrap_or_else(|error| format!("{error:#}\n"));
            let _ = write!(logs, "--- the agent on {node}\n{log}");
        }
        logs
    }

    /// Writes a script for each machine that runs a command there.
    fn write_shell(&self, programs: &Programs) -> Result<()> {
        let quoted =
            |path: &Path| format!("'{}'", path.display().to_string().replace('\'', r"'\''"));
        for machine in std::iter::once(&self.control_plane).chain(&self.nodes) {
            let script = format!(
                "#!/bin/sh\nexport KUBECONFIG={} PATH={}:{}\nexec nsenter --target={} --all --wd \"$@\"\n",
                quoted(&self.folder().join("admin.kubeconfig")),
                quoted(&self.plugins()),
                quoted(Path::new(&programs.path)),
                machine.init
            );
            let path = self.folder().join(format!("on-{}", machine.name));
            disk::write(&path, script)?;
            fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
        }
        Ok(())
    }

    /// Instructions for using the cluster by hand.
    pub fn instructions(&self) -> String {
        let folder = self.folder().display();
        format!(
            "the cluster stays up until Ctrl-C. As root, in another terminal:\n    \
             {folder}/on-control-plane kubectl get pods -A -o wide\n    \
             {folder}/on-control-plane kubectl tracer why --node node1\n    \
             {folder}/on-node1 nft list ruleset\n\
             The logs of its daemons are in the same folder."
        )
    }
}

/// The binary that KUBECTL_TRACER_BIN names, else the debug build.
pub fn plugin() -> Result<PathBuf> {
    match std::env::var_os("KUBECTL_TRACER_BIN") {
        Some(named) => fs::canonicalize(&named)
            .map_err(|_| anyhow!("KUBECTL_TRACER_BIN: there is no {}", named.display())),
        None => build::build_tested_plugin(),
    }
}

/// The CRD of Cilium's policies, without Cilium itself. Verdicts must mention such policy kinds if a cluster has them.
fn other_policy_kind() -> serde_json::Value {
    serde_json::json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "ciliumnetworkpolicies.cilium.io"},
        "spec": {
            "group": "cilium.io", "scope": "Namespaced",
            "names": {"plural": "ciliumnetworkpolicies", "kind": "CiliumNetworkPolicy"},
            "versions": [{"name": "v2", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}],
        },
    })
}
