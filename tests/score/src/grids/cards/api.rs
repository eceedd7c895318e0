//! A stand-in for the API server, with the objects of the current cell. The nodes have no link to the host, so the plugin
//! and each agent have their own copy.

use std::path::{Path, PathBuf};

use cluster::workload::{DNS_PORT, TCP_PORT};
use serde_json::{Value, json};
use standin_apiserver::{LONG_AGO, StandinApiserver};

use super::cell::{Cell, ENDS, End, Target};

pub const NAMESPACE: &str = "shop";
const PORTS: [(&str, u16, &str); 2] = [("dns", DNS_PORT, "UDP"), ("echo", TCP_PORT, "TCP")];

pub struct Api {
    pub server: StandinApiserver,
    pub kubeconfig: PathBuf,
    shown: Option<Cell>,
}

impl Api {
    /// Writes a kubeconfig into the folder. An agent's pod has the name of its node.
    pub fn start(folder: &Path) -> Self {
        let server = StandinApiserver::start();
        for end in ENDS {
            let (name, range) = (end.node(), format!("10.244.{}.0/24", end.number()));
            let node = json!({
                "metadata": {"name": name, "creationTimestamp": LONG_AGO},
                "spec": {"podCIDR": range, "podCIDRs": [range]},
                "status": {"addresses": [{"type": "InternalIP", "address": end.node_address()}], "conditions": ready()},
            });
            server.apply("nodes", &name, node);
            let mut agent = pod(&name, "tracer", end, &end.node_address().to_string());
            agent["metadata"]["namespace"] = "tracer".into();
            agent["spec"]["hostNetwork"] = true.into();
            server.apply("pods", &name, agent);
        }
        Self {
            kubeconfig: server.kubeconfig(folder),
            server,
            shown: None,
        }
    }

    /// Replaces the pods of the previous cell. Watches ignore selectors, so they get only the pod at the `watched` end.
    pub fn show(&mut self, cell: Cell, watched: End) {
        if let Some(previous) = self.shown {
            self.server.delete_pod(&previous.uid(watched));
            let store = &mut self.server.state().store;
            store
                .all("pods")
                .retain(|pod| pod["metadata"]["namespace"] != NAMESPACE);
        }
        for end in ENDS {
            let name = cell.pod(end);
            let mut pod = pod(&name, &name, end, &cell.address(end).to_string());
            if end == End::Server && cell.target == Target::Portmap {
                let ports = PORTS.map(|(_, port, protocol)| json!({"containerPort": port, "hostPort": port, "protocol": protocol}));
                pod["spec"]["containers"][0]["ports"] = json!(ports);
            }
            if end == watched {
                self.server.apply("pods", &cell.uid(end), pod);
            } else {
                pod["metadata"]["uid"] = cell.uid(end).into();
                self.server.add("pods", [pod]);
            }
        }
        if cell.target == Target::Ipvs {
            self.add_service(cell);
        }
        self.shown = Some(cell);
    }

    fn add_service(&self, cell: Cell) {
        let (name, pod) = (format!("api-{}", cell.number), cell.pod(End::Server));
        let metadata = metadata(&name, &json!({"kubernetes.io/service-name": name}));
        let ports = PORTS.map(|(name, port, protocol)| json!({"name": name, "port": port, "targetPort": port, "protocol": protocol}));
        let spec = json!({
            "type": "ClusterIP", "clusterIP": cell.called(), "clusterIPs": [cell.called()], "ports": ports,
            "selector": {"app.kubernetes.io/name": pod},
        });
        self.server.apply(
            "services",
            &name,
            json!({"metadata": metadata, "spec": spec}),
        );
        let endpoint = json!({
            "addresses": [cell.address(End::Server)], "conditions": {"ready": true}, "nodeName": End::Server.node(),
            "targetRef": {"kind": "Pod", "namespace": NAMESPACE, "name": pod},
        });
        let slice = json!({"metadata": metadata, "addressType": "IPv4", "endpoints": [endpoint], "ports": ports});
        self.server.apply("endpointslices", &name, slice);
    }
}

/// All objects are old, so that no failure gets the allowance for a pod that starts.
fn metadata(name: &str, labels: &Value) -> Value {
    json!({"name": name, "namespace": NAMESPACE, "creationTimestamp": LONG_AGO, "labels": labels})
}

fn ready() -> Value {
    json!([{"type": "Ready", "status": "True", "lastTransitionTime": LONG_AGO}])
}

fn pod(name: &str, app: &str, end: End, address: &str) -> Value {
    json!({
        "kind": "Pod", "apiVersion": "v1",
        "metadata": metadata(name, &json!({"app.kubernetes.io/name": app})),
        "spec": {"nodeName": end.node(), "containers": [{"name": app, "image": app}]},
        "status": {
            "phase": "Running", "conditions": ready(), "startTime": LONG_AGO,
            "hostIP": end.node_address(), "podIP": address, "podIPs": [{"ip": address}],
            "containerStatuses": [{"name": app, "ready": true, "state": {"running": {"startedAt": LONG_AGO}}}],
        },
    })
}
