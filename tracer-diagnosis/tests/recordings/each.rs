//! `calls --each` lists the events of a recording in order, loses no dropped packet, and fits its width.

use tracer_diagnosis::{Answers, calls::each};
use tracer_model::{
    each::{Call, Line},
    event::Details,
    question::Subject,
};

use crate::cases::{about, cases, check_all};

fn calls(answers: &Answers, to: Option<&str>) -> Vec<Call> {
    let to = to.map(|to| to.parse().unwrap());
    let (_, lines) = answers.each_call(to.as_ref(), None).unwrap();
    let calls = lines.into_iter().filter_map(|line| match line {
        Line::Call(call) => Some(*call),
        _ => None,
    });
    calls.collect()
}

#[test]
fn every_list_is_sorted_fits_100_columns_and_accounts_for_its_events() {
    check_all(|answers| {
        let all = about(answers, Subject::All);
        let Ok((listing, lines)) = all.each_call(None, None) else {
            return Vec::new();
        };
        let text: String = lines.iter().map(|line| listing.text(line)).collect();
        let long = text.lines().filter(|line| line.chars().count() > 100);
        let mut flaws: Vec<String> = long.map(str::to_owned).take(1).collect();
        if !lines.iter().filter_map(Line::time).is_sorted() {
            flaws.push("not in order of time".into());
        }
        let (mut listed, mut dropped) = (0, 0);
        for line in &lines {
            if serde_json::from_str::<Line>(&each::json(line)).is_err() {
                flaws.push(format!("cannot be read back: {line:?}"));
            }
            if let Line::Call(call) = line {
                listed += u64::from(call.side.is_some());
                dropped += call.dropped.as_ref().map_or(0, |of| of.packets);
            }
        }
        // Events from before the window are not listed, but a drop of that time may belong to a call that is.
        let (mut events, mut drops) = (0, [0, 0]);
        for of in answers.observations.iter().map(|of| &of.observation) {
            let (now, watched) = (*of.snapshot.time, *of.snapshot.watched_since);
            for event in of.events.iter().filter(|of| Call::of(of, "").is_some()) {
                let at = *event.time.time();
                let age = now.duration_since(at).unwrap_or_default().as_secs_f64();
                let is_recent = age <= of.snapshot.window_seconds && at >= watched;
                if matches!(event.details, Details::Drop { .. }) {
                    drops[usize::from(is_recent)] += 1 + u64::from(event.omitted);
                } else {
                    events += u64::from(is_recent);
                }
            }
        }
        if listed != events || !(drops[1]..=drops[0] + drops[1]).contains(&dropped) {
            flaws.push(format!(
                "{listed} calls for {events} events; {dropped} packets for {drops:?}"
            ));
        }
        flaws
    });
}

#[test]
fn a_connect_has_its_ports_its_process_and_the_rule_that_dropped_it() {
    let (answers, call) = cases(|name| name.contains("firewall"))
        .find_map(|(_, answers)| {
            let has_rule = |of: &Call| of.dropped.as_ref().is_some_and(|of| !of.rules.is_empty());
            let mut all = calls(&answers, None).into_iter();
            let call = all.find(|of| of.result == "timeout" && of.lookup.is_none() && has_rule(of));
            Some((answers, call?))
        })
        .unwrap();
    assert!(
        call.from.port.is_some() && call.process.is_some(),
        "{call:?}"
    );
    let (to, port) = (call.to.socket().unwrap(), call.to.port.unwrap());
    for selected in [to.to_string(), to.ip().to_string(), format!(":{port}")] {
        assert!(
            calls(&answers, Some(&selected)).contains(&call),
            "{selected}"
        );
    }
    for other in [":1", "192.0.2.255", "svc/none", "none.example"] {
        assert_eq!(calls(&answers, Some(other)), [], "{other}");
    }
}
