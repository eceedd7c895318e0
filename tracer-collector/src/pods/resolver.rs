//! The resolver: finds the pod that a failure belongs to, from what the kernel reports about the failure.

mod attribute;

use std::{
    cell::OnceCell,
    collections::{BTreeSet, HashSet},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use foldhash::HashMap;
use tracer_model::facts::{HostPort, LookTarget};
use tracer_model::owner::Owner;

use super::{
    cgroups::Cgroups,
    cri::{Cri, Endpoint},
    file::PodFile,
    gone::GoneAddresses,
    identity::Host,
    join::{Join, SavedPod},
    kubernetes::{Access, Kubernetes},
    leases::{AddressLease, LeaseHistory},
    local::Local,
    namespaces::Namespaces,
    record::{Annotated, Lives, PodRecord},
    source::{Ask, PodSource, SourceState, SourceStatus},
};
use crate::{
    bpf::cgroup_names::Names,
    host::{
        cgroup::{self, MountedCgroups},
        processes::Place,
    },
    settings::{Pods, Settings, UsageError},
};

/// For this long after its start a pod counts as young: its containers start during this time.
const YOUNG: Duration = Duration::from_secs(3);

/// Records that have not changed are joined again after this time, so that pods and addresses expire.
const UNCHANGED: Duration = Duration::from_secs(10);

const NO_CLUSTER: &str = "pods: no Kubernetes API server is known here: run in a pod with a service \
                          account, or name a kubeconfig in KUBECONFIG";

/// What a refresh has found out about the owners of addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressOwners {
    /// Every address has the owner that it had before, or still has none.
    Same,
    /// At least one address has got or lost its owner.
    Changed,
}

/// A pod that may still be starting.
#[derive(Clone, Debug)]
pub struct NewPod {
    /// The pod.
    pub owner: Arc<Owner>,
    /// When the pod got its addresses, or when the agent learned of them.
    pub since: Instant,
    /// As [`PodRecord::startup`].
    pub startup: Option<Duration>,
}

/// Where each owner's records are: the index of the source, and the index of the record in it.
type RecordIndex = HashMap<Arc<Owner>, Vec<(usize, usize)>>;

/// Joins identities to owners.
pub struct Resolver {
    sources: Vec<SourceState>,
    /// Built on first use after each refresh of the records.
    by_owner: OnceCell<RecordIndex>,
    cgroups: Cgroups,
    join: Join,
    leases: LeaseHistory,
    gone: GoneAddresses,
    namespaces: Namespaces,
    host: Option<Host>,
    refreshed: Option<Instant>,
    /// When the sources' records were last joined. A refresh that finds no change skips the join.
    joined: Option<Instant>,
    addresses_asked: Option<Instant>,
    /// How often the resolver has learned something that the next agent must know.
    decisions: u64,
}

impl Resolver {
    /// Starts the sources that `--pods` asks for, in the order of their priority. Needs a tokio runtime with several
    /// threads.
    pub fn new(settings: &Settings) -> Result<Self> {
        let mut sources: Vec<Box<dyn PodSource>> = Vec::new();
        let runtime = settings.cri_endpoint.as_ref();
        match &settings.pods {
            Pods::None => return Ok(Self::with(sources)),
            Pods::File(path) => sources.push(Box::new(PodFile::open(path)?)),
            Pods::Cri => sources.push(Box::new(Cri::new(Endpoint::wanted(runtime)))),
            Pods::Kubernetes => {
                let access = Access::any().ok_or_else(|| UsageError(NO_CLUSTER.to_owned()))?;
                sources.push(Box::new(Kubernetes::start(access, &settings.node)?));
            }
            Pods::Auto => match Access::arranged() {
                Some(access) => sources.push(Box::new(Kubernetes::start(access, &settings.node)?)),
                None => sources.push(Box::new(Cri::new(Endpoint::if_there(runtime)))),
            },
            Pods::Local => {}
        }
        sources.push(Box::new(Local::default()));
        Ok(Self::with(sources))
    }

    pub(crate) fn with(sources: Vec<Box<dyn PodSource>>) -> Self {
        Self {
            sources: sources.into_iter().map(SourceState::of).collect(),
            by_owner: OnceCell::new(),
            cgroups: Cgroups::of(MountedCgroups::find().unwrap_or_default()),
            join: Join::default(),
            leases: LeaseHistory::default(),
            gone: GoneAddresses::default(),
            namespaces: Namespaces::default(),
            host: None,
            refreshed: None,
            joined: None,
            addresses_asked: None,
            decisions: 0,
        }
    }

    /// With exactly these cgroups.
    #[cfg(test)]
    pub(crate) fn knowing(self, cgroups: &[(u64, &str)]) -> Self {
        Self {
            cgroups: Cgroups::known(cgroups),
            ..self
        }
    }

    /// True once every source that can answer has answered. Until then, a pod that no source reports may still exist, and a
    /// restarted agent knows the pods only from the state that its predecessor saved.
    pub fn have_sources_answered(&self) -> bool {
        let has_answered = |s: &SourceState| s.answered.is_some() || s.source.is_idle();
        self.sources.iter().all(has_answered)
    }

    /// The addresses that pods have and had, to be saved for the next agent.
    pub fn gone(&self) -> &GoneAddresses {
        &self.gone
    }

    /// The pods' namespaces and cgroups, to be saved for the next agent.
    pub fn saved_pods(&self) -> Vec<SavedPod> {
        self.join.save(self.cgroups.all())
    }

    /// A counter that grows when [`Self::gone`] and [`Self::saved_pods`] should be saved again.
    pub fn decisions(&self) -> u64 {
        self.decisions
    }

    /// Restores what an earlier agent has saved.
    pub fn remember(&mut self, gone: GoneAddresses, pods: Vec<SavedPod>) {
        let now = Instant::now();
        self.leases.restore(gone.held.clone(), now);
        self.join.restore(pods, now);
        self.gone = gone;
        self.joined = None;
    }

    /// Sets the host's network namespace.
    pub fn set_host(&mut self, host: Host) {
        self.host = Some(host);
    }

    /// From now on, the kernel reports the names of new cgroups.
    pub fn follow_cgroups(&mut self, names: Names) {
        self.cgroups.follow(names);
    }

    /// True if a source has noticed that pods came or went. It stays true for a while after the change, because a pod
    /// is not made in one step.
    pub fn has_changed(&mut self) -> bool {
        // This runs many times a second, because the kernel's buffer for names is small.
        self.listen();
        // Every source must be asked, because each remembers what it has seen.
        let changed = self
            .sources
            .iter_mut()
            .fold(false, |changed, s| s.source.has_changed() | changed);
        if changed {
            self.look(Ask::Changed);
        }
        changed
    }

    /// True if it is time to look for the cgroup or the network namespace of a pod.
    pub fn is_search_due(&self) -> bool {
        self.namespaces.is_due(Instant::now())
    }

    /// True if [`Self::has_changed`] misses the changes of a source.
    pub fn must_be_asked(&self) -> bool {
        self.sources
            .iter()
            .any(|state| state.source.must_be_asked())
    }

    /// Reads the names of new cgroups, and wakes the sources if one belongs to an unknown pod. A pod in the host's network
    /// gives no other hint, and may be gone before the next regular poll.
    fn listen(&mut self) {
        let mut has_new_pod = false;
        self.cgroups.listen(|path| {
            has_new_pod |= cgroup::is_pods(path) && self.join.cgroup(path).is_none();
        });
        if has_new_pod {
            self.look(Ask::Changed);
        }
    }

    fn look(&mut self, why: Ask) {
        for state in &mut self.sources {
            state.source.look(why);
        }
    }

    /// True if a source names pods. A failure that seems to come from a pod then waits for that source.
    fn has_pods(&self) -> bool {
        self.sources
            .iter()
            .any(|s| s.source.names_pods() && !s.source.is_idle())
    }

    /// Time since the sources were last asked for addresses.
    pub fn age_of_addresses(&self) -> Option<Duration> {
        self.addresses_asked.map(|at| at.elapsed())
    }

    /// Asks the sources again, if the last answers are old enough for the reason `why`. `None` if they are too recent, or if
    /// there is nothing new to ask for.
    pub fn refresh(&mut self, why: Ask) -> Option<AddressOwners> {
        self.listen();
        if why == Ask::Unknown {
            self.look(why);
        }
        let is_for_failure = matches!(why, Ask::Unknown | Ask::Addresses);
        let last = if is_for_failure {
            self.refreshed
        } else {
            self.joined
        };
        if last.is_some_and(|at| at.elapsed() < why.interval()) {
            return None;
        }
        let now = Instant::now();
        let has_new_cgroups = self
            .cgroups
            .update(why == Ask::Unknown || self.namespaces.wants_walk(now));
        if has_new_cgroups {
            self.namespaces.learn(self.cgroups.paths());
        }
        let has_moved = is_for_failure
            && (self.cgroups.mount()).is_some_and(|mount| self.namespaces.verify(mount, now));
        // A join takes time for each pod. Starting pods and failures without an owner cause up to ten refreshes a second, and
        // nearly all of them find nothing new.
        let is_needed = has_new_cgroups
            || has_moved
            || !self.is_current(now)
            || (self.cgroups.mount()).is_some_and(|mount| self.namespaces.search(mount, now));
        let owners = is_needed.then(|| self.join_sources(why));
        if !is_needed {
            self.sources.iter_mut().for_each(SourceState::note_answer);
        }
        self.walk_young(Instant::now());
        // Not `now`: after a slow refresh, that time would already be too old, and each event would start another refresh.
        self.refreshed = Some(Instant::now());
        if why == Ask::Addresses {
            self.addresses_asked = self.refreshed;
        }
        owners
    }

    /// True if the last join is recent, and the sources' records have not changed since.
    fn is_current(&mut self, now: Instant) -> bool {
        self.joined.is_some_and(|at| now < at + UNCHANGED)
            && self
                .sources
                .iter_mut()
                .all(|state| state.source.is_unchanged())
    }

    /// Asks all sources, and joins their records.
    fn join_sources(&mut self, why: Ask) -> AddressOwners {
        if !self.have_sources_answered() {
            self.leases.stay_blind(Instant::now());
        }
        for state in &mut self.sources {
            state.ask(why == Ask::Addresses);
        }
        self.by_owner.take();
        let now = Instant::now();
        if let Some(mount) = self.cgroups.mount() {
            let records = self.sources.iter_mut().flat_map(|s| &mut s.records);
            self.namespaces
                .complete(&mut records.collect::<Vec<_>>(), mount, now);
        }
        if self.have_sources_answered() {
            self.gone
                .update(self.sources.iter().flat_map(|s| &s.records), now);
        }
        let records = reliable(&self.sources, self.has_pods());
        let has_new = self.join.update(records.clone(), now);
        let changed = self.leases.update(records, now, self.addresses_asked);
        self.decisions += u64::from(has_new || changed);
        self.joined = Some(Instant::now());
        if changed {
            AddressOwners::Changed
        } else {
            AddressOwners::Same
        }
    }

    /// Learns the cgroups of pods that have just started, because they may be gone before all cgroups are walked again.
    fn walk_young(&mut self, now: Instant) {
        if !self.cgroups.wants_young(now) {
            return;
        }
        let is_young = |pod: &&PodRecord| {
            let since = pod.since.or_else(|| self.namespaces.found(pod));
            since.is_some_and(|since| now.duration_since(since) < YOUNG)
        };
        let records = self.sources.iter().flat_map(|s| &s.records);
        let tops: Vec<String> = records
            .filter(is_young)
            .filter_map(|pod| pod.cgroup.clone())
            .collect();
        self.cgroups.walk_young(&tops, now);
    }

    /// All addresses with a known owner on this node. Each comes with the inode of the owner's network namespace, or 0 if
    /// that is not known.
    pub fn addresses(&self) -> impl Iterator<Item = (IpAddr, u32)> {
        let records = reliable(&self.sources, self.has_pods());
        records.flat_map(|pod| {
            let netns = pod.netns.unwrap_or_default();
            pod.addresses.iter().map(move |address| (*address, netns))
        })
    }

    /// Inodes of the network namespaces that the sources know, also of those that have no name yet.
    pub fn namespaces(&self) -> impl Iterator<Item = u32> {
        let records = self.sources.iter().flat_map(|s| &s.records);
        records.filter_map(|pod| pod.netns)
    }

    /// The addresses that this node's pods have in the pod network.
    pub fn pod_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let naming = self.sources.iter().filter(|s| s.source.names_pods());
        let pods = naming.flat_map(|s| &s.records);
        pods.filter(|pod| pod.own_namespace)
            .flat_map(|pod| pod.addresses.iter().copied())
    }

    /// The pods among `owners` that no source reports any more.
    pub fn deleted<'a>(&self, owners: impl Iterator<Item = &'a Arc<Owner>>) -> Vec<Arc<Owner>> {
        if !self.have_sources_answered() {
            return Vec::new();
        }
        let present = self.owners();
        let deleted = owners.filter(|owner| owner.is_pod() && !present.contains(owner));
        deleted.cloned().collect()
    }

    /// The owners that a source still reports.
    pub fn owners(&self) -> HashSet<&Arc<Owner>> {
        let records = self.sources.iter().flat_map(|s| &s.records);
        records.map(|pod| &pod.owner).collect()
    }

    /// The current units of the host, as the owners that [`Self::resolve`] returns for them.
    pub fn units(&self) -> HashSet<Arc<Owner>> {
        let units: HashSet<String> = self.cgroups.present().map(cgroup::unit).collect();
        units.iter().map(|unit| Owner::host_unit(unit)).collect()
    }

    /// True if the cgroup (still) exists.
    pub fn has_cgroup(&self, id: u64) -> bool {
        self.cgroups.is_there(id)
    }

    /// True if the namespace was a pod's until recently, and the pod is gone or has another namespace now. That includes a
    /// pod that was recreated under its old name. `owner` is the last known owner of the namespace, with the namespace's
    /// inode if that is known.
    pub fn was_vacated(&self, net_cookie: u64, owner: Option<(&Owner, Option<u32>)>) -> bool {
        self.join.was_vacated(net_cookie, owner)
    }

    /// The current or last owner of an address on this node.
    pub fn lease(&self, address: &IpAddr) -> AddressLease {
        let last = self.leases.last(address);
        let gone = self.gone.lease(address);
        let was_the_pods = || last.continues(&gone);
        match &last.owner {
            Some(owner) if owner.is_pod() || !was_the_pods() => last,
            _ => gone,
        }
    }

    /// Addresses that pods of this node lost lately and that have no owner now, with their last owners.
    pub fn gone_addresses(&self) -> Vec<(IpAddr, Arc<Owner>)> {
        self.gone.addresses()
    }

    /// Addresses that lost an owner within this time, with the moment.
    pub fn vacant_addresses(&self, within: Duration) -> Vec<(IpAddr, Instant)> {
        let from = Instant::now().checked_sub(within);
        from.map_or_else(Vec::new, |from| self.leases.vacant_since(from))
    }

    /// Pods whose addresses became known within this time. If a pod already existed when the agent started, and its source
    /// does not know since when, it gets the time `started`.
    pub fn new_pods(&self, within: Duration, started: Instant) -> Vec<NewPod> {
        let new = |pod: &PodRecord| {
            let noticed = self.leases.last(pod.addresses.first()?).noticed?;
            let since = pod.since.unwrap_or(noticed.max(started));
            (since.elapsed() <= within).then(|| NewPod {
                owner: pod.owner.clone(),
                since,
                startup: pod.startup,
            })
        };
        reliable(&self.sources, self.has_pods())
            .filter_map(new)
            .collect()
    }

    /// The addresses of all pods of this node. `None` unless every source of pods works.
    pub fn all_pod_addresses(&self) -> Option<Vec<IpAddr>> {
        let works = |source: &SourceStatus| source.idle || source.reason.is_empty();
        let is_complete =
            self.has_pods() && self.have_sources_answered() && self.sources().iter().all(works);
        let pods = reliable(&self.sources, false);
        is_complete.then(|| pods.flat_map(|pod| pod.addresses.iter().copied()).collect())
    }

    /// The name of the pod's container that has this cgroup.
    pub fn container(&self, owner: &Owner, cgroup_id: u64) -> Option<Arc<str>> {
        let (uid, path) = (owner.uid()?, self.cgroups.path(cgroup_id)?);
        let records = self.records_of(owner);
        let own = records.filter(|pod| pod.owner.uid() == Some(uid));
        let (_, name) = own
            .flat_map(|pod| &pod.containers)
            .find(|(id, _)| path.contains(&**id))?;
        Some(name.clone())
    }

    /// The pods whose runtime has its own network stack.
    pub fn sandboxes(&self) -> Vec<Arc<Owner>> {
        let records = self.sources.iter().flat_map(|s| &s.records);
        let sandboxes = records.filter(|pod| pod.is_sandbox);
        sandboxes.map(|pod| pod.owner.clone()).collect()
    }

    /// Where this port of the node should lead, if a pod declares it as its `hostPort`.
    pub fn host_port(&self, target: LookTarget) -> Option<HostPort> {
        let mut records = self.sources.iter().flat_map(|source| &source.records);
        records.find_map(|pod| {
            let mapping = pod.host_ports.iter().find(|port| port.takes(target))?;
            let address =
                (pod.addresses.iter()).find(|own| own.is_ipv4() == target.address.is_ipv4())?;
            let lease = Some(self.lease(address)).filter(|lease| lease.until.is_none())?;
            Some(HostPort {
                pod: pod.owner.to_string(),
                server: (*address, mapping.port).into(),
                age_seconds: lease
                    .noticed
                    .or(pod.created)
                    .map(|at| at.elapsed().as_secs()),
            })
        })
    }

    /// Where the processes of a pod, a named network namespace or a unit of the host are. `None` if that is not known.
    pub fn place(&self, owner: &Owner) -> Option<Place> {
        let mount = self.cgroups.mount();
        let cgroup = |path: &str| Some(mount?.join(path.trim_start_matches('/')));
        if let Owner::HostUnit(unit) = owner {
            // Such a name stands for several units.
            if unit.contains('*') {
                return None;
            }
            let paths = self.cgroups.present();
            let path = paths
                .filter(|path| cgroup::unit(path) == *unit)
                .min_by_key(|path| path.len())?;
            return Some(Place {
                cgroup: cgroup(path),
                netns: None,
            });
        }
        let mut places = self.reliable_records_of(owner).map(|pod| Place {
            cgroup: pod.cgroup.as_deref().and_then(cgroup),
            netns: pod.netns,
        });
        places.find(|place| *place != Place::default())
    }

    /// The addresses that a pod or a named network namespace has now.
    pub fn addresses_of(&self, owner: &Owner) -> Vec<IpAddr> {
        let own = self.reliable_records_of(owner);
        let addresses: BTreeSet<IpAddr> = own.flat_map(|pod| pod.addresses.clone()).collect();
        addresses.into_iter().collect()
    }

    /// The records of this owner, in the order of the sources' priority.
    fn records_of(&self, owner: &Owner) -> impl Iterator<Item = &PodRecord> {
        let index = self.by_owner.get_or_init(|| {
            let mut index = RecordIndex::default();
            for (source, state) in self.sources.iter().enumerate() {
                for (record, pod) in state.records.iter().enumerate() {
                    let places = index.entry(pod.owner.clone()).or_default();
                    places.push((source, record));
                }
            }
            index
        });
        let places = index.get(owner).into_iter().flatten();
        places.map(|&(source, record)| &self.sources[source].records[record])
    }

    /// The records of this owner that are [`reliable`].
    fn reliable_records_of(&self, owner: &Owner) -> impl Iterator<Item = &PodRecord> {
        let records = self.records_of(owner);
        records.filter(|pod| !(pod.provisional && self.has_pods()))
    }

    /// This node's own addresses, if a source knows them, as the API server does. Else
    /// [`super::node_addresses::of_default_routes`] finds them.
    pub fn node_addresses(&self) -> Option<Vec<IpAddr>> {
        self.sources.iter().find_map(|s| s.source.node_addresses())
    }

    /// The stages of this node's pods, also of those that were deleted lately.
    pub fn lives(&self) -> Lives {
        self.sources.iter().flat_map(|s| s.source.lives()).collect()
    }

    /// The pods whose annotations are known, the youngest first.
    pub fn annotated(&self) -> Vec<(Arc<Owner>, Arc<Annotated>)> {
        let records = self.sources.iter().flat_map(|s| &s.records);
        records
            .filter_map(|pod| Some((pod.owner.clone(), pod.annotated.clone()?)))
            .collect()
    }

    /// State of the sources.
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.sources.iter().map(SourceState::status).collect()
    }
}

/// The sources' records. The provisional ones are left out if there is a source that names pods.
fn reliable(sources: &[SourceState], has_pods: bool) -> impl Iterator<Item = &PodRecord> + Clone {
    let records = sources.iter().flat_map(|s| &s.records);
    records.filter(move |pod| !(has_pods && pod.provisional))
}

#[cfg(test)]
mod tests;
