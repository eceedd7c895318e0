use tracer_common::{
    AF_INET,
    dns::{Sample, sample::ANSWER},
};
use tracer_model::{facts::QuerySample, flow::Side};

use super::*;

const MS: u64 = 1_000_000;
const CLIENT: u8 = 1;
const SERVER: u8 = 2;
const UPSTREAM: u8 = 3;

/// The pod's side of a query: it serves the query, or sends it to the address with this last byte.
#[derive(Clone, Copy)]
enum End {
    Served,
    Sent(u8),
}

struct Lab(Queries, u16);

impl Lab {
    fn new() -> Self {
        let mut log = Queries::new(1000 * MS, 5000 * MS, vec!["*.tracing".parse().unwrap()]);
        log.end_gaps(0);
        Self(log, 0)
    }

    /// Adds a query at the millisecond `at`. `answer` has its outcome and its delay in milliseconds.
    fn ask(&mut self, end: End, name: &str, at: u64, answer: Option<(Outcome, u64)>) {
        let host = |last: u8| Server {
            address: [u32::from_ne_bytes([10, 0, 0, last]), 0, 0, 0],
            port: 53,
            family: AF_INET,
        };
        let (flags, client, server) = match end {
            End::Served => (AT_SERVER, CLIENT, SERVER),
            End::Sent(to) => (0, SERVER, to),
        };
        self.1 += 1;
        let mut head = Sample {
            ktime_ns: at * MS,
            client: host(client),
            server: host(server),
            id: self.1,
            flags,
            ..Sample::default()
        };
        let label = |label: &str| [&[label.len() as u8], label.as_bytes()].concat();
        let wire: Vec<u8> = name.split('.').flat_map(label).collect();
        let question = Some((&wire[..], TYPE_A));
        self.0.add(&Message { head, question });
        if let Some((outcome, after)) = answer {
            head.ktime_ns += after * MS;
            (head.flags, head.outcome) = (flags | ANSWER, outcome as u8);
            self.0.add(&Message {
                head,
                question: None,
            });
        }
    }

    fn sample(&mut self, side: Side) -> QuerySample {
        self.0.expire(60_000 * MS, 0);
        let mut all = (self.0.samples(0, |_, _| Some(Owner::new("a", "dns")))).into_iter();
        all.find(|(sample, _)| sample.side == side).unwrap().0
    }

    /// The domain, the result, that of the forwarded query, and the count of each group.
    fn groups(&mut self, side: Side) -> Vec<String> {
        let groups = self.sample(side).groups.into_iter();
        let mut all: Vec<String> = groups
            .map(|group| {
                format!(
                    "{} {:?} {:?} {}",
                    group.domain,
                    group.result,
                    group.forwarded.map(|forwarded| forwarded.result),
                    group.count
                )
            })
            .collect();
        all.sort();
        all
    }
}

#[test]
fn a_repeated_query_is_slow_unless_its_answer_follows_at_once() {
    for (after, expected) in [
        (300, &["a.test Slow None 1"][..]),
        (2, &["a.test Silent None 1"]),
    ] {
        let mut lab = Lab::new();
        lab.ask(End::Sent(UPSTREAM), "a.test", 0, None);
        lab.1 -= 1;
        lab.ask(
            End::Sent(UPSTREAM),
            "a.test",
            1000,
            Some((Outcome::NoError, after)),
        );
        assert_eq!(lab.groups(Side::Client), expected);
    }
}

#[test]
fn a_name_that_works_shows_only_what_it_shares_with_a_failing_one() {
    let mut lab = Lab::new();
    for name in ["secret.corp.example", "secret.other.example", "secret.test"] {
        lab.ask(End::Sent(UPSTREAM), name, 0, Some((Outcome::NoError, 1)));
    }
    lab.ask(End::Sent(UPSTREAM), "db.corp.example", 0, None);
    lab.ask(
        End::Sent(UPSTREAM),
        "secret.lab",
        0,
        Some((Outcome::NoData, 1)),
    );
    assert_eq!(
        lab.groups(Side::Client),
        [
            " Answer None 1",
            "corp.example Answer None 1",
            "db.corp.example Silent None 1",
            "example Answer None 1",
            "lab Empty None 1"
        ]
    );
}

#[test]
fn a_servers_failure_is_its_own_unless_its_query_or_its_cache_has_the_same() {
    let mut lab = Lab::new();
    let fails = Some((Outcome::ServFail, 20));
    for name in ["own", "passed", "waited", "spoiled"] {
        lab.ask(End::Served, name, 0, fails);
    }
    lab.ask(
        End::Sent(UPSTREAM),
        "passed",
        1,
        Some((Outcome::ServFail, 5)),
    );
    lab.ask(End::Sent(UPSTREAM), "waited", 1, None);
    lab.ask(
        End::Sent(UPSTREAM),
        "spoiled",
        1,
        Some((Outcome::NoError, 5)),
    );
    lab.ask(End::Served, "passed", 900, fails);
    // The server is at its limit while the first query waits.
    lab.ask(End::Served, "waited", 900, Some((Outcome::Refused, 0)));
    assert_eq!(
        lab.groups(Side::Server),
        [
            "own Servfail None 1",
            "passed Servfail Some(Servfail) 2",
            "spoiled Servfail Some(Answer) 1",
            "waited Refused None 1",
            "waited Servfail Some(Silent) 1"
        ]
    );
}

#[test]
fn nxdomain_is_a_failure_only_if_the_same_question_got_an_address() {
    let mut lab = Lab::new();
    for name in ["db.corp", "db.corp.search"] {
        lab.ask(End::Sent(UPSTREAM), name, 0, Some((Outcome::NxDomain, 1)));
    }
    lab.ask(
        End::Sent(UPSTREAM + 1),
        "db.corp",
        500,
        Some((Outcome::NoError, 1)),
    );
    assert_eq!(
        lab.groups(Side::Client),
        [
            " Negative None 1",
            "db.corp Answer None 1",
            "db.corp Contradicted None 1"
        ]
    );
}

#[test]
fn an_ignored_name_needs_no_address() {
    let mut lab = Lab::new();
    for outcome in [Outcome::NoData, Outcome::NxDomain, Outcome::NoError] {
        let answer = Some((outcome, 1));
        lab.ask(End::Sent(UPSTREAM), "agent.tracing.search", 10, answer);
    }
    assert_eq!(lab.0.failed_ns, 0);
    lab.ask(
        End::Sent(UPSTREAM),
        "db.corp",
        10,
        Some((Outcome::NoData, 1)),
    );
    assert_eq!(
        lab.groups(Side::Client),
        [" Answer None 3", "corp Empty None 1"]
    );
}

#[test]
fn answers_before_and_after_the_failures_are_not_compared_with_them() {
    let mut lab = Lab::new();
    for (at, outcome) in [
        (900, Outcome::NoError),
        (1000, Outcome::ServFail),
        (1500, Outcome::NoError),
        (2000, Outcome::ServFail),
        (2100, Outcome::NoError),
    ] {
        lab.ask(End::Sent(UPSTREAM), "a", at, Some((outcome, 1)));
    }
    assert_eq!(
        lab.groups(Side::Client),
        ["a Answer None 1", "a Servfail None 2"]
    );
}

#[test]
fn only_whole_seconds_count_and_lost_answers_are_no_silence() {
    let mut lab = Lab::new();
    for at in (0..6000).step_by(100) {
        let outcome = if at % 1000 < 300 {
            Outcome::Refused
        } else {
            Outcome::NoError
        };
        lab.ask(End::Served, "a", at, (at != 2500).then_some((outcome, 150)));
        if at == 2500 {
            lab.0.give_up(2600 * MS);
            lab.0.end_gaps(3100 * MS);
        }
    }
    let sample = lab.sample(Side::Server);
    assert!(
        sample
            .groups
            .iter()
            .all(|group| group.result != QueryResult::Silent)
    );
    assert_eq!(sample.loads[0].seconds, [[0, 7, 3], [1, 7, 3], [4, 7, 3]]);
    assert_eq!(sample.loads[0].in_flight.last().unwrap()[0], 1);
}

#[test]
fn a_flood_of_names_stays_within_the_limits() {
    let mut lab = Lab::new();
    for n in 0..20_000_u64 {
        let answer = (n % 4 != 0).then_some((Outcome::ServFail, 1));
        lab.ask(
            End::Sent(n as u8),
            &format!("{n}.{}.example", n % 500),
            n,
            answer,
        );
    }
    assert!(lab.0.waiting.len() <= MOST_WAITING);
    let sample = lab.sample(Side::Client);
    assert!(sample.groups.len() <= 96 && sample.failed() == MOST as u64);
}

#[test]
fn a_path_is_delayed_only_if_none_of_its_latest_answers_is_quick() {
    let mut lab = Lab::new();
    let after = |ms| Some((Outcome::NoError, ms));
    for (to, at, answer) in [
        (7, 0, after(1)),
        (7, 20_000, after(50)),
        (7, 20_001, None),
        (8, 20_002, after(50)),
        (8, 20_003, after(1)),
        (9, 20_004, None),
    ] {
        lab.ask(End::Sent(to), "db", at, answer);
    }
    lab.0.expire(26_000 * MS, 0);
    lab.0.find_backends(|_, _| None);
    let paths = lab.0.paths(
        26_000 * MS,
        |_, _| Some(Owner::new("a", "cart")),
        |_, seconds| (seconds > 0.02).then_some(0.001),
    );
    let figures: Vec<_> = paths
        .iter()
        .map(|path| (path.queries, path.unanswered, path.delay))
        .collect();
    assert_eq!(figures, [(3, 1, Some((0.05, 0.001))), (2, 0, None)]);
}

#[test]
fn a_server_that_has_become_slow_has_no_quick_client() {
    for (latest_ms, clients) in [(1, 1), (50, 0)] {
        let mut lab = Lab::new();
        for (at, ms) in [(0, 1), (100, 1), (20_000, latest_ms)] {
            lab.ask(End::Served, "db", at, Some((Outcome::NoError, ms)));
        }
        assert_eq!(lab.sample(Side::Server).quick_clients.len(), clients);
    }
}

#[test]
fn a_name_that_is_denied_sometimes_is_counted_by_replica() {
    let mut lab = Lab::new();
    for at in 0..10 {
        let outcome = [Outcome::NxDomain, Outcome::NoError][at as usize % 2];
        lab.ask(End::Sent(UPSTREAM), "db.corp", at, Some((outcome, 1)));
        let missing = Some((Outcome::NxDomain, 1));
        lab.ask(End::Sent(UPSTREAM), "db.corp.search", at, missing);
    }
    let mut hosts = [8, 8, 9, 9].into_iter().cycle();
    lab.0
        .find_backends(|_, _| Some([10, 0, 0, hosts.next()?].into()));
    let [dispute] = &lab.0.disputes(|_, _| Some(Owner::other()))[..] else {
        panic!("only one name has got both answers");
    };
    assert_eq!(dispute.name, "db.corp");
    let counts = dispute.replicas.iter().map(|of| (of.denied, of.found));
    // The first answer had no name yet.
    assert_eq!(Vec::from_iter(counts), [(4, 0), (0, 5)]);
}
