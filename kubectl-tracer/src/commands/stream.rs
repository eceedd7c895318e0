//! Runs one command in one pod, and prints its output as it arrives.

use std::{
    io::{self, IsTerminal as _, Read as _, Write as _},
    mem, thread,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use crossterm::terminal;
use serde_json::Value;
use tokio::{
    sync::mpsc,
    time::{Instant, interval, timeout},
};

use crate::{
    agents,
    api::{
        Api, ApiError,
        exec::{Event, Input, PodName, Session},
    },
    args::{Args, Format},
    error::Exit,
    interrupt::Cleanup,
    output::{announce, filter::Filter, formats, print, to_stderr},
};

const CTRL_C: u8 = 3;
/// Time that the command has to end after Ctrl-C.
const GRACE: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(200);
const PING: Duration = Duration::from_secs(20);
/// Most output that is held for a conversion.
const MAX_HELD: usize = 64 << 20;
/// Makes `tracer events` end with its connection. Agents of the first release do not know it.
pub const END_WITH_STDIN: &str = "--end-with-stdin";

/// What happens to stdout.
#[derive(Clone, Copy, PartialEq)]
enum Conversion {
    None,
    /// From JSON.
    Yaml,
    /// From one JSON object in each line.
    YamlDocuments,
    /// From text.
    CodeBlock,
    /// From the agent's Markdown.
    Tables,
}

/// A command of tracer.
pub struct Command {
    pub arguments: Vec<String>,
    conversion: Conversion,
    has_terminal: bool,
}

impl Command {
    /// `before` goes between the command and the user's flags.
    pub fn new(args: &Args, before: &[String]) -> Self {
        let name = args.command.as_str();
        let is_timeline = args.past().is_some();
        let (output, conversion) = match (args.format(), name) {
            (Format::Yaml, "events") => (Some("json"), Conversion::YamlDocuments),
            (Format::Yaml, _) => (Some("json"), Conversion::Yaml),
            (Format::Markdown, "why") if is_timeline => (Some("markdown"), Conversion::Tables),
            (Format::Markdown, _) => (Some("text"), Conversion::CodeBlock),
            // An older agent has no wide text, and a timeline needs none.
            (Format::Wide, _) => (Some("text"), Conversion::None),
            (Format::Text | Format::Json, _) => (args.value("--output"), Conversion::None),
        };
        let is_live = matches!(name, "top" | "events") && conversion == Conversion::None;
        let has_terminal = is_live && io::stdin().is_terminal() && io::stdout().is_terminal();
        let mut arguments = vec![name.to_owned()];
        if name == "events" && !has_terminal {
            // It ends the command in an older agent after the plugin has ended. A later --for wins.
            arguments.push("--for=1h".into());
        }
        arguments.extend([before, &args.passed].concat());
        arguments.extend(
            output
                .into_iter()
                .flat_map(|format| ["--output", format])
                .map(str::to_owned),
        );
        Self {
            arguments,
            conversion,
            has_terminal,
        }
    }

    /// Fails with the command's exit code, unless that is 0.
    pub async fn run(&self, api: &Api, pod: &PodName) -> Result<()> {
        let mut arguments = self.arguments.clone();
        let mut input = if self.has_terminal {
            Input::Terminal
        } else {
            Input::None
        };
        if input == Input::None && arguments[0] == "events" {
            let probe = ["events", END_WITH_STDIN, "--help"].map(str::to_owned);
            if api
                .run(pod, &probe, MAX_HELD)
                .await
                .map_err(|error| failed(pod, error))?
                .code
                == 0
            {
                arguments.push(END_WITH_STDIN.into());
                input = Input::Pipe;
            }
        }
        let session = api
            .patiently(async || Session::start(api, pod, &arguments, input).await)
            .await;
        let mut session = session.map_err(|error| failed(pod, error))?;
        let code = if self.has_terminal && session.is_through_kubectl() {
            // It restores the terminal if a signal ends kubectl.
            let _screen = Screen::new(false)?;
            self.piped(&mut session).await
        } else if self.has_terminal {
            self.on_terminal(&mut session).await
        } else {
            self.piped(&mut session).await
        };
        Exit::with(code.map_err(|error| {
            error
                .downcast()
                .map_or_else(|other| other, |error| failed(pod, error))
        })?)
    }

    async fn piped(&self, session: &mut Session) -> Result<i32> {
        let (mut stdout, mut stderr, mut held) =
            (Filter::default(), Filter::default(), String::new());
        let mut pings = tokio::time::interval_at(Instant::now() + PING, PING);
        loop {
            let event = tokio::select! {
                event = session.next() => event?,
                _ = pings.tick() => {
                    session.ping().await;
                    continue;
                }
            };
            match event {
                Event::Stderr(bytes) => to_stderr(&stderr.push(&bytes)),
                Event::Stdout(bytes) => {
                    held += &stdout.push(&bytes);
                    ensure!(held.len() <= MAX_HELD, "the agent's answer is too large");
                    let complete = match self.conversion {
                        Conversion::None => held.len(),
                        Conversion::YamlDocuments => held.rfind('\n').map_or(0, |end| end + 1),
                        Conversion::Yaml | Conversion::CodeBlock | Conversion::Tables => 0,
                    };
                    if complete > 0 {
                        let rest = held.split_off(complete);
                        self.print(&mem::replace(&mut held, rest)).await?;
                    }
                }
                Event::Exit(code) => return self.print(&held).await.map(|()| code),
            }
        }
    }

    /// Converts and prints output that has passed a [`Filter`].
    pub async fn print(&self, text: &str) -> Result<()> {
        let yaml = |json: &str| {
            formats::yaml(&serde_json::from_str::<Value>(json).context("the agent sent no JSON")?)
        };
        let converted = match self.conversion {
            _ if text.is_empty() => return Ok(()),
            Conversion::None => text.to_owned(),
            Conversion::Yaml => yaml(text)?,
            Conversion::YamlDocuments => text
                .lines()
                .map(|line| Ok(format!("---\n{}", yaml(line)?)))
                .collect::<Result<_>>()?,
            Conversion::CodeBlock => formats::fenced(text),
            Conversion::Tables => formats::only_tables(text),
        };
        print(converted).await
    }

    /// Keys go to the command, also Ctrl-C. Only so does it end in the pod too.
    async fn on_terminal(&self, session: &mut Session) -> Result<i32> {
        let mut cleanup = Cleanup::new()?;
        let mut screen = Screen::new(self.arguments[0] == "top")?;
        let ended = cleanup.until_signal(screen.relay(session)).await;
        if ended.is_err() {
            let _ = timeout(GRACE, async {
                session.write(&[CTRL_C]).await;
                while let Ok(Event::Stdout(_) | Event::Stderr(_)) = session.next().await {}
            })
            .await;
        }
        ended
    }
}

fn failed(pod: &PodName, error: ApiError) -> anyhow::Error {
    match error {
        ApiError::Forbidden(message) => agents::cannot_exec(pod, &message),
        error => anyhow::Error::new(error).context(format!(
            "cannot run tracer in the pod {}/{}",
            pod.namespace, pod.name
        )),
    }
}

/// The user's terminal in raw mode. Dropping it restores the terminal.
struct Screen(Filter);

impl Screen {
    fn new(may_draw: bool) -> Result<Self> {
        #[cfg(windows)]
        crossterm::ansi_support::supports_ansi();
        announce();
        terminal::enable_raw_mode().context("cannot use the terminal")?;
        Ok(Self(Filter::for_terminal(may_draw)))
    }

    async fn relay(&mut self, session: &mut Session) -> Result<i32> {
        let (mut keys, mut ticks) = (keys(), interval(TICK));
        let (mut size, mut pinged_at, mut interrupted_at) = (None, Instant::now(), None);
        loop {
            tokio::select! {
                event = session.next() => match event? {
                    Event::Stdout(bytes) | Event::Stderr(bytes) => print(self.0.push(&bytes)).await?,
                    Event::Exit(code) => return Ok(code),
                },
                Some(keys) = keys.recv() => {
                    interrupted_at = interrupted_at.or(keys.contains(&CTRL_C).then(Instant::now));
                    session.write(&keys).await;
                }
                _ = ticks.tick() => {
                    if interrupted_at.is_some_and(|at| at.elapsed() > GRACE) {
                        return Ok(130);
                    }
                    // Windows has no signal for a new size.
                    if let Some(new) = terminal::size().ok().filter(|new| Some(*new) != size) {
                        size = Some(new);
                        session.resize(new).await;
                    }
                    if pinged_at.elapsed() > PING {
                        pinged_at = Instant::now();
                        session.ping().await;
                    }
                }
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // These fail only if the terminal is gone.
        let _ = io::stdout()
            .write_all(self.0.finish().as_bytes())
            .and_then(|()| io::stdout().flush());
        let _ = terminal::disable_raw_mode();
    }
}

fn keys() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(16);
    thread::spawn(move || {
        let mut buffer = [0; 256];
        while let Ok(count @ 1..) = io::stdin().read(&mut buffer)
            && sender.blocking_send(buffer[..count].to_vec()).is_ok()
        {}
    });
    receiver
}
