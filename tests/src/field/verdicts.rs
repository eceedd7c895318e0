//! Compares verdicts with what is true. A wrong verdict does not end the replay, so that one run shows all of them.

use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use serde_json::Value;

use super::{Case, Host, causes, shell};
use crate::Agent;
use crate::health::{has_fault, has_no_failure, has_no_fault};
use crate::process::{run, tracer, tracer_path};
use crate::tmux::Terminal;
use crate::wait::{ensure, eventually, patient};

/// The agent has read all counters and events after this time.
const SOON: Duration = Duration::from_secs(5);
/// The limit for evidence that takes the agent several readings.
const LATER: Duration = Duration::from_secs(25);
/// The pause between two rounds of traffic, and the shortest between two questions.
const INTERVAL: Duration = Duration::from_millis(150);

#[derive(Debug, Default)]
pub(super) struct Results {
    faults: Mutex<Vec<String>>,
    /// Pods that `tracer why` has reported.
    reported: Mutex<Vec<String>>,
}

impl Results {
    /// Waits for a condition, and records a fault if it does not come true.
    fn check(&self, condition: impl Fn() -> Result<(), String>) -> bool {
        // The first fault has given the agent enough time.
        let is_first = self.faults.lock().expect("no holder panics").is_empty();
        let limit = if is_first { SOON } else { Duration::ZERO };
        repeat(limit, || (), condition)
            .map_err(|fault| self.faults.lock().expect("no holder panics").push(fault))
            .is_ok()
    }

    /// The same after repeating `traffic` for up to `limit`.
    fn check_after(
        &self,
        limit: Duration,
        traffic: impl FnMut(),
        condition: impl Fn() -> Result<(), String>,
    ) -> bool {
        repeat(limit, traffic, &condition).is_ok() || self.check(condition)
    }

    /// Panics if a verdict was wrong, or `tracer top` disagrees.
    pub fn finish(&self, agent: &Agent, hosts: &[Host]) {
        if let Some(folder) = env::var_os("TRACER_RECORD") {
            record(agent, hosts, Path::new(&folder));
        }
        let faults = self.faults.lock().expect("no holder panics");
        assert!(faults.is_empty(), "{}", faults.join("\n"));

        let reported = self.reported.lock().expect("no holder panics");
        if reported.is_empty() {
            return;
        }
        let folder = tempfile::tempdir().expect("temporary folders can be made");
        let terminal = Terminal::open(220, 50, folder.path());
        terminal.type_line(&format!(
            "{} top --interval 200ms --agent {}",
            tracer_path().display(),
            agent.address()
        ));
        for pod in reported.iter() {
            let rows = ['★', '●', '○'].map(|mark| format!("{mark} {pod}"));
            terminal.wait(
                |screen| rows.iter().any(|row| screen.contains(row)),
                &format!("a mark for {pod}"),
            );
        }
    }
}

fn ask(agent: &Agent, arguments: &[&str]) -> String {
    let mut command = tracer();
    command.args(arguments).args(["--agent", &agent.address()]);
    run(&mut command, Duration::from_secs(10)).stdout
}

/// Saves the verdicts and the table as text. [`Agent::stop_cleanly`] saves the evidence.
fn record(agent: &Agent, hosts: &[Host], folder: &Path) {
    let test = thread::current()
        .name()
        .unwrap_or("case")
        .replace("::", "-");
    let mut verdicts = ask(agent, &["why"]);
    verdicts.extend(hosts.iter().map(|host| ask(agent, &["why", &host.name])));
    fs::create_dir_all(folder).expect("TRACER_RECORD is a folder");
    for (extension, text) in [
        ("txt", verdicts),
        ("top", ask(agent, &["top", "--once", "--interval", "100ms"])),
    ] {
        fs::write(folder.join(format!("{test}.{extension}")), text)
            .expect("TRACER_RECORD is a folder");
    }
}

/// The findings about current failures: each as the id of its cause in brackets, and its sentence in lower case.
fn sentences(verdict: &Value) -> Vec<String> {
    let findings = verdict["findings"].as_array().into_iter().flatten();
    findings
        .filter(|finding| finding["weight"] != "past")
        .filter_map(|finding| Some((finding["cause"].as_str()?, finding["sentence"].as_str()?)))
        .map(|(cause, sentence)| format!("[{cause}] {}", sentence.to_lowercase()))
        .collect()
}

fn has(text: &str, words: &str) -> bool {
    words.split('|').any(|words| text.contains(words))
}

/// The one of the [`causes`] among these words. Without one, the cause must be unknown.
fn cause<'a>(words: &[&'a str]) -> &'a str {
    let is_id = |words: &&str| words.starts_with('[') && words.ends_with(']');
    words.iter().copied().find(is_id).unwrap_or(causes::UNKNOWN)
}

/// Checks that the verdict has these findings and no others, each with its cause and all its words.
fn compare(verdict: &Value, expected: &[&[&str]]) -> Result<(), String> {
    let found = sentences(verdict);
    let fault = |what: String| format!("{}: {what}: {found:#?}", verdict["pod"]);
    for words in expected {
        let has_all = |sentence: &String| {
            has(sentence, cause(words)) && words.iter().all(|words| has(sentence, words))
        };
        if !found.iter().any(has_all) {
            return Err(fault(format!(
                "no finding has {} and {words:?}",
                cause(words)
            )));
        }
    }
    // Failures that show no outage may stand beside them.
    let findings = verdict["findings"].as_array().into_iter().flatten();
    let is_fault = |finding: &&Value| finding["weight"] != "past" && finding["weight"] != "few";
    ensure(findings.filter(is_fault).count() <= expected.len(), || {
        fault(format!("expected {} findings", expected.len()))
    })
}

/// Checks that a finding of the verdict has these words.
fn mentions(verdict: &Value, words: &str) -> Result<(), String> {
    let found = sentences(verdict);
    ensure(has(&found.concat(), words), || {
        let subject = verdict["pod"].as_str().unwrap_or("the node");
        format!("{subject}: no finding has {words:?}: {found:#?}")
    })
}

/// Checks that the pod has no finding, and the right state.
fn healthy(host: &Host, verdict: &Value, is_right: fn(&Value) -> bool) -> Result<(), String> {
    compare(verdict, &[])?;
    ensure(is_right(verdict), || format!("{}: {verdict}", host.name))
}

impl Case<'_> {
    /// Null until the agent has seen traffic of the pod.
    pub fn why(&self, host: &Host) -> Value {
        let text = ask(self.agent, &["why", &host.name, "--output", "json"]);
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Expects one finding for the pod, with all these words, of which one may be from [`causes`]. The verdict on the node must
    /// name the cause too.
    pub fn expect(&self, host: &Host, words: &[&str]) {
        self.expect_each(host, &[words]);
    }

    /// The same for several findings.
    pub fn expect_each(&self, host: &Host, findings: &[&[&str]]) {
        if self.results.check(|| compare(&self.why(host), findings)) {
            self.expect_reported(host, findings);
        }
    }

    /// Expects that the verdict on the node names the causes of these findings, and that `tracer top` marks the pod.
    fn expect_reported(&self, host: &Host, findings: &[&[&str]]) {
        self.results.check(|| {
            let verdict = self.agent.why(None);
            findings
                .iter()
                .try_for_each(|words| mentions(&verdict, cause(words)))
        });
        let mut reported = self.results.reported.lock().expect("no holder panics");
        reported.push(host.name.clone());
    }

    /// Expects that the pod has failed calls and these findings. Does not check the verdict on the node.
    pub fn expect_if_asked(&self, host: &Host, findings: &[&[&str]]) {
        self.results.check(|| {
            let verdict = self.why(host);
            compare(&verdict, findings)?;
            ensure(!has_no_failure(&verdict), || verdict.to_string())
        });
    }

    /// Expects no finding and no failed call for the pod. Call it after [`Case::expect`] for another pod, which shows that the
    /// agent is up to date.
    pub fn expect_fine(&self, host: &Host) {
        self.results
            .check(|| healthy(host, &self.why(host), has_no_failure));
    }

    /// The same for a pod with calls that fail, although no fact shows an outage.
    pub fn expect_no_fault(&self, host: &Host) {
        self.results
            .check(|| healthy(host, &self.why(host), has_no_fault));
    }

    /// Expects that the pod has no fault, and that its first finding has this one of the [`causes`] and needs no action.
    pub fn expect_harmless(&self, host: &Host, cause: &str) {
        let verdict = eventually(4 * SOON, || {
            let verdict = self.why(host);
            let first = &verdict["findings"][0];
            let id = format!("[{}]", first["cause"].as_str().unwrap_or_default());
            ensure(
                id == cause && (first["weight"] == "past" || first["weight"] == "few"),
                || verdict.to_string(),
            )
            .map(|()| verdict)
        });
        if healthy(host, &verdict, has_no_fault).is_err() {
            self.expect_no_fault(host);
        }
    }

    /// Expects that the node has no finding that needs action, and has never had one above `info`. Call it after [`Case::expect_harmless`].
    pub fn expect_no_alarm(&self) {
        self.results.check(|| {
            let verdict = self.agent.why(None);
            compare(&verdict, &[])?;
            let history = self.agent.api("GET", "/api/v1/findings").body;
            let history: Value = serde_json::from_str(&history).map_err(|e| e.to_string())?;
            let mut entries = history["entries"].as_array().into_iter().flatten();
            let alarm = entries.find(|entry| entry["severity"] != "info");
            ensure(alarm.is_none(), || format!("the history has {alarm:?}"))
        });
    }

    /// Expects that nothing fails for the pod yet, and that its verdict warns of this one of the [`causes`].
    pub fn expect_warning(&self, host: &Host, cause: &str) {
        self.results.check(|| {
            let verdict = self.why(host);
            compare(&verdict, &[&[cause]])?;
            ensure(
                verdict["health"] == "warning" && has_fault(&verdict),
                || verdict.to_string(),
            )
        });
    }

    /// Repeats `traffic` until the verdict on the node has a finding with all these words, and expects that within 25 s.
    pub fn expect_on_node_after(&self, words: &[&str], mut traffic: impl FnMut()) {
        eventually(LATER, || {
            traffic();
            let found = sentences(&self.agent.why(None));
            let has_all = |sentence: &String| words.iter().all(|words| has(sentence, words));
            ensure(found.iter().any(has_all), || {
                format!("no finding has {words:?}: {found:#?}")
            })
        });
    }

    /// Expects that no finding of the node has these words.
    pub fn expect_not_on_node(&self, words: &str) {
        let found = sentences(&self.agent.why(None)).concat();
        self.results.check(|| {
            ensure(!has(&found, words), || {
                format!("{words:?} is wrong: {found}")
            })
        });
    }

    /// Repeats `traffic` until the pod's only finding has all these words.
    pub fn expect_after(&self, host: &Host, words: &[&str], traffic: impl FnMut()) {
        self.expect_within(LATER, host, words, traffic);
    }

    /// Like [`Case::expect_after`], with `limit` instead of 25 s.
    pub fn expect_within(
        &self,
        limit: Duration,
        host: &Host,
        words: &[&str],
        traffic: impl FnMut(),
    ) {
        let is_found = || compare(&self.why(host), &[words]);
        if self.results.check_after(limit, traffic, is_found) {
            self.expect_reported(host, &[words]);
        }
    }

    /// Waits up to 25 s until the pod has these findings.
    pub fn expect_after_all(&self, host: &Host, findings: &[&[&str]]) {
        let are_found = || compare(&self.why(host), findings);
        repeat(LATER, || (), are_found).unwrap_or_else(|fault| panic!("{fault}"));
        self.expect_reported(host, findings);
    }

    /// Saves the evidence of this moment, if `TRACER_RECORD` is set.
    pub fn save_recording(&self, moment: &str) {
        self.agent.save_recording(Some(moment));
    }

    /// Expects that neither the findings of the pod nor its next command have these words.
    pub fn expect_not(&self, host: &Host, words: &str) {
        let verdict = self.why(host);
        let text = format!(
            "{}; next: {}",
            sentences(&verdict).concat(),
            verdict["next"]
        );
        self.results.check(|| {
            ensure(!has(&text, words), || {
                format!("{}: {words:?} is wrong:{text}", host.name)
            })
        });
    }

    /// Expects this next command for the pod, and runs it on the node.
    pub fn fix(&self, host: &Host, command: &str) {
        self.results.check(|| {
            let verdict = self.why(host);
            let next = verdict["next"].as_str().unwrap_or_default();
            ensure(next == command, || {
                format!("{}: next is `{next}`, not `{command}`", host.name)
            })
        });
        shell(self.node, command);
    }

    /// Waits until the verdict on the pod no longer has these words.
    pub fn await_end_of(&self, host: &Host, words: &str) {
        self.results.check(|| {
            let text = sentences(&self.why(host)).concat();
            ensure(!has(&text, words), || {
                format!("{}: {words:?} is over:{text}", host.name)
            })
        });
    }

    /// Repeats `traffic` until the verdict on the pod has these words, for evidence that takes the agent some seconds. The
    /// test fails if 25 s of traffic are not enough.
    pub fn repeat_until(&self, host: &Host, words: &str, traffic: impl FnMut()) {
        self.repeat_within(LATER, host, words, traffic);
    }

    /// The same with another limit.
    pub fn repeat_within(&self, limit: Duration, host: &Host, words: &str, traffic: impl FnMut()) {
        let is_found = || mentions(&self.why(host), words);
        self.results.check_after(limit, traffic, is_found);
    }

    /// The same until the verdict on the node names the pod.
    pub fn repeat_until_alarm(&self, host: &Host, traffic: impl FnMut()) {
        let is_named = || mentions(&self.agent.why(None), &host.name);
        self.results.check_after(LATER, traffic, is_named);
    }
}

/// Repeats `traffic` until the condition holds, or returns its error at the limit. Each question starts a process, so the
/// time between questions grows to a second, while the traffic keeps its pace.
fn repeat(
    limit: Duration,
    mut traffic: impl FnMut(),
    condition: impl Fn() -> Result<(), String>,
) -> Result<(), String> {
    let began = Instant::now();
    let mut next_question = Duration::ZERO;
    loop {
        traffic();
        let waited = began.elapsed();
        let is_last = waited >= patient(limit);
        if is_last || waited >= next_question {
            let result = condition();
            if is_last || result.is_ok() {
                return result;
            }
            next_question = waited + (waited / 2).min(Duration::from_secs(1));
        }
        thread::sleep(INTERVAL);
    }
}
