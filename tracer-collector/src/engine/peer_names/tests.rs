use tracer_model::event::{Connection, Lookup};

use super::*;
use crate::export::events::tests::event;

fn of(details: Details) -> Option<Ends> {
    Ends::of(&Event { details, ..event() })
}

fn address(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

#[test]
fn peer_address_is_taken_from_each_kind_of_failure() {
    let (service, pod) = (address("10.96.0.7:80"), address("10.244.3.7:8080"));
    let connection = Connection {
        destination: service.into(),
        backend: Some(pod.into()),
        ..Connection::default()
    };
    let ends = Ends {
        called: service,
        reached: Some(pod),
    };
    assert_eq!(of(Details::ConnectFailure(connection)), Some(ends));
    let lookup = Lookup {
        server: service.into(),
        ..Lookup::default()
    };
    let ends = Ends {
        reached: None,
        ..ends
    };
    assert_eq!(of(Details::DnsFailure(lookup)), Some(ends));
    // Neither an event about a neighbour table nor an event without an address has a peer.
    assert_eq!(Ends::of(&event()), None);
    assert_eq!(of(Details::DnsFailure(Lookup::default())), None);
}

#[test]
fn events_are_not_delayed_without_a_cluster_directory() {
    let hub = Arc::<Hub>::default();
    let resolver = Arc::new(Mutex::new(Resolver::with(Vec::new())));
    let (_, facts) = watch::channel(Arc::default());
    let (names, publisher) =
        PeerNames::start("n".into(), hub.clone(), resolver, None, facts, Pace::new(0)).unwrap();
    let now = Instant::now();
    let connection = Connection {
        destination: address("10.96.0.7:80").into(),
        ..Connection::default()
    };
    let failure = Event {
        details: Details::ConnectFailure(connection),
        ..event()
    };
    for _ in 0..10 {
        publisher.publish(now, now + Duration::from_hours(1), failure.clone());
    }
    names.finish();
    assert_eq!(hub.follow(Some(Duration::MAX)).ready().events.len(), 10);
}
