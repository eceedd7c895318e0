//! Finds the cgroup and the network namespace of a pod if the source knows only its uid. The kubelet names the cgroup after
//! the uid, and the processes in that cgroup are in the namespace.
//!
//! This needs the host's process IDs and CAP_SYS_PTRACE to see the namespace of another process.

use std::{
    collections::BTreeSet,
    fs,
    net::IpAddr,
    os::unix::fs::DirEntryExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt as _, HashSet, HashSetExt as _};
use rustix::thread::{CapabilitySet, capabilities};

use super::{
    exits::Exits,
    netns::{self, Identified},
    record::PodRecord,
};
use crate::host::{cgroup, processes::network_namespace};

/// How often a pod's cgroup is looked for: each step has the pod's age up to which it applies, and the pause between
/// attempts. Most cgroups are created within two seconds, so the attempts become less frequent with time.
const STEPS: [(Duration, Duration); 3] = [
    (Duration::from_secs(5), Duration::from_millis(100)),
    (Duration::from_mins(1), Duration::from_secs(1)),
    (Duration::MAX, Duration::from_secs(30)),
];
/// How many pods are looked for at a time. Each costs reading files, and a node may start with hundreds.
const BATCH: usize = 32;

/// How many processes of a cgroup are looked at.
const PROCESSES: usize = 16;
/// The longest time between two checks that a running process is still in its namespace. Below this limit, the process is
/// trusted for as long as it has already been there.
const TRUSTED: Duration = Duration::from_secs(10);

/// The search for each pod, by the first of its uids.
#[derive(Default)]
pub(super) struct Namespaces {
    pods: HashMap<String, PodSearch>,
    /// Folders that hold pods' cgroups, such as `/kubepods/besteffort`.
    parents: BTreeSet<String>,
    /// True if the agent may see the namespaces of other processes. `None` until a pod needs that.
    may_look: Option<bool>,
    exits: Exits,
}

/// The search for one pod's cgroup and network namespace, and its results.
struct PodSearch {
    /// As [`PodRecord::cgroup_uids`].
    uids: Vec<String>,
    first: Instant,
    tried: Option<Instant>,
    /// Relative to the mount point, beginning with `/`.
    cgroup: Option<String>,
    /// When the cgroup was found.
    found: Option<Instant>,
    namespace: Option<FoundNamespace>,
    /// If the addresses change, the pod has another namespace, because its sandbox was recreated.
    addresses: Vec<IpAddr>,
    /// True once the pod has had addresses. Its first ones do not mean that its sandbox was recreated.
    had_addresses: bool,
    /// As [`PodRecord::own_namespace`]. If false, only the cgroup is looked for.
    own_namespace: bool,
}

#[derive(Clone, Copy)]
struct FoundNamespace {
    identity: Identified,
    /// A process in the namespace. `None` if the pod no longer has any.
    pid: Option<u32>,
    /// When a process was last seen in it.
    seen: Instant,
    /// When this process was found.
    since: Instant,
    /// Until this time, only check that the process still runs, and not its namespace.
    trusted: Instant,
}

impl PodSearch {
    fn is_due(&self, now: Instant) -> bool {
        if self.cgroup.is_some() && (!self.own_namespace || self.namespace.is_some()) {
            return false;
        }
        let age = now.duration_since(self.first);
        let step = STEPS.iter().find(|(until, _)| age < *until);
        let pause = step.map_or(Duration::MAX, |(_, pause)| *pause);
        self.tried.is_none_or(|at| now.duration_since(at) >= pause)
    }
}

impl Namespaces {
    /// True if it is time to look for a pod.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.pods.values().any(|entry| entry.is_due(now))
    }

    /// True if the cgroup of a young pod was not found in the folders that are known to hold pods' cgroups.
    pub(super) fn wants_walk(&self, now: Instant) -> bool {
        let young = STEPS[1].0;
        self.pods
            .values()
            .any(|e| e.cgroup.is_none() && now.duration_since(e.first) < young)
    }

    /// False if this pod's namespace is not likely to be found: the agent lacks the rights, or the first attempts have
    /// failed, as for a virtual machine that runs outside the pod's cgroup.
    pub(super) fn can_find(&self, uid: &str) -> bool {
        let has_failed = |search: &PodSearch| {
            search.cgroup.is_some()
                && search.namespace.is_none()
                && search.first.elapsed() >= STEPS[0].0
        };
        self.may_look == Some(true) && !self.pods.get(uid).is_some_and(has_failed)
    }

    /// When the pod's cgroup was found.
    pub(super) fn found(&self, pod: &PodRecord) -> Option<Instant> {
        self.pods.get(pod.cgroup_uids.first()?)?.found
    }

    /// Learns which folders hold pods' cgroups, from all cgroups that a walk has found.
    pub(super) fn learn<'a>(&mut self, paths: impl Iterator<Item = &'a str>) {
        self.parents = paths
            .filter_map(|path| path.rsplit_once('/'))
            .filter(|(_, name)| cgroup::pod_uids(name).next().is_some())
            .map(|(parent, _)| parent.to_owned())
            .collect();
    }

    /// Adds the cgroups and namespaces that are known here to the sources' records, after looking for the pods that are
    /// due.
    pub(super) fn complete(
        &mut self,
        records: &mut Vec<&mut PodRecord>,
        mount: &Path,
        now: Instant,
    ) {
        let mut there = HashSet::with_capacity(records.len());
        // A source that knows the cgroup also provides the rest of the record.
        records.retain(|pod| pod.cgroup.is_none() && !pod.cgroup_uids.is_empty());
        for pod in records.iter() {
            let uid = &pod.cgroup_uids[0];
            // Of several sandboxes of a pod, the first one counts: it is the one that has not ended.
            if !there.insert(uid.as_str()) {
                continue;
            }
            let entry = self.pods.entry(uid.clone()).or_insert_with(|| PodSearch {
                uids: Vec::new(),
                first: now,
                tried: None,
                cgroup: None,
                found: None,
                namespace: None,
                addresses: Vec::new(),
                had_addresses: false,
                own_namespace: pod.own_namespace,
            });
            // A container runtime reports these with the details, which come later than the name.
            entry.uids.clone_from(&pod.cgroup_uids);
            entry.own_namespace = pod.own_namespace;
            if pod.own_namespace {
                self.may_look.get_or_insert_with(|| {
                    capabilities(None)
                        .is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_PTRACE))
                });
            }
            if entry.addresses != pod.addresses {
                if entry.had_addresses {
                    entry.namespace = None;
                }
                // A pod without addresses may be over. Then there is no reason to look for it soon.
                if !pod.addresses.is_empty() {
                    entry.first = now;
                    entry.tried = None;
                }
                entry.had_addresses = true;
                entry.addresses.clone_from(&pod.addresses);
            }
        }
        self.pods.retain(|uid, _| there.contains(uid.as_str()));
        self.search(mount, now);
        for pod in records {
            let Some(entry) = pod.cgroup_uids.first().and_then(|uid| self.pods.get(uid)) else {
                continue;
            };
            pod.cgroup.clone_from(&entry.cgroup);
            if let Some(namespace) = entry.namespace {
                pod.netns = Some(namespace.identity.inode);
                pod.net_cookie = namespace.identity.cookie;
                pod.stopped = namespace.pid.is_none().then_some(namespace.seen);
            }
        }
    }

    /// Checks that the pods still run in their namespaces. This also finds a sandbox that was recreated with the same
    /// address. True if a pod has stopped, or has another process or namespace.
    pub(super) fn verify(&mut self, mount: &Path, now: Instant) -> bool {
        let pids = self
            .pods
            .values()
            .filter_map(|search| search.namespace?.pid);
        self.exits.keep_running(&pids.collect());
        let mut has_changed = false;
        for entry in self.pods.values_mut() {
            let (Some(path), Some(known)) = (&entry.cgroup, &mut entry.namespace) else {
                continue;
            };
            // Watch the process before checking it, so that the watch cannot be on a later process with the same ID.
            let has_run = known.pid.is_some_and(|pid| self.exits.watch(pid));
            if has_run && now < known.trusted {
                known.seen = now;
            } else if known.pid.and_then(network_namespace) == Some(known.identity.inode) {
                known.seen = now;
                known.trusted = now + now.duration_since(known.since).min(TRUSTED);
            } else if let Some(found) = namespace_of(&mount.join(path.trim_start_matches('/'))) {
                *known = found;
                has_changed = true;
            } else {
                has_changed |= known.pid.take().is_some();
            }
        }
        has_changed
    }

    /// Looks for the pods that are due. True if it has found a cgroup or a namespace.
    pub(super) fn search(&mut self, mount: &Path, now: Instant) -> bool {
        let lacks_cgroup = |search: &PodSearch| search.cgroup.is_none() && search.is_due(now);
        let cgroups = if self.pods.values().any(lacks_cgroup) {
            self.cgroups(mount)
        } else {
            HashMap::new()
        };
        let mut due: Vec<_> = self.pods.values_mut().filter(|of| of.is_due(now)).collect();
        // First the pods that were never looked for, then those that have waited longest. In a fixed order, the first pods
        // would block all others if their cgroups take long to appear.
        due.sort_by_key(|search| search.tried);
        let mut has_found = false;
        for search in due.into_iter().take(BATCH) {
            search.tried = Some(now);
            if search.cgroup.is_none() {
                search.cgroup = search.uids.iter().find_map(|uid| cgroups.get(uid)).cloned();
                search.found = search.cgroup.is_some().then_some(now);
                has_found |= search.cgroup.is_some();
            }
            if let (Some(path), true) = (&search.cgroup, search.own_namespace) {
                search.namespace = namespace_of(&mount.join(path.trim_start_matches('/')));
                has_found |= search.namespace.is_some();
            }
        }
        has_found
    }

    /// The pods' cgroups by uid, from the folders that hold such cgroups. Folders below a known pod's cgroup are left
    /// out: a pod that can create cgroups there can give them any name, also with another pod's uid.
    fn cgroups(&self, mount: &Path) -> HashMap<String, String> {
        let uids = self.pods.values().flat_map(|search| &search.uids);
        let uids: HashSet<&str> = uids.map(String::as_str).collect();
        let is_a_pods = |path: &str| cgroup::pod_uids(path).any(|uid| uids.contains(&*uid));
        let mut found = HashMap::new();
        for parent in self.parents.iter().filter(|parent| !is_a_pods(parent)) {
            let Ok(entries) = fs::read_dir(mount.join(parent.trim_start_matches('/'))) else {
                continue;
            };
            for name in entries.flatten().map(|entry| entry.file_name()) {
                let Some(name) = name.to_str() else {
                    continue;
                };
                if let Some(uid) = cgroup::pod_uids(name).next() {
                    found.insert(uid.into_owned(), format!("{parent}/{name}"));
                }
            }
        }
        found
    }
}

/// The network namespace of the processes in a pod's cgroup. The oldest cgroup below it is the sandbox's, which has the
/// pod's namespace whatever the containers do.
fn namespace_of(cgroup: &Path) -> Option<FoundNamespace> {
    let mut below: Vec<(u64, PathBuf)> = fs::read_dir(cgroup)
        .ok()?
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|t| t.is_dir()))
        .map(|entry| (entry.ino(), entry.path()))
        .collect();
    below.sort_unstable();
    let below = below.into_iter().map(|(_, path)| path);
    below.chain([cgroup.to_owned()]).find_map(|cgroup| {
        let processes = processes(&cgroup);
        let found = processes.iter().find_map(|pid| {
            let namespace = own_namespace(*pid)?;
            Some((*pid, namespace))
        });
        let (pid, namespace) = found?;
        // The process is still in the cgroup, so its ID was not reused by a process elsewhere.
        self::processes(&cgroup).contains(&pid).then_some(namespace)
    })
}

/// The network namespace of a process; `None` if its parent has the same one, because the runtime puts a process into
/// the cgroup before it moves it into the namespace.
fn own_namespace(pid: u32) -> Option<FoundNamespace> {
    let seen = Instant::now();
    let identity = netns::identify_process(pid)?;
    (network_namespace(parent(pid)?) != Some(identity.inode)).then_some(FoundNamespace {
        identity,
        pid: Some(pid),
        seen,
        since: seen,
        trusted: seen,
    })
}

fn parent(pid: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let parent = status.lines().find_map(|l| l.strip_prefix("PPid:"))?;
    parent.trim().parse().ok()
}

/// Up to [`PROCESSES`] processes of a cgroup. The kernel shows 0 for a process outside of our own process namespace.
fn processes(cgroup: &Path) -> Vec<u32> {
    fs::read_to_string(cgroup.join("cgroup.procs"))
        .unwrap_or_default()
        .lines()
        .filter_map(|line| line.parse().ok())
        .filter(|pid| *pid != 0)
        .take(PROCESSES)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::process;

    use super::*;
    use tracer_model::owner::Owner;

    fn known(uid: &str, own_namespace: bool) -> PodRecord {
        PodRecord {
            cgroup_uids: vec![uid.to_owned()],
            own_namespace,
            ..PodRecord::of(Owner::new("shop", uid))
        }
    }

    fn complete(namespaces: &mut Namespaces, pod: &mut PodRecord, mount: &Path, now: Instant) {
        // Reset the record to what a source would report.
        (pod.cgroup, pod.netns, pod.net_cookie) = (None, None, None);
        namespaces.complete(&mut vec![pod], mount, now);
    }

    #[test]
    fn pod_cgroup_is_found_under_known_parents_once_it_exists() {
        let mount = tempfile::tempdir().unwrap();
        let mut namespaces = Namespaces::default();
        namespaces.learn(["/kubepods/besteffort/poda", "/kubepods", "/"].into_iter());
        assert_eq!(namespaces.parents.len(), 1);
        let start = Instant::now();
        let mut pod = known("b-1", false);
        complete(&mut namespaces, &mut pod, mount.path(), start);
        assert_eq!(pod.cgroup, None);
        assert!(namespaces.wants_walk(start) && !namespaces.is_due(start));
        fs::create_dir_all(mount.path().join("kubepods/besteffort/podb-1")).unwrap();
        let later = start + Duration::from_millis(100);
        assert!(namespaces.is_due(later));
        complete(&mut namespaces, &mut pod, mount.path(), later);
        assert_eq!(pod.cgroup.as_deref(), Some("/kubepods/besteffort/podb-1"));
        assert!(!namespaces.is_due(later + Duration::from_mins(1)));
    }

    #[test]
    fn cgroup_nested_in_another_pod_is_ignored() {
        let mount = tempfile::tempdir().unwrap();
        let forged = "/kubepods/besteffort/podb/ctr/poda";
        let real = "/kubepods/burstable/poda";
        let mut namespaces = Namespaces::default();
        namespaces.learn([forged, real].into_iter());
        let make = |path: &str| fs::create_dir_all(mount.path().join(&path[1..])).unwrap();
        make(forged);
        let mut pods = [known("a", false), known("b", false)];
        let start = Instant::now();
        namespaces.complete(&mut pods.iter_mut().collect(), mount.path(), start);
        assert_eq!(pods[0].cgroup, None);
        make(real);
        let later = start + STEPS[0].1;
        namespaces.complete(&mut pods.iter_mut().collect(), mount.path(), later);
        assert_eq!(pods[0].cgroup.as_deref(), Some(real));
    }

    /// The records of a container runtime that reports only the addresses of its sandboxes.
    #[test]
    fn namespace_is_searched_only_once_the_pod_is_known_to_have_one() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("kubepods/poda")).unwrap();
        let mut namespaces = Namespaces::default();
        namespaces.learn(["/kubepods/poda"].into_iter());
        let start = Instant::now();
        let listed = known("a", false);
        complete(&mut namespaces, &mut listed.clone(), mount.path(), start);
        let later = start + Duration::from_secs(1);
        assert!(!namespaces.is_due(later), "its cgroup is found");
        let mut detailed = PodRecord {
            addresses: vec![[10, 0, 0, 2].into()],
            ..known("a", true)
        };
        // The previous sandbox has ended, and is still reported for a while.
        let mut ended = listed;
        for n in 1..=3 {
            let now = start + n * STEPS[0].1;
            assert_eq!(namespaces.is_due(now), n > 1, "{n}");
            (detailed.cgroup, ended.cgroup) = (None, None);
            namespaces.complete(&mut vec![&mut detailed, &mut ended], mount.path(), now);
        }
        assert_eq!(namespaces.pods["a"].addresses, detailed.addresses);
    }

    #[test]
    fn recreated_sandbox_invalidates_the_known_namespace() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("kubepods/poda")).unwrap();
        let mut namespaces = Namespaces::default();
        namespaces.learn(["/kubepods/poda"].into_iter());
        let mut pod = known("a", true);
        let start = Instant::now();
        let [old, new] = [1, 2].map(|last| vec![IpAddr::from([10, 0, 0, last])]);
        // The namespace may be known before the address. The address then belongs to that namespace.
        complete(&mut namespaces, &mut pod, mount.path(), start);
        let found = |namespaces: &mut Namespaces| {
            let entry = namespaces.pods.get_mut("a").unwrap();
            entry.namespace = Some(FoundNamespace {
                identity: Identified {
                    inode: 50,
                    cookie: Some(5),
                },
                pid: Some(1),
                seen: start,
                since: start,
                trusted: start,
            });
        };
        found(&mut namespaces);
        let mut hour = start + Duration::from_hours(1);
        pod.addresses.clone_from(&old);
        complete(&mut namespaces, &mut pod, mount.path(), hour);
        assert_eq!((pod.netns, pod.net_cookie), (Some(50), Some(5)));
        // All the ways in which a watch may see the change, or miss it.
        for steps in [vec![vec![], new.clone()], vec![old.clone()], vec![vec![]]] {
            found(&mut namespaces);
            hour += Duration::from_hours(1);
            for addresses in steps {
                pod.addresses = addresses;
                complete(&mut namespaces, &mut pod, mount.path(), hour);
                assert_eq!(pod.netns, None, "{:?}", pod.addresses);
                // The namespace is looked for at once, and then often if the pod has an address.
                let soon = hour + STEPS[0].1;
                assert_eq!(namespaces.is_due(soon), !pod.addresses.is_empty());
            }
        }
    }

    /// For example on a node where the container runtime is stuck.
    #[test]
    fn pods_without_cgroups_do_not_delay_other_pods() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("kubepods/podlast")).unwrap();
        let mut namespaces = Namespaces::default();
        namespaces.learn(["/kubepods/podlast"].into_iter());
        let stuck = (0..3 * BATCH).map(|n| known(&format!("stuck-{n}"), false));
        let mut pods: Vec<PodRecord> = stuck.chain([known("last", false)]).collect();
        let start = Instant::now();
        for look in 0..4 {
            // At the next look, all pods that were looked for before are due again.
            let now = start + look * STEPS[0].1;
            namespaces.complete(&mut pods.iter_mut().collect(), mount.path(), now);
        }
        let last = pods.last().unwrap();
        assert_eq!(last.cgroup.as_deref(), Some("/kubepods/podlast"));
    }

    #[test]
    fn process_still_in_its_parents_namespace_is_ignored() {
        let mount = tempfile::tempdir().unwrap();
        let sandbox = mount.path().join("kubepods/poda/sandbox");
        fs::create_dir_all(&sandbox).unwrap();
        let mut namespaces = Namespaces::default();
        namespaces.learn(["/kubepods/poda"].into_iter());
        let mut pod = known("a", true);
        let start = Instant::now();
        complete(&mut namespaces, &mut pod, mount.path(), start);
        assert_eq!(pod.netns, None, "no process yet");
        fs::write(sandbox.join("cgroup.procs"), format!("{}\n", process::id())).unwrap();
        let later = start + Duration::from_secs(1);
        complete(&mut namespaces, &mut pod, mount.path(), later);
        assert_eq!(pod.netns, None, "its parent's too: not moved yet");
    }

    #[test]
    fn end_of_a_trusted_process_is_noticed_at_once() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("kubepods/poda")).unwrap();
        let mut namespaces = Namespaces::default();
        namespaces.learn(["/kubepods/poda"].into_iter());
        let (mut pod, start) = (known("a", true), Instant::now());
        complete(&mut namespaces, &mut pod, mount.path(), start);
        let mut child = process::Command::new("sleep").arg("60").spawn().unwrap();
        namespaces.pods.get_mut("a").unwrap().namespace = Some(FoundNamespace {
            identity: Identified {
                inode: network_namespace(child.id()).unwrap(),
                cookie: None,
            },
            pid: Some(child.id()),
            seen: start,
            since: start,
            trusted: start,
        });
        let second = |n| start + Duration::from_secs(n);
        let while_running = [60, 61].map(|n| namespaces.verify(mount.path(), second(n)));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(while_running, [false; 2]);
        assert!(namespaces.verify(mount.path(), second(62)));
        assert!(!namespaces.verify(mount.path(), second(63)));
        complete(&mut namespaces, &mut pod, mount.path(), second(63));
        assert_eq!(pod.stopped, Some(second(61)));
    }

    #[test]
    fn search_for_a_missing_pod_backs_off() {
        let mut namespaces = Namespaces::default();
        let start = Instant::now();
        let nowhere = Path::new("/nonexistent");
        let mut pod = known("a", true);
        let mut tries = 0;
        for tenth in 0..3_000 {
            let now = start + Duration::from_millis(100) * tenth;
            tries += usize::from(namespaces.is_due(now) || tenth == 0);
            complete(&mut namespaces, &mut pod, nowhere, now);
        }
        assert!((100..130).contains(&tries), "{tries}");
        // The pod's first address shows that it is finally starting.
        let started = start + Duration::from_mins(5);
        pod.addresses = vec![[10, 0, 0, 2].into()];
        complete(&mut namespaces, &mut pod, nowhere, started);
        assert!(namespaces.is_due(started + STEPS[0].1));
        namespaces.complete(&mut Vec::new(), nowhere, start);
        assert!(namespaces.pods.is_empty());
    }
}
