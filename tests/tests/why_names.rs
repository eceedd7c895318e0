//! Names that do not resolve, compared with the results of real resolvers, and their lookalikes.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests::Family;
use tests::dns::programs::Resolver;
use tests::dns::resolvers::{Library, Resolvers};
use tests::dns::zone::{Entry, Zone};
use tests::field::apps::{LONG, Seen, await_answer, send_query};
use tests::field::causes::{LATE_NAME, MANY_NAMES, NDOTS, NO_NAME, OPTIONAL_NAME, WILDCARD};
use tests::field::{Host, replay, replay_over, replay_with};
use tests::process::Reaped;
use tests::wait::{ensure, eventually};

const SOON: Duration = Duration::from_secs(5);
const UNRESOLVED: &str = "tracer_pod_dns_unresolved_total";

fn zone(name: &str) -> Entry {
    match name {
        "orders.shop.svc.cluster.local" | "kafka.data.svc.cluster.local" | "api.example" => {
            Entry::Address
        }
        "six.example" => Entry::Ipv6Only,
        "empty.example" => Entry::Empty,
        "alias.example" | "uncompressed.example" => Entry::Alias {
            is_compressed: name == "alias.example",
        },
        _ if name.ends_with(".wild.example") => Entry::Address,
        _ => Entry::Missing,
    }
}

/// A pod with the `resolv.conf` of a kubelet, and a process that stays, as a pod's first one does.
struct App<'a> {
    host: &'a Host,
    conf: String,
    _sandbox: (Reaped, Resolver),
}

impl<'a> App<'a> {
    /// `more`: the search domains of the node.
    fn new(host: &'a Host, server: &Host, more: &str, ndots: u8) -> Self {
        let server = server.ip;
        let conf = format!(
            "search shop.svc.cluster.local svc.cluster.local cluster.local {more}\nnameserver {server}\noptions ndots:{ndots}\n"
        );
        let resolver = Resolver::new(&conf);
        let sleep = host
            .netns
            .run(|| resolver.command("sleep", &["600"]).spawn());
        let sleep = Reaped(sleep.expect("sleep is installed"));
        eventually(SOON, || {
            let own = fs::read_to_string(format!("/proc/{}/root/etc/resolv.conf", sleep.0.id()));
            ensure(own.is_ok_and(|own| own == conf), || {
                "the file is not mounted".into()
            })
        });
        Self {
            host,
            conf,
            _sandbox: (sleep, resolver),
        }
    }

    /// Looks the names up this many times. Returns how many lookups failed.
    fn fails(
        &self,
        (resolvers, library): (&Resolvers, Library),
        names: &[&str],
        times: usize,
    ) -> u64 {
        let ended = resolvers.look_up(library, &self.host.netns, &self.conf, &names.repeat(times));
        ended.iter().filter(|ended| !ended.is_ok()).count() as u64
    }
}

#[test]
fn each_resolver_fails_as_often_as_it_is_counted() {
    const LIBRARIES: [Library; 3] = [Library::Glibc, Library::Musl, Library::CAres];
    let resolvers = Resolvers::build(&LIBRARIES);
    replay(
        ["glibc", "musl", "cares", "web", "dns"],
        |case, [glibc, musl, cares, web, dns]| {
            let _zone = Zone::serve(&dns.netns, dns.at(53), zone);
            // Half of the pods try a name with a dot before the search list.
            let ndots = case.pick(5, 1);
            let working = [
                "orders",
                "api.example",
                "six.example",
                "kafka.data.svc.cluster.local",
                "api.example.",
            ];
            let healthy = App::new(web, dns, "", ndots);
            let apps = [&*glibc, musl, cares].map(|host| App::new(host, dns, "", ndots));
            for (app, library) in apps.iter().zip(LIBRARIES) {
                assert_eq!(
                    healthy.fails((&resolvers, library), &working, 10),
                    0,
                    "the lab failed"
                );
                let names = [
                    &working[..],
                    &[
                        "kafka",
                        "kafka.default.svc.cluster.local",
                        "empty.example",
                        "gone.example.",
                    ],
                ]
                .concat();
                assert_eq!(
                    app.fails((&resolvers, library), &names, 6),
                    24,
                    "the lab failed"
                );
            }
            for app in &apps {
                case.await_count(app.host, UNRESOLVED, &[], 24);
                case.expect_after_all(
                    app.host,
                    &[&[
                        NO_NAME,
                        "\"kafka\" (6 lookups",
                        "\"kafka.default.svc.cluster.local\" (6 lookups",
                        "\"empty.example\" (6 lookups",
                        "\"gone.example\" (6 lookups",
                        "nxdomain",
                        "nodata",
                        " 24 lookups",
                    ]],
                );
            }
            case.await_count(web, UNRESOLVED, &[], 0);
            case.expect_fine(web);
        },
    );
}

/// Both depend on the first record of an answer, which the eBPF programs read.
#[test]
fn a_dangling_alias_is_unresolved_and_a_wildcard_has_its_address() {
    let resolvers = Resolvers::build(&[Library::Glibc]);
    let glibc = (&resolvers, Library::Glibc);
    let pods = ["cart", "web", "dns"];
    replay_over(&[Family::V4], pods, |case, [cart, web, dns]| {
        let _zone = Zone::serve(&dns.netns, dns.at(53), zone);
        let mut events = case.agent.events();
        let cart = App::new(cart, dns, "", 5);
        let web = App::new(web, dns, "wild.example", 5);
        let aliases = ["alias.example.", "uncompressed.example."];
        assert_eq!(cart.fails(glibc, &aliases, 1), 2, "the lab failed");

        case.await_count(cart.host, UNRESOLVED, &[], 2);
        for name in aliases {
            let event = events.wait(4 * SOON, |event| {
                event.is("dns_unresolved", cart.host.netns.name())
                    && event.text("qname") == name.trim_end_matches('.')
            });
            assert_eq!(event.text("answer"), "alias", "{}", event.json);
        }
        eventually(4 * SOON, || {
            assert_eq!(web.fails(glibc, &["github.com"], 3), 0, "the lab failed");
            let verdict = case.why(web.host);
            let address = &verdict["findings"][0]["figures"]["address"];
            ensure(*address == "1.1.1.1", || verdict.to_string())
        });
    });
}

#[test]
#[ignore = "slow: asks for verdicts without a pause for 13 s"]
fn optional_late_and_ignored_names_raise_no_alarm() {
    let resolvers = Resolvers::build(&[Library::Glibc]);
    let glibc = (&resolvers, Library::Glibc);
    let pods = ["sdk", "peer", "ignored", "rare", "busy", "dns"];
    replay_with(
        &["--ignore-name", "*.Tracing"],
        &[Family::V4],
        pods,
        |case, [sdk, peer, ignored, rare, busy, dns]| {
            let exists = Arc::<AtomicBool>::default();
            let has_appeared = exists.clone();
            let _zone = Zone::serve(&dns.netns, dns.at(53), move |name| match name {
                "db.shop.svc.cluster.local" if has_appeared.load(Ordering::Relaxed) => {
                    Entry::Address
                }
                _ => zone(name),
            });
            let [sdk, peer, ignored, rare, busy] =
                [&*sdk, peer, ignored, rare, busy].map(|host| App::new(host, dns, "", 5));
            assert_eq!(ignored.fails(glibc, &["jaeger.tracing"], 10), 10);
            assert_eq!(sdk.fails(glibc, &["metadata.google.internal"], 10), 10);
            assert_eq!(rare.fails(glibc, &["updates.example"], 2), 2);
            assert_eq!(busy.fails(glibc, &["api.example"], 30), 0);
            assert_eq!(peer.fails(glibc, &["db"], 10), 10);
            exists.store(true, Ordering::Relaxed);
            assert_eq!(peer.fails(glibc, &["db"], 1), 0);
            let socket = busy.host.socket(dns.at(53));
            for (name, kind) in
                [("9.0.0.10.in-addr.arpa", 12), ("_grpclb._tcp.orders", 33)].repeat(10)
            {
                let query = tests::dns::packet::query(kind, 0, name, kind);
                socket.send(&query).expect("the query is sent");
                assert_eq!(await_answer(&socket, LONG), Seen::ServerError);
            }

            case.expect_harmless(sdk.host, OPTIONAL_NAME);
            case.expect_harmless(peer.host, LATE_NAME);
            case.expect_harmless(busy.host, NDOTS);
            let hint = case.why(busy.host)["findings"][0].clone();
            assert_eq!(
                (&hint["figures"]["wasted"], &hint["figures"]["queries"]),
                (&180.into(), &240.into()),
                "{hint}"
            );
            for (app, count) in [
                (&sdk, 10),
                (&peer, 10),
                (&rare, 2),
                (&ignored, 0),
                (&busy, 0),
            ] {
                case.await_count(app.host, UNRESOLVED, &[], count);
            }
            // Time alone does not turn two failed lookups into a fault.
            eventually(4 * SOON, || {
                let verdict = case.why(rare.host);
                let time = |value: &serde_json::Value| {
                    tests::clock::second_of(value.as_str().unwrap_or_default())
                };
                let age = time(&verdict["time"]) - time(&verdict["findings"][0]["since"]);
                ensure(age.rem_euclid(86_400.0) >= 13.0, || verdict.to_string())
            });
            let verdict = case.why(rare.host);
            assert!(tests::health::has_no_fault(&verdict), "{verdict:#}");
            case.expect_no_alarm();
        },
    );
}

#[test]
#[ignore = "slow: looks up 20,000 names"]
fn a_flood_of_names_gets_a_count_and_hides_no_other_pod() {
    const NAMES: u64 = 20_000;
    let resolvers = Resolvers::build(&[Library::Glibc]);
    replay_over(
        &[Family::V4],
        ["flood", "cart", "web", "dns"],
        |case, [flood, cart, web, dns]| {
            let _zone = Zone::serve(&dns.netns, dns.at(53), zone);
            let [flood, cart, web] = [&*flood, cart, web].map(|host| App::new(host, dns, "", 5));
            let glibc = (&resolvers, Library::Glibc);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    let socket = flood.host.socket(dns.at(53));
                    for n in 0..NAMES {
                        send_query(&socket, &format!("r{n}.example"));
                        assert_eq!(await_answer(&socket, LONG), Seen::ServerError);
                    }
                });
                assert_eq!(cart.fails(glibc, &["kafka"], 8), 8);
                assert_eq!(web.fails(glibc, &["api.example"], 200), 0);
            });
            case.expect_after_all(cart.host, &[&[NO_NAME, "\"kafka\"", " 8 lookups"]]);
            case.expect_after_all(flood.host, &[&[MANY_NAMES, "such as \"r"]]);
            // A lookup counts only once no further step of it can follow.
            eventually(Duration::from_secs(30), || {
                let metrics = case.metrics();
                let counted = metrics.count(UNRESOLVED, &flood.host.netns.labels());
                let skipped = metrics.count("tracer_node_dns_skipped_answers_total", &[]);
                let is_whole = counted <= NAMES && counted + skipped >= NAMES;
                ensure(is_whole, || format!("{counted} and {skipped}"))
            });
            case.await_count(web.host, UNRESOLVED, &[], 0);
        },
    );
}

#[test]
fn redacted_names_appear_nowhere() {
    let resolvers = Resolvers::build(&[Library::Glibc]);
    let glibc = (&resolvers, Library::Glibc);
    replay_with(
        &["--redact-names"],
        &[Family::V4],
        ["cart", "web", "dns"],
        |case, [cart, web, dns]| {
            let _zone = Zone::serve(&dns.netns, dns.at(53), zone);
            let (cart, web) = (
                App::new(cart, dns, "", 5),
                App::new(web, dns, "wild.example", 5),
            );
            assert_eq!(cart.fails(glibc, &["secret"], 6), 6);
            assert_eq!(web.fails(glibc, &["secret.com"], 3), 0);
            case.expect_after_all(cart.host, &[&[NO_NAME, "(redacted)", "6 lookups"]]);
            case.expect_warning(web.host, WILDCARD);
            let mut record = tests::process::tracer();
            record.args(["record", "--agent", &case.agent.address()]);
            let recording = tests::process::run(&mut record, 2 * SOON).stdout;
            assert!(recording.contains("dns_unresolved"), "{recording}");
            let all =
                recording + &case.agent.api("GET", "/api/v1/findings").body + &case.agent.stderr();
            assert!(
                !all.contains("secret") && !all.contains("wild.example"),
                "{all}"
            );
        },
    );
}
