//! The chart and what is rendered from it. `cargo xtask cluster` tests that a cluster runs it.
//!
//! These tests run without a sandbox, so they load no eBPF program and send no packet.

mod platforms;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::daemonset::capabilities;
use tests::kubernetes::{lint, objects, only, read, repository, template, template_of};
use tests::process::run;
use tests::xtask::xtask;

fn rendered(values: &str) -> Vec<Value> {
    template(&["--set", values]).unwrap_or_else(|why| panic!("{values}: {why}"))
}

fn container(objects: &[Value]) -> &Value {
    &only(objects, "DaemonSet")["spec"]["template"]["spec"]["containers"][0]
}

fn kinds(objects: &[Value]) -> BTreeSet<&str> {
    objects.iter().filter_map(|o| o["kind"].as_str()).collect()
}

#[test]
fn the_rendered_files_are_what_the_chart_makes_and_kubernetes_takes_them() {
    let ended = run(
        &mut xtask(&["manifests", "--check"]),
        Duration::from_mins(10),
    );
    assert!(ended.status.success(), "{ended:#?}");
    let found = lint(&[]).unwrap_or_else(|why| panic!("{why}"));
    assert!(found.contains("0 chart(s) failed"), "{found}");
}

/// Every agent of a large cluster watching every node is too much for its API server.
#[test]
fn node_access_is_granted_unless_disabled() {
    for (values, expected) in [
        ("", json!(["pods", "nodes"])),
        ("rbac.nodes=false", json!(["pods"])),
    ] {
        let objects = rendered(values);
        let role = only(&objects, "ClusterRole");
        assert_eq!(role["rules"][0]["resources"], expected, "{values}");
    }
}

#[test]
fn only_pod_sources_that_ask_the_api_server_may_read_pods() {
    for source in ["kubernetes", "auto", "cri", "none"] {
        let asks = matches!(source, "kubernetes" | "auto");
        let objects = rendered(&format!("podSource={source}"));
        let rules = only(&objects, "ClusterRole")["rules"].to_string();
        assert_eq!(rules.contains("\"pods\""), asks, "{source}: {rules}");
        // The agent also needs its token if the user creates the roles.
        let objects = rendered(&format!("podSource={source},rbac.create=false"));
        let pod = &only(&objects, "DaemonSet")["spec"]["template"]["spec"];
        assert_eq!(pod["automountServiceAccountToken"], asks, "{source}");
    }
}

/// In the chart and the unit. `capabilities.rs` compares the rendered manifest with the manual and `doctor`.
#[test]
fn capabilities_are_the_same_everywhere() {
    let plain = rendered("");
    let context = &container(&plain)["securityContext"];
    let added: BTreeSet<String> = capabilities(context, "add").into_iter().collect();
    assert_eq!(capabilities(context, "drop"), ["ALL"]);
    assert_eq!(context["privileged"], Value::Null);

    for (values, more) in [
        ("exactNamespaces=true", "SYS_ADMIN"),
        ("extraCapabilities={SYS_RESOURCE}", "SYS_RESOURCE"),
    ] {
        let found = capabilities(&container(&rendered(values))["securityContext"], "add");
        let mut expected = added.clone();
        assert!(expected.insert(more.to_owned()), "{more} is a default");
        assert_eq!(BTreeSet::from_iter(found), expected, "{values}");
    }

    let unit = read("deploy/debian/tracer.service");
    let bounding = unit
        .lines()
        .find_map(|line| line.strip_prefix("CapabilityBoundingSet="))
        .expect("the unit has a bounding set");
    let bounding: BTreeSet<String> = bounding
        .split(' ')
        .map(|name| name.trim_start_matches("CAP_").to_owned())
        .collect();
    assert_eq!(bounding, added);

    // For want of CAP_SYS_RESOURCE.
    assert!(unit.lines().any(|line| line == "LimitMEMLOCK=infinity"));

    // Each takes away what one of these is for (systemd.exec(5)).
    for setting in [
        "ProtectKernelTunables=",
        "ProtectKernelLogs=",
        "ProtectProc=",
    ] {
        let sets = |line: &str| line.starts_with(setting);
        assert!(!unit.lines().any(sets), "the unit has {setting}");
    }
}

#[test]
fn chart_values_change_the_rendered_objects() {
    let privileged = rendered("privileged=true");
    let context = &container(&privileged)["securityContext"];
    assert_eq!(context["privileged"], true);
    assert_eq!(context["capabilities"], Value::Null);

    let cri = rendered("podSource=cri,criEndpoint=unix:///run/crio/crio.sock");
    assert_eq!(
        only(&cri, "ClusterRole")["rules"],
        json!([{"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]}])
    );
    let mounts = container(&cri)["volumeMounts"].to_string();
    assert!(mounts.contains("\"/run/crio\""), "{mounts}");

    let plain = rendered("");
    let role = only(&plain, "ClusterRole");
    assert_eq!(
        role["rules"],
        json!([
            {"apiGroups": [""], "resources": ["pods", "nodes"], "verbs": ["get", "list", "watch"]},
            {"apiGroups": [""], "resources": ["services", "namespaces"], "verbs": ["get", "list"]},
            {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["get", "list"]},
            {"apiGroups": ["networking.k8s.io"], "resources": ["networkpolicies", "servicecidrs"], "verbs": ["get", "list"]},
            {"apiGroups": ["apps"], "resources": ["deployments", "statefulsets", "daemonsets"], "verbs": ["get"]},
            {"apiGroups": ["batch"], "resources": ["jobs", "cronjobs"], "verbs": ["get"]},
        ])
    );
    let pod = &only(&plain, "DaemonSet")["spec"]["template"]["spec"];
    for key in ["hostPID", "hostNetwork"] {
        assert_eq!(pod[key], true, "{key}");
    }
    assert_eq!(pod["tolerations"], json!([{"operator": "Exists"}]));
    assert_eq!(
        container(&plain)["securityContext"]["readOnlyRootFilesystem"],
        true
    );

    let events = json!({"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch"]});
    for source in ["kubernetes", "cri"] {
        let with = rendered(&format!("kubernetesEvents=true,podSource={source}"));
        let rules = only(&with, "ClusterRole")["rules"].as_array();
        assert!(
            rules.is_some_and(|rules| rules.contains(&events)),
            "{rules:?}"
        );
        let pod = &only(&with, "DaemonSet")["spec"]["template"]["spec"];
        assert_eq!(pod["automountServiceAccountToken"], true);
    }

    let arguments = |values: &str| container(&rendered(values))["args"].to_string();
    assert!(!arguments("").contains("redact"));
    assert!(arguments("redactNames=true").contains("--redact-names"));
    assert!(arguments("collect=basic").contains("--collect=basic"));
    assert!(arguments("ignoreNames={*.tracing}").contains("--ignore-name=*.tracing"));
    assert!(arguments("kubernetesEvents=true").contains("--kubernetes-events"));
    assert!(arguments("extraArgs={--dns-port=5353}").contains("--dns-port=5353"));
    assert!(!arguments("").contains("history-file") && !arguments("").contains("log-events"));
    assert!(arguments("").contains("--history-dir=/var/lib/tracer/tracer.tracer"));
    assert!(!arguments("historyDir=none").contains("history"));
    assert!(arguments("logEvents=true").contains("--log-events"));
    let keeps = rendered("historyFile=/var/lib/tracer/history.gz");
    let given = container(&keeps)["args"].to_string();
    assert!(
        given.contains("--history-file=/var/lib/tracer/history.gz"),
        "{given}"
    );
    let mounts = container(&keeps)["volumeMounts"].to_string();
    assert_eq!(mounts.matches("\"/var/lib/tracer\"").count(), 1, "{mounts}");
    // `kubectl exec … tracer doctor` looks where the agent does.
    let variables = container(&rendered("stateDir=/sys/fs/bpf/mine"))["env"].to_string();
    assert!(variables.contains("/sys/fs/bpf/mine"), "{variables}");
    let own =
        container(&rendered("extraEnv[0].name=TERM,extraEnv[0].value=vt100"))["env"].to_string();
    assert_eq!(own.matches("\"TERM\"").count(), 1, "{own}");
    let stateless = rendered("stateDir=none");
    let mounts = container(&stateless)["volumeMounts"].to_string();
    assert!(!mounts.contains("/sys/fs/bpf"), "{mounts}");

    let digest = format!("sha256:{}", "0a".repeat(32));
    let image = rendered(&format!("image.repository=r.test/t,image.digest={digest}"));
    assert_eq!(container(&image)["image"], format!("r.test/t@{digest}"));
    let with = rendered("dashboard.enabled=true");
    let handed_out = only(&with, "ConfigMap")["data"]["tracer.json"].as_str();
    let dashboard = |text: &str| -> Value { serde_json::from_str(text).expect("it is JSON") };
    assert_eq!(
        dashboard(handed_out.expect("it is text")),
        dashboard(&read("deploy/helm/tracer/files/dashboard.json"))
    );
    // AppArmor's annotation of old became a field.
    for (version, place) in [
        (
            "1.29.0",
            "container.apparmor.security.beta.kubernetes.io/tracer",
        ),
        ("1.30.0", "appArmorProfile"),
    ] {
        let made = template(&["--kube-version", version]).expect("it is known");
        let text = only(&made, "DaemonSet").to_string();
        assert!(text.contains(place), "{version}: {text}");
    }
}

#[test]
fn agents_and_monitors_use_the_same_token() {
    const MONITORS: &str = "podMonitor.enabled=true,managedPrometheus.enabled=true";
    for (values, secret, is_made) in [
        ("", json!("tracer-metrics"), true),
        // As after `helm upgrade --reuse-values`.
        ("metricsToken=null", json!("tracer-metrics"), true),
        ("metricsToken.existingSecret=own", json!("own"), false),
        ("metricsToken.enabled=false", Value::Null, false),
    ] {
        let objects = rendered(&format!("{MONITORS},{values}"));
        let named = |kind, pointer| only(&objects, kind).pointer(pointer).cloned();
        for found in [
            named(
                "DaemonSet",
                "/spec/template/spec/volumes/4/secret/secretName",
            ),
            named(
                "PodMonitor",
                "/spec/podMetricsEndpoints/0/authorization/credentials/name",
            ),
            named(
                "PodMonitoring",
                "/spec/endpoints/0/authorization/credentials/secret/name",
            ),
        ] {
            assert_eq!(found.unwrap_or_default(), secret, "{values}");
        }
        assert_eq!(kinds(&objects).contains("Secret"), is_made, "{values}");
        let arguments = container(&objects)["args"].to_string();
        let is_open = arguments.contains("--metrics-token-file=none");
        assert_eq!(is_open, secret.is_null(), "{arguments}");
    }
    assert_eq!(rendered(""), rendered(""));
}

/// Pods that detach are never ready, and the next would wait for them.
#[test]
fn all_nodes_detach_at_once() {
    let strategy =
        |values: &str| only(&rendered(values), "DaemonSet")["spec"]["updateStrategy"].clone();
    let at_a_time =
        |share: &str| json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": share}});
    assert_eq!(strategy(""), at_a_time("10%"));
    assert_eq!(strategy("detachAll=true"), at_a_time("100%"));
    let by_hand = "updateStrategy.type=OnDelete,detachAll=true";
    assert_eq!(strategy(by_hand), at_a_time("100%"));
}

/// The priority class of the agents, which the pod of `helm test` must share.
fn priority_class(objects: &[Value]) -> &Value {
    let class = &only(objects, "DaemonSet")["spec"]["template"]["spec"]["priorityClassName"];
    assert_eq!(&only(objects, "Pod")["spec"]["priorityClassName"], class);
    class
}

#[test]
fn agents_have_a_high_priority_that_evicts_no_pod() {
    let plain = rendered("");
    let class = only(&plain, "PriorityClass");
    assert_eq!(priority_class(&plain), &class["metadata"]["name"]);
    // An upgrade that changes one of these fails, unless the class gets another name.
    assert_eq!(class["value"], 1_000_000_000);
    assert_eq!(class["preemptionPolicy"], "Never");
    assert_eq!(class["globalDefault"], Value::Null);

    for (values, expected) in [
        ("priorityClassName=mine", json!("mine")),
        ("priorityClassName=", Value::Null),
        ("priorityClassName=null", Value::Null),
    ] {
        let objects = rendered(values);
        assert_eq!(priority_class(&objects), &expected, "{values}");
        assert!(!kinds(&objects).contains("PriorityClass"), "{values}");
    }
}

/// Under memory pressure, the kubelet first evicts the pods that use more than they request.
#[test]
fn memory_request_covers_an_outage() {
    // The process at its peak, and the maps on a node with 128 CPUs (docs/cost.md).
    let needed = 69 + 35 + 14;
    let plain = rendered("");
    let request = container(&plain)["resources"]["requests"]["memory"].as_str();
    let mebibytes = request.and_then(|text| text.strip_suffix("Mi")?.parse::<u32>().ok());
    assert!(mebibytes >= Some(needed), "{request:?}");
}

#[test]
fn alerts_are_the_recommended_set_unless_all_are_chosen() {
    let groups = |path: &str| objects(&read(path)).remove(0)["groups"].take();
    let recommended = groups("deploy/prometheus/recommended.yaml");
    let mut all = ["alerts", "recording"]
        .map(|name| groups(&format!("deploy/helm/tracer/files/rules/{name}.yaml")));
    let all = all.iter_mut().filter_map(Value::as_array_mut).flatten();
    let all: Value = all.map(Value::take).collect();
    assert_ne!(all, recommended);

    let enabled = "prometheusRule.enabled=true,managedPrometheus.enabled=true";
    for (kind, file) in [("PrometheusRule", "operator"), ("ClusterRules", "managed")] {
        let in_file = objects(&read(&format!("deploy/prometheus/{file}.yaml")));
        for (objects, expected) in [
            (in_file, &recommended),
            (rendered(enabled), &recommended),
            (
                rendered(&format!("{enabled},alerts=recommended")),
                &recommended,
            ),
            (rendered(&format!("{enabled},alerts=all")), &all),
        ] {
            assert_eq!(&only(&objects, kind)["spec"]["groups"], expected, "{kind}");
        }
    }
}

/// In an outage the probe's connection may be what dies first.
#[test]
fn daemonset_has_a_readiness_probe_but_no_liveness_probe() {
    let plain = rendered("");
    assert_eq!(container(&plain)["livenessProbe"], Value::Null);
    assert_eq!(
        container(&plain)["readinessProbe"]["httpGet"]["path"],
        "/readyz"
    );
    let daemonset = only(&plain, "DaemonSet");
    assert_eq!(daemonset["spec"]["minReadySeconds"], 10);
}

#[test]
fn name_overrides_keep_the_label_that_alerts_select() {
    for (values, name) in [
        ("", "tracer"),
        ("nameOverride=net", "tracer-net"),
        ("fullnameOverride=agents", "agents"),
    ] {
        // The token has a second ServiceAccount.
        let objects = rendered(&format!("metricsToken.existingSecret=own,{values}"));
        for kind in ["DaemonSet", "Service", "ServiceAccount", "ClusterRole"] {
            let object = only(&objects, kind);
            assert_eq!(object["metadata"]["name"], name, "{values}: {kind}");
            let label = &object["metadata"]["labels"]["app.kubernetes.io/name"];
            assert_eq!(label, "tracer", "{values}: {kind}");
        }
    }
}

#[test]
fn references_and_notes_follow_the_release_and_its_namespace() {
    // `helm template` leaves out the notes, so a copy of the chart renders them as an object.
    const NOTES: &str =
        r#"{kind: Notes, text: {{ include "tracer/templates/NOTES.txt" . | toJson }}}"#;
    let folder = tempfile::tempdir().expect("temporary folders can be made");
    let (source, chart) = (repository("deploy/helm/tracer"), folder.path().join("copy"));
    let copied = Command::new("cp")
        .arg("-r")
        .args([&source, &chart])
        .status();
    assert!(copied.expect("cp can be run").success());
    fs::write(chart.join("templates/notes.yaml"), NOTES).expect("files can be written");
    for (release, namespace, values, name) in [
        ("tracer", "monitoring", "", "tracer"),
        ("edge", "tracer", "", "edge-tracer"),
        ("edge", "monitoring", "fullnameOverride=agents", "agents"),
    ] {
        let arguments = ["--namespace", namespace, "--set", values];
        let objects = template_of(&chart, release, &arguments).expect("the chart renders");
        let exists = |kind: &str, name: &Value| {
            let mut named = objects.iter().filter(|o| o["metadata"]["name"] == *name);
            let found = named.find(|o| o["kind"] == kind);
            let object = found.unwrap_or_else(|| panic!("{release} has no {kind} {name}"));
            let place = object["metadata"]["namespace"].as_str();
            assert!(place.is_none_or(|place| place == namespace), "{object}");
        };
        exists("DaemonSet", &json!(name));
        let given = container(&objects)["args"].to_string();
        let own = format!("\"--daemonset={namespace}/{name}\"");
        assert!(given.contains(&own), "{own}: {given}");
        let rules = &only(&objects, "Role")["rules"];
        assert_eq!(rules[0]["resourceNames"], json!([name]));
        assert_eq!(rules[2]["resourceNames"], json!([namespace]));
        let pod = &only(&objects, "DaemonSet")["spec"]["template"]["spec"];
        exists("ServiceAccount", &pod["serviceAccountName"]);
        exists("PriorityClass", &pod["priorityClassName"]);
        exists("Secret", &pod["volumes"][4]["secret"]["secretName"]);
        for kind in ["Role", "ClusterRole"] {
            let binding = only(&objects, &format!("{kind}Binding"));
            exists(kind, &binding["roleRef"]["name"]);
            assert_eq!(binding["subjects"][0]["name"], pod["serviceAccountName"]);
            assert_eq!(binding["subjects"][0]["namespace"], namespace);
        }

        let notes = only(&objects, "Notes")["text"]
            .as_str()
            .expect("it is text");
        let wait = format!("--namespace {namespace} rollout status daemonset/{name}\n");
        assert!(notes.contains(&wait), "{notes}");
        let exports = notes.contains(&format!("export TRACER_AGENT_NAMESPACE={namespace} "));
        assert_eq!(exports, namespace != "tracer", "{notes}");
    }
}

/// Otherwise it would show what another pod may do.
#[test]
fn helm_test_has_the_rights_of_the_agent() {
    for values in [
        "",
        "podSource=cri,exactNamespaces=true,stateDir=none",
        "privileged=true,apiFolder=/run/tracer",
    ] {
        let objects = rendered(values);
        let test = only(&objects, "Pod");
        assert_eq!(test["metadata"]["annotations"]["helm.sh/hook"], "test");
        let agent = &only(&objects, "DaemonSet")["spec"]["template"];
        for key in ["hostPID", "hostNetwork", "serviceAccountName", "volumes"] {
            assert_eq!(test["spec"][key], agent["spec"][key], "{values}: {key}");
        }
        let [test_container, container] =
            [&test["spec"], &agent["spec"]].map(|pod| &pod["containers"][0]);
        assert_eq!(test_container["args"], json!(["doctor"]));
        for key in [
            "image",
            "securityContext",
            "volumeMounts",
            "env",
            "resources",
        ] {
            assert_eq!(test_container[key], container[key], "{values}: {key}");
        }
        // The agents' Service and PodMonitor must not select it.
        let selector = &only(&objects, "Service")["spec"]["selector"];
        let labels = &test["metadata"]["labels"];
        let selects = |(key, value): (&String, &Value)| &labels[key] == value;
        let selector = selector.as_object().expect("it is an object");
        assert!(!selector.iter().all(selects), "{labels}");
    }
}

/// helm reads `on` and `off` in a file of values as booleans.
#[test]
fn switches_accept_words_and_booleans() {
    for value in ["on", "off", "true", "false"] {
        let objects = rendered(&format!("sharedKernel={value},protocolHeaders={value}"));
        let variable = json!({"name": "TRACER_SHARED_KERNEL", "value": value});
        let variables = container(&objects)["env"].as_array().expect("it is a list");
        assert!(variables.contains(&variable), "{variables:?}");
        let arguments = container(&objects)["args"].to_string();
        let is_off = arguments.contains("--protocol-headers=off");
        assert_eq!(is_off, matches!(value, "off" | "false"), "{arguments}");
    }
    let switches = [
        ("resourceQuota.create", "ResourceQuota"),
        (
            "securityContextConstraints.create",
            "SecurityContextConstraints",
        ),
        ("podMonitor.enabled", "PodMonitor"),
        ("prometheusRule.enabled", "PrometheusRule"),
        ("managedPrometheus.enabled", "PodMonitoring"),
    ];
    for value in ["auto", "true", "false"] {
        let objects = rendered(&switches.map(|(key, _)| format!("{key}={value}")).join(","));
        for (key, kind) in switches {
            let is_made = kinds(&objects).contains(kind);
            assert_eq!(is_made, value == "true", "{key}={value}");
        }
    }
}

#[test]
fn a_value_that_is_wrong_is_named() {
    for (values, words) in [
        ("sharedKernel=perhaps", "/sharedKernel"),
        ("privileged=yes", "/privileged"),
        ("prvileged=true", "prvileged"),
        ("listen=9773", "/listen"),
        ("listen=127.0.0.1:9773", "/listen"),
        ("listen=0.0.0.0:65536", "/listen"),
        ("criEndpoint=unix:///run/some.sock", "/criEndpoint"),
        ("apiFolder=run", "/apiFolder"),
        ("extraCapabilities={CAP_BPF}", "/extraCapabilities/0"),
        ("runbookUrl=runbooks", "/runbookUrl"),
        ("podSource=k8s", "'kubernetes', 'cri'"),
        ("stateDir=/var/lib/tracer", "/stateDir"),
        ("fullnameOverride=My_Agents", "/fullnameOverride"),
        ("resourceQuota.create=perhaps", "/resourceQuota/create"),
        (
            "podMonitor.serviceAccount=k8s",
            "/podMonitor/serviceAccount",
        ),
        ("image.digest=latest", "/image/digest"),
        ("podMonitor.enabled=perhaps", "/podMonitor/enabled"),
    ] {
        let why = template(&["--set", values]).expect_err(values);
        assert!(why.contains(words), "{values}: {why}");
    }
}

/// Every value has a rule in the schema, and every rule has a value.
#[test]
fn values_and_their_schema_agree() {
    let values = objects(&read("deploy/helm/tracer/values.yaml")).remove(0);
    let schema: Value = serde_json::from_str(&read("deploy/helm/tracer/values.schema.json"))
        .expect("the schema is JSON");
    let keys = |object: &Value| -> BTreeSet<String> {
        let object = object.as_object().expect("it is an object");
        object.keys().cloned().collect()
    };
    let mut known = keys(&schema["properties"]);
    // helm's own.
    known.remove("global");
    assert_eq!(keys(&values), known);
}
