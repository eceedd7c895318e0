//! Finds other software's programs at a cgroup that prevent tracer from attaching its own.

use std::{fs::File, os::fd::AsFd as _, path::Path};

use anyhow::Error;
use aya::programs::loaded_programs;

use super::obstacle::{self, Obstacle};
use crate::sys::{AttachedPrograms, programs_at};

/// `BPF_F_ALLOW_MULTI` (include/uapi/linux/bpf.h). The kernel allows several programs at one attach point of a cgroup only
/// if all have this flag (`__cgroup_bpf_attach`, kernel/bpf/cgroup.c). tracer's programs always have it.
const ALLOW_MULTI: u32 = 1 << 1;

/// `BPF_CGROUP_INET_INGRESS` and `BPF_CGROUP_INET_EGRESS`, where the hook `dns` attaches.
const PLACES: [(&str, u32); 2] = [("ingress", 0), ("egress", 1)];

/// Why the kernel refuses to attach the hook `dns` to this cgroup. `None` if nothing is in the way, or if the kernel does
/// not show it.
pub fn why_occupied(cgroup: &Path) -> Option<Error> {
    let folder = File::open(cgroup).ok()?;
    let occupied: Vec<_> = PLACES
        .iter()
        .filter_map(|(name, place)| {
            let programs = programs_at(folder.as_fd(), *place).ok()?;
            is_exclusive(&programs).then(|| format!("{name}: {}", names(&programs.ids)))
        })
        .collect();
    (!occupied.is_empty()).then(|| {
        let why = format!(
            "another program is attached to {} without BPF_F_ALLOW_MULTI, so the kernel allows no second one ({})",
            cgroup.display(),
            occupied.join("; ")
        );
        obstacle::error(Obstacle::ExclusiveProgram, why)
    })
}

fn is_exclusive(programs: &AttachedPrograms) -> bool {
    !programs.ids.is_empty() && programs.flags & ALLOW_MULTI == 0
}

/// The programs' names and ids, as `bpftool prog show` prints them. Names need `CAP_SYS_ADMIN`; ids are always available.
fn names(ids: &[u32]) -> String {
    let known: Vec<_> = loaded_programs().filter_map(Result::ok).collect();
    let name = |id: &u32| {
        let program = known.iter().find(|program| program.id() == *id);
        match program.and_then(|program| program.name_as_str()) {
            Some(name) if !name.is_empty() => format!("{name}, id {id}"),
            _ => format!("id {id}"),
        }
    };
    ids.iter().map(name).collect::<Vec<_>>().join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_attached_without_allow_multi_are_exclusive() {
        let attached = |flags, ids: &[u32]| AttachedPrograms {
            flags,
            ids: ids.to_vec(),
        };
        assert!(is_exclusive(&attached(0, &[7])));
        assert!(is_exclusive(&attached(1, &[7]))); // BPF_F_ALLOW_OVERRIDE
        assert!(!is_exclusive(&attached(ALLOW_MULTI, &[7, 8])));
        // The flags remain after the last program is detached.
        assert!(!is_exclusive(&attached(0, &[])));
    }
}
