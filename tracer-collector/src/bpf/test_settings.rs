//! Environment variables for tests. They are no settings, and no file of `--config` has them.

use std::{env, fs, os::unix::fs::MetadataExt as _, time::Duration};

use anyhow::{Context as _, Result};

/// Features of the kernel that tracer does not use, so that tests can compare two mechanisms on one kernel. Names with
/// commas between them:
/// - `fexit`, `drop_reasons`, and `cmpxchg` (the instruction);
/// - BPF helpers, such as `bpf_loop`;
/// - tracepoints, such as `inet_sk_error_report`;
/// - functions, such as `___neigh_create` and `bpf_rdonly_cast`;
/// - `link:bpf_rdonly_cast`: the verifier rejects the programs with direct reads;
/// - `load:` and a program that the verifier is to reject, such as `load:kfree_skb`.
const WITHOUT: &str = "TRACER_WITHOUT";

/// The path of the only network namespace that is counted: a node without pods, as with `--shared-kernel on`. The agent
/// may run outside of it.
const ONLY_NETNS: &str = "TRACER_ONLY_NETNS";

/// Entries of maps, so that tests can fill them: `DNS=8,TCP=8`.
const MAP_ENTRIES: &str = "TRACER_MAP_ENTRIES";

/// Time without a failure that ends a finding, such as `3s`. Tests cannot wait for the five minutes.
const CALM: &str = "TRACER_CALM";

/// Logs a warning for each of these variables that is set, because each changes what tracer reports.
pub fn warn() {
    for name in [WITHOUT, ONLY_NETNS, MAP_ENTRIES, CALM] {
        if let Some(value) = env::var_os(name).filter(|value| !value.is_empty()) {
            tracing::warn!(
                "the test switch {name} is set to {value:?}: results may be incomplete; unset it outside of tests"
            );
        }
    }
}

/// The time in `TRACER_CALM`.
pub fn calm() -> Option<Duration> {
    humantime::parse_duration(&env::var(CALM).ok()?).ok()
}

/// All of `TRACER_WITHOUT`.
pub fn without() -> String {
    env::var(WITHOUT).unwrap_or_default()
}

/// True if tracer must not use this feature.
pub fn is_without(feature: &str) -> bool {
    without().split(',').any(|name| name.trim() == feature)
}

/// The inode of the namespace in `TRACER_ONLY_NETNS`.
pub fn only_netns() -> Result<Option<u32>> {
    let Some(path) = env::var_os(ONLY_NETNS).filter(|path| !path.is_empty()) else {
        return Ok(None);
    };
    let about = || format!("{ONLY_NETNS}: {}", path.display());
    let inode = fs::metadata(&path).with_context(about)?.ino();
    u32::try_from(inode).map(Some).with_context(about)
}

/// The maps in `TRACER_MAP_ENTRIES`, with their entries.
pub fn map_entries() -> Result<Vec<(String, u32)>> {
    parse(&env::var(MAP_ENTRIES).unwrap_or_default())
}

fn parse(text: &str) -> Result<Vec<(String, u32)>> {
    let maps = text.split_terminator(',').map(|map| {
        let (name, entries) = map.split_once('=')?;
        Some((name.to_owned(), entries.parse().ok()?))
    });
    maps.collect::<Option<_>>()
        .with_context(|| format!("{MAP_ENTRIES}: {text:?} is not of the kind DNS=8,TCP=8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_maps_are_read() {
        let expected = [("DNS".to_owned(), 8), ("TCP".to_owned(), 9)];
        assert_eq!(parse("DNS=8,TCP=9").unwrap(), expected);
        assert_eq!(parse("").unwrap(), []);
        for text in ["DNS", "DNS=", "DNS=many"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
