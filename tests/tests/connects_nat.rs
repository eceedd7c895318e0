//! Hook `tcp`: attempts through a Service's address, with and without a masquerade.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tests::nft::Rules;
use tests::router::Wiring;
use tests::tcp::scene::{OPEN, by_all_means};
use tests::tcp::truth::last_owner;
use tests::tcp::{Scene, Tally, run};
use tests::wait::ensure;
use tests::{Family, eventually};

const PATIENCE: Duration = Duration::from_millis(2500);
/// Limit for rounds of attempts, including repeated ones.
const MAX_ROUNDS: usize = 6;

fn service(family: Family) -> SocketAddr {
    let address: IpAddr = match family {
        Family::V4 => [10, 96, 0, 10].into(),
        Family::V6 => "fd00:96::10".parse().expect("an address"),
    };
    SocketAddr::new(address, OPEN)
}

/// A chain that sends what goes to the service to these.
fn to(backends: [SocketAddr; 2]) -> String {
    let [v4, v6] = backends.map(|backend| backend.ip());
    let [s4, s6] = Family::ALL.map(|family| service(family).ip());
    format!(
        " chain service {{ type nat hook prerouting priority -100; \
         ip daddr {s4} tcp dport {OPEN} counter name hit dnat ip to {v4}:{}; \
         ip6 daddr {s6} tcp dport {OPEN} counter name hit dnat ip6 to [{v6}]:{}; }}\n",
        backends[0].port(),
        backends[1].port()
    )
}

/// A masquerade of what leaves by this device.
fn masquerade(device: &str) -> String {
    format!(
        " chain outward {{ type nat hook postrouting priority 100; oifname \"{device}\" masquerade \
         random; }}\n"
    )
}

/// The backend's pod is gone and the node knows: whoever calls the service calls nobody. What the
/// clients get depends on the translation; that they are counted does not.
#[test]
fn connects_to_a_service_with_a_deleted_backend_count_as_failed() {
    for masked in [false, true] {
        let (scene, [client]) = Scene::new(Wiring::Routed, ["client"]);
        let router = Arc::clone(&scene.node.router);
        let gone = Family::ALL.map(|family| scene.nobody(family, 5));
        let mut chains = to(gone);
        if masked {
            chains += &masquerade(&scene.node.far.link());
        }
        let _rules = Rules::load(&router, &chains);
        let mut tally = Tally::default();
        for family in Family::ALL {
            let services = [service(family)];
            // The attempts of a round end in one softirq. If the kernel hides that from all programs
            // (`tests::unseen`), too few are left for a dead endpoint, so the round is repeated.
            let mut seen_rounds = 0;
            for _ in 0..MAX_ROUNDS {
                let unseen = scene.unseen();
                let ended = run(&client.netns, &by_all_means(&services, PATIENCE), 500);
                assert!(
                    ended.iter().all(|one| one.result != "established"),
                    "the lab failed: {ended:?}"
                );
                tally.join(&Tally::of(&ended));
                seen_rounds += usize::from(scene.unseen() == unseen);
                if seen_rounds == 2 {
                    break;
                }
            }
        }
        eprintln!("masquerade {masked}: {tally:?}");
        // Either the service's address stands for what is dead, or, where the node could see it, the
        // one behind.
        eventually(Duration::from_secs(5), || {
            let metrics = scene.agent.metrics();
            for (family, behind) in Family::ALL.into_iter().zip(gone) {
                let shown = [service(family), behind]
                    .map(|destination| last_owner(&metrics, &destination.to_string()));
                ensure(shown.iter().any(Option::is_some), || {
                    format!("neither {} nor {behind} is dead", service(family))
                })?;
            }
            Ok::<(), String>(())
        });
        let behind = last_owner(&scene.agent.metrics(), &gone[0].to_string());
        assert!(
            behind.is_some(),
            "IPv4: the node dropped it for its neighbour"
        );
        scene.settle(&[(&client, &tally)]);
    }
}
