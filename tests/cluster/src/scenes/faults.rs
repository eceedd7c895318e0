//! Common faults, for the scenes that cause several at once.

use anyhow::Result;
use serde_json::{Value, json};

use crate::{
    objects::{deployment, job, server, service},
    scene::Scene,
    workload::{TCP_PORT, calls, connects, serve},
};

/// What is wrong with the calls to a Service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A NetworkPolicy allows no calls to its pod.
    Policy,
    /// Its selector matches no pod.
    NoPod,
    /// Its `targetPort` is not the port that its pod declares.
    WrongTargetPort,
    /// Like `WrongTargetPort`, but the pod declares no port.
    OtherPort,
    /// Its pod listens only on the loopback address.
    Loopback,
    /// Its pod reads no request.
    Hang,
}

/// Where and how the servers run.
pub struct Servers {
    pub node: usize,
    /// If false, each server is a plain pod with the name of its app.
    pub are_deployments: bool,
}

impl Servers {
    /// Creates a Service for each entry of `faults`: its name, the label `app` that it selects, and its fault.
    /// Returns a client command for each Service.
    pub fn start(&self, scene: &Scene, faults: &[(&str, &str, Fault)]) -> Result<Vec<String>> {
        for (_, app, fault) in faults {
            if let Some(server) = self.server(app, *fault) {
                scene.apply(&server)?;
            }
        }
        let client = |&(name, app, fault): &(&str, &str, Fault)| {
            let pods = usize::from(fault != Fault::NoPod);
            for pod in scene.pods(app, pods)? {
                scene.wait_for_log(&pod, "listening")?;
            }
            let is_wrong = matches!(fault, Fault::WrongTargetPort | Fault::OtherPort);
            let mut service = service(name, app);
            service["spec"]["ports"] =
                json!([{"port": TCP_PORT, "targetPort": TCP_PORT + u16::from(is_wrong)}]);
            let address = scene.service(&service, pods)?.tcp();
            if fault == Fault::Policy {
                scene.policy("deny-all", app, json!({"policyTypes": ["Ingress"]}))?;
            }
            Ok(calls(address))
        };
        faults.iter().map(client).collect()
    }

    fn server(&self, app: &str, fault: Fault) -> Option<Value> {
        let on_loopback = format!("{} --tcp 127.0.0.1:{TCP_PORT}", serve());
        let mut pod = match fault {
            Fault::NoPod => return None,
            Fault::Policy | Fault::WrongTargetPort | Fault::OtherPort => server(app, self.node),
            Fault::Loopback => job(app, self.node, &on_loopback),
            Fault::Hang => job(app, self.node, "xtask cluster-workload stall"),
        };
        if fault == Fault::WrongTargetPort {
            pod["spec"]["containers"][0]["ports"] = json!([{"containerPort": TCP_PORT}]);
        }
        Some(if self.are_deployments {
            deployment(&pod, 1)
        } else {
            pod
        })
    }
}

/// The command of a client that keeps calling these `NAME:PORT` targets. The names do not exist.
pub fn calls_by_name(names: &[&str]) -> String {
    let calls: Vec<String> = names.iter().map(|name| connects(name, 1)).collect();
    format!(
        "for _ in $(seq 600); do {}; sleep 1; done",
        calls.join("; ")
    )
}
