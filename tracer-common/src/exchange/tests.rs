//! Connections as scripts: `>78` is a segment of the client, `<200` one of the server, `<1448…` one without PSH, `2000` a pause
//! in milliseconds, and `sleeps` a look at which a thread of the client waits. `>78:GET_/` starts with that text, where `_` is a
//! space, and `<9?` is lost. `tests/replay` has the connections of real programs.

extern crate std;

use std::vec::Vec;

use super::{judge::*, segment::advance, *};
use crate::ending::Ending::{self, *};

/// Four calls on a pooled connection.
const POOL: &str = "100 >90 <200 100 >90 <200 100 >90 <200 100 >90 <200 100";

fn play(parts: &[&str]) -> (Exchange, u32) {
    play_with(parts, &mut Vec::new())
}

fn error_codes(script: &str) -> Vec<u32> {
    let mut codes = Vec::new();
    play_with(&[script], &mut codes);
    codes
}

fn play_with(parts: &[&str], codes: &mut Vec<u32>) -> (Exchange, u32) {
    let mut gap = 0;
    // Just before the time wraps around.
    let mut now = u32::MAX - 500;
    let mut exchange = Exchange {
        active_at: now,
        ..Exchange::default()
    };
    for step in parts.iter().flat_map(|part| part.split_whitespace()) {
        let (step, text) = step.split_once(':').unwrap_or((step, ""));
        let number = || -> u32 { step.trim_matches(['<', '>', '…', '?']).parse().unwrap() };
        match step.as_bytes()[0] {
            _ if step.ends_with('?') => gap = number().cast_signed(),
            sign @ (b'>' | b'<') => {
                let mut payload = text.replace('_', " ").replace('|', "\r\n").into_bytes();
                payload.resize(number() as usize, b'.');
                let data = (core::mem::take(&mut gap), &*payload, !step.ends_with('…'));
                exchange.replay(sign == b'<', data, now, |error| codes.push(error.code()));
            }
            b's' => exchange.flags |= flag::BLOCKED,
            _ => now = now.wrapping_add(number()),
        }
    }
    (exchange, now)
}

fn ends(parts: &[&str], by: u32, flags: u32) -> Ending {
    let (mut exchange, now) = play(parts);
    exchange.flags |= by;
    exchange.outcome(Socket { flags, now })
}

fn client_closes(parts: &[&str]) -> Ending {
    ends(parts, 0, 0)
}

fn server_closes(parts: &[&str]) -> Ending {
    ends(parts, flag::BY_SERVER, 0)
}

fn stall(parts: &[&str], flags: u32) -> Option<Stall> {
    let (exchange, now) = play(parts);
    exchange.stall(Socket { flags, now })
}

#[test]
fn a_connection_that_may_hang_is_evicted_last_but_not_protected_forever() {
    let rank = |script: &str| {
        let (exchange, now) = play(&[script]);
        exchange.eviction_rank(now)
    };
    let order = [
        ">90:GET_/ 60000",
        ">90 60000",
        ">90 <200",
        ">90 <200 1000",
        ">90 600000",
    ];
    assert!(order.map(rank).is_sorted_by(|a, b| a < b));
}

#[test]
fn an_evicted_connection_expects_an_answer_if_its_flow_has_had_many() {
    let stall = |request: &str, own: u32, flags: u32| {
        let (mut exchange, now) = play(&[request, "11000"]);
        exchange.flags |= flag::ADOPTED | own;
        exchange.stall(Socket { flags, now })
    };
    let (get, evicted, answered) = (">90:GET_/", flag::CROWDED, socket::HAS_ANSWERED);
    assert_eq!(stall(get, evicted, answered), Some(Stall::Overdue));
    assert_eq!(stall(get, 0, answered), None);
    assert_eq!(stall(get, evicted, 0), None);
    assert_eq!(stall(get, evicted | flag::POLLS, answered), None);
    assert_eq!(stall(get, evicted, answered | socket::POLLED), None);
    assert_eq!(stall(">90", evicted, answered), None);
}

#[test]
fn only_the_clients_own_close_message_counts_as_announced() {
    for (is_of_server, is_announced) in [(false, true), (true, false)] {
        let (mut exchange, now) = play(&[">90 2000"]);
        exchange.note(is_of_server, crate::protocol::Role::Close, 24, now);
        exchange.close(false, now);
        assert_eq!(exchange.has(flag::ANNOUNCED), is_announced);
    }
}

#[test]
fn the_last_exchange_decides() {
    assert_eq!(client_closes(&[POOL, "30000"]), Answered);
    assert_eq!(client_closes(&[POOL, ">90 2000"]), GivenUp);
    assert_eq!(server_closes(&[POOL, ">90"]), Closed);
    assert_eq!(ends(&[POOL, ">90"], flag::BY_SERVER, socket::RESET), Reset);
}

#[test]
fn no_size_makes_plain_traffic_tls() {
    for len in 10..200 {
        let request = std::format!(">{len} 2000");
        assert_eq!(client_closes(&[">200 <5", &request]), GivenUp, "{len}");
    }
}

#[test]
fn quick_answers_end_the_exemption_of_a_slow_one() {
    let (slow, hang) = (">90 6000 <200", ">90 11000");
    assert_eq!(stall(&[POOL, slow, POOL, hang], 0), None);
    assert_eq!(
        stall(&[slow, POOL, POOL, POOL, POOL, hang], 0),
        Some(Stall::Overdue)
    );
}

#[test]
fn only_the_start_of_an_answer_is_a_status() {
    let start = ">80:GET_/ <90:HTTP/1.1_200";
    for (between, codes) in [
        (">80:GET_/", &[503][..]),
        (">80:PUT_/ <25:HTTP/1.1_100 >900", &[503]),
        ("", &[]),
        ("5000 >80:chatter", &[]),
        ("<1448… >80:GET_/", &[]),
        (">80:GET_/ <1448?", &[]),
        (">80:GET_/ <90:HTTP/1.1_101 >80:GET_/", &[]),
        (">80:CONNECT_a <90:HTTP/1.1_200 >80:GET_/", &[]),
    ] {
        let script = std::format!("{start} {between} <90:HTTP/1.1_503");
        assert_eq!(error_codes(&script), codes, "{script}");
    }
    for script in ["<90:HTTP/1.1_408", ">80:GET_/ <1448? <90:HTTP/1.1_503"] {
        assert_eq!(error_codes(script), [], "{script}");
    }
}

#[test]
fn a_stored_value_is_no_refusal_of_redis() {
    let refusal = ">30:*2|$3 <40:-ERR_max_number_of";
    assert_eq!(error_codes(refusal).len(), 1);
    assert_eq!(
        error_codes(&std::format!(">30:*2|$3 <1448:$9000 {refusal}")),
        []
    );
}

#[test]
fn probes_and_connections_that_are_opened_ahead_are_unused() {
    assert_eq!(client_closes(&[]), Unused);
    assert_eq!(client_closes(&["30000"]), Unused);
}

#[test]
fn a_missing_greeting_is_a_failure_only_if_the_server_usually_greets() {
    assert_eq!(ends(&["2000"], 0, socket::GREETS), GivenUp);
    assert_eq!(ends(&["1"], 0, socket::GREETS), Unused);
    assert_eq!(stall(&["11000"], socket::GREETS), Some(Stall::Overdue));
    assert_eq!(stall(&["11000"], 0), None);
}

#[test]
fn goodbyes_and_keepalives_are_no_requests() {
    assert_eq!(server_closes(&[POOL, ">5"]), Answered);
    assert_eq!(server_closes(&[POOL, ">24"]), Answered);
    assert_eq!(client_closes(&[POOL, "5000 >24"]), Answered);
    assert_eq!(client_closes(&[POOL, "5000 <40 >21 5000"]), Answered);
}

#[test]
fn a_stateless_reset_fails_requests_of_any_size() {
    let reset = |before: &str, len: u32, own: u32, resets: &[(bool, u32)]| {
        let (mut exchange, now) = play(&[before, &std::format!(">{len}")]);
        exchange.flags |= own;
        for &(has_ack, unacknowledged) in resets {
            exchange.note_reset(has_ack, unacknowledged);
        }
        exchange.close(true, now);
        let flags = socket::RESET;
        exchange.outcome(Socket { flags, now })
    };
    let publisher = "<300 >120 <6 500 >90 500 >90 500 >90 500";
    for before in [POOL, publisher] {
        for len in 1..200 {
            assert_eq!(reset(before, len, 0, &[(false, len)]), Reset, "{len}");
        }
    }
    for len in 1..=sizes::LONGEST_GOODBYE {
        let harmless = [
            reset(POOL, len, 0, &[(true, len)]),
            reset(POOL, len, 0, &[(false, 0)]),
            reset(POOL, len, 0, &[(false, len), (true, len)]),
            reset(POOL, len, 0, &[(true, len), (false, len)]),
            reset(POOL, len, flag::CLOSING, &[(false, len)]),
            reset(POOL, len, flag::SERVER, &[(false, len)]),
        ];
        assert_eq!(harmless, [Answered; 6], "{len}");
    }
    // The goodbye of PostgreSQL.
    let session = ">40:\0\0\0\x28\0\x03\0\0 <400:R\0\0\0\x08\0\0\0\0 100 >30:Q <90:T 100";
    assert_eq!(reset(session, 5, 0, &[(false, 5)]), Answered);
}

#[test]
fn a_publisher_does_not_wait() {
    let publisher = ["<300 >120 <6", "500 >90 500 >90 500 >90 20000"];
    assert_eq!(client_closes(&publisher), OneWay);
    assert_eq!(server_closes(&publisher), OneWay);
    assert_eq!(stall(&publisher, 0), None);
}

#[test]
fn a_pool_stalls_unless_it_polls_or_gets_other_answers() {
    let hangs = [POOL, ">90 11000"];
    assert_eq!(stall(&hangs, 0), Some(Stall::Overdue));
    assert_eq!(stall(&hangs, socket::ANSWERS_OTHERS), None);
    assert_eq!(stall(&[POOL, ">90 30000 <200 >90 11000"], 0), None);
    assert_eq!(stall(&[POOL, ">32 sleeps 11000"], 0), None);
}

#[test]
fn half_an_answer_is_cancelled_stalled_or_cut_off() {
    let half = ">78 <200 <1448…";
    assert_eq!(client_closes(&[half, "10"]), Cancelled);
    assert_eq!(client_closes(&[half, "2000"]), Stalled);
    assert_eq!(ends(&[half], flag::BY_SERVER, socket::RESET), CutOff);
    assert_eq!(stall(&[half, "4000"], 0), Some(Stall::Halfway));
    assert_eq!(server_closes(&[">78 <200 500 <20 5000 sleeps"]), CutOff);
    assert_eq!(server_closes(&[">78 <200 5000 <5 sleeps"]), Answered);
    assert_eq!(server_closes(&[">78 <200 5000"]), Answered);
    // The client reads slowly.
    assert_eq!(stall(&[half, "4000"], socket::ARRIVING), None);
    // A whole answer may fill its last packet.
    assert_eq!(stall(&[">78 <1448 4000"], socket::FULL), None);
}

#[test]
fn a_segment_that_is_sent_again_is_not_new() {
    let mut next = 0;
    let ends = [u32::MAX - 5, 100, u32::MAX - 5, 100, 101];
    assert_eq!(
        ends.map(|end| advance(&mut next, end, 1)),
        [Some(0), Some(105), None, None, Some(0)]
    );
}

#[test]
fn a_chunked_or_slow_body_is_part_of_its_request() {
    let start = ">80:GET_/ <90:HTTP/1.1_200 100 >90:POST_/";
    for body in [">200 >5", "60 >500 60 >500 60 >500 >5"] {
        assert_eq!(server_closes(&[start, body]), Closed, "{body}");
    }
}

#[test]
fn a_call_that_is_cancelled_at_once_is_over_unless_that_goes_on() {
    let start = ">24:PRI_*_HT <9:\0\0\0\x04\0\0\0\0\0";
    let call = "100 >73:\0\0\x40\x01 50 >13:\0\0\x04\x03";
    assert_eq!(stall(&[start, call, call, "11000"], 0), None);
    assert_eq!(
        stall(&[start, call, call, call, call, "11000"], 0),
        Some(Stall::Overdue)
    );
}

/// Only sizes show the frames, as inside TLS.
fn play_sizes(script: &str, flags: u32) -> (Exchange, u32) {
    let mut exchange = Exchange {
        flags,
        ..Exchange::default()
    };
    let mut now = 0;
    for step in script.split(' ') {
        let number: u32 = step.trim_matches(['<', '>']).parse().unwrap();
        match step.as_bytes()[0] {
            sign @ (b'<' | b'>') => exchange.skip_segment(sign == b'<', number, now),
            _ => now += number,
        }
    }
    (exchange, now)
}

#[test]
fn a_first_request_of_the_size_of_control_frames_is_known_by_its_answer() {
    let answers = |rest: &str| {
        // The client's preface, the server's SETTINGS, and their acknowledgement.
        let (exchange, now) = play_sizes(&std::format!(">64 <40 >9 {rest}"), 0);
        assert_eq!(exchange.outcome(Socket { flags: 0, now }), Answered);
        (exchange.unsaved.answers, exchange.unsaved.answer_ms)
    };
    for len in [22, 26, 30, 39] {
        for pause in [0, 100, 60_000] {
            for later in ["", ">9 ", "<9 ", "<17 "] {
                let call = std::format!("{pause} >{len} {later}20 <200 <200");
                assert_eq!(answers(&call), (1, 20), "{call}");
            }
        }
        // True control frames get no answer. More SETTINGS or a GOAWAY may follow them.
        for rest in [
            "60000",
            "<15",
            "1000 <25",
            "60000 <60",
            "60000 <60 100 >26 2000",
        ] {
            assert_eq!(answers(&std::format!(">{len} {rest}")), (0, 0), "{rest}");
        }
    }
    assert_eq!(answers("100 >9 1000 <60"), (0, 0));
}

#[test]
fn a_late_window_update_is_no_call_but_a_short_request_is() {
    let outcome = |script: &str| {
        let (exchange, now) = play_sizes(script, flag::FRAMED);
        exchange.outcome(Socket { flags: 0, now })
    };
    let download = ">90 <65000 100 >26 <65000 1000 >90 <9000";
    assert_eq!(outcome(&[download, "100 >26 2000"].join(" ")), Answered);
    assert_eq!(outcome(">90 <200 100 >26 <200 100 >26 2000"), GivenUp);
    let (first, now) = play_sizes(">64 <40 >9 100 >26 20 <200 1000 >26 2000", 0);
    assert_eq!(first.outcome(Socket { flags: 0, now }), GivenUp);
    assert_eq!(outcome(">90 <20000 1000 >26 <20000 1000 >26 2000"), GivenUp);
}

#[test]
fn a_thread_that_the_close_has_woken_does_not_make_a_goodbye_a_request() {
    for (len, ending) in [(24, Answered), (90, Closed)] {
        let (mut exchange, now) = play(&[POOL, "sleeps"]);
        exchange.flags |= flag::BY_SERVER | flag::CLOSING;
        exchange.skip_segment(false, len, now);
        let flags = socket::RESET;
        assert_eq!(exchange.outcome(Socket { flags, now }), ending);
    }
}

#[test]
fn a_close_cuts_off_an_answer_that_is_shorter_than_it_has_announced() {
    for padding in 0..300 {
        for name in ["Content-Length:_", "content-length:", "CONTENT-LENGTH:_"] {
            let field = "x".repeat(padding);
            let start = std::format!(">90:GET_/ <500:HTTP/1.1_200_OK|A:{field}|{name}9000||");
            assert_eq!(server_closes(&[&start, "100 <4000"]), CutOff, "{start}");
            assert_eq!(client_closes(&[&start, "100 <4000"]), Answered);
            for rest in ["<4500 <4500", "<3000 <3000? <3000"] {
                assert_eq!(server_closes(&[&start, rest]), Answered, "{start} {rest}");
            }
        }
    }
    let huge = "<2000:HTTP/1.1_206_Part|Content-Length:_4294967297||";
    let earlier = ">90:GET_/ <90:HTTP/1.1_200_OK|| 100";
    assert_eq!(server_closes(&[earlier, ">90:GET_/", huge]), CutOff);
}

#[test]
fn a_length_that_announces_no_body_is_ignored() {
    let long = std::format!("200_OK|{}", "A:b|".repeat(40));
    for (method, header) in [
        ("HEAD", "200_OK|"),
        ("CONNECT", "200_OK|"),
        ("GET", "304_Not_Modified|"),
        ("GET", "200_OK|X-Original-Part-"),
        ("GET", "200_OK||"),
        ("GET", "200_OK|Transfer-Encoding:_chunked|"),
        (
            "GET",
            "200_OK|Content-Length:_9000|transfer-encoding:_chunked|",
        ),
        ("GET", &long),
    ] {
        let script = std::format!(">90:{method}_/ <500:HTTP/1.1_{header}Content-Length:_9000||");
        assert!(!server_closes(&[&script]).is_failure(), "{script}");
        assert_eq!(play(&[&script]).0.reply, 500, "{script}");
    }
}

#[test]
fn the_answer_to_a_pipelined_head_lacks_no_body() {
    let header = "HTTP/1.1_200_OK|Content-Length:_9000||";
    for (rest, ending) in [("HTTP/1.1_200_OK||", Answered), ("body", CutOff)] {
        for answers in [
            std::format!("<41:{header} <459:{rest}"),
            std::format!("<500:{header}{rest}"),
        ] {
            assert_eq!(server_closes(&[">90:GET_/", &answers]), ending, "{answers}");
            assert_eq!(play(&[">90:GET_/", &answers]).0.reply, 500, "{answers}");
        }
    }
}

/// The programs of an earlier release advance the sequence numbers, but know nothing of lengths.
#[test]
fn a_download_that_outlasts_a_rollback_is_whole() {
    let (mut exchange, now) = play(&[">90:GET_/ <500:HTTP/1.1_200_OK|Content-Length:_9000||"]);
    assert!(exchange.reader.lacks_body());
    exchange.next_received += 8000;
    exchange.replay(true, (0, &[0; 541], true), now, drop);
    assert!(!exchange.reader.lacks_body());
}
