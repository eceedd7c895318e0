//! All recordings, each as a question with the whole evidence of its nodes.

use std::{fs::File, path::Path};

use serde_json::{Value, json};
use tracer_diagnosis::{
    Answer, Answers,
    query::saved::{self, Evidence},
    recordings,
};
use tracer_model::{
    observation::Observation,
    question::{Scope, Subject},
    recording::Recording,
};

/// The recordings whose file has a wanted name, each with that name. One node is asked about itself, and a cluster what it was
/// recorded for. Each test is a process of its own, so it reads only what it needs.
pub fn cases(is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = (String, Answers)> {
    let all = recordings::all();
    assert!(all.len() > 200, "{all:?}");
    all.into_iter().filter_map(move |(_, path)| {
        let name = path.file_name()?.to_str()?;
        is_wanted(name).then(|| (name.to_owned(), load(name, &path)))
    })
}

/// The recording with this name, in any folder.
pub fn case(name: &str) -> &'static Answers {
    let mut found = cases(|file| is_named(file, name));
    let (_, answers) = found.next().unwrap_or_else(|| panic!("no {name}"));
    Box::leak(Box::new(answers))
}

fn load(name: &str, path: &Path) -> Answers {
    match saved::read([(name.to_owned(), File::open(path))].into_iter(), None).unwrap() {
        Evidence::Node(recording) => of_node(*recording),
        Evidence::Nodes(answers) => answers,
        Evidence::Past(_) => panic!("{name} is a timeline"),
    }
}

/// The question about a node, with its own answer.
pub fn of_node(recording: Recording) -> Answers {
    let node = recording.snapshot.node.clone();
    let mut answers = Answers {
        subject: format!("node {node}"),
        scope: Scope::from_iter([Subject::Node(node.clone())]),
        observations: vec![Answer::of(Observation::whole(recording))],
        were_asked_at_once: true,
        ..Answers::default()
    };
    answers.nodes.asked.push(node);
    answers
}

/// The same evidence for another question.
pub fn about(answers: &Answers, subject: Subject) -> Answers {
    Answers {
        scope: Scope::from_iter([subject]),
        ..answers.clone()
    }
}

/// The verdict as JSON, or the error.
pub fn verdict(answers: &Answers) -> Value {
    match answers.verdict() {
        Ok(verdict) => json!(verdict),
        Err(error) => json!({"error": error.to_string(), "findings": []}),
    }
}

/// The findings of such a verdict.
pub fn findings(verdict: &Value) -> &[Value] {
    verdict["findings"].as_array().unwrap()
}

/// The first place at which two values differ.
pub fn difference(one: &Value, other: &Value) -> Option<String> {
    match (one, other) {
        _ if one == other => None,
        (Value::Object(fields), Value::Object(others)) => (fields.keys().chain(others.keys()))
            .find_map(|name| Some(format!(".{name}{}", difference(&one[name], &other[name])?))),
        (Value::Array(all), Value::Array(others)) => (0..all.len().max(others.len()))
            .find_map(|at| Some(format!("[{at}]{}", difference(&one[at], &other[at])?))),
        _ => None,
    }
    .or_else(|| (one != other).then(|| format!(": {one} != {other}")))
}

/// Runs a check on every case, and fails with all that it has found.
pub fn check_all(check: impl Fn(&Answers) -> Vec<String>) {
    check_all_but(&[], check);
}

/// The same, but tracer is known to be wrong about these recordings. Fails too if one of them has become right.
pub fn check_all_but(wrong: &[&str], check: impl Fn(&Answers) -> Vec<String>) {
    let mut flaws = Vec::new();
    for (name, answers) in cases(|_| true) {
        let found = check(&answers);
        if !wrong.iter().any(|of| is_named(&name, of)) {
            flaws.extend(found.iter().map(|flaw| format!("{name}: {flaw}")));
        } else if found.is_empty() {
            flaws.push(format!("{name} is right now: remove it from the list"));
        }
    }
    assert!(
        flaws.is_empty(),
        "{} flaws:\n{}",
        flaws.len(),
        flaws.join("\n")
    );
}

fn is_named(file: &str, name: &str) -> bool {
    file.split(".recording").next() == Some(name)
}

/// Runs a check on every case, with its verdict.
pub fn check_verdicts(check: impl Fn(&Answers, &Value) -> Vec<String>) {
    check_all(|answers| check(answers, &verdict(answers)));
}
