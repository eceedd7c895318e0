//! Clusters with a day of findings. Each finding is a fault of its own, which is the worst case for the plugin's memory.

use std::{collections::HashMap, fs, time::Duration};

use tracer_diagnosis::timeline::{history::History, part::Question};
use tracer_model::{
    history::{Change, Entry, FindingHistory},
    time::Time,
};

use crate::{
    EXEC, large_agent,
    standin::{End, Reply, Standin},
};

/// The namespace in the recorded history.
const NAMESPACE: &str = "causes-on-other-nodes-are-named";

pub struct Case {
    pub name: &'static str,
    pub nodes: usize,
    /// The findings of the first node in a day, and those of each other node.
    findings: [u32; 2],
    /// True for copies of a recorded finding of median size, instead of the shortest.
    is_median: bool,
    /// True if all findings fit into a timeline.
    pub fits: bool,
}

const fn case(name: &'static str, nodes: usize, findings: [u32; 2], fits: bool) -> Case {
    Case {
        name,
        nodes,
        findings,
        is_median: false,
        fits,
    }
}

pub const CASES: [Case; 5] = [
    case("24 h, 1 finding an hour", 1000, [24; 2], true),
    case("24 h, one node with 100 an hour", 1000, [2400, 12], true),
    case("24 h, 100 an hour", 3, [2400; 2], true),
    case("24 h, 10 an hour", 300, [240; 2], false),
    Case {
        is_median: true,
        ..case("24 h, 10 an hour, of median size", 300, [240; 2], false)
    },
];

impl Case {
    pub fn cluster(&self) -> Standin {
        let (findings, mut answers) = (self.findings, HashMap::new());
        let histories = findings.map(|findings| history(findings, self.is_median));
        let cluster = Standin::start(move |exec| {
            let Some(("history", words)) = exec.arguments.split_first().map(|of| (&**of.0, of.1))
            else {
                return Reply::new("", End::Code(1));
            };
            let number: usize = exec.pod["worker-".len()..].parse().unwrap();
            let kind = number.min(1);
            let text: &String = answers.entry((kind, words.to_vec())).or_insert_with(|| {
                let history = History::new(histories[kind].clone(), None).unwrap();
                let answer = Question::of(words).unwrap().answer(history, Vec::new());
                serde_json::to_string(&answer.unwrap()).unwrap()
            });
            // The names and addresses keep their lengths, so that the answer keeps its size.
            let network = format!("{}.{}.", 100 + number / 100, 100 + number % 100);
            let text = text.replace("100.100.", &network);
            Reply {
                delay: EXEC,
                ..Reply::new(text.replace("NODE", &format!("{number:04}")), End::Code(0))
            }
        });
        cluster.add("pods", (0..self.nodes).map(large_agent));
        cluster
    }
}

/// So many copies of a recorded finding, spread over a day.
fn history(findings: u32, is_median: bool) -> FindingHistory {
    let folder = tracer_diagnosis::recordings::cluster_folder();
    let text = fs::read_to_string(folder.join("../histories/ten-faults.jsonl")).unwrap();
    let recorded: FindingHistory = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    let all = || recorded.entries.iter().chain(&recorded.open);
    let pair = |start: &Entry| {
        let end = all().find(|end| end.finding == start.finding && end.change == Change::Ended)?;
        serde_json::to_string(&[start, end]).ok()
    };
    let starts = all().filter(|entry| entry.change == Change::Started);
    let mut pairs: Vec<String> = starts.filter_map(pair).collect();
    pairs.sort_by_key(String::len);
    let pair = &pairs[if is_median { pairs.len() / 2 } else { 0 }];
    let mut entries = Vec::new();
    for number in 0..findings {
        let text = (pair.replace(NAMESPACE, &format!("nNODEteam{number}")))
            .replace(
                "10.244.3.6",
                &format!("100.100.{}.{}", number / 250, number % 250 + 1),
            )
            .replace("10.244.", "100.100.");
        let ago = Duration::from_mins(10) + Duration::from_hours(23) * number / findings;
        let copy: [Entry; 2] = serde_json::from_str(&text).unwrap();
        entries.extend(copy.map(|entry| Entry {
            time: Time::millis(*entry.time - ago),
            finding: (findings - number).into(),
            ..entry
        }));
    }
    entries.sort_by_key(|entry| entry.time);
    FindingHistory {
        time: recorded.time,
        since: Time::seconds(*recorded.time - Duration::from_hours(48)),
        entries,
        ..FindingHistory::default()
    }
}
