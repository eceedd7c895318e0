//! Prints what the eBPF programs log, for work on the programs. They log only if they are built with their
//! feature `log` too.

use std::{thread, time::Duration};

use aya::Ebpf;
use aya_log::EbpfLogger;

/// How long a line may wait.
const INTERVAL: Duration = Duration::from_millis(100);

/// Prints all that the programs log until this process ends. Call it before they are loaded, because it
/// takes the map that they log to.
pub fn print(ebpf: &mut Ebpf) {
    let mut logger = match EbpfLogger::init(ebpf) {
        Ok(logger) => logger,
        Err(error) => {
            tracing::warn!("the eBPF programs are built without log lines: {error}");
            return;
        }
    };
    thread::spawn(move || {
        loop {
            logger.flush();
            thread::sleep(INTERVAL);
        }
    });
}
