//! How long processes wait for a CPU, and whether a CPU limit makes them wait.
//!
//! The kernel counts both since the start of a thread or a cgroup, so two readings show what happened between them.

use std::{
    collections::{BTreeMap, HashMap},
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{
    cgroup::MountedCgroups,
    processes::{self, Place},
};

/// Most threads of one pod that are read. Each takes about 10 µs.
const MOST_THREADS: usize = 512;
/// Most limits of one pod that are followed.
const MOST_LIMITS: usize = 8;
/// The period of a CPU limit, unless the kubelet is configured otherwise.
const PERIOD: Duration = Duration::from_millis(100);

/// Periods in which the kernel compares the CPU time of a cgroup with its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Periods {
    /// All periods; 0 without a limit.
    pub all: u64,
    /// Those in which the cgroup had used up its CPU time and had to wait.
    pub throttled: u64,
}

/// The counters of some processes at one moment.
#[derive(Debug)]
pub struct Reading {
    at: Instant,
    /// Nanoseconds that each thread has waited for a CPU.
    threads: HashMap<u32, u64>,
    /// By cgroup.
    periods: BTreeMap<PathBuf, Periods>,
}

/// What happened between two readings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct MeasuredWait {
    /// The time between them.
    pub span: Duration,
    /// The share of that time for which the thread that waited longest had no CPU, 0 to 1.
    pub share: f64,
    /// The periods of the cgroup that was throttled most. `None` if they are not known.
    pub periods: Option<Periods>,
}

impl Reading {
    /// Reads the counters of the processes of a place.
    pub fn of(place: &Place, processes: &[u32], mounted: &MountedCgroups) -> Self {
        let mut reading = Self::of_cgroups(place, processes, mounted);
        for pid in processes {
            reading.add_threads(*pid);
        }
        reading
    }

    fn of_cgroups(place: &Place, processes: &[u32], mounted: &MountedCgroups) -> Self {
        let mut reading = Self {
            at: Instant::now(),
            threads: HashMap::new(),
            periods: BTreeMap::new(),
        };
        if let Some(cgroup) = &place.cgroup {
            for cgroup in processes::cgroups_from(cgroup) {
                if let Some((mount, path)) = in_cpu_hierarchy(&cgroup, mounted) {
                    reading.add_periods(mount, path);
                }
            }
            return reading;
        }
        for pid in processes {
            // A process may end at any time.
            let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
            if let Some((mount, path)) = cpu_cgroup(&cgroups, mounted) {
                reading.add_periods(mount, Path::new(path));
            }
        }
        reading
    }

    fn add_threads(&mut self, pid: u32) {
        let threads = fs::read_dir(format!("/proc/{pid}/task"));
        for thread in threads.into_iter().flatten().flatten() {
            if self.threads.len() >= MOST_THREADS {
                return;
            }
            let id = thread.file_name().to_str().and_then(|id| id.parse().ok());
            let text = fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
            if let (Some(id), Some(waited)) = (id, waited(&text)) {
                self.threads.insert(id, waited);
            }
        }
    }

    /// Reads the periods of a cgroup and of all cgroups above it, because the limit of each applies. `path` is relative to
    /// the mount point.
    fn add_periods(&mut self, mount: &Path, path: &Path) {
        let path = path.strip_prefix("/").unwrap_or(path);
        for path in path.ancestors().filter(|path| *path != Path::new("")) {
            let cgroup = mount.join(path);
            if self.periods.contains_key(&cgroup) {
                return;
            }
            if let Ok(text) = fs::read_to_string(cgroup.join("cpu.stat")) {
                self.periods.insert(cgroup, periods(&text));
            }
        }
    }

    /// What has happened since an earlier reading. `None` if no thread is in both.
    pub fn since(&self, earlier: &Self) -> Option<MeasuredWait> {
        let span = self.at.duration_since(earlier.at);
        let waits = self.threads.iter().filter_map(|(id, waited)| {
            // Thread IDs are reused.
            waited.checked_sub(*earlier.threads.get(id)?)
        });
        let longest = Duration::from_nanos(waits.max()?);
        let periods = self.periods.iter().filter_map(|(cgroup, now)| {
            let before = earlier.periods.get(cgroup)?;
            Some(Periods {
                all: now.all.checked_sub(before.all)?,
                throttled: now.throttled.checked_sub(before.throttled)?,
            })
        });
        Some(MeasuredWait {
            span,
            share: (longest.as_secs_f64() / span.as_secs_f64().max(1e-3)).min(1.0),
            periods: periods.max_by_key(|periods| (periods.throttled, periods.all)),
        })
    }
}

/// The `cpu.stat` files of a pod's cgroups that have a limit, each with its last [`throttled`].
#[derive(Clone, Debug)]
pub struct Limits(Vec<(PathBuf, Option<(u64, Duration)>)>);

impl Limits {
    /// `None` if these processes have no limit.
    pub fn of(place: &Place, processes: &[u32], mounted: &MountedCgroups) -> Option<Self> {
        let cgroups = Reading::of_cgroups(place, processes, mounted).periods;
        let limited = cgroups.iter().filter(|(_, periods)| periods.all > 0);
        let files = limited.map(|(cgroup, _)| (cgroup.join("cpu.stat"), None));
        let mut limits = Self(files.take(MOST_LIMITS).collect());
        limits.stopped();
        (!limits.0.is_empty()).then_some(limits)
    }

    /// The longest time for which one of the limits has throttled its processes since the last call.
    pub fn stopped(&mut self) -> Duration {
        let stops = self.0.iter_mut().filter_map(|(file, last)| {
            let now = fs::read_to_string(file)
                .ok()
                .and_then(|text| throttled(&text));
            let (before, now) = std::mem::replace(last, now).zip(now)?;
            let periods = u32::try_from(now.0.checked_sub(before.0)?).ok()?;
            // The kernel adds up the times of all CPUs.
            Some(now.1.checked_sub(before.1)?.min(PERIOD * periods))
        });
        stops.max().unwrap_or_default()
    }

    /// True if a cgroup was removed, as when a container restarts.
    pub fn is_gone(&self) -> bool {
        self.0.iter().any(|(_, last)| last.is_none())
    }
}

/// In how many periods a cgroup was throttled, and for how long.
fn throttled(cpu_stat: &str) -> Option<(u64, Duration)> {
    let version_1 = || value(cpu_stat, "throttled_time").map(Duration::from_nanos);
    let time = value(cpu_stat, "throttled_usec").map(Duration::from_micros);
    value(cpu_stat, "nr_throttled").zip(time.or_else(version_1))
}

/// The second number of `schedstat`: the nanoseconds for which the thread could run and had no CPU.
fn waited(schedstat: &str) -> Option<u64> {
    schedstat.split_whitespace().nth(1)?.parse().ok()
}

fn value(cpu_stat: &str, name: &str) -> Option<u64> {
    let mut lines = cpu_stat.lines().filter_map(|line| line.split_once(' '));
    let (_, value) = lines.find(|(field, _)| *field == name)?;
    value.trim().parse().ok()
}

fn periods(cpu_stat: &str) -> Periods {
    // cgroup2 leaves the lines out if the CPU controller is off. Then there is no limit.
    Periods {
        all: value(cpu_stat, "nr_periods").unwrap_or_default(),
        throttled: value(cpu_stat, "nr_throttled").unwrap_or_default(),
    }
}

/// The mount point of the hierarchy that limits CPU time, and whether that is one of version 1.
fn cpu_hierarchy(mounted: &MountedCgroups) -> Option<(&Path, bool)> {
    let has_cpu = |options: &[String]| options.iter().any(|option| option == "cpu");
    let v1 = mounted.v1.iter().find(|(_, options)| has_cpu(options));
    let v2 = mounted.v2.as_deref().map(|mount| (mount, false));
    v1.map(|(mount, _)| (mount.as_path(), true)).or(v2)
}

/// The same cgroup in the hierarchy that limits CPU time: mount point and path.
fn in_cpu_hierarchy<'a, 'b>(
    cgroup: &'b Path,
    mounted: &'a MountedCgroups,
) -> Option<(&'a Path, &'b Path)> {
    let mounts = mounted.v1.iter().map(|(mount, _)| mount);
    let path = mounts
        .chain(&mounted.v2)
        .find_map(|mount| cgroup.strip_prefix(mount).ok())?;
    Some((cpu_hierarchy(mounted)?.0, path))
}

/// The cgroup that limits the CPU time of a process, by its `/proc/PID/cgroup`: mount point and path. `None` if the agent
/// runs in a container and the cgroup is not below the agent's own, because the container hides such cgroups.
fn cpu_cgroup<'a, 'b>(
    cgroups: &'b str,
    mounted: &'a MountedCgroups,
) -> Option<(&'a Path, &'b str)> {
    let (mount, is_v1) = cpu_hierarchy(mounted)?;
    let mut lines = cgroups.lines().filter_map(|line| {
        let (_, rest) = line.split_once(':')?;
        rest.split_once(':')
    });
    let (_, path) = lines.find(|(controllers, _)| {
        if is_v1 {
            controllers.split(',').any(|name| name == "cpu")
        } else {
            controllers.is_empty()
        }
    })?;
    (!path.contains("/..")).then_some((mount, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    const THROTTLED: &str = "usage_usec 1373218\nuser_usec 1200344\nsystem_usec 172873\n\
                             core_sched.force_idle_usec 0\nnr_periods 270\nnr_throttled 267\n\
                             throttled_usec 26112033\nnr_bursts 0\nburst_usec 0\n";

    #[test]
    fn files_are_read() {
        assert_eq!(waited("1373218042 4880113355 5120\n"), Some(4_880_113_355));
        assert_eq!(waited(""), None);
        let throttled = Periods {
            all: 270,
            throttled: 267,
        };
        assert_eq!(periods(THROTTLED), throttled);
        // Version 1, and cgroup2 without the controller.
        let v1 = "nr_periods 270\nnr_throttled 267\nthrottled_time 26112033000\n";
        assert_eq!(periods(v1), throttled);
        let time = Some((267, Duration::from_micros(26_112_033)));
        assert_eq!([THROTTLED, v1].map(super::throttled), [time; 2]);
        assert_eq!(periods("usage_usec 5\nuser_usec 5\n"), Periods::default());
    }

    #[test]
    fn the_cgroup_with_the_limit_is_found_in_both_versions() {
        let v2 = MountedCgroups {
            v2: Some("/sys/fs/cgroup".into()),
            v1: Vec::new(),
        };
        let found = |cgroups, mounted| {
            let (mount, path) = cpu_cgroup(cgroups, mounted)?;
            Some(format!("{}{path}", mount.display()))
        };
        let pod = "/kubepods/burstable/pod1f8c";
        let line = format!("0::{pod}\n");
        let expected = Some(format!("/sys/fs/cgroup{pod}"));
        assert_eq!(found(&line, &v2), expected);
        assert_eq!(found("0::/../../kubepods/pod1f8c\n", &v2), None);
        let v1 = MountedCgroups {
            v2: Some("/sys/fs/cgroup/unified".into()),
            v1: vec![(
                "/sys/fs/cgroup/cpu,cpuacct".into(),
                ["rw", "cpu", "cpuacct"].map(str::to_owned).to_vec(),
            )],
        };
        let lines = format!("5:cpuset:/\n4:cpu,cpuacct:{pod}\n0::/system.slice\n");
        let expected = Some(format!("/sys/fs/cgroup/cpu,cpuacct{pod}"));
        assert_eq!(found(&lines, &v1), expected);
        // The pods' cgroups are known in another hierarchy.
        let known = PathBuf::from(format!("/sys/fs/cgroup/unified{pod}"));
        let (mount, path) = in_cpu_hierarchy(&known, &v1).unwrap();
        assert_eq!(mount.join(path).to_str(), expected.as_deref());
        assert_eq!(in_cpu_hierarchy(Path::new("/elsewhere"), &v1), None);
    }

    #[test]
    fn the_thread_that_waited_longest_and_the_tightest_limit_count() {
        let at = Instant::now();
        let reading = |seconds, threads: &[(u32, u64)], periods: &[(&str, u64, u64)]| Reading {
            at: at + Duration::from_secs(seconds),
            threads: threads
                .iter()
                .map(|(id, ms)| (*id, ms * 1_000_000))
                .collect(),
            periods: periods
                .iter()
                .map(|(path, all, throttled)| {
                    let (all, throttled) = (*all, *throttled);
                    (PathBuf::from(path), Periods { all, throttled })
                })
                .collect(),
        };
        let before = reading(
            0,
            &[(1, 50), (2, 1000), (3, 9000)],
            &[("/p", 7, 0), ("/p/c", 10, 5)],
        );
        // Thread ID 3 was reused by a new thread, and thread 4 is new.
        let after = reading(
            10,
            &[(1, 60), (2, 10_700), (3, 1), (4, 90_000)],
            &[("/p", 107, 0), ("/p/c", 110, 104), ("/new", 900, 900)],
        );
        let wait = after.since(&before).unwrap();
        assert!((wait.share - 0.97).abs() < 1e-9, "{wait:?}");
        let periods = Periods {
            all: 100,
            throttled: 99,
        };
        assert_eq!(wait.periods, Some(periods));
        assert_eq!(reading(20, &[(9, 1)], &[]).since(&after), None);
        let unlimited = reading(20, &[(1, 60)], &[]).since(&after).unwrap();
        assert_eq!((unlimited.share, unlimited.periods), (0.0, None));
    }

    #[test]
    fn limits_above_and_below_a_pods_cgroup_are_read() {
        let mount = tempfile::tempdir().unwrap();
        let mounted = MountedCgroups {
            v2: Some(mount.path().to_owned()),
            v1: Vec::new(),
        };
        let pod = mount.path().join("kubepods/pod1f8c");
        fs::create_dir_all(pod.join("container")).unwrap();
        for folder in ["kubepods", "kubepods/pod1f8c", "kubepods/pod1f8c/container"] {
            fs::write(mount.path().join(folder).join("cpu.stat"), THROTTLED).unwrap();
        }
        let place = Place {
            cgroup: Some(pod),
            netns: None,
        };
        let own = std::process::id();
        let reading = Reading::of(&place, &[own], &mounted);
        assert_eq!(reading.periods.len(), 3);
        assert!(reading.threads.contains_key(&own));
    }
}
