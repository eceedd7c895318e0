//! Which of the end-to-end tests run in the machines, by name.

use anyhow::{Result, ensure};

use super::layer::Layers;
use crate::e2e::{self, Suite};

/// What proves the main job on a kernel: files, or single tests of one as `FILE::TEST`. A machine
/// without hardware virtualisation needs some ten seconds for an agent's start alone, so one agent has all hooks.
/// That agent also checks the verifier's steps in the normal mode, which saves loading the programs once more.
const CORE: &[&str] = &[
    "every_hook::alone::all_hooks_attribute_failures_to_the_right_pod",
    DATA_PATHS,
    TRACES,
    CARDS,
    BUDGET,
    STEPS_OLDEST,
    STEPS_BETWEEN,
];

const DATA_PATHS: &str = "why_data_paths::drops_of_netkit_open_vswitch_and_ipvs_are_explained";
const CARDS: &str =
    "why_traced_devices::a_real_card_a_second_card_and_a_tunnel_in_udp_are_not_blamed";
const BUDGET: &str = "programs::alone::calls_that_succeed_stay_within_their_budget_of_helpers";
const TRACES: &str = "trace_sightings";

/// The verifier's steps in the modes for older kernels. A new kernel needs far fewer steps, so it hides regressions.
const STEPS_OLDEST: &str = "programs::verified_instructions_of_fallback_programs_match_the_record";
const STEPS_BETWEEN: &str =
    "programs::verified_instructions_in_the_mode_for_5_13_to_5_16_match_the_record";

/// What proves the product where only machines can: files with a lab for each hook, the mechanisms, what survives, and
/// an outage. Not `incident_overflow`: it compares a forecast with the time that is left, which an emulated machine
/// makes up as it goes.
const PRODUCT: &[&str] = &[
    "capabilities",
    "connects",
    "dead_endpoints",
    "dns",
    "dns_causes",
    "doctor",
    "drops",
    "drops_receive",
    "every_hook",
    "gc",
    "incident_dead_endpoint",
    "mechanisms",
    "mechanisms_old",
    "neigh",
    "restart",
    "restart_figures",
    STEPS_OLDEST,
    STEPS_BETWEEN,
];

/// Which tests are picked.
#[derive(Clone, Copy, Debug)]
pub enum Tests<'a> {
    /// The main job and the verifier's steps on one more kernel.
    Core,
    /// As much as a machine without a fit kernel of its own needs to believe in it.
    Product,
    /// Those of these files, and those whose name contains one of these.
    Named(&'a [String]),
}

impl Tests<'_> {
    /// What must be among them.
    fn list(self) -> &'static [&'static str] {
        match self {
            Self::Core => CORE,
            Self::Product => PRODUCT,
            Self::Named(_) => &[],
        }
    }

    /// True if the kernel at this place runs the test. By default the oldest of the `kernels` is the first.
    ///
    /// The oldest has the verifier that is closest to those which need the modes for older kernels, and its traces differ most
    /// from the host's. Only the newest has all data paths, and reads kernel memory without a helper.
    pub(super) fn runs_on(self, test: &str, place: usize, kernels: usize) -> bool {
        let is = |entry| matches!(self, Self::Core) && e2e::is_named(entry, test);
        if [STEPS_OLDEST, STEPS_BETWEEN, TRACES].into_iter().any(is) {
            place == 0
        } else {
            ![DATA_PATHS, CARDS, BUDGET].into_iter().any(is) || place + 1 == kernels
        }
    }

    fn fits(self, test: &str) -> bool {
        match self {
            Self::Core | Self::Product => {
                let mut list = self.list().iter();
                list.any(|entry| e2e::is_named(entry, test))
            }
            Self::Named(filters) => {
                let host_only = HOST_ONLY.iter().any(|file| e2e::is_named(file, test));
                filters.iter().any(|filter| {
                    e2e::is_named(filter, test) || !host_only && e2e::fits(filter, test)
                })
            }
        }
    }
}

/// What needs programs or services that have nothing to do with the kernel, and so runs on the host
/// only, unless its file is named: Prometheus, containerd, real servers, the chart.
const HOST_ONLY: &[&str] = &[
    "alerts",
    "endings",
    "manifests",
    "node_problem_detector",
    "outcomes",
    "outcomes_hangs",
    "pods_runtime",
    "prometheus",
    "release",
    "rules",
    "scraping",
    "secrets",
    "top_prometheus",
    "why_protocols",
];

/// Builds the tests and picks.
pub fn pick(wanted: Tests<'_>, layers: &Layers) -> Result<Suite> {
    let suite = Suite::build(layers.arch, |binary| layers.run(binary))?;
    let picked = suite.only(|test| wanted.fits(test));
    let missing = unmet(wanted.list(), &picked);
    ensure!(
        missing.is_empty(),
        "{} of the list in xtask/src/vm/suite.rs: there is no such test; name it there as it is called",
        missing.join(", ")
    );
    if let Tests::Named(filters) = wanted {
        ensure!(
            !picked.files.is_empty(),
            "no test file or test has such a name: {}",
            filters.join(", ")
        );
    }
    Ok(picked)
}

/// The entries of a list for which nothing was picked.
fn unmet(list: &[&'static str], picked: &Suite) -> Vec<&'static str> {
    let is_picked = |entry: &str| picked.tests().any(|test| e2e::is_named(entry, test));
    let unmet = list.iter().filter(|entry| !is_picked(entry));
    unmet.copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sh;
    use std::{fs, path::Path};

    const SUITE: &[&str] = &[
        "gc::forced",
        "rules::a_table_overflows",
        "neigh::ipv4_overflows",
        "neigh::ipv6_overflows",
    ];

    fn chosen(filters: &[&str]) -> Vec<&'static str> {
        let filters: Vec<String> = filters.iter().map(|filter| (*filter).to_owned()).collect();
        let suite = SUITE.iter().copied();
        suite
            .filter(|test| Tests::Named(&filters).fits(test))
            .collect()
    }

    #[test]
    fn a_filter_is_a_file_or_part_of_a_test() {
        assert_eq!(chosen(&["gc"]), ["gc::forced"]);
        assert_eq!(chosen(&["overflows"]), SUITE[2..]);
        assert_eq!(chosen(&["ipv4", "gc"]), [SUITE[0], SUITE[2]]);
        assert_eq!(chosen(&["rules"]), ["rules::a_table_overflows"]);
        assert_eq!(chosen(&[""]), [SUITE[0], SUITE[2], SUITE[3]]);
        assert!(chosen(&["nothing"]).is_empty());
    }

    #[test]
    fn an_entry_that_names_nothing_is_reported() {
        let list = ["neigh", "neigh::ipv7_overflows", "gc::forced", "dns"];
        let suite = Suite::of(Path::new("/e2e"), SUITE.iter().copied());
        assert_eq!(unmet(&list, &suite), ["neigh::ipv7_overflows", "dns"]);
    }

    #[test]
    fn listed_tests_and_files_exist() {
        let folder = sh::root().join("tests/tests");
        for entry in CORE.iter().chain(PRODUCT) {
            let named = entry.split_once("::");
            let (file, test) = named.map_or((*entry, None), |(file, test)| (file, Some(test)));
            let path = folder.join(format!("{file}.rs"));
            let source =
                fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
            if let Some(test) = test.map(|test| test.trim_start_matches("alone::")) {
                assert!(source.contains(&format!("fn {test}(")), "{entry}");
            }
        }
        for file in HOST_ONLY {
            assert!(folder.join(format!("{file}.rs")).is_file(), "{file}");
        }
    }
}
