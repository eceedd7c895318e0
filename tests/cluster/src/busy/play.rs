//! Starts the workloads and the noise, injects each fault at its time, and asks in every view.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Result;
use serde_json::{Value, json};

use super::{
    cell::{Cell, Fault},
    grade::{Views, grade},
};
use crate::{
    api::elements,
    evidence::Evidence,
    grade::{Outcome, PAST, label},
    layout::NODES,
    lifeline::sleep_until,
    objects::{job, pod, server, service},
    places::pair::exec,
    scene::{Addresses, Pod, Scene},
    turns::side_by_side,
    workload::{
        TCP_PORT, connects,
        logged::{Call, FAULT_FILE},
    },
};

/// Closed connections to the servers' port, on each node. The kernel keeps their entries for two minutes.
const ENTRIES: u64 = 20_000;
/// Refused connects a second, on each node.
const FLOOD: u64 = 100;
const TABLE: &str = "inet busy";

pub struct Player<'a, 'c> {
    pub scene: &'a Scene<'c>,
    /// The time from the last fault to the first question.
    pub after: Duration,
    /// Where the answers and recordings are saved.
    pub folder: Option<&'a Path>,
}

impl Player<'_, '_> {
    /// Plays all cells at once. One cell alone gets no noise.
    pub fn play(&self, cells: &[Cell]) -> Result<Vec<(Cell, Outcome)>> {
        let played = self.start_and_ask(cells);
        for node in NODES {
            let remove = format!("nft add table {TABLE} && nft delete table {TABLE}");
            self.scene.cluster.node(node).shell(&remove)?;
        }
        played
    }

    fn start_and_ask(&self, cells: &[Cell]) -> Result<Vec<(Cell, Outcome)>> {
        let scene = self.scene;
        let mut cells = cells.to_vec();
        cells.sort_by_key(|cell| cell.delay);
        for cell in &cells {
            scene.apply(&server_of(cell))?;
            scene.apply(&service(&cell.server(), &cell.server()))?;
        }
        let servers = cells.iter().map(|cell| self.server(cell));
        let servers: Vec<(Pod, Addresses)> = servers.collect::<Result<_>>()?;
        let all = || cells.iter().zip(&servers);
        let faulty = || all().filter(|(cell, _)| cell.fault().is_some());
        for (cell, (_, service)) in faulty() {
            scene.apply(&client_of(cell, service))?;
        }
        for (cell, _) in faulty() {
            scene.wait_for_log(&scene.pods(&cell.client(), 1)?[0], "ok")?;
        }
        let has_past = Instant::now() + PAST;
        if cells.len() > 1 {
            self.make_noise()?;
        }
        sleep_until(has_past)?;
        let began = Instant::now();
        for (cell, (server, service)) in all() {
            sleep_until(began + cell.delay)?;
            match cell.fault() {
                Some(fault) => self.inject(cell, fault, server)?,
                None => drop(scene.apply(&client_of(cell, service))?),
            }
        }
        sleep_until(Instant::now() + self.after)?;
        let namespace = ["-n", &*scene.namespace];
        let top = scene.ask(&[&["top", "--once"], &namespace[..]].concat())?;
        let all = scene.verdict(&namespace)?;
        let timeline = self.timeline(&cells)?;
        if let Some(folder) = self.folder {
            let evidence = Evidence(folder.join(&scene.namespace));
            evidence.save("top", Ok(top.clone()))?;
            evidence.save("json", Ok(all.to_string()))?;
            evidence.save("timeline", Ok(timeline.to_string()))?;
            evidence.save(
                "recording",
                scene.ask(&[&["record"], &namespace[..]].concat()),
            )?;
        }
        // Two at a time, so that the noise outlasts the questions.
        Ok(side_by_side(&cells, 2, |cell| {
            let played = self.ask(cell, &top, &all, &timeline);
            (*cell, Outcome::or_not_run(played))
        }))
    }

    /// A more exact cause enters the timeline only once it has held longer than the first one. The grade shows a cause that never does.
    fn timeline(&self, cells: &[Cell]) -> Result<Value> {
        let deadline = Instant::now() + self.after;
        loop {
            let timeline = self
                .scene
                .verdict(&["-n", &self.scene.namespace, "--since", "10m"])?;
            let has = |cause| {
                elements(&timeline["stories"])
                    .iter()
                    .any(|of| of["cause"] == cause)
            };
            if cells.iter().filter_map(Cell::cause).all(has) || Instant::now() > deadline {
                return Ok(timeline);
            }
            sleep_until(Instant::now() + Duration::from_secs(2))?;
        }
    }

    fn server(&self, cell: &Cell) -> Result<(Pod, Addresses)> {
        let name = cell.server();
        let pod = self.scene.pods(&name, 1)?.remove(0);
        self.scene.wait_for_log(&pod, "listening")?;
        Ok((pod, self.scene.service(&service(&name, &name), 1)?))
    }

    fn make_noise(&self) -> Result<()> {
        let scene = self.scene;
        let sinks = scene.start(NODES.map(|node| server(&format!("noise-sink{node}"), node)))?;
        let mut sources = Vec::new();
        for sink in &sinks {
            scene.wait_for_log(sink, "listening")?;
            let open = sink.addresses.tcp();
            let closed = std::net::SocketAddr::new(open.ip(), TCP_PORT + 2);
            let command = format!(
                "{}; for _ in $(seq 600); do {}; sleep 1; done",
                connects(open, ENTRIES),
                connects(closed, FLOOD)
            );
            let mut source = pod(&format!("noise{}", sink.node), sink.node, &command);
            // The kernel tries all even ports first. With the default range they run out, and each connect searches them all.
            source["spec"]["securityContext"] = json!({"sysctls": [{"name": "net.ipv4.ip_local_port_range", "value": "1024 65535"}]});
            sources.extend(scene.start([source])?);
        }
        (sources.iter()).try_for_each(|source| scene.wait_for_log(source, "refused").map(drop))
    }

    fn inject(&self, cell: &Cell, fault: Fault, server: &Pod) -> Result<()> {
        let (scene, name) = (self.scene, cell.server());
        let write = |pod: &str, word| exec(scene, pod, &format!("printf {word} >{FAULT_FILE}"));
        match fault {
            Fault::Selector => scene.apply(&service(&name, "nobody")).map(drop),
            Fault::TargetPort | Fault::OtherPort => {
                let mut wrong = service(&name, &name);
                wrong["spec"]["ports"][1]["targetPort"] = (TCP_PORT + 1).into();
                scene.apply(&wrong).map(drop)
            }
            Fault::IngressPolicy => scene.policy(&name, &name, json!({"policyTypes": ["Ingress"]})),
            Fault::EgressPolicy => {
                let client = cell.client();
                scene.policy(&client, &client, json!({"policyTypes": ["Egress"]}))
            }
            Fault::Firewall => {
                let address = server.addresses.tcp().ip();
                let family = if address.is_ipv4() { "ip" } else { "ip6" };
                let table = format!(
                    "nft 'table {TABLE} {{ chain blocks {{ type filter hook forward priority 0; {family} daddr {address} drop; }}; }}'"
                );
                scene.cluster.node(cell.server_node).shell(&table).map(drop)
            }
            Fault::Stopped => exec(scene, &name, "kill -STOP $(cat /pid)"),
            Fault::Closed => write(&name, "close"),
            Fault::Resets => write(&name, "reset"),
            Fault::Servfail => write(&name, "servfail"),
            Fault::SilentDns => write(&name, "silent"),
            Fault::MissingNames => write(&cell.client(), "names"),
        }
    }

    fn ask(&self, cell: &Cell, top: &str, namespace: &Value, timeline: &Value) -> Result<Outcome> {
        let (scene, client) = (self.scene, self.scene.qualified(&cell.client()));
        let own = scene.verdict(&[&client])?;
        let log = scene.log_tail(&cell.client(), 2000)?;
        let views = Views {
            own: &own,
            namespace,
            timeline,
            top,
        };
        let calls: Vec<Call> = log.lines().filter_map(Call::parse).collect();
        let outcome = grade(cell, &client, &calls, &views);
        if let Some(folder) = self.folder {
            let evidence = Evidence(folder.join(cell.name()));
            evidence.save("json", Ok(own.to_string()))?;
            evidence.save("log", Ok(log))?;
            if !outcome.details.is_empty() {
                evidence.save("recording", scene.ask(&["record", &client]))?;
            }
        }
        Ok(outcome)
    }
}

/// The server is not process 1, which no signal from its container could stop.
fn server_of(cell: &Cell) -> Value {
    let command = "xtask cluster-workload logged-server & echo $! >/pid; exec sleep 2147483647";
    let mut server = job(&cell.server(), cell.server_node, command);
    if cell.fault() == Some(Fault::TargetPort) {
        server["spec"]["containers"][0]["ports"] = json!([{"containerPort": TCP_PORT}]);
    }
    server
}

fn client_of(cell: &Cell, service: &Addresses) -> Value {
    let traffic = label(&cell.traffic());
    let address = if traffic == "lookups" {
        service.dns()
    } else {
        service.tcp()
    };
    let names = cell.missing_names().join(" ");
    let command = format!("xtask cluster-workload logged-client {traffic} '{address}' {names}");
    job(&cell.client(), cell.client_node, &command)
}
