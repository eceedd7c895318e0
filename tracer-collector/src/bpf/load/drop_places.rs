//! Tells the programs where netkit and NFQUEUE drop packets, because the kernel gives no reason for those.

use std::path::Path;

use anyhow::{Context as _, Result};
use aya::{Ebpf, maps::Array};
use tracer_common::drops::{NETKIT, NFQUEUE, Place, Places};

use crate::host::kallsyms::{Ranges, Reading};

/// The verdict of a queue's user-space program arrives in one of the two `reinject` functions. `nf_queue` drops the packets
/// that no program takes.
const FUNCTIONS: [(&str, u32); 4] = [
    ("netkit_xmit", NETKIT),
    ("nf_reinject", NFQUEUE),
    ("nfqnl_reinject", NFQUEUE),
    ("nf_queue", NFQUEUE),
];

/// The module that has the `reinject` functions since Linux 6.10.
const MODULE: &str = "/sys/module/nfnetlink_queue/initstate";

/// The functions to look for.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.into_iter().map(|(name, _)| name)
}

/// Watches for the module to be loaded.
#[derive(Default)]
pub(super) struct DropPlaces {
    /// True once the addresses were read while the module was loaded.
    has_module: bool,
}

impl DropPlaces {
    /// Writes the addresses that were read at the start.
    pub(super) fn start(ebpf: &mut Ebpf, ranges: &Ranges) -> Result<Self> {
        write(ebpf, ranges)?;
        Ok(Self::of(ranges))
    }

    fn of(ranges: &Ranges) -> Self {
        Self {
            has_module: ranges.contains_key("nfqnl_reinject"),
        }
    }

    /// True, only once, if the module was loaded after the start. The file `module` exists while it is loaded.
    fn take_new_module(&mut self, module: &Path) -> bool {
        let is_new = !self.has_module && module.exists();
        self.has_module |= is_new;
        is_new
    }

    /// Reads the addresses again if the module has been loaded since.
    pub(super) fn follow(&mut self, ebpf: &mut Ebpf) -> Result<()> {
        if !self.take_new_module(Path::new(MODULE)) {
            return Ok(());
        }
        // If the addresses are hidden, the hook's status reports that already.
        let ranges = Reading::of(names().collect()).ranges();
        ranges.map_or(Ok(()), |ranges| write(ebpf, &ranges))
    }
}

fn write(ebpf: &mut Ebpf, ranges: &Ranges) -> Result<()> {
    let places: Places = FUNCTIONS.map(|(name, reason)| {
        ranges.get(name).map_or_else(Place::default, |at| Place {
            start: at.start,
            end: at.end,
            reason: reason.into(),
        })
    });
    let map = ebpf.map_mut("DROP_PLACES");
    let map = map.context("the eBPF object has no map DROP_PLACES")?;
    Array::<_, Places>::try_from(map)?
        .set(0, &places, 0)
        .context("cannot write the map DROP_PLACES")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_again_once_if_the_module_is_loaded_after_the_start() {
        let folder = tempfile::tempdir().unwrap();
        let (loaded, missing) = (folder.path(), folder.path().join("missing"));
        for (at_start, is_read_again) in [
            (&["netkit_xmit", "nf_queue"][..], true),
            // Before Linux 6.10, `nf_reinject` is not in the module.
            (&["nf_queue", "nf_reinject"][..], true),
            (&["nf_queue", "nf_reinject", "nfqnl_reinject"][..], false),
        ] {
            let ranges: Ranges = at_start.iter().map(|name| (*name, 1..2)).collect();
            let mut places = DropPlaces::of(&ranges);
            let reads = [missing.as_path(), loaded, loaded].map(|at| places.take_new_module(at));
            assert_eq!(reads, [false, is_read_again, false], "{at_start:?}");
        }
    }
}
