//! The plugin of node-problem-detector: exit code and line, as that program would run it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::kubernetes::repository;
use tests::process::{run, tracer, tracer_path};

const LIMIT: Duration = Duration::from_secs(30);
/// Exit codes if the state is unknown. A temporary rule creates an event from 1 upwards.
const UNKNOWN: [(&str, i32); 2] = [("sick", 2), ("warning", 0)];
/// The shells of most node images: Debian's `sh`, and busybox'.
const SHELLS: [&[&str]; 2] = [&["sh"], &["busybox", "sh"]];

fn folder() -> PathBuf {
    repository("deploy/node-problem-detector")
}

fn configuration() -> Value {
    let path = folder().join("tracer.json");
    let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    serde_json::from_str(&text).expect("the configuration is JSON")
}

/// Exit code and the one line of the check, with `TRACER` and `TRACER_AGENT` set.
fn check(shell: &[&str], problem: &str, program: &str, agent: &str) -> (Option<i32>, String) {
    let mut command = match shell[0] {
        "busybox" => Command::new(tests::unpacked::busybox()),
        shell => Command::new(shell),
    };
    command
        .args(&shell[1..])
        .arg(folder().join("tracer.sh"))
        .arg(problem)
        .env("TRACER", program)
        .env("TRACER_AGENT", agent);
    let ended = run(&mut command, LIMIT);
    assert_eq!(ended.stderr, "", "{command:?}");
    let line = ended.stdout.strip_suffix('\n').expect("a line");
    assert!(!line.is_empty() && !line.contains('\n'), "{line}");
    let longest = configuration()["pluginConfig"]["max_output_length"].clone();
    let longest = longest.as_u64().expect("a number");
    assert!(line.len() as u64 <= longest, "more than {longest}: {line}");
    (ended.status.code(), line.to_owned())
}

/// A program that prints this text, as a command line.
fn printing(folder: &Path, text: &str) -> String {
    let path = folder.join("tracer");
    fs::write(&path, format!("cat <<'END'\n{text}\nEND\n")).expect("files can be written");
    format!("sh {}", path.display())
}

#[test]
fn recorded_verdicts_give_their_condition_and_reason() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    for (name, codes, start) in [
        ("overflow", [1, 0], "The IPv4 neighbour table is full"),
        ("table-fills", [0, 1], ""),
        ("server", [0, 0], ""),
    ] {
        let path = repository(&format!(
            "tracer-diagnosis/recordings/node/{name}.recording"
        ));
        let verdict = run(
            tracer().args(["why", "--output=json", "--from"]).arg(path),
            LIMIT,
        );
        assert!(verdict.status.success(), "{verdict:#?}");
        let program = printing(folder.path(), &verdict.stdout);
        for shell in SHELLS {
            for (problem, expected) in ["sick", "warning"].into_iter().zip(codes) {
                let (code, line) = check(shell, problem, &program, "none");
                assert_eq!(code, Some(expected), "{name}, {problem}: {line}");
                assert!(line.starts_with(start), "{name}, {problem}: {line}");
            }
        }
    }
}

#[test]
fn without_an_agent_the_state_is_unknown() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let agent = format!("unix:{}/api.sock", folder.path().display());
    let program = tracer_path().display().to_string();
    for (problem, unknown) in UNKNOWN {
        let (code, line) = check(SHELLS[0], problem, &program, &agent);
        assert_eq!(code, Some(unknown), "{problem}: {line}");
        assert!(line.contains("agent"), "{line}");
    }
}

/// What the recordings lack: quotes in a sentence, a missing hook, a pod's own fault, and output that is no verdict.
#[test]
fn only_a_clear_fault_of_the_node_sets_the_condition() {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let odd = r#"lookups of "a\b" die (5 %, 1 of 20), {so}."#;
    let verdict = |rule: &str, unknown: &[&str]| {
        let verdict = json!({
            "node": "n1", "health": "sick", "sentences": [odd, "Another."],
            "findings": [{"rule": rule, "weight": "node", "sentence": odd, "next": "x"}],
            "unknown": unknown,
        });
        serde_json::to_string_pretty(&verdict).expect("JSON")
    };
    let blind = ["lookups: the hook dns is unavailable: no BTF"];
    let no_verdict = "tracer why wrote something else than a verdict";
    for (text, code, line) in [
        (verdict("table-full", &blind), 1, odd),
        (verdict("dns-killed-here", &[]), 0, odd),
        (verdict("dns-killed-here", &blind), 2, odd),
        (verdict("table-thrashes", &[]), 0, odd),
        ("{}".to_owned(), 2, no_verdict),
    ] {
        let program = printing(folder.path(), &text);
        for shell in SHELLS {
            let found = check(shell, "sick", &program, "none");
            assert_eq!(found, (Some(code), line.to_owned()), "{text}");
        }
    }
}

/// As node-problem-detector reads it.
#[test]
fn configuration_refers_to_existing_scripts_and_conditions() {
    let configuration = configuration();
    let rules = configuration["rules"].as_array().expect("rules");
    assert_eq!(rules.len(), 2);
    for rule in rules {
        let script = Path::new(rule["path"].as_str().expect("a path"));
        let script = folder().join(script.file_name().expect("a name"));
        assert!(script.is_file(), "{}", script.display());
        let problem = rule["args"][0].as_str().expect("an argument");
        assert!(["sick", "warning"].contains(&problem), "{problem}");
        if rule["type"] == "permanent" {
            assert_eq!(rule["condition"], configuration["conditions"][0]["type"]);
        }
    }
}
