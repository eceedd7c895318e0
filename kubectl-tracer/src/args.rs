//! The command line. It is not read by clap, because unknown flags must reach the agent, which may be newer than the plugin.

use std::{env, time::Duration};

use anyhow::{Context as _, Result};
use tracer_diagnosis::{
    calls::{gate::Gate, to::To},
    causes::command::RUN_PRIVILEGED,
    complaint::Complaint,
};
use tracer_model::{question::TraceTime, typo};

use crate::{error::refuse, flags, help};

/// Flags of tracer that also work in a question about several nodes.
const FOR_SEVERAL_NODES: [&str; 15] = [
    "--at",
    "--bearer-token-file",
    "--ca-file",
    "--fail-on",
    "--header",
    "--log-format",
    "--log-level",
    "--match",
    "--prometheus",
    "--redact",
    "--redact-names",
    "--since",
    "--timeout",
    "--to",
    "--trace",
];

/// The variable in which the plugin passes its flags to another run of itself. All users of a machine can read a command line,
/// and a flag may be `--token`.
const PARENT_FLAGS: &str = "TRACER_PARENT_FLAGS";

/// The values of `--output`.
pub const FORMATS: [&str; 5] = ["json", "markdown", "text", "wide", "yaml"];

/// The value of `--output`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Text,
    Wide,
    Json,
    Yaml,
    Markdown,
}

/// A flag by its long name. A switch without `=` has the value `true`.
#[derive(Clone, Debug)]
struct Flag {
    name: String,
    value: String,
}

#[derive(Clone, Debug, Default)]
pub struct Args {
    /// The first word that is not a flag.
    pub command: String,
    /// The other such words.
    pub names: Vec<String>,
    /// For `run-privileged`: the words after `--`.
    pub program: Vec<String>,
    /// The flags for tracer, as they were typed.
    pub passed: Vec<String>,
    /// The last flag that only a command on one node can use.
    pub one_node_flag: Option<String>,
    /// For `why`: the error, and the other end. Nothing of it goes to a node.
    pub complaint: Complaint,
    flags: Vec<Flag>,
}

impl Args {
    /// Reads the words after the program's name.
    pub fn parse(words: &[String]) -> Result<Self> {
        let mut args = Self::default();
        let mut words = words.iter().peekable();
        while let Some(word) = words.next() {
            if word == "--" {
                if args.command == RUN_PRIVILEGED {
                    args.program.extend(words.by_ref().cloned());
                }
                continue;
            }
            if !word.starts_with('-') {
                args.add_name(word)?;
                continue;
            }
            let is_value = |next: &&String| {
                let is_command =
                    args.command.is_empty() && help::commands().any(|name| name == **next);
                !next.starts_with('-') && !is_command
            };
            let mut switches = separate(word, words.peek().is_some_and(is_value));
            let word = &switches.pop().unwrap_or_default();
            args.flags.extend(switches.iter().map(|short| Flag {
                name: split(short).0.to_owned(),
                value: "true".to_owned(),
            }));
            let (name, attached) = split(word);
            let is_own = is_own(name);
            let mut typed = vec![word.clone()];
            let value = match attached {
                Some(value) => value,
                None if is_switch(name) => "true",
                None => {
                    // An unknown switch must not take the next flag as its value.
                    let Some(value) =
                        words.next_if(|next| is_own && *next != "--" || !next.starts_with("--"))
                    else {
                        refuse!(
                            "{word} needs a value{}{}",
                            if is_own { "" } else { ", or is no flag" },
                            typo::hint(typo::closest(name, help::flags()))
                        );
                    };
                    typed.push(value.clone());
                    value
                }
            };
            if !is_own {
                args.passed.extend(typed);
                if !FOR_SEVERAL_NODES.contains(&name) {
                    args.one_node_flag = Some(name.to_owned());
                }
            }
            let (name, value) = (name.to_owned(), value.to_owned());
            args.flags.push(Flag { name, value });
        }
        args.check_values()?;
        Ok(args)
    }

    fn add_name(&mut self, name: &str) -> Result<()> {
        if self.command.is_empty() {
            name.clone_into(&mut self.command);
        } else if self.names.len() < 2 {
            self.names.push(name.to_owned());
        } else {
            refuse!("{name} is one name too many");
        }
        Ok(())
    }

    fn check_values(&self) -> Result<()> {
        for Flag { name, value } in &self.flags {
            match name.as_str() {
                "--node-timeout" | "--time-limit" if seconds(value).is_none() => {
                    refuse!("{name} needs a whole number of seconds, such as 10");
                }
                "--request-timeout" if duration(value).is_none() => {
                    refuse!("{name} needs a duration, such as 30s")
                }
                "--since" | "--for" if seconds(value).is_some_and(|time| !time.is_zero()) => {
                    refuse!("{name} needs a unit, such as {value}m or {value}h")
                }
                "--trace" if value.parse::<TraceTime>().is_err() => {
                    refuse!("--trace needs a duration of up to 5m, such as 30s, or 0")
                }
                "--fail-on" if value.parse::<Gate>().is_err() => {
                    refuse!("--fail-on is warning, fails or sick")
                }
                "--output" if format(value).is_none() => {
                    refuse!(
                        "--output is text, wide, json, yaml or markdown, not {value}{}",
                        typo::hint(typo::closest(value, FORMATS))
                    )
                }
                name if is_switch(name) && boolean(value).is_none() => {
                    refuse!("{name} is true or false, not {value}")
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The same question about the calls to an address or a name, from the namespace of `-n` or else from everywhere.
    pub fn about_peer(&self, to: To) -> Result<Self> {
        if self.value("--to").is_some() {
            refuse!("{to} is an address or a name already, so --to cannot select another");
        }
        let mut args = self.clone();
        args.names.clear();
        args.complaint.to = Some(to);
        args.complaint.is_subject = true;
        if ["--namespace", "--selector", "--from"]
            .iter()
            .all(|flag| self.value(flag).is_none())
        {
            let (name, value) = ("--all-namespaces".to_owned(), "true".to_owned());
            args.flags.push(Flag { name, value });
        }
        Ok(args)
    }

    /// The name and the value of each flag.
    pub fn flags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.flags.iter().map(|flag| (&*flag.name, &*flag.value))
    }

    /// The environment variable, and its value, for another run of the plugin in the same cluster. `context` applies unless
    /// the user has named one.
    pub fn for_child(&self, context: Option<&str>) -> (&'static str, String) {
        let flags = self.flags().filter(|(name, _)| is_inherited(name));
        let flags = context
            .map(|name| ("--context", name))
            .into_iter()
            .chain(flags);
        let words = flags.map(|(name, value)| format!("{name}={value}"));
        (
            PARENT_FLAGS,
            words.collect::<serde_json::Value>().to_string(),
        )
    }

    /// The first flag for tracer that may hold a secret. It would be in the arguments of an exec, which audit logs record.
    pub fn secret_for_agent(&self) -> Option<&str> {
        let mut given = self.flags();
        let found = given.find(|(name, value)| !is_own(name) && is_secret(name, value));
        found.map(|(name, _)| name)
    }

    /// The first flag for tracer that is none of these.
    pub fn passed_except(&self, names: &[&str]) -> Option<&str> {
        let mut given = self.flags().map(|(name, _)| name);
        given.find(|name| !is_own(name) && !names.contains(name))
    }

    /// A flag for tracer that may be a typo, and the flag that may be meant. Only the agent can show that it is wrong.
    pub fn misspelled_flag(&self) -> Option<(&str, &'static str)> {
        let mut known = help::flags();
        known.extend(FOR_SEVERAL_NODES);
        // An agent's setting that is close to `--pod`.
        known.insert("--pods");
        self.flags()
            .find_map(|(name, _)| Some((name, *typo::closest(name, &known)?)))
    }

    /// All values of a flag.
    pub fn values(&self, name: &str) -> Vec<&str> {
        let given = self.flags.iter().filter(|flag| flag.name == name);
        given.map(|flag| flag.value.as_str()).collect()
    }

    /// The last value of a flag. An empty one counts as none, as for kubectl.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.values(name).pop().filter(|value| !value.is_empty())
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.value(name).and_then(boolean) == Some(true)
    }

    pub fn duration(&self, name: &str) -> Option<Duration> {
        self.value(name).and_then(duration)
    }

    /// `since` or `at`, with its value, if the past is asked for.
    pub fn past(&self) -> Option<(&'static str, &str)> {
        let since = self.value("--since").map(|time| ("since", time));
        since.or(self.value("--at").map(|time| ("at", time)))
    }

    pub fn fail_on(&self) -> Option<Gate> {
        self.value("--fail-on")?.parse().ok()
    }

    pub fn format(&self) -> Format {
        self.value("--output")
            .and_then(format)
            .unwrap_or(Format::Text)
    }
}

/// The flags from [`Args::for_child`]. Empty unless the plugin has started this process.
pub fn of_parent() -> Result<Vec<String>> {
    env::var(PARENT_FLAGS).map_or(Ok(Vec::new()), |flags| {
        let flags = serde_json::from_str(&flags).ok();
        flags.with_context(|| format!("{PARENT_FLAGS} is only for the plugin itself: unset it"))
    })
}

/// True if the flag may hold a token or a password. A header may, unless it names a tenant.
pub fn is_secret(name: &str, value: &str) -> bool {
    match name {
        "--header" => {
            let header = value.split(':').next().unwrap_or_default().trim();
            !["x-scope-orgid", "thanos-tenant"].contains(&&*header.to_ascii_lowercase())
        }
        "--prometheus" | "--server" => value.contains('@'),
        _ => name.ends_with("token") || name == "--password",
    }
}

/// Takes combined short flags apart: `-Aojson` is `-A` and `-ojson`. All but the last are switches.
///
/// A switch with a truth value stays whole, as `-Ano` does. `-An` can be either, and is two flags if `value_follows`.
pub fn separate(word: &str, value_follows: bool) -> Vec<String> {
    let (mut words, mut last) = (Vec::new(), word.to_owned());
    while let Some((first, rest)) = last.split_at_checked(2)
        && is_switch(split(first).0)
        && flags::SHORT.iter().any(|(short, _)| {
            let attached = rest.strip_prefix(&short[1..]);
            attached.is_some_and(|attached| {
                boolean(rest).is_none() || attached.is_empty() && value_follows
            })
        })
    {
        words.push(first.to_owned());
        last = format!("-{rest}");
    }
    words.push(last);
    words
}

/// The long name of a flag, and the value in the same word.
pub fn split(word: &str) -> (&str, Option<&str>) {
    for (short, long) in flags::SHORT {
        match word.strip_prefix(short) {
            Some("") => return (long, None),
            Some(value) => return (long, Some(value.strip_prefix('=').unwrap_or(value))),
            None => {}
        }
    }
    word.split_once('=')
        .map_or((word, None), |(name, value)| (name, Some(value)))
}

pub fn is_switch(name: &str) -> bool {
    flags::SWITCHES.contains(&name) || flags::TRACER_SWITCHES.contains(&name)
}

pub fn is_inherited(name: &str) -> bool {
    flags::KUBECTL.contains(&name) || flags::INHERITED.contains(&name)
}

fn is_own(name: &str) -> bool {
    flags::OWN.contains(&name) || flags::KUBECTL.contains(&name) || flags::SWITCHES.contains(&name)
}

fn seconds(value: &str) -> Option<Duration> {
    let seconds = value.parse().ok().filter(|seconds| *seconds < 1_000_000);
    seconds.map(Duration::from_secs)
}

fn duration(value: &str) -> Option<Duration> {
    seconds(value).or_else(|| humantime::parse_duration(value).ok())
}

fn boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

fn format(value: &str) -> Option<Format> {
    match value {
        "text" => Some(Format::Text),
        "wide" => Some(Format::Wide),
        "json" => Some(Format::Json),
        "yaml" => Some(Format::Yaml),
        "markdown" => Some(Format::Markdown),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Args {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Args::parse(&words).unwrap()
    }

    #[test]
    fn a_short_switch_takes_every_truth_value_without_an_equals_sign() {
        for (values, is_on) in [
            ("true t yes y on oN 1", true),
            ("false f no nO n off oFF 0", false),
        ] {
            for value in values.split(' ') {
                for line in ["why {}", "why {} -o json", "{} why"] {
                    for (short, long) in [("-A", "--all-namespaces"), ("-h", "--help")] {
                        let line = line.replace("{}", &format!("{short}{value}"));
                        let args = parse(&line);
                        assert_eq!(args.values(long), [value], "{line}");
                        assert_eq!((args.is_on(long), &*args.command), (is_on, "why"), "{line}");
                    }
                }
            }
        }
        assert_eq!(parse("why -Ano cart").names, ["cart"]);
    }

    #[test]
    fn other_letters_after_a_switch_are_flags() {
        for (line, flag, value) in [
            ("why -Ao json", "--output", "json"),
            ("why -Aojson", "--output", "json"),
            ("why -An shop", "--namespace", "shop"),
            ("-An shop why", "--namespace", "shop"),
            ("why -An top", "--namespace", "top"),
            ("why -Anops", "--namespace", "ops"),
        ] {
            let args = parse(line);
            assert!(
                args.is_on("--all-namespaces") && args.names.is_empty(),
                "{line}"
            );
            assert_eq!(args.value(flag), Some(value), "{line}");
        }
    }
}
