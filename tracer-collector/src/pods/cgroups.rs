//! The paths of cgroups by ID. The kernel reports the path of each new cgroup. Walks through the hierarchy find the cgroups
//! that existed before.

use std::{
    cell::Cell,
    collections::VecDeque,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt as _};

use crate::{
    bpf::cgroup_names::Names,
    host::cgroup::{self, MountedCgroups},
};

/// How often the cgroups are walked. A walk takes milliseconds on a large node.
const WALK: Duration = Duration::from_secs(30);
/// The shortest time between two walks on demand.
const WALK_ON_DEMAND: Duration = Duration::from_secs(1);
/// How often the cgroups of young pods are walked if the kernel does not report new ones: once a cgroup is gone, its
/// name cannot be found any more.
const WALK_YOUNG: Duration = Duration::from_millis(100);

/// How long a cgroup is remembered after it is gone. Its ID is not reused.
const REMEMBER: Duration = Duration::from_mins(10);
/// The most cgroups that are remembered although no walk has seen them. At a thousand new cgroups a second, that covers 16 s
/// and takes about 5 MB.
const UNSEEN: usize = 16_384;

/// Mount options of the hierarchies of cgroup version 1 that have a cgroup for each pod.
const V1: [&str; 3] = ["pids", "memory", "name=systemd"];

/// The cgroups. Those that are gone are kept for a while.
pub(super) struct Cgroups {
    mount: Option<PathBuf>,
    /// Mount points of version 1, one for each of [`V1`].
    v1: Vec<PathBuf>,
    /// Mount point of the version 1 hierarchy with the pods, and their paths there. Only set if no pod runs in cgroup2.
    v1_pods: Option<(PathBuf, Vec<String>)>,
    /// True if a pod ran in cgroup2 at the last walk. Only checked if there are hierarchies of version 1.
    has_v2_pods: bool,
    by_id: HashMap<u64, Cgroup>,
    /// The highest ID of an unknown cgroup in which a failure had no owner.
    wanted: Cell<u64>,
    /// `wanted` at the last walk. IDs only grow, so another walk cannot find a cgroup up to this one.
    searched: u64,
    /// Receives the names of new cgroups from the kernel.
    names: Option<Names>,
    /// The cgroups that the kernel reported lately, the latest last.
    reported: VecDeque<u64>,
    walked: Option<Instant>,
    walked_young: Option<Instant>,
}

struct Cgroup {
    /// Relative to the mount point, beginning with `/`.
    path: String,
    /// When it was last known to exist.
    seen: Instant,
    /// True if the cgroup was found at this path in the file system. False if the kernel has only reported it.
    walked: bool,
}

impl Cgroups {
    /// The cgroups of these hierarchies.
    pub(super) fn of(mounted: MountedCgroups) -> Self {
        let v1 = V1.iter().filter_map(|wanted| {
            let has = |options: &[String]| options.iter().any(|option| option == wanted);
            let (path, _) = mounted.v1.iter().find(|(_, options)| has(options))?;
            Some(path.clone())
        });
        Self {
            v1: v1.collect(),
            ..Self::at(mounted.v2)
        }
    }

    /// The cgroups of cgroup2 at this mount point.
    fn at(mount: Option<PathBuf>) -> Self {
        Self {
            mount,
            v1: Vec::new(),
            v1_pods: None,
            has_v2_pods: false,
            by_id: HashMap::new(),
            wanted: Cell::new(0),
            searched: 0,
            names: None,
            reported: VecDeque::new(),
            walked: None,
            walked_young: None,
        }
    }

    /// From now on the kernel reports new cgroups.
    pub(super) fn follow(&mut self, names: Names) {
        self.names = Some(names);
        // A new walk finds the cgroups that were created after the last walk and before the kernel began to report
        // them.
        self.walked = None;
    }

    /// Mount point of the hierarchy with the pods' cgroups, as of the last walk. This is one of version 1 if the pods
    /// run only there, for example if the kubelet creates the cgroups itself on a hybrid host. Sockets have only a
    /// cgroup2 ID, but processes are in both hierarchies.
    pub(super) fn mount(&self) -> Option<&Path> {
        let v1 = self.v1_pods.as_ref().map(|(mount, _)| mount.as_path());
        v1.or(self.mount.as_deref())
    }

    pub(super) fn path(&self, id: u64) -> Option<&str> {
        match self.by_id.get(&id) {
            Some(cgroup) => Some(&cgroup.path),
            // The root's ID is known even if cgroup2 is not mounted, or if only the part below a container's cgroup is
            // mounted.
            None => (id == cgroup::ROOT_INODE).then_some("/"),
        }
    }

    /// IDs and paths of all known cgroups of cgroup2.
    pub(super) fn all(&self) -> impl Iterator<Item = (u64, &str)> {
        self.by_id.iter().map(|(id, cgroup)| (*id, &*cgroup.path))
    }

    /// True if the cgroup (still) existed at the last walk.
    pub(super) fn is_there(&self, id: u64) -> bool {
        self.by_id
            .get(&id)
            .is_some_and(|cgroup| Some(cgroup.seen) >= self.walked)
    }

    /// Paths of the cgroups that existed at the last walk.
    pub(super) fn present(&self) -> impl Iterator<Item = &str> {
        let there = self.by_id.values().filter(|c| Some(c.seen) >= self.walked);
        there.map(|cgroup| &*cgroup.path)
    }

    /// Stores the paths that the kernel has reported, and calls `made` with each. Costs nothing if there are none.
    pub(super) fn listen(&mut self, mut made: impl FnMut(&str)) {
        if let Some(mut names) = self.names.take() {
            let now = Instant::now();
            names.take(|id, path| {
                made(&path);
                self.add(id, path, now);
            });
            self.names = Some(names);
        }
    }

    fn add(&mut self, id: u64, path: String, now: Instant) {
        let cgroup = Cgroup {
            path,
            seen: now,
            walked: false,
        };
        // If a walk has found the cgroup already, keep that entry: its path is certain to begin at the mount point.
        self.by_id.entry(id).or_insert(cgroup);
        self.reported.push_back(id);
        if self.reported.len() > UNSEEN
            && let Some(oldest) = self.reported.pop_front()
            && self.by_id.get(&oldest).is_some_and(|c| !c.walked)
        {
            self.by_id.remove(&oldest);
        }
    }

    /// Notes that a failure in this cgroup has no owner.
    pub(super) fn note_unresolved(&self, id: u64) {
        if self.path(id).is_none() {
            self.wanted.set(self.wanted.get().max(id));
        }
    }

    /// Looks for new cgroups if that is due. Returns true if there may be new ones. `on_demand` is true if a failure's owner
    /// or a pod's cgroup is missing.
    pub(super) fn update(&mut self, on_demand: bool) -> bool {
        // The kernel reports only new cgroups of cgroup2.
        let is_reported = self.names.is_some() && (self.v1.is_empty() || self.has_v2_pods);
        if !on_demand || !is_reported {
            return self.walk(on_demand);
        }
        let (confirmed, is_complete) = self.confirm_reported();
        self.walk(!is_complete) || confirmed > 0
    }

    /// Checks that the cgroups which the kernel has reported since the last walk exist at their reported paths. Returns how
    /// many were newly confirmed, and true if a walk would add nothing. In a cgroup namespace, the reported paths differ
    /// from the paths that a walk finds.
    fn confirm_reported(&mut self) -> (usize, bool) {
        let is_incomplete = self.wanted.get() > self.searched;
        let Some(mount) = self.mount.as_ref().filter(|_| !is_incomplete) else {
            return (0, false);
        };
        let mut confirmed = 0;
        let is_new =
            |(_, entry): &(_, &mut Cgroup)| !entry.walked && Some(entry.seen) >= self.walked;
        for (id, cgroup) in self.by_id.iter_mut().filter(is_new) {
            let folder = fs::metadata(mount.join(cgroup.path.trim_start_matches('/')));
            cgroup.walked = folder.is_ok_and(|folder| folder.ino() == *id);
            if !cgroup.walked {
                return (confirmed, false);
            }
            confirmed += 1;
        }
        (confirmed, true)
    }

    /// Reads all names again if the last walk is old enough. Returns true if it did.
    fn walk(&mut self, on_demand: bool) -> bool {
        let interval = if on_demand { WALK_ON_DEMAND } else { WALK };
        if self.walked.is_some_and(|at| at.elapsed() < interval) {
            return false;
        }
        let now = Instant::now();
        if !self.walk_below("/", now) && self.v1.is_empty() {
            return false;
        }
        // Failures of a process may be read after its cgroup is gone.
        self.by_id
            .retain(|_, cgroup| now.duration_since(cgroup.seen) < REMEMBER);
        self.walked = Some(now);
        self.searched = self.wanted.get();
        let is_in_use = |mount: &PathBuf| cgroup::any_in_use(mount, self.v2_pods());
        self.has_v2_pods = !self.v1.is_empty() && self.mount.as_ref().is_some_and(is_in_use);
        self.v1_pods = self.find_v1_pods();
        true
    }

    fn v2_pods(&self) -> impl Iterator<Item = &str> {
        self.present().filter(|path| cgroup::is_pods(path))
    }

    /// The hierarchy of version 1 to use instead of cgroup2, and the paths of its pods. The first hierarchy with a running
    /// pod is used. If no pod runs, the first with a pod's cgroup is used. In both cases cgroup2 is preferred, which gives
    /// `None`.
    fn find_v1_pods(&self) -> Option<(PathBuf, Vec<String>)> {
        if self.v1.is_empty() || self.has_v2_pods {
            return None;
        }
        let mut unused = None;
        for mount in &self.v1 {
            let pods = cgroup::pods_below(mount);
            if cgroup::any_in_use(mount, &pods) {
                return Some((mount.clone(), pods));
            }
            if unused.is_none() && !pods.is_empty() {
                unused = Some((mount.clone(), pods));
            }
        }
        unused.filter(|_| self.v2_pods().next().is_none())
    }

    fn walk_below(&mut self, top: &str, now: Instant) -> bool {
        let Some(mount) = &self.mount else {
            return false;
        };
        cgroup::walk(mount, top, |id, path| {
            let cgroup = Cgroup {
                path: path.to_owned(),
                seen: now,
                walked: true,
            };
            self.by_id.insert(id, cgroup);
        });
        true
    }

    /// True if the cgroups of pods that have just started should be walked now: these pods may be gone before all
    /// cgroups are walked again.
    pub(super) fn wants_young(&self, now: Instant) -> bool {
        self.names.is_none()
            && self
                .walked_young
                .is_none_or(|at| now.duration_since(at) >= WALK_YOUNG)
    }

    /// Reads the names in these parts of the hierarchy.
    pub(super) fn walk_young(&mut self, tops: &[String], now: Instant) {
        for top in tops {
            self.walk_below(top, now);
        }
        self.walked_young = Some(now);
    }

    /// Paths of all known cgroups, relative to [`Self::mount`].
    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        let v1 = self.v1_pods.iter().flat_map(|(_, paths)| paths);
        let v2 = self.by_id.values().map(|cgroup| &cgroup.path);
        let v2 = v2.filter(|_| self.v1_pods.is_none());
        v1.chain(v2).map(String::as_str)
    }
}

#[cfg(test)]
impl Cgroups {
    /// These cgroups, without a hierarchy to walk through.
    pub(super) fn known(cgroups: &[(u64, &str)]) -> Self {
        let mut known = Self::at(None);
        for (id, path) in cgroups {
            known.add(*id, (*path).to_owned(), Instant::now());
        }
        known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_cgroup_keeps_its_path() {
        let mount = tempfile::tempdir().unwrap();
        let mut cgroups = Cgroups::at(Some(mount.path().to_owned()));
        assert!(cgroups.walk(false) && !cgroups.walk(false) && !cgroups.walk(true));
        cgroups.add(7, "/poda/c1".to_owned(), Instant::now());
        assert!(cgroups.is_there(7) && !cgroups.is_there(8));
        cgroups.walked = None;
        assert!(cgroups.walk(false));
        assert!(!cgroups.is_there(7));
        assert_eq!(cgroups.path(7), Some("/poda/c1"));
        assert_eq!(cgroups.path(8), None);
    }

    #[test]
    fn walk_is_needed_only_for_a_cgroup_that_is_unknown_or_not_at_its_reported_path() {
        let mount = tempfile::tempdir().unwrap();
        let mut cgroups = Cgroups::at(Some(mount.path().to_owned()));
        let make = |name: &str| {
            fs::create_dir(mount.path().join(name)).unwrap();
            fs::metadata(mount.path().join(name)).unwrap().ino()
        };
        let walk = |cgroups: &mut Cgroups| {
            cgroups.walked = None;
            cgroups.walk(false);
        };
        walk(&mut cgroups);
        let reported = make("reported");
        cgroups.add(reported, "/reported".to_owned(), Instant::now());
        cgroups.note_unresolved(reported);
        assert_eq!(cgroups.confirm_reported(), (1, true));
        assert_eq!(cgroups.confirm_reported(), (0, true));

        cgroups.note_unresolved(make("lost"));
        assert_eq!(cgroups.confirm_reported(), (0, false));
        walk(&mut cgroups);
        assert_eq!(cgroups.confirm_reported(), (0, true));

        // No walk finds a cgroup that was gone before the agent started.
        for expected in [(0, false), (0, true)] {
            cgroups.note_unresolved(u64::MAX);
            assert_eq!(cgroups.confirm_reported(), expected);
            walk(&mut cgroups);
        }

        let inside = make("inside");
        cgroups.add(inside, "/node/inside".to_owned(), Instant::now());
        assert_eq!(cgroups.confirm_reported(), (0, false));
        walk(&mut cgroups);
        assert_eq!(cgroups.path(inside), Some("/inside"));
        assert_eq!(cgroups.confirm_reported(), (0, true));
    }

    #[test]
    fn pods_are_found_in_version_1_where_cgroup2_has_none() {
        const POD: &str = "kubepods/besteffort/pod01234567-89ab-cdef-0123-456789abcdef";
        let [v2, systemd, pids] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let at = |folder: &tempfile::TempDir| folder.path().to_owned();
        let option = |name: &str| vec!["rw".to_owned(), name.to_owned()];
        let mounted = |v2: Option<PathBuf>| MountedCgroups {
            v2,
            v1: vec![
                (at(&systemd), option("name=systemd")),
                (at(&pids), option("pids")),
            ],
        };
        fs::create_dir_all(systemd.path().join(POD)).unwrap();
        for mount in [None, Some(at(&v2))] {
            let mut cgroups = Cgroups::of(mounted(mount));
            assert!(cgroups.walk(false));
            assert_eq!(cgroups.mount(), Some(systemd.path()));
            assert_eq!(cgroups.paths().collect::<Vec<_>>(), [format!("/{POD}")]);
        }
        fs::create_dir_all(v2.path().join(POD)).unwrap();
        let mut cgroups = Cgroups::of(mounted(Some(at(&v2))));
        assert!(cgroups.walk(false));
        assert_eq!(cgroups.mount(), Some(v2.path()));
    }

    #[test]
    fn empty_cgroups_of_earlier_pods_do_not_hide_running_pods() {
        const POD: &str = "kubepods/pod01234567-89ab-cdef-0123-456789abcdef/main";
        let hierarchies = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let [v2, pids, systemd] = hierarchies.each_ref().map(tempfile::TempDir::path);
        for mount in [v2, pids, systemd] {
            fs::create_dir_all(mount.join(POD)).unwrap();
            fs::write(mount.join(POD).join("cgroup.procs"), "").unwrap();
        }
        let mut cgroups = Cgroups::at(Some(v2.to_owned()));
        cgroups.v1 = vec![pids.to_owned(), systemd.to_owned()];
        for mount in [systemd, pids, v2] {
            fs::write(mount.join(POD).join("cgroup.procs"), "7\n").unwrap();
            cgroups.walked = None;
            assert!(cgroups.walk(false));
            assert_eq!(cgroups.mount(), Some(mount));
        }
    }

    #[test]
    fn cgroups_not_seen_by_a_walk_are_bounded() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir(mount.path().join("lasting")).unwrap();
        let lasting = fs::metadata(mount.path().join("lasting")).unwrap().ino();
        let mut cgroups = Cgroups::at(Some(mount.path().to_owned()));
        cgroups.add(lasting, "/lasting".to_owned(), Instant::now());
        cgroups.walk(false);
        let known = cgroups.by_id.len();
        let ids = u64::MAX - 2 * UNSEEN as u64..u64::MAX;
        for id in ids.clone() {
            cgroups.add(id, format!("/{id}"), Instant::now());
        }
        assert_eq!(cgroups.by_id.len(), known + UNSEEN);
        assert_eq!(cgroups.path(ids.start), None);
        assert!(cgroups.path(ids.end - 1).is_some() && cgroups.path(lasting).is_some());
    }

    #[test]
    fn new_pod_cgroups_are_polled_without_kernel_notifications() {
        let mount = tempfile::tempdir().unwrap();
        fs::create_dir_all(mount.path().join("poda/c1")).unwrap();
        let mut cgroups = Cgroups::at(Some(mount.path().to_owned()));
        let now = Instant::now();
        assert!(cgroups.wants_young(now));
        cgroups.walk_young(&["/poda".to_owned()], now);
        assert!(!cgroups.wants_young(now) && cgroups.wants_young(now + WALK_YOUNG));
        let id = fs::metadata(mount.path().join("poda/c1")).unwrap().ino();
        assert_eq!(cgroups.path(id), Some("/poda/c1"));
    }
}
