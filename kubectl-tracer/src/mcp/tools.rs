//! The tools and their schemas. An output schema describes the main fields, and allows those that later versions add.

use std::sync::Arc;

use rmcp::model::{self, ToolAnnotations, object};
use serde_json::{Value, json};
use tracer_model::event::Kind;

pub const DEFAULT_EVENTS: u64 = 10;
pub const MOST_EVENTS: u64 = 50;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Tool {
    Why,
    Timeline,
    Events,
    Explain,
    Calls,
}

impl Tool {
    pub const ALL: [Self; 5] = [
        Self::Why,
        Self::Timeline,
        Self::Events,
        Self::Explain,
        Self::Calls,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Why => "why",
            Self::Timeline => "timeline",
            Self::Events => "events",
            Self::Explain => "explain",
            Self::Calls => "calls",
        }
    }

    pub fn parameters(self) -> &'static [&'static str] {
        match self {
            Self::Why => &[
                "subject",
                "namespace",
                "selector",
                "all_namespaces",
                "node",
                "error",
                "to",
            ],
            Self::Timeline => &[
                "subject",
                "namespace",
                "selector",
                "all_namespaces",
                "node",
                "since",
                "at",
                "error",
                "to",
            ],
            Self::Events => &["subject", "namespace", "node", "since", "kind", "limit"],
            Self::Explain => &["cause"],
            Self::Calls => &[
                "subject",
                "namespace",
                "selector",
                "all_namespaces",
                "node",
                "since",
                "at",
                "to",
            ],
        }
    }

    pub fn default_since(self) -> Option<&'static str> {
        match self {
            Self::Timeline => Some("1h"),
            Self::Events => Some("5m"),
            Self::Why | Self::Explain | Self::Calls => None,
        }
    }

    pub fn definition(self) -> model::Tool {
        let (description, output) = match self {
            Self::Why => (
                "Why DNS lookups or TCP connections of a pod, workload, Service, namespace, node or the cluster fail now (the last \
                 60 s). Returns the findings, the worst first, each with its cause and evidence. Start here, and pass the program's \
                 `error` if you have it.",
                verdict(),
            ),
            Self::Timeline => (
                "Which network faults began and ended in a time range. Use it for a failure that is over, or to learn what came first.",
                timeline(),
            ),
            Self::Events => (
                "The latest failed lookups, connections and dropped packets of one pod or node, with counts. Use it for details \
                 after `why`. These are not Kubernetes Events, and the user needs the right to exec into tracer's pods.",
                events(),
            ),
            Self::Calls => (
                "The subject's calls by peer, including those that work or still wait: counts, how they ended, and what the failures \
                 have in common. It covers the last 60 s, or up to a day with `since` or `at`. Use it if `why` is fine or knows no cause, or to check its verdict.",
                calls(),
            ),
            Self::Explain => (
                "What a cause means, and how to fix it. Without `cause`, it lists all causes. It needs no cluster.",
                record(
                    &["text"],
                    &json!({"text": text("The section of the manual, or the list of causes")}),
                ),
            ),
        };
        let properties: Value = self
            .parameters()
            .iter()
            .map(|name| (*name, self.parameter(name)))
            .collect();
        let required: &[&str] = if self == Self::Events {
            &["subject"]
        } else {
            &[]
        };
        let mut input = record(required, &properties);
        input["additionalProperties"] = false.into();
        model::Tool::new(self.name(), description, object(input))
            .with_raw_output_schema(Arc::new(object(output)))
            .with_annotations(
                ToolAnnotations::new()
                    .read_only(true)
                    .destructive(false)
                    .idempotent(true),
            )
    }

    fn parameter(self, name: &str) -> Value {
        match name {
            "subject" if self == Self::Events => {
                text("POD, NAMESPACE/POD, node/NAME, or a workload with one pod")
            }
            "subject" if self != Self::Calls => text(
                "POD, NAMESPACE/POD, TYPE/NAME, an address or a DNS name. TYPE is pod, svc, ingress, ns, node, or any type that owns pods, such as deploy",
            ),
            "error" => text(
                "The error as the program logs it; up to 8,000 bytes. It selects the calls that can give it",
            ),
            "subject" => text(
                "POD, NAMESPACE/POD or TYPE/NAME. TYPE is pod, svc, ingress, ns, node, or any type that owns pods, such as deploy",
            ),
            "namespace" => text(
                "The subject's namespace; by default that of the context. Without a subject: all its pods",
            ),
            "selector" => {
                text("Instead of a subject: the pods with these labels, such as app=cart")
            }
            "all_namespaces" => flag("Instead of a subject: the whole cluster"),
            "node" => text("Only for a deleted pod: the node that it ran on"),
            "to" => text(
                "Only this other end: svc/NAME, a name, an address or a range, each with an optional :PORT, or :PORT alone",
            ),
            "since" if self == Self::Calls => text(
                "Sums of up to a day instead: how far back, such as 2h, or from when, such as 13:35 (UTC)",
            ),
            "at" => text("Instead of `since`: one minute, such as 13:35 (UTC)"),
            "since" => {
                json!({"type": "string", "description": "How far back, such as 30m or 2h", "default": self.default_since()})
            }
            "kind" => json!({"type": "string", "enum": Kind::ALL.map(Kind::name)}),
            "limit" => {
                json!({"type": "integer", "minimum": 1, "maximum": MOST_EVENTS, "default": DEFAULT_EVENTS})
            }
            _ => text("The `cause` of a finding, such as conntrack-full, or an error text"),
        }
    }
}

fn text(description: &str) -> Value {
    json!({"type": "string", "description": description})
}

fn flag(description: &str) -> Value {
    json!({"type": "boolean", "description": description})
}

fn number(description: &str) -> Value {
    json!({"type": "integer", "description": description})
}

fn list(description: &str, items: &Value) -> Value {
    json!({"type": "array", "description": description, "items": items})
}

fn texts(description: &str) -> Value {
    list(description, &json!({"type": "string"}))
}

fn record(required: &[&str], properties: &Value) -> Value {
    json!({"type": "object", "properties": properties, "required": required})
}

/// Adds the fields of all answers from the cluster.
fn answer(required: &[&str], mut properties: Value) -> Value {
    properties["shortened"] = flag(
        "True if items, fields or text were left out to fit the size. Ask a narrower question",
    );
    properties["context"] = text(
        "The kubeconfig's context that was asked. Check that it is the cluster that the user means",
    );
    properties["api_server"] = text("Its API server");
    properties["warnings"] = texts("What the command printed to stderr");
    record(required, &properties)
}

fn verdict() -> Value {
    let line = record(&[], &json!({"text": {"type": "string"}}));
    let command = record(
        &[],
        &json!({
            "action": text("check only looks. change alters the system"),
            "privileged": flag("True if it starts a privileged pod, which is like root on the node"),
            "needs_consent": flag("True if you must ask the user before you run it"),
            "where": text("workstation, or root on the node or host"),
            "command": text("tracer has not run it"),
            "undo": text("Restores the state before a change"),
            "note": text("What to look for"),
        }),
    );
    let finding = record(
        &[],
        &json!({
            "cause": text("The id for `explain`"),
            "certainty": text("observed, inferred or unknown"),
            "headline": text("The cause in a few words"),
            "why": text("The evidence"),
            "hit": texts("Who is hit, and how often"),
            "pods": texts("NAMESPACE/NAME"),
            "hop": text("Where the path is broken"),
            "weight": text("node, elsewhere or omen (an early warning); few (calls fail, but no fact shows an outage); past needs no action"),
            "since": text("The first failure, RFC 3339"),
            "over": flag("True if the failures have stopped"),
            "changed": list("What changed shortly before", &line),
            "state": list("The state of the objects that are involved", &line),
            "commands": list("Next steps", &command),
            "status": text("Only from Kubernetes Events: failing, stale, pod_gone or over"),
            "age_seconds": number("Only from Kubernetes Events: the age of the newest one"),
        }),
    );
    answer(
        &["health", "findings"],
        json!({
            "health": text("fine; fails_elsewhere (calls fail, and a fact shows an outage); warning (other failed or slow calls, or a fault that is over: see `findings` or `doubts`); sick (the node drops or misroutes packets, a pod's socket overflows, or a kernel table is too small); unknown (no evidence)"),
            "complete": flag("False if evidence is missing"),
            "source": text("kubernetes_events if the user may not ask the agents. Such findings are not verified"),
            "complaint": {"type": "object", "description": "With `error` or `to`: how many calls have `matched`, and the `matches`. Those that have not `failed` may be harmless"},
            "findings": list("The worst first", &finding),
            "findings_omitted": number("How many more there are"),
            "doubts": texts("Calls that failed, although no fact shows an outage"),
            "summary": text("Without a fault in findings: what was seen"),
            "unknown": texts("What this answer cannot show"),
            "ask_platform_team": text("The question for someone who may ask the agents"),
        }),
    )
}

fn calls() -> Value {
    let row = record(
        &[],
        &json!({
            "direction": text("out if the subject calls, in if it is called"),
            "peer": text("The other end"),
            "served": number("Calls that got an answer, or needed none"),
            "waiting": number("Connects and requests that are still open"),
            "failed": number("Calls that failed or were given up. For UDP: datagrams that were dropped or got an error"),
            "endings": list("How the calls ended, each with what they have in common", &json!({"type": "object"})),
        }),
    );
    answer(
        &["complete", "rows"],
        json!({
            "complete": flag("False if evidence is missing"),
            "missing": texts("What was not watched, was lost, or was cut"),
            "rows": list("One for each peer and direction, failures first", &row),
            "rows_omitted": number("How many more there are"),
            "names": list("The DNS names whose lookups failed", &json!({"type": "object"})),
        }),
    )
}

fn timeline() -> Value {
    let entry = record(
        &[],
        &json!({
            "time": text("RFC 3339"),
            "change": text("started, changed or ended"),
            "cause": text("The id for `explain`"),
            "headline": text("The cause in a few words"),
            "pods": texts("NAMESPACE/NAME"),
        }),
    );
    answer(
        &["findings"],
        json!({
            "source": text("kubernetes_events if the user may not ask the agents. The findings are then those of `why`"),
            "stories": list("Each fault with its effects, across nodes; those that go on first", &json!({"type": "object"})),
            "findings": list("The entries of single nodes: newest first, but those with the severity info last", &entry),
            "findings_omitted": number("How many more there are"),
            "unknown": texts("What this answer cannot show"),
        }),
    )
}

fn events() -> Value {
    let event = record(
        &[],
        &json!({"time": text("RFC 3339"), "kind": text("What failed")}),
    );
    let group = record(
        &["count"],
        &json!({"count": number("Events with these fields")}),
    );
    answer(
        &["total", "counts", "events"],
        json!({
            "total": number("Events that the agent still has of the time range"),
            "counts": list("By kind, pod and result, the largest first", &group),
            "events": list("Newest first", &event),
            "events_omitted": number("How many more there are"),
        }),
    )
}
