//! Gives pods a real Envoy as their sidecar, as Istio does. A file with the endpoints is the stand-in for istiod.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};
use cluster::{
    image,
    scene::{Pod, Scene, Skipped},
    workload::TCP_PORT,
};
use serde_json::{Value, json};
use xtask::{disk, dist, sh};

/// Names the binary of Envoy.
const VARIABLE: &str = "TRACER_ENVOY";
/// The redirect rules do not apply to this user's connections.
const PROXY_USER: u32 = 1337;

/// The mesh of one scene.
pub struct Mesh {
    envoy: PathBuf,
    nft: PathBuf,
    /// The sidecars mount this folder as `/mesh`.
    folder: PathBuf,
}

impl Mesh {
    /// Skips the scene if there is no Envoy.
    pub fn new(scene: &Scene) -> Result<Self> {
        let mesh = Self {
            envoy: find_envoy()?,
            nft: scene
                .cluster
                .control_plane
                .shell("command -v nft")?
                .trim()
                .into(),
            folder: scene
                .cluster
                .folder()
                .join(format!("mesh-{}", scene.namespace)),
        };
        disk::create_dir_all(&mesh.folder)?;
        disk::write(mesh.folder.join("envoy.yaml"), include_str!("envoy.yaml"))?;
        disk::write(mesh.folder.join("rules.nft"), include_str!("rules.nft"))?;
        mesh.push(&[])?;
        mesh.shell(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mesh \
             -keyout key.pem -out cert.pem; chmod -R a+rX .",
        )?;
        Ok(mesh)
    }

    /// Makes these pods the endpoints of all sidecars.
    pub fn push(&self, pods: &[&Pod]) -> Result<()> {
        let endpoint = |pod: &&Pod| {
            let address = json!({"address": pod.addresses.0[0], "port_value": TCP_PORT});
            json!({"endpoint": {"address": {"socket_address": address}}})
        };
        let endpoints: Vec<Value> = pods.iter().map(endpoint).collect();
        let update = json!({"resources": [{
            "@type": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            "cluster_name": "server", "endpoints": [{"lb_endpoints": endpoints}],
        }]});
        disk::write(self.folder.join("next.json"), update.to_string())?;
        // Envoy notices only a file that is moved into place.
        self.shell("chmod a+r next.json; mv next.json endpoints.json")
    }

    /// Adds the rules and the proxy to a pod. The proxy is a native sidecar, so the application starts after it.
    pub fn inject(&self, mut pod: Value) -> Value {
        let mut volumes = Vec::new();
        let mut init = self.container("istio-init", &self.nft, &mut volumes);
        init["args"] = json!(["-f", "/mesh/rules.nft"]);
        init["securityContext"] = json!({"capabilities": {"add": ["NET_ADMIN"]}});
        let mut proxy = self.container("istio-proxy", &self.envoy, &mut volumes);
        proxy["args"] = json!([
            "-c",
            "/mesh/envoy.yaml",
            "--concurrency",
            "1",
            "--disable-hot-restart",
            "-l",
            "error"
        ]);
        proxy["restartPolicy"] = "Always".into();
        proxy["securityContext"] = json!({"runAsUser": PROXY_USER, "runAsGroup": PROXY_USER});
        proxy["startupProbe"] = json!({
            "httpGet": {"path": "/healthz/ready", "port": 15021},
            "periodSeconds": 1, "timeoutSeconds": 20, "failureThreshold": 180,
        });
        pod["spec"]["initContainers"] = json!([init, proxy]);
        pod["spec"]["volumes"] = volumes.into();
        pod
    }

    /// A container that runs a program of this machine. It mounts the program, its libraries and the mesh's files.
    fn container(&self, name: &str, program: &Path, volumes: &mut Vec<Value>) -> Value {
        let mut mount = |from: &Path, to: &str| {
            let name = format!("file-{}", volumes.len());
            volumes.push(json!({"name": name, "hostPath": {"path": from}}));
            json!({"name": name, "mountPath": to, "readOnly": true})
        };
        let inside = format!("/bin/{}", program.file_name().unwrap_or_default().display());
        let mut mounts = vec![mount(&self.folder, "/mesh"), mount(program, &inside)];
        // ldd fails for a static program.
        let needed = sh::output(Command::new("ldd").arg(program)).unwrap_or_default();
        for library in dist::libraries(&needed) {
            mounts.push(mount(library.as_ref(), &library));
        }
        json!({
            "name": name, "image": image::WORKLOAD, "imagePullPolicy": "Never", "command": [inside],
            "resources": {"requests": {"cpu": "100m"}}, "volumeMounts": mounts,
        })
    }

    fn shell(&self, script: &str) -> Result<()> {
        sh::quietly(
            Command::new("sh")
                .current_dir(&self.folder)
                .args(["-ec", script]),
        )
    }
}

fn find_envoy() -> Result<PathBuf> {
    let named = env::var_os(VARIABLE).filter(|path| !path.is_empty());
    let Some(path) = named.map(PathBuf::from).or_else(|| sh::which("envoy")) else {
        bail!(Skipped("no envoy is on PATH, and TRACER_ENVOY is not set"));
    };
    fs::canonicalize(&path).with_context(|| format!("{VARIABLE}: there is no {}", path.display()))
}
