//! The typical node with a real API server, pods that come and go, and three faults. The hub is the node.
//!
//! No fault loses packets. That would start a trace, which is rare on a real node but would fill most of a short run.

mod objects;
mod server;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::panic::resume_unwind;
use std::process::Command;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;
use tests::bench::builds::{BASIC, Build, launch_by, with_basic};
use tests::bench::loaded;
use tests::crowd::{HUB, PORT, look_up};
use tests::netns::DEVICE;
use tests::nft::Rules;
use tests::{Agent, Family, Lab, Netns, process};
use xtask::setup::cluster_programs::Programs;

use self::objects::{NAMESPACE, NODE, Pod, Service};
use self::server::{ApiServer, SERVICES};
use super::{add_agent, load};
use crate::driver::Bench;
use crate::figures::Figures;
use crate::load::node;

const ROUNDS: usize = 2;
/// Long enough for the work that an agent does seldom.
const SECONDS: u64 = 120;
/// An agent has finished its start after this time, and has seen each fault in each of its pods.
const SETTLE: Duration = Duration::from_secs(10);
/// The lasting pods of one Service.
const REPLICAS: usize = 5;
/// A pod starts and another one ends this often.
const CHURN: Duration = Duration::from_secs(5);
/// The short-lived pods that exist at the same time.
const SHORT_LIVED: usize = 2;
/// Each fault hits the pods of one Service. Each of them fails this often, which adds 5 % to its connects.
const FAILURE: Duration = Duration::from_secs(4);
/// Not that of a Service, so that it does not depend on the pods that come and go.
const MISSING_NAME: &str = "nx.partner.test";
/// The agent's pod has a `/run` of its own, so it does not see the names of the network namespaces.
const HIDE_NAMES: &str = r#"mount -t tmpfs none /run/netns; exec "$@""#;

/// A pod that comes and goes, with a Service of its own.
struct ShortLived {
    pod: Pod,
    service: Service,
    _netns: Netns,
}

/// Starts and ends the short-lived pods.
struct Churn<'a> {
    api: &'a ApiServer,
    hub: &'a Netns,
    /// A failing Service and its lasting pod. The short-lived pods are its other endpoints.
    ledger: (&'a Service, &'a Pod),
    pods: VecDeque<ShortLived>,
    started: usize,
}

impl Churn<'_> {
    fn step(&mut self) -> Result<()> {
        self.started += 1;
        let (api, number) = (self.api, self.started);
        let address = IpAddr::from(Ipv4Addr::new(10, 99, 200, (1 + number % 250) as u8));
        let netns = Netns::new("short");
        netns.sysctl("ipv6/conf/default/disable_ipv6", "1");
        self.hub.ip_batch(&format!(
            "link add s{number} type veth peer name {DEVICE} netns {}\nlink set s{number} master crowd up\n\
             neighbour flush to {address}",
            netns.name()
        ));
        netns.ip_batch(&format!(
            "link set {DEVICE} up\naddress add {address}/16 dev {DEVICE}\nroute add default via {HUB}"
        ));
        let pod = Pod::start(api, "ledger", number, &netns, address)?;
        netns.run(|| {
            look_up(1, "ok.crowd.test");
            TcpStream::connect((HUB, PORT))
        })?;
        self.pods.push_back(ShortLived {
            service: Service::create(api, &pod.name, &[&pod])?,
            pod,
            _netns: netns,
        });
        let oldest = (self.pods.len() > SHORT_LIVED).then(|| self.pods.pop_front());
        let (ledger, lasting) = self.ledger;
        let endpoints = self.pods.iter().map(|of| &of.pod).chain([lasting]);
        ledger.set_endpoints(api, &endpoints.collect::<Vec<_>>())?;
        if let Some(oldest) = oldest.flatten() {
            oldest.service.delete(api)?;
            oldest.pod.delete(api)?;
        }
        Ok(())
    }
}

/// Calls `step` with a rising number, once in each period of this time.
fn every(
    period: Duration,
    time: Duration,
    mut step: impl FnMut(usize) -> Result<()>,
) -> Result<()> {
    let begun = Instant::now();
    for turn in (0..).take_while(|turn| period * *turn < time) {
        sleep((period * turn).saturating_sub(begun.elapsed()));
        step(turn as usize)?;
    }
    Ok(())
}

/// The first pods are refused by one Service, the next by the other, and the next look up a missing name.
fn fail(pods: &[Netns], services: [&Service; 2], time: Duration) -> Result<()> {
    let callers = (services.len() + 1) * REPLICAS;
    every(FAILURE / callers as u32, time, |turn| {
        let number = turn % callers;
        pods[number].run(|| {
            let Some(service) = services.get(number / REPLICAS) else {
                look_up(turn as u16, MISSING_NAME);
                return Ok(());
            };
            let result = TcpStream::connect_timeout(&service.address, FAILURE);
            ensure!(
                (result.as_ref()).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused),
                "the lab failed: {} did not refuse: {result:?}",
                service.address
            );
            Ok(())
        })
    })
}

/// Fails unless the agent reports each fault, and a new pod, with names that only the API server has.
fn check_names(agent: &Agent, (name, binary): &Build, newest: &Pod) -> Result<()> {
    let mut why = Command::new(binary);
    process::without_settings(&mut why);
    why.env("TRACER_TRACE", "0");
    why.args(["why", "--output", "json", "--agent", &agent.address()]);
    let ended = process::run(&mut why, Duration::from_secs(20));
    ensure!(ended.status.success(), "{name}: {ended:#?}");
    let verdict: Value = serde_json::from_str(&ended.stdout)?;
    let findings = verdict["findings"].as_array().into_iter().flatten();
    for (clients, service) in [
        ("shop/app0-", "shop/payments"),
        ("shop/app1-", "shop/ledger"),
    ] {
        let mut texts = findings.clone().map(Value::to_string);
        ensure!(
            *name == BASIC || texts.any(|text| text.contains(clients) && text.contains(service)),
            "{name} has no finding about {clients}* and {service}: {verdict:#}"
        );
    }
    // The names of pods are in the metrics too.
    let metrics = agent.metrics_named("tracer_pod_dns_");
    for (metric, pod) in [
        (
            "tracer_pod_dns_unresolved_total",
            &format!("app2-{}", 2 * REPLICAS),
        ),
        ("tracer_pod_dns_lookups_total", &newest.name),
    ] {
        let count = metrics.sum(metric, &[("namespace", NAMESPACE), ("pod", pod)]);
        ensure!(count > 0.0, "{name} has no {metric} for the pod {pod}");
    }
    let causes: Vec<&str> = findings.filter_map(|of| of["cause"].as_str()).collect();
    eprintln!("{name} found {}", causes.join(", "));
    Ok(())
}

pub fn measure(bench: &Bench, figures: &mut Figures) -> Result<()> {
    let time = Duration::from_secs(bench.settings.seconds.unwrap_or(SECONDS));
    let programs = match Programs::ensure(None)? {
        Ok(programs) => programs,
        Err(reason) => {
            ensure!(bench.settings.part.is_none(), "{reason}");
            eprintln!("the part `api` is not run: {reason}");
            return Ok(());
        }
    };
    let builds = &with_basic(&bench.builds);
    let lab = Lab::new();
    let backend = lab.pod("ledger", 1, 1);
    let gateway = backend.hub(Family::V4);
    (backend.netns).ip(&format!("route add default via {gateway}"));
    let (crowd, _names, _server) = node(&lab, load::PODS);
    lab.hub.sysctl("ipv4/ip_forward", "1");
    (lab.hub).ip(&format!("route add {SERVICES} dev {}", backend.link()));

    let api = ApiServer::start(&lab.hub, &programs.folder)?;
    objects::prepare(&api)?;
    let mut pods = Vec::new();
    for (number, netns) in crowd.pods().iter().enumerate() {
        bench.interrupt.check()?;
        let address = Ipv4Addr::new(10, 99, 1, number as u8).into();
        let app = format!("app{}", number / REPLICAS);
        pods.push(Pod::start(&api, &app, number, netns, address)?);
    }
    for (app, pods) in pods.chunks(REPLICAS).enumerate() {
        Service::create(&api, &format!("app{app}"), &Vec::from_iter(pods))?;
    }
    // `payments` has no pods, and nothing listens in those of `ledger`. The rules do what kube-proxy's would.
    let lasting = Pod::start(
        &api,
        "ledger",
        0,
        &backend.netns,
        backend.address(Family::V4),
    )?;
    let payments = Service::create(&api, "payments", &[])?;
    let ledger = Service::create(&api, "ledger", &[&lasting])?;
    let rules = format!(
        "chain services {{ type nat hook prerouting priority dstnat; {}; }}\n\
         chain no_endpoints {{ type filter hook forward priority 0; ip daddr {} reject; }}",
        ledger.translation(&lasting),
        payments.address.ip()
    );
    let _rules = Rules::load(&lab.hub, &rules);

    let mut churn = Churn {
        api: &api,
        hub: &lab.hub,
        ledger: (&ledger, &lasting),
        pods: VecDeque::new(),
        started: 0,
    };
    (0..SHORT_LIVED).try_for_each(|_| churn.step())?;
    let traffic = |churn: &mut Churn<'_>, time| {
        bench.interrupt.check()?;
        thread::scope(|scope| {
            let others = [
                scope.spawn(|| every(CHURN, time, |_| churn.step())),
                scope.spawn(|| fail(crowd.pods(), [&payments, &ledger], time)),
            ];
            load::run(&lab.hub, crowd.pods(), time)?;
            (others.into_iter())
                .try_for_each(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    };
    let kubeconfig = format!("KUBECONFIG={}", api.kubeconfig().display());
    let wrapper = [
        "env",
        &kubeconfig,
        "unshare",
        "--mount",
        "sh",
        "-ec",
        HIDE_NAMES,
        "sh",
    ];
    for round in bench.rounds(ROUNDS) {
        let mut order = Vec::from_iter(builds);
        // The order alternates, so that a trend of the machine favours neither build.
        if round % 2 == 1 {
            order.reverse();
        }
        for build in order {
            // The agent and its clients are in the node's network namespace, as with `hostNetwork`.
            lab.hub.run(|| {
                let others = loaded();
                let arguments = ["--pods", "kubernetes", "--node", NODE];
                let mut agent = launch_by(&wrapper, build, &arguments);
                agent.wait_ready();
                let all = pods.len() + 1 + SHORT_LIVED;
                agent.await_pods("kubernetes", all as u64, SETTLE);
                traffic(&mut churn, SETTLE)?;
                let work = || traffic(&mut churn, time);
                add_agent(figures, "api", build.0, &agent, &others, time, work)?;
                check_names(&agent, build, &churn.pods[SHORT_LIVED - 1].pod)?;
                agent.stop_cleanly();
                anyhow::Ok(())
            })?;
        }
    }
    Ok(())
}
