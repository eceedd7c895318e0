//! The schemas of the public output types, checked against recordings, and the text of verdicts: in the README and on a terminal.

use std::{
    fs,
    process::{Command, Stdio},
};

use schemars::JsonSchema;
use serde_json::Value;
use tracer_diagnosis::{
    Verdict, recordings,
    timeline::{since, timelines},
};
use tracer_model::{
    event::Event, history::FindingHistory, question::OfCluster, snapshot::Snapshot,
};
use tracer_reference::{files, schema};

/// The recording behind the README's verdict.
const TRACED: &str = "places/traced-eks-network-request-connects-ipv4-two_nodes-pod_address-all-route_tap-underlay_in.recording.gz";

fn why(recording: &str, output: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tracer"));
    command.args(["why", "--output", output, "--from"]);
    let ended = command
        .arg(recordings::cluster_folder().join(recording))
        .output()
        .unwrap();
    assert!(ended.status.success(), "{recording}: {ended:?}");
    String::from_utf8(ended.stdout).unwrap()
}

#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only its schema is used")]
enum Line {
    Event(Box<Event>),
    Note(Note),
}

#[derive(JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(dead_code, reason = "only its schema is used")]
enum Note {
    /// The reader was too slow, and has missed events. This line has no other fields.
    Missed {
        /// RFC 3339, UTC.
        time: String,
        /// The node's name.
        node: String,
        /// The number of missed events.
        count: u64,
    },
}

#[test]
fn reference_of_outputs() {
    schema::expect::<OfCluster<Verdict>>("verdict", "`tracer why` and `kubectl tracer why`");
    schema::expect::<OfCluster<tracer_diagnosis::calls::view::View>>(
        "calls",
        "`tracer calls` and `kubectl tracer calls`",
    );
    schema::expect::<OfCluster<tracer_diagnosis::calls::period::View>>(
        "calls-period",
        "`calls --since` and `calls --at`",
    );
    schema::expect::<OfCluster<timelines::Json>>(
        "timeline",
        "`kubectl tracer why --since` and `--at` for several nodes",
    );
    schema::expect::<since::Json>("node-timeline", "`why --since` for one node or pod");
    schema::expect::<FindingHistory>("history", "`why --at` and `/api/v1/findings`");
    schema::expect::<Line>(
        "event",
        "`tracer events` and `/api/v1/events`, one object per line",
    );
    schema::expect::<tracer_model::each::Line>("calls-each", "`calls --each`, one object per line");
    schema::expect::<Snapshot>("snapshot", "`/api/v1/snapshot`");
    schema::expect::<tracer_collector::doctor::Report>("doctor", "`tracer doctor`");
}

#[test]
fn reference_of_the_example_in_the_readme() {
    let traced = why(TRACED, "text");
    let (start, _) = traced.split_once("  when ").unwrap();
    files::expect_block("README.md", "a trace", &format!("```text\n{start}```"));
}

#[test]
fn text_fits_a_terminal_and_has_colour_only_there() {
    let on_terminal = |output: &str, no_colour: &str| {
        let line = r#"stty cols 60 rows 24; exec "$BINARY" why --output $FORMAT --from "$FILE""#;
        let mut script = Command::new("script");
        script.args(["-qec", line, "/dev/null"]);
        script.env("FILE", recordings::cluster_folder().join(TRACED));
        script.envs([
            ("BINARY", env!("CARGO_BIN_EXE_tracer")),
            ("FORMAT", output),
            ("TERM", "xterm"),
            ("NO_COLOR", no_colour),
        ]);
        let mut script = script
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let _keys = script.stdin.take();
        let ended = script.wait_with_output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        String::from_utf8(ended.stdout)
            .unwrap()
            .replace("\r\n", "\n")
    };
    let longest = |text: &str| {
        let prose = text.lines().filter(|line| !line.starts_with("  check "));
        prose.map(str::len).max().unwrap()
    };
    let (narrow, piped) = (on_terminal("text", "1"), why(TRACED, "text"));
    assert!(
        longest(&narrow) <= 60 && !narrow.contains('\x1b'),
        "{narrow}"
    );
    assert!(longest(&piped) > 90 && !piped.contains('\x1b'), "{piped}");
    assert!(on_terminal("text", "").contains("\x1b[1;31mBROKEN"));
    assert_eq!(on_terminal("json", ""), why(TRACED, "json"));
}

#[test]
fn verdicts_of_the_recorded_clusters_fit_their_schema() {
    let files = fs::read_dir(recordings::cluster_folder()).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let verdicts = names
        .filter(|name| name.contains(".recording"))
        .map(|name| why(&name, "json"));
    schema::assert_fits(
        "verdict",
        verdicts.map(|text| serde_json::from_str::<Value>(&text).unwrap()),
    );
}

#[test]
fn recorded_snapshots_and_events_fit_their_schemas() {
    let all: Vec<_> = recordings::names()
        .iter()
        .map(|name| recordings::text(name))
        .collect();
    // Snapshots of older agents lack fields, so they are written again.
    let snapshots = all
        .iter()
        .map(|of| serde_json::from_str::<Snapshot>(&of.0).unwrap());
    schema::assert_fits("snapshot", snapshots);
    let events = all.iter().flat_map(|of| of.1.lines().step_by(10));
    schema::assert_fits(
        "event",
        events.map(|line| serde_json::from_str::<Value>(line).unwrap()),
    );
}
