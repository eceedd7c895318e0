//! Hook `dns` counts lookups as applications experience them: their resolvers retry, ask several servers, and give up.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::spawn;
use std::time::Duration;

use tests::Family;
use tests::dns::experience::{At, Counted, Stage};
use tests::dns::resolvers::{Library, Resolvers};
use tests::eventually;
use tests::netns::Pod;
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
