//! The `Ready` condition of nodes that do not answer. It is independent of the way from the plugin to their agents.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;
use tracer_model::nodes::{NoAnswer, Unanswered};

use crate::api::{Api, ApiError, Resource, objects::Node};

/// Above this, one list is cheaper than a request for each node.
const FEW_NODES: usize = 64;
const GET_TIMEOUT: Duration = Duration::from_secs(3);
const LIST_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Readiness<'a> {
    api: &'a Api,
    known: RefCell<HashMap<String, Option<bool>>>,
    /// The right to read nodes is optional.
    is_forbidden: Cell<bool>,
}

impl<'a> Readiness<'a> {
    pub fn new(api: &'a Api) -> Self {
        Self {
            api,
            known: RefCell::default(),
            is_forbidden: Cell::new(false),
        }
    }

    /// `None` if it cannot be read.
    pub async fn is_ready(&self, node: &str) -> Option<bool> {
        if let Some(known) = self.known.borrow().get(node) {
            return *known;
        }
        if self.is_forbidden.get() {
            return None;
        }
        let found = timeout(
            GET_TIMEOUT,
            self.api.get::<Node>(&Resource::NODES.one(None, node)),
        )
        .await
        .ok()?;
        self.is_forbidden
            .set(matches!(found, Err(ApiError::Forbidden(_))));
        let is_ready = found.ok()?.is_ready();
        self.known.borrow_mut().insert(node.to_owned(), is_ready);
        is_ready
    }

    /// Sets `not_ready`, and clears nodes of a timeout that is the fault of the API server's tunnel.
    pub async fn annotate(&self, unanswered: &mut [Unanswered]) {
        if unanswered.len() <= FEW_NODES {
            let lookups = stream::iter(&*unanswered).map(|of| self.is_ready(&of.node));
            lookups.buffer_unordered(16).count().await;
        } else if let Ok(Ok(nodes)) = timeout(
            LIST_TIMEOUT,
            self.api.list::<Node>(&Resource::NODES.all(None), &[]),
        )
        .await
        {
            self.known.borrow_mut().extend(
                nodes
                    .iter()
                    .map(|node| (node.metadata.name.clone(), node.is_ready())),
            );
        }
        let known = self.known.borrow();
        let is_ready = |of: &Unanswered| known.get(&of.node).copied().flatten();
        // On AKS, GKE and k0s, all calls to kubelets pass through a pod on one node. If that is cut off, they all time out.
        let times_out_but_is_ready = |of: &Unanswered| {
            matches!(of.reason, NoAnswer::Unreachable(_)) && is_ready(of) == Some(true)
        };
        let is_tunnel = unanswered
            .iter()
            .filter(|of| times_out_but_is_ready(of))
            .count()
            > 1;
        for of in unanswered {
            of.not_ready = is_ready(of) == Some(false);
            if is_tunnel && times_out_but_is_ready(of) {
                of.reason = NoAnswer::Failed(
                    "the API server cannot reach the kubelet, although the node is Ready".into(),
                );
            }
        }
    }
}
