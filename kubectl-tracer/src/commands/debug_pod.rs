//! Runs tracer in a debug pod, on a node without an agent.

use std::{
    hash::{BuildHasher as _, RandomState},
    io,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use tracer_model::text::printable;

use super::stream::Command;
use crate::{
    agents,
    api::{
        Api, ApiError, Resource,
        exec::{CONTAINER, PodName},
        objects::{Node, Pod, Workload},
    },
    args::Args,
    error::Exit,
    interrupt::Cleanup,
    output::{announce, filter::plain, say, to_stderr},
    subject::similar,
};

/// Ctrl-C cannot end the creation or the deletion, so they must end by themselves.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const START_TIMEOUT: Duration = Duration::from_mins(2);
/// The pod sees only what happens while it runs.
const WATCH: Duration = Duration::from_secs(30);

struct DebugPod<'a> {
    api: &'a Api,
    name: PodName,
    node: &'a str,
    image: String,
    pull_secrets: Value,
}

/// Asks for consent, runs the command, and deletes the pod.
pub async fn run(api: &Api, args: &Args, node: &str, command: &Command) -> Result<()> {
    // Not everybody may read nodes.
    if let Err(error @ ApiError::NotFound(_)) =
        api.get::<Node>(&Resource::NODES.one(None, node)).await
    {
        let meant = similar::name(api, Resource::NODES, None, node).await;
        return Err(anyhow!("{error}{}", tracer_model::typo::hint(meant)));
    }
    let pod = DebugPod::plan(api, args, node).await?;
    // The user must know the cluster before consenting.
    announce();
    pod.ask_for_consent().await?;
    // An agent may be unable to run there, and doctor shows why.
    let is_doctor = args.command == "doctor";
    let agent = [
        "agent",
        "--pods=cri",
        "--state-dir=none",
        "--listen=127.0.0.1:0",
    ]
    .map(str::to_owned);
    let mut cleanup = Cleanup::new()?;
    // A signal waits for the answer, so that no pod is created after its deletion.
    let created = pod
        .create(if is_doctor {
            &command.arguments
        } else {
            &agent
        })
        .await;
    let result = match &created {
        Ok(()) if is_doctor => cleanup.until_signal(pod.print_log(command)).await,
        Ok(()) => cleanup.until_signal(pod.exec(command)).await,
        Err(error) => Err(anyhow!(
            "cannot create a debug pod in the namespace {} ({error}). To use another namespace: --agent-namespace NAMESPACE",
            pod.name.namespace
        )),
    };
    // Any other failure may have created the pod without an answer.
    if !matches!(created, Err(ApiError::Forbidden(_))) && !pod.delete().await {
        let condition = if created.is_ok() { "" } else { " if it exists" };
        let PodName { namespace, name } = &pod.name;
        say(format!(
            "please delete the debug pod {name} in the namespace {namespace}{condition}. It ends by itself within an hour"
        ));
    }
    result
}

impl<'a> DebugPod<'a> {
    /// Takes from the agents of other nodes: the image, the secrets to pull it, and a namespace that admits privileged pods.
    async fn plan(api: &'a Api, args: &Args, node: &'a str) -> Result<Self> {
        let named = agents::namespace(args);
        let found = api
            .list::<Workload>(
                &Resource::DAEMONSETS.all(named.as_deref()),
                &[("labelSelector", agents::LABEL)],
            )
            .await;
        // The right to list them is optional.
        let daemonset = found.unwrap_or_default().into_iter().next();
        let namespace = daemonset
            .as_ref()
            .map(|found| found.metadata.namespace.clone())
            .or(named);
        let spec = daemonset.unwrap_or_default().spec.template.spec;
        let image = args
            .value("--debug-image")
            .or(spec.containers.first().map(|container| &*container.image));
        Ok(Self {
            api,
            name: PodName {
                namespace: namespace.unwrap_or_else(|| api.namespace().to_owned()),
                name: format!(
                    "tracer-debug-{:010x}",
                    RandomState::new().hash_one(node) >> 24
                ),
            },
            node,
            image: image
                .context(
                    "tracer can run there in a debug pod. Name its image: --debug-image IMAGE",
                )?
                .to_owned(),
            pull_secrets: spec.pull_secrets(),
        })
    }

    async fn ask_for_consent(&self) -> Result<()> {
        to_stderr(&format!(
            "tracer can run there in a debug pod, which is deleted afterwards:\n  \
             image:      {}\n  \
             namespace:  {}\n  \
             rights:     privileged, with the node's processes, network and files\n\
             Start it? [y/N] ",
            printable(&self.image),
            printable(&self.name.namespace)
        ));
        let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await?;
        let answer = answer
            .and_then(Result::ok)
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase();
        ensure!(answer == "y" || answer == "yes", "nothing was started");
        Ok(())
    }

    /// It is privileged, as by `kubectl debug --profile=sysadmin`, because it is not known here what this node requires. If it
    /// cannot be deleted, it ends at its deadline.
    fn object(&self, arguments: &[String]) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": self.name.name, "labels": {"app.kubernetes.io/name": "tracer-debug"}},
            "spec": {
                "nodeName": self.node,
                "hostNetwork": true,
                "hostPID": true,
                "tolerations": [{"operator": "Exists"}],
                "restartPolicy": "Never",
                "activeDeadlineSeconds": 3600,
                "terminationGracePeriodSeconds": 5,
                "automountServiceAccountToken": false,
                "imagePullSecrets": self.pull_secrets,
                "containers": [{
                    "name": CONTAINER,
                    "image": self.image,
                    "args": arguments,
                    "env": [
                        {"name": "NODE_NAME", "value": self.node},
                        {"name": "TRACER_STATE_DIR", "value": "/host/sys/fs/bpf/tracer"},
                        {"name": "TERM", "value": "xterm-256color"},
                        {"name": "LANG", "value": "C.UTF-8"},
                    ],
                    "readinessProbe": {"exec": {"command": ["tracer", "why", "--since=1s"]}, "periodSeconds": 1, "timeoutSeconds": 5},
                    "securityContext": {"privileged": true, "runAsUser": 0},
                    "volumeMounts": [{"name": "host", "mountPath": "/host"}],
                }],
                "volumes": [{"name": "host", "hostPath": {"path": "/"}}],
            },
        })
    }

    fn path(&self) -> String {
        Resource::PODS.one(Some(&self.name.namespace), &self.name.name)
    }

    async fn change(&self, method: Method, path: &str, body: Vec<u8>) -> Result<(), ApiError> {
        let answer = timeout(REQUEST_TIMEOUT, self.api.request(method, path, body)).await;
        answer
            .unwrap_or_else(|_| Err(ApiError::Failed("the API server did not answer".into())))
            .map(drop)
    }

    async fn create(&self, arguments: &[String]) -> Result<(), ApiError> {
        let path = Resource::PODS.all(Some(&self.name.namespace));
        self.change(
            Method::POST,
            &path,
            self.object(arguments).to_string().into(),
        )
        .await?;
        say(format!("created the pod {}", self.name.name));
        Ok(())
    }

    /// True if the pod is gone or going.
    async fn delete(&self) -> bool {
        let deleted = self.change(Method::DELETE, &self.path(), Vec::new()).await;
        if deleted.is_ok() {
            say(format!("deleted the pod {}", self.name.name));
        }
        matches!(deleted, Ok(()) | Err(ApiError::NotFound(_)))
    }

    async fn exec(&self, command: &Command) -> Result<()> {
        let pod = self.wait(true).await?;
        if has_ended(&pod) {
            to_stderr(&self.log().await.unwrap_or_default());
            bail!("tracer has ended in the debug pod. {}", pod.status.message);
        }
        if matches!(&*command.arguments[0], "why" | "calls" | "record") {
            say(format!(
                "watching node {} for {} seconds",
                self.node,
                WATCH.as_secs()
            ));
            sleep(WATCH).await;
        }
        command.run(self.api, &self.name).await
    }

    async fn print_log(&self, command: &Command) -> Result<()> {
        let pod = self.wait(false).await?;
        let ended = pod
            .status
            .container_statuses
            .first()
            .and_then(|container| container.state.terminated.as_ref());
        let ended =
            ended.with_context(|| format!("the debug pod did not run. {}", pod.status.message))?;
        command.print(&self.log().await?).await?;
        Exit::with(ended.exit_code)
    }

    async fn log(&self) -> Result<String> {
        let log = self
            .api
            .request(Method::GET, &(self.path() + "/log"), Vec::new())
            .await;
        Ok(plain(&String::from_utf8_lossy(
            &log.context("cannot read the log of the debug pod")?,
        )))
    }

    /// Waits until the pod has ended or, if that is enough, is ready.
    async fn wait(&self, is_ready_enough: bool) -> Result<Pod> {
        let started = Instant::now();
        loop {
            let pod: Pod = self
                .api
                .get(&self.path())
                .await
                .context("cannot get the debug pod")?;
            let container = pod.status.container_statuses.first();
            if has_ended(&pod)
                || is_ready_enough && container.is_some_and(|container| container.ready)
            {
                return Ok(pod);
            }
            let waiting = container.and_then(|container| container.state.waiting.as_ref());
            let (reason, message) = waiting.map_or(("", &pod.status.message), |state| {
                (&state.reason, &state.message)
            });
            let is_starting = matches!(reason, "" | "ContainerCreating" | "PodInitializing");
            ensure!(
                is_starting,
                "the debug pod does not start: {reason}: {message}"
            );
            ensure!(
                started.elapsed() < START_TIMEOUT,
                "the debug pod is not ready after two minutes. {reason} {message}"
            );
            sleep(Duration::from_millis(500)).await;
        }
    }
}

fn has_ended(pod: &Pod) -> bool {
    matches!(&*pod.status.phase, "Succeeded" | "Failed")
}
