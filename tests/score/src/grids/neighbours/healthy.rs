//! The commands of the healthy cells. Each changes the network in an order that loses no call.

use anyhow::Result;
use cluster::{
    layout::{Family, NODES, node_name},
    network::UNDERLAY_MAC,
    places::{
        pair::Pair,
        path::{Address, Device, End, Host},
    },
};

use super::{
    cell::{Cell, Kind},
    entry::Entry,
    script::{Script, announce_changes, inside, spare_mac, sysctl},
};

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

pub fn script(pair: &Pair, cell: &Cell, entry: &Entry) -> Result<Script> {
    let mut script = Script::default();
    match cell.kind {
        Kind::ProxyArp => proxy_arp(&mut script, entry),
        Kind::FixedMac => fixed_mac(&mut script, pair, cell),
        Kind::Router => router(&mut script),
        Kind::Moved => moved(&mut script, pair, cell)?,
        _ => {
            script.run(entry.holder.host, entry.set(&entry.owner.mac, "permanent"));
            script.undo(entry.holder.host, entry.set(&entry.owner.mac, "stale"));
        }
    }
    Ok(script)
}

/// The command with which a device answers at once for other hosts. For IPv6, each host also needs a proxy entry.
fn answer_for_others(device: &str) -> String {
    [
        sysctl(&format!("ipv4/conf/{device}/proxy_arp"), 1),
        sysctl(&format!("ipv4/neigh/{device}/proxy_delay"), 0),
        sysctl("ipv6/conf/all/proxy_ndp", 1),
        sysctl(&format!("ipv6/neigh/{device}/proxy_delay"), 0),
    ]
    .join("; ")
}

/// The pod asks for its peer's address, and the node answers.
fn proxy_arp(script: &mut Script, entry: &Entry) {
    let (peer, node, veth) = (entry.destination, entry.owner.host, &entry.owner.device);
    script.run(node, answer_for_others(veth));
    script.run(node, format!("ip neighbour add proxy {peer} dev {veth}"));
    script.run(entry.holder.host, format!("ip route add {peer} dev eth0"));
}

/// Both pods get Calico's gateway.
fn fixed_mac(script: &mut Script, pair: &Pair, cell: &Cell) {
    for end in [End::Client, End::Server] {
        let (node, veth) = (
            Host::Node(cell.flow.node(end)),
            pair.device(Device::Veth(end)),
        );
        let gateway = "fe80::ecee:eeff:feee:eeee";
        let commands = [
            answer_for_others(&veth),
            announce_changes(&veth),
            format!("ip link set {veth} address ee:ee:ee:ee:ee:ee"),
            format!("ip address add {gateway}/64 dev {veth} nodad"),
        ];
        script.run(node, commands.join("; "));
        script.run(
            Host::Pod(end),
            format!(
                "ip route add 169.254.1.1 dev eth0; ip route replace default via 169.254.1.1; \
                 ip -6 route replace default via {gateway} dev eth0"
            ),
        );
    }
}

/// The nodes no longer hear each other. The control plane answers for all of them, and forwards their packets.
fn router(script: &mut Script) {
    let switches = [
        "ipv4/ip_forward",
        "ipv6/conf/all/forwarding",
        "ipv4/conf/eth0/proxy_arp_pvlan",
    ];
    let set = |value| switches.map(|name| sysctl(name, value)).join("; ");
    let no_redirects =
        ["all", "eth0"].map(|of| sysctl(&format!("ipv4/conf/{of}/send_redirects"), 0));
    let (mut routes, mut ports) = (Vec::new(), Vec::new());
    for node in NODES {
        for family in FAMILIES {
            let (pods, address) = (family.pods(node), family.machine(node));
            routes.push(format!("ip route VERB {pods} via {address}"));
        }
        routes.push(format!(
            "ip neighbour VERB proxy {} dev eth0",
            Family::V6.machine(node)
        ));
        ports.push(format!(
            "bridge link set dev {} isolated STATE",
            node_name(node)
        ));
    }
    let (routes, ports, host) = (routes.join("; "), ports.join("; "), Host::Underlay);
    script.filter(
        host,
        "ip6 router",
        "quiet",
        "output",
        "icmpv6 type nd-redirect drop",
    );
    script.run(
        host,
        [set(1), no_redirects.join("; "), answer_for_others("eth0")].join("; "),
    );
    script.undo(host, set(0));
    script.run(host, routes.replace("VERB", "add"));
    script.undo(host, routes.replace("VERB", "delete"));
    for node in NODES {
        let others = NODES.into_iter().filter(|other| *other != node);
        let entries = others.flat_map(|other| FAMILIES.map(|family| family.machine(other)));
        let set = |address| {
            format!("ip neighbour replace {address} dev eth0 lladdr {UNDERLAY_MAC} nud reachable")
        };
        script.run(
            Host::Node(node),
            entries.map(set).collect::<Vec<_>>().join("; "),
        );
        script.undo(Host::Node(node), "ip neighbour flush dev eth0");
    }
    script.run(host, ports.replace("STATE", "on"));
    script.undo(host, ports.replace("STATE", "off"));
}

/// The packets pass one of two routers that share a virtual address.
/// After 2 s, the second router takes over the address and announces it.
fn moved(script: &mut Script, pair: &Pair, cell: &Cell) -> Result<()> {
    let (family, host, [sender, receiver]) = (cell.flow.family, Host::Underlay, cell.ends());
    let address = |verb, machine| {
        let (address, length) = (family.machine(machine), family.pick(24, 64));
        format!("ip address {verb} {address}/{length} dev eth0")
    };
    let (shared, pod) = (100, pair.address(Address::Pod(receiver))?);
    let names = ["first", "second"].map(|name| format!("{name}{}", cell.number));
    for (name, machine) in names.iter().zip(shared + 1..) {
        script.attach(host, "eth0", name);
        let commands = [
            sysctl("ipv4/ip_forward", 1),
            sysctl("ipv6/conf/all/forwarding", 1),
            sysctl("ipv4/conf/all/send_redirects", 0),
            sysctl("ipv4/conf/eth0/send_redirects", 0),
            sysctl("ipv4/conf/all/rp_filter", 0),
            sysctl("ipv4/conf/eth0/rp_filter", 0),
            address("add", machine),
            format!(
                "ip route add {pod} via {}",
                family.machine(cell.flow.node(receiver))
            ),
        ];
        script.run(host, inside(name, &commands.join("; ")));
    }
    script.run(host, inside(&names[0], &address("add", shared)));
    let (node, route) = (
        Host::Node(cell.flow.node(sender)),
        format!("{pod} via {}", family.machine(shared)),
    );
    script.run(node, format!("ip route add {route}"));
    script.undo(
        node,
        format!(
            "ip route delete {route}; ip neighbour flush to {}",
            family.machine(shared)
        ),
    );
    let take = format!(
        "{}; ip link set eth0 address {}",
        address("add", shared) + family.pick("", " nodad"),
        spare_mac(cell.number, 1)
    );
    let commands = [
        inside(&names[1], &take),
        inside(&names[0], &address("delete", shared)),
    ];
    script.at(|second| second == 2, host, commands.join("; "));
    Ok(())
}
