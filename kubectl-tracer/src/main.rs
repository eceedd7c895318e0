//! `kubectl tracer`: finds the nodes that a question is about, collects the evidence of their agents, and judges it.

mod agents;
mod api;
mod args;
mod ask;
mod commands;
mod directory;
mod error;
mod explain;
mod flags;
mod help;
mod interrupt;
mod mcp;
mod notices;
mod output;
mod question;
mod subject;
mod watch;

use std::{env, path::Path, process};

use anyhow::Result;

use self::{
    api::ApiError,
    commands::complete,
    error::{Exit, Usage},
    output::say,
};

fn main() {
    let mut words: Vec<String> = env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let program = words.first().map(Path::new).and_then(Path::file_stem);
    if program.is_some_and(|name| name == complete::PROGRAM) {
        words.insert(1, complete::COMMAND.to_owned());
    }
    process::exit(
        run(words.get(1..).unwrap_or_default()).map_or_else(|error| report(&error), |()| 0),
    );
}

fn run(words: &[String]) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(interrupt::run(commands::run(words)));
    // After a signal, a thread may still wait for stdin or stdout.
    runtime.shutdown_background();
    result
}

/// Prints the error, and returns the exit code.
fn report(error: &anyhow::Error) -> i32 {
    if let Some(Exit(code)) = error.downcast_ref() {
        return *code;
    }
    match error
        .downcast_ref::<ApiError>()
        .filter(|error| error.is_general())
    {
        Some(general) => say(general),
        None => say(format!("{error:#}")),
    }
    if error.is::<Usage>() { 2 } else { 1 }
}
