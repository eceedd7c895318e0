//! Checks the arguments of a call, and turns them into the words of a command. No value can become a flag: the subject
//! does not begin with a dash, and each other value is in one word with its flag.

use anyhow::{Result, bail, ensure};
use serde_json::{Map, Value};
use tracer_diagnosis::calls::{at::At, to::To};
use tracer_model::{event, question::Span};

use super::tools::{DEFAULT_EVENTS, MOST_EVENTS, Tool};
use crate::{
    api::Resource,
    subject::{Kind, is_name},
};

/// Longest value.
const LONGEST: usize = 1000;
/// The same for an error text.
const LONGEST_ERROR: usize = 8000;

pub struct Arguments {
    tool: Tool,
    given: Map<String, Value>,
}

impl Arguments {
    /// The error has what is expected, and does not repeat the value.
    pub fn check(tool: Tool, mut given: Map<String, Value>) -> Result<Self> {
        // Some models fill in every optional argument.
        given.retain(|_, value| !value.is_null() && *value != "");
        for (name, value) in &given {
            let known = tool.parameters();
            ensure!(
                known.contains(&name.as_str()),
                "{} has no argument `{name:.40}`; it has: {}",
                tool.name(),
                known.join(", ")
            );
            let text = value.as_str().filter(|text| text.len() <= LONGEST);
            let kinds = event::Kind::ALL.map(event::Kind::name);
            let (is_valid, expected) = match name.as_str() {
                "subject" => (
                    text.is_some_and(|text| {
                        text.to_ascii_lowercase().split('/').all(is_name)
                            || !text.starts_with('-') && To::of_subject(text).is_some()
                    }),
                    "POD, NAMESPACE/POD or TYPE/NAME, such as deploy/cart".to_owned(),
                ),
                "namespace" | "node" => {
                    (text.is_some_and(is_name), format!("the name of a {name}"))
                }
                "selector" => (
                    text.is_some_and(is_selector),
                    "a label selector, such as app=cart".to_owned(),
                ),
                "to" => (
                    text.is_some_and(|text| text.parse::<To>().is_ok()),
                    "svc/NAME, a name, an address or a range, each with an optional :PORT, \
                     or :PORT alone"
                        .to_owned(),
                ),
                "error" => (
                    (value.as_str()).is_some_and(|text| {
                        text.len() <= LONGEST_ERROR && text != "-" && !text.contains('\0')
                    }),
                    format!("a text of at most {LONGEST_ERROR} bytes"),
                ),
                "all_namespaces" => (value.is_boolean(), "true or false".to_owned()),
                "at" => (
                    text.is_some_and(|text| text.parse::<At>().is_ok()),
                    "a time in UTC, such as 13:35 or 2026-12-21T13:35".to_owned(),
                ),
                "since" => (
                    text.is_some_and(|text| {
                        text.parse::<Span>().is_ok()
                            || tool == Tool::Calls && text.parse::<At>().is_ok()
                    }),
                    "a time range of at most 30d, such as 30m or 2h".to_owned(),
                ),
                "kind" => (
                    text.is_some_and(|text| kinds.contains(&text)),
                    format!("one of {}", kinds.join(", ")),
                ),
                "limit" => (
                    matches!(value.as_u64(), Some(1..=MOST_EVENTS)),
                    format!("a whole number from 1 to {MOST_EVENTS}"),
                ),
                _ => (text.is_some(), "a short string".to_owned()),
            };
            ensure!(is_valid, "`{name}` must be {expected}");
        }
        Ok(Self { tool, given })
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.given.get(name)?.as_str()
    }

    /// Most events in the answer.
    pub fn limit(&self) -> usize {
        self.given
            .get("limit")
            .and_then(Value::as_u64)
            .unwrap_or(DEFAULT_EVENTS) as usize
    }

    /// The command line. `default_namespace` applies unless the call has another.
    pub fn words(&self, default_namespace: Option<&str>) -> Result<Vec<String>> {
        let (subject, selector) = (self.text("subject"), self.text("selector"));
        let is_everywhere = self.given.get("all_namespaces") == Some(&Value::Bool(true));
        ensure!(
            subject.is_none() || selector.is_none() && !is_everywhere,
            "`subject` cannot be combined with `selector` or `all_namespaces`"
        );
        let (command, follow) = match self.tool {
            Tool::Events if subject.is_none() => {
                bail!("events needs a `subject`: a pod, or node/NAME")
            }
            Tool::Events => ("events", Some("1s")),
            Tool::Calls => ("calls", None),
            _ => ("why", None),
        };
        let parts = subject.and_then(|subject| subject.split_once('/'));
        // A custom type needs its group here, as in `rollout.argoproj.io/cart`, or the argument `namespace`.
        let has_namespace = parts.is_some_and(|(first, rest)| match Kind::named(first) {
            Some(kind) if kind.resource == Resource::NAMESPACES => true,
            None if !first.contains('.') => true,
            _ => rest.contains('/'),
        });
        let at = self.text("at");
        let default_since = self.tool.default_since().filter(|_| at.is_none());
        let flags = [
            (
                "namespace",
                self.text("namespace")
                    .or(default_namespace.filter(|_| !has_namespace)),
            ),
            ("selector", selector),
            ("all-namespaces", is_everywhere.then_some("true")),
            ("node", self.text("node")),
            ("since", self.text("since").or(default_since)),
            ("at", at),
            ("kind", self.text("kind")),
            ("to", self.text("to")),
            ("error", self.text("error")),
            ("for", follow),
        ];
        let flags = flags
            .into_iter()
            .filter_map(|(name, value)| Some(format!("--{name}={}", value?)));
        Ok([command]
            .into_iter()
            .chain(subject)
            .map(str::to_owned)
            .chain(flags)
            .collect())
    }
}

fn is_selector(text: &str) -> bool {
    !text.starts_with('-')
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_./=!,() ".contains(c))
}
