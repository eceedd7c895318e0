//! Pod sources: whose name a count gets.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use rustix::mount::{UnmountFlags, mount_bind, unmount};
use tests::neigh::{FIRST_SILENT, burst};
use tests::netns::{Netns, Pod};
use tests::wait::{await_eq, ensure};
use tests::{Agent, Family, Lab, eventually};

const CREATES: &str = "tracer_pod_neighbour_creates_total";

fn created(agent: &Agent, labels: &[(&str, &str)]) -> u64 {
    let fixed = [("family", "ipv4"), ("result", "created")];
    agent
        .metrics_named(CREATES)
        .count(CREATES, &[&fixed, labels].concat())
}

fn entry(pod: &Pod, name: &str) -> String {
    let path = pod.netns.path();
    format!(
        "[[pod]]\nnamespace = \"shop\"\nname = \"{name}\"\nnetns = \"{}\"\n",
        path.display()
    )
}

/// As an editor does it: the file is never half written.
fn replace(path: &Path, text: &str) {
    let new = path.with_extension("new");
    fs::write(&new, text).expect("file can be written");
    fs::rename(&new, path).expect("file can be renamed");
}

#[test]
fn names_of_namespaces_are_followed_when_they_are_reused() {
    let lab = Lab::new();
    let (cart, web) = (Netns::new("cart"), Netns::new("web"));
    let agent = Agent::start(&["--pods", "local"]);
    a_name_that_is_unbound_and_bound_again_is_followed(&agent, &lab, &cart);
    a_recreated_namespace_inherits_no_failures(&agent, web);
    agent.stop_cleanly();
}

/// A mount does not change the time of the folder.
fn a_name_that_is_unbound_and_bound_again_is_followed(agent: &Agent, lab: &Lab, cart: &Netns) {
    let named = || {
        agent
            .metrics()
            .count("tracer_node_pods", &[("source", "local")])
    };
    let all = named();
    let wait_for = |wanted: u64| {
        await_eq(Duration::from_secs(5), named, wanted);
    };
    // Twice: at first the folder is read anyway, because it has just changed.
    for _ in 0..2 {
        unmount(cart.path(), UnmountFlags::DETACH).expect("it is mounted");
        wait_for(all - 1);
        mount_bind(lab.hub.path(), cart.path()).expect("the file is still there");
        wait_for(all);
    }
}

#[test]
fn a_file_names_pods_and_its_changes_are_followed() {
    let lab = Lab::new();
    let [cart, till, inode] =
        [("cart", 1), ("till", 2), ("inode", 3)].map(|(label, index)| lab.pod(label, index, 1));
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let path = folder.path().join("pods.toml");
    // The file's name must win over that of the namespace, also if the file has only the inode.
    let first = format!(
        "{}[[pod]]\nnamespace = \"shop\"\nname = \"by-inode\"\nnetns = {}\n",
        entry(&cart, "cart-1"),
        inode.netns.inode()
    );
    fs::write(&path, &first).expect("file can be written");
    let agent = Agent::start(&["--pods", &format!("file:{}", path.display())]);
    burst(&cart, Family::V4, FIRST_SILENT, 10);
    let cart_labels = [("namespace", "shop"), ("pod", "cart-1")];
    await_eq(Duration::from_secs(5), || created(&agent, &cart_labels), 10);
    assert_eq!(created(&agent, &[("pod", cart.netns.name())]), 0);

    replace(&path, &(first + &entry(&till, "till-1")));
    agent.await_pods("file", 3, Duration::from_secs(5));
    burst(&till, Family::V4, FIRST_SILENT, 20);
    let till_labels = [("namespace", "shop"), ("pod", "till-1")];
    await_eq(Duration::from_secs(5), || created(&agent, &till_labels), 20);
    assert_eq!(created(&agent, &cart_labels), 10);

    a_file_that_breaks_while_it_is_followed_leaves_the_last_pods(&agent, &path, &inode);
    agent.stop_cleanly();
}

/// A file that is wrong for a moment, as editors leave it, costs no name.
fn a_file_that_breaks_while_it_is_followed_leaves_the_last_pods(
    agent: &Agent,
    path: &Path,
    pod: &Pod,
) {
    let source = || agent.source("file");
    for (text, why) in [
        ("[[pod]]\nnam", "line 2"),
        ("[[pod]]\ncolour = 1\n", "colour"),
    ] {
        replace(path, text);
        eventually(Duration::from_secs(5), || {
            let source = source();
            let reason = source["reason"].as_str().unwrap_or_default();
            ensure(reason.contains(why) && source["pods"] == 3, || {
                source.to_string()
            })
        });
    }
    fs::remove_file(path).expect("file can be removed");
    eventually(Duration::from_secs(10), || {
        let source = source();
        let reason = source["reason"].as_str().unwrap_or_default();
        let is_old = source["age_seconds"].as_f64() > Some(2.0);
        ensure(reason.contains("No such file") && is_old, || {
            source.to_string()
        })
    });
    assert_eq!(agent.http("GET", "/readyz").status, 200);
    burst(pod, Family::V4, FIRST_SILENT, 10);
    eventually(Duration::from_secs(5), || {
        let count = created(agent, &[("namespace", "shop"), ("pod", "by-inode")]);
        ensure(count == 10, || format!("shop/by-inode has {count}"))
    });
    assert_eq!(created(agent, &[("pod", pod.netns.name())]), 0);
    fs::write(path, "").expect("file can be written");
    agent.await_pods("file", 0, Duration::from_secs(5));
    let said = agent.stderr();
    assert!(said.contains("pod source file: pod file"), "{said}");
}

fn a_recreated_namespace_inherits_no_failures(agent: &Agent, mut web: Netns) {
    let (name, mut all) = (format!("(netns)/{}", web.name()), 0);
    for (port, calls) in [(81, 14), (81, 6), (82, 9)] {
        web.run(|| {
            for _ in 0..calls {
                TcpStream::connect(("127.0.0.1", port)).expect_err("nothing listens");
            }
        });
        all += calls;
        eventually(Duration::from_secs(10), || {
            let labels = [&web.labels()[..], &[("result", "refused")]].concat();
            let counted = agent.metrics().count("tracer_pod_connects_total", &labels);
            ensure(counted == all, || format!("{counted} of {all} are counted"))?;
            let verdict = agent.why(Some(&name));
            let total = &verdict["findings"][0]["totals"][0];
            let is_own = total["failed"] == calls && total["attempts"] == calls;
            ensure(is_own && verdict["findings"][1].is_null(), || {
                format!("{calls} calls: {verdict:#}")
            })
        });
        web = web.recreate();
    }
}
