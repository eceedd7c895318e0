//! A stand-in for Cilium's replacement of kube-proxy: BPF programs connect the sockets of pods to a backend, or refuse the
//! call. They are loaded again whenever a Service or its endpoints change.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::{Mutex, MutexGuard, PoisonError},
};

use ::tests::balancer_program::{Verdict, program};
use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use xtask::disk;

use crate::{
    api::{Api, elements, text},
    cgroups::Cgroup,
    machine::Machine,
};

/// The ready backends of each address and port of a Service. TCP and UDP share an entry.
type Backends = BTreeMap<SocketAddrV4, BTreeSet<SocketAddrV4>>;

/// Attaches the new programs before it detaches the old ones, so that no call is missed.
const REPLACE: &str = r#"for call in connect4 sendmsg4 connect6; do
    pin=/sys/fs/bpf/balancer-$call
    rm -f $pin-new
    bpftool prog load /run/balancer${call##*[a-z]}.o $pin-new type cgroup/$call
    bpftool cgroup attach "$cgroup" $call pinned $pin-new multi
    if [ -e $pin ]; then bpftool cgroup detach "$cgroup" $call pinned $pin; rm $pin; fi
    mv $pin-new $pin
done"#;

pub struct SocketBalancer {
    /// The cgroup of all pods, as a node sees it. Cilium uses the root cgroup. If the stand-in did, each reloaded program
    /// would briefly run after tracer's. That does not happen when Cilium updates its maps.
    cgroup: String,
    /// What the programs of each node have.
    nodes: Mutex<[Backends; 3]>,
}

impl SocketBalancer {
    /// Also adds the device by which tracer recognizes Cilium.
    pub fn install(nodes: &[Machine]) -> Result<Self> {
        let cgroup = Cgroup::root()?.v2.join("kubepods").display().to_string();
        for node in nodes {
            node.shell(&format!(
                "mkdir -p '{cgroup}'; ip link add cilium_host type veth peer name cilium_net
                 ip link set cilium_host up; ip link set cilium_net up"
            ))?;
        }
        Ok(Self {
            cgroup,
            nodes: Mutex::default(),
        })
    }

    /// Brings the programs of all nodes up to date.
    pub fn sync(&self, api: &Api, nodes: &[Machine]) -> Result<()> {
        let mut loaded = self.loaded();
        let wanted = backends(
            &api.list("/api/v1/services")?,
            &api.list("/apis/discovery.k8s.io/v1/endpointslices")?,
        );
        for (node, loaded) in nodes.iter().zip(loaded.iter_mut()) {
            if *loaded != wanted {
                self.load(node, &wanted)?;
                loaded.clone_from(&wanted);
            }
        }
        Ok(())
    }

    /// Fails unless all nodes have this number of pods behind each port of the Service.
    pub fn has_backends(&self, service: &Value, pods: usize) -> Result<()> {
        for node in self.loaded().iter() {
            for (address, _) in ports(service) {
                let found = node.get(&address);
                let found = found.with_context(|| format!("a node lacks {address}"))?;
                ensure!(found.len() == pods, "{address} has the backends {found:?}");
            }
        }
        Ok(())
    }

    fn load(&self, node: &Machine, backends: &Backends) -> Result<()> {
        // Java calls IPv4 addresses through IPv6 sockets.
        let mapped = |of: SocketAddrV4| (of.ip().to_ipv6_mapped(), of.port()).into();
        disk::write(
            node.file("/run/balancer4.o"),
            compile(backends, SocketAddr::V4),
        )?;
        disk::write(node.file("/run/balancer6.o"), compile(backends, mapped))?;
        node.shell(&format!("cgroup='{}'\n{REPLACE}", self.cgroup))
            .map(drop)
    }

    fn loaded(&self) -> MutexGuard<'_, [Backends; 3]> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `form` converts an address to the form that the program sees.
fn compile(backends: &Backends, form: fn(SocketAddrV4) -> SocketAddr) -> Vec<u8> {
    let mut verdicts = Vec::new();
    for (service, pods) in backends {
        let service = form(*service);
        verdicts.extend(
            pods.iter()
                .map(|pod| (service, Verdict::Connect(form(*pod)))),
        );
        if pods.is_empty() {
            verdicts.push((service, Verdict::Refuse(libc::EHOSTUNREACH)));
        }
    }
    program(&verdicts)
}

fn backends(services: &[Value], slices: &[Value]) -> Backends {
    let mut all = Backends::new();
    for service in services {
        let is_own = |slice: &&Value| {
            let (slice, service) = (&slice["metadata"], &service["metadata"]);
            slice["namespace"] == service["namespace"]
                && slice["labels"]["kubernetes.io/service-name"] == service["name"]
        };
        for (address, name) in ports(service) {
            let pods = slices
                .iter()
                .filter(is_own)
                .flat_map(|slice| ready(slice, name));
            all.entry(address).or_default().extend(pods);
        }
    }
    all
}

/// The address and the name of each port. A headless Service has none.
fn ports(service: &Value) -> impl Iterator<Item = (SocketAddrV4, &str)> {
    let spec = &service["spec"];
    let ports = elements(&spec["ports"]).iter();
    ports.filter_map(|port| Some((address(&spec["clusterIP"], port)?, text(&port["name"]))))
}

/// The ready endpoints of a slice, with the port of this name.
fn ready<'a>(slice: &'a Value, name: &str) -> impl Iterator<Item = SocketAddrV4> + use<'a> {
    let port = elements(&slice["ports"])
        .iter()
        .find(|port| text(&port["name"]) == name);
    elements(&slice["endpoints"])
        .iter()
        .filter(|endpoint| endpoint["conditions"]["ready"] != false)
        .filter_map(move |endpoint| address(&endpoint["addresses"][0], port?))
}

fn address(ip: &Value, port: &Value) -> Option<SocketAddrV4> {
    let ip: Ipv4Addr = text(ip).parse().ok()?;
    Some(SocketAddrV4::new(
        ip,
        port["port"].as_u64()?.try_into().ok()?,
    ))
}
