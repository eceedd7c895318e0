//! Healthy devices that send packets on unusual ways. A trace must not blame them for a silent server.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;

use serde_json::json;
use tests::field::apps::{Seen, TIMEOUT};
use tests::field::traces::{TRACING, while_calling};
use tests::field::{Case, Host, replay_with, shell};
use tests::wait::is_guest;
use tests::{Family, Netns, skip};

const V4: &[Family] = &[Family::V4];

/// Redirects all packets of IPv4 that arrive at a device.
fn redirect(netns: &Netns, from: &str, to: &str) {
    shell(netns, &format!(
        "tc qdisc add dev {from} ingress
         tc filter add dev {from} ingress protocol ip u32 match u32 0 0 action mirred egress redirect dev {to}"
    ));
}

/// Creates a tap device in the thread's network namespace. It exists while the file is open.
fn open_tap(name: &str) -> io::Result<File> {
    let tap = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;
    // SAFETY: zeros are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, byte) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = byte as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TAP | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the descriptor is open, and the request outlives the call.
    match unsafe { libc::ioctl(tap.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } {
        0 => Ok(tap),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Adds the tap device `cardN`, which stands for a card.
fn add_tap(case: &Case, number: u8) -> File {
    let tap = case.node.run(|| open_tap(&format!("card{number}")));
    set_up(case, &format!("card{number}"), number);
    tap.expect("the kernel has tap devices")
}

/// Gives a card the network `198.18.N.0/24`, in which host 2 is silent.
fn set_up(case: &Case, card: &str, number: u8) {
    case.node.ip_batch(&format!(
        "link set {card} addrgenmode none\nlink set {card} up\naddress add 198.18.{number}.1/24 dev {card}\n\
         neighbour add 198.18.{number}.2 lladdr 02:00:00:00:00:02 dev {card}"
    ));
}

fn silent(number: u8, port: u16) -> SocketAddr {
    ([198, 18, number, 2], port).into()
}

/// Checks the hop, or the range of hops, and the last device of a client's lost connects.
#[track_caller]
fn assert_place(case: &Case, client: &Host, to: SocketAddr, hops: &[&str], device: &str) {
    let finding = while_calling(
        || client.call(2, to, TIMEOUT),
        || case.traced(&client.name, &["--trace=30s"]),
    );
    let found = if finding["between"].is_null() {
        json!([finding["hop"]])
    } else {
        finding["between"].clone()
    };
    assert!(
        found == json!(hops) && finding["trace"]["device"] == device,
        "{finding:#}"
    );
}

/// The virtual machine's card is VMware's, whose driver frees each sent packet like a drop.
#[test]
fn a_real_card_a_second_card_and_a_tunnel_in_udp_are_not_blamed() {
    if !is_guest() || !cfg!(target_arch = "x86_64") {
        return skip("it needs the card of a virtual machine for amd64");
    }
    replay_with(
        TRACING,
        V4,
        ["web", "asker", "gateway", "tunnelled", "denied"],
        |case, [web, asker, gateway, tunnelled, denied]| {
            shell(
                case.node,
                &format!(
                    "modprobe -a vmxnet3 fou ipip tun; nsenter --net=/proc/1/ns/net ip link set eth0 netns {} name ens192",
                    case.node.name()
                ),
            );
            set_up(case, "ens192", 0);
            let _other = add_tap(case, 1);
            redirect(case.node, &gateway.link, "ens192");
            case.node.ip_batch(
            "link add gue0 up type ipip local 198.18.0.1 remote 198.18.0.2 encap gue encap-sport auto encap-dport 5555\n\
             route add 198.18.2.0/24 dev gue0",
        );
            // A queue without room drops the packets of one pod at the same card.
            shell(case.node, &format!(
            "tc qdisc add dev ens192 root handle 1: prio bands 4; tc qdisc add dev ens192 parent 1:4 pfifo limit 0
             tc filter add dev ens192 parent 1: protocol ip u32 match ip src {} flowid 1:4",
            denied.ip
        ));
            // One at a time, because an emulated agent cannot answer three questions in time.
            for (client, to, nearest, device) in [
                (&*web, 0, "network", "ens192"),
                (gateway, 1, "client_node", "ens192"),
                (tunnelled, 2, "client_node", "gue0"),
            ] {
                assert_place(
                    case,
                    client,
                    silent(to, 80),
                    &[nearest, "server_pod"],
                    device,
                );
            }
            for (client, cause) in [(&*asker, "no_answer"), (denied, "dropped")] {
                client.look_up(6, silent(0, 53), "ok.test", Seen::NoAnswer);
                case.await_count(
                    client,
                    "tracer_pod_dns_failures_total",
                    &[("cause", cause)],
                    6,
                );
            }
        },
    );
}
