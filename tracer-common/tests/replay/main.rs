//! Replays the segments of real clients and servers through the kernel's logic, and compares with the clients' own results.
#![cfg(test)]

mod corpus;
mod play;

use std::{collections::BTreeSet, env, fs, path::Path};

use corpus::Case;

fn found(case: &Case, reads_headers: bool) -> Vec<String> {
    let all = case.connections.iter();
    all.flat_map(|segments| play::failures(segments, case.end, reads_headers))
        .collect()
}

/// The failures in the client's log, without the error answers that TLS hides.
fn logged(case: &Case) -> BTreeSet<&str> {
    let mut segments = case.connections.iter().flatten();
    let is_encrypted = segments.any(|segment| segment.payload.starts_with(&[23, 3, 3]));
    let results = case
        .results
        .iter()
        .filter_map(|result| match result.as_str() {
            "ok" | "401" | "404" | "cancelled" | "sent" => None,
            "400" | "503" | "login" | "no-password" | "limit" | "stream-reset" | "goaway"
                if is_encrypted =>
            {
                None
            }
            "no-password" => Some("login"),
            result => Some(result),
        });
    results.collect()
}

/// `UPDATE=1` writes the list. `docs/reference/connections.md` has the reasons for its entries.
#[test]
fn each_case_gets_its_clients_result_unless_it_is_a_known_limit() {
    let (cases, mut differences) = (corpus::all(), BTreeSet::new());
    for case in &cases {
        let (found, logged) = (found(case, true), logged(case));
        let plain: BTreeSet<&str> = found
            .iter()
            .map(|word| word.trim_end_matches(play::UNSURE))
            .collect();
        if plain != logged {
            let found: BTreeSet<&String> = found.iter().collect();
            differences.insert(
                format!(
                    "{}: the client has {logged:?}, tracer {found:?}\n",
                    case.name
                )
                .replace('"', ""),
            );
        }
    }
    let title = format!("{} of {} cases differ\n", differences.len(), cases.len());
    let text: String = [title].into_iter().chain(differences).collect();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/replay/limits.txt");
    if env::var_os("UPDATE").is_some() {
        fs::write(&path, &text).unwrap();
    }
    assert!(
        text == fs::read_to_string(path).unwrap(),
        "limits.txt would be:\n{text}"
    );
}

#[test]
fn healthy_calls_count_no_failure_with_or_without_headers() {
    let mut wrong = Vec::new();
    for case in corpus::all()
        .iter()
        .filter(|case| case.results.iter().all(|result| result == "ok"))
    {
        for reads_headers in [true, false] {
            let found = found(case, reads_headers);
            if found.iter().any(|word| !word.ends_with(play::UNSURE)) {
                wrong.push(format!("{}, headers {reads_headers}: {found:?}", case.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Debug builds also panic at each overflow. `cargo xtask fuzz segments` searches for longer.
#[test]
fn damaged_lost_and_reordered_segments_cause_no_panic() {
    let mut state: u64 = 1;
    let mut random = |below: usize| {
        state = tracer_common::slots::mix(state, 0x9e37_79b9);
        (state >> 16) as usize % below
    };
    for mut case in corpus::all() {
        for _ in 0..20 {
            for segments in &mut case.connections {
                let (one, other) = (random(segments.len()), random(segments.len()));
                let payload = &mut segments[one].payload;
                let at = random(payload.len().clamp(1, 100));
                match random(8) {
                    0 => segments.swap(one, other),
                    1 => payload.truncate(at),
                    _ => payload
                        .iter_mut()
                        .skip(at)
                        .take(2)
                        .for_each(|byte| *byte = random(256) as u8),
                }
            }
            for status in found(&case, true)
                .iter()
                .filter_map(|word| word.parse::<u32>().ok())
            {
                assert!((400..600).contains(&status), "{}: {status}", case.name);
            }
        }
    }
}
