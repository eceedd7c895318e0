//! Replays the corpus. `UPDATE=1 cargo test -p tracer fuzz` writes the part of it anew that is made of
//! tracer's own types.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use tracer_common::{AF_INET, dns, event, neigh, tcp};

use super::*;
use crate::{
    aggregate::{Aggregate, peers::PeerCounts},
    bpf::maps::Reading,
    engine::memory::Written,
    pods::{GoneAddresses, Resolver},
};

fn fuzz() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz")
}

/// The seeds of a target, and the inputs that once showed a mistake, by name.
fn corpus(target: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let folder = fuzz().join("seeds").join(target);
    let entries = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let read = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        (path, bytes)
    };
    paths.into_iter().map(read).collect()
}

/// One record of each kind, and of other lengths.
fn records() -> Vec<(String, Vec<u8>)> {
    let name = b"\x03api\x05local\0\0\x1c\0\x01";
    (event::KIND_NEIGHBOUR_OVERFLOW..=event::KIND_CONNECT_FAILURE)
        .map(|kind| {
            let rest = (0..600).map(|at: usize| name[at % name.len()]);
            let head = [kind.to_ne_bytes(), event::VERSION.to_ne_bytes()].concat();
            let bytes = head.into_iter().chain(rest).collect();
            (format!("kind-{kind}"), bytes)
        })
        .collect()
}

/// What an agent has written that had counted something of everything.
fn memory() -> Vec<u8> {
    let mut aggregate = Aggregate::new(Duration::from_mins(1), 10);
    let now = Instant::now();
    let dns = dns::Key {
        cgroup_id: 7,
        net_cookie: 5,
    };
    let tcp = tcp::Key {
        cgroup_id: 7,
        net_cookie: 5,
    };
    let mut reading = Reading::default();
    let key = neigh::Key {
        net_cookie: 5,
        family: AF_INET.into(),
        _pad: 0,
    };
    let mut value = neigh::Value::default();
    value.counts.created = 3;
    reading.neigh.push((key, value));
    let mut value = dns::Value::default();
    value.counts.queries = 4;
    reading.dns.push((dns, value));
    let mut value = tcp::Value::default();
    value.counts.results[1] = 2;
    reading.tcp.push((tcp, value));
    let resolver = Resolver::with(Vec::new());
    aggregate.update(reading.clone(), &resolver, now, 1);
    aggregate.update(reading, &resolver, now + crate::aggregate::ledger::HOLD, 31);
    let written = Written {
        names: &crate::export::report::NameCounts::default(),
        since: SystemTime::UNIX_EPOCH + Duration::from_hours(1),
        epoch: now,
        highest: [5, 7],
        pressures: Default::default(),
        aggregate: &aggregate,
        peers: &PeerCounts::default(),
        gone: &GoneAddresses::default(),
        pods: Vec::new(),
    };
    written.to_bytes().unwrap()
}

#[test]
fn corpus_runs_without_panic_and_has_valid_inputs() {
    if std::env::var_os("UPDATE").is_some() {
        for (name, bytes) in records() {
            fs::write(fuzz().join("seeds/record").join(name), bytes).unwrap();
        }
        fs::write(fuzz().join("seeds/memory/made"), memory()).unwrap();
    }
    for target in TARGETS {
        let mut understood = Vec::new();
        for (path, bytes) in corpus(target.name) {
            let ran = std::panic::catch_unwind(|| (target.run)(&bytes));
            let ran = ran.unwrap_or_else(|_| panic!("{}: see above", path.display()));
            if ran {
                understood.push(path);
            }
        }
        let name = target.name;
        assert!(
            !understood.is_empty(),
            "{name}: nothing is understood; UPDATE=1 may help"
        );
        (target.run)(b"");
    }
}

#[test]
fn generated_seeds_are_valid_inputs() {
    for (name, bytes) in records() {
        assert!(run("record", &bytes), "{name}");
    }
    assert!(run("memory", &memory()));
}

/// What is put in: numbers and characters that are ends of something.
const ODD: &[&[u8]] = &[
    b"0",
    b"-1",
    b"65536",
    b"4294967296",
    b"9007199254740992",
    b"18446744073709551615",
    b"1e308",
    b"NaN",
    b"-Inf",
    b"\"",
    b"\\",
    b"\\u001b",
    b"\n",
    b"\0",
    b"\x1b[31m",
    b"\xff",
    "\u{202e}".as_bytes(),
    b"null",
    b"{}",
    b"[",
    b"/",
    b"(",
    b"..",
];

/// One of the corpus, changed in some places; `any` gives any number.
fn changed(seeds: &[(PathBuf, Vec<u8>)], any: &mut impl FnMut() -> usize) -> Vec<u8> {
    let mut bytes = seeds[any() % seeds.len()].1.clone();
    for _ in 0..=any() % 4 {
        let at = any() % (bytes.len() + 1);
        let end = (at + any() % 8).min(bytes.len());
        match any() % 6 {
            0 if at < bytes.len() => bytes[at] ^= 1 << (any() % 8),
            1 => drop(bytes.splice(at..end, ODD[any() % ODD.len()].iter().copied())),
            2 => drop(bytes.drain(at..end)),
            3 => {
                // A number becomes another.
                let is_digit = |byte: &u8| byte.is_ascii_digit();
                let start = at + bytes[at..].iter().position(is_digit).unwrap_or(0);
                let length = bytes[start..].iter().take_while(|b| is_digit(b)).count();
                let number = ODD[any() % 9];
                bytes.splice(start..start + length, number.iter().copied());
            }
            4 => {
                let end = (at + any() % 200).min(bytes.len());
                let part = bytes[at..end].to_vec();
                let to = any() % (bytes.len() + 1);
                bytes.splice(to..to, part);
            }
            _ => {
                let other = &seeds[any() % seeds.len()].1;
                bytes.truncate(at);
                bytes.extend(&other[any() % (other.len() + 1)..]);
            }
        }
    }
    bytes
}

/// A short walk around the corpus, the same each time; `TRACER_FUZZ=N` makes it N times as long.
#[test]
fn mutated_corpus_runs_without_panic() {
    let times = std::env::var("TRACER_FUZZ").map_or(1, |times| times.parse().unwrap());
    for target in TARGETS {
        let seeds = corpus(target.name);
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        // Marsaglia's xorshift64.
        let mut any = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 8) as usize
        };
        for _ in 0..times * 60 {
            let bytes = changed(&seeds, &mut any);
            let ran = std::panic::catch_unwind(|| (target.run)(&bytes));
            if ran.is_err() {
                let folder = fuzz().join("artifacts").join(target.name);
                fs::create_dir_all(&folder).unwrap();
                let path = folder.join(format!("near-{:08x}", state as u32));
                fs::write(&path, &bytes).unwrap();
                panic!("{}: see above", path.display());
            }
        }
    }
}

/// A name of a seed's pod in place of which a long one comes: longer than a format's width may be, and than a
/// line of events.
#[test]
fn very_long_names_are_accepted() {
    for (target, seed, name, length) in [
        ("snapshot", "overflow", "victim", 70_000),
        ("prometheus", "cluster", "cart", 70_000),
        ("prometheus", "cluster", "\"node\": \"a", 70_000),
        // The client refuses lines of more than 64 KiB.
        ("events", "overflow", "greedy", 60_000),
    ] {
        let long = "a".repeat(length);
        let text = fs::read_to_string(fuzz().join("seeds").join(target).join(seed)).unwrap();
        assert!(text.contains(name), "{target}/{seed} has no {name}");
        assert!(run(
            target,
            text.replace(name, &format!("{name}{long}")).as_bytes()
        ));
    }
}

#[test]
fn cargo_fuzz_has_every_target() {
    let manifest = fs::read_to_string(fuzz().join("Cargo.toml")).unwrap();
    let manifest: toml::Table = manifest.parse().unwrap();
    let binaries = manifest["bin"].as_array().unwrap();
    let names: Vec<&str> = binaries
        .iter()
        .map(|bin| bin["name"].as_str().unwrap())
        .collect();
    assert_eq!(names, TARGETS.map(|target| target.name));
    for name in names {
        let path = fuzz().join(format!("fuzz_targets/{name}.rs"));
        let text = fs::read_to_string(&path).unwrap();
        assert!(
            text.contains(&format!("run(\"{name}\"")),
            "{}",
            path.display()
        );
    }
}
