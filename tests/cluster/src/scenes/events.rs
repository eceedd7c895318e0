//! Events on pods: what `kubectl describe pod` shows of a problem that lasts.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::{
    api::text,
    chart,
    objects::pod,
    scene::Scene,
    wait,
    workload::{lookups, repeated},
};

/// A pod fails until it has an Event.
/// When the node's agent is replaced, the new agent increments that Event's count, and creates no second Event.
pub fn lasting_failure_becomes_an_event(scene: &Scene) -> Result<()> {
    let (cluster, api) = (scene.cluster, &scene.cluster.api);
    let (_, service) = scene.server(1)?;
    let client = lookups(service.dns(), "servfail.test", 5);
    let [pod] = scene.start([pod("restless", 1, &repeated(&client))])?;
    let own = scene.path("/events?fieldSelector=involvedObject.name%3Drestless,source%3Dtracer");
    let event = wait::until("the pod has an Event", || {
        api.list(&own)?.pop().context("it has none")
    })?;
    let shown = cluster.kubectl(&["describe", "pod", "-n", &scene.namespace, &pod.name])?;
    let next = format!("kubectl tracer why {}", scene.qualified(&pod.name));
    ensure!(shown.lines().any(|line| line.ends_with(&next)), "{shown}");

    let event = scene.path(&format!("/events/{}", text(&event["metadata"]["name"])));
    api.patch(
        &event,
        &json!({"lastTimestamp": "2026-01-01T00:00:00Z", "count": 1}),
    )?;
    let agent = cluster.agent(pod.node)?.pod;
    api.delete(&format!(
        "/api/v1/namespaces/{}/pods/{agent}",
        chart::RELEASE
    ))?;
    cluster.agent(pod.node)?;
    wait::until("the next agent has counted one more", || {
        let events = api.list(&own)?;
        ensure!(
            events.len() == 1 && events[0]["count"] == 2,
            "the pod has {}",
            json!(events)
        );
        Ok(())
    })
}
