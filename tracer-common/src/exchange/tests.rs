//! Connections as scripts: `>78` is a segment of the client, `<200` one of the server, `<1448…` one without PSH, `2000` a pause
//! in milliseconds, and `sleeps` a look at which a thread of the client waits.

use super::{judge::*, *};
use crate::ending::Ending::{self, *};

/// The handshake of TLS 1.3 up to the client's Finished.
const TLS: &str = ">517 <1300 >80";
/// Four calls on a pooled connection.
const POOL: &str = "100 >90 <200 100 >90 <200 100 >90 <200 100 >90 <200 100";
/// The first frames of gRPC.
const GRPC: &str = ">82 <46 >9 <9";

fn play(parts: &[&str]) -> (Exchange, u32) {
    // Just before the time wraps around.
    let mut now = u32::MAX - 500;
    let mut exchange = Exchange {
        active_at: now,
        ..Exchange::default()
    };
    for step in parts.iter().flat_map(|part| part.split_whitespace()) {
        let number = || step.trim_matches(['<', '>', '…']).parse().unwrap();
        match step.as_bytes()[0] {
            b'>' => exchange.client_sends(number(), now),
            b'<' => exchange.server_sends(number(), !step.ends_with('…'), now),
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
fn the_last_exchange_decides() {
    assert_eq!(client_closes(&[POOL, "30000"]), Answered);
    assert_eq!(client_closes(&[POOL, ">90 2000"]), GivenUp);
    assert_eq!(server_closes(&[POOL, ">90"]), Closed);
    assert_eq!(ends(&[POOL, ">90"], flag::BY_SERVER, socket::RESET), Reset);
}

#[test]
fn a_tls_handshake_and_its_tickets_are_no_answer() {
    for rest in [
        ">100",
        ">100 <255 <255",
        "<255 >100 <255",
        "<255 <255 >100",
        ">100 <510",
    ] {
        assert_eq!(client_closes(&[TLS, rest, "2000 >24"]), GivenUp, "{rest}");
        assert_eq!(server_closes(&[TLS, rest, "<24"]), Closed, "{rest}");
        assert_eq!(
            client_closes(&[TLS, rest, "<255 2000 >24"]),
            Answered,
            "{rest}"
        );
    }
}

#[test]
fn probes_and_connections_that_are_opened_ahead_are_unused() {
    assert_eq!(client_closes(&[]), Unused);
    assert_eq!(client_closes(&["30000"]), Unused);
    assert_eq!(client_closes(&[TLS, "<255 <255 30000 >24"]), Unused);
    assert_eq!(server_closes(&[TLS, "30000 <24"]), Unused);
}

#[test]
fn a_missing_greeting_is_a_failure_only_if_the_server_usually_greets() {
    assert_eq!(ends(&["2000"], 0, socket::GREETS), GivenUp);
    assert_eq!(ends(&["1"], 0, socket::GREETS), Unused);
    assert_eq!(stall(&["11000"], socket::GREETS), Some(Stall::Overdue));
    assert_eq!(stall(&["11000"], 0), None);
}

#[test]
fn control_frames_of_http2_are_neither_request_nor_answer() {
    assert_eq!(client_closes(&[GRPC, ">300 <30 >17 2000 >13"]), GivenUp);
    assert_eq!(client_closes(&[GRPC, ">300 <150 >30 <17 2000"]), Answered);
    assert_eq!(client_closes(&[GRPC, "30000"]), Answered);
    let cancelled = [GRPC, ">300 6000 >13 >50 6000"];
    assert_eq!(stall(&cancelled, 0), Some(Stall::Overdue));
}

#[test]
fn goodbyes_and_keepalives_are_no_requests() {
    assert_eq!(server_closes(&[POOL, ">5"]), Answered);
    assert_eq!(server_closes(&[POOL, ">24"]), Answered);
    assert_eq!(client_closes(&[POOL, "5000 >24"]), Answered);
    assert_eq!(client_closes(&[POOL, "5000 <40 >21 5000"]), Answered);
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
        ends.map(|end| advance(&mut next, end)),
        [true, true, false, false, true]
    );
}

/// As tcpdump has shown them.
#[test]
fn sequences_of_real_programs_get_their_outcome() {
    let psql_tls = ">8 <1 >293 <99 >332 <680 >74 >61 <436";
    let curl_h2 = ">517 <756 >80 >86 >62 <271 <271 <71 >31";
    let grpc = "<46 >91 <9 >281 <17 >17";
    for (start, answer, goodbye) in [
        ([">39 <414", ">26"], "<66", ">5"),
        ([psql_tls, ">48"], "<88", ">27 >24"),
        ([">169 <606 >158 <51", ">105"], "<200", ">31"),
        ([">169 <606 >158 <51 <69", ">93 >69 >38 <38"], "<200", ""),
        ([curl_h2, ""], "<181 <31", ""),
        ([grpc, ""], "<238 >17 <17", ">13 <126"),
    ] {
        let outcome = |answer| client_closes(&[start[0], start[1], answer, "2000", goodbye]);
        assert_eq!(
            [outcome(answer), outcome("")],
            [Answered, GivenUp],
            "{start:?}"
        );
    }
}

#[test]
fn the_order_of_tickets_settings_and_the_first_request_does_not_matter() {
    let client = [">86", ">62"];
    for server in [
        &["<271", "<271", "<71"][..],
        &["<271", "<271", "<62", "<31"],
    ] {
        // The last frame acknowledges the client's first.
        for first in 0..server.len() {
            for second in first..=server.len() {
                let (start, middle, end) =
                    (&server[..first], &server[first..second], &server[second..]);
                let parts = [
                    &[TLS],
                    start,
                    &client[..1],
                    middle,
                    &client[1..],
                    end,
                    &[">31 2000"],
                ]
                .concat();
                assert_eq!(client_closes(&parts), GivenUp, "{parts:?}");
            }
        }
    }
}

#[test]
fn pings_after_an_answer_of_grpc_are_no_request() {
    for start in ["<46 >91 <9", GRPC] {
        for rest in [
            "<17 <238 >47 <17",
            "<17 <238 >34 <17 >13",
            "<255 >17 <17 >30",
        ] {
            assert_eq!(
                client_closes(&[start, ">260", rest, "200"]),
                Answered,
                "{start} {rest}"
            );
        }
        assert_eq!(client_closes(&[start, "30000"]), Answered);
    }
    assert_eq!(client_closes(&["<46 >91 >260 <9 <17 >17 2000"]), GivenUp);
}
