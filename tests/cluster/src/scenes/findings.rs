//! Waits for the findings of pods, and for their Events.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{
    api::{elements, text},
    scene::Scene,
    wait,
};

/// A pod, and the cause of its only finding. The words of findings are checked on recordings.
pub type Expected<'a> = (&'a str, &'a str);

/// The findings of a verdict that are not over.
pub fn ongoing(verdict: &Value) -> impl Iterator<Item = &Value> {
    let all = elements(&verdict["findings"]).iter();
    all.filter(|of| of["weight"] != "past" && of["over"] != true)
}

/// Waits until these pods of a node all have their finding at the same time. With `TRACER_RECORD`, then saves a recording.
pub fn expect(scene: &Scene, node: usize, all: &[Expected], recording: &str) -> Result<()> {
    let check = |(pod, cause): &Expected| {
        let verdict = scene.verdict_on(node, &[&scene.qualified(pod)])?;
        let causes: Vec<&str> = ongoing(&verdict).map(|of| text(&of["cause"])).collect();
        ensure!(
            causes == [*cause] && tests::health::has_fault(&verdict),
            "{pod} has {causes:?}, not {cause}: {:#}",
            verdict["sentences"]
        );
        Ok(())
    };
    for expected in all {
        wait::until("a pod has its finding", || check(expected))?;
    }
    wait::until("all pods have their findings at once", || {
        all.iter().try_for_each(check)
    })?;
    scene.save_node(recording, node)
}

/// Waits for an Event of the pod with this cause, and returns its message.
pub fn event(scene: &Scene, pod: &str, cause: &str) -> Result<String> {
    let events = format!("/events?fieldSelector=involvedObject.name%3D{pod},source%3Dtracer");
    wait::until(
        &format!("{pod} has an Event with the cause {cause}"),
        || {
            let events = scene.cluster.api.list(&scene.path(&events))?;
            let messages: Vec<&str> = events.iter().map(|event| text(&event["message"])).collect();
            let message = messages
                .iter()
                .find(|message| message.contains(&format!("Cause: {cause}.")));
            message
                .map(|of| (*of).to_owned())
                .with_context(|| format!("it has {messages:?}"))
        },
    )
}
