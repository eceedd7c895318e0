//! `top` for several nodes, and its live view on this machine.

use std::{
    fs::{self, File},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use serde_json::json;
use tracer_diagnosis::query::saved::{self, Evidence};
use tracer_model::{
    recording::{Raw, Recording},
    snapshot::Pod,
};

use crate::{
    agents,
    cluster::{Ended, failing, hanging, quiet, quiet_recording, until, with_nodes},
    kubeconfigs::refuse_websockets,
    standin::{End, Exec, PLUGIN, Reply, Standin, agent, pod},
    terminal::Terminal,
};

/// Three nodes with the evidence of the recording `ten-faults`. `other` may answer in their place.
fn with_faults(other: impl Fn(&Exec) -> Option<Reply> + Send + 'static) -> Standin {
    let recordings = agents::recordings(&agents::bundle("ten-faults"));
    let cluster = Standin::start(move |exec| {
        other(exec).unwrap_or_else(|| agents::answer(exec, &recordings[&exec.pod]))
    });
    cluster.add(
        "pods",
        (1..=3).map(|n| agent(&format!("node{n}"), &format!("172.30.0.1{n}"))),
    );
    cluster
}

fn older(exec: &Exec) -> Option<Reply> {
    (exec.arguments[0] == "watch").then(|| failing(2, "error: unrecognized subcommand 'watch'"))
}

fn causes(verdict: &serde_json::Value) -> Vec<&str> {
    let findings = verdict["findings"].as_array().unwrap().iter();
    findings.map(|of| of["cause"].as_str().unwrap()).collect()
}

#[test]
fn table_has_the_findings_of_why_also_with_an_older_agent() {
    let cluster = with_faults(|exec| older(exec).filter(|_| exec.pod == "node2"));
    let (table, verdict) = (cluster.text("top"), cluster.verdict("-A"));
    let rows = table
        .lines()
        .skip_while(|line| !line.starts_with("WORKLOAD"))
        .skip(1);
    let rows = rows.take_while(|line| !line.is_empty());
    let shown: Vec<&str> = rows
        .map(|row| row.split_whitespace().nth(3).unwrap())
        .collect();
    assert_eq!(shown, causes(&verdict), "{table}");
    assert!(
        shown.len() > 5 && table.contains("1 older agent: "),
        "{table}"
    );
}

#[test]
fn table_has_the_doubts_of_why() {
    let name = "datagrams-miss-host-port.recording.gz";
    let file = tracer_diagnosis::recordings::cluster_folder().join(name);
    let (cluster, from) = (with_nodes(1), format!("--from {}", file.display()));
    let table = cluster.text(&format!("top --once {from}"));
    let verdict = cluster.verdict(&from);
    let doubts = verdict["doubts"].as_array().unwrap();
    let is_shown = |doubt: &serde_json::Value| table.contains(doubt.as_str().unwrap());
    assert!(!doubts.is_empty() && doubts.iter().all(is_shown), "{table}");
}

#[test]
fn refreshes_start_no_process_and_the_saved_recording_has_the_findings() {
    let cluster = with_faults(|_| None);
    let mut terminal = Terminal::open(&cluster, "top --interval 100ms --node-timeout 120");
    terminal.wait_for(&[
        "  live",
        "context: test  ",
        "UTC  3 nodes",
        "listens-on-loopback",
        "process-stopped",
    ]);
    until(|| cluster.state().input.len() >= 9);
    assert_eq!(
        cluster.execs(),
        ["node1: watch", "node2: watch", "node3: watch"]
    );
    terminal.press("/loopback\r\r");
    terminal.wait_for(&[
        "bound to",
        "127.0.0.1:8080",
        "last failures",
        "shop/to-inward",
    ]);
    terminal.press("R");
    let screen = terminal.wait_for(&["recorded in ./", ".recording"]);
    let name = screen.split("recorded in ").nth(1).unwrap().trim();
    terminal.press("q");
    assert_eq!(terminal.end().0, Some(0));
    until(|| cluster.state().running == 0);

    let file = [(name.to_owned(), File::open(cluster.path(name)))];
    let Evidence::Nodes(answers) = saved::read(file.into_iter(), None).unwrap() else {
        panic!("it has one node");
    };
    let saved = serde_json::to_value(answers.verdict().unwrap()).unwrap();
    assert_eq!(causes(&saved), causes(&cluster.verdict("-A")));
}

#[test]
fn the_saved_recording_of_a_namespace_has_no_other_tenant() {
    let cluster = with_faults(|_| None);
    cluster.add("pods", [pod("shop/to-inward", "node1")]);
    let mut terminal = Terminal::open(&cluster, "top -n shop --interval 100ms --node-timeout 120");
    terminal.wait_for(&["UTC  3 nodes", "listens-on-loopback", "process-stopped"]);
    terminal.press("R");
    let screen = terminal.wait_for(&["recorded in ./", ".recording"]);
    let name = screen.split("recorded in ").nth(1).unwrap().trim();
    terminal.press("q");
    assert_eq!(terminal.end().0, Some(0));

    let file = [(name.to_owned(), File::open(cluster.path(name)))];
    let Evidence::Nodes(answers) = saved::read(file.into_iter(), None).unwrap() else {
        panic!("it has one node");
    };
    let saved = serde_json::to_value(answers.verdict().unwrap()).unwrap();
    assert!(causes(&saved).contains(&"listens-on-loopback"), "{saved}");
    let other = "developer-asks-the-agent";
    assert!(agents::bundle("ten-faults").contains(other));
    assert!(answers.recorded_for.is_some() && !format!("{answers:?}").contains(other));
}

#[test]
fn verdict_fits_the_terminal_and_has_colour_only_there() {
    let cluster = with_faults(|_| None);
    let on_terminal = |no_colour: &str| {
        let line = format!(
            "stty cols 60 rows 24; exec {PLUGIN} why -A --trace 0 --node-timeout 120 2>/dev/null"
        );
        let mut script = cluster.command("script");
        script
            .args(["-qec", &line, "/dev/null"])
            .envs([("TERM", "xterm"), ("NO_COLOR", no_colour)]);
        let mut script = script.spawn().unwrap();
        let _keys = script.stdin.take();
        Ended::wait(script).assert(0, "").stdout
    };
    let (coloured, plain) = (on_terminal(""), on_terminal("1"));
    assert!(
        coloured.contains("\x1b[1;31mfails") && coloured.contains("\x1b[1;31mBROKEN"),
        "{coloured}"
    );
    let mut pieces = coloured.split("\x1b[");
    let first = pieces.next().unwrap().to_owned();
    assert_eq!(
        pieces.fold(first, |all, piece| all + piece.split_once('m').unwrap().1),
        plain
    );
    let is_command = |line: &&str| {
        ["  check ", "  change ", "  undo "]
            .iter()
            .any(|of| line.starts_with(of))
    };
    let longest = |text: &str| {
        text.lines()
            .filter(|line| !is_command(line))
            .map(str::len)
            .max()
            .unwrap()
    };
    assert!(longest(&plain) <= 60, "{plain}");
    let piped = cluster.text("why -A --trace 0");
    assert!(longest(&piped) > 90 && !piped.contains('\x1b'), "{piped}");
}

/// This terminal never reports the position of its cursor.
#[test]
fn the_live_view_goes_on_after_a_redraw() {
    let cluster = with_faults(|_| None);
    let mut terminal = Terminal::open(&cluster, "top -A");
    terminal.wait_for(&["listens-on-loopback"]);
    terminal.press("\x0c2");
    terminal.wait_for(&["NEIGHBOURS"]);
    terminal.press("q");
    assert_eq!(terminal.end().0, Some(0));
}

/// Which thread first reads from the closed terminal is a matter of chance.
#[test]
fn the_live_view_ends_when_its_terminal_is_gone() {
    let cluster = with_faults(|_| None);
    for _ in 0..5 {
        let terminal = Terminal::open(&cluster, "top -A --interval 100ms");
        terminal.wait_for(&["listens-on-loopback"]);
        let pid = fs::read_to_string(cluster.path("pid")).unwrap();
        drop(terminal);
        // The command line of a zombie is empty.
        until(|| {
            fs::read(format!("/proc/{}/cmdline", pid.trim()))
                .unwrap_or_default()
                .is_empty()
        });
    }
}

#[test]
fn live_view_works_through_kubectl() {
    let cluster = with_faults(|_| None);
    refuse_websockets(&cluster);
    let mut terminal = Terminal::open(&cluster, "top --node-timeout 120");
    terminal.wait_for(&["UTC  3 nodes", "listens-on-loopback"]);
    terminal.press("q");
    assert_eq!(terminal.end().0, Some(0));
    until(|| cluster.state().running == 0);
}

#[test]
fn silent_node_blocks_nothing_and_is_asked_again() {
    let cluster = with_nodes(3);
    let is_down = Arc::new(AtomicBool::new(true));
    let down = Arc::clone(&is_down);
    cluster.answer_with(move |exec| match &*exec.pod {
        "n2" => hanging(),
        "n3" if down.load(Ordering::Relaxed) => Reply::new("", End::Error("the kubelet is away")),
        _ => quiet(exec),
    });
    let mut terminal = Terminal::open(&cluster, "top -A --node-timeout 600");
    terminal.wait_for(&[
        "LOADING",
        "1 of 3 nodes",
        "no answer from n3: the kubelet is away",
    ]);
    is_down.store(false, Ordering::Relaxed);
    terminal.wait_for(&["2 of 3 nodes"]);
    terminal.press("2");
    terminal.wait_for(&["NEIGHBOURS", "~ n2", "it has not answered yet"]);
    terminal.press("\x03");
    assert_eq!(terminal.end().0, Some(0));
}

#[test]
fn expired_token_stops_only_new_connections() {
    let cluster = with_nodes(2);
    cluster.answer_with(|exec| match &*exec.pod {
        "n2" => failing(1, "error: no agent answers"),
        _ => quiet(exec),
    });
    let terminal = Terminal::open(&cluster, "top --interval 100ms --node-timeout 120");
    terminal.wait_for(&["1 of 2 nodes", "no answer from n2"]);
    cluster.refuse(401, &["/"]);
    terminal.wait_for(&["1 of 2 nodes", "no answer from n2: the API server"]);
    let asked = cluster.state().input.len();
    until(|| cluster.state().input.len() > asked + 2);
}

#[test]
fn missing_right_ends_the_view_with_its_name() {
    let cluster = with_nodes(2);
    cluster.refuse(403, &["/exec"]);
    let (code, message) = Terminal::open(&cluster, "top").end();
    assert!(
        code == Some(1) && message.contains("pods/exec"),
        "{message}"
    );
}

#[test]
fn namespace_in_a_large_cluster_asks_only_its_nodes() {
    let cluster = with_nodes(40);
    let table = cluster.text("top -n shop --once");
    assert!(table.starts_with("namespace shop  "), "{table}");
    assert_eq!(cluster.execs(), ["n1: watch", "n2: watch"]);
}

#[test]
fn view_of_one_node_saves_its_files_on_this_machine() {
    let cluster = with_faults(|exec| (exec.arguments[0] == "events").then(hanging));
    let mut terminal = Terminal::open(&cluster, "top node/node1 --node-timeout 120");
    terminal.wait_for(&[
        "this node only",
        "IPv4 neighbours",
        "shop/to-inward",
        "CONN%",
    ]);
    terminal.press("x");
    let screen = terminal.wait_for(&["exported to ./", ".json"]);
    let name = screen.split("exported to ").nth(1).unwrap().trim();
    let exported = fs::read_to_string(cluster.path(name)).unwrap();
    assert!(exported.contains("\"node\": \"node1\""), "{exported}");
}

#[test]
fn with_one_node_a_namespace_keeps_the_output_of_its_agent() {
    let cluster = with_nodes(1);
    assert_eq!(cluster.passed("top -n shop --once"), "top --once");
    assert_eq!(cluster.passed("doctor -n shop"), "doctor");
}

/// Two nodes with the Deployments `shop/cart` (one pod, on n1) and `shop/web`. The agent of n1 has figures of these pods of `shop`.
fn with_deployments(pods: &[&str], deleted: &[&str]) -> Standin {
    let mut snapshot = Recording::parse(&quiet_recording("n1")).unwrap().snapshot;
    let pod = |name: &&str| Pod {
        namespace: "shop".into(),
        pod: (*name).into(),
        ..Pod::default()
    };
    snapshot.pods = pods.iter().chain(deleted).map(pod).collect();
    snapshot.deleted_pods = deleted.iter().map(|of| format!("shop/{of}")).collect();
    let raw = Raw {
        snapshot: serde_json::to_string(&snapshot).unwrap(),
        ..Raw::default()
    };
    let (cluster, recording) = (with_nodes(2), raw.to_file().unwrap());
    cluster.answer_with(move |exec| match (&*exec.pod, &*exec.arguments[0]) {
        (_, "events") => hanging(),
        ("n1", _) => agents::answer(exec, &recording),
        _ => quiet(exec),
    });
    let deployment = |app| {
        let spec = json!({"selector": {"matchLabels": {"app": app}}});
        json!({"metadata": {"namespace": "shop", "name": app}, "spec": spec})
    };
    cluster.add("deployments", ["cart", "web"].map(deployment));
    cluster
}

#[test]
fn sort_with_a_workload_needs_one_pod_and_shows_its_node() {
    let cluster = with_deployments(&["cart"], &[]);
    let words = "top deploy/cart -n shop --sort p99 --node-timeout 120";
    Terminal::open(&cluster, words).wait_for(&["n1", "shop/cart", "by p99"]);
    assert_eq!(
        cluster.passed("top deploy/cart -n shop --sort p99 --once"),
        "top --sort p99 --once"
    );
    (cluster.run("top deploy/web -n shop --sort p99")).assert(2, "is for one pod or node");
}

#[test]
fn view_of_a_workload_keeps_its_deleted_pods() {
    let deleted = ["web-7d9f844775-mc688", "web-api-5c4b7f9d8b-q7r2m"];
    let cluster = with_deployments(&["cart", "web-1"], &deleted);
    let mut terminal = Terminal::open(&cluster, "top deploy/web -n shop --node-timeout 120");
    terminal.wait_for(&["UTC  2 nodes"]);
    terminal.press("4");
    let screen = terminal.wait_for(&["  POD  ", "shop/web-1 ", "mc688 (deleted)"]);
    assert!(
        screen.matches("(deleted)").count() == 1 && !screen.contains("cart"),
        "{screen}"
    );
}
