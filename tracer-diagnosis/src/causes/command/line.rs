//! A command line: a program, its arguments, and what it needs in order to run.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a program needs, beyond an unprivileged container with the usual network tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing else.
    Nothing,
    /// `CAP_NET_ADMIN`, even to look.
    NetAdmin,
    /// The node's root directory, because the image of debug pods lacks the program, or it must be the node's own.
    NodeRoot,
    /// These files of the node, which are its last arguments.
    NodeFiles(&'static [&'static str]),
}

/// A program and its needs.
#[derive(Clone, Copy, Debug)]
pub struct Program(pub &'static str, pub Needs);

impl Program {
    /// nft(8).
    pub const NFT: Self = Self("nft", Needs::NetAdmin);
    /// bpftool(8).
    pub const BPFTOOL: Self = Self("bpftool", Needs::NodeRoot);

    /// The program with these arguments, which are already quoted for a shell.
    pub fn with(self, arguments: impl Into<String>) -> Line {
        Line {
            program: self.0.to_owned(),
            arguments: arguments.into(),
            needs: self.1,
        }
    }
}

/// A program with its arguments. In JSON it is one string. A line that is made from a string needs nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Line {
    pub(super) program: String,
    /// Quoted for a shell. Further commands of a pipe or list may follow.
    pub(super) arguments: String,
    pub(super) needs: Needs,
}

impl Line {
    /// Pipes the output into a filter that needs nothing, such as `grep`. Not for a program with [`Needs::NodeFiles`].
    #[must_use]
    pub fn pipe(mut self, filter: &str) -> Self {
        let space = if self.arguments.is_empty() { "" } else { " " };
        self.arguments = format!("{}{space}| {filter}", self.arguments);
        self
    }

    /// The line as the arguments of another program, which must get all parts of a list or pipe.
    pub(super) fn as_arguments(&self) -> String {
        let text = self.to_string();
        if text.contains(['|', ';', '&']) {
            format!("sh -c {}", tracer_model::text::argument(&text))
        } else {
            text
        }
    }

    /// The line for a debug pod on the node, which has the node's root directory at `/host`.
    pub(super) fn in_debug_pod(self) -> Self {
        match self.needs {
            Needs::Nothing | Needs::NetAdmin => self,
            Needs::NodeRoot => format!("chroot /host {}", self.as_arguments()).into(),
            Needs::NodeFiles(files) => {
                let line = Self {
                    needs: Needs::Nothing,
                    ..self
                }
                .to_string();
                files
                    .iter()
                    .fold(line, |line, file| format!("{line} /host{file}"))
                    .into()
            }
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.program)?;
        if !self.arguments.is_empty() {
            write!(f, " {}", self.arguments)?;
        }
        if let Needs::NodeFiles(files) = self.needs {
            write!(f, " {}", files.join(" "))?;
        }
        Ok(())
    }
}

impl From<&str> for Line {
    fn from(text: &str) -> Self {
        let (program, arguments) = text.split_once(' ').unwrap_or((text, ""));
        Self {
            program: program.to_owned(),
            arguments: arguments.to_owned(),
            needs: Needs::Nothing,
        }
    }
}

impl From<String> for Line {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<Line> for String {
    fn from(line: Line) -> Self {
        line.to_string()
    }
}
