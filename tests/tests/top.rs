//! `tracer top` in a real terminal. The unit tests of `tracer-top` check what it draws.

use std::time::Duration;

use tests::process::tracer_path;
use tests::tmux::Terminal;
use tests::wait::ensure;
use tests::{Agent, Lab, eventually};

fn start(terminal: &Terminal, agent: &Agent) {
    let binary = tracer_path();
    let line = format!(
        "{} top --agent {}; echo ended=$?",
        binary.display(),
        agent.address()
    );
    terminal.type_line(&line);
}

/// The terminal as it was before.
fn assert_given_back(terminal: &Terminal, code: i32) {
    terminal.wait_for(&[&format!("ended={code}")]);
    assert!(!terminal.is_full_screen() && !terminal.wants_mouse());
    // What is typed shows again, and lines end where they should.
    terminal.type_line("stty -a | grep -c ' icanon.* echo '; echo typed");
    terminal.wait(|pane| pane.lines().any(|line| line == "typed"), "echo");
}

/// A word of the pod's name that is on the screen even if its middle is left out.
fn tail(name: &str) -> &str {
    &name[name.len() - 6..]
}

fn ctrl_z_and_ctrl_c_give_the_terminal_back(agent: &Agent) {
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let terminal = Terminal::open(100, 30, folder.path());
    start(&terminal, agent);
    terminal.wait_for(&["live"]);
    assert!(terminal.is_full_screen() && terminal.wants_mouse());

    // Ctrl-Z, and back.
    terminal.press(&["C-z"]);
    terminal.wait_for(&["Stopped"]);
    assert!(!terminal.is_full_screen() && !terminal.wants_mouse());
    terminal.type_line("fg");
    terminal.wait_for(&["live"]);
    assert!(terminal.is_full_screen());

    // Frozen, the terminal's own marking works.
    terminal.press(&["Space"]);
    terminal.wait_for(&["FROZEN"]);
    let free = || ensure(!terminal.wants_mouse(), || "the mouse is taken".to_owned());
    eventually(Duration::from_secs(30), free);
    terminal.press(&["Space"]);
    terminal.wait_for(&["live"]);

    terminal.press(&["C-c"]);
    // The shell forgot the rest of the line when it was stopped.
    terminal.wait(|pane| pane.trim_end().ends_with("ready>"), "a prompt");
    terminal.type_line("echo ended=$?");
    assert_given_back(&terminal, 0);
}

#[test]
fn top_reconnects_to_the_agent_and_gives_the_terminal_back() {
    let lab = Lab::new();
    let pod = lab.pod("stays", 1, 1);
    let agent = Agent::start(&[]);
    tests::neigh::burst(&pod, tests::Family::V4, tests::neigh::FIRST_SILENT, 5);
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let terminal = Terminal::open(100, 30, folder.path());
    start(&terminal, &agent);
    let name = tail(pod.netns.name());
    terminal.wait_for(&["live", name]);
    let folder_of_socket = agent.kill();
    terminal.wait_for(&["NO ANSWER", "no agent answers", name]);
    let again = {
        let mut again = Agent::launch_in(folder_of_socket, &[], &["--node", "again"]);
        again.wait_ready();
        again
    };
    terminal.wait_for(&["live", "again"]);
    terminal.press(&["q"]);
    assert_given_back(&terminal, 0);
    ctrl_z_and_ctrl_c_give_the_terminal_back(&again);
    again.stop_cleanly();
    drop(lab);
}
