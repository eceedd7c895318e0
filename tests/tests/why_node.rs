//! `tracer why` on causes that no packet shows: CPU limits, deleted routes and duplicate addresses.

use std::fs;
use std::process::Command;

use tests::cgroup::CpuLimit;
use tests::dns::programs::Dnsmasq;
use tests::field::apps::{Call, DNS_TIMEOUT, LONG, SHORT, Seen, TIMEOUT};
use tests::field::causes::{CPU_LIMIT, CPU_STARVED, DELETED_ROUTE, DUPLICATE, FIREWALL, failed};
use tests::field::{replay, replay_over, shell};
use tests::netns::DEVICE;
use tests::process::Reaped;
use tests::wait::ensure;
use tests::{Family, eventually};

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

/// Another pod begins to fail at the same time, for another reason.
#[test]
fn a_deleted_route_or_rule_explains_only_the_calls_that_needed_it() {
    replay(
        ["cart", "api", "denied", "db"],
        |case, [cart, api, denied, db]| {
            let _listener = api.listen(80, 8);
            // The pod is reached by a rule and a table of its own. IPv4 loses the rule, IPv6 the route.
            let route = format!("{} dev {} table 100", api.ip, api.link);
            let rule = format!("to {} table 100 priority 512", api.ip);
            case.node.ip_batch(&format!(
                "route add {route}\nroute add blackhole {}",
                api.ip
            ));
            case.node
                .ip(&format!("{} rule add {rule}", case.pick("-4", "-6")));
            let _open = cart.hold(1, api.at(80));
            case.expect_fine(api);

            case.node
                .ip(&case.pick(format!("rule del {rule}"), format!("route del {route}")));
            let _policy = case.deny(db, "");
            denied.call(6, db.at(5432), TIMEOUT);
            case.repeat_until(cart, DELETED_ROUTE, || cart.call(1, api.at(80), TIMEOUT));
            case.expect(cart, &[DELETED_ROUTE]);
            case.expect(denied, &[FIREWALL, &failed(6)]);
        },
    );
}

/// The kernel detects duplicates only for IPv6.
#[test]
fn a_duplicate_address_is_named() {
    replay_over(
        &[Family::V6],
        ["new", "old", "api"],
        |case, [new, old, api]| {
            case.bridge(&[new, old]);
            let _server = api.serve(80);
            let _process = new.netns.run(|| {
                Reaped(
                    Command::new("sleep")
                        .arg("600")
                        .spawn()
                        .expect("sleep runs"),
                )
            });
            new.netns
                .sysctl(&format!("ipv6/conf/{DEVICE}/accept_dad"), "1");
            old.netns
                .ip(&format!("address add {}/64 dev {DEVICE} nodad", new.ip));
            new.netns.ip_batch(&format!(
            "address add fe80::2/64 dev {DEVICE} nodad\naddress del {0}/64 dev {DEVICE}\naddress add {0}/64 dev {DEVICE}",
            new.ip
        ));
            eventually(LONG, || {
                let addresses = shell(&new.netns, "ip -6 address");
                ensure(addresses.contains("dadfailed"), || addresses.clone())
            });
            let seen = new.at_once(6, || Call::new(api.at(80), SHORT).run());
            assert!(!seen.contains(&Seen::Answer), "{seen:?}");
            case.expect(new, &[DUPLICATE, &new.ip.to_string()]);
        },
    );
}
