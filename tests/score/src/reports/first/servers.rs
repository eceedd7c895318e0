//! New versions of a server that take no calls.

use anyhow::Result;
use cluster::{
    objects,
    workload::{TCP_PORT, serve},
};
use serde_json::json;

use super::stage::{roll_out, start_traffic, truth};
use crate::{
    grade::Truth,
    trial::{SERVER, Trial},
};

/// <https://igaurab.github.io/blogs/kubernetes_host.html>
///
/// The server listens only on 127.0.0.1, so its readiness probe is refused and the pod never becomes ready.
pub fn bound_to_loopback(trial: &Trial) -> Result<Truth> {
    let old = start_traffic(trial)?;
    let command = format!("{} --tcp 127.0.0.1:{TCP_PORT}", serve());
    let mut new = objects::job("server-2", SERVER, &command);
    new["spec"]["containers"][0]["readinessProbe"] =
        json!({"tcpSocket": {"port": TCP_PORT}, "periodSeconds": 2});
    let new = roll_out(trial, &old, new)?;
    Ok(truth(
        &["listens-on-loopback"],
        &["service", "server_pod"],
        [new.name],
    ))
}

/// <https://github.com/redhat-developer/gitops-operator/issues/184>
///
/// An upgrade gives the server a memory limit that is too low, so the kernel kills it after each start.
pub fn out_of_memory(trial: &Trial) -> Result<Truth> {
    let old = start_traffic(trial)?;
    let command = format!(
        "dd if=/dev/zero of=/dev/null bs=128M count=1 && {}",
        serve()
    );
    let mut new = objects::job("server-2", SERVER, &command);
    new["spec"]["restartPolicy"] = "Always".into();
    new["spec"]["containers"][0]["resources"]["limits"] = json!({"memory": "32Mi"});
    let new = roll_out(trial, &old, new)?;
    Ok(truth(&[], &["service", "server_pod"], [new.name]))
}
