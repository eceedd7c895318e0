//! The pods in a recording of `tests::field::replay`, and assertions about their verdicts.

use std::fs::{self, File};

use serde_json::{Value, json};
use tracer_diagnosis::query::{
    node_recording,
    saved::{self, Evidence},
};
use tracer_model::recording::Recording;

use crate::cases::findings;

pub const HANGS: &str =
    "accepts connections but does not answer|accepted connections but did not answer";
pub const NO_ANSWER: &str = "no answer|does not answer";

/// The ways in which a finding reports this number of failures.
pub fn failed(count: usize) -> String {
    format!(", {count} of |; {count} of |, {count} established|; {count} established")
}

/// A pod of a recording.
pub struct Host<'a> {
    recording: &'a Recording,
    pub name: String,
    pub ip: String,
}

impl Host<'_> {
    pub fn at(&self, port: u16) -> String {
        format!("{}:{port}", self.ip)
    }

    /// Expects one finding, with this cause and all these words. `|` separates alternatives.
    #[track_caller]
    pub fn expect(&self, cause: &str, words: &[&str]) {
        self.expect_each(&[(cause, words)]);
    }

    /// Expects these findings and no others. The verdict on the node must name their causes too.
    #[track_caller]
    pub fn expect_each(&self, expected: &[(&str, &[&str])]) {
        let name = &self.name;
        let [of_pod, of_node] = [Some(name.as_str()), None].map(|pod| current(self.recording, pod));
        for &(cause, words) in expected {
            let is_expected = |finding: &Value| {
                let sentence = finding["sentence"].as_str().unwrap().to_lowercase();
                let has = |words: &&str| words.split('|').any(|words| sentence.contains(words));
                finding["cause"] == cause && words.iter().all(has)
            };
            assert!(
                of_pod.iter().any(is_expected),
                "{name}: no finding has {cause} and {words:?}: {of_pod:#?}"
            );
            assert!(
                of_node.iter().any(|finding| finding["cause"] == cause),
                "the node: no finding has {cause}: {of_node:#?}"
            );
        }
        assert_eq!(of_pod.len(), expected.len(), "{name}: {of_pod:#?}");
    }

    /// Expects a warning, with this cause as its only finding.
    #[track_caller]
    pub fn expect_noted(&self, cause: &str) {
        self.expect(cause, &[]);
        let verdict = self.verdict();
        assert_eq!(verdict["health"], "warning", "{verdict:#}");
        assert_eq!(verdict["findings"][0]["weight"], "few", "{verdict:#}");
    }

    /// Expects that no finding of the pod contains these words. Pass them in lower case.
    #[track_caller]
    pub fn expect_not(&self, words: &str) {
        let findings = json!(current(self.recording, Some(&self.name))).to_string();
        assert!(!findings.to_lowercase().contains(words), "{findings}");
    }

    fn verdict(&self) -> Value {
        verdict(self.recording, Some(&self.name))
    }
}

/// The verdict on a pod, or on the node.
pub fn verdict(recording: &Recording, pod: Option<&str>) -> Value {
    let pod = pod.map(|name| name.parse().unwrap());
    json!(node_recording::verdict(recording, pod.as_ref()).unwrap())
}

/// The findings about current failures of a pod, or of the node.
fn current(recording: &Recording, pod: Option<&str>) -> Vec<Value> {
    let verdict = verdict(recording, pod);
    let all = findings(&verdict).iter();
    all.filter(|finding| finding["weight"] != "past")
        .cloned()
        .collect()
}

/// Returns a recording and its text. `file` is relative to the folder `replays`, so `../node/NAME` is in the folder `node`.
pub fn read(file: &str) -> (Box<Recording>, String) {
    let path = format!(
        "{}/recordings/replays/{file}.recording",
        env!("CARGO_MANIFEST_DIR")
    );
    let files = [(file.to_owned(), File::open(&path))];
    let Evidence::Node(recording) = saved::read(files.into_iter(), None).unwrap() else {
        panic!("{file} is not the recording of a node");
    };
    (recording, fs::read_to_string(path).unwrap())
}

/// Checks the IPv4 pods and the IPv6 pods. The names are in the order of the live replay, which decides their addresses.
pub fn replay<const N: usize>(file: &str, names: [&str; N], check: impl Fn([Host; N])) {
    replay_over(&["ipv4", "ipv6"], file, names, check);
}

pub fn replay_over<const N: usize>(
    families: &[&str],
    file: &str,
    names: [&str; N],
    check: impl Fn([Host; N]),
) {
    // A pod that no packet reaches is named only in events.
    let (recording, text) = read(file);
    let mut index = 0;
    for &family in families {
        check(names.map(|name| {
            index += 1;
            let end = format!("-{name}-{family}");
            let pod = text.split(['"', '/']).find(|word| word.ends_with(&end));
            Host {
                recording: &recording,
                name: format!("(netns)/{}", pod.expect(name)),
                ip: match family {
                    "ipv4" => format!("10.{index}.0.2"),
                    _ => format!("[fd00::{index:x}:0:2:0:53]"),
                },
            }
        }));
    }
}
