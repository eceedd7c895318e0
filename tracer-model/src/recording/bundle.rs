//! Format 2: a question and the answers of several nodes, as `kubectl tracer` writes them. It consists of lines, so that
//! it can be written while the answers arrive. Readers ignore lines that they do not know.

use std::{
    collections::HashMap,
    fmt::Display,
    io::{self, Write},
    net::IpAddr,
};

use anyhow::{Result, anyhow, bail};

use crate::{
    directory::Directory,
    nodes::{NoAnswer, Nodes, Unanswered},
    text::{plain_json, printable},
};

/// Largest file, after decompression.
pub(super) const MAX_BYTES: usize = 512 << 20;

/// The parts of the file.
#[derive(Debug, Default)]
pub struct Bundle<'a> {
    /// What was asked, for people.
    pub subject: &'a str,
    /// The same as words of `tracer report`.
    pub about: Vec<&'a str>,
    /// For a timeline, how far it goes back.
    pub since: Option<&'a str>,
    /// In the order in which the nodes were asked.
    pub answers: Vec<Answer<'a>>,
    /// Nodes, each with the reason.
    pub unanswered: Vec<Unanswered>,
    /// Nodes that were not asked.
    pub left_out: Vec<&'a str>,
    /// What the plugin has read in the API server.
    pub directory: Directory,
}

/// What a node has answered. It may be anything.
#[derive(Debug)]
pub struct Answer<'a> {
    /// The node's name.
    pub node: &'a str,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// A recording, an observation or a history.
    pub text: &'a str,
}

impl<'a> Bundle<'a> {
    /// Splits the text. An error is one line that calls the file "it".
    pub fn parse(text: &'a str) -> Result<Self> {
        let cut = || anyhow!("it is cut off: its last line is not `end`; copy or record it again");
        let mut bundle = Self::default();
        let (mut sentences, mut kinds) = (Vec::new(), HashMap::new());
        let mut rest = text;
        loop {
            let line = take(&mut rest, 1).ok_or_else(cut)?.trim();
            let (word, value) = line.split_once(' ').unwrap_or((line, ""));
            match word {
                "subject" => bundle.subject = value,
                "about" => bundle.about.push(value),
                "since" => bundle.since = Some(value),
                // Without it, a verdict has addresses in place of names.
                "directory" => bundle.directory = serde_json::from_str(value).unwrap_or_default(),
                "left-out" => bundle.left_out.push(value),
                "unanswered" => sentences.push(
                    value
                        .split_once(' ')
                        .unwrap_or((value, "it gave no answer")),
                ),
                "unanswered-kind" => kinds.extend(value.split_once(' ')),
                "answer" => {
                    let mut words = value.split_whitespace();
                    let (Some(node), Some(Ok(lines))) =
                        (words.next(), words.next().map(str::parse))
                    else {
                        bail!("it is damaged: an answer lacks its node or its number of lines");
                    };
                    bundle.answers.push(Answer {
                        node,
                        addresses: words.filter_map(|word| word.parse().ok()).collect(),
                        text: take(&mut rest, lines).ok_or_else(cut)?,
                    });
                }
                "end" if rest.trim().is_empty() => {
                    let typed =
                        |(node, sentence)| unanswered(node, sentence, kinds.get(node).copied());
                    bundle.unanswered = sentences.into_iter().map(typed).collect();
                    return Ok(bundle);
                }
                "end" => {
                    bail!("more text follows its last line; save each recording in its own file")
                }
                _ => {}
            }
        }
    }
}

/// `kind`: the rest of the node's line `unanswered-kind`, if the file has one.
fn unanswered(node: &str, sentence: &str, kind: Option<&str>) -> Unanswered {
    let Some(kind) = kind else {
        return Unanswered::new(node, reason_of_sentence(sentence));
    };
    let mut words = kind.split_whitespace();
    let kind = words.next().unwrap_or_default();
    let seconds = words
        .clone()
        .find_map(|word| word.strip_prefix("seconds=")?.parse().ok());
    // Older files have that word only in the sentence.
    let has_no_route = words.clone().any(|word| word == "no-route")
        || matches!(NoAnswer::of_error(sentence.into()), NoAnswer::NoRoute(_));
    let unreachable = if has_no_route {
        NoAnswer::NoRoute
    } else {
        NoAnswer::Unreachable
    };
    let with_details = [unreachable(sentence.into())]
        .into_iter()
        .chain(seconds.map(|seconds| NoAnswer::Late { seconds }));
    let reason = with_details
        .chain(NoAnswer::PLAIN)
        .find(|of| of.kind() == kind);
    Unanswered {
        node: node.to_owned(),
        reason: reason.unwrap_or_else(|| NoAnswer::Failed(sentence.into())),
        not_ready: words.any(|word| word == "not-ready"),
    }
}

/// The shell script of release 0.1.0 wrote only sentences: its own, and the errors of kubectl. They are stored data.
fn reason_of_sentence(sentence: &str) -> NoAnswer {
    /// That script could not tell a late node from a silent one, so it counted as silent from so many seconds on.
    const PATIENCE: u64 = 5;

    let waited = sentence.strip_prefix("it did not answer within ");
    match (
        sentence,
        waited.and_then(|rest| rest.strip_suffix(" s")?.parse().ok()),
    ) {
        (_, Some(seconds @ ..PATIENCE)) => NoAnswer::Late { seconds },
        (_, Some(_)) => NoAnswer::Unreachable(sentence.into()),
        ("it has no agent", _) => NoAnswer::NoAgent,
        ("its agent does not run", _) => NoAnswer::AgentNotRunning,
        ("its agent is of an older release", _) => NoAnswer::OlderAgent,
        ("its answer is too large", _) => NoAnswer::TooLarge,
        _ => NoAnswer::of_error(sentence.into()),
    }
}

/// Writes a [`Bundle`], one answer at a time.
#[derive(Debug)]
pub struct BundleWriter<W>(W);

impl<W: Write> BundleWriter<W> {
    /// Writes the question. The arguments are the fields of a [`Bundle`].
    pub fn new(
        mut out: W,
        subject: &str,
        about: impl IntoIterator<Item: Display>,
        since: Option<&str>,
    ) -> io::Result<Self> {
        writeln!(
            out,
            "{{\"tracer_recording\":2}}\nsubject {}",
            printable(subject)
        )?;
        for subject in about {
            writeln!(out, "about {}", word(&subject.to_string()))?;
        }
        if let Some(since) = since {
            writeln!(out, "since {}", printable(since))?;
        }
        Ok(Self(out))
    }

    /// Writes the answer of a node. Whatever the text has, it stays inside that answer.
    pub fn answer(&mut self, node: &str, addresses: &[IpAddr], text: &str) -> io::Result<()> {
        write!(self.0, "answer {} {}", word(node), text.lines().count())?;
        addresses
            .iter()
            .try_for_each(|address| write!(self.0, " {address}"))?;
        writeln!(self.0)?;
        text.lines().try_for_each(|line| writeln!(self.0, "{line}"))
    }

    /// Writes what the plugin has read in the API server, unless that is nothing.
    pub fn directory(&mut self, directory: &Directory) -> io::Result<()> {
        if *directory == Directory::default() {
            return Ok(());
        }
        writeln!(
            self.0,
            "directory {}",
            plain_json(serde_json::to_string(directory)?)
        )
    }

    /// What it writes to.
    pub const fn get_mut(&mut self) -> &mut W {
        &mut self.0
    }

    /// Writes the nodes without an answer, and the last line.
    pub fn finish(mut self, nodes: &Nodes) -> io::Result<W> {
        for Unanswered {
            node,
            reason,
            not_ready,
        } in &nodes.unanswered
        {
            let node = word(node);
            writeln!(
                self.0,
                "unanswered {node} {}",
                printable(&reason.to_string())
            )?;
            write!(self.0, "unanswered-kind {node} {}", reason.kind())?;
            match reason {
                NoAnswer::Late { seconds } => write!(self.0, " seconds={seconds}")?,
                NoAnswer::NoRoute(_) => write!(self.0, " no-route")?,
                _ => {}
            }
            writeln!(self.0, "{}", if *not_ready { " not-ready" } else { "" })?;
        }
        for node in &nodes.left_out {
            writeln!(self.0, "left-out {}", word(node))?;
        }
        writeln!(self.0, "end")?;
        self.0.flush()?;
        Ok(self.0)
    }
}

/// A name as one printable word.
fn word(name: &str) -> String {
    printable(if name.is_empty() { "?" } else { name }).replace(' ', "_")
}

/// Removes so many lines from the start of a text, if it has them.
fn take<'a>(text: &mut &'a str, lines: usize) -> Option<&'a str> {
    let mut all = text.split_inclusive('\n');
    let length = (0..lines).try_fold(0, |length, _| Some(length + all.next()?.len()))?;
    let taken;
    (taken, *text) = text.split_at(length);
    Some(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_with_the_same_types() {
        let error = || "error dialing backend: i/o timeout".to_owned();
        let with_details = [
            NoAnswer::Late { seconds: 9 },
            NoAnswer::Failed(error()),
            NoAnswer::Unreachable(error()),
            NoAnswer::NoRoute("(redacted)".into()),
        ];
        let unanswered = |(number, reason)| Unanswered {
            node: format!("n{number}"),
            reason,
            not_ready: number == 3,
        };
        let nodes = Nodes {
            unanswered: with_details
                .into_iter()
                .chain(NoAnswer::PLAIN)
                .enumerate()
                .map(unanswered)
                .collect(),
            left_out: vec!["x\nend".into()],
            ..Nodes::default()
        };
        let mut writer = BundleWriter::new(Vec::new(), "pod\nend", ["all"], Some("1h")).unwrap();
        writer
            .answer("a", &[[10, 0, 0, 1].into()], "end\nanswer b 0")
            .unwrap();
        let text = String::from_utf8(writer.finish(&nodes).unwrap()).unwrap();
        let bundle = Bundle::parse(&text).unwrap();
        assert_eq!(bundle.unanswered, nodes.unanswered);
        assert_eq!(nodes.down(), ["n2", "n3"].into());
        assert_eq!(
            (bundle.about, bundle.since, bundle.left_out),
            (vec!["all"], Some("1h"), vec![r"x\nend"])
        );
        let [answer] = &bundle.answers[..] else {
            panic!("{text}")
        };
        assert_eq!(
            (answer.node, answer.addresses.len(), answer.text),
            ("a", 1, "end\nanswer b 0\n")
        );
    }

    #[test]
    fn an_older_file_has_the_missing_route_only_in_its_sentence() {
        for kind in [None, Some("unreachable")] {
            let reason =
                |error| unanswered("n", &format!("error dialing backend: {error}"), kind).reason;
            assert!(matches!(reason("no route to host"), NoAnswer::NoRoute(_)));
            assert!(matches!(reason("i/o timeout"), NoAnswer::Unreachable(_)));
        }
    }

    #[test]
    fn a_sentence_without_a_kind_keeps_its_meaning_and_its_words() {
        for (sentence, kind) in [
            ("it did not answer within 5 s", "unreachable"),
            ("it did not answer within 4 s", "late"),
            ("error dialing backend: no route to host", "unreachable"),
            ("error dialing backend: connection refused", "failed"),
            ("its agent is of an older release", "older_agent"),
        ] {
            let reason = unanswered("n", sentence, None).reason;
            assert_eq!((reason.kind(), &*reason.to_string()), (kind, sentence));
        }
        let newer = unanswered("n", "it is asleep", Some("asleep not-ready"));
        assert_eq!((newer.reason.kind(), newer.not_ready), ("failed", true));
    }
}
