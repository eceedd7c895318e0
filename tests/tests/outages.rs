//! A seeded grid of plain outages, all at once on one node. The clients' own logs are the truth.
//!
//! `TRACER_SEED=NUMBER` draws other cells. `outages.py` has the clients and the servers, except Redis.

use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};
use std::{env, fmt};

use rustix::process::Signal;
use serde_json::{Value, json};
use tests::field::Host;
use tests::pod_file::{Listed, Pods};
use tests::process::{run, tracer};
use tests::real::{PATIENCE, Program, is_available, servers};
use tests::wait::{DEADLINE, ensure, patient};
use tests::{Agent, Family, Lab, eventually};

const SEED: u64 = 1;
/// The faults, each with the protocols in which tracer can read it. With `dns`, an HTTP call follows each lookup.
const KINDS: [(&str, &str); 9] = [
    ("hang", "http"),
    ("hang", "tls"),
    ("hang", "grpc"),
    ("hang", "redis"),
    ("reset", "http"),
    ("reset", "tls"),
    ("status", "http"),
    ("login", "redis"),
    ("no-address", "dns"),
];
/// The ends of the names of a Deployment's pods, before and after a rollout.
const SUFFIXES: [&str; 2] = ["7d9f8b6c54-x2k4p", "5c6b7d8f9g-m9z7q"];
/// An outage that begins later follows so many answered calls. They take 30 s.
const ANSWERED: usize = 150;
/// The verdict must be right once so many calls have failed.
const FAILED: usize = 10;
/// The time between two readings of the agent, and a second to process one.
const READING: Duration = Duration::from_secs(6);
/// A call without a timeout counts as given up after so many seconds.
const HANG: f64 = 10.0;
/// Most seconds between the first failure and the start of its finding.
const START_ERROR: f64 = 10.0;
/// Each look at a verdict starts a process.
const INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Always,
    Later,
    ClientRollout,
    ServerRollout,
}

#[derive(Clone, Copy, Debug)]
struct Cell {
    fault: &'static str,
    protocol: &'static str,
    /// In seconds. Only a hang has one.
    timeout: Option<f64>,
    percent: u8,
    start: Start,
    /// Most calls at a time.
    workers: u8,
    /// Set if it is healthy, and only looks like an outage.
    lookalike: Option<&'static str>,
    seed: u64,
}

impl Cell {
    fn has_worked(&self) -> bool {
        self.start != Start::Always
    }

    fn waits_for_ever(&self) -> bool {
        self.fault == "hang" && self.timeout.is_none()
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let timeout = match self.timeout {
            Some(seconds) => format!(" for {seconds} s"),
            None if self.waits_for_ever() => " for ever".to_owned(),
            None => String::new(),
        };
        let (protocol, fault, percent) = (self.protocol, self.fault, self.percent);
        let outage = format!("{protocol} {fault}{timeout}, {percent} %, {:?}", self.start);
        f.pad(self.lookalike.unwrap_or(&outage))
    }
}

/// A linear congruential generator.
struct Dice(u64);

impl Dice {
    fn roll(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        self.0 >> 33
    }

    /// Draws so many values. Each comes once before any comes again.
    fn deal<T: Copy>(&mut self, values: &[T], count: usize) -> Vec<T> {
        let mut left = Vec::new();
        let draw = |_| {
            if left.is_empty() {
                left.extend_from_slice(values);
            }
            let place = self.roll() as usize % left.len();
            left.swap_remove(place)
        };
        (0..count).map(draw).collect()
    }
}

/// So many outages, the three lookalikes, and gRPC calls that hang beside others.
fn draw(seed: u64, count: usize, timeouts: &[Option<f64>]) -> Vec<Cell> {
    use Start::{Always, ClientRollout, Later, ServerRollout};
    let mut dice = Dice(seed);
    let kinds = dice.deal(&KINDS, count);
    let shares = dice.deal(&[5, 30, 100], count);
    let starts = dice.deal(&[Always, Later, ClientRollout, ServerRollout], count);
    let mut timeouts = dice.deal(timeouts, count).into_iter();
    let mut cells = Vec::new();
    for (((fault, protocol), percent), start) in kinds.into_iter().zip(shares).zip(starts) {
        // A name has no address, whichever pod is behind it.
        let is_later = protocol == "dns" && start == ServerRollout;
        cells.push(Cell {
            fault,
            protocol,
            timeout: (fault == "hang").then(|| timeouts.next()?).flatten(),
            percent,
            start: if is_later { Later } else { start },
            workers: 40,
            lookalike: None,
            seed: dice.roll(),
        });
    }
    for (name, fault, timeout, percent, workers) in [
        ("healthy: a long poll of 3 s", "hang", Some(3.0), 100, 1),
        ("healthy: 10 % are cancelled", "hang", Some(0.2), 10, 40),
        ("healthy: 20 % get HTTP 503", "status", None, 20, 40),
    ] {
        cells.push(Cell {
            fault,
            protocol: "http",
            timeout,
            percent,
            start: Always,
            workers,
            lookalike: Some(name),
            seed: dice.roll(),
        });
    }
    cells.push(Cell {
        fault: "hang",
        protocol: "grpc",
        timeout: Some(1.0),
        percent: 30,
        start: Later,
        workers: 40,
        lookalike: None,
        seed: dice.roll(),
    });
    cells
}

/// A line of a client's log. Times are seconds since 1970.
struct Call {
    start: f64,
    end: f64,
    is_answered: bool,
}

impl Call {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix("call ")?.split(' ');
        Some(Self {
            start: words.next()?.parse().ok()?,
            end: words.next()?.parse().ok()?,
            is_answered: words.next()? == "answered",
        })
    }
}

fn seconds(time: SystemTime) -> f64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap().as_secs_f64()
}

/// The JSON of a command, or its error as a string.
fn ask(agent: &Agent, line: &str) -> Value {
    let mut command = tracer();
    command.args(line.split(' '));
    command.args(["-o", "json", "--agent", &agent.address()]);
    let ended = run(&mut command, PATIENCE);
    serde_json::from_str(&ended.stdout).unwrap_or_else(|_| json!(ended.stderr))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A cell with its pods and programs.
struct Scene {
    cell: Cell,
    id: String,
    /// `NS/NAME` of the latest client pod.
    pod: String,
    /// In both lists, a rollout adds a second one.
    clients: Vec<Program>,
    servers: Vec<Program>,
    client_hosts: Vec<Host>,
    server_hosts: Vec<Host>,
    /// True once its verdict was right, or is overdue.
    is_judged: bool,
    /// The state and the fact at the last look.
    state: String,
    /// The failed calls in `calls --since`.
    counted: u64,
    /// The first miss of each check.
    misses: Vec<(&'static str, String)>,
}

impl Scene {
    fn new(number: usize, cell: Cell, mut host: impl FnMut() -> Host) -> Self {
        let mut hosts = |rollout: Start| -> Vec<Host> {
            let count = 1 + usize::from(cell.start == rollout);
            (0..count).map(|_| host()).collect()
        };
        Self {
            cell,
            id: format!("c{number:02}"),
            pod: String::new(),
            clients: Vec::new(),
            servers: Vec::new(),
            client_hosts: hosts(Start::ClientRollout),
            server_hosts: hosts(Start::ServerRollout),
            is_judged: cell.lookalike.is_some(),
            state: "not asked".to_owned(),
            counted: 0,
            misses: Vec::new(),
        }
    }

    fn name(&self, role: &str, version: usize) -> String {
        format!("{}-{role}-{}", self.id, SUFFIXES[version])
    }

    /// Its first pods for version 0, and the pod of its rollout for version 1.
    fn listed(&self, version: usize) -> Vec<Listed> {
        let roles = [
            ("client", &self.client_hosts),
            ("server", &self.server_hosts),
        ];
        let pods = roles.into_iter().filter_map(|(role, hosts)| {
            let (host, name) = (hosts.get(version)?, self.name(role, version));
            Some(Listed::in_netns(&name, &host.netns, [host.ip]))
        });
        pods.collect()
    }

    fn python(&self, role: &str, host: &Host, version: usize) -> Program {
        let cell = &self.cell;
        let addresses: Vec<_> = self.server_hosts.iter().map(|of| of.ip).collect();
        let settings = json!({
            "fault": cell.fault, "protocol": cell.protocol, "timeout": cell.timeout, "percent": cell.percent,
            "workers": cell.workers, "seed": cell.seed, "broken": version > 0 || !cell.has_worked(),
            "addresses": addresses, "name": format!("{}-server.shop.svc.cluster.local", self.id),
        });
        let resolver = format!("nameserver {}\nsearch .\n", self.server_hosts[0].ip);
        let settings = settings.to_string();
        let files = [
            ("cell.json", settings.as_str()),
            ("outages.py", include_str!("outages.py")),
            ("resolv.conf", resolver.as_str()),
        ];
        let needs_key = role == "server" && cell.protocol == "tls";
        let first = if needs_key { servers::CERTIFICATE } else { ":" };
        let script = format!("{first}; exec python3 outages.py {role}");
        let program = Program::start(host, "root", &files, &script);
        program.await_log("ready", 1);
        program
    }

    fn start_server(&mut self) {
        let version = self.servers.len();
        let host = &self.server_hosts[version];
        let server = match self.cell.protocol {
            "redis" => servers::redis(host),
            _ => self.python("server", host, version),
        };
        self.servers.push(server);
    }

    fn start_client(&mut self) {
        let version = self.clients.len();
        let client = self.python("client", &self.client_hosts[version], version);
        self.clients.push(client);
        self.pod = format!("shop/{}", self.name("client", version));
    }

    fn client(&self) -> &Program {
        self.clients.last().unwrap()
    }

    fn await_stop(&self) {
        eventually(DEADLINE, || {
            let log = self.client().log();
            let is_clean = log.contains("stopped") && !log.contains("the lab failed");
            ensure(is_clean, || format!("{}: {log}", self.cell))
        });
    }

    fn begin_outage(&mut self, pods: &mut Pods) {
        match self.cell.start {
            Start::Always => return,
            Start::Later => {}
            Start::ServerRollout => self.start_server(),
            Start::ClientRollout => {
                self.client().signal(Signal::TERM);
                self.await_stop();
                pods.remove(&self.name("client", 0));
            }
        }
        if self.cell.protocol == "dns" {
            self.servers[0].signal(Signal::USR1);
        }
        if self.cell.start == Start::ClientRollout {
            self.start_client();
        } else {
            self.client().signal(Signal::USR1);
        }
    }

    /// The answered calls and the others, in the order of their ends.
    fn calls(&self) -> (Vec<Call>, Vec<Call>) {
        let log: String = self.clients.iter().map(Program::log).collect();
        let calls = log.lines().filter_map(Call::parse);
        calls.partition(|call| call.is_answered)
    }

    fn check(&mut self, name: &'static str, result: Result<(), String>) {
        let is_first = self.misses.iter().all(|(known, _)| *known != name);
        if is_first && let Err(miss) = result {
            self.misses.push((name, miss));
        }
    }

    fn is_named_in(&self, finding: &Value) -> bool {
        items(&finding["pods"]).any(|pod| *pod == self.pod)
    }

    /// The findings of weight `elsewhere` that name the client.
    fn outages<'a>(&self, verdict: &'a Value) -> Vec<&'a Value> {
        let findings = items(&verdict["findings"]);
        let own = findings.filter(|of| of["weight"] == "elsewhere" && self.is_named_in(of));
        own.collect()
    }

    fn verdict(&mut self, agent: &Agent) -> Value {
        let verdict = ask(agent, &format!("why {}", self.pod));
        let fact = items(&verdict["findings"]).find_map(|of| of["fails_because"].as_str());
        let health = verdict["health"].as_str().unwrap_or("no answer");
        self.state = format!("{health:15} {}", fact.unwrap_or("-"));
        verdict
    }

    fn look_at_lookalike(&mut self, agent: &Agent, node: &Value) {
        let verdict = self.verdict(agent);
        // There is no verdict until the agent has seen the pod's traffic. `judge` requires one at the end.
        let is_calm = verdict["health"] != "fails_elsewhere" && verdict["health"] != "sick";
        let sentences = || format!("{}: {}", verdict["health"], verdict["sentences"]);
        self.check("pod", ensure(is_calm, sentences));
        for finding in [self.outages(&verdict), self.outages(node)].concat() {
            self.check("finding", Err(finding["sentence"].to_string()));
        }
    }

    /// Compares the verdicts on the pod and on the node with the client's first failure.
    fn judge(&mut self, agent: &Agent, node: &Value, first: &Call) -> Result<(), String> {
        let (cell, verdict) = (self.cell, self.verdict(agent));
        let health = verdict["health"].as_str().unwrap_or_default();
        let has_never_worked = !cell.has_worked() && cell.percent == 100;
        let is_right = match health {
            "fails_elsewhere" => true,
            "warning" => !cell.has_worked(),
            "fine" | "unknown" if cell.lookalike.is_some() => true,
            "fine" | "unknown" if cell.waits_for_ever() && has_never_worked => {
                let calls = ask(agent, &format!("calls {}", self.pod));
                items(&calls["rows"]).any(|row| row["waiting"].as_u64() > Some(0))
            }
            _ => false,
        };
        let sentences = verdict.get("sentences").unwrap_or(&verdict);
        ensure(is_right, || format!("the pod is {health:?}: {sentences}"))?;
        if !cell.has_worked() {
            return Ok(());
        }
        let findings = self.outages(node);
        ensure(!findings.is_empty(), || {
            "no finding of weight `elsewhere` on the node names the pod".to_owned()
        })?;
        let starts = findings.iter().filter_map(|of| of["since"].as_str());
        let starts = starts.map(|since| seconds(humantime::parse_rfc3339(since).unwrap()));
        let errors: Vec<f64> = starts
            .flat_map(|since| [since - first.start, since - first.end])
            .collect();
        ensure(errors.iter().any(|of| of.abs() <= START_ERROR), || {
            format!("`since` is {errors:.0?} s after the start and the end of the first failure")
        })
    }

    /// `asked`: the time before the question about the node.
    fn look(&mut self, agent: &Agent, node: &Value, asked: f64) {
        if self.cell.lookalike.is_some() {
            self.look_at_lookalike(agent, node);
        }
        if self.is_judged {
            return;
        }
        let (_, failed) = self.calls();
        let Some(tenth) = failed.get(FAILED - 1) else {
            return;
        };
        let wait = if self.cell.waits_for_ever() {
            HANG
        } else {
            0.0
        };
        let late = asked - tenth.end - wait;
        let result = self.judge(agent, node, &failed[0]);
        if result.is_ok() || late > patient(READING).as_secs_f64() {
            self.is_judged = true;
            let result = result.map_err(|miss| format!("{late:.0} s later, {miss}"));
            self.check("ten failures", result);
        }
    }

    /// Compares the stored calls and the timeline with the log of a client that has stopped.
    fn compare_past(&mut self, agent: &Agent, timeline: &Value) -> Result<(), String> {
        let view = ask(agent, &format!("calls {} --since 10m", self.pod));
        let rows = items(&view["rows"]).filter(|row| row["side"] == "client");
        let counted: u64 = rows.filter_map(|row| row["failed"].as_u64()).sum();
        self.counted = counted;
        let failed = self.calls().1.len() as u64;
        let is_right = counted == failed;
        let mut misses = Vec::new();
        if !is_right {
            let rows = view.get("rows").unwrap_or(&view);
            misses.push(format!(
                "`calls` has {counted} failures, not {failed}: {rows}"
            ));
        }
        let mut entries = items(&timeline["entries"]).chain(items(&timeline["open"]));
        let is_named = entries.any(|entry| {
            self.is_named_in(entry) || entry["course"]["pods"].get(&self.pod).is_some()
        });
        if self.cell.has_worked() && !is_named {
            misses.push("`why --since` does not name the pod".to_owned());
        }
        ensure(misses.is_empty(), || misses.join("; "))
    }
}

/// Looks at the verdicts until all scenes are done. A scene that is not done at the deadline gets a miss.
fn watch(agent: &Agent, scenes: &mut [Scene], goal: &'static str, is_done: fn(&Scene) -> bool) {
    let end = Instant::now() + patient(DEADLINE);
    while !scenes.iter().all(is_done) && Instant::now() < end {
        sleep(INTERVAL);
        let (asked, node) = (seconds(SystemTime::now()), ask(agent, "why"));
        for scene in &mut *scenes {
            scene.look(agent, &node, asked);
        }
    }
    for scene in scenes.iter_mut().filter(|scene| !is_done(scene)) {
        let log = scene.client().log();
        let last = log.lines().next_back().unwrap_or_default();
        scene.check(goal, Err(format!("the lab failed; its last line: {last}")));
    }
}

/// Waits until the past of each scene is right, or records a miss at the deadline.
fn await_past(agent: &Agent, scenes: &mut [Scene]) {
    // A count may be right by chance before the agent has read the last calls.
    sleep(READING);
    let end = Instant::now() + patient(PATIENCE);
    let mut open: Vec<&mut Scene> = scenes.iter_mut().collect();
    while !open.is_empty() {
        let (is_last, timeline) = (Instant::now() > end, ask(agent, "why --since 10m"));
        open.retain_mut(|scene| {
            let result = scene.compare_past(agent, &timeline);
            let is_done = result.is_ok() || is_last;
            if is_done {
                scene.check("afterwards", result);
            }
            !is_done
        });
        sleep(INTERVAL);
    }
}

fn run_grid(count: usize, timeouts: &[Option<f64>]) {
    if !is_available() {
        return;
    }
    let seed = env::var("TRACER_SEED");
    let seed = seed.map_or(SEED, |seed| seed.parse().expect("TRACER_SEED is a number"));
    let (lab, mut index) = (Lab::new(), 0);
    lab.hub.sysctl("ipv4/ip_forward", "1");
    let mut host = || {
        index += 1;
        Host::new(&lab, lab.pod("pod", index, 1), Family::V4)
    };
    let mut scenes = Vec::new();
    for (number, cell) in draw(seed, count, timeouts).into_iter().enumerate() {
        scenes.push(Scene::new(number, cell, &mut host));
    }
    let mut pods = Pods::of(scenes.iter().flat_map(|scene| scene.listed(0)));
    let agent = lab.hub.run(|| Agent::start(&["--pods", &pods.argument()]));
    lab.hub.run(|| pods.await_known(&agent));
    scenes.iter_mut().for_each(Scene::start_server);
    scenes.iter_mut().for_each(Scene::start_client);
    watch(&agent, &mut scenes, "answered calls", |scene| {
        !scene.cell.has_worked() || scene.calls().0.len() >= ANSWERED
    });

    pods.add(scenes.iter().flat_map(|scene| scene.listed(1)));
    lab.hub.run(|| pods.await_known(&agent));
    for scene in &mut scenes {
        scene.begin_outage(&mut pods);
    }
    watch(&agent, &mut scenes, "failed calls", |scene| scene.is_judged);

    // The outages go on, so each verdict must still be right.
    let node = ask(&agent, "why");
    for scene in &mut scenes {
        if let Some(first) = scene.calls().1.first() {
            let result = scene.judge(&agent, &node, first);
            scene.check("last look", result);
        }
    }
    agent.save_recording(Some(&format!("outages-{count}-seed-{seed}")));
    for scene in &scenes {
        scene.client().signal(Signal::TERM);
    }
    scenes.iter().for_each(Scene::await_stop);
    await_past(&agent, &mut scenes);
    agent.stop_cleanly();

    println!(
        "seed {seed}: cell, state, fails_because, answered calls, failed calls, those in `calls --since`"
    );
    let mut misses = Vec::new();
    for scene in &scenes {
        let (cell, state) = (format!("{} {:48}", scene.id, scene.cell), &scene.state);
        let (answered, failed) = scene.calls();
        let (answered, failed, counted) = (answered.len(), failed.len(), scene.counted);
        let mark = if scene.misses.is_empty() {
            "ok"
        } else {
            "MISS"
        };
        println!("{cell} {state:36} {answered:4} {failed:4} {counted:4}  {mark}");
        for (check, miss) in &scene.misses {
            misses.push(format!("{cell} {check:14} {miss}"));
        }
    }
    assert!(misses.is_empty(), "seed {seed}:\n{}", misses.join("\n"));
}

#[test]
fn ten_drawn_outages_are_found_and_their_lookalikes_do_not_fail() {
    run_grid(10, &[Some(0.3), Some(2.0), Some(10.0), None]);
}

#[test]
#[ignore = "slow: it runs about 100 programs, and some calls wait for a minute"]
fn forty_drawn_outages_with_long_timeouts_are_found() {
    let timeouts = [0.3, 2.0, 10.0, 30.0, 60.0].map(Some);
    run_grid(40, &[&timeouts[..], &[None]].concat());
}
