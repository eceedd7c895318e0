//! The requests for nodes: counting them, and watching them if there are not too many.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail};
use futures_util::{StreamExt as _, pin_mut};
use k8s_openapi::api::core::v1::Node as NodeResource;
use kube::{
    Api, Client,
    api::{GetParams, ListParams},
    core::ApiResource,
    runtime::{
        WatchStreamExt as _,
        watcher::{self, Event, watcher},
    },
};

use super::{
    object::NodeObject,
    store::{MAX_NODES, NodeStore, lock},
};
use crate::pods::kubernetes::{
    access::{Access, Fingerprint, RETRY, STALE},
    failure::{describe, is_denied},
};

/// Limit for nodes that are already being watched. It is higher than [`MAX_NODES`], so that a cluster that grows and
/// shrinks around that number is not listed again each time.
const MAX_WATCHED: usize = 1100;
/// How long before the nodes are counted again in a cluster that was too large.
const COUNT_AGAIN: Duration = Duration::from_hours(1);
/// Agents that start together list the nodes one after another. Each turn takes this long, and there is one for each
/// node.
const TURN: Duration = Duration::from_millis(10);
/// Pause before another request to a server that denies access to nodes, and the longest pause if it keeps failing.
/// Access may be denied on purpose (`rbac.nodes` of the chart), and then every agent of the cluster asks.
const DENIED: Duration = Duration::from_mins(10);

/// Counts and watches the nodes until the task is aborted.
pub(super) async fn follow(
    access: Access,
    mut config: kube::Config,
    own: String,
    shared: Arc<Mutex<NodeStore>>,
) {
    let mut pause = RETRY;
    loop {
        pause = match read(access, &config, &own, &shared).await {
            Ok(()) => RETRY,
            Err(why) => {
                fail(&shared, &why);
                if is_denied(&why) {
                    DENIED
                } else {
                    (2 * pause).min(DENIED)
                }
            }
        };
        // A server that was unreachable must not get the requests of all agents at once.
        tokio::time::sleep(pause + turn(&own, MAX_NODES)).await;
        match access.load().await {
            Ok(fresh) => config = fresh,
            Err(why) => fail(&shared, &why),
        }
    }
}

/// Counts the nodes, and watches them if there are not too many. Returns when they should be counted again.
async fn read(
    access: Access,
    config: &kube::Config,
    own: &str,
    shared: &Mutex<NodeStore>,
) -> Result<()> {
    let client = Client::try_from(config.clone())?;
    let api: Api<NodeObject> = Api::all_with(client, &ApiResource::erase::<NodeResource>(&()));
    let count = count(&api).await?;
    if count > MAX_NODES {
        lock(shared).give_up(count);
        // This node's own object is still read, because the agent's metrics report which addresses its pods have. If that
        // fails, other nodes' calls to these pods appear by address.
        match api.get_with(own, &GetParams::any()).await {
            Ok(own) => drop(lock(shared).put(&own)),
            Err(why) => tracing::debug!("cannot read the own node: {}", describe(&why.into())),
        }
        tokio::time::sleep(COUNT_AGAIN).await;
        return Ok(());
    }
    lock(shared).count = Some(count);
    tokio::time::sleep(turn(own, count)).await;
    watch(access, config, api, shared).await
}

/// Counts the nodes: requests one node, and reads how many others remain. The request has no `resourceVersion`, because the
/// server ignores the limit if the answer comes from its cache. It is for the whole object, because older servers do not
/// count the others if the request is for metadata only.
async fn count(api: &Api<NodeObject>) -> Result<usize> {
    let list = api.list(&ListParams::default().limit(1)).await?;
    let has_more = list
        .metadata
        .continue_
        .is_some_and(|token| !token.is_empty());
    let more = match list.metadata.remaining_item_count {
        Some(count) => usize::try_from(count)?,
        None if has_more => bail!("the API server does not tell how many there are"),
        None => 0,
    };
    Ok(list.items.len() + more)
}

/// How long this agent waits before it lists a cluster with this many nodes. The pause depends on the name of its node,
/// so that the agents take turns.
fn turn(node: &str, count: usize) -> Duration {
    let mut hasher = DefaultHasher::new();
    node.hash(&mut hasher);
    let nodes = count.clamp(1, MAX_NODES) as u64;
    TURN * (hasher.finish() % nodes) as u32
}

/// Watches the nodes, in the same way as the pods. Returns when the nodes should be counted again.
async fn watch(
    access: Access,
    config: &kube::Config,
    api: Api<NodeObject>,
    shared: &Mutex<NodeStore>,
) -> Result<()> {
    let mut good = Instant::now();
    let fingerprint = Fingerprint::of(config);
    // The list has to be in one page: the client asks for pages without a `resourceVersion`, so they would come from
    // etcd.
    let mut selection = watcher::Config::default().any_semantic();
    selection.page_size = None;
    let events = watcher(api, selection).default_backoff();
    pin_mut!(events);
    let mut has_listed = false;
    while let Some(event) = events.next().await {
        match event {
            // The server cannot continue the watch from where it was. There may be many more nodes by now.
            Ok(Event::Init) if has_listed => break,
            Ok(event) => {
                has_listed |= matches!(event, Event::InitDone);
                good = Instant::now();
                let mut store = lock(shared);
                store.take(event);
                if store.len() > MAX_WATCHED {
                    break;
                }
            }
            Err(why) => {
                let why = anyhow!(why);
                if is_denied(&why) {
                    return Err(why);
                }
                fail(shared, &why);
                if good.elapsed() >= STALE && access.has_changed_since(&fingerprint).await {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// Notes a failure, and logs only the first one: the source of pods uses the same server, and logs further failures.
fn fail(shared: &Mutex<NodeStore>, why: &anyhow::Error) {
    let mut store = lock(shared);
    if !store.failed && !store.listed && !store.too_large {
        tracing::warn!(
            "cannot read the names of nodes, peers appear by address: {}",
            describe(why)
        );
    }
    store.failed = true;
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn nodes_that_start_together_list_one_after_another() {
        let turns: HashSet<Duration> = (0..1000).map(|n| turn(&format!("n{n}"), 1000)).collect();
        assert!(turns.len() > 500, "{}", turns.len());
        assert!(turns.iter().all(|turn| *turn < Duration::from_secs(10)));
        assert!(turn("n1", 3) < Duration::from_millis(30));
        assert_eq!(turn("n1", 0), Duration::ZERO);
    }
}
