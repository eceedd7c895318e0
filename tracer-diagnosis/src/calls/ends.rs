//! The names of addresses, from all that the nodes and the API server have shown.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use tracer_model::{
    facts::{self, Look},
    owner::OwnerRef,
};

use super::view::{End, Holder, NameOfAddress};
use crate::evidence::{
    Failure,
    cluster::{Cluster, Node},
    failure::is_of_cluster,
    lookups::Lookup,
};
use crate::words::list;

/// Most names of an address in words.
const MOST_NAMES: usize = 3;
/// Most names of an address that `--to` finds: the latest.
const MOST_KNOWN_NAMES: usize = 64;

/// Who has each address. Pods and Services are `NS/NAME`.
pub struct Book<'a> {
    /// The evidence.
    pub cluster: &'a Cluster<'a>,
    /// The namespace of the subject, which names for people leave out.
    namespace: Option<&'a str>,
    nodes: HashMap<IpAddr, BTreeSet<&'a str>>,
    /// Each with its node.
    pods: HashMap<IpAddr, BTreeMap<&'a str, Option<&'a str>>>,
    addresses: HashMap<&'a str, BTreeSet<IpAddr>>,
    services: HashMap<SocketAddr, &'a str>,
    endpoints: HashMap<SocketAddr, &'a str>,
    names: HashMap<IpAddr, Vec<NameOfAddress>>,
    outside: HashSet<IpAddr>,
    /// The names whose latest pod is deleted.
    deleted: HashSet<&'a str>,
    /// The addresses that a deleted pod had, each with its name. A StatefulSet's next pod has the same name.
    vacated: HashSet<(IpAddr, &'a str)>,
}

impl<'a> Book<'a> {
    /// Reads all evidence once.
    pub fn of(cluster: &'a Cluster<'a>) -> Self {
        let (scope, directory) = (cluster.connections.scope, cluster.directory());
        let named = scope.service().or(scope.pods().next());
        let mut book = Self {
            cluster,
            namespace: (scope.namespace()).or(named.map(|name| OwnerRef::of(name).namespace)),
            nodes: HashMap::new(),
            pods: HashMap::new(),
            addresses: HashMap::new(),
            services: HashMap::new(),
            endpoints: HashMap::new(),
            names: HashMap::new(),
            outside: HashSet::new(),
            deleted: HashSet::new(),
            vacated: HashSet::new(),
        };
        for node in &cluster.nodes {
            for address in node.own_addresses() {
                book.add(address, None, Some(node.name));
            }
        }
        for host in &directory.hosts {
            for address in &host.addresses {
                book.add(*address, host.pod.as_deref(), Some(&host.node));
            }
        }
        let ports = [
            &directory.services,
            &directory.udp_services,
            &directory.external_services,
        ];
        for port in ports.into_iter().flatten() {
            book.services
                .extend(port.address.map(|at| (at, &*port.service)));
            book.endpoints
                .extend(port.backends.iter().map(|at| (*at, &*port.service)));
        }
        for node in &cluster.nodes {
            book.add_node(*node);
        }
        book.add_lives();
        book.add_names();
        book
    }

    /// What the API server shows of the latest pod with each name replaces what the nodes have seen of earlier ones.
    fn add_lives(&mut self) {
        let (nodes, directory) = (self.cluster.nodes.iter(), self.cluster.directory());
        let mut lives: Vec<_> = nodes
            .flat_map(|node| &node.evidence.facts().lifecycle.pods)
            .collect();
        // One node may know of a deletion before another does.
        lives.sort_by_key(|life| (life.created, life.deleted));
        for life in lives {
            self.set_deleted(&life.pod, &life.addresses, life.deleted.is_some());
        }
        let hosts = directory.hosts.iter();
        let hosts: HashMap<_, _> = hosts
            .filter_map(|of| Some((of.pod.as_deref()?, &*of.addresses)))
            .collect();
        for pod in &directory.pods {
            let addresses = hosts.get(&*pod.pod).copied().unwrap_or_default();
            self.set_deleted(&pod.pod, addresses, pod.deleted.is_some());
        }
    }

    fn set_deleted(&mut self, pod: &'a str, addresses: &[IpAddr], is_deleted: bool) {
        let addresses = addresses.iter().map(|at| (at.to_canonical(), pod));
        if is_deleted {
            self.deleted.insert(pod);
            self.vacated.extend(addresses);
        } else {
            self.deleted.remove(pod);
            for address in addresses {
                self.vacated.remove(&address);
            }
        }
    }

    /// The subject's lookups, each with its node. The latest first.
    pub fn lookups(&self) -> Vec<(Node<'a>, &'a Lookup<'a>)> {
        let (scope, nodes) = (self.cluster.connections.scope, self.cluster.nodes.iter());
        let all = nodes.flat_map(|node| node.evidence.lookups.all().map(|lookup| (*node, lookup)));
        let mut own: Vec<_> = all
            .filter(|(node, of)| scope.has_node(node.name) || scope.has_pod(&of.client.pod))
            .collect();
        own.sort_by(|(_, a), (_, b)| a.age().total_cmp(&b.age()));
        own
    }

    fn add_names(&mut self) {
        for (_, lookup) in self.lookups() {
            for (address, step) in lookup.addresses() {
                let known = self.names.entry(address).or_default();
                if known.len() < MOST_KNOWN_NAMES && known.iter().all(|of| of.name != lookup.name) {
                    known.push(NameOfAddress {
                        name: lookup.name.to_owned(),
                        search_domain: step.domain.map(str::to_owned),
                        known_as: [lookup.name, step.name]
                            .into_iter()
                            .chain(lookup.short_name)
                            .map(str::to_owned)
                            .collect(),
                    });
                }
            }
        }
    }

    /// A pod in the host's network shares its address with the node, so it is no holder.
    fn add(&mut self, address: IpAddr, pod: Option<&'a str>, node: Option<&'a str>) {
        let address = address.to_canonical();
        match pod.filter(|pod| !OwnerRef::of(pod).is_host()) {
            _ if address.is_loopback() || address.is_unspecified() => {}
            Some(pod) if OwnerRef::of(pod).is_known() && !self.nodes.contains_key(&address) => {
                let known = self
                    .pods
                    .entry(address)
                    .or_default()
                    .entry(pod)
                    .or_default();
                *known = known.or(node);
                self.addresses.entry(pod).or_default().insert(address);
            }
            None if node.is_some() => self.nodes.entry(address).or_default().extend(node),
            _ => {}
        }
    }

    fn add_node(&mut self, Node { name, evidence, .. }: Node<'a>) {
        let (snapshot, facts) = (evidence.counters.snapshot, evidence.facts());
        self.deleted
            .extend(snapshot.deleted_pods.iter().map(String::as_str));
        for flow in snapshot.flows.iter() {
            if let Some(owner) = &flow.last_owner {
                self.add(flow.address, Some(owner), Some(name));
            }
        }
        for former in &snapshot.addresses.former {
            self.add(former.address, Some(&former.last_owner), Some(name));
            self.vacated
                .insert((former.address.to_canonical(), &former.last_owner));
            if evidence
                .counters
                .figures(Some(&former.last_owner))
                .is_none()
            {
                self.deleted.insert(&former.last_owner);
            }
        }
        for life in &facts.lifecycle.pods {
            for address in &life.addresses {
                self.add(*address, Some(&life.pod), None);
            }
        }
        for look in &facts.looks {
            self.add_look(look);
        }
        for event in &evidence.events {
            self.add_event(name, event);
        }
    }

    fn add_look(&mut self, Look { target, holder, .. }: &'a Look) {
        let address = target.address.ip();
        match holder {
            facts::Holder::Pod { pod, node } => self.add(address, Some(pod), node.as_deref()),
            facts::Holder::Node { node } => self.add(address, None, Some(node)),
            facts::Holder::Service { service, .. } => {
                self.services.insert(target.address, service);
            }
            facts::Holder::Nobody {
                pod: Some(pod),
                node,
            } => {
                self.add(address, Some(pod), node.as_deref());
                self.vacated.insert((address.to_canonical(), pod));
            }
            facts::Holder::Outside { like_pods: false } => drop(self.outside.insert(address)),
            _ => {}
        }
    }

    fn add_event(&mut self, node: &'a str, event: &'a Failure) {
        // A dropped packet may have any source.
        if let Some(own) = event.source.filter(|_| event.result.is_some()) {
            self.add(own.ip(), Some(&event.pod), Some(node));
        }
        let Some(server) = event.server() else { return };
        if let Some(owner) = event.last_owner.as_deref() {
            self.add(server.ip(), Some(owner), Some(node));
        }
        let Some(peer) = event.peer.as_deref() else {
            return;
        };
        let is_pod_gone = peer.is_gone && peer.service.is_none();
        let gone = peer.pod.as_deref().filter(|_| is_pod_gone);
        self.vacated
            .extend(gone.map(|pod| (server.ip().to_canonical(), pod)));
        let called = event.rare.translated_from.or(event.destination);
        self.services.extend(called.zip(peer.service.as_deref()));
        if peer.service.is_none() || called != Some(server) {
            self.add(server.ip(), peer.pod.as_deref(), peer.node.as_deref());
        }
    }

    /// True if the latest pod with this name is deleted, or is being deleted.
    pub fn is_deleted(&self, pod: &str) -> bool {
        self.deleted.contains(pod)
    }

    /// The same for the pod with this name that had this address.
    fn is_deleted_at(&self, address: IpAddr, pod: &str) -> bool {
        self.is_deleted(pod) || self.vacated.contains(&(address.to_canonical(), pod))
    }

    /// The pod that has an address: one that is not deleted, if several had it.
    pub fn pod_at(&self, address: IpAddr) -> Option<&'a str> {
        let pods = self.pods.get(&address.to_canonical())?.keys().copied();
        pods.min_by_key(|pod| self.is_deleted_at(address, pod))
    }

    /// The known addresses of Services, each with its Service.
    pub fn services(&self) -> impl Iterator<Item = (SocketAddr, &'a str)> {
        self.services.iter().map(|(at, name)| (*at, *name))
    }

    /// An address of a pod: that of the latest, if several had its name.
    pub fn address_of(&self, pod: &str) -> Option<IpAddr> {
        let all = self.addresses.get(pod)?.iter().copied();
        all.min_by_key(|at| self.is_deleted_at(*at, pod))
    }

    /// Whether this pod has the address. `None` if none of its addresses is known.
    pub fn has_address(&self, pod: &str, address: IpAddr) -> Option<bool> {
        Some(self.addresses_of(pod)?.contains(&address.to_canonical()))
    }

    /// All addresses of a pod, in their canonical form.
    pub fn addresses_of(&self, pod: &str) -> Option<&BTreeSet<IpAddr>> {
        self.addresses.get(pod)
    }

    /// All that has the address of a client.
    pub fn client(&self, address: IpAddr) -> End {
        let address = address.to_canonical();
        let holder = |pod: Option<&str>, node: Option<&str>| Holder {
            pod: pod.map(str::to_owned),
            node: node.map(str::to_owned),
            is_deleted: pod.is_some_and(|pod| self.is_deleted_at(address, pod)),
        };
        let pods = self.pods.get(&address).into_iter().flatten();
        let nodes = self.nodes.get(&address).into_iter().flatten();
        let mut holders: Vec<Holder> = (pods.map(|(pod, node)| holder(Some(pod), *node)))
            .chain(nodes.map(|node| holder(None, Some(node))))
            .collect();
        holders.sort_by_key(|holder| holder.is_deleted);
        End {
            is_outside: holders.is_empty() && self.outside.contains(&address),
            holders,
            ..End::of(address)
        }
    }

    /// The same for a server.
    pub fn server(&self, at: SocketAddr) -> End {
        let name = |names: &HashMap<_, &str>| names.get(&at).map(|name| (*name).to_owned());
        End {
            port: Some(at.port()),
            service: name(&self.services),
            endpoint_of: name(&self.endpoints),
            names: self
                .names
                .get(&at.ip().to_canonical())
                .cloned()
                .unwrap_or_default(),
            ..self.client(at.ip())
        }
    }

    /// `NS/NAME` for people: without the subject's namespace.
    pub fn short<'n>(&self, name: &'n str) -> &'n str {
        match name.split_once('/') {
            Some((namespace, name)) if Some(namespace) == self.namespace => name,
            _ => name,
        }
    }

    /// The shortest name of an end, such as `svc/prices:80`, `node3:8125` or `203.0.113.9:443`.
    pub fn label(&self, end: &End) -> String {
        let present: Vec<&Holder> = end.holders.iter().filter(|of| !of.is_deleted).collect();
        let holder = match (&present[..], &end.holders[..]) {
            ([only], _) => Some(*only),
            (_, [only]) => Some(only),
            _ => None,
        };
        let name = (end
            .service
            .as_deref()
            .map(|name| format!("svc/{}", self.short(name))))
        .or_else(|| Some(self.short(holder?.pod.as_deref()?).to_owned()))
        .or_else(|| holder?.node.clone());
        match (name, end.port) {
            (Some(name), Some(port)) => format!("{name}:{port}"),
            (Some(name), None) => name,
            (None, _) => match end.names.first() {
                Some(first) => format!("{} ({})", first.name, end.address_and_port()),
                None => end.address_and_port(),
            },
        }
    }
}

impl End {
    /// `10.0.0.1:80`, or the address alone.
    pub fn address_and_port(&self) -> String {
        match self.port {
            Some(port) => SocketAddr::new(self.address, port).to_string(),
            None => self.address.to_string(),
        }
    }

    /// The address with all that has it, such as `10.244.2.4:8080 (pod shop/prices-1 on node2)`.
    pub fn described(&self) -> String {
        let pods = self.holders.iter().filter_map(|holder| {
            let deleted = if holder.is_deleted { "deleted " } else { "" };
            let node = holder.node.as_ref().map(|node| format!(" on {node}"));
            let pod = holder.pod.as_ref()?;
            let kind = if OwnerRef::of(pod).is_pod() {
                "pod "
            } else {
                ""
            };
            Some(format!("{deleted}{kind}{pod}{}", node.unwrap_or_default()))
        });
        let nodes = self.holders.iter().filter(|holder| holder.pod.is_none());
        let nodes: Vec<&str> = nodes.filter_map(|holder| holder.node.as_deref()).collect();
        let nodes = match nodes[..] {
            [] => None,
            [node] => Some(format!("node {node}")),
            _ => Some(format!(
                "held by {} nodes: {}",
                nodes.len(),
                list(nodes.iter())
            )),
        };
        // The name of a Service or a pod in DNS adds nothing.
        let looked_up = self
            .names
            .iter()
            .filter(|of| !is_of_cluster(of.search_domain.as_ref().unwrap_or(&of.name)));
        let looked_up = looked_up
            .take(MOST_NAMES)
            .map(|of| match &of.search_domain {
                Some(domain) => format!(
                    "looked up as \"{}\" with the search domain {domain}",
                    of.name
                ),
                None => format!("looked up as \"{}\"", of.name),
            });
        let names: Vec<String> = (self.service.iter().map(|name| format!("Service {name}")))
            .chain(pods)
            .chain(nodes)
            .chain(self.is_outside.then(|| "outside the cluster".to_owned()))
            .chain(looked_up)
            .collect();
        if names.is_empty() {
            return self.address_and_port();
        }
        format!("{} ({})", self.address_and_port(), names.join(", "))
    }
}
