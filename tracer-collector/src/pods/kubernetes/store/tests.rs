use serde_json::json;

use super::*;

fn pod(name: &str, uid: &str, created: &str, address: &str) -> PodObject {
    serde_json::from_value(json!({
        "metadata": {"name": name, "namespace": "shop", "uid": uid, "creationTimestamp": created},
        "spec": {},
        "status": {"phase": "Running", "podIPs": [{"ip": address}]},
    }))
    .unwrap()
}

fn cart(n: u32) -> PodObject {
    pod(
        &format!("cart-{n}"),
        &format!("uid-{n}"),
        "2026-01-02T03:04:05Z",
        "10.0.0.2",
    )
}

fn names(store: &PodStore) -> Vec<String> {
    let mut names: Vec<String> = store
        .records(Instant::now())
        .iter()
        .map(|pod| pod.owner.pod().to_owned())
        .collect();
    names.sort();
    names
}

#[test]
fn a_list_counts_only_when_it_is_complete() {
    let mut store = PodStore::default();
    store.take(Event::Init);
    store.take(Event::InitApply(cart(1)));
    assert!(!store.listed && store.records(Instant::now()).is_empty());
    store.take(Event::InitDone);
    assert_eq!(names(&store), ["cart-1"]);
    // A new list after a 410: pods that are not in it are gone; the others stay all the time.
    store.take(Event::Init);
    store.take(Event::InitApply(cart(2)));
    assert_eq!(names(&store), ["cart-1"]);
    // The connection broke in the middle of the list. The next list starts from the beginning.
    store.take(Event::Init);
    store.take(Event::InitApply(cart(3)));
    store.take(Event::InitDone);
    assert_eq!(names(&store), ["cart-3"]);
}

#[test]
fn only_relevant_changes_wake_the_resolver() {
    let mut store = PodStore::default();
    store.take(Event::Apply(cart(1)));
    let version = store.version;
    store.take(Event::Apply(cart(1)));
    assert_eq!(store.version, version);
    store.take(Event::Delete(cart(2)));
    assert_eq!(store.version, version);
    store.take(Event::Delete(cart(1)));
    assert_eq!(
        (store.version, store.records(Instant::now()).len()),
        (version + 1, 0)
    );
}

/// The objects of finished Jobs stay for days.
#[test]
fn finished_pod_is_removed_after_a_minute_even_if_its_object_stays() {
    let done = |n| {
        let mut pod = cart(n);
        pod.status = serde_json::from_value(json!({"phase": "Succeeded"})).unwrap();
        pod
    };
    let mut store = PodStore::default();
    store.take(Event::Apply(cart(1)));
    store.take(Event::Apply(cart(2)));
    let version = store.version;
    store.take(Event::Apply(done(2)));
    assert_eq!(store.version, version + 1);
    let seen = Instant::now();
    let known = |store: &PodStore, at| store.records(at).len();
    assert_eq!(known(&store, seen), 2, "what it did last may be read late");
    // The pod expires with time, without any event.
    assert_eq!(known(&store, seen + OVER), 1);
    // Neither another event about it nor a new list counts as a new end.
    let since = |store: &PodStore| store.pods["uid-2"].over;
    let over = since(&store);
    store.take(Event::Apply(done(2)));
    assert_eq!((store.version, since(&store)), (version + 1, over));
    let mut ending = done(2);
    ending.metadata.deletion_timestamp = ending.metadata.creation_timestamp.clone();
    store.take(Event::Apply(ending));
    assert_eq!((store.version, since(&store)), (version + 2, over));
    store.take(Event::Init);
    store.take(Event::InitApply(cart(1)));
    store.take(Event::InitApply(done(2)));
    store.take(Event::InitDone);
    assert_eq!(since(&store), over);
    assert_eq!(known(&store, seen + OVER), 1);
    // A pod that was created again has another uid, and is another pod.
    store.take(Event::Apply(cart(3)));
    assert_eq!(known(&store, seen + OVER), 2);
}

#[test]
fn newer_of_two_pods_gets_a_shared_address() {
    let mut store = PodStore::default();
    store.take(Event::Apply(pod(
        "old",
        "a",
        "2026-01-02T03:04:05Z",
        "10.0.0.2",
    )));
    store.take(Event::Apply(pod(
        "new",
        "b",
        "2026-01-02T03:04:06Z",
        "10.0.0.2",
    )));
    assert_eq!(store.records(Instant::now())[0].owner.pod(), "new");
    // A pod that is to be deleted loses the address in any case.
    let mut ending = pod("new", "b", "2026-01-02T03:04:06Z", "10.0.0.2");
    ending.metadata.deletion_timestamp = ending.metadata.creation_timestamp.clone();
    store.take(Event::Apply(ending));
    assert_eq!(store.records(Instant::now())[0].owner.pod(), "old");
}
