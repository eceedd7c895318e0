//! Maps network namespaces and cgroups to the pods that have them, or had them recently.
//!
//! The kernel's records may be read after their pod is gone, so a pod's keys are remembered for a while. That is safe
//! because a cookie, a cgroup and a uid are never given to another pod.

use std::{borrow::Borrow, hash::Hash, ptr, sync::Arc, time::Instant};

use foldhash::{HashMap, HashSet, HashSetExt as _};
use serde::{Deserialize, Serialize};
use tracer_model::owner::Owner;

use super::{leases::REMEMBER, record::PodRecord};
use crate::{host::cgroup, moment};

/// Keys of one kind with their owners.
type Claims<K> = HashMap<K, Claim>;

struct Claim {
    owner: Arc<Owner>,
    /// When this agent first saw the key. `None` if an earlier agent saw it first.
    first: Option<Instant>,
    /// When the owner was last known to have the key.
    last: Instant,
}

/// The keys of one pod, for the next agent: no source will report the pod if it is deleted while no agent runs. The names of
/// the fields are part of the state directory's format.
#[derive(Debug, Serialize, Deserialize)]
pub struct SavedPod {
    owner: Arc<Owner>,
    #[serde(with = "moment")]
    seen: Instant,
    cookies: Vec<u64>,
    uids: Vec<String>,
    cgroup_ids: Vec<u64>,
}

/// The owners of network namespaces, cgroups and uids.
#[derive(Default)]
pub(super) struct Join {
    cookies: Claims<u64>,
    /// Owners that currently have a network namespace with a known cookie.
    with_cookie: HashSet<Arc<Owner>>,
    /// Owners of the network namespaces of which only the inode is known.
    inodes: HashMap<u32, Arc<Owner>>,
    /// The inodes of those namespaces, by owner.
    inodes_by_owner: HashMap<Arc<Owner>, Vec<u32>>,
    cgroups: Claims<String>,
    uids: Claims<String>,
    /// The pods' cgroups that an earlier agent knew. Their paths may be gone.
    saved_cgroups: Claims<u64>,
    /// The latest pod of each name.
    names: Claims<Arc<Owner>>,
    /// The memory addresses of the owners in `names`. Most calls of `successor` are about these owners, and so need no
    /// comparison of names.
    latest: HashSet<usize>,
    /// When `update` last ran.
    updated: Option<Instant>,
}

impl Join {
    /// Updates the keys from the sources' current records, which come in the order of the sources' priority. The first
    /// record with a key gets it. Returns true if a namespace or a uid is new.
    pub(super) fn update<'a>(
        &mut self,
        records: impl Iterator<Item = &'a PodRecord> + Clone,
        now: Instant,
    ) -> bool {
        // One source may know only the inode, and another one may have read the cookie of the same namespace.
        let by_inode: HashMap<u32, u64> = records
            .clone()
            .filter_map(|pod| Some((pod.netns?, pod.net_cookie?)))
            .collect();
        let cookie = |pod: &PodRecord| {
            pod.net_cookie
                .or_else(|| by_inode.get(&pod.netns?).copied())
        };
        let mut has_new = claim(
            &mut self.cookies,
            records.clone().filter_map(|pod| Some((cookie(pod)?, pod))),
            now,
        );
        let with_cookie = records.clone().filter(|pod| cookie(pod).is_some());
        self.with_cookie = with_cookie.map(|pod| pod.owner.clone()).collect();
        claim(
            &mut self.cgroups,
            records
                .clone()
                .filter_map(|pod| Some((pod.cgroup.as_ref()?, pod))),
            now,
        );
        has_new |= claim(
            &mut self.uids,
            records
                .clone()
                .flat_map(|pod| pod.cgroup_uids.iter().map(move |uid| (uid, pod))),
            now,
        );
        let with_uid = records.clone().filter(|pod| pod.owner.uid().is_some());
        claim(&mut self.names, with_uid.map(|pod| (&pod.owner, pod)), now);
        let latest = self.names.values();
        self.latest = latest
            .map(|claimed| Arc::as_ptr(&claimed.owner).addr())
            .collect();
        expire(&mut self.saved_cgroups, now);
        // An inode is used only if no cookie could be read, because inodes are reused within a second.
        self.inodes.clear();
        self.inodes_by_owner.clear();
        for pod in records.filter(|pod| cookie(pod).is_none()) {
            if let Some(netns) = pod.netns {
                let owner = &pod.owner;
                self.inodes.entry(netns).or_insert_with(|| owner.clone());
                let inodes = self.inodes_by_owner.entry(owner.clone()).or_default();
                inodes.push(netns);
            }
        }
        self.updated = Some(now);
        has_new
    }

    /// What the next agent must know. `cgroups` are all known cgroups, by ID and path.
    pub(super) fn save<'a>(&self, cgroups: impl Iterator<Item = (u64, &'a str)>) -> Vec<SavedPod> {
        type Pods<'a> = HashMap<(&'a Owner, Option<&'a str>), SavedPod>;
        fn pod<'a, 'b>(pods: &'b mut Pods<'a>, claim: &'a Claim) -> &'b mut SavedPod {
            let pod = pods.entry((&claim.owner, claim.owner.uid()));
            let pod = pod.or_insert_with(|| SavedPod {
                owner: claim.owner.clone(),
                seen: claim.last,
                cookies: Vec::new(),
                uids: Vec::new(),
                cgroup_ids: Vec::new(),
            });
            pod.seen = pod.seen.max(claim.last);
            pod
        }
        let mut pods = Pods::default();
        for (cookie, claim) in &self.cookies {
            pod(&mut pods, claim).cookies.push(*cookie);
        }
        for (uid, claim) in &self.uids {
            pod(&mut pods, claim).uids.push(uid.clone());
        }
        let saved = self.saved_cgroups.iter().map(|(id, claim)| (*id, claim));
        let found = cgroups.filter_map(|(id, path)| Some((id, self.cgroup_claim(path)?)));
        for (id, claim) in saved.chain(found).collect::<HashMap<_, _>>() {
            pod(&mut pods, claim).cgroup_ids.push(id);
        }
        pods.into_values().collect()
    }

    /// Restores what [`Self::save`] returned in an earlier agent. The time without an agent does not count towards
    /// [`REMEMBER`], because the failures of that time have not been read yet.
    pub(super) fn restore(&mut self, pods: Vec<SavedPod>, now: Instant) {
        let saved = pods.iter().map(|pod| pod.seen).max().unwrap_or(now);
        for pod in pods {
            let claim = || Claim {
                owner: pod.owner.clone(),
                first: None,
                last: pod.seen + now.duration_since(saved),
            };
            for cookie in pod.cookies {
                self.cookies.entry(cookie).or_insert_with(claim).first = None;
            }
            for uid in pod.uids {
                self.uids.entry(uid).or_insert_with(claim);
            }
            let cgroups = pod.cgroup_ids.into_iter().map(|id| (id, claim()));
            self.saved_cgroups.extend(cgroups);
        }
    }

    /// The pod in the namespace.
    pub(super) fn namespace(&self, cookie: u64, inode: u32) -> Option<&Arc<Owner>> {
        let by_cookie = self.cookies.get(&cookie).map(|claim| &claim.owner);
        by_cookie.or_else(|| self.inodes.get(&inode))
    }

    /// When this agent first saw the namespace, unless an earlier one knew it.
    pub(super) fn first_seen(&self, cookie: u64) -> Option<Instant> {
        self.cookies.get(&cookie)?.first
    }

    /// The current and remembered owners that may have a uid. An owner may appear twice.
    pub(super) fn pods(&self) -> impl Iterator<Item = &Arc<Owner>> {
        (self.uids.values().chain(self.cookies.values())).map(|claim| &claim.owner)
    }

    /// The latest pod with this owner's name, if that is another pod.
    pub(super) fn successor(&self, owner: &Owner) -> Option<&Arc<Owner>> {
        if self.latest.contains(&ptr::from_ref(owner).addr()) {
            return None;
        }
        let uid = owner.uid()?;
        Some(&self.names.get(owner)?.owner).filter(|latest| latest.uid() != Some(uid))
    }

    /// True if it is known which network namespace the owner has now.
    pub(super) fn has_known_namespace(&self, owner: &Arc<Owner>) -> bool {
        self.with_cookie.contains(owner) || self.inodes_by_owner.contains_key(owner)
    }

    /// True if the namespace had an owner until recently and has none now. The join has no record of namespaces from before
    /// this agent started, or on kernels where no cookie can be read. In those cases it relies on `owner`: the namespace's
    /// last owner and inode, as the caller knows them.
    pub(super) fn was_vacated(&self, cookie: u64, owner: Option<(&Owner, Option<u32>)>) -> bool {
        match self.cookies.get(&cookie) {
            Some(claim) => Some(claim.last) != self.updated,
            // A pod has only one namespace. So if it is known to have another one, it has left this one.
            None => owner.is_some_and(|(owner, inode)| {
                let now_in = self.inodes_by_owner.get(owner).zip(inode);
                self.with_cookie.contains(owner)
                    || now_in.is_some_and(|(inodes, inode)| !inodes.contains(&inode))
            }),
        }
    }

    /// The pod of a cgroup that an earlier agent knew.
    pub(super) fn saved_cgroup(&self, id: u64) -> Option<&Arc<Owner>> {
        Some(&self.saved_cgroups.get(&id)?.owner)
    }

    /// The pod that has this cgroup or one above it. It is found by the path, or else by the uid in the path. If the path
    /// has several known uids, the outermost counts: a pod that can create cgroups below its own can give them any name,
    /// even one with another pod's uid.
    pub(super) fn cgroup(&self, path: &str) -> Option<&Arc<Owner>> {
        Some(&self.cgroup_claim(path)?.owner)
    }

    fn cgroup_claim(&self, path: &str) -> Option<&Claim> {
        self.cgroup_by_path(path).or_else(|| {
            cgroup::pod_uids(path)
                .filter_map(|uid| self.uids.get(uid.as_ref()))
                .last()
        })
    }

    fn cgroup_by_path(&self, path: &str) -> Option<&Claim> {
        if self.cgroups.is_empty() {
            return None;
        }
        let mut path = path;
        loop {
            if let Some(claim) = self.cgroups.get(path) {
                return Some(claim);
            }
            path = &path[..path.rfind('/')?];
        }
    }
}

/// Records the current owner of each key, and removes expired keys. Returns true if a key is new.
fn claim<'a, K: Eq + Hash + Clone>(
    claims: &mut Claims<K>,
    now_claimed: impl Iterator<Item = (impl Borrow<K> + Copy + Eq + Hash, &'a PodRecord)>,
    now: Instant,
) -> bool {
    let known = claims.len();
    let mut taken = HashSet::with_capacity(known);
    for (key, pod) in now_claimed.filter(|(key, _)| taken.insert(*key)) {
        let (key, owner): (&K, _) = (key.borrow(), pod.owner.clone());
        if let Some(claim) = claims.get_mut(key) {
            (claim.owner, claim.last) = (owner, now);
        } else {
            let claim = Claim {
                owner,
                first: Some(now),
                last: now,
            };
            claims.insert(key.clone(), claim);
        }
    }
    let has_new = claims.len() > known;
    expire(claims, now);
    has_new
}

fn expire<K>(claims: &mut Claims<K>, now: Instant) {
    claims.retain(|_, claim| now.duration_since(claim.last) < REMEMBER);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(name: &str) -> PodRecord {
        PodRecord::of(Owner::new("shop", name))
    }

    #[test]
    fn deleted_pod_is_found_by_netns_cookie_but_not_by_inode() {
        let record = |name, cookie| PodRecord {
            net_cookie: Some(cookie),
            netns: Some(50),
            ..known(name)
        };
        let mut join = Join::default();
        let now = Instant::now();
        join.update([&record("first", 5)].into_iter(), now);
        join.update([&record("second", 6)].into_iter(), now);
        assert_eq!(join.namespace(5, 50).unwrap().pod(), "first");
        assert_eq!(join.namespace(6, 50).unwrap().pod(), "second");
        assert!(join.namespace(7, 50).is_none());
        join.update([].into_iter(), now + REMEMBER);
        assert!(join.namespace(5, 50).is_none());
    }

    /// Paths as the runtimes create them. All belong to the same pod.
    #[test]
    fn the_uid_in_a_cgroup_path_names_the_pod() {
        const UID: &str = "1f8c3f6e-5a3b-4d4e-9c43-0a1b2c3d4e5f";
        const HASH: &str = "4f6e0c9d8b7a69584736251403f2e1d0";
        let pod = PodRecord {
            cgroup_uids: vec![UID.to_owned(), HASH.to_owned()],
            ..known("a")
        };
        let mut join = Join::default();
        join.update([&pod].into_iter(), Instant::now());
        let slice = "kubepods-besteffort-pod1f8c3f6e_5a3b_4d4e_9c43_0a1b2c3d4e5f.slice";
        for path in [
            // containerd, cgroupfs: besteffort, then guaranteed; cri-dockerd looks the same.
            format!("/kubepods/besteffort/pod{UID}/0123abcd"),
            format!("/kubepods/pod{UID}/0123abcd"),
            format!("/kubepods/pod{UID}"),
            // containerd with the systemd driver, as k3s and most distributions have it.
            format!("/kubepods.slice/kubepods-besteffort.slice/{slice}/cri-containerd-01ab.scope"),
            // CRI-O: container and conmon; with a cgroup of the container's own systemd.
            format!("/kubepods.slice/kubepods-besteffort.slice/{slice}/crio-01ab.scope/container"),
            format!("/kubepods.slice/kubepods-besteffort.slice/{slice}/crio-conmon-01ab.scope"),
            format!("/kubepods/burstable/pod{UID}/crio-01ab"),
            // cri-dockerd with the systemd driver.
            format!("/kubepods.slice/kubepods-besteffort.slice/{slice}/docker-01ab.scope"),
            // A node in a container (kind): below the container's cgroup and the kubelet's own.
            format!(
                "/kubelet.slice/kubelet-kubepods.slice/kubelet-{slice}/cri-containerd-01.scope"
            ),
            format!("/docker/9f8e/kubelet/kubepods/burstable/pod{UID}/01ab"),
            // From inside a cgroup namespace.
            format!("/../../besteffort/pod{UID}/01ab"),
            // A static pod.
            format!("/kubepods/burstable/pod{HASH}/01ab"),
            format!("/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod{HASH}.slice"),
            // A pod of a cluster in the pod, which this node does not know.
            format!("/kubepods/pod{UID}/01ab/kubepods/pod0-1-2/34cd"),
        ] {
            let owner = join.cgroup(&path);
            assert_eq!(owner.map(|o| o.pod()), Some("a"), "{path}");
        }
        let other = PodRecord {
            cgroup_uids: vec!["7d0e".to_owned()],
            ..known("b")
        };
        join.update([&pod, &other].into_iter(), Instant::now());
        let forged = format!("/kubepods/pod{UID}/01ab/pod7d0e");
        let owner = join.cgroup(&forged);
        assert_eq!(owner.map(|o| o.pod()), Some("a"), "{forged}");
        for path in [
            "/",
            "/system.slice/podman.service",
            "/kubepods/besteffort",
            "/kubepods/podother/01ab",
            "/kubepods.slice/kubepods-pod.slice",
        ] {
            assert!(join.cgroup(path).is_none(), "{path}");
        }
    }
}
