//! Commands that change kernel settings.

use tracer_model::platform::Platform;

use super::{Action, Command, Shell};
use crate::evidence::Evidence;
use crate::words::argument;

/// A kernel setting that should have another value.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// Its name for sysctl(8).
    pub name: &'a str,
    /// The value that explained the failures, if it is known.
    pub from: Option<u64>,
    /// The value that ends them.
    pub to: u64,
}

impl<'a> Wanted<'a> {
    /// A switch that was off.
    pub const fn on(name: &'a str) -> Self {
        Self {
            name,
            from: Some(0),
            to: 1,
        }
    }
}

/// `sysctl -w a=1 b=2`.
fn write<'a>(settings: impl Iterator<Item = (&'a str, u64)>) -> String {
    settings.fold("sysctl -w".to_owned(), |text, (name, value)| {
        format!("{text} {}={value}", argument(name))
    })
}

impl Command {
    /// Changes kernel settings. It only shows them if all are set already, or if a present value is not known.
    pub fn write_settings(settings: &[Wanted]) -> Self {
        let missing = || settings.iter().filter(|of| of.from != Some(of.to));
        let before: Option<Vec<_>> = missing().map(|of| Some((of.name, of.from?))).collect();
        let names: Vec<String> = settings.iter().map(|of| argument(of.name)).collect();
        let show = Self::check(format!("sysctl {}", names.join(" ")));
        match before {
            None => {
                let values: Vec<String> = settings.iter().map(|of| of.to.to_string()).collect();
                show.note(format!("it should show {}", values.join(", then ")))
            }
            Some(before) if before.is_empty() => show.note("it has the right value now"),
            Some(before) => Self::change(
                write(missing().map(|of| (of.name, of.to))),
                write(before.into_iter().rev()),
            ),
        }
    }

    /// The same for settings of the node, from their latest reading.
    pub fn set(evidence: &Evidence, settings: &[Wanted]) -> Self {
        let settings = settings.iter().map(|of| Wanted {
            from: evidence.facts().sysctl(of.name).or(of.from),
            ..*of
        });
        let command = Self::write_settings(&settings.collect::<Vec<_>>());
        match (command.action, evidence.counters.snapshot.platform) {
            (Action::Check, _) | (_, Platform::Linux) => command,
            (_, Platform::Talos) => {
                command.note("to keep it, add it to machine.sysctls in the configuration of Talos")
            }
            (_, Platform::Bottlerocket) => {
                command.note("to keep it, add it to Bottlerocket's settings.kernel.sysctl")
            }
        }
    }

    /// The same for a setting of the whole kernel, which a node in a container cannot change.
    pub fn set_for_kernel(evidence: &Evidence, settings: &[Wanted]) -> Self {
        let mut command = Self::set(evidence, settings);
        if evidence.counters.snapshot.shared_kernel {
            command.shell = Shell::Host;
        }
        command
    }
}
