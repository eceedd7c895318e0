//! `tracer why` on pods that wait for a CPU, because of their limit or because the CPU is busy.

use std::fs;
use std::process::Command;
use std::time::Duration;

use tests::cgroup::{Cgroup, CpuLimit};
use tests::dns::programs::Dnsmasq;
use tests::field::apps::{Call, DNS_TIMEOUT, LONG, Seen, TIMEOUT};
use tests::field::causes::{CPU_LIMIT, CPU_STARVED, FIREWALL, failed};
use tests::field::{Host, replay, replay_over, shell};
use tests::process::Reaped;
use tests::wait::ensure;
use tests::{Family, eventually};

/// How long the agent may take to see enough bursts.
const SEVERAL_BURSTS: Duration = Duration::from_secs(50);
/// `work` keeps the CPU busy until so many seconds have passed.
const PRELUDE: &str = r"
    use IO::Socket::INET; use IO::Select; use POSIX ();
    $SIG{PIPE} = 'IGNORE'; alarm 120;
    sub now { (POSIX::times())[0] / 100 }
    sub work { my $end = now() + shift; 1 while now() < $end }
    sub pause { select undef, undef, undef, shift }";

/// Runs a Perl script in the pod, with a tenth of a CPU.
fn run_limited(host: &Host, script: &str) -> (CpuLimit, Reaped, Cgroup) {
    let cgroup = CpuLimit::cgroup();
    let script = format!("{PRELUDE} {script}");
    let process = host
        .netns
        .run(|| Command::new("perl").args(["-e", &script]).spawn());
    let process = Reaped(process.expect("perl runs"));
    cgroup.take_in(process.0.id());
    (CpuLimit::set(&cgroup, 10, 100), process, cgroup)
}

/// A server that runs `first` before it accepts a connection.
fn server(first: &str) -> String {
    format!(
        "$l = IO::Socket::INET->new(LocalPort => 80, Listen => 99);
         while (IO::Select->new($l)->can_read) {{
             {first}; $c = $l->accept; sysread $c, $_, 999; syswrite $c, 'x' x 100; close $c
         }}"
    )
}

/// These need the real root of the cgroups, or the CPUs to themselves.
mod alone {
    use super::*;

    /// The limit does not explain what a policy drops on the way to the same pod. Finding that policy among many rules is expensive,
    /// which must not delay the measurement of the limit.
    #[test]
    fn a_throttled_server_is_named_with_its_numbers() {
        replay(["cart", "denied", "dns"], |case, [cart, denied, dns]| {
            let cgroup = CpuLimit::cgroup();
            let _server = Dnsmasq::start(&dns.netns, &[dns.ip], &["--address=/test/192.0.2.1"]);
            let (_rules, service) = case.service(53, &[dns]);
            cart.look_up(1, service, "ok.test", Seen::Answer);
            let _busy = dns.netns.run(|| {
                Reaped(
                    Command::new("sh")
                        .args(["-c", "while :; do :; done"])
                        .spawn()
                        .expect("sh runs"),
                )
            });
            for pid in shell(case.node, &format!("ip netns pids {}", dns.netns.name())).lines() {
                cgroup.take_in(pid.parse().expect("it is a process ID"));
            }
            let _limit = CpuLimit::set(&cgroup, 1, 200);
            let others: Vec<_> = (10_000..14_000)
                .map(|port| format!("tcp dport {port} drop"))
                .collect();
            let _others = case.rule("filter hook forward priority 1", &others.join("; "));
            let _policy = case.deny(dns, "tcp dport 9153");
            denied.call(6, dns.at(9153), TIMEOUT);

            let mut seen = Vec::new();
            // Bursts name the limit before its periods have been measured.
            case.repeat_until(dns, "periods", || {
                seen.extend(cart.at_once(40, || cart.resolve(service, "ok.test", DNS_TIMEOUT)));
            });
            // Slow answers are enough to name the limit. A lookup fails only if its burst needs more CPU time than the server
            // gets within the timeout, which 40 rarely do.
            eventually(6 * LONG, || {
                seen.extend(cart.at_once(200, || cart.resolve(service, "ok.test", DNS_TIMEOUT)));
                ensure(seen.contains(&Seen::NoAnswer), || {
                    "all were answered".into()
                })
            });
            let statistics =
                fs::read_to_string(cgroup.path().join("cpu.stat")).expect("it can be read");
            assert!(!statistics.contains("nr_throttled 0"), "{statistics}");
            case.expect(cart, &[CPU_LIMIT, &dns.name, "periods"]);
            case.save_recording("throttled");
            case.expect(denied, &[FIREWALL, &failed(6)]);
        });
    }

    /// The server has no limit. It shares one CPU with a busy process that the scheduler prefers.
    #[test]
    #[ignore = "slow: keeps a CPU busy until the agent has measured the wait"]
    fn a_server_that_waits_for_a_busy_cpu_is_not_called_throttled() {
        replay_over(&[Family::V4], ["cart", "dns"], |case, [cart, dns]| {
            let _server = Dnsmasq::start(&dns.netns, &[dns.ip], &["--address=/test/192.0.2.1"]);
            cart.look_up(1, dns.at(53), "ok.test", Seen::Answer);
            let pids = shell(case.node, &format!("ip netns pids {}", dns.netns.name()));
            let pin = "taskset -apc $(sed -n 's/^Cpus_allowed_list:\\s*\\([0-9]*\\).*/\\1/p' /proc/self/status)";
            let busy = Command::new("sh")
                .args(["-c", &format!("{pin} $$ >/dev/null; while :; do :; done")])
                .spawn();
            let _busy = Reaped(busy.expect("sh runs"));
            for pid in pids.lines() {
                shell(case.node, &format!("{pin} {pid} && chrt --idle -p 0 {pid}"));
            }
            case.repeat_until(dns, CPU_STARVED, || {
                cart.at_once(200, || cart.resolve(dns.at(53), "ok.test", DNS_TIMEOUT));
            });
            case.expect(cart, &[CPU_STARVED, &dns.name]);
        });
    }

    /// The other server is throttled a little at each stall, but mostly waits for something else.
    #[test]
    #[ignore = "slow: waits up to 50 s for several bursts"]
    fn bursts_differ_from_slight_throttling() {
        let names = ["cart", "api", "web", "locked"];
        replay_over(&[Family::V4], names, |case, hosts| {
            let [cart, api, web, locked] = hosts.each_ref();
            let every_4_s = |stall| {
                server(&format!(
                    "if (now() > $next) {{ $next = now() + 4; {stall} }}"
                ))
            };
            let _api = run_limited(api, &every_4_s("work 0.8"));
            let _locked = run_limited(locked, &every_4_s("work 0.03; pause 0.8"));
            let pairs = [(cart, api.at(80)), (web, locked.at(80))];
            for host in [api, locked] {
                eventually(LONG, || {
                    ensure(shell(&host.netns, "ss -ltn").contains(":80"), || {
                        "no listener".into()
                    })
                });
            }
            let calls = || {
                for (client, to) in pairs {
                    let seen =
                        client.at_once(2, || Call::new(to, Duration::from_millis(500)).run());
                    assert!(matches!(seen[0], Seen::Answer | Seen::NoAnswer), "{seen:?}");
                }
            };
            case.expect_within(
                SEVERAL_BURSTS,
                cart,
                &[CPU_LIMIT, "the server", &api.name, "in bursts"],
                calls,
            );
            case.expect(web, &["[requests-unread]", &locked.name]);
        });
    }
}
