//! The part of the CRI (`runtime.v1`) that tracer uses: three calls, with the official field numbers from
//! <https://github.com/kubernetes/cri-api/blob/master/pkg/apis/runtime/v1/api.proto>.
//!
//! The messages are written with prost's derives and not generated. k8s-cri, the crate with the complete CRI, needs
//! `protoc` wherever tracer is built and adds 26 crates instead of 14. It also keeps each pod's labels and annotations;
//! prost skips them if there is no field for them.

use std::{collections::HashMap, error::Error, fmt, io, path::Path, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use prost::Message;
use tonic::{
    Status,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};

/// Timeout for one answer. The runtime is on this machine.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Size limit for one answer, the same as the kubelet's. It is large because a list has the annotations of all pods.
const MAX_ANSWER_BYTES: usize = 16 << 20;

/// `SANDBOX_READY` of `PodSandboxState`.
pub const READY: i32 = 0;
/// `NODE` of `NamespaceMode`: the host's namespace.
pub const NODE: i32 = 2;

#[derive(Clone, PartialEq, Message)]
struct VersionRequest {}

#[derive(Clone, PartialEq, Message)]
struct VersionResponse {
    #[prost(string, tag = "2")]
    runtime_name: String,
    #[prost(string, tag = "3")]
    runtime_version: String,
}

#[derive(Clone, PartialEq, Message)]
struct ListPodSandboxRequest {}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ListPodSandboxResponse {
    #[prost(message, repeated, tag = "1")]
    pub(super) items: Vec<PodSandbox>,
}

/// A sandbox in a list.
#[derive(Clone, PartialEq, Message)]
pub struct PodSandbox {
    /// The runtime's ID of the sandbox.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Names of the pod.
    #[prost(message, optional, tag = "2")]
    pub metadata: Option<PodSandboxMetadata>,
    /// [`READY`], or another value once the sandbox has ended.
    #[prost(int32, tag = "3")]
    pub state: i32,
    /// Nanoseconds since 1970.
    #[prost(int64, tag = "4")]
    pub created_at: i64,
}

/// Names of a pod.
#[derive(Clone, PartialEq, Message)]
pub struct PodSandboxMetadata {
    /// The pod's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The pod's uid, as in the paths of its cgroups.
    #[prost(string, tag = "2")]
    pub uid: String,
    /// The pod's Kubernetes namespace.
    #[prost(string, tag = "3")]
    pub namespace: String,
}

#[derive(Clone, PartialEq, Message)]
struct PodSandboxStatusRequest {
    #[prost(string, tag = "1")]
    pod_sandbox_id: String,
    #[prost(bool, tag = "2")]
    verbose: bool,
}

/// Details of a sandbox.
#[derive(Clone, PartialEq, Message)]
pub struct PodSandboxStatusResponse {
    /// The part that every runtime reports.
    #[prost(message, optional, tag = "1")]
    pub status: Option<PodSandboxStatus>,
    /// The part that depends on the runtime: JSON under the key `info`.
    #[prost(map = "string, string", tag = "2")]
    pub info: HashMap<String, String>,
}

/// Details of a sandbox that every runtime reports.
#[derive(Clone, PartialEq, Message)]
pub struct PodSandboxStatus {
    /// Addresses.
    #[prost(message, optional, tag = "5")]
    pub network: Option<PodSandboxNetworkStatus>,
    /// Namespaces.
    #[prost(message, optional, tag = "6")]
    pub linux: Option<LinuxPodSandboxStatus>,
}

/// Addresses.
#[derive(Clone, PartialEq, Message)]
pub struct PodSandboxNetworkStatus {
    /// The first address; empty in the host's namespace.
    #[prost(string, tag = "1")]
    pub ip: String,
    /// The other addresses.
    #[prost(message, repeated, tag = "2")]
    pub additional_ips: Vec<PodIp>,
}

/// An address.
#[derive(Clone, PartialEq, Message)]
pub struct PodIp {
    /// In the usual notation.
    #[prost(string, tag = "1")]
    pub ip: String,
}

/// Namespaces.
#[derive(Clone, PartialEq, Message)]
pub struct LinuxPodSandboxStatus {
    /// Namespaces.
    #[prost(message, optional, tag = "1")]
    pub namespaces: Option<SandboxNamespaces>,
}

/// `Namespace` in the CRI: the Linux namespaces of a sandbox.
#[derive(Clone, PartialEq, Message)]
pub struct SandboxNamespaces {
    /// Which namespaces the sandbox shares.
    #[prost(message, optional, tag = "2")]
    pub options: Option<NamespaceOption>,
}

/// Which namespaces a sandbox shares.
#[derive(Clone, PartialEq, Message)]
pub struct NamespaceOption {
    /// [`NODE`] if the sandbox has the host's network namespace; another value if it has its own.
    #[prost(int32, tag = "1")]
    pub network: i32,
}

/// Error: nothing listens at the socket.
#[derive(Debug)]
pub struct Refused(String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Refused {}

/// A connection to a runtime.
#[derive(Clone)]
pub struct Client(Grpc<Channel>);

impl Client {
    /// Connects to the runtime's socket. Fails with [`Refused`] if nothing listens there.
    pub async fn connect(socket: &Path) -> Result<Self> {
        let url = format!("unix://{}", socket.display());
        let endpoint = Endpoint::from_shared(url)
            .with_context(|| format!("{} is no socket's path", socket.display()))?
            .connect_timeout(TIMEOUT)
            .timeout(TIMEOUT);
        let channel = endpoint.connect().await.map_err(|why| {
            // Each error of the chain repeats the next one, so only the last one is shown.
            let why = anyhow!(why);
            let cause = why.root_cause();
            let text = format!(
                "cannot reach a container runtime at {}: {cause}",
                socket.display()
            );
            match cause.downcast_ref().map(io::Error::kind) {
                Some(io::ErrorKind::ConnectionRefused) => anyhow::Error::new(Refused(text)),
                _ => anyhow!(text),
            }
        })?;
        let grpc = Grpc::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        Ok(Self(grpc))
    }

    async fn call<A, B>(&mut self, method: &'static str, request: A) -> Result<B, Status>
    where
        A: Message + 'static,
        B: Message + Default + 'static,
    {
        let ready = self.0.ready().await;
        ready.map_err(|e| Status::unavailable(e.to_string()))?;
        let path = PathAndQuery::from_static(method);
        let codec = tonic_prost::ProstCodec::default();
        let answer = self.0.unary(tonic::Request::new(request), path, codec);
        Ok(answer.await?.into_inner())
    }

    /// The name and version of the runtime.
    pub async fn version(&mut self) -> Result<String, Status> {
        let method = "/runtime.v1.RuntimeService/Version";
        let answer: VersionResponse = self.call(method, VersionRequest {}).await?;
        Ok(format!(
            "{} {}",
            answer.runtime_name, answer.runtime_version
        ))
    }

    /// All sandboxes, including those that have ended.
    pub async fn sandboxes(&mut self) -> Result<Vec<PodSandbox>> {
        let method = "/runtime.v1.RuntimeService/ListPodSandbox";
        let answer: ListPodSandboxResponse = self
            .call(method, ListPodSandboxRequest {})
            .await
            .map_err(|why| sentence(&why))?;
        Ok(answer.items)
    }

    /// All details of one sandbox.
    pub async fn details(&mut self, id: &str) -> Result<PodSandboxStatusResponse, Status> {
        let request = PodSandboxStatusRequest {
            pod_sandbox_id: id.to_owned(),
            verbose: true,
        };
        let method = "/runtime.v1.RuntimeService/PodSandboxStatus";
        self.call(method, request).await
    }
}

/// Turns a gRPC status into a readable error.
pub fn sentence(why: &Status) -> anyhow::Error {
    anyhow!("{} ({})", why.message(), why.code())
}
