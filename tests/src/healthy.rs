//! What happens in a healthy cluster all the time: pods are replaced, scaled down and restarted, search paths miss, and
//! clients are impatient or end connections rudely.

use std::collections::VecDeque;
use std::fs;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::dns::packet::query;
use crate::dns::{A, Client, Lookup, Server};
use crate::netns::Pod;
use crate::tcp::client::{self, Attempt, Means};
use crate::tcp::server::{self, Manner};
use crate::wait::ensure;
use crate::{Agent, Family, Lab, eventually};

const PATIENCE: Duration = Duration::from_secs(2);
const CLIENT: Client = Client::with_timeout(PATIENCE);
const CONNECTS: usize = 50;
/// Connects to a pod that has just ended, until its clients learn of that.
const LATE: usize = 3;

/// Pods after each rollout, in turn: the deployment grows, and is scaled down at once.
const REPLICAS: [usize; 7] = [4, 4, 4, 5, 6, 7, 4];
/// Addresses are given in blocks of this size. Each block is used twice in a row, and again after all others.
const BLOCK: usize = 10;
const BLOCKS: usize = 20;
/// Shortest time of a round, so that the agent holds all events of its window on a fast machine too.
const ROUND: Duration = Duration::from_millis(600);
/// Wrong answers whose evidence is kept.
const KEPT: usize = 5;

/// What was done, and what tracer said about it.
#[derive(Debug, Default)]
pub struct Report {
    /// Pods that were started.
    pub rollouts: usize,
    /// Servers that were restarted in their pods.
    pub restarts: usize,
    /// Times that several pods ended at once.
    pub scale_downs: usize,
    /// The findings, each with the folder that has the agent's snapshot and events.
    pub wrong: Vec<String>,
}

impl Report {
    /// Notes an answer of tracer if this list in it has an alarm.
    fn expect_none(
        &mut self,
        agent: &Agent,
        answer: &Value,
        list: &str,
        is_alarm: fn(&Value) -> bool,
    ) {
        let all = answer[list].as_array().expect("it is a list");
        let Some(alarm) = all.iter().find(|of| is_alarm(of)) else {
            return;
        };
        let mut wrong = format!("{} {list}: {}", answer["time"], alarm["sentence"]);
        if self.wrong.len() < KEPT {
            let folder = tempfile::TempDir::with_prefix("tracer-healthy-");
            let folder = folder.expect("temporary folders can be made").keep();
            let events = "/api/v1/events?since=3600000ms&follow=false";
            for (name, text) in [
                ("snapshot.json", agent.snapshot().to_string()),
                ("events.ndjson", agent.api("GET", events).body),
                ("answer.json", format!("{answer:#}")),
            ] {
                fs::write(folder.join(name), text).expect("the file can be written");
            }
            wrong = format!("{wrong} (see {})", folder.display());
        }
        eprintln!("{wrong}");
        self.wrong.push(wrong);
    }
}

/// Replaces pod after pod while `goes_on`, and asks `tracer why` after each. In the end it reads the agent's history, which
/// also covers the moments in between.
///
/// # Panics
/// If a client does not get what it asks for.
pub fn run(lab: &Lab, agent: &Agent, goes_on: impl Fn(&Report) -> bool) -> Report {
    let mut report = Report::default();
    let mut replicas: VecDeque<Replica> = VecDeque::new();
    while goes_on(&report) {
        let (round, begun) = (report.rollouts, Instant::now());
        let index = 1 + round / (2 * BLOCK) % BLOCKS * BLOCK + round % BLOCK;
        let pod = lab.pod("shop", index as u8, 1);
        let family = Family::ALL[round % 2];
        call_others(lab, &pod, family);
        let address = SocketAddr::new(pod.address(family), 8080);
        let mut new = Replica {
            server: None,
            pod,
            address,
        };
        new.listen(lab);
        replicas.push_back(new);
        report.rollouts += 1;

        if round % 3 == 0
            && let Some(older) = replicas.iter_mut().nth_back(3)
        {
            older.close(lab);
            older.listen(lab);
            report.restarts += 1;
        }
        let surplus = replicas
            .len()
            .saturating_sub(REPLICAS[round % REPLICAS.len()]);
        for mut old in replicas.drain(..surplus) {
            old.close(lab);
            // As a network plugin does. The kernel alone would free the name of the link only later.
            lab.hub.ip(&format!("link del {}", old.pod.link()));
        }
        report.scale_downs += usize::from(surplus > 1);
        report.expect_none(agent, &agent.why(None), "findings", |finding| {
            finding["weight"] == "node"
                || finding["weight"] == "elsewhere"
                    && finding["rule"] != "connects-fail"
                    && finding["rule"] != "dead-endpoint"
        });
        sleep(ROUND.saturating_sub(begun.elapsed()));
    }
    // The refusals are real, so they may give `fails` until connects succeed again.
    eventually(Duration::from_mins(1), || {
        for replica in &replicas {
            connect(&lab.hub, replica.address, "established", 1);
        }
        let verdict = agent.why(None);
        ensure(
            verdict["health"] == "fine" || verdict["health"] == "warning",
            || verdict.to_string(),
        )
    });
    let history = agent.api("GET", "/api/v1/findings").body;
    let history = serde_json::from_str(&history).expect("the history is JSON");
    report.expect_none(agent, &history, "entries", |entry| {
        entry["severity"] == "critical"
    });
    report
}

/// A pod that serves others.
struct Replica {
    server: Option<server::Server>,
    pod: Pod,
    address: SocketAddr,
}

impl Replica {
    fn listen(&mut self, lab: &Lab) {
        self.server = Some(server::Server::start(
            &self.pod.netns,
            &[self.address],
            Manner::Hold,
        ));
        connect(&lab.hub, self.address, "established", CONNECTS);
    }

    /// The server ends. Its clients learn of that a moment later.
    fn close(&mut self, lab: &Lab) {
        self.server = None;
        connect(&lab.hub, self.address, "refused", LATE);
    }
}

/// What a pod does as a client.
fn call_others(lab: &Lab, pod: &Pod, family: Family) {
    let hub = pod.hub(family);
    let web = SocketAddr::new(hub, 8080);
    let dns = Server::start(&lab.hub, &[hub]);
    let web_server = server::Server::start(&lab.hub, &[web], Manner::Hold);

    // A search path: three names that do not exist before the one that does.
    let searched = ["ok.test.a.nx", "ok.test.b.nx", "ok.test.c.nx", "ok.test"]
        .repeat(10)
        .into_iter();
    let lookups = searched.map(|name| Lookup::new(name, A, hub));
    let tally = CLIENT.run(pod, lookups.collect());
    assert_eq!(tally.answered(), 40, "the lab failed: {tally:?}");
    // Clients that need the answer no more when it comes.
    pod.netns.run(|| {
        for id in 0..5 {
            let socket = UdpSocket::bind((pod.address(family), 0)).expect("it is bound");
            let question = query(id, 0, "late-30-answer.test", A);
            socket.send_to(&question, (hub, 53)).expect("it is sent");
        }
    });
    connect(&pod.netns, web, "established", CONNECTS);
    // An application that resets what it does not need.
    pod.netns.run(|| {
        for _ in 0..10 {
            server::reset(TcpStream::connect(web).expect("it is connected"));
        }
    });
    // Requests that are cancelled at once.
    pod.netns.run(|| {
        for _ in 0..3 {
            let mut stream = TcpStream::connect(web).expect("it is connected");
            stream
                .write_all(b"GET / HTTP/1.1\r\n\r\n")
                .expect("it is sent");
        }
    });
    drop(web_server);
    // A server that ends before its late answers would really leave queries unanswered.
    eventually(PATIENCE, || {
        ensure(dns.answered() >= 45, || {
            format!("{} answers", dns.answered())
        })
    });
}

fn connect(netns: &crate::Netns, to: SocketAddr, result: &str, times: usize) {
    let attempts = vec![Attempt::new(to, Means::Polled, PATIENCE); times];
    let tally = client::Tally::of(&client::run(netns, &attempts, 500));
    assert_eq!(
        tally.count(result),
        times as u64,
        "the lab failed: {tally:?}"
    );
}
