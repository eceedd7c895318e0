//! `calls --since` has the client's own counts after a restart of the agent, and `why --fail-on` has the right exit codes.

use std::cell::Cell;
use std::io::{Read as _, Write as _};
use std::iter::repeat_n;
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::bpffs::BpfFs;
use tests::process::{Ended, run, tracer};
use tests::storm::{CLOSED, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

const SOON: Duration = Duration::from_secs(90);
const ANSWERED: u64 = 20;
const REFUSED: usize = 30;

fn ask(agent: &Agent, line: &str) -> Ended {
    let mut command = tracer();
    command.args(line.split(' '));
    run(command.args(["--agent", &agent.address()]), SOON)
}

fn await_code(agent: &Agent, line: impl Fn() -> String, code: i32) {
    eventually(SOON, || {
        let line = line();
        let ended = ask(agent, &line);
        ensure(ended.status.code() == Some(code), || {
            format!("{line}: {}\n{}{}", ended.status, ended.stdout, ended.stderr)
        })
    });
}

#[test]
fn the_gate_follows_a_fault_and_its_counts_survive_a_restart() {
    let (bpffs, folder) = (BpfFs::mount(), tempfile::tempdir().unwrap());
    let (state, file) = (bpffs.join("tracer"), folder.path().join("history.gz"));
    let [state, file] = [&state, &file].map(|path| path.to_str().unwrap());
    let flags = ["--state-dir", state, "--history-file", file];
    let lab = Lab::new();
    let pod = lab.pod("caller", 1, 1);
    let (to, name) = (pod.hub(Family::V4), format!("(netns)/{}", pod.netns.name()));
    let listener = lab.hub.run(|| TcpListener::bind((to, 0)).unwrap());
    let open = listener.local_addr().unwrap();
    let agent = Agent::start(&flags);

    let answered = Cell::new(0);
    let call = || {
        let mut client = pod.netns.run(|| TcpStream::connect(open).unwrap());
        let (mut server, _) = listener.accept().unwrap();
        client.write_all(b"ping").unwrap();
        server.read_exact(&mut [0; 4]).unwrap();
        server.write_all(b"pong").unwrap();
        client.read_exact(&mut [0; 4]).unwrap();
        drop(client);
        answered.set(answered.get() + 1);
    };
    (0..ANSWERED).for_each(|_| call());
    await_code(&agent, || format!("why {name} --fail-on warning"), 0);

    // The client keeps trying until the gate stops.
    let mut failed = 0;
    eventually(SOON, || {
        failed += refused(&pod, to, repeat_n(CLOSED, REFUSED));
        let ended = ask(&agent, &format!("why {name} --fail-on fails"));
        ensure(ended.status.code() == Some(3), || ended.stdout.clone())
    });
    let repaired = Instant::now();
    await_code(&agent, || format!("why {name}"), 0);
    await_code(&agent, || format!("why {name} --fail-on sick"), 0);
    let since_repair = || {
        // Only a call that works shows the repair.
        call();
        let millis = repaired.elapsed().as_millis().saturating_sub(2000).max(1);
        format!("why {name} --since {millis}ms --fail-on fails")
    };
    await_code(&agent, since_repair, 0);
    // The history does not reach back so far.
    await_code(
        &agent,
        || format!("why {name} --since 1h --fail-on sick"),
        3,
    );

    agent.stop_cleanly();
    let agent = Agent::start(&flags);
    for (port, expected) in [(open.port(), [answered.get(), 0]), (CLOSED, [0, failed])] {
        let ended = ask(
            &agent,
            &format!("calls {name} --since 10m --to :{port} -o json"),
        );
        let view: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        tracer_reference::schema::assert_fits("calls-period", [&view]);
        let row = &view["rows"][0];
        let found = json!([row["answered"], row["failed"]]);
        assert_eq!(found, json!(expected), "{view:#}");
    }
}
