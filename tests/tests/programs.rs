//! The eBPF programs themselves, as they go into the binary and as the running kernel takes them.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};

use rustix::process::{Pid, Signal, kill_process};
use tests::bench::loaded;
use tests::dns::{A, packet};
use tests::doctor::Doctor;
use tests::helper_calls::{Helpers, can_count};
use tests::host::HostLock;
use tests::process::tracer_path;
use tests::stack::{self, LIMIT};
use tests::unseen::has_type_name;
use tests::verified::{self, Instructions};
use tests::{Agent, Family, Lab, skip};

/// Kernels before 6.9 add frames up with more rounding: what loads here might not load there.
#[test]
fn no_program_takes_more_stack_than_older_kernels_give() {
    let bytes = std::fs::read(tracer_path()).expect("tracer is built");
    let stacks = stack::of_programs(&bytes).expect("the binary holds the programs");
    assert!(stacks.len() > 10, "{stacks:?}");
    for (program, stack) in &stacks {
        eprintln!(
            "{program}: {} bytes, {} before 6.9",
            stack.bytes, stack.before_6_9
        );
    }
    for (program, stack) in stacks {
        assert!(stack.before_6_9 <= LIMIT, "{program}: {stack:?}");
    }
}

/// Of all programs that tracer loads on this kernel, by the doctor's word; `without` names what it does without.
fn instructions(without: &str) -> Instructions {
    verified::load_nftables();
    // The modes for older kernels take the most steps, so they include the code for nodes that share a kernel.
    let shared = if without.is_empty() { "off" } else { "on" };
    let doctor = Doctor::ask(
        &["env", &format!("TRACER_WITHOUT={without}")],
        &["--shared-kernel", shared],
    );
    let mut found = Instructions::new();
    for hook in doctor.json["hooks"].as_array().expect("it is a list") {
        // A rejected program has no figure, so no comparison would show it on a kernel without a record.
        let reason = hook["reason"].as_str().expect("it is text");
        assert!(!reason.contains("the verifier refuses"), "{hook}");
        let programs: Instructions = serde_json::from_value(hook["verified_instructions"].clone())
            .unwrap_or_else(|e| panic!("{e}: {hook}"));
        found.extend(programs);
    }
    found
}

/// What stands in on older kernels, and where the kernel's functions cannot be found, grows by itself.
#[test]
fn verified_instructions_of_fallback_programs_match_the_record() {
    const NEW: &str = "bpf_loop,bpf_for_each_map_elem,cmpxchg,drop_reasons,___neigh_create";
    let _lock = HostLock::take();
    let found = instructions(NEW);
    let all = ["walk_round", "dns_age_one", "tcp_age_one", "work_start"];
    assert!(
        found.is_empty() || all.iter().all(|name| found.contains_key(*name)),
        "{found:?}"
    );
    verified::check(NEW, &found);
}

/// From 5.13 to 5.16 there are compare-and-exchange, global functions and `bpf_for_each_map_elem`, and what came later is
/// not: programs that no other mixture loads together.
#[test]
fn verified_instructions_in_the_mode_for_5_13_to_5_16_match_the_record() {
    const NEW: &str = "bpf_loop,drop_reasons";
    let _lock = HostLock::take();
    let found = instructions(NEW);
    let has = |name: &str| found.contains_key(name);
    // Older kernels lack the one helper as well.
    if has("dns_age") {
        assert!(has("walk_round") && has("tcp_age"), "{found:?}");
    }
    assert!(!has("walk") && !has("conntrack_begin"), "{found:?}");
    verified::check(NEW, &found);
}

/// For each step of a call that succeeds, with both ends on the node: the most calls of helpers, and of lookups in hash maps.
const BUDGET: [(&str, u64, u64); 7] = [
    ("query", 9, 2),
    ("answer", 2, 3),
    ("other datagram", 1, 0),
    ("connect", 2, 1),
    ("request", 2, 0),
    ("reply", 8, 0),
    ("close", 1, 2),
];

/// Looks at all eBPF programs in the kernel.
mod alone {
    use super::*;

    #[test]
    fn calls_that_succeed_stay_within_their_budget_of_helpers() {
        if !can_count() || !has_type_name("bpf_rdonly_cast") {
            return skip("the budget of helper calls: it needs kprobes, amd64 and Linux 6.2");
        }
        let lab = Lab::new();
        let pod = lab.pod("client", 1, 1);
        let hub = pod.hub(Family::V4);
        let bind = |port| lab.hub.udp((hub, port));
        let (names, statistics) = (bind(53), bind(8125));
        let listener = lab.hub.listen((hub, 80));
        let others = loaded();
        let agent = Agent::start(&[]);
        // It would ask for samples of the first queries.
        let pid = Pid::from_raw(agent.pid().cast_signed()).expect("it is not 0");
        kill_process(pid, Signal::STOP).expect("the agent runs");
        let query = packet::query(1, packet::QUERY, "cart.shop.svc.cluster.local", A);
        let round = |done: &mut dyn FnMut(&'static str)| {
            let (client, mut buffer) = (UdpSocket::bind("0.0.0.0:0").unwrap(), [0; 512]);
            client.send_to(&query, (hub, 53)).unwrap();
            let (_, from) = names.recv_from(&mut buffer).unwrap();
            done("query");
            let answer = packet::answer(&query, 0, false, true);
            names.send_to(&answer, from).unwrap();
            client.recv(&mut buffer).unwrap();
            done("answer");
            client.send_to(b"requests:1|c", (hub, 8125)).unwrap();
            statistics.recv(&mut buffer).unwrap();
            done("other datagram");
            let mut client = TcpStream::connect((hub, 80)).unwrap();
            let (mut server, _) = listener.accept().unwrap();
            done("connect");
            let request = b"GET / HTTP/1.1\r\nHost: cart\r\n\r\n";
            client.write_all(request).unwrap();
            server.read_exact(&mut buffer[..request.len()]).unwrap();
            done("request");
            let reply = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
            server.write_all(reply).unwrap();
            client.read_exact(&mut buffer[..reply.len()]).unwrap();
            done("reply");
            drop(server);
            assert_eq!(client.read(&mut buffer).unwrap(), 0);
            drop(client);
            done("close");
        };
        let helpers = Helpers::of(&others, || pod.netns.run(|| round(&mut |_| ())));
        let counts = pod.netns.run(|| helpers.count(round));
        kill_process(pid, Signal::CONT).expect("the agent runs");
        agent.stop_cleanly();
        eprintln!("{counts:#?}");
        let sum = |step: &str, is_lookup: bool| -> u64 {
            let own = counts.iter().filter(|((at, name), _)| {
                // Before 6.10, a lookup in a per-CPU array is a call too.
                *at == step && name.contains("htab") == is_lookup && !name.contains("array")
            });
            own.map(|(_, calls)| calls).sum()
        };
        assert!(sum("query", true) > 0, "the breakpoints count nothing");
        for (step, helpers, lookups) in BUDGET {
            let found = (sum(step, false), sum(step, true));
            assert!(
                found.0 <= helpers && found.1 <= lookups,
                "{step}: {found:?} helpers and lookups, but the budget is {helpers} and {lookups}"
            );
        }
    }
}
