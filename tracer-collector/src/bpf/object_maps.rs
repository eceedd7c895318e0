//! The maps that the eBPF object declares, with as many entries as they get on this machine.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow};
use aya::{maps::MapType, util::nr_cpus};
use aya_obj::{Map, Object};
use tracer_common::maps::MAPS;

use super::{
    elf::{OBJECT, without_source_lines},
    test_settings,
};

/// Entries of an LRU map for each CPU that the kernel may bring up. From 5.10 to 6.6, each CPU that adds entries reserves
/// 128 free ones (`LOCAL_FREE_TARGET`, kernel/bpf/bpf_lru_list.c). A map that is too small for all these reserves evicts
/// entries that were added a moment ago.
const LRU_ENTRIES_PER_CPU: u32 = 256;
/// Enough for 512 CPUs. All LRU maps together take 178 KB for each CPU, and the agent's memory is limited.
const MAX_LRU_ENTRIES: u32 = 131_072;

/// The large maps that only serve to follow calls. None has counters that must survive a restart.
const OF_CALLS: [&str; 17] = [
    "BEHIND",
    "CONNECTING",
    "CONNECTS",
    "CONNECT_SETS",
    "ERRORS",
    "EXCHANGES",
    "EXCHANGE_SETS",
    "FLOWS",
    "FLOW_SETS",
    "GIVEN_UP",
    "PEER_SUMS",
    "PEER_SUM_SETS",
    "REACHED",
    "TALKING",
    "TRANSLATIONS",
    "TRIES",
    "TURNS",
];

/// All of [`MAPS`], by name. The object also has maps that belong to one build: sections of globals, and aya-log's.
pub fn declared() -> Result<BTreeMap<String, Map>> {
    let object = without_source_lines(OBJECT)?;
    let object = Object::parse(&object).context("cannot read the eBPF object")?;
    let maps = object.maps.into_iter();
    let mut maps: BTreeMap<_, _> = maps
        .filter(|(name, _)| MAPS.iter().any(|map| map.name == name))
        .collect();
    let cpus = nr_cpus().map_err(|(file, error)| anyhow!("{file}: {error}"))?;
    let cpus = cpus.get();
    for map in maps.values_mut() {
        if map.map_type() == MapType::LruHash as u32 {
            map.set_max_entries(lru_entries(map.max_entries(), cpus));
        }
    }
    for (name, entries) in test_settings::map_entries()? {
        let map = maps.get_mut(&name);
        let map = map.with_context(|| format!("there is no map {name}"))?;
        map.set_max_entries(entries);
    }
    Ok(maps)
}

/// Gives the maps in [`OF_CALLS`] one entry each. The object cannot be loaded without them.
pub fn shrink_maps_of_calls(maps: &mut BTreeMap<String, Map>) {
    for (_, map) in maps
        .iter_mut()
        .filter(|(name, _)| OF_CALLS.contains(&name.as_str()))
    {
        map.set_max_entries(1);
    }
}

fn lru_entries(declared: u32, cpus: u32) -> u32 {
    let for_cpus = cpus.saturating_mul(LRU_ENTRIES_PER_CPU);
    declared.max(for_cpus.min(MAX_LRU_ENTRIES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lru_maps_grow_with_the_processors() {
        for (declared, cpus, entries) in [
            (8_192, 2, 8_192),
            (8_192, 32, 8_192),
            (8_192, 72, 18_432),
            (16_384, 64, 16_384),
            (16_384, 512, 131_072),
            (16_384, 1_920, 131_072),
        ] {
            assert_eq!(lru_entries(declared, cpus), entries, "{cpus} CPUs");
        }
    }

    #[test]
    fn every_map_of_the_list_is_in_the_object() {
        let maps = declared().unwrap();
        assert_eq!(maps.len(), MAPS.len(), "{:?}", maps.keys());
        assert!(OF_CALLS.iter().all(|name| maps.contains_key(*name)));
    }

    #[test]
    fn maps_of_one_build_are_left_out() {
        let maps = declared().unwrap();
        assert!(maps.contains_key("NEIGH"), "{:?}", maps.keys());
        let is_of_one_build = |name: &String| name.contains("rodata");
        assert!(!maps.keys().any(is_of_one_build), "{:?}", maps.keys());
    }
}
