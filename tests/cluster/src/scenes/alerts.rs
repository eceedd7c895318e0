//! The dashboard and the alerts in a real Prometheus, while six common faults last.

use anyhow::{Result, bail, ensure};
use serde_json::{Map, Value, json};
use tests::{
    dashboard,
    lasting::{self, Scrape},
};

use super::{
    healthy::{
        pods::{FILES, Pods},
        programs,
    },
    prometheus::{self, Prometheus},
};
use crate::{
    agent::Agent,
    api::text,
    layout::{NODES, node_name},
    objects::{deployment, job, pod, server, service},
    scene::{Scene, Skipped},
    wait,
    workload::{TCP_PORT, calls, connects, repeated, serve},
};

pub const NAME: &str = "each_fault_has_one_row_and_one_alert";

/// Each client has a replica on both of these nodes.
const CLIENT_NODES: [usize; 2] = [1, 2];
const SERVER_NODE: usize = 3;

/// The client of each fault, its subject, and its cause.
const FAULTS: [(&str, &str, &str); 6] = [
    ("cart", "db", "network-policy"),
    ("front", "catalog-service", "service-selects-no-pod"),
    ("checkout", "prices", "listens-on-other-port"),
    ("batch", "inward", "listens-on-loopback"),
    ("report", "hung", "requests-unread"),
    ("mailer", "mailer", "service-in-other-namespace"),
];
/// Its server has never answered. Without a past, its own nodes give only `warning`, so only the server's node reports the fault.
const WITHOUT_PAST: &str = "report";

/// For four of the faults, only the server's node knows the exact cause.
/// Each fault must still be one row of the first panel, and one alert.
pub fn each_fault_has_one_row_and_one_alert(scene: &Scene) -> Result<()> {
    let Some(programs) = programs::ensure()? else {
        bail!(Skipped(programs::UNAVAILABLE));
    };
    start_faults(scene)?;
    // The alerts fire sooner than usual here.
    // So Prometheus must not see the first seconds, when the causes are still unknown.
    wait_for_findings(scene)?;
    let first = scrape(scene)?;
    let prometheus = start_prometheus(&Pods { scene, programs })?;

    let expected =
        FAULTS.map(|(_, subject, cause)| format!("{} {cause}", scene.qualified(subject)));
    let has_all = |query: &str| {
        let series = prometheus.query(query)?;
        let mut found: Vec<String> = (series.iter())
            .map(|of| format!("{} {}", label(of, "subject"), label(of, "cause")))
            .collect();
        found.sort_by_key(|of| expected.iter().position(|fault| fault == of));
        ensure!(found == expected, "{query} has {found:#?}");
        Ok(series)
    };
    let namespace = &scene.namespace;
    let panel = first_panel(namespace);
    let rows = wait::until("the first panel has the six faults", || has_all(&panel))?;
    for row in rows {
        let is_complete = !label(&row, "headline").is_empty() && row["value"][1] != "0";
        ensure!(is_complete, "the first panel has {row}");
    }
    let alerts = format!("ALERTS{{namespace=\"{namespace}\",alertname=\"TracerCallsFailing\"}}");
    wait::until("each fault has its alert", || has_all(&alerts))?;
    let elsewhere = prometheus.query(&first_panel("kube-public"))?;
    ensure!(elsewhere.is_empty(), "kube-public has {elsewhere:?}");
    prometheus.wait_for_rules()?;
    check_recommended(scene, &first, &expected)
}

fn scrape(scene: &Scene) -> Result<Vec<Scrape>> {
    let scrape = |node| Ok(scene.cluster.agent(node)?.metrics()?.into());
    NODES.into_iter().map(scrape).collect()
}

/// However long the faults last, the recommended set fires one alert for each, and no other in the whole cluster.
fn check_recommended(scene: &Scene, first: &[Scrape], faults: &[String]) -> Result<()> {
    let mut expected: Vec<_> = faults
        .iter()
        .map(|of| format!("warning TracerCallsFailing {of}"))
        .collect();
    expected.sort();
    let names = NODES.map(node_name);
    // A finding of an earlier scene may still be active.
    wait::until("the recommended set fires six alerts", || {
        let last = scrape(scene)?;
        let nodes = names.iter().enumerate();
        let fired = lasting::alerts(nodes.map(|(i, node)| (node.as_str(), &first[i], &last[i])));
        ensure!(fired == expected, "it fires {fired:#?}");
        Ok(())
    })
}

fn label<'a>(series: &'a Value, name: &str) -> &'a str {
    text(&series["metric"][name])
}

/// The query of the dashboard's first panel, for one namespace.
fn first_panel(namespace: &str) -> String {
    let all = ["job", "node", "pod"].map(|name| (name, ".*"));
    let variables = all.into_iter().chain([("namespace", namespace)]);
    let variables: Vec<_> = variables
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    dashboard::first_query(&dashboard::read(), &variables)
}

fn start_faults(scene: &Scene) -> Result<()> {
    let on_loopback = format!("{} --tcp 127.0.0.1:{TCP_PORT}", serve());
    for server in [
        server("db", SERVER_NODE),
        server("prices", SERVER_NODE),
        job("inward", SERVER_NODE, &on_loopback),
        job("hung", SERVER_NODE, "xtask cluster-workload stall"),
    ] {
        scene.apply(&deployment(&server, 1))?;
    }
    let mut commands = Vec::new();
    for app in ["db", "catalog", "prices", "inward", "hung"] {
        let pods = usize::from(app != "catalog");
        for pod in scene.pods(app, pods)? {
            scene.wait_for_log(&pod, "listening")?;
        }
        // No Service has the name of its workload, so the two ends of a call cannot be matched by name alone.
        let mut service = service(&format!("{app}-service"), app);
        let target = TCP_PORT + u16::from(app == "prices");
        service["spec"]["ports"] = json!([{"port": TCP_PORT, "targetPort": target}]);
        commands.push(calls(scene.service(&service, pods)?.tcp()));
    }
    scene.policy("deny-all", "db", json!({"policyTypes": ["Ingress"]}))?;
    // A name that has never had an address raises an alert only with a proven cause.
    commands.push(repeated(&connects("kube-dns:53", 1)));
    for ((client, ..), command) in FAULTS.iter().zip(commands) {
        for node in CLIENT_NODES {
            scene.apply(&pod(&format!("{client}-{node}"), node, &command))?;
        }
    }
    Ok(())
}

fn wait_for_findings(scene: &Scene) -> Result<()> {
    let agents = NODES.map(|node| scene.cluster.agent(node));
    let agents = agents.into_iter().collect::<Result<Vec<_>>>()?;
    wait::until("the agents report the faults", || {
        let metrics = agents.iter().map(Agent::metrics);
        let metrics = metrics.collect::<Result<Vec<_>>>()?;
        let has =
            |name, labels: &[(&str, &str)]| metrics.iter().any(|of| of.count(name, labels) > 0);
        for (client, subject, cause) in FAULTS {
            let subject = scene.qualified(subject);
            let subject = ("subject", &*subject);
            ensure!(
                has("tracer_finding_subject", &[subject, ("cause", cause)]),
                "none reports {cause} for {subject:?}"
            );
            for node in CLIENT_NODES.into_iter().filter(|_| client != WITHOUT_PAST) {
                let pod = format!("{client}-{node}");
                ensure!(
                    has("tracer_finding_pod", &[subject, ("pod", &pod)]),
                    "{pod} does not have {subject:?}"
                );
            }
            // The server's node does not know the clients, so its finding has the server's namespace.
            let own = [subject, ("cause", cause), ("namespace", &scene.namespace)];
            ensure!(has("tracer_finding_cause", &own), "none has {own:?}");
        }
        Ok(())
    })
}

fn start_prometheus<'a>(pods: &Pods<'_, 'a>) -> Result<Prometheus<'a>> {
    let scene = pods.scene;
    let config = json!({"global": {"scrape_interval": "2s", "evaluation_interval": "2s"}});
    let files = Map::from_iter(prometheus::files(scene.cluster, config)?);
    scene.apply(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": FILES}, "data": files}))?;
    let command = format!("exec {}", prometheus::COMMAND);
    let [pod] = scene.start([pods.pod("prometheus", SERVER_NODE, &command)])?;
    Prometheus::when_scraping(scene, &pod)
}
