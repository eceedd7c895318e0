//! What the simulated agents print. They use the code of real agents, on recordings.

use std::{
    collections::BTreeMap,
    fs::File,
    sync::{Arc, Mutex},
};

use tracer_model::{
    observation::Observation,
    question::Subject,
    recording::{Bundle, Recording, Saved},
    watch::{NodeCalls, Request},
};

use crate::standin::{End, Exec, Reply};

/// The text of a bundle that was recorded in the test cluster.
pub fn bundle(name: &str) -> String {
    let path = tracer_diagnosis::recordings::cluster_folder().join(format!("{name}.recording.gz"));
    match Saved::read(File::open(path).unwrap()).unwrap() {
        Saved::Bundle(text) => text,
        Saved::Node(_) => panic!("{name} has one node"),
    }
}

/// The recordings in a bundle, by their node.
pub fn recordings(bundle: &str) -> BTreeMap<String, String> {
    let answers = Bundle::parse(bundle).unwrap().answers;
    answers
        .iter()
        .map(|answer| (answer.node.to_owned(), answer.text.to_owned()))
        .collect()
}

/// The answer of an agent with this evidence. Any other command prints its arguments and ends with 7.
pub fn answer(exec: &Exec, recording: &str) -> Reply {
    let arguments: Vec<&str> = exec.arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["report", "--limit", limit, ref words @ ..] => {
            let scope = words
                .iter()
                .map(|word| word.parse::<Subject>().unwrap())
                .collect();
            let observation = Observation::of(
                Recording::parse(recording).unwrap(),
                &scope,
                limit.parse().unwrap(),
            );
            Reply::new(
                observation.to_line().trim_end().to_owned() + "\n",
                End::Code(0),
            )
        }
        ["watch"] => {
            let (recording, known) = (recording.to_owned(), Mutex::new(BTreeMap::new()));
            let answer = move |request: &str| {
                let mut known = known.lock().unwrap();
                let answer: &String = known
                    .entry(request.to_owned())
                    .or_insert_with(|| watch(request, &recording));
                answer.clone()
            };
            Reply::new("", End::Answers(Arc::new(answer)))
        }
        ["record"] | ["record", "--redact-names=true"] => Reply::new(recording, End::Code(0)),
        _ => Reply::new(arguments.join("\n") + "\n", End::Code(7)),
    }
}

/// What `tracer watch` prints for a line of its input.
pub fn watch(request: &str, recording: &str) -> String {
    let recording = Recording::parse(recording).unwrap();
    let Request::Report {
        subjects,
        limit,
        pods,
    } = serde_json::from_str(request).unwrap()
    else {
        return serde_json::to_string(&recording.snapshot).unwrap() + "\n";
    };
    let scope = subjects
        .iter()
        .map(|word| word.parse::<Subject>().unwrap())
        .collect();
    let calls = serde_json::to_string(&NodeCalls::of(&recording.snapshot, &scope, pods)).unwrap();
    format!(
        "{}\n{calls}\n",
        Observation::with_line(recording, &scope, limit).1
    )
}
