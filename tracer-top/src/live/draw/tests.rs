//! Draws every page on a terminal in memory, with figures recorded in the lab.

use std::time::Duration;

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use ratatui::style::{Color, Modifier};
use tracer_common::Hook;
use tracer_diagnosis::{
    judge, recordings,
    verdict::finding::{Finding, Weight},
};
use tracer_model::snapshot::{DeadEndpoint, Episode, Snapshot};

mod cluster;

use super::*;
use crate::live::Update;
use crate::overview::State;
use crate::screen::keys::{Action, handle};

const THEME: Theme = Theme {
    color: true,
    unicode: true,
    old: false,
};

fn snapshot(text: &str) -> Snapshot {
    serde_json::from_str(text).unwrap()
}

fn new() -> Top {
    Top::new(Origin::Agent, crate::column::Column::Worst)
}

fn figures(state: &mut Top, snapshot: Snapshot) {
    state.update(Update::Figures(Box::new(snapshot), Duration::from_secs(1)));
}

fn idle() -> Top {
    let mut state = new();
    figures(&mut state, snapshot(&recordings::text("fine").0));
    figures(&mut state, snapshot(&recordings::text("fine").0));
    state
}

/// The recorded overflow, half a minute after a quiet start, with ten minutes of history.
fn incident() -> Top {
    let mut state = new();
    let mut after = snapshot(&recordings::text("overflow").0);
    for (family, last) in [("ipv4", 64), ("ipv6", 4)] {
        let ramp = (0..120).map(|n| n * last / 119).collect();
        after.history.entries.insert(family.into(), ramp);
    }
    for (signal, failed, all) in [("dns", 30, 70), ("neighbour", 120, 184)] {
        let mut past = vec![0; 120];
        past[117..].fill(failed);
        after.history.failed.insert(signal.into(), past);
        after.history.attempts.insert(signal.into(), vec![all; 120]);
    }
    let mut before = snapshot(&recordings::text("fine").0);
    before.since.clone_from(&after.since);
    figures(&mut state, before);
    for line in recordings::text("overflow").1.lines() {
        state.update(Update::of_line(line.to_owned()).unwrap());
    }
    figures(&mut state, after);
    state
}

fn buffer(state: &Top, theme: Theme, width: u16, height: u16) -> Buffer {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, state, theme)).unwrap();
    terminal.backend().buffer().clone()
}

fn screen(state: &Top, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, state, THEME)).unwrap();
    terminal.backend().to_string()
}

fn press(state: &mut Top, keys: &str) {
    for c in keys.chars() {
        let code = match c {
            '\n' => KeyCode::Enter,
            '\x1b' => KeyCode::Esc,
            c => KeyCode::Char(c),
        };
        let event = Event::Key(KeyEvent::new(code, KeyModifiers::NONE));
        assert_ne!(
            handle(state, &event),
            Action::Nothing,
            "{c:?} does something"
        );
    }
}

#[test]
fn idle_at_every_size() {
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        let name = format!("idle-{width}x{height}");
        insta::assert_snapshot!(name, screen(&idle(), width, height));
    }
}

#[test]
fn incident_at_every_size() {
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        let name = format!("incident-{width}x{height}");
        insta::assert_snapshot!(name, screen(&incident(), width, height));
    }
}

/// On a small screen, such as a corner beside an editor, the affected pods and the problems of tracer itself stay
/// visible.
#[test]
fn small_screens_show_affected_pods_and_hook_problems() {
    let mut state = incident();
    let mut after = snapshot(&recordings::text("overflow").0);
    let dns = after
        .hooks
        .iter_mut()
        .find(|h| h.name == Hook::Dns)
        .unwrap();
    dns.state = "unavailable".into();
    dns.reason = "no cgroup2".into();
    figures(&mut state, after.clone());
    for (width, height) in [(40, 10), (50, 12)] {
        let screen = screen(&state, width, height);
        assert!(screen.contains("(netns)/greedy"), "{screen}");
        assert!(
            screen.contains("hook dns unavailable: no cgroup2"),
            "{screen}"
        );
        insta::assert_snapshot!(format!("small-{width}x{height}"), screen);
    }

    // The agent does not answer and all hooks are unavailable. The messages fill the head, but the pods stay visible.
    for hook in &mut after.hooks {
        hook.state = "unavailable".into();
    }
    let hooks = after.hooks.len();
    figures(&mut state, after);
    state.update(Update::Silent("no agent answers at unix:/x".into()));
    insta::assert_snapshot!("small-silent-40x10", screen(&state, 40, 10));
    for height in 10..50 {
        let screen = screen(&state, 80, height);
        let shown = screen.matches('▲').count();
        assert!(screen.contains("(netns)/greedy"), "{screen}");
        assert!(
            shown == hooks || screen.contains("more on a taller screen"),
            "{screen}"
        );
        // Less important lines are only shown if there is space for all problems.
        assert!(shown == hooks || !screen.contains(" failed "), "{screen}");
    }
}

#[test]
fn detail_at_every_size() {
    let mut state = incident();
    press(&mut state, "\n");
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        let name = format!("detail-{width}x{height}");
        insta::assert_snapshot!(name, screen(&state, width, height));
    }
}

#[test]
fn events_and_help_screens_are_drawn() {
    let mut state = incident();
    press(&mut state, "e/cold-1\n");
    insta::assert_snapshot!("events-80x24", screen(&state, 80, 24));
    press(&mut state, "\x1b\x1b?");
    insta::assert_snapshot!("help-80x24", screen(&state, 80, 24));
}

#[test]
fn slow_lookups_do_not_look_healthy() {
    let mut state = idle();
    let mut after = snapshot(&recordings::text("fine").0);
    let pod = &mut after.pods[0];
    let name = pod.pod.clone();
    pod.figures.dns.slow.insert("no_answer".into(), 7);
    pod.figures.episodes.push(Episode {
        signal: "dns_slow".into(),
        cause: "no_answer".into(),
        recent_failed: 7,
        recent_attempts: 70,
        ..Episode::default()
    });
    figures(&mut state, after);
    press(&mut state, "h");
    let table = screen(&state, 120, 24);
    assert!(table.contains(", 0 failing, 1 to check"), "{table}");
    let row = table.lines().find(|line| line.contains('○'));
    let row = row.unwrap_or_else(|| panic!("{table}"));
    assert!(row.contains(&name) && row.contains(" 10.0 "), "{row}");
    press(&mut state, "\n");
    let page = screen(&state, 120, 40);
    assert!(page.contains("slow lookups, by cause"), "{page}");
}

#[test]
fn a_pod_that_has_a_verdict_does_not_look_healthy() {
    let (mut reported, mut unmarked) = (0, Vec::new());
    for name in recordings::names() {
        let (after, events) = recordings::load(&name);
        let mut state = new();
        for failure in events {
            state.update(Update::Event(Box::new(failure), String::new()));
        }
        figures(&mut state, after);
        let (snapshot, rows) = (&state.node().unwrap().snapshot, state.visible_rows());
        for pod in &snapshot.pods {
            let findings = judge(snapshot, state.log.failures(), Some(pod)).findings;
            // If the fault is only inferred to reach a client, its server has the mark.
            let is_inferred = |f: &Finding| {
                f.effects
                    .iter()
                    .any(|of| of.why.contains("only its node sees"))
            };
            // `top` shows only failures of the network.
            let is_of_application =
                |f: &Finding| f.rules.contains(&tracer_model::rule::Rule::ProtocolErrors);
            let fails = |f: &&Finding| {
                matches!(f.weight, Weight::Node | Weight::Elsewhere)
                    && !is_inferred(f)
                    && !is_of_application(f)
            };
            let Some(finding) = findings.iter().find(fails) else {
                continue;
            };
            reported += 1;
            let row = rows
                .iter()
                .find(|row| row.name == tracer_diagnosis::words::name(pod));
            if row.unwrap().state == State::Healthy {
                unmarked.push((name.clone(), pod.pod.clone(), finding.clone()));
            }
        }
    }
    assert!(unmarked.is_empty(), "{unmarked:#?}");
    assert!(reported > 20, "{reported}");
}

#[test]
fn dead_destinations_show_their_last_owner() {
    let mut state = incident();
    let mut after = snapshot(&recordings::text("overflow").0);
    let worst = after.pods.iter_mut().find(|p| p.pod == "greedy").unwrap();
    worst.figures.dead_endpoints = vec![DeadEndpoint {
        destination: "10.0.0.9:8080".into(),
        attempts: 1200,
        last_owner: Some("shop/db-1".into()),
        owner_gone_since: Some("2026-11-22T06:10:00Z".into()),
        ..DeadEndpoint::default()
    }];
    figures(&mut state, after);
    state.selected = Some("(netns)/greedy lab".into());
    press(&mut state, "\n");
    let screen = screen(&state, 200, 60);
    assert!(
        screen.contains("1,200  10.0.0.9:8080, was shop/db-1 until 06:10:00 UTC"),
        "{screen}"
    );
}

#[test]
fn waiting_and_no_agent_messages_are_shown() {
    let mut state = new();
    assert!(screen(&state, 80, 24).contains("asking for the first figures"));
    state.update(Update::Silent("no agent answers at unix:/x".into()));
    assert!(screen(&state, 80, 24).contains("no agent answers at unix:/x"));
}

#[test]
fn view_of_one_node_is_loading_until_the_old_events_have_arrived() {
    let (mut state, (after, events)) = (new(), recordings::load("overflow"));
    let is_loading = |state: &mut Top| {
        figures(state, after.clone());
        screen(state, 80, 24).contains("LOADING")
    };
    assert!(is_loading(&mut state));
    for failure in events {
        state.update(Update::Event(Box::new(failure), String::new()));
    }
    assert!(is_loading(&mut state));
    assert!(!is_loading(&mut state));
}

#[test]
fn stale_figures_are_grey_and_marked() {
    let mut state = incident();
    state.update(Update::Silent("no agent answers at unix:/x".into()));
    state.tick(Duration::from_secs(12));
    insta::assert_snapshot!("silent-80x24", screen(&state, 80, 24));
    let buffer = buffer(&state, THEME, 80, 24);
    let badge = buffer.content().iter().filter(|c| c.fg == Color::LightRed);
    // " NO ANSWER 12 s " and nothing else.
    assert_eq!(badge.count(), 16);
    // The agent answers again.
    figures(&mut state, snapshot(&recordings::text("overflow").0));
    assert!(!screen(&state, 80, 24).contains("NO ANSWER"));
}

#[test]
fn frozen_screen_does_not_update_until_resumed() {
    let mut state = incident();
    press(&mut state, " ");
    let still = screen(&state, 80, 24);
    assert!(still.contains("FROZEN"));
    figures(&mut state, snapshot(&recordings::text("fine").0));
    assert_eq!(screen(&state, 80, 24), still);
    press(&mut state, " ");
    assert!(screen(&state, 80, 24).contains("FINE"));
}

#[test]
fn screens_are_drawn_without_colour_or_unicode() {
    let theme = Theme {
        color: false,
        unicode: false,
        old: false,
    };
    let mut state = incident();
    for view in ["", "\n", "\x1be", "\x1b?"] {
        press(&mut state, view);
        let buffer = buffer(&state, theme, 120, 40);
        for cell in buffer.content() {
            assert!(cell.symbol().is_ascii(), "{:?} in {view:?}", cell.symbol());
            assert_eq!((cell.fg, cell.bg), (Color::Reset, Color::Reset));
        }
    }
    press(&mut state, "?");
    let buffer = buffer(&state, theme, 80, 24);
    let bold = buffer.content().iter();
    let bold = bold.filter(|c| c.modifier.contains(Modifier::BOLD)).count();
    assert!(bold > 50, "what matters has weight: {bold}");
}

#[test]
fn any_size_can_be_drawn() {
    let states = ["", "1", "\n", "\n\x1be", "\n\x1be\x1b?"].map(|keys| {
        let mut state = incident();
        press(&mut state, keys);
        state
    });
    for width in (1..130).step_by(7) {
        for height in 1..50 {
            let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
            for state in &states {
                // The frame is not sent to the terminal, because that is slow and runs only ratatui's code.
                draw(&mut terminal.get_frame(), state, THEME);
                terminal.current_buffer_mut().reset();
            }
        }
    }
}

#[test]
fn control_characters_in_names_do_not_reach_the_screen() {
    let mut after = snapshot(&recordings::text("overflow").0);
    after.pods[0].pod = "\u{1b}[31m\n\u{202e}x".into();
    after.node = "\u{9b}2J".into();
    let mut state = new();
    figures(&mut state, after);
    let buffer = buffer(&state, THEME, 200, 60);
    for cell in buffer.content() {
        assert!(
            !cell.symbol().contains(char::is_control),
            "{:?}",
            cell.symbol()
        );
        assert!(!cell.symbol().contains('\u{202e}'));
    }
}

#[test]
fn the_cursor_keeps_its_pod_and_hidden_pods_stay_hidden() {
    let mut state = incident();
    press(&mut state, "j");
    let pod = state.selected.clone().unwrap();
    press(&mut state, "r");
    let rows = state.visible_rows();
    let at = rows[state.cursor(&rows)];
    assert_eq!(at.key, pod);
    press(&mut state, "rh");
    assert!(
        state
            .visible_rows()
            .iter()
            .all(|row| row.state == State::Failing)
    );
    press(&mut state, "h/victim\n");
    assert_eq!(state.visible_rows().len(), 1);
    press(&mut state, "\x1b");
    assert!(state.visible_rows().len() > 1);
}
