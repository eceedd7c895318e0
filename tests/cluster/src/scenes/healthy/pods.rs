//! Pods that run the real programs.
//! The programs are mounted from this machine, because an image with all of them would have to be imported into each node.

use std::path::PathBuf;

use anyhow::{Result, anyhow, ensure};
use serde_json::{Value, json};
use xtask::setup::real_programs::RealPrograms;

use crate::{
    api::{self, elements, text},
    objects,
    scene::Scene,
    wait,
};

/// The ConfigMap that all pods have in `/files`.
pub const FILES: &str = "files";

pub struct Pods<'a, 'cluster> {
    pub scene: &'a Scene<'cluster>,
    pub programs: RealPrograms,
}

impl Pods<'_, '_> {
    /// A pod with the label `app=NAME` that runs a shell command once.
    pub fn pod(&self, name: &str, node: usize, command: &str) -> Value {
        let root = &self.programs.root;
        let folders: [(&str, PathBuf); 5] = [
            ("usr", root.join("usr")),
            ("lib", root.join("usr/lib")),
            ("lib64", root.join("usr/lib64")),
            ("etc", root.join("etc")),
            ("opt", self.scene.cluster.programs.clone()),
        ];
        let mut volumes = vec![
            json!({"name": FILES, "configMap": {"name": FILES}}),
            json!({"name": "tmp", "emptyDir": {}}),
        ];
        volumes
            .extend(folders.map(|(name, path)| json!({"name": name, "hostPath": {"path": path}})));
        let mount = |volume: &Value| {
            let name = text(&volume["name"]);
            json!({"name": name, "mountPath": format!("/{name}"), "readOnly": name != "tmp"})
        };
        let mut pod = objects::job(name, node, command);
        let spec = &mut pod["spec"];
        // With 0, the pod's object would be gone before its processes are.
        spec["terminationGracePeriodSeconds"] = 30.into();
        // etcd and other programs would read variables such as ETCD_PORT as settings.
        spec["enableServiceLinks"] = false.into();
        let container = &mut spec["containers"][0];
        container["workingDir"] = "/tmp".into();
        container["env"] = json!([
            {"name": "PATH", "value": "/usr/sbin:/usr/bin:/bin:/opt"},
            {"name": "NODE_ADDRESS", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}},
        ]);
        container["volumeMounts"] = volumes.iter().map(mount).collect();
        spec["volumes"] = volumes.into();
        pod
    }

    /// The pods with the label `app=APP`.
    pub fn list(&self, app: &str) -> Result<Vec<Value>> {
        let path = format!("/pods?labelSelector=app%3D{app}");
        self.scene.cluster.api.list(&self.scene.path(&path))
    }

    /// Waits until exactly `count` pods have the label `app=APP`, and all are ready.
    pub fn wait_until_ready(&self, app: &str, count: usize) -> Result<()> {
        self.wait(&format!("{app} has {count} ready pods"), || {
            let pods = self.list(app)?;
            let ready = pods.iter().filter(|pod| api::is_ready(pod)).count();
            ensure!(
                pods.len() == count && ready == count,
                "{ready} of {} are ready",
                pods.len()
            );
            Ok(())
        })
    }

    /// Like [`wait::until`], but gives up as soon as a program has crashed.
    pub fn wait(&self, what: &str, mut attempt: impl FnMut() -> Result<()>) -> Result<()> {
        wait::until(what, || match attempt() {
            Ok(()) => Ok(Ok(())),
            Err(not_yet) => match self.crash()? {
                Some(crash) => Ok(Err(crash)),
                None => Err(not_yet),
            },
        })?
    }

    pub fn require_no_crash(&self) -> Result<()> {
        self.crash()?.map_or(Ok(()), Err)
    }

    /// Describes the first pod that has failed or was restarted, if there is one.
    fn crash(&self) -> Result<Option<anyhow::Error>> {
        let has_crashed = |pod: &Value| {
            let status = &pod["status"];
            let mut containers = elements(&status["containerStatuses"]).iter();
            pod["metadata"]["deletionTimestamp"].is_null()
                && (status["phase"] == "Failed" || containers.any(|one| one["restartCount"] != 0))
        };
        let pods = self.scene.cluster.api.list(&self.scene.path("/pods"))?;
        Ok(pods.into_iter().find(has_crashed).map(|pod| {
            let name = text(&pod["metadata"]["name"]);
            let state = &pod["status"]["containerStatuses"][0]["state"];
            let log = self.scene.log_tail(name, 20).unwrap_or_default();
            anyhow!("{name} has crashed: {state}\n{log}")
        }))
    }
}

/// Gives a pod all three probes. They are HTTP requests if there is a path, and TCP connects otherwise.
pub fn add_probes(pod: &mut Value, port: u16, path: Option<&str>) {
    for (kind, period, failures) in [
        ("startupProbe", 1, 180),
        ("readinessProbe", 5, 3),
        ("livenessProbe", 10, 3),
    ] {
        // With the default timeout of 1 s, probes would fail while the CPUs are busy starting other pods.
        let mut probe =
            json!({"periodSeconds": period, "failureThreshold": failures, "timeoutSeconds": 20});
        match path {
            Some(path) => probe["httpGet"] = json!({"port": port, "path": path}),
            None => probe["tcpSocket"] = json!({"port": port}),
        }
        pod["spec"]["containers"][0][kind] = probe;
    }
}
