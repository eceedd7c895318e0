//! The commands, and the binary's main function: arguments in, exit code out. That is part of the library, because in main.rs
//! the async code of the commands would be compiled twice, for the library and for the binary.

mod calls;
mod doctor;
mod each;
mod events;
mod fetch;
mod history;
mod look;
mod man;
mod record;
mod report;
mod stream;
mod top;
mod trace;
mod usage;
mod watch;
mod why;

use std::{
    io::{self, Write as _},
    process::ExitCode,
};

use anyhow::{Context as _, Result};
use tracer_collector::bpf::{
    btf::{self, Btf},
    reasons::Reasons,
};
use tracer_collector::sys;
use tracer_diagnosis::complaint::explain;
use tracer_top::held_log;
use tracing_subscriber::{EnvFilter, filter::LevelFilter};

use crate::{
    agent,
    config::{
        self, CallsConfig, Config, EventsConfig, File, LogFormat, Logging, RecordConfig, TopConfig,
        UsageError, WhyConfig,
        args::{Cli, Command},
    },
};

/// Runs the command that the process's arguments name.
pub fn main() -> ExitCode {
    sys::keep_memory_together();
    sys::resolve_without_plugins();
    let cli = match usage::parse() {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    match run(cli) {
        Ok(code) => code,
        Err(error) => {
            // Not eprintln!: it panics where stderr is full or closed.
            let _ = writeln!(io::stderr(), "tracer: {error:#}");
            ExitCode::from(if error.is::<UsageError>() { 2 } else { 1 })
        }
    }
}

fn run(cli: Cli) -> Result<ExitCode> {
    let file = File::load(cli.global.config.as_ref())?;
    let logging = Logging::new(&cli.global, &file);
    log_to_stderr(logging);
    match cli.command {
        Command::Agent(args) => {
            let config = Config::agent(&args, &file)?;
            if config::only_prints(&args, &file) {
                if let Ok(btf) = Btf::open(btf::VMLINUX) {
                    Reasons::resolve(&btf).apply(&config.collector.drop_reasons.0);
                }
                print(config::origins::describe(std::env::args_os(), &config, &file)?.as_bytes())?;
                return Ok(ExitCode::SUCCESS);
            }
            if config.detach_all {
                print(agent::detach_all(&config)?.as_bytes())?;
                return Ok(ExitCode::SUCCESS);
            }
            runtime()?.block_on(agent::run(config, logging.format))?;
        }
        Command::Top(args) => {
            runtime()?.block_on(top::run(TopConfig::new(&args, &file)?))?;
        }
        Command::Events(args) => {
            runtime()?.block_on(events::run(EventsConfig::new(&args, &file)))?;
        }
        Command::Why(args) => {
            return runtime()?.block_on(why::run(WhyConfig::new(&args, &file)?));
        }
        Command::Calls(args) => {
            let config = CallsConfig::new(&args, &file)?;
            match config.duration {
                Some(time) => runtime()?.block_on(each::follow(&config, time))?,
                None => print(runtime()?.block_on(calls::run(&config))?.as_bytes())?,
            }
        }
        Command::Explain { id } => {
            print(explain::text(id.as_deref()).map_err(UsageError)?.as_bytes())?;
        }
        Command::Record(args) => {
            let config = RecordConfig::new(&args, &file);
            print(runtime()?.block_on(record::run(&config))?.as_bytes())?;
        }
        Command::Report(args) => {
            let question = agent::report::Question {
                subjects: args.subjects.clone(),
                limit: args.limit(&file),
            };
            print(
                runtime()?
                    .block_on(report::run(args.agent(&file), question))?
                    .as_bytes(),
            )?;
        }
        Command::Trace(args) => trace::run(args.agent(&file), &runtime()?)?,
        Command::Look(args) => {
            let look = look::run(args.agent.agent(&file), &args.targets);
            print(runtime()?.block_on(look)?.as_bytes())?;
        }
        Command::Watch(args) => watch::run(args.agent(&file), &runtime()?)?,
        Command::Each(args) => {
            let agent = args.agent.agent(&file);
            runtime()?.block_on(each::relay(&agent, args.subjects, args.duration.0))?;
        }
        Command::Past { words, agent } => {
            let answer = runtime()?.block_on(calls::past(agent.agent(&file), &words))?;
            print((serde_json::to_string(&answer)? + "\n").as_bytes())?;
        }
        Command::History { words, agent } => {
            let answer = runtime()?.block_on(history::run(&agent.agent(&file), &words))?;
            print((serde_json::to_string(&answer)? + "\n").as_bytes())?;
        }
        Command::Doctor(args) => {
            let (text, code) = doctor::run(&args, &file, &runtime()?)?;
            print(text.as_bytes())?;
            return Ok(code);
        }
        Command::Completions { shell } => print(&man::completions(shell))?,
        Command::Man => print(&man::page()?)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Two threads are enough, however many CPUs the node has.
fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")
}

/// Prints to stdout. If the reader closes the pipe, it has read enough: that is no error.
fn print(bytes: &[u8]) -> Result<()> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other.context("cannot write to stdout"),
    }
}

fn log_to_stderr(logging: Logging) {
    let level: LevelFilter = logging.level.into();
    // aya logs much at the level debug. tracer itself reports why aya's probes of the kernel fail, and the errors of the
    // clients of Kubernetes and Prometheus.
    let filter = EnvFilter::new(format!(
        "{level},aya=warn,aya::kernel_features=off,aya_obj=warn,hyper=warn,kube=off,kube_client=off,\
         kube_runtime=off,rustls=warn,rustls_platform_verifier=off,tower=warn"
    ));
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| held_log::Stderr)
        // Reporting a closed stderr on stderr would panic.
        .log_internal_errors(false)
        .with_target(false);
    match logging.format {
        LogFormat::Json => builder.json().init(),
        LogFormat::Text => builder.with_ansi(false).init(),
    }
}
