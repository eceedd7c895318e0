//! The config file.

use std::{path::Path, sync::LazyLock, time::Duration};

use super::assert_plain;
use crate::config::{
    Config, File, TopConfig,
    args::{AgentArgs, Cli, Command, TopArgs},
};

/// The file of `--config`, and what the commands make of it.
pub(super) fn file(bytes: &[u8]) -> bool {
    static AGENT: LazyLock<AgentArgs> = LazyLock::new(|| match command("agent") {
        Command::Agent(args) => *args,
        _ => unreachable!("it is the agent's"),
    });
    static TOP: LazyLock<TopArgs> = LazyLock::new(|| match command("top") {
        Command::Top(args) => *args,
        _ => unreachable!("it is top's"),
    });

    let text = String::from_utf8_lossy(bytes);
    let file = match File::parse(&text, Path::new("tracer.toml")) {
        Ok(file) => file,
        Err(error) => {
            // One line, on the terminal of who starts it.
            let error = error.to_string();
            assert_plain(&error);
            assert!(!error.contains('\n'), "{error:?}");
            return false;
        }
    };
    if let Ok(Config {
        collector: settings,
        ..
    }) = Config::agent(&AGENT, &file)
    {
        assert!(!settings.dns_ports.is_empty() && !settings.dns_ports.contains(&0));
        assert!(settings.window >= Duration::from_secs(1) && settings.max_pods > 0);
        assert!(settings.dns_timeout > Duration::ZERO && !settings.node.is_empty());
    }
    if let Ok(config) = TopConfig::new(&TOP, &file) {
        assert!(config.interval > Duration::ZERO);
    }
    true
}

fn command(name: &str) -> Command {
    let cli = Cli::read(["tracer", name]);
    cli.expect("it needs no flag").command
}
