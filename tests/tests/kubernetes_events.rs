//! `--kubernetes-events`: a pod whose lookups fail for half a minute gets an event, and one that fails for a moment does
//! not.

use std::fs;
use std::time::{Duration, Instant};

use standin_apiserver::StandinApiserver;
use tests::dns::{A, Client, Lookup};
use tests::netns::Pod;
use tests::wait::ensure;
use tests::{Agent, Family, Lab, eventually};

/// A problem gets an event once it lasts so long.
const LONG: Duration = Duration::from_secs(30);

#[test]
fn a_pod_that_fails_for_long_has_an_event() {
    let lab = Lab::new();
    let pods = [("cart", 1), ("moment", 2)].map(|(label, index)| lab.pod(label, index, 1));
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let file = folder.path().join("pods.toml");
    let named = pods.each_ref().map(|pod| {
        let (name, path) = (pod.netns.name(), pod.netns.path());
        format!("[[pod]]\nnamespace = \"shop\"\nname = {name:?}\nnetns = {path:?}\n")
    });
    fs::write(&file, named.concat()).expect("file can be written");
    let server = StandinApiserver::start();
    for pod in &pods {
        let name = pod.netns.name();
        server.apply_pod(name, name, &pod.address(Family::V4).to_string());
    }
    let config = server.kubeconfig(folder.path());
    let variable = format!("KUBECONFIG={}", config.display());
    let source = format!("file:{}", file.display());
    let flags = ["--node", "lab", "--pods", &source, "--kubernetes-events"];
    let mut agent = Agent::launch(&["env", &variable], &flags);
    agent.wait_ready();

    // Nobody listens there.
    let fail = |pod: &Pod| {
        let lookup = Lookup::new("a.test", A, pod.hub(Family::V4));
        let client = Client {
            timeout: Duration::from_millis(300),
            linger: Duration::ZERO,
        };
        client.run(pod, vec![lookup; 3]);
    };
    let [lasting, moment] = &pods;
    fail(moment);
    let start = Instant::now();
    let events = eventually(3 * LONG, || {
        fail(lasting);
        let events = server.posted();
        ensure(!events.is_empty(), || agent.stderr()).map(|()| events)
    });
    // Times of failures have whole seconds.
    let lasted = start.elapsed() + Duration::from_secs(1);
    assert!(lasted >= LONG, "{events:#?}");
    let [event] = &events[..] else {
        panic!("{events:#?}");
    };
    let name = lasting.netns.name();
    assert_eq!(event["involvedObject"]["name"], name, "{event:#}");
    assert_eq!(event["reason"], "LookupsFail", "{event:#}");
    let message = event["message"].as_str().expect("it is text");
    let next = format!(". Next: kubectl tracer why shop/{name}");
    assert!(message.ends_with(&next), "{message}");
    agent.stop_cleanly();
}
