//! The watch on this node's pods.
//!
//! A task of its own follows the watch and keeps a few hundred bytes for each pod. The resolver only takes what is
//! there. If the API server is unreachable, the last known pods stay, and their age is shown.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use futures_util::{StreamExt as _, pin_mut};
use http_body_util::BodyExt as _;
use hyper::Response;
use k8s_openapi::api::core::v1::Pod as PodResource;
use kube::{
    Api, Client,
    api::ListParams,
    client::{ClientBuilder, DynBody},
    core::ApiResource,
    runtime::{
        WatchStreamExt as _,
        watcher::{self, watcher},
    },
};
use tokio::{runtime::Handle, task::JoinHandle};
use tower::util::MapResponseLayer;

use super::{
    access::{Access, Fingerprint, RETRY, STALE},
    failure::describe,
    names::is_plain,
    object::PodObject,
    store::PodStore,
};
use crate::{
    pods::{
        record::{Lives, PodRecord},
        source::{PodSource, WAITING_FOR_LIST},
    },
    settings::UsageError,
};

/// How long `doctor` waits for an answer.
const EXAMINE: Duration = Duration::from_secs(5);

/// The source.
pub struct Kubernetes {
    shared: Arc<Shared>,
    /// The version of the store that the resolver has.
    taken: u64,
    task: JoinHandle<()>,
}

/// What the task and the source share.
#[derive(Default)]
struct Shared(Mutex<PodStore>);

impl Kubernetes {
    /// Begins to watch the pods of this node. Fails with a [`UsageError`] if the node's name is invalid or the access
    /// to the API server cannot be read. If the server does not answer, the task tries again and again. Needs a tokio
    /// runtime with several threads.
    pub fn start(access: Access, node: &str) -> Result<Self> {
        if !is_plain(node, 253) {
            let words = "is no Kubernetes node's name; give it with --node or NODE_NAME";
            return Err(UsageError(format!("{node:?} {words}")).into());
        }
        let config = tokio::task::block_in_place(|| Handle::current().block_on(access.load()))?;
        let shared = Arc::new(Shared::default());
        let task = tokio::spawn(follow(access, config, node.to_owned(), Arc::clone(&shared)));
        Ok(Self {
            shared,
            taken: 0,
            task,
        })
    }
}

impl Drop for Kubernetes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl PodSource for Kubernetes {
    fn name(&self) -> &'static str {
        "kubernetes"
    }

    fn has_changed(&mut self) -> bool {
        self.shared.store().version != self.taken
    }

    fn is_unchanged(&mut self) -> bool {
        let store = self.shared.store();
        store.listed && store.version == self.taken
    }

    fn answered(&self) -> Instant {
        self.shared.store().heard.unwrap_or_else(Instant::now)
    }

    fn names_pods(&self) -> bool {
        true
    }

    fn pods(&mut self, _addresses: bool) -> Result<Vec<PodRecord>> {
        let store = self.shared.store();
        if store.listed {
            self.taken = store.version;
            return Ok(store.records(Instant::now()));
        }
        match store.complaint() {
            Some(why) => bail!("{why}"),
            None => bail!("{WAITING_FOR_LIST}"),
        }
    }

    fn complaint(&self) -> String {
        let store = self.shared.store();
        store.complaint().unwrap_or_default().to_owned()
    }

    fn lives(&self) -> Lives {
        self.shared.store().lives()
    }

    fn node_addresses(&self) -> Option<Vec<IpAddr>> {
        Some(self.shared.store().node_addresses())
    }
}

impl Shared {
    fn store(&self) -> MutexGuard<'_, PodStore> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn hear(&self) {
        self.store().heard = Some(Instant::now());
    }

    fn fail(&self, why: &anyhow::Error) {
        let why = describe(why);
        tracing::debug!("the watch on pods failed: {why}");
        self.store().failure = Some((Instant::now(), why));
    }
}

/// For `doctor`: checks that the API server answers, and reports how many pods of the node it knows.
pub async fn examine(access: Access, node: &str) -> Result<String> {
    let shared = Arc::new(Shared::default());
    let client = client(access.load().await?, &shared).map_err(|why| anyhow!(describe(&why)))?;
    let api: Api<PodObject> = Api::all_with(client, &ApiResource::erase::<PodResource>(&()));
    let list = ListParams::default()
        .fields(&format!("spec.nodeName={node}"))
        .match_any();
    let pods = tokio::time::timeout(EXAMINE, api.list(&list))
        .await
        .with_context(|| format!("no answer within {EXAMINE:?}"))?
        .map_err(|why| anyhow!(describe(&why.into())))?;
    Ok(match pods.items.len() {
        0 => format!("no pods: {}", is_named_so(node)),
        count => format!("{count} pods on node {node}"),
    })
}

/// The hint for the user if a node has no pods. The node may just be new. But a wrong node name also gives no pods, and then
/// no failure on this node can be attributed to a pod.
pub fn is_named_so(node: &str) -> String {
    format!("is {node} the name that `kubectl get nodes` shows? --node or NODE_NAME sets it")
}

/// Follows the watch until the task is aborted.
async fn follow(access: Access, mut config: kube::Config, node: String, shared: Arc<Shared>) {
    loop {
        // Credentials may come from a program or a file that is not there yet.
        if let Err(why) = watch(access, &config, &node, &shared).await {
            shared.fail(&why);
            tokio::time::sleep(RETRY).await;
        }
        match access.load().await {
            Ok(fresh) => config = fresh,
            Err(why) => shared.fail(&why),
        }
    }
}

/// Follows the watch until it fails and the address or the credentials have changed.
async fn watch(
    access: Access,
    config: &kube::Config,
    node: &str,
    shared: &Arc<Shared>,
) -> Result<()> {
    let begun = Instant::now();
    let fingerprint = Fingerprint::of(config);
    let client = client(config.clone(), shared)?;
    let api: Api<PodObject> = Api::all_with(client, &ApiResource::erase::<PodResource>(&()));
    // The list must come from the server's cache, which has an index by node: a list from etcd would read all pods of
    // the cluster. So it has to be in one page, because the client does not ask for a version if it asks for pages. A
    // node has few pods.
    let mut selection = watcher::Config::default()
        .fields(&format!("spec.nodeName={node}"))
        .any_semantic();
    selection.page_size = None;
    let events = watcher(api, selection).default_backoff();
    pin_mut!(events);
    while let Some(event) = events.next().await {
        match event {
            Ok(event) => {
                let has_none = {
                    let mut store = shared.store();
                    let listed = store.listed;
                    store.take(event);
                    !listed && store.listed && store.is_empty()
                };
                if has_none {
                    tracing::warn!("pod source kubernetes: no pods: {}", is_named_so(node));
                }
            }
            Err(why) => {
                shared.fail(&anyhow!(why));
                let heard = shared.store().heard.unwrap_or(begun).max(begun);
                if heard.elapsed() >= STALE && access.has_changed_since(&fingerprint).await {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// A client that notes whenever the server sends anything. This is needed because the watcher does not pass on
/// bookmarks, which show that a quiet watch is still alive.
fn client(config: kube::Config, shared: &Arc<Shared>) -> Result<Client> {
    let shared = Arc::clone(shared);
    let listening = MapResponseLayer::new(move |response: Response<Box<DynBody>>| {
        let good = response.status().is_success();
        if good {
            shared.hear();
        }
        let shared = Arc::clone(&shared);
        response.map(move |body| {
            body.map_frame(move |frame| {
                if good {
                    shared.hear();
                }
                frame
            })
        })
    });
    Ok(ClientBuilder::try_from(config)
        .context("cannot make a client of the API server")?
        .with_layer(&listening)
        .build())
}

#[cfg(test)]
mod tests {
    use kube::runtime::watcher::Event;
    use serde_json::json;

    use super::*;

    #[test]
    fn error_is_reported_until_the_server_answers_again() {
        let cart = serde_json::from_value(json!({
            "metadata": {"name": "cart-2", "namespace": "shop", "uid": "uid-2"},
            "spec": {},
            "status": {"phase": "Running"},
        }))
        .unwrap();
        let shared = Shared::default();
        shared.store().take(Event::Init);
        shared.store().take(Event::InitDone);
        let mut source = Kubernetes {
            shared: Arc::new(shared),
            taken: 0,
            task: tokio::runtime::Builder::new_current_thread()
                .build()
                .unwrap()
                .spawn(async {}),
        };
        assert!(source.has_changed());
        assert!(source.pods(false).is_ok());
        assert!(!source.has_changed());
        source.shared.fail(&anyhow!("cut \u{1b}[31moff"));
        // The known pods stay, and what was received before the failure is reported.
        source.shared.store().take(Event::Apply(cart));
        assert_eq!(source.pods(false).unwrap().len(), 1);
        assert!(!source.has_changed());
        assert_eq!(source.complaint(), "cut \\u{1b}[31moff");
        source.shared.hear();
        assert_eq!(source.complaint(), "");
    }
}
