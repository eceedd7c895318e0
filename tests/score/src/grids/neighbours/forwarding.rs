//! The commands that break an entry in the forwarding table of a tunnel or a bridge.

use cluster::{
    layout::{CONTROL_PLANE, Family},
    network::{BRIDGE, TUNNEL},
    places::{pair::Pair, path::Device},
};

use super::{
    cell::{Cell, Kind, Site},
    entry::Entry,
    script::Script,
};

pub fn script(pair: &Pair, cell: &Cell, entry: &Entry) -> Script {
    match cell.site {
        Site::TunnelFdb => tunnel(cell, entry),
        _ => bridge(pair, cell, entry),
    }
}

/// A stale entry leads to the third node, and a pinned entry to the control plane, which is not a node.
fn tunnel(cell: &Cell, entry: &Entry) -> Script {
    let (host, mac) = (entry.holder.host, &entry.owner.mac);
    let set = |machine, state| {
        let address = Family::V4.machine(machine);
        format!("bridge fdb replace {mac} dev {TUNNEL} dst {address} {state}")
    };
    let mut script = Script::default();
    let commands = match cell.kind {
        Kind::Missing => format!("bridge fdb delete {mac} dev {TUNNEL}"),
        Kind::Stale => set(cell.flow.port_node(), "dynamic"),
        _ => set(CONTROL_PLANE, "permanent"),
    };
    script.run(host, commands);
    script.undo(host, set(cell.flow.node(cell.ends()[1]), "permanent"));
    script
}

/// A wrong entry leads to a spare port. The pod's port must not learn, or the pod's next packet would repair the entry.
fn bridge(pair: &Pair, cell: &Cell, entry: &Entry) -> Script {
    let (host, mac) = (entry.holder.host, &entry.owner.mac);
    let port = pair.device(Device::Veth(cell.ends()[1]));
    let spare = format!("spare{}", cell.number);
    let mut script = Script::default();
    let commands = if cell.kind == Kind::Missing {
        format!(
            "bridge link set dev {port} learning off flood off; bridge fdb delete {mac} dev {port} master"
        )
    } else {
        script.attach(host, BRIDGE, &spare);
        let set = format!("bridge fdb replace {mac} dev {spare} master");
        match cell.kind {
            Kind::Stale => format!("bridge link set dev {port} learning off; {set} dynamic"),
            _ => format!("{set} static sticky"),
        }
    };
    script.run(host, commands);
    script
}
