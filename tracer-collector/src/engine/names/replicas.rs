//! What the pods of a headless Service show about one of its names that has no address.

use tracer_model::facts::Replicas;

use crate::pods::kubernetes::{Named, SelectedPod};

/// `host`: the label before the Service's name. `client`: `NS/NAME` of the pod that asks.
pub fn of(named: &Named, host: Option<&str>, client: &str) -> Option<Replicas> {
    let service = named.service.as_ref()?;
    let selection = service.pods.as_ref()?;
    let staying = || {
        selection
            .pods
            .iter()
            .filter(|pod| pod.life.deleted.is_none())
    };
    let unready = || staying().filter(|pod| pod.life.ready.is_none());
    // Only pods that have a host name prove that such names are valid for the Service.
    let hosts = || {
        staying()
            .filter(|pod| pod.life.service.is_some())
            .filter_map(|pod| Some(pod.name.split_once('/')?.1))
    };
    let is_sibling = |name: &str, other| set_of(name).is_some_and(|set| set_of(other) == Some(set));
    Some(Replicas {
        has_client: selection
            .pods
            .iter()
            .any(|pod| pod.name == client || is_sibling(&pod.name, client)),
        lacks_host: host.is_some_and(|host| {
            hosts().any(|replica| is_sibling(replica, host))
                && hosts().all(|replica| replica != host)
        }),
        troubled: unready().any(|pod| pod.start().is_none()),
        newest: unready()
            .filter_map(SelectedPod::start)
            .max_by(|a, b| a.since.cmp(&b.since)),
    })
}

/// `db` for `db-2`.
fn set_of(name: &str) -> Option<&str> {
    let (set, number) = name.rsplit_once('-')?;
    number.parse::<u32>().is_ok().then_some(set)
}
