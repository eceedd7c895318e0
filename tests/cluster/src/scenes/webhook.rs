//! A fault whose client is the API server, so that no agent sees its calls.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{api::text, scene::Scene, wait};

/// The Service lacks the port that the webhook's configuration names. The plugin finds that in the two objects.
pub fn webhook_with_a_wrong_port_is_named(scene: &Scene) -> Result<()> {
    scene.server(2)?;
    let (api, namespace) = (&scene.cluster.api, &scene.namespace);
    let webhook = json!({
        "name": "check.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 2,
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "objectSelector": {"matchLabels": {"checked": "yes"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["configmaps"]}],
        "clientConfig": {"service": {"namespace": namespace, "name": "server", "port": 9443}},
    });
    api.apply("", &json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": namespace}, "webhooks": [webhook],
    }))?;
    let caller = format!("ValidatingWebhookConfiguration {namespace} names port 9443");
    let named = wait::until("the webhook's port is named", || {
        let verdict = scene.verdict(&["svc/server", "-n", namespace])?;
        let first = &verdict["findings"][0];
        ensure!(
            first["cause"] == "service-port-missing" && text(&first["headline"]).contains(&caller),
            "{:#}",
            verdict["sentences"]
        );
        Ok(())
    });
    named.and(api.delete(&format!(
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/{namespace}"
    )))
}
