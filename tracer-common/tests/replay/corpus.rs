//! Reads the files that `tests/corpus/record.py` writes. Its README has the format.

use std::{fs, path::Path};

#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) time: u32,
    pub(crate) is_of_server: bool,
    pub(crate) offset: u32,
    pub(crate) flags: String,
    pub(crate) payload: Vec<u8>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Case {
    pub(crate) name: String,
    /// From the client's log, one for each call.
    pub(crate) results: Vec<String>,
    pub(crate) connections: Vec<Vec<Segment>>,
    pub(crate) end: u32,
}

pub(crate) fn all() -> Vec<Case> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus");
    let mut cases: Vec<Case> = Vec::new();
    for file in fs::read_dir(folder).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        for line in text.lines().filter(|line| !line.is_empty()) {
            let words: Vec<&str> = line.split(' ').collect();
            if words[0] == "case" {
                cases.push(Case::default());
            }
            add(cases.last_mut().unwrap(), &words);
        }
    }
    assert!(cases.len() > 100, "the corpus is missing");
    cases
}

fn add(case: &mut Case, words: &[&str]) {
    match words {
        ["case", name, results @ ..] => {
            case.name = name.to_string();
            case.results = results.iter().map(ToString::to_string).collect();
        }
        ["connection"] => case.connections.push(Vec::new()),
        ["end", time] => case.end = time.parse().unwrap(),
        [time, direction, offset, len, flags, pieces @ ..] => {
            let mut payload = vec![0; len.parse().unwrap()];
            for (at, hex) in pieces.iter().map(|piece| piece.split_once(':').unwrap()) {
                let at: usize = at.parse().unwrap();
                for index in 0..hex.len() / 2 {
                    payload[at + index] = u8::from_str_radix(&hex[2 * index..][..2], 16).unwrap();
                }
            }
            case.connections.last_mut().unwrap().push(Segment {
                time: time.parse().unwrap(),
                is_of_server: *direction == "<",
                offset: offset.parse().unwrap(),
                flags: flags.to_string(),
                payload,
            });
        }
        _ => panic!("not a line of the corpus: {words:?}"),
    }
}
