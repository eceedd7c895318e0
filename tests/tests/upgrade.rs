//! Counters go on when the maps of the state directory change: those that an earlier version has left, and those of
//! another size.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use rustix::net::sockopt::set_socket_recv_buffer_size;
use rustix::process::Signal;
use tests::bpffs::BpfFs;
use tests::dns::{A, Client, Lookup, Server};
use tests::neigh::{FIRST_SILENT, burst, table_fulls};
use tests::netns::Pod;
use tests::process::{check, tracer_path};
use tests::rights::{Command as Syscall, without_command};
use tests::snmp::{no_ports, receive_buffer_errors};
use tests::storm::{CLOSED, FULL, LIMITS, NODE_CREATES, POD_CREATES, of_pod, refused};
use tests::wait::ensure;
use tests::{Agent, Family, Lab, Metrics, Thresholds, eventually, skip, unpacked};

const SOON: Duration = Duration::from_secs(30);
const V4: Family = Family::V4;

/// Begins to count with the programs of schema 7, the first whose state all later versions go on with, and leaves them
/// and their maps in the state directory as its agent did.
fn leave_schema_7(state: &Path) {
    let program = tracer_path().with_file_name("examples/schema_7");
    assert!(
        program.exists(),
        "there is no {}: run `cargo build --example schema_7`",
        program.display()
    );
    let object = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/schema-7.o.gz");
    check(Command::new(program).arg(object).arg(state));
}

/// What happened to a pod, by clients and kernel, and what tracer has to say of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    connects_refused: u64,
    lookups: [u64; 3],
    lost_in_full_buffers: u64,
    to_closed_ports: u64,
}

const OUTCOMES: [&str; 3] = ["noerror", "nxdomain", "servfail"];

impl Counts {
    fn told(metrics: &Metrics, pod: &Pod) -> Self {
        let of = |name, label, value| of_pod(metrics, name, pod, &[(label, value)]);
        Self {
            connects_refused: of("tracer_pod_connects_total", "result", "refused"),
            lookups: OUTCOMES.map(|outcome| of("tracer_pod_dns_lookups_total", "outcome", outcome)),
            lost_in_full_buffers: of_pod(metrics, "tracer_pod_udp_receive_drops_total", pod, &[]),
            to_closed_ports: of("tracer_pod_drops_total", "reason", "no_socket"),
        }
    }
}

/// Makes something of every kind happen, more of it with each round.
fn trouble(lab: &mut Lab, pod: &Pod, happened: &mut Counts, round: u16) {
    let times = 10 * (1 + round);
    let connects = refused(pod, pod.hub(V4), (0..times).map(|_| CLOSED));
    happened.connects_refused += connects;
    let client = Client::with_timeout(Duration::from_secs(2));
    let scripts = ["ok", "nx", "servfail"];
    let lookups = (0..times).flat_map(|n| {
        scripts.map(|script| Lookup::new(format!("{script}-{round}-{n}.test"), A, pod.hub(V4)))
    });
    let tally = client.run(pod, lookups.collect());
    for (count, outcome) in happened.lookups.iter_mut().zip(OUTCOMES) {
        assert_eq!(
            tally.outcome(outcome),
            u64::from(times),
            "the lab failed: {tally:?}"
        );
        *count += tally.outcome(outcome);
    }
    let closed = no_ports(&lab.hub);
    pod.netns.run(|| {
        let deaf = UdpSocket::bind((pod.address(V4), 7)).expect("the port is free");
        set_socket_recv_buffer_size(&deaf, 1).expect("a buffer can be small");
        for _ in 0..times {
            deaf.send_to(&[0; 100], (pod.address(V4), 7))
                .expect("it can be sent");
            deaf.send_to(&[0; 100], (pod.hub(V4), CLOSED))
                .expect("it can be sent");
        }
    });
    eventually(SOON, || {
        let arrived = no_ports(&lab.hub) - closed;
        ensure(arrived == u64::from(times), || {
            format!("the lab failed: {arrived} arrived")
        })
    });
    // The refused connects are dropped for want of a socket, too.
    happened.to_closed_ports += u64::from(times) + connects;
    happened.lost_in_full_buffers = receive_buffer_errors(&pod.netns, V4);
    let limits = Thresholds::set(lab.lock(), LIMITS);
    burst(pod, V4, FIRST_SILENT + 200 * round, 200);
    drop(limits);
}

/// Sizes that maps with counters have in no version. For each map of a kind one.
const OTHER_SIZES: &str = "NEIGH=3000,NEIGH_NODE=3,DNS=3000,DNS_NODE=2,TCP=3000,TCP_NODE=2,DROPS=3000,DROPS_NODE=300,\
                           RECEIVE_DROPS=3000,RECEIVE_PORTS=3000,PEERS=3000,FULL=20,RING_STATS=10,QUOTAS=5000,\
                           RETURNED=5000,POD_ADDRESSES=3000,NEIGH_FORWARDED=3000,CONNECTING=3000,PENDING=3000,\
                           DESTINATIONS=3000,ATTEMPTS=3000,EVICTED=3000,TURNS=20000";

/// An agent with maps of these sizes.
fn start(state: &Path, sizes: &str) -> Agent {
    let sizes = format!("TRACER_MAP_ENTRIES={sizes}");
    let state = state.to_str().expect("path is text");
    let mut agent = Agent::launch(&["env", &sizes], &["--node", "lab", "--state-dir", state]);
    agent.wait_ready();
    agent
}

/// They change the limits of the neighbour table, and the older programs count the whole kernel.
mod alone {
    use super::*;

    /// Failures happen under each agent, and while none runs.
    #[test]
    fn counters_survive_an_upgrade_from_the_release_a_kill_and_a_rollback() {
        let released = unpacked::folder("tracer-d6409a29").map(|folder| folder.join("tracer"));
        let Some(released) = released.filter(|path| path.exists()) else {
            return skip("the released agent is built only in a checkout with its history");
        };
        let bpffs = BpfFs::mount();
        let state = bpffs.join("tracer");
        let mut lab = Lab::new();
        let pod = lab.pod("pod", 1, 1);
        let _server = Server::start(&lab.hub, &[pod.hub(V4)]);
        let mut happened = Counts::default();
        let in_place_of_ours = ["sh", "-c", r#"shift; exec "$0" "$@""#];
        let old = [&in_place_of_ours[..], &[released.to_str().expect("text")]].concat();
        let flags = ["--node=lab", "--state-dir", state.to_str().expect("text")];
        let mut round = 0..;
        for (wrapper, end) in [
            (&old[..], Signal::TERM),
            (&[], Signal::KILL),
            (&[], Signal::TERM),
            (&old[..], Signal::TERM),
        ] {
            let mut agent = Agent::launch(wrapper, &flags);
            agent.wait_ready();
            trouble(&mut lab, &pod, &mut happened, round.next().unwrap_or(0));
            eventually(SOON, || {
                let told = Counts::told(&agent.metrics(), &pod);
                ensure(told == happened, || format!("{told:?}, not {happened:?}"))
            });
            agent.stop(end);
            trouble(&mut lab, &pod, &mut happened, round.next().unwrap_or(0));
        }
    }

    #[test]
    fn counters_of_schema_7_migrate_to_maps_of_any_size() {
        let bpffs = BpfFs::mount();
        let state = bpffs.join("tracer");
        let mut lab = Lab::new();
        let pod = lab.pod("pod", 1, 1);
        let _server = Server::start(&lab.hub, &[pod.hub(V4)]);
        let mut happened = Counts::default();
        leave_schema_7(&state);
        let fulls = table_fulls(V4);
        trouble(&mut lab, &pod, &mut happened, 0);
        // In the maps of today, some of which have another layout, in maps of other sizes, and in the first again.
        for (round, sizes) in (1..).zip(["", OTHER_SIZES, ""]) {
            let agent = start(&state, sizes);
            for is_later in [false, true] {
                if is_later {
                    trouble(&mut lab, &pod, &mut happened, round);
                }
                eventually(SOON, || {
                    let refused = table_fulls(V4) - fulls;
                    let metrics = agent.metrics();
                    let told = Counts::told(&metrics, &pod);
                    ensure(told == happened, || format!("{told:?}, not {happened:?}"))?;
                    let [node, pods] =
                        [NODE_CREATES, POD_CREATES].map(|name| metrics.count(name, &FULL));
                    ensure([node, pods] == [refused; 2] && refused >= 136, || {
                        format!("{node} of the node and {pods} of pods refused, not {refused}")
                    })?;
                    let resets = metrics.count("tracer_state_resets_total", &[]);
                    ensure(resets == 0, || {
                        format!("{resets} resets: {}", agent.stderr())
                    })
                });
            }
            let said = agent.stderr();
            assert!(
                said.contains("counters carried over to maps of another size"),
                "{said}"
            );
            agent.stop_cleanly();
            // Nobody counts in the maps that were replaced.
            let replaced = state.join("schema-7/replaced");
            let left = fs::read_dir(replaced).expect("it is there").count();
            assert_eq!(left, 0);
        }
    }

    /// A seccomp profile may forbid running programs that are attached to nothing. Then user space moves the counters.
    #[test]
    #[ignore = "slow: needs the whole kernel for a rare setup"]
    fn counters_survive_an_upgrade_when_test_runs_are_forbidden() {
        let bpffs = BpfFs::mount();
        let state = bpffs.join("tracer");
        let mut lab = Lab::new();
        let pod = lab.pod("pod", 1, 1);
        let _server = Server::start(&lab.hub, &[pod.hub(V4)]);
        let mut happened = Counts::default();
        leave_schema_7(&state);
        trouble(&mut lab, &pod, &mut happened, 0);
        let agent = without_command(Syscall::ProgTestRun, || start(&state, OTHER_SIZES));
        eventually(SOON, || {
            let told = Counts::told(&agent.metrics(), &pod);
            // On each processor the last answer waits to be counted by such a program.
            let [all, counted] = [happened, told].map(|counts| counts.lookups.iter().sum::<u64>());
            let processors = thread::available_parallelism().map_or(1, usize::from) as u64;
            let lookups = happened.lookups;
            let is_right = Counts { lookups, ..told } == happened && counted + processors >= all;
            ensure(is_right, || format!("{told:?}, not {happened:?}"))
        });
        agent.stop_cleanly();
    }
}
