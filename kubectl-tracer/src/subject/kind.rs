//! The types of objects that can be a subject.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;
use tracer_model::typo;

use super::syntax::is_name;
use crate::api::{
    Api, Resource,
    objects::{ApiGroups, ApiResource, ApiResources},
};

/// Most API groups that are read at a time.
const CONCURRENCY: usize = 16;
/// For one group. That of a broken extension may never answer.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, PartialEq)]
pub struct Kind {
    pub name: &'static str,
    short: &'static str,
    pub resource: Resource,
}

/// Those that need no request to be recognised.
pub const KINDS: [Kind; 12] = [
    Kind::new("pod", "po", Resource::PODS),
    Kind::new("node", "no", Resource::NODES),
    Kind::new("namespace", "ns", Resource::NAMESPACES),
    Kind::new("service", "svc", Resource::SERVICES),
    Kind::new("ingress", "ing", Resource::INGRESSES),
    Kind::new(
        "deployment",
        "deploy",
        Resource("/apis/apps/v1", "deployments"),
    ),
    Kind::new(
        "statefulset",
        "sts",
        Resource("/apis/apps/v1", "statefulsets"),
    ),
    Kind::new("daemonset", "ds", Resource::DAEMONSETS),
    Kind::new("replicaset", "rs", Resource::REPLICA_SETS),
    Kind::new("job", "job", Resource("/apis/batch/v1", "jobs")),
    Kind::new("cronjob", "cj", Resource("/apis/batch/v1", "cronjobs")),
    Kind::new(
        "replicationcontroller",
        "rc",
        Resource("/api/v1", "replicationcontrollers"),
    ),
];
pub const POD: &Kind = &KINDS[0];
pub const NAMESPACE: &Kind = &KINDS[2];

impl Kind {
    const fn new(name: &'static str, short: &'static str, resource: Resource) -> Self {
        Self {
            name,
            short,
            resource,
        }
    }

    fn names(&self) -> [&'static str; 3] {
        [self.name, self.short, self.resource.1]
    }

    /// The one of [`KINDS`] that kubectl calls so.
    pub fn named(word: &str) -> Option<&'static Self> {
        let word = word.to_ascii_lowercase();
        let (name, group) = word.split_once('.').unwrap_or((&word, ""));
        KINDS
            .iter()
            .find(|kind| kind.names().contains(&name) && is_in(kind.resource.0, group))
    }

    /// The name of one of [`KINDS`] that this word may be a typo for.
    pub fn similar(word: &str) -> Option<&'static str> {
        let names = KINDS.iter().flat_map(Self::names);
        typo::closest(word, names.filter(|name| name.len() > 3))
    }

    /// Asks the API server for a type with this name, such as that of a custom resource.
    pub async fn discover(api: &Api, word: &str) -> Option<&'static Self> {
        let word = word.to_ascii_lowercase();
        let (name, group) = word.split_once('.').unwrap_or((&word, ""));
        let groups = api.get::<ApiGroups>("/apis").await.ok()?.groups;
        let paths = groups
            .iter()
            .map(|of| path(&of.preferred_version.group_version));
        let is_named = |of: &ApiResource| {
            of.name == name
                || of.kind.eq_ignore_ascii_case(name)
                || of.short_names.iter().any(|short| short == name)
        };
        let found = stream::iter(paths.filter(|path| is_in(path, group)))
            .map(|path| Self::find(api, path, is_named))
            .buffered(CONCURRENCY);
        Box::pin(found.filter_map(async |kind| kind)).next().await
    }

    /// The type of an object's owner.
    pub async fn of_owner(api: &Api, api_version: &str, kind: &str) -> Option<&'static Self> {
        let path = path(api_version);
        let known = KINDS
            .iter()
            .find(|of| of.resource.0 == path && of.name.eq_ignore_ascii_case(kind));
        match known {
            Some(known) => Some(known),
            None => Self::find(api, path, |of| of.kind == kind).await,
        }
    }

    async fn find(
        api: &Api,
        path: String,
        is_wanted: impl Fn(&ApiResource) -> bool,
    ) -> Option<&'static Self> {
        // Both become parts of URLs, and the author of an object chooses the `apiVersion` of its owners.
        let is_safe = |text: &str| text.split('/').all(is_name);
        if !is_safe(&path[1..]) {
            return None;
        }
        let all = timeout(TIMEOUT, api.get::<ApiResources>(&path))
            .await
            .ok()?
            .ok()?;
        let mut all = all.resources.into_iter();
        let found = all.find(|of| of.namespaced && is_name(&of.name) && is_wanted(of))?;
        let name: &str = found.kind.to_ascii_lowercase().leak();
        // A command looks up only a few types.
        Some(Box::leak(Box::new(Self::new(
            name,
            name,
            Resource(path.leak(), found.name.leak()),
        ))))
    }
}

fn path(api_version: &str) -> String {
    let root = if api_version.contains('/') {
        "apis"
    } else {
        "api"
    };
    format!("/{root}/{api_version}")
}

/// True if the path of an API is that of `GROUP` or `VERSION.GROUP`. An empty group stands for all.
fn is_in(path: &str, group: &str) -> bool {
    let own = path
        .strip_prefix("/apis/")
        .and_then(|rest| rest.split_once('/'));
    group.is_empty()
        || own.is_some_and(|(name, version)| group == name || group == format!("{version}.{name}"))
}
