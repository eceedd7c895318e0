//! Hook `dns` counts lookups as applications experience them: their resolvers retry, ask several servers, and give up.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use tests::Family;
use tests::dns::experience::{At, Counted, Stage};
use tests::dns::packet::{QUERY, query};
use tests::dns::programs::Dnsmasq;
use tests::dns::resolvers::{Library, Resolvers};
use tests::dns::truth::compare_served;
use tests::dns::{A, Client, Lookup};
use tests::eventually;
use tests::netns::Pod;
use tests::nft::Rules;
use tests::unseen::has_tracepoint;
use tests::wait::ensure;

use At::{Failing, Refusing, Scripted, Service, Silent};
use Library::{CAres, Dig, Glibc, Musl};

/// An application that looks up one name, once for each family of the servers.
struct Application {
    /// Its pod's name, and the name it looks up.
    name: &'static str,
    library: Library,
    /// Its `resolv.conf` has these, and a timeout of a second.
    servers: &'static [At],
    /// Lines more.
    conf: &'static str,
    /// What happened to it: addresses, or an error.
    is_ok: bool,
    /// How many seconds it waited at least.
    waited: f64,
    /// What tracer must count for it.
    counted: Counted,
}

/// One that gets addresses.
const fn finds(name: &'static str, library: Library, servers: &'static [At]) -> Application {
    Application {
        name,
        library,
        servers,
        conf: "",
        is_ok: true,
        waited: 0.0,
        counted: BOTH_ANSWERED,
    }
}

/// One that gets an error.
const fn fails(name: &'static str, library: Library, servers: &'static [At]) -> Application {
    Application {
        is_ok: false,
        ..finds(name, library, servers)
    }
}

impl Application {
    const fn after(self, waited: f64) -> Self {
        Self { waited, ..self }
    }

    const fn with(self, conf: &'static str) -> Self {
        Self { conf, ..self }
    }

    const fn counted(self, counted: Counted) -> Self {
        Self { counted, ..self }
    }
}

/// For A and AAAA.
const BOTH_ANSWERED: Counted = Counted::lookups(&[("noerror", 2)]);
const BOTH_LATE: Counted = BOTH_ANSWERED.slow(&[("no_answer", 2)]);
/// glibc and c-ares ask the second server from another socket: that is a lookup of its own, and the first was no failure.
const SECOND_SERVER: Counted = Counted::lookups(&[("noerror", 2), ("abandoned", 2)]);
const BOTH_FAILED: Counted = Counted::lookups(&[("servfail", 2)]).failed(&[("server", 2)]);
const BOTH_UNREACHABLE: Counted =
    Counted::lookups(&[("unreachable", 2)]).failed(&[("port_unreachable", 2)]);
/// The late answers find no socket.
const BOTH_GIVEN_UP: Counted = Counted::lookups(&[("timeout", 2)]).failed(&[("dropped", 2)]);
/// The answer for A does not fit, glibc closes its socket and asks for both over TCP. The answer for AAAA finds no socket.
const LARGE: Counted = Counted::lookups(&[("noerror", 3), ("abandoned", 1)]).truncated(1);

const APPLICATIONS: &[Application] = &[
    // Answers that are too large for UDP.
    finds("large-glibc", Glibc, &[Scripted]).counted(LARGE),
    finds("large-service", Glibc, &[Service]).counted(LARGE),
    finds("large-cares", CAres, &[Scripted])
        .counted(Counted::lookups(&[("noerror", 2), ("nodata", 1)]).truncated(1)),
    finds("large-dig", Dig, &[Scripted]).counted(BOTH_ANSWERED.truncated(1)),
    // The first packet is lost.
    finds("lost-glibc", Glibc, &[Scripted])
        .after(0.99)
        .counted(BOTH_LATE),
    finds("lost-service", Glibc, &[Service])
        .after(0.99)
        .counted(BOTH_LATE),
    finds("lost-musl", Musl, &[Scripted])
        .after(0.49)
        .counted(BOTH_LATE),
    finds("lost-cares", CAres, &[Scripted])
        .after(0.99)
        .counted(BOTH_LATE),
    finds("lost-dig", Dig, &[Scripted])
        .after(0.99)
        .counted(Counted::lookups(&[("noerror", 1), ("abandoned", 1)]).slow(&[("no_answer", 1)])),
    // One of two servers refuses. musl asks both at once, and the good one answers later.
    finds("late-100-refused-musl", Musl, &[Scripted, Refusing]).after(0.1),
    finds("ok-refused-glibc", Glibc, &[Refusing, Scripted]).counted(SECOND_SERVER),
    finds("ok-refused-cares", CAres, &[Refusing, Scripted]).counted(SECOND_SERVER),
    // The first of two servers is silent.
    finds("ok-silent-musl", Musl, &[Silent, Scripted]),
    finds("ok-silent-glibc", Glibc, &[Silent, Scripted])
        .after(0.99)
        .counted(SECOND_SERVER.slow(&[("no_answer", 2)])),
    finds("ok-silent-cares", CAres, &[Silent, Scripted])
        .after(0.99)
        .counted(SECOND_SERVER.slow(&[("no_answer", 2)])),
    // The server fails once, and the client asks again at once.
    finds("failonce-musl", Musl, &[Scripted]),
    finds("failonce-glibc", Glibc, &[Scripted]),
    finds("failonce-cares", CAres, &[Scripted]),
    // All servers fail, always.
    fails("servfail-musl", Musl, &[Scripted]).counted(BOTH_FAILED),
    fails("servfail-glibc", Glibc, &[Scripted]).counted(BOTH_FAILED),
    fails("servfail-service", Glibc, &[Service]).counted(BOTH_FAILED),
    fails("servfail-both-musl", Musl, &[Failing, Scripted]).counted(BOTH_FAILED),
    fails("both-glibc", Glibc, &[Failing, Refusing])
        .counted(Counted::lookups(&[("servfail", 2), ("refused", 2)]).failed(&[("server", 4)])),
    // The names of the search path do not exist: that is no sign of health.
    fails("servfail-search", Glibc, &[Scripted])
        .with("search nx.test nx.example\noptions ndots:5\n")
        .counted(Counted::lookups(&[("nxdomain", 4), ("servfail", 2)]).failed(&[("server", 2)])),
    // The other host answers that nobody listens on its port.
    fails("unreachable-20-glibc", Glibc, &[Scripted]).counted(BOTH_UNREACHABLE),
    fails("unreachable-20-service", Glibc, &[Service]).counted(BOTH_UNREACHABLE),
    // The answers come when the application has given up.
    fails("late-1500-glibc", Glibc, &[Scripted])
        .after(0.98)
        .counted(BOTH_GIVEN_UP),
    fails("late-1500-musl", Musl, &[Scripted])
        .after(0.98)
        .counted(BOTH_GIVEN_UP),
    // There are addresses, but the query for AAAA fails.
    finds("aaaafail-glibc", Glibc, &[Scripted])
        .counted(Counted::lookups(&[("noerror", 1), ("servfail", 1)]).failed(&[("server", 1)])),
];

/// All at the same time, because most of them wait.
#[test]
fn applications_and_tracer_see_the_same() {
    let resolvers = Arc::new(Resolvers::build(&[Glibc, Musl, CAres]));
    let mut stage = Stage::new();
    let (mut pods, mut running) = (Vec::new(), Vec::new());
    for application in APPLICATIONS {
        let pod = stage.pod(application.name);
        for family in Family::ALL {
            let server = |at: &At| format!("nameserver {}\n", stage.address(*at, family));
            let servers: String = application.servers.iter().map(server).collect();
            // Each further attempt that fails may be a lookup more, from another socket or after another pause.
            let attempts = if application.is_ok { 2 } else { 1 };
            let more = application.conf;
            let conf = format!("{servers}{more}options timeout:1 attempts:{attempts}\n");
            let name = format!("{}.{}.test", application.name, family.label());
            let (netns, resolvers) = (pod.netns.clone(), Arc::clone(&resolvers));
            let library = application.library;
            running.push(spawn(move || {
                let ended = resolvers.look_up(library, &netns, &conf, &[&name]);
                (name, ended[0].clone())
            }));
        }
        pods.push(pod);
    }
    let twice = APPLICATIONS.iter().flat_map(|a| [a, a]);
    let unexpected: Vec<String> = twice
        .zip(running)
        .filter_map(|(application, running)| {
            let (name, ended) = running.join().expect("the application ends");
            let waited = ended.took.as_secs_f64() >= application.waited;
            let is_expected = ended.is_ok() == application.is_ok && waited;
            (!is_expected).then(|| format!("{name}: {ended:?}"))
        })
        .collect();
    assert!(unexpected.is_empty(), "the lab failed: {unexpected:#?}");
    let expected = APPLICATIONS.iter().map(|a| a.counted);
    stage.settle(2, &pods.iter().zip(expected).collect::<Vec<_>>());
    for (application, pod) in APPLICATIONS.iter().zip(&pods) {
        check_events(&mut stage, application, pod);
        check_share(&stage, application, pod);
    }
    stage.agent.stop_cleanly();
}

/// There is an event for each failed or slow lookup, and it names the server that is to blame.
fn check_events(stage: &mut Stage, application: &Application, pod: &Pod) {
    let count = |counts: &[(&str, u64)]| 2 * counts.iter().map(|(_, n)| n).sum::<u64>();
    let counted = &application.counted;
    let events = stage.events_of(pod, count(counted.failures) + count(counted.slow));
    for event in events {
        let shown = &event.json;
        let answered = |at: &&At| match event.text("outcome") {
            "refused" => **at == Refusing,
            "servfail" => **at != Refusing,
            // The server that was asked first.
            _ => **at == application.servers[0],
        };
        let to_blame = application.servers.iter().filter(answered);
        let mut servers =
            to_blame.flat_map(|at| Family::ALL.map(|family| stage.address(*at, family)));
        let server = event.text("server");
        assert!(
            servers.any(|address| SocketAddr::new(address, 53).to_string() == server),
            "another server is to blame: {shown}"
        );
    }
}

/// The share of failed lookups leaves out what says nothing about DNS.
fn check_share(stage: &Stage, application: &Application, pod: &Pod) {
    let count = |names: &[&str]| -> u64 {
        let outcomes = application.counted.outcomes.iter();
        let counted = outcomes.filter(|(name, _)| names.contains(name));
        counted.map(|(_, n)| n).sum()
    };
    let failed = count(&["servfail", "refused", "unreachable", "timeout"]);
    let expected = failed as f64 / (failed + count(&["noerror", "nodata"])) as f64;
    let [namespace, name] = pod.labels();
    eventually(Duration::from_secs(3), || {
        let labels = [namespace, name, ("signal", "dns")];
        let metrics = stage.agent.metrics();
        let ratio = metrics.get("tracer_pod_failure_ratio", &labels);
        let is_expected = (ratio.unwrap_or(0.0) - expected).abs() < 1e-6;
        ensure(is_expected, || {
            format!("{name:?}: {ratio:?}, not {expected}")
        })
    });
}

/// dnsmasq answers a query once, however often the client repeated it meanwhile: all copies are served.
#[test]
fn a_query_that_was_repeated_is_served_by_one_answer() {
    let resolvers = Resolvers::build(&[Glibc]);
    let mut stage = Stage::new();
    let [client, cache] = ["client", "cache"].map(|name| stage.pod(name));
    let upstream = format!("--server={}", stage.address(Scripted, Family::V4));
    let address = cache.address(Family::V4);
    let _dnsmasq = Dnsmasq::start(&cache.netns, &[address], &[&upstream]);
    let conf = format!("nameserver {address}\noptions timeout:1 attempts:3\n");
    let ended = resolvers.look_up(Glibc, &client.netns, &conf, &["late-1500.test"]);
    assert!(
        ended[0].is_ok() && ended[0].took > Duration::from_millis(1400),
        "the lab failed: {ended:?}"
    );
    stage.settle(1, &[(&client, BOTH_LATE)]);
    eventually(Duration::from_secs(5), || {
        let served = [("noerror", 4)].into();
        compare_served(
            &stage.agent.metrics(),
            &stage.agent.snapshot(),
            cache.labels(),
            &served,
        )
    });
    stage.agent.stop_cleanly();
}

/// Datagrams to port 53 that are no DNS: none is a query, not even where netfilter refuses it or there is no route.
#[test]
fn non_dns_datagrams_to_port_53_are_not_lookups() {
    let mut stage = Stage::new();
    let pod = stage.pod("noise");
    let mut random = 0x9e37_79b9_7f4a_7c15_u64;
    let mut datagrams: Vec<Vec<u8>> = (0..100)
        .map(|n| {
            let byte = || {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                random as u8
            };
            std::iter::repeat_with(byte).take(12 + n).collect()
        })
        .collect();
    datagrams.extend([0, 1, 11, 12, 13, 100, 1400].map(|length| vec![0; length]));
    datagrams.extend([b'\n', 0xff].map(|byte| vec![byte; 64]));
    datagrams.push(b"GET /healthz HTTP/1.1\r\nHost: example.test\r\n\r\n".into());
    datagrams.push(b"<14>Jan  1 00:00:00 host application: a line of a log".into());

    let addresses = Family::ALL.map(|family| stage.address(Scripted, family));
    let send = |addresses: &[IpAddr]| {
        pod.netns.run(|| {
            for address in addresses {
                let own = if address.is_ipv4() {
                    "0.0.0.0:0"
                } else {
                    "[::]:0"
                };
                let socket = UdpSocket::bind(own).expect("a port is free");
                for datagram in &datagrams {
                    // Netfilter and routing refuse some.
                    let _ = socket.send_to(datagram, (*address, 53));
                }
            }
        });
    };
    send(&addresses);
    let rules = Rules::drop(&pod.netns, "output", "udp dport 53");
    send(&addresses);
    let refused = 2 * datagrams.len() as u64;
    assert_eq!(
        rules.hits(),
        refused,
        "the lab failed: not all were refused"
    );
    drop(rules);
    for family in Family::ALL {
        pod.netns.ip(&format!(
            "{} route del default",
            if family == Family::V4 { "-4" } else { "-6" }
        ));
    }
    send(&addresses);

    // Another pod's lookup shows that all before it was counted.
    let last = stage.pod("last");
    let resolvers = Resolvers::build(&[Glibc]);
    let conf = format!("nameserver {}\n", addresses[0]);
    let ended = resolvers.look_up(Glibc, &last.netns, &conf, &["ok.test"]);
    assert!(ended[0].is_ok(), "the lab failed: {ended:?}");
    let nothing = Counted::default();
    stage.settle(1, &[(&pod, nothing), (&last, BOTH_ANSWERED)]);
    let queries = |name: &str| stage.agent.metrics().count(name, &pod.labels());
    assert_eq!(queries("tracer_pod_dns_queries_total"), 0);
    stage.agent.stop_cleanly();
}

/// Forty names that one application looks up, one after the other, and what tracer must count of each.
fn many(stage: &mut Stage, word: &str, is_ok: bool, counted: Counted) {
    const NAMES: u64 = 40;
    let resolvers = Resolvers::build(&[Glibc]);
    let pod = stage.pod(word);
    let conf = format!(
        "nameserver {}\noptions timeout:1 attempts:{}\n",
        stage.address(Scripted, Family::V4),
        if is_ok { 2 } else { 1 }
    );
    let names: Vec<String> = (0..NAMES).map(|n| format!("{word}-{n}.test")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let ended = resolvers.look_up(Glibc, &pod.netns, &conf, &names);
    assert!(
        ended.iter().all(|ended| ended.is_ok() == is_ok),
        "the lab failed: {ended:?}"
    );
    stage.settle(NAMES, &[(&pod, counted)]);
}

/// Others fill the table of lookups: an error is no more final than without them.
#[test]
fn a_client_that_asks_again_has_no_failure_while_many_lookups_wait() {
    let mut stage = Stage::new();
    let waiting = stage.pod("waiting");
    let server = stage.address(Silent, Family::V4);
    let ask = |n| Lookup::new(format!("drop-{n}.test"), A, server);
    let client = Client::with_timeout(Duration::from_secs(3));
    let waiting = client.spawn(&waiting, (0..500).map(ask).collect());
    many(&mut stage, "failonce", true, BOTH_ANSWERED);
    let tally = waiting.join().expect("the client ends");
    assert_eq!(tally.outcome("timeout"), 500, "the lab failed: {tally:?}");
    stage.agent.stop_cleanly();
}

/// Reports the test as skipped if not.
fn sees_icmp_errors() -> bool {
    let sees = has_tracepoint("sock/inet_sk_error_report");
    if !sees {
        tests::skip("kernels before 5.14 do not report the errors of sockets");
    }
    sees
}

/// glibc sends both queries, gets the error for the first and closes its socket. The error may come while it sends the second.
#[test]
fn an_icmp_error_ends_all_lookups_of_its_socket() {
    if !sees_icmp_errors() {
        return;
    }
    let mut stage = Stage::new();
    many(&mut stage, "unreachable-0", false, BOTH_UNREACHABLE);

    // On a busy node, the second query leaves late. One that leaves much later belongs to another call.
    let server = stage.address(Scripted, Family::V4);
    let mut pods = (0..10).map(|n| stage.pod(&format!("busy{n}")));
    let busy = pods.find(|pod| ask_after_error(pod, server, 20) < Duration::from_millis(200));
    let (busy, later) = (
        busy.expect("the lab failed: each try took too long"),
        stage.pod("later"),
    );
    ask_after_error(&later, server, 400);
    let one_times_out = Counted::lookups(&[("unreachable", 1), ("timeout", 1)])
        .failed(&[("port_unreachable", 1), ("no_answer", 1)]);
    stage.settle(1, &[(&busy, BOTH_UNREACHABLE), (&later, one_times_out)]);
    stage.agent.stop_cleanly();
}

/// Gets an ICMP error for one query, pauses, and sends a query that gets no reply. Returns how long all that took.
fn ask_after_error(pod: &Pod, server: IpAddr, pause_ms: u64) -> Duration {
    pod.netns.run(|| {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect((server, 53)).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_secs(5)))
            .unwrap();
        let start = Instant::now();
        socket
            .send(&query(1, QUERY, "unreachable-0-first.test", A))
            .unwrap();
        let error = socket.recv(&mut [0; 512]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "the lab failed");
        sleep(Duration::from_millis(pause_ms)); // the pause is what is tested
        socket
            .send(&query(2, QUERY, "drop-second.test", A))
            .unwrap();
        start.elapsed()
    })
}

/// When a DNS server is gone, all its clients get an error at the same time.
#[test]
fn icmp_errors_of_many_sockets_do_not_displace_each_other() {
    const SOCKETS: u16 = 2000;
    if !sees_icmp_errors() {
        return;
    }
    let mut stage = Stage::new();
    let pod = stage.pod("many");
    // The node has no DNS server, and must refuse every query.
    stage.router.sysctl("ipv4/icmp_ratemask", "0");
    pod.netns.run(|| {
        for id in 0..SOCKETS {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.connect((pod.hub(Family::V4), 53)).unwrap();
            socket
                .set_read_timeout(Some(Duration::from_secs(5)))
                .unwrap();
            socket
                .send(&query(id, QUERY, &format!("{id}.test"), A))
                .unwrap();
            let error = socket.recv(&mut [0; 512]).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "the lab failed");
        }
    });
    let counted = Counted::lookups(&[("unreachable", 1)]).failed(&[("port_unreachable", 1)]);
    stage.settle(SOCKETS.into(), &[(&pod, counted)]);
    stage.agent.stop_cleanly();
}

/// Resolvers wait as long as the agent does, and ask again when it gives the lookup up.
#[test]
fn one_lost_packet_is_not_a_failure_with_default_timeouts() {
    let resolvers = Arc::new(Resolvers::build(&[Glibc]));
    let mut stage = Stage::with(&[]);
    let pods = ["ok", "lost"].map(|name| stage.pod(name));
    let mut running = Vec::new();
    for (pod, word, first) in [(&pods[0], "ok", Silent), (&pods[1], "lost", Scripted)] {
        let server = |at| format!("nameserver {}\n", stage.address(at, Family::V4));
        let conf = [first, Scripted].map(server).concat();
        for n in 0..10 {
            let (netns, resolvers) = (pod.netns.clone(), Arc::clone(&resolvers));
            let (conf, name) = (conf.clone(), format!("{word}-{n}.test"));
            running.push(spawn(move || {
                resolvers.look_up(Glibc, &netns, &conf, &[&name])
            }));
        }
    }
    for running in running {
        let ended = running.join().expect("the application ends");
        assert!(
            ended[0].is_ok() && ended[0].took > Duration::from_millis(4900),
            "the lab failed: {ended:?}"
        );
    }
    let counted = SECOND_SERVER.slow(&[("no_answer", 2)]);
    stage.settle(10, &pods.each_ref().map(|pod| (pod, counted)));
    stage.agent.stop_cleanly();
}
