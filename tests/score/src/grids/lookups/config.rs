//! The configurations of CoreDNS and dnsmasq, with the faults that they produce themselves.

use std::net::Ipv4Addr;

use super::{
    cell::{Cell, Effect, Fault, Group, Producer, Server},
    names::{self, SEARCH},
    upstream::{DELAY, Upstreams},
};

/// A configuration with this line makes the pod's script stop dnsmasq with SIGSTOP.
pub const HANG: &str = "# hang";

/// The DNS server's configuration. `client` is the address of the first client pod.
/// If it is given and the server produces the fault, the configuration contains the fault.
pub fn text(upstreams: &Upstreams, client: Option<Ipv4Addr>) -> String {
    let cell = &upstreams.cell;
    let fault = cell.fault().filter(|of| of.producer == Producer::ByServer);
    let lines = match cell.server {
        Server::Coredns => coredns(upstreams, fault.zip(client)),
        Server::Dnsmasq => dnsmasq(upstreams, fault, client.is_some()),
    };
    lines.join("\n") + "\n"
}

/// An upstream server can only treat one client differently if the queries have the client's address.
fn passes_client_on(cell: &Cell) -> bool {
    cell.hits(Group::ClientPod)
        && cell
            .fault()
            .is_some_and(|of| of.producer == Producer::ByUpstream)
}

/// The domain that the fault is limited to.
fn domain(cell: &Cell, fault: Fault) -> Option<&'static str> {
    match fault.group {
        Group::Zone => Some(names::zones(cell)[0]),
        Group::SearchDomain => Some(SEARCH[1]),
        _ => None,
    }
}

fn coredns(upstreams: &Upstreams, fault: Option<(Fault, Ipv4Addr)>) -> Vec<String> {
    let cell = &upstreams.cell;
    let block = |head: &str, body: &str| format!("{head} {{\n{body}\n}}");
    let addresses: Vec<String> = upstreams
        .addresses
        .iter()
        .map(ToString::to_string)
        .collect();
    let mut forward = format!("forward . {}", addresses.join(" "));
    let (mut plugins, mut servers) = (vec!["reload 2s 1s".to_owned()], Vec::new());
    if passes_client_on(cell) {
        plugins.push("rewrite edns0 subnet set 32 128".to_owned());
    }
    if let Some((fault, client)) = fault {
        let zone = domain(cell, fault);
        let template = |code: &str| {
            let kind = if cell.hits(Group::QueryType) {
                cell.query_type()
            } else {
                "ANY"
            };
            let head = format!("template ANY {kind} {}", zone.unwrap_or("."));
            block(&head, &format!("rcode {code}"))
        };
        let mut erratic = |setting: &str| match zone {
            Some(zone) => servers.push(block(zone, &block("erratic", setting))),
            None => forward = block("erratic", setting),
        };
        match (fault.group, fault.effect) {
            (Group::InFlight, _) => {
                forward = block(
                    &forward,
                    &format!("max_concurrent {}", cell.details.ceiling),
                );
            }
            (Group::ClientPod, Effect::Empty) => {
                plugins.push(block("acl", &format!("filter net {client}")));
            }
            (Group::ClientPod, _) => plugins.push(block("acl", &format!("block net {client}"))),
            (_, Effect::Silence) => erratic("drop 1"),
            (_, Effect::Delay) => erratic(&format!("delay 1 {}ms", DELAY.as_millis())),
            (_, Effect::Servfail) => plugins.push(template("SERVFAIL")),
            (_, Effect::Refused) => plugins.push(template("REFUSED")),
            (_, Effect::Empty) => plugins.push(template("NOERROR")),
            // The Service lacks the TCP port.
            (_, Effect::Truncation) => {}
        }
    }
    plugins.push(forward);
    servers.push(block(".", &plugins.join("\n")));
    servers
}

/// A restart would refuse some queries. So the fault changes only the `server` lines, which dnsmasq can reload.
fn dnsmasq(upstreams: &Upstreams, fault: Option<Fault>, has_started: bool) -> Vec<String> {
    let (cell, addresses) = (&upstreams.cell, &upstreams.addresses);
    let mut lines = ["no-resolv", "no-hosts", "cache-size=0"]
        .map(str::to_owned)
        .to_vec();
    let route = |domain: &str| format!("server=/{domain}/{}", addresses[0]);
    let mut servers: Vec<String> = addresses.iter().map(|of| format!("server={of}")).collect();
    if cell.hits(Group::Upstream) {
        // dnsmasq would avoid the broken one of two equivalent servers. So the broken server gets two zones of its own.
        servers.splice(..1, names::zones(cell).into_iter().take(2).map(route));
    }
    if passes_client_on(cell) {
        lines.push("add-subnet=32,128".to_owned());
    }
    let mut in_flight = 1000;
    if let Some(fault) = fault {
        let zone = domain(cell, fault);
        match fault.effect {
            _ if fault.group == Group::InFlight => in_flight = cell.details.ceiling,
            // The names have local records of another type. With the fault, their domain is no longer forwarded.
            Effect::Empty => {
                let record = |name: &String| match fault.group {
                    Group::QueryType => format!("host-record={name},2001:db8::1"),
                    _ => format!("txt-record={name},moved"),
                };
                lines.extend(names::all(cell).iter().map(record));
                match zone {
                    _ if !has_started => {}
                    Some(zone) => servers.push(format!("server=/{zone}/")),
                    None => servers = vec!["server=/#/".to_owned()],
                }
            }
            Effect::Silence if has_started => lines.push(HANG.to_owned()),
            // dnsmasq refuses the names for which it has no server.
            Effect::Refused if has_started => {
                let domains = names::zones(cell).into_iter().chain(SEARCH);
                let others = domains.filter(|domain| zone.is_some_and(|zone| zone != *domain));
                servers = others.map(route).collect();
            }
            _ => {}
        }
    }
    lines.push(format!("dns-forward-max={in_flight}"));
    lines.extend(servers);
    lines
}
