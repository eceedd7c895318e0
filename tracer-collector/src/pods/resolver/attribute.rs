//! The rules that give a failure its owner.
//!
//! Cookies of network namespaces, IDs of cgroups and uids of pods are never reused, so they identify a pod at any time. An
//! address or an interface index identifies a pod only if no other pod can have had it when the call began.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use tracer_model::owner::Owner;

use super::Resolver;
use crate::{
    host::cgroup,
    pods::{
        identity::{Identity, NetworkNamespace, When},
        leases::IN_FLIGHT,
    },
};

/// How long conntrack keeps a closed connection (`nf_conntrack_tcp_timeout_time_wait`).
const TRACKED: Duration = Duration::from_mins(2);

impl Resolver {
    /// The owner, or `None` if nothing known fits (yet). [`Owner::Unknown`] if several pods fit.
    ///
    /// - A packet without a socket belongs to the pod that it came out of, else to the pod that had its source address
    ///   at that time.
    /// - A socket belongs to the pod that has its network namespace; else to the pod that has its cgroup; else to the name
    ///   of its network namespace; else, in the host's namespace, to the cgroup's unit.
    /// - A device belongs to the owner of its network namespace. The host's devices belong to the kernel.
    pub fn resolve(&self, identity: &Identity, when: When) -> Option<Arc<Owner>> {
        let through = identity.is_forwarded.then_some(NetworkNamespace {
            cookie: identity.net_cookie,
            inode: identity.netns,
        });
        let mut has_unknown_sender = false;
        for namespace in [through, identity.sender].into_iter().flatten() {
            match self.pod_in_namespace(namespace) {
                Some(owner) if owner.is_pod() => {
                    let may_be_older = identity.is_sender_doubtful
                        && (self.join.first_seen(namespace.cookie))
                            .is_some_and(|seen| when.reaches_back_to(seen + IN_FLIGHT));
                    return Some(if may_be_older {
                        Owner::unknown()
                    } else {
                        owner
                    });
                }
                None => has_unknown_sender |= identity.sender == Some(namespace),
                Some(_) => {}
            }
        }
        let Some(source) = &identity.source else {
            let owner = self.resolve_local(identity);
            if let (None, Some(id)) = (&owner, identity.cgroup_id) {
                self.cgroups.note_unresolved(id);
            }
            return owner;
        };
        let claimed = self.leases.owner(source, when, IN_FLIGHT)?;
        // The owner of the sender's namespace may become known soon. Use the source address only if that cannot happen.
        let is_excluded = has_unknown_sender
            && (claimed
                .uid()
                .is_some_and(|uid| self.namespaces.can_find(uid))
                || *claimed == Owner::Unknown
                || self.join.has_known_namespace(&claimed));
        (!is_excluded).then_some(claimed)
    }

    /// The owner of a socket or a device.
    fn resolve_local(&self, identity: &Identity) -> Option<Arc<Owner>> {
        if identity.net_cookie == 0 {
            return Some(Owner::other());
        }
        let cgroup = identity.cgroup_id.and_then(|id| self.cgroups.path(id));
        let by_cgroup = cgroup.and_then(|path| self.join.cgroup(path));
        if let Some(owner) = by_cgroup.or_else(|| self.join.saved_cgroup(identity.cgroup_id?)) {
            // A proxy for the whole node, such as Istio's ztunnel, opens its sockets in the namespaces of the pods that it
            // serves. A deleted pod's inode may now be its successor's, so the inode is used only if the socket's pod still
            // exists.
            let is_present = self.join.has_known_namespace(owner) && !self.is_replaced(owner);
            let inode = if is_present { identity.netns } else { 0 };
            let served = self.join.namespace(identity.net_cookie, inode);
            let is_host = self.host.is_some_and(|host| host.has(identity));
            let served = served.filter(|pod| pod.is_pod() && !is_host);
            return Some(served.unwrap_or(owner).clone());
        }
        // If the cgroup may belong to a pod that a source will still name, do not attribute the failure to anything but a
        // pod until then, whatever its network namespace is.
        let awaited = self.has_pods()
            && match cgroup {
                Some(path) => cgroup::is_pods(path),
                None => identity.cgroup_id.is_some(),
            };
        if let Some(owner) = self.join.namespace(identity.net_cookie, identity.netns)
            && (!awaited || owner.is_pod())
        {
            return Some(owner.clone());
        }
        if awaited {
            return None;
        }
        if self.host.is_some_and(|host| host.has(identity)) {
            return match identity.cgroup_id {
                None => Some(Owner::kernel()),
                Some(_) => cgroup.map(|path| Owner::host_unit(&cgroup::unit(path))),
            };
        }
        None
    }

    /// The pod or the unit that has a socket with this cgroup in the host's network namespace.
    pub fn owner_on_host(&self, cgroup_id: u64) -> Option<Arc<Owner>> {
        let path = self.cgroups.path(cgroup_id)?;
        let is_awaited = self.has_pods() && cgroup::is_pods(path);
        let unit = || (!is_awaited).then(|| Owner::host_unit(&cgroup::unit(path)));
        self.join.cgroup(path).cloned().or_else(unit)
    }

    /// True if a packet came out of the namespace that is known to have its source address. So the address has not moved.
    pub fn is_from_owner(&self, packet: &Identity) -> bool {
        let sender = (packet.sender)
            .and_then(|namespace| self.join.namespace(namespace.cookie, namespace.inode));
        let owner = packet
            .source
            .and_then(|address| self.leases.last(&address).owner);
        sender.is_some() && sender == owner.as_ref()
    }

    /// The pod or the name of a network namespace.
    pub fn pod_in_namespace(&self, namespace: NetworkNamespace) -> Option<Arc<Owner>> {
        self.join
            .namespace(namespace.cookie, namespace.inode)
            .cloned()
    }

    /// The owner of conntrack's entries with this client address. `None` if they may be those of an earlier pod.
    pub fn tracked_client(&self, address: &IpAddr) -> Option<Arc<Owner>> {
        let owner = self
            .leases
            .owner(address, When::at(Instant::now()), TRACKED);
        let owner = owner.or_else(|| self.lease(address).owner);
        owner.filter(|owner| **owner != Owner::Unknown)
    }

    /// The present owner of an address, unless it got the address after this moment.
    pub fn owner_since(&self, address: &IpAddr, at: Instant) -> Option<Arc<Owner>> {
        let lease = self.lease(address);
        (lease.owner).filter(|_| lease.until.is_none() && self.leases.had_begun(address, at))
    }

    /// The pod that has replaced this one under the same name, as in a StatefulSet.
    pub fn successor(&self, owner: &Owner) -> Option<&Arc<Owner>> {
        self.join.successor(owner)
    }

    /// True if another pod has replaced this one under the same name.
    pub fn is_replaced(&self, owner: &Owner) -> bool {
        self.successor(owner).is_some()
    }

    /// The uids of all remembered pods that were replaced.
    pub fn replaced_uids(&self) -> BTreeSet<String> {
        let replaced = self.join.pods().filter(|pod| self.is_replaced(pod));
        replaced
            .filter_map(|pod| Some(pod.uid()?.to_owned()))
            .collect()
    }
}
