//! Routes and routing rules that are deleted or added on this node, as the kernel reports them by netlink.

use std::{fs, net::IpAddr};

use libc::{RTM_DELROUTE, RTM_DELRULE, RTM_NEWROUTE, RTM_NEWRULE};

use super::{
    notifications::Message,
    route_entries::{self, MAIN},
};

/// What was deleted or added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RouteKind {
    /// A routing rule (`ip rule`).
    Rule,
    /// A route.
    Route,
    /// The default route of the main table.
    DefaultRoute,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// True if it was deleted, false if it was added.
    pub is_deleted: bool,
    /// What it is.
    pub what: RouteKind,
    /// The single address that it is for, if it is for one.
    pub address: Option<IpAddr>,
    /// The same bytes for the deletion and the addition of one route or rule.
    pub identity: Vec<u8>,
    /// The netlink port that made the change: a process ID, or 0 for the kernel. A process with several netlink sockets also
    /// uses other numbers.
    pub sender: u32,
}

/// The change that a message reports.
pub fn change(Message { kind, sender, body }: Message) -> Option<Change> {
    let (what, address, identity) = match kind {
        RTM_NEWRULE | RTM_DELRULE => {
            let rule = route_entries::rule(body)?;
            (
                RouteKind::Rule,
                rule.from.host().or(rule.to.host()),
                body.to_vec(),
            )
        }
        RTM_NEWROUTE | RTM_DELROUTE => {
            let (key, _) =
                route_entries::route(body).filter(|(_, target)| target.discards.is_none())?;
            let what = match (key.range.bits, key.table) {
                (0, MAIN) => RouteKind::DefaultRoute,
                _ => RouteKind::Route,
            };
            // A replaced route may get another metric. It still counts as the same route, so the metric is not part of its
            // identity.
            (
                what,
                key.range.host(),
                format!("{} {}", key.table, key.range).into_bytes(),
            )
        }
        _ => return None,
    };
    Some(Change {
        is_deleted: matches!(kind, RTM_DELROUTE | RTM_DELRULE),
        what,
        address,
        identity,
        sender,
    })
}

/// The name of the process that has sent a change, if it still runs. Netlink numbers a socket by its owner's process ID
/// inside the owner's container, and here that ID may belong to another process. So this checks that the process has the
/// socket.
pub fn name_of(process: u32) -> Option<String> {
    if process == 0 {
        return Some("the kernel".to_owned());
    }
    let sockets = fs::read_to_string("/proc/net/netlink").ok()?;
    let inode = socket_of(&sockets, process)?;
    let link = format!("socket:[{inode}]");
    let mut files = fs::read_dir(format!("/proc/{process}/fd")).ok()?.flatten();
    let is_it =
        |file: fs::DirEntry| fs::read_link(file.path()).is_ok_and(|to| to.as_os_str() == &*link);
    files.any(is_it).then_some(())?;
    let read = |file| fs::read(format!("/proc/{process}/{file}")).ok();
    let name = String::from_utf8_lossy(&read("comm")?)
        .trim_end()
        .to_owned();
    Some(whole_name(name, &read("cmdline").unwrap_or_default()))
}

/// Inode of the routing socket with this port number, in a text like /proc/net/netlink.
fn socket_of(sockets: &str, number: u32) -> Option<&str> {
    let number = number.to_string();
    sockets.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        // Address, protocol (0: routes), number, …, inode.
        (columns.get(1) == Some(&"0") && columns.get(2) == Some(&&*number))
            .then(|| columns.last().copied())?
    })
}

/// The kernel keeps only the first 15 bytes of a name. The command line may have the rest.
fn whole_name(name: String, command_line: &[u8]) -> String {
    /// `TASK_COMM_LEN` without the final zero.
    const LONGEST: usize = 15;
    let program = command_line.split(|byte| *byte == 0).next();
    let program = String::from_utf8_lossy(program.unwrap_or_default());
    let program = program.rsplit('/').next().unwrap_or_default();
    if name.len() == LONGEST && program.starts_with(&name) {
        program.to_owned()
    } else {
        name
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use libc::RTN_UNICAST;

    use super::*;
    use crate::host::{netlink, route_entries::HEADER};

    const NETLINK_HEADER: usize = 16;

    fn parse(datagram: &[u8]) -> Vec<Change> {
        let changes = netlink::messages(datagram).filter_map(|(header, body)| {
            change(Message {
                kind: header.message_type,
                sender: header.port_number,
                body: &body,
            })
        });
        changes.collect()
    }

    #[test]
    fn a_socket_is_found_by_its_number_and_protocol() {
        let sockets = "sk               Eth Pid        Groups   Rmem     Wmem     Dump  Locks    Drops    Inode\n\
                       00000000d0c4e5a1 16  77         00000000 0        0        0     2        0        11\n\
                       00000000d0c4e5a2 0   77         00000440 0        0        0     2        0        22\n";
        assert_eq!(socket_of(sockets, 77), Some("22"));
        assert_eq!(socket_of(sockets, 7), None);
    }

    /// A message as Linux 6.18 sends it.
    fn message(kind: u16, header: [u8; HEADER], attributes: &[(u16, &[u8])]) -> Vec<u8> {
        let mut body = header.to_vec();
        for (kind, value) in attributes {
            body.extend((value.len() as u16 + 4).to_ne_bytes());
            body.extend(kind.to_ne_bytes());
            body.extend(*value);
            body.resize(body.len().next_multiple_of(4), 0);
        }
        let length = (body.len() + NETLINK_HEADER) as u32;
        let mut message = length.to_ne_bytes().to_vec();
        message.extend(kind.to_ne_bytes());
        message.extend([0; 6]);
        message.extend(814_u32.to_ne_bytes());
        message.extend(body);
        message
    }

    fn route(kind: u16, length: u8, table: u8, attributes: &[(u16, &[u8])]) -> Vec<Change> {
        let header = [2, length, 0, 0, table, 3, 0, RTN_UNICAST, 0, 0, 0, 0];
        parse(&message(kind, header, attributes))
    }

    #[test]
    fn routes_of_pods_and_default_routes_are_recognized() {
        let pod = [10, 244, 0, 9];
        let main = 254_u32.to_ne_bytes();
        let deleted = route(
            RTM_DELROUTE,
            32,
            254,
            &[(15, &main), (1, &pod), (4, &[7, 0, 0, 0])],
        );
        let [of_pod] = &deleted[..] else {
            panic!("{deleted:?}");
        };
        assert!(of_pod.is_deleted);
        assert_eq!((of_pod.what, of_pod.sender), (RouteKind::Route, 814));
        assert_eq!(of_pod.address, Some(pod.into()));
        // It comes back with another device.
        let added = &route(
            RTM_NEWROUTE,
            32,
            254,
            &[(15, &main), (1, &pod), (4, &[8, 0, 0, 0])],
        )[0];
        assert!(!added.is_deleted);
        assert_eq!(added.identity, of_pod.identity);

        let range = &route(RTM_DELROUTE, 24, 254, &[(15, &main), (1, &[10, 244, 1, 0])])[0];
        assert_eq!((range.what, range.address), (RouteKind::Route, None));
        let default = &route(RTM_DELROUTE, 0, 254, &[(15, &main), (5, &[10, 0, 0, 1])])[0];
        assert_eq!(default.what, RouteKind::DefaultRoute);
        let other_table = &route(RTM_DELROUTE, 0, 252, &[(15, &1002_u32.to_ne_bytes())])[0];
        assert_eq!(other_table.what, RouteKind::Route);
    }

    #[test]
    fn routes_that_the_kernel_keeps_for_itself_are_left_out() {
        let local = [2, 32, 0, 0, 255, 2, 0, 2, 0, 0, 0, 0];
        let own = message(RTM_DELROUTE, local, &[(1, &[10, 0, 0, 1])]);
        assert_eq!(parse(&own), []);
        let link_local = [10, 64, 0, 0, 254, 2, 0, 1, 0, 0, 0, 0];
        let prefix = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0).octets();
        assert_eq!(
            parse(&message(RTM_DELROUTE, link_local, &[(1, &prefix)])),
            []
        );
    }

    #[test]
    fn several_rules_come_in_one_datagram() {
        // ip rule add from 10.0.3.7 lookup 2; ip rule add fwmark 0x80/0x80 lookup main
        let from_pod = [2, 0, 32, 0, 2, 0, 0, 1, 0, 0, 0, 0];
        let by_mark = [2, 0, 0, 0, 254, 0, 0, 1, 0, 0, 0, 0];
        let mut datagram = message(
            RTM_DELRULE,
            from_pod,
            &[(2, &[10, 0, 3, 7]), (6, &[0, 6, 0, 0])],
        );
        datagram.extend(message(RTM_DELRULE, by_mark, &[(10, &[128, 0, 0, 0])]));
        let rules = parse(&datagram);
        let addresses: Vec<_> = rules.iter().map(|rule| rule.address).collect();
        assert_eq!(addresses, [Some([10, 0, 3, 7].into()), None]);
        assert!(
            rules
                .iter()
                .all(|rule| rule.what == RouteKind::Rule && rule.is_deleted)
        );
    }

    #[test]
    fn broken_messages_end_the_datagram() {
        let whole = message(RTM_DELRULE, [2, 0, 32, 0, 2, 0, 0, 1, 0, 0, 0, 0], &[]);
        for length in 0..whole.len() {
            assert_eq!(parse(&whole[..length]), []);
        }
        assert_eq!(parse(&[0; 64]), []);
    }

    #[test]
    fn long_names_are_completed() {
        let name = |comm: &str, line: &[u8]| whole_name(comm.to_owned(), line);
        let networkd = b"/usr/lib/systemd/systemd-networkd\0";
        assert_eq!(name("systemd-network", networkd), "systemd-networkd");
        assert_eq!(name("ip", b"ip\0rule\0flush\0"), "ip");
        assert_eq!(name("systemd-network", b""), "systemd-network");
        // This process has no such socket.
        assert!(name_of(std::process::id()).is_none());
    }
}
