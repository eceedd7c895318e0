//! Finds the pod of this node that has, or last had, the destination address of a failed connection or a dropped packet.

use std::{
    net::SocketAddr,
    sync::Mutex,
    time::{Duration, Instant},
};

use tracer_model::event::{Details, ServerPod};

use super::locks::lock;
use crate::{
    export::time_of_day::time_of,
    pods::{AddressLease, Resolver},
};

/// How long the failure took.
pub fn waited(details: &Details) -> Duration {
    let seconds = match details {
        Details::DnsFailure(lookup) | Details::DnsSlow(lookup) => lookup.waited_seconds,
        Details::ConnectFailure(connection)
        | Details::ConnectSlow(connection)
        | Details::ProtocolError(connection) => connection.waited_seconds,
        _ => None,
    };
    Duration::try_from_secs_f64(seconds.unwrap_or_default()).unwrap_or_default()
}

/// Adds the destination's last owner to the event of a failure that ended `age` ago.
pub fn add(details: &mut Details, age: Duration, resolver: &Mutex<Resolver>) {
    let began = Instant::now().checked_sub(age.saturating_add(waited(details)));
    let (asked, last_owner, owner_gone_since) = match details {
        Details::ConnectFailure(connection)
        | Details::ConnectSlow(connection)
        | Details::ProtocolError(connection) => (
            connection
                .backend
                .as_ref()
                .unwrap_or(&connection.destination),
            &mut connection.last_owner,
            &mut connection.owner_gone_since,
        ),
        Details::Drop {
            destination,
            last_owner,
            owner_gone_since,
            ..
        } => (&*destination, last_owner, owner_gone_since),
        _ => return,
    };
    let Some(asked) = asked.known() else {
        return;
    };
    let lease = lease(asked, began, resolver);
    *last_owner = lease.owner.map(Into::into);
    // The pod may have ended while the event waited.
    let until = lease.until.filter(|until| until.elapsed() >= age);
    *owner_gone_since = until.map(|until| Box::new(time_of(until).into()));
}

/// Like [`add`], for a lookup. This allocates, so the ring's reader must not call it.
pub fn add_to_lookup(details: &mut Details, resolver: &Mutex<Resolver>) {
    let began = Instant::now().checked_sub(waited(details));
    if let Details::DnsFailure(lookup) | Details::DnsSlow(lookup) = details
        && let Some(asked) = lookup.backend.as_deref().unwrap_or(&lookup.server).known()
    {
        let lease = lease(asked, began, resolver);
        lookup.server_pod = lease.owner.map(|owner| {
            Box::new(ServerPod {
                last_owner: owner.into(),
                owner_gone_since: lease.until.map(|until| Box::new(time_of(until).into())),
            })
        });
    }
}

fn lease(asked: &SocketAddr, began: Option<Instant>, resolver: &Mutex<Resolver>) -> AddressLease {
    let lease = lock(resolver).lease(&asked.ip());
    match lease.noticed.zip(began) {
        // A pod that got the address during the attempt is not the one that was called.
        Some((noticed, began)) if noticed > began => AddressLease::default(),
        _ => lease,
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use anyhow::Result;

    use super::*;
    use crate::pods::{Ask, PodRecord, PodSource};
    use tracer_model::{event::Connection, owner::Owner};

    struct Pods;

    impl PodSource for Pods {
        fn name(&self) -> &'static str {
            "test"
        }

        fn pods(&mut self, _: bool) -> Result<Vec<PodRecord>> {
            Ok(vec![PodRecord {
                addresses: vec![[10, 0, 0, 1].into()],
                ..PodRecord::of(Owner::new("shop", "cart"))
            }])
        }
    }

    #[test]
    fn pod_created_during_a_connect_is_not_its_destination() {
        let mut resolver = Resolver::with(vec![Box::new(Pods)]);
        resolver.refresh(Ask::Addresses);
        let resolver = Mutex::new(resolver);
        // The pod has just been created.
        for (waited, expected) in [(0.0, true), (60.0, false)] {
            let mut details = Details::ConnectFailure(Connection {
                destination: SocketAddr::from(([10, 0, 0, 1], 80)).into(),
                waited_seconds: Some(waited),
                ..Connection::default()
            });
            add(&mut details, Duration::ZERO, &resolver);
            let Details::ConnectFailure(connection) = details else {
                unreachable!();
            };
            assert_eq!(connection.last_owner.is_some(), expected, "{waited}");
        }
    }
}
