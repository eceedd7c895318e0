//! `tracer record` against a running agent, and `tracer why --from` with its files.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tests::dns::{A, Client, Lookup, Server};
use tests::process::{Ended, run, tracer, tracer_path, without_settings};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const LIMIT: Duration = Duration::from_secs(30);
const LOOKUPS: usize = 12;

/// An agent that has seen a server refuse the lookups of a pod.
struct Scene {
    agent: Agent,
    /// `NS/NAME`.
    pod: String,
    server: String,
    folder: TempDir,
    // Last: it holds the lock.
    _lab: Lab,
}

impl Scene {
    fn new() -> Self {
        let lab = Lab::new();
        let pod = lab.pod("basket", 1, 1);
        let at = pod.hub(Family::V4);
        let _server = Server::start(&lab.hub, &[at]);
        let agent = Agent::start(&["--window", "5m"]);
        let client = Client::with_timeout(Duration::from_secs(2));
        let lookup = |n| Lookup::new(format!("refused-{n}.secret.test"), A, at);
        let tally = client.run(&pod, (0..LOOKUPS).map(lookup).collect());
        assert_eq!(tally.outcome("refused"), LOOKUPS as u64, "{tally:?}");
        eventually(LIMIT, || {
            let events = agent.past_events();
            let counted = &agent.snapshot()["total"]["dns"]["outcomes"]["refused"];
            let is_known = *counted == LOOKUPS && events.matches("secret.test").count() == LOOKUPS;
            ensure(is_known, || format!("{counted} counted; events:\n{events}"))
        });
        Self {
            agent,
            pod: format!("(netns)/{}", pod.netns.name()),
            server: at.to_string(),
            folder: tempfile::tempdir().expect("temporary folders can be made"),
            _lab: lab,
        }
    }

    fn record(&self, flags: &[&str]) -> String {
        let address = self.agent.address();
        output(tracer().args(["record", "--agent", &address]).args(flags))
    }

    /// Saves a file, and returns its path.
    fn save(&self, text: &str) -> String {
        let path = self.folder.path().join("node.recording");
        fs::write(&path, text).expect("the file can be written");
        path.display().to_string()
    }
}

fn output(command: &mut Command) -> String {
    let ended = run(command, LIMIT);
    assert!(
        ended.status.success() && ended.stderr.is_empty(),
        "{ended:#?}"
    );
    ended.stdout
}

fn why_from(path: &str, arguments: &[&str]) -> Ended {
    run(
        tracer().args(["why", "--from", path]).args(arguments),
        LIMIT,
    )
}

fn verdict(path: &str, pod: Option<&str>) -> Value {
    let text = output(
        tracer()
            .args(["why", "--output=json", "--from", path])
            .args(pod),
    );
    serde_json::from_str(&text).expect("the verdict is JSON")
}

/// Health, and the rule and weight of each finding.
fn summary(verdict: &Value) -> Vec<&Value> {
    let findings = verdict["findings"].as_array().expect("they are a list");
    assert!(!findings.is_empty(), "{verdict:#}");
    let findings = findings.iter().flat_map(|f| [&f["rule"], &f["weight"]]);
    findings.chain([&verdict["health"]]).collect()
}

#[test]
fn recordings_of_a_running_agent_can_be_judged() {
    let scene = Scene::new();
    a_recording_gives_the_same_verdict_as_the_agent(&scene);
    a_redacted_recording_has_the_findings_but_no_names(&scene);
    cut_and_foreign_files_give_an_error_and_no_verdict(&scene);
    scene.agent.stop_cleanly();
}

fn a_recording_gives_the_same_verdict_as_the_agent(scene: &Scene) {
    let path = scene.save(&scene.record(&[]));
    for pod in [None, Some(&*scene.pod)] {
        let (live, saved) = (scene.agent.why(pod), verdict(&path, pod));
        assert_eq!(summary(&live), summary(&saved));
    }
    let saved = verdict(&path, None);
    let hit = saved["findings"][0]["hit"].to_string();
    assert!(hit.contains("12 of 12"), "{saved:#}");
    why_from(&path, &["shop/nobody"]).assert_refused(1, &["shop/nobody", "node lab"]);

    let expected = output(tracer().args(["why", "--from", &path]));
    let mut pipe = Command::new("sh");
    without_settings(&mut pipe);
    pipe.args(["-c", r#"gzip < "$1" | "$2" why --from -"#, "sh", &path]);
    assert_eq!(output(pipe.arg(tracer_path())), expected);
}

fn a_redacted_recording_has_the_findings_but_no_names(scene: &Scene) {
    let plain = scene.record(&[]);
    let expected = verdict(&scene.save(&plain), None);

    let redacted = scene.record(&["--redact"]);
    for secret in ["basket", "secret", "\"lab\"", &scene.server] {
        assert!(
            plain.contains(secret) && !redacted.contains(secret),
            "{secret}: {redacted}"
        );
    }
    let found = verdict(&scene.save(&redacted), None);
    assert_eq!(summary(&found), summary(&expected));

    let without_names = scene.record(&["--redact-names"]);
    assert!(
        without_names.contains("basket") && !without_names.contains("secret"),
        "{without_names}"
    );
}

fn cut_and_foreign_files_give_an_error_and_no_verdict(scene: &Scene) {
    let whole = scene.record(&[]);
    let last_line = whole.trim_end().rfind('\n').expect("it has lines") + 1;
    let newer = whole.replacen("\"tracer_recording\":1", "\"tracer_recording\":3", 1);
    for (text, words) in [
        (&whole[..last_line], "cut off"),
        (&whole[..whole.len() / 2], "cut off"),
        ("", "empty"),
        (&scene.agent.snapshot().to_string(), "not a recording"),
        (&newer, "newer tracer"),
    ] {
        let path = scene.save(text);
        why_from(&path, &[]).assert_refused(1, &[&path, words]);
    }
}
