//! Data paths other than kube-proxy with netfilter. Cilium, Istio and NodeLocal DNSCache are stand-ins. netkit,
//! Open vSwitch and IPVS are the kernel's own.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use tests::field::apps::{REFUSED, Seen, TIMEOUT, send_query};
use tests::field::causes::{DNS_CACHE, DNS_ERROR, FIREWALL, MESH_DOWN, PLUGIN_FILTER, failed};
use tests::field::{Case, Host, replay, replay_over, shell};
use tests::netlink::{StandinQueueReader, add_dropping_netkit};
use tests::netns::DEVICE;
use tests::nft::Rules;
use tests::standin_cilium::drop_from;
use tests::wait::{ensure, is_guest};
use tests::{Agent, Family, Lab, eventually, skip};

const SOON: Duration = Duration::from_secs(10);
const BPF_FILTER: &str = "[bpf-filter]";
const POLICY: &str = "[network-policy]";
const V4: &[Family] = &[Family::V4];
const OUTGOING: u16 = 15_001;

/// Gives the node a device by which a data path is known.
fn mark(case: &Case, device: &str) {
    case.node.ip(&format!("link add {device} up type bridge"));
}

#[test]
fn the_reason_of_cilium_in_a_dropped_packet_is_read() {
    replay_over(
        V4,
        ["cart", "web", "shop", "pay", "api"],
        |case, [cart, web, shop, pay, api]| {
            mark(case, "cilium_host");
            let expected = [
                (&*cart, 181, POLICY, "an egressdeny rule matches"),
                (web, 133, POLICY, "the client needs an egress rule"),
                (
                    shop,
                    155,
                    BPF_FILTER,
                    "its connection table is full (reason 155)",
                ),
                (pay, 250, BPF_FILTER, "reports: reason 250"),
            ];
            for (port, (pod, reason, ..)) in (80..).zip(expected) {
                drop_from(case, pod, Some(reason));
                pod.call(6, api.at(port), TIMEOUT);
            }
            for (pod, _, cause, words) in expected {
                case.expect(pod, &[cause, words, &failed(6)]);
            }
            eventually(SOON, || {
                let path = &case.agent.snapshot()["node_facts"]["data_path"];
                ensure(path["plugin_reasons"] == true, || path.to_string())
            });
        },
    );
}

#[test]
fn a_query_that_the_proxy_of_cilium_repeats_is_not_counted_but_a_pod_cannot_hide_its_own() {
    const OF_PROXY: u32 = 7001 << 16 | 0x0b00;
    let lab = Lab::new();
    let pod = lab.pod("hider", 1, 1);
    let agent = Agent::start(&[]);
    let ask = |mark: u32, times: usize| {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        setsockopt(&socket, sockopt::Mark, &mark).unwrap();
        socket.connect("127.0.0.77:53").unwrap();
        let _server = UdpSocket::bind("127.0.0.77:53").unwrap();
        (0..times).for_each(|_| send_query(&socket, "ok.test"));
    };
    ask(OF_PROXY, 4);
    ask(0x4000, 2);
    pod.netns.run(|| ask(OF_PROXY, 1));
    agent.await_count(SOON, "tracer_node_dns_lookups_started_total", &[], 3);
    agent.stop_cleanly();
}

/// Rewrites the destination of a pod's packets without connection tracking, as Cilium does at tc.
fn rewrite(case: &Case, pod: &Host, service: SocketAddr, backend: SocketAddr) -> Rules {
    let (ip, from, to, port) = (case.ip(), service.ip(), backend.ip(), backend.port());
    let chain = format!(
        "chain rewrite {{ type filter hook egress device \"eth0\" priority 0; \
         {ip} daddr {from} meta l4proto {{ tcp, udp }} {ip} daddr set {to} th dport set {port}; }}"
    );
    Rules::at_devices(&pod.netns, &chain)
}

#[test]
fn a_drop_after_a_translation_without_conntrack_is_joined_to_its_call() {
    replay(
        ["cart", "web", "shop", "api"],
        |case, [cart, web, shop, api]| {
            let (service, dns) = (case.service_address(80), case.service_address(53));
            let _rules = [
                (&*cart, service, 8080),
                (web, dns, 53),
                (shop, service, 8080),
            ]
            .map(|(pod, called, port)| rewrite(case, pod, called, api.at(port)));
            case.deny_from(cart);
            case.deny_from(web);
            // Here the packet no longer has its socket.
            let _policy = case.deny(api, &format!("{} saddr {}", case.ip(), shop.ip));
            cart.call(6, service, TIMEOUT);
            shop.call(6, service, TIMEOUT);
            web.look_up(6, dns, "ok.test", Seen::NoAnswer);
            let [backend, resolver] =
                [8080, 53].map(|port| format!("sent to {} at {}", api.name, api.at(port)));
            case.expect(
                cart,
                &[BPF_FILTER, &failed(6), &service.to_string(), &backend],
            );
            case.expect(web, &[BPF_FILTER, &failed(6), &dns.to_string(), &resolver]);
            case.expect(
                shop,
                &[FIREWALL, &failed(6), &service.to_string(), &backend],
            );
        },
    );
}

#[test]
fn a_dns_cache_that_does_not_run_is_named_and_one_that_runs_is_not() {
    replay_over(V4, ["cart", "web"], |case, [cart, web]| {
        let cache = case.service_address(53);
        mark(case, "nodelocaldns");
        case.node
            .ip(&format!("address add {} dev nodelocaldns", cache.ip()));
        // The kernel sends only one ICMP error a second.
        case.node.sysctl("ipv4/icmp_ratelimit", "0");
        cart.look_up(
            6,
            cache,
            "ok.test",
            Seen::Error(ErrorKind::ConnectionRefused),
        );
        case.expect(cart, &[DNS_CACHE, "nodelocal dnscache", &failed(6)]);
        let _server = tests::dns::Server::start(case.node, &[cache.ip()]);
        web.look_up(6, cache, "servfail.test", Seen::ServerError);
        case.expect(web, &[DNS_ERROR, "dns server nodelocal dnscache"]);
    });
}

/// Redirects the pod's calls to Services, and the calls of its clients to port 8080.
fn mesh(case: &Case, pod: &Host) -> Rules {
    let (ip, service) = (case.ip(), case.service_address(0).ip());
    let chains = format!(
        "chain outgoing {{ type nat hook output priority -100; {ip} daddr {service} tcp dport 80 redirect to :{OUTGOING}; \
         {ip} daddr {service} udp dport 53 redirect to :15053; }}\n\
         chain incoming {{ type nat hook prerouting priority -100; tcp dport 8080 redirect to :15006; }}"
    );
    Rules::load(&pod.netns, &chains)
}

#[test]
fn a_sidecar_that_does_not_listen_is_named_and_the_servers_are_not() {
    replay(
        ["cart", "web", "shop", "api"],
        |case, [cart, web, shop, api]| {
            let _rules = [&*cart, web, api].map(|pod| mesh(case, pod));
            let _server = api.serve(8080);
            cart.call(6, case.service_address(80), REFUSED);
            let closed = Seen::Error(ErrorKind::ConnectionRefused);
            web.look_up(6, case.service_address(53), "ok.test", closed);
            shop.call(6, api.at(8080), REFUSED);
            case.expect(cart, &[MESH_DOWN, &cart.name, "port 15001", &failed(6)]);
            case.expect(web, &[MESH_DOWN, &web.name, "port 15053", &failed(6)]);
            case.expect(shop, &[MESH_DOWN, &api.name, "port 15006", &failed(6)]);
        },
    );
}

/// All in one test, because an agent takes long to start in the virtual machines, whose kernels have these.
#[test]
fn drops_of_netkit_open_vswitch_and_ipvs_are_explained() {
    if !is_guest() {
        return skip("it loads kernel modules, so it runs only in the virtual machines");
    }
    replay_over(
        V4,
        ["netkit", "ovs", "ipvs", "api"],
        |case, [netkit, ovs, ipvs, api]| {
            shell(case.node, "modprobe -a ip_vs openvswitch");
            let (service, backend) = (case.service_address(80), api.at(8080));
            mark(case, "kube-ipvs0");
            case.node
                .ip(&format!("address add {} dev kube-ipvs0", service.ip()));
            case.node.sysctl("ipv4/vs/conntrack", "1");
            shell(
                case.node,
                &format!("ipvsadm -A -t {service} -s rr; ipvsadm -a -t {service} -r {backend} -m"),
            );
            let _masquerade =
                case.rule("nat hook postrouting priority 100", "ct state new counter");
            ipvs.call(6, service, REFUSED);
            case.expect(
                ipvs,
                &["[port-closed]", &service.to_string(), &backend.to_string()],
            );
            // The device is newer than the agent, which lists the devices when calls begin to fail, and then every 30 s.
            // The verdict does not wait for that.
            eventually(4 * SOON, || {
                let path = case.agent.snapshot()["node_facts"]["data_path"].clone();
                ensure(path["ipvs"] == true, || path.to_string())
            });

            // Both came after Linux 6.1, as did the reasons of Open vSwitch.
            if !add_dropping_netkit(&netkit.netns, "nk0", "nk1") {
                return;
            }
            netkit.netns.ip_batch(&format!(
                "link set nk0 up\nlink set nk1 up\nroute add {} dev nk1 src {}",
                api.ip, netkit.ip
            ));
            netkit.call(6, api.at(80), TIMEOUT);
            case.expect(netkit, &[BPF_FILTER, &failed(6)]);

            let link = &ovs.link;
            ovs.netns.ip(&format!(
                "neighbour replace {} lladdr 02:00:00:00:00:01 dev {DEVICE}",
                ovs.gateway
            ));
            shell(
            case.node,
            &format!(
                "ovs-dpctl add-dp ovs-system; ovs-dpctl add-if ovs-system {link}
                 ovs-dpctl add-flow ovs-system 'recirc_id(0),in_port(1),eth(),eth_type(0x0800),ipv4()' ''"
            ),
        );
            ovs.call(6, api.at(80), TIMEOUT);
            case.expect(ovs, &[PLUGIN_FILTER, "open vswitch", &failed(6)]);
        },
    );
}

#[test]
fn packets_that_a_queue_reader_denies_or_nobody_reads_are_named() {
    replay(["cart", "web", "api"], |case, [cart, web, api]| {
        let (iptables, number) = case.pick(("iptables-legacy", 100), ("ip6tables-legacy", 200));
        let _reader = StandinQueueReader::start(case.node, number);
        for (pod, queue) in [(&*cart, number), (web, number + 1)] {
            shell(
                case.node,
                &format!(
                    "{iptables} -w -A FORWARD -s {} -j NFQUEUE --queue-num {queue}",
                    pod.ip
                ),
            );
        }
        cart.call(6, api.at(80), TIMEOUT);
        web.look_up(6, api.at(53), "ok.test", Seen::NoAnswer);
        case.expect(cart, &[PLUGIN_FILTER, "nfqueue", &failed(6)]);
        case.expect(web, &[PLUGIN_FILTER, "nfqueue", &failed(6)]);
    });
}
