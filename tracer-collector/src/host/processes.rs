//! The processes of a pod or a service, found by its cgroup or its network namespace.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::cgroup;

/// Most processes of one place that are looked at.
const MOST: usize = 64;
/// Most cgroups below one place that are searched.
const MOST_CGROUPS: usize = 256;

/// Where the processes of a pod or a service are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Their cgroup, with the path of its mount. Cgroups below it belong to the place too.
    pub cgroup: Option<PathBuf>,
    /// Inode of their network namespace, which is used if no cgroup is known.
    pub netns: Option<u32>,
}

/// The IDs of up to [`MOST`] processes of each place.
pub fn find(places: &[Place]) -> Vec<Vec<u32>> {
    let mut found: Vec<Vec<u32>> = places
        .iter()
        .map(|place| place.cgroup.as_deref().map_or_else(Vec::new, in_cgroup))
        .collect();
    let wanted: Vec<(usize, u32)> = places
        .iter()
        .enumerate()
        .filter(|(_, place)| place.cgroup.is_none())
        .filter_map(|(index, place)| Some((index, place.netns?)))
        .collect();
    if wanted.is_empty() {
        return found;
    }
    for pid in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = pid.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        let Some(netns) = network_namespace(pid) else {
            continue;
        };
        for (index, _) in wanted.iter().filter(|(_, wanted)| *wanted == netns) {
            if found[*index].len() < MOST {
                found[*index].push(pid);
            }
        }
    }
    found
}

/// The processes in a cgroup and below it.
fn in_cgroup(top: &Path) -> Vec<u32> {
    let mut found = Vec::new();
    for cgroup in cgroups_from(top) {
        if found.len() >= MOST {
            break;
        }
        found.extend(pids(
            &fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default(),
        ));
    }
    found.truncate(MOST);
    found
}

/// The folders of a cgroup and of up to [`MOST_CGROUPS`] below it.
pub fn cgroups_from(top: &Path) -> Vec<PathBuf> {
    let mut folders = vec![top.to_owned()];
    let mut next = 0;
    while let Some(folder) = folders.get(next) {
        next += 1;
        folders.extend(cgroup::children(folder));
        if folders.len() > MOST_CGROUPS {
            folders.truncate(MOST_CGROUPS);
            break;
        }
    }
    folders
}

/// The kernel shows 0 for a process outside of our own process namespace.
fn pids(text: &str) -> impl Iterator<Item = u32> {
    text.lines()
        .filter_map(|line| line.parse().ok())
        .filter(|pid| *pid != 0)
}

/// The inode of a process's network namespace.
pub fn network_namespace(pid: u32) -> Option<u32> {
    let link = fs::read_link(format!("/proc/{pid}/ns/net")).ok()?;
    inode(link.to_str()?)
}

/// The inode in `net:[4026531840]`.
fn inode(link: &str) -> Option<u32> {
    let inode = link.strip_prefix("net:[")?.strip_suffix(']')?;
    inode.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::process;

    use super::*;

    #[test]
    fn processes_are_found_in_a_cgroup_and_below_it() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("a/b")).unwrap();
        fs::write(top.path().join("cgroup.procs"), "").unwrap();
        fs::write(top.path().join("a/cgroup.procs"), "12\n0\n").unwrap();
        fs::write(top.path().join("a/b/cgroup.procs"), "7\n8\n").unwrap();
        let place = Place {
            cgroup: Some(top.path().to_owned()),
            netns: None,
        };
        let mut found = find(&[Place::default(), place]);
        found[1].sort_unstable();
        assert_eq!(found, [vec![], vec![7, 8, 12]]);
    }

    #[test]
    fn this_process_is_found_by_its_network_namespace() {
        assert_eq!(inode("net:[4026531840]"), Some(4_026_531_840));
        assert_eq!(inode("mnt:[4026531841]"), None);
        let own = Place {
            cgroup: None,
            netns: network_namespace(process::id()),
        };
        // Other processes may share it, more than are looked at.
        let found = find(&[own, Place::default()]);
        assert!(found[0].contains(&process::id()) || found[0].len() == MOST);
        assert!(found[1].is_empty());
    }
}
