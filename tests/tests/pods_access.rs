//! The way to the API server: TLS, and whence the credentials come. None of them shows in a log.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use standin_apiserver::{StandinApiserver, TOKEN, kubeconfig_of};
use tempfile::TempDir;
use tests::Agent;
use tests::agent::run_refused;
use tests::doctor::{WITHOUT_PROGRAMS, run_doctor};
use tests::standin_tls::StandinTls;

/// The client's pauses between tries grow from 0.8 s to 30 s.
const SOON: Duration = Duration::from_secs(40);
const LOG_ALL: [&str; 2] = ["--log-level", "trace"];

fn await_pods(agent: &Agent, count: u64) {
    agent.await_pods("kubernetes", count, SOON);
}

/// The agent says all that it can, and has asked with the token.
fn assert_secret(server: &StandinApiserver, agent: &Agent) {
    let requests = server.take_requests();
    assert!(
        requests.iter().any(|head| head.contains(TOKEN)),
        "nobody asked with the token: {requests:?}"
    );
    let said = agent.stderr();
    assert!(!said.contains(TOKEN), "the token shows:\n{said}");
    for answer in [
        agent.api("GET", "/api/v1/snapshot"),
        agent.http("GET", "/metrics"),
    ] {
        assert!(!answer.body.contains(TOKEN), "the token shows");
    }
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("temporary folders can be made")
}

fn asks_a_program(server: &StandinApiserver, folder: &Path, script: &str) -> PathBuf {
    let user = json!({"exec": {
        "apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never",
        "command": "sh", "args": ["-c", script],
    }});
    let cluster = json!({"server": format!("http://{}", server.address)});
    kubeconfig_of(folder, &cluster, &user)
}

fn tls_connection_cut_mid_record_is_reopened(
    server: &StandinApiserver,
    tls: &StandinTls,
    agent: &Agent,
) {
    await_pods(agent, 1);
    for count in 2..=3 {
        tls.cut();
        // Half of what tells of it arrives.
        server.apply_pod(&format!("pod-{count}"), &format!("uid-{count}"), "10.9.0.2");
        await_pods(agent, count);
    }
}

#[test]
fn an_untrusted_certificate_is_rejected_and_a_cut_tls_connection_is_reopened() {
    let server = StandinApiserver::start();
    server.apply_pod("first", "uid-1", "10.9.0.1");
    let folders = [folder(), folder()];
    let [tls, other] = folders
        .each_ref()
        .map(|folder| StandinTls::start(folder.path(), server.address));
    let cluster = json!({
        "server": format!("https://{}", tls.address()),
        "certificate-authority": other.authority(),
    });
    let config = kubeconfig_of(folders[0].path(), &cluster, &json!({"token": TOKEN}));
    let agent = Agent::launch_watching(&config, &LOG_ALL);
    agent.await_readiness(SOON, 503, &["certificate"]);
    assert!(server.take_requests().is_empty(), "it has asked");
    // The file is renewed in place, as a kubelet's are.
    fs::copy(tls.authority(), other.authority()).expect("files can be copied");
    agent.await_readiness(Duration::from_mins(1), 200, &[]);
    tls_connection_cut_mid_record_is_reopened(&server, &tls, &agent);
    assert_secret(&server, &agent);
    agent.stop_cleanly();
}

/// The errors of the Kubernetes client quote the program's whole output, which may contain the token.
#[test]
fn output_of_a_failing_credential_program_is_never_shown() {
    let server = StandinApiserver::start();
    for (end, why) in [("exit 3", "exit status: 3"), ("exit 0", "ExecCredential")] {
        let folder = folder();
        let script = format!("echo {TOKEN}; echo {TOKEN} >&2; {end}");
        let config = asks_a_program(&server, folder.path(), &script);
        let variable = format!("KUBECONFIG={}", config.display());
        let agent = Agent::launch_watching(&config, &LOG_ALL);
        agent.await_readiness(SOON, 503, &[why]);
        let doctor = run_doctor(&[&WITHOUT_PROGRAMS[..], &["env", &variable]].concat(), &[]);
        assert!(doctor.stdout.contains(why), "{doctor:#?}");
        let ready = agent.http("GET", "/readyz").body;
        let snapshot = agent.api("GET", "/api/v1/snapshot").body;
        for said in [
            agent.stderr(),
            ready,
            snapshot,
            doctor.stdout,
            doctor.stderr,
        ] {
            assert!(!said.contains(TOKEN), "the token shows:\n{said}");
        }
        agent.stop_cleanly();
    }
}

/// The mistake is in the line with the token, so the error must not quote that line.
#[test]
fn a_broken_kubeconfig_is_refused_in_one_line_without_its_secrets() {
    let folder = folder();
    let path = folder.path().join("kubeconfig");
    let variable = format!("KUBECONFIG={}", path.display());
    let refused = |words: &[&str]| {
        let arguments = ["--node", "lab", "--pods", "kubernetes"];
        let ended = run_refused(&["env", &variable], &arguments);
        ended.assert_refused(2, words);
        assert!(!ended.stderr.contains(TOKEN), "{ended:#?}");
    };
    refused(&["KUBECONFIG", "No such file"]);
    let text = format!("kind: Config\nusers:\n- name: lab\n  user:\n    token: [{TOKEN}]\n");
    fs::write(&path, text).expect("files can be written");
    refused(&["KUBECONFIG", "line 5"]);
    fs::write(&path, "kind: Config\n").expect("files can be written");
    refused(&["KUBECONFIG", "context"]);
}
