//! `kubectl tracer top` in a real terminal, while six different things fail on two nodes.

use std::{env, ffi::OsStr, fmt::Write as _, path::Path};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tests::tmux::Terminal;
use xtask::disk;

use super::faults::{Fault, Servers, calls_by_name};
use crate::{
    api::{elements, text},
    objects::{deployment, pod},
    scene::Scene,
    wait,
};

/// Each client, the cause of its failures, and a word that only the complete verdict has.
const FAULTS: [(&str, &str, &str); 6] = [
    ("orders", "network-policy", "select"),
    ("cart", "service-selects-no-pod", "app=nobody"),
    ("checkout", "wrong-target-port", "targetPort"),
    ("report", "listens-on-loopback", "127.0.0.1:8080"),
    ("mailer", "requests-unread", "queue"),
    ("search", "service-name-misspelled", "svc.cluster.local"),
];

/// At both terminal sizes, each fault is on the first screen, and Enter opens its verdict.
/// `events` and `doctor` cover all nodes.
pub fn top_shows_six_faults(scene: &Scene) -> Result<()> {
    start_faults(scene)?;
    let within = ["-n", &scene.namespace];
    wait::until("`why` has all six", || {
        let verdict = scene.verdict(&["-n", &scene.namespace, "--trace=0"])?;
        let causes: Vec<&str> = elements(&verdict["findings"])
            .iter()
            .map(|of| text(&of["cause"]))
            .collect();
        ensure!(
            FAULTS.iter().all(|(_, cause, _)| causes.contains(cause)),
            "{causes:?}"
        );
        Ok(())
    })?;
    let folder = tempfile::tempdir()?;
    for (width, height) in [(80, 24), (160, 50)] {
        let terminal = Terminal::open(width, height, folder.path());
        start_top(scene, &terminal, folder.path())?;
        check_findings(&terminal, &format!("{width}x{height}"))?;
        if width == 160 {
            check_deleted_pod(scene, &terminal)?;
        }
        terminal.press(&["q"]);
        shows(&terminal, &["ended=0"])?;
    }

    let events = scene.ask(
        &[
            &["events", "--since=20s", "--for=1s", "-ojson"],
            &within[..],
        ]
        .concat(),
    )?;
    let events: Vec<Value> = events
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?;
    ensure!(
        events
            .iter()
            .all(|of| of["pod"]["namespace"] == scene.namespace)
    );
    for node in ["node1", "node3"] {
        ensure!(
            events.iter().any(|of| of["node"] == node),
            "{node} has sent no event"
        );
    }
    let doctor = scene.ask(&["doctor"])?;
    ensure!(
        doctor.lines().filter(|row| row.starts_with("node")).count() == 3,
        "{doctor}"
    );
    Ok(())
}

fn start_faults(scene: &Scene) -> Result<()> {
    let servers = Servers {
        node: 2,
        are_deployments: false,
    };
    let faults = [
        ("database", "database", Fault::Policy),
        ("payments", "nobody", Fault::NoPod),
        ("prices", "prices", Fault::WrongTargetPort),
        ("archive", "archive", Fault::Loopback),
        ("smtp", "smtp", Fault::Hang),
    ];
    let mut clients = servers.start(scene, &faults)?;
    clients.push(calls_by_name(&["databsae:80"]));
    for (place, ((name, ..), command)) in FAULTS.iter().zip(&clients).enumerate() {
        let node = if place < 2 { 3 } else { 1 };
        scene.apply(&deployment(&pod(name, node, command), 1))?;
    }
    Ok(())
}

/// The plugin's command has its own environment, so a script starts it.
fn start_top(scene: &Scene, terminal: &Terminal, folder: &Path) -> Result<()> {
    // Set the interval, because a debug build of the agent would request long pauses.
    let flags = ["--interval=3s", "--node-timeout=60"];
    let command = scene.plugin(&[&["top", "-n", &scene.namespace], &flags[..]].concat());
    let quoted = |word: &OsStr| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"));
    let mut script = "exec env -i TERM=$TERM LC_ALL=C.UTF-8".to_owned();
    for (name, value) in command.get_envs() {
        write!(
            script,
            " {}={}",
            quoted(name),
            quoted(value.unwrap_or_default())
        )?;
    }
    for word in [command.get_program()]
        .into_iter()
        .chain(command.get_args())
    {
        write!(script, " {}", quoted(word))?;
    }
    disk::write(folder.join("top.sh"), script)?;
    terminal.type_line("sh top.sh; echo ended=$?");
    Ok(())
}

fn shows(terminal: &Terminal, words: &[&str]) -> Result<String> {
    wait::until(&format!("top shows {words:?}"), || {
        let pane = terminal.pane();
        ensure!(words.iter().all(|word| pane.contains(word)), "\n{pane}");
        Ok(pane)
    })
}

/// With `TRACER_PANES`, keeps the screen for a picture.
fn keep(terminal: &Terminal, name: &str) -> Result<()> {
    env::var_os("TRACER_PANES").map_or(Ok(()), |folder| {
        disk::write(
            Path::new(&folder).join(format!("cluster-{name}.ansi")),
            terminal.painted(),
        )
    })
}

fn check_findings(terminal: &Terminal, size: &str) -> Result<()> {
    // The row of a fault has its workload and its cause.
    let place = |pane: &str, name: &str, cause: &str| {
        let mut rows = pane
            .lines()
            .filter(|line| line.starts_with(['★', '●', '○']));
        let words = [&format!("/{name} "), cause];
        rows.position(|row| words.iter().all(|word| row.contains(word)))
    };
    wait::until("all six are on the first screen", || {
        let pane = terminal.pane();
        ensure!(
            FAULTS
                .iter()
                .all(|(name, cause, _)| place(&pane, name, cause).is_some()),
            "\n{pane}"
        );
        Ok(())
    })?;
    keep(terminal, &format!("findings-{size}"))?;
    // The order must not change while the cursor moves.
    terminal.press(&["Space"]);
    let pane = shows(terminal, &["FROZEN"])?;
    // All connects of this pod are refused.
    let refused = pane.lines().find(|row| row.contains("listens-on-loopback"));
    ensure!(refused.is_some_and(|row| row.contains(" 100 ")), "\n{pane}");
    for (name, cause, word) in FAULTS {
        let place = place(&pane, name, cause).with_context(|| format!("no {name} in\n{pane}"))?;
        terminal.press(&[&["g"], &vec!["j"; place][..], &["Enter"]].concat());
        shows(
            terminal,
            &[&format!("[{cause}]"), word, "  why  ", "last failures"],
        )?;
        keep(terminal, &format!("{cause}-{size}"))?;
        terminal.press(&["BSpace"]);
    }
    terminal.press(&["Space", "2"]);
    shows(terminal, &["NEIGHBOURS", "node1", "node2", "node3"])?;
    keep(terminal, &format!("nodes-{size}"))
}

fn check_deleted_pod(scene: &Scene, terminal: &Terminal) -> Result<()> {
    terminal.press(&["4"]);
    let pane = shows(terminal, &["  POD  ", "/smtp "])?;
    ensure!(!pane.contains("deleted"), "\n{pane}");
    scene.cluster.api.delete(&scene.path("/pods/smtp"))?;
    shows(terminal, &["/smtp (deleted)"])?;
    keep(terminal, "pods-160x50")
}
