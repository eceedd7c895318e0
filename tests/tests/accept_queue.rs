//! Connection attempts that meet a full accept queue count for the server's pod, on every kernel: the kernel itself has a drop
//! reason for them only since 6.16, and not for SYNs.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use tests::tcp::kernel::extended;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

/// How many connections wait, as `listen()` takes it. The kernel lets one more in.
const QUEUE: u16 = 4;
const REFUSED: usize = 6;

#[test]
fn a_full_accept_queue_is_counted_and_named_with_its_pod_and_port() {
    let lab = Lab::new();
    let pod = lab.pod("slow-server", 1, 1);
    let agent = Agent::start(&[]);
    for family in Family::ALL {
        let at = SocketAddr::new(pod.address(family), 8080);
        // Never accepts.
        let _listener = pod.netns.run(|| {
            let listener = TcpListener::bind(at).expect("the port is free");
            rustix::net::listen(&listener, QUEUE.into()).expect("it can listen");
            listener
        });
        let connect = |wait| {
            let wait = Duration::from_millis(wait);
            lab.hub.run(|| TcpStream::connect_timeout(&at, wait))
        };
        let _waiting: Vec<TcpStream> = (0..=QUEUE)
            .map(|_| connect(2000).expect("there is space in the queue"))
            .collect();
        let refused = (0..REFUSED).filter(|_| connect(200).is_err()).count();
        assert_eq!(refused, REFUSED, "the lab failed");

        let mut labels = pod.labels().to_vec();
        labels.push(("reason", "tcp_listen_overflow"));
        eventually(Duration::from_secs(5), || {
            // Attempts that go on send their SYN again.
            let truth = extended(&pod.netns, "ListenOverflows");
            let counted = agent.metrics().count("tracer_pod_drops_total", &labels);
            ensure(counted == truth && truth >= REFUSED as u64, || {
                format!("{counted} counted, and the kernel had {truth}")
            })
        });
        let verdict = agent.why(None);
        let cause = format!(
            "{at} accepts connections too slowly or not at all, and its queue holds {QUEUE} connections"
        );
        let findings = verdict["findings"].as_array().expect("it is a list");
        let mut sentences = findings
            .iter()
            .filter_map(|found| found["sentence"].as_str());
        let is_named = sentences.any(|sentence| sentence.contains(&cause));
        assert!(is_named, "{cause} not in {verdict:#}");
    }
    agent.stop_cleanly();
}
