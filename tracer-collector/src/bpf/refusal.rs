//! Explains why bpf(2) is refused although the agent has the capabilities: the kernel's error number does not show it.

use std::{fs, io, os::fd::OwnedFd};

use anyhow::{Context as _, Error, Result, anyhow};

use super::obstacle::{self, Obstacle};
use crate::sys;

/// The message if a seccomp filter refuses bpf(2). The names of the commands follow it.
const BY_FILTER: &str = "a seccomp filter is in force on this process and forbids";

/// The message if the verifier refuses to let programs read kernel memory, which all hooks need. The check is
/// `security_locked_down(LOCKDOWN_BPF_READ_KERNEL)` (`bpf_base_func_proto`, kernel/bpf/helpers.c), and security modules may
/// also fail it by rules of their own.
const NO_READS: &str =
    "the kernel lets no program read its memory, as under lockdown=confidentiality";

/// A command of bpf(2), by name (include/uapi/linux/bpf.h).
pub type Command = (u32, &'static str);

/// The commands that are needed to create maps and load programs.
pub const LOADING: &[Command] = &[
    (0, "BPF_MAP_CREATE"),
    (2, "BPF_MAP_UPDATE_ELEM"),
    (sys::BPF_PROG_LOAD, "BPF_PROG_LOAD"),
    (22, "BPF_MAP_FREEZE"),
];
/// The commands that are needed to run programs that are attached to nothing.
const RUNNING: &[Command] = &[(sys::BPF_PROG_TEST_RUN, "BPF_PROG_TEST_RUN")];

/// If the error is a refusal of one of these commands, adds what has refused it.
pub fn explain(error: Error, commands: &[Command]) -> Error {
    if !is_refusal(&error) {
        return error;
    }
    let mut forbidden = Vec::new();
    for (command, name) in commands {
        // The answer is not the kernel's, so something in front of the kernel blocks the command.
        if !sys::reaches_bpf(*command) {
            forbidden.push(*name);
        }
    }
    let (obstacle, who) = by_whom(&forbidden, seccomp_filter());
    obstacle::error(obstacle, format!("{error:#}: {who}"))
}

/// Names what refused bpf(2). `forbidden`: commands that never reach the kernel; `filter`: a seccomp filter is in force.
fn by_whom(forbidden: &[&str], filter: bool) -> (Option<Obstacle>, String) {
    let commands = forbidden.join(", ");
    match (forbidden, filter) {
        ([], _) => (
            None,
            "the capabilities are held, and no seccomp filter is in the way, so a security module (SELinux, \
             AppArmor) or the kernel's lockdown forbids it"
                .to_owned(),
        ),
        (_, true) => (
            Some(Obstacle::SeccompFilter),
            format!("{BY_FILTER} bpf(2) {commands}"),
        ),
        (_, false) => (
            None,
            format!("this kernel has no bpf(2) {commands}, or something in front of it keeps it"),
        ),
    }
}

fn is_refusal(error: &Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(|e| {
            [libc::EPERM, libc::EACCES, libc::ENOSYS]
                .map(Some)
                .contains(&e.raw_os_error())
        })
    })
}

/// Explains why the eBPF object cannot be loaded. The loader probes the kernel's features by loading programs. If it may
/// load none, it concludes that the kernel lacks every feature, and fails with a misleading error.
pub fn of_object(error: Error) -> Error {
    match try_load() {
        Err(why) => why,
        Ok(_) => error.context("cannot create the eBPF maps"),
    }
}

/// Why user space cannot run programs that are attached to nothing; `None` where it can, or where that cannot be tried.
pub fn of_running() -> Option<Error> {
    let program = try_load().ok()?;
    let error = sys::run_program(&program, &[]).err()?;
    let error = anyhow!(error).context("programs that tracer runs by itself cannot be run");
    Some(explain(error, RUNNING))
}

/// Loads a program that does nothing, of the same type as most of tracer's programs.
fn try_load() -> Result<OwnedFd> {
    sys::load_nothing().context("cannot load any eBPF program")
}

/// Explains the verifier's last line if the program may not read kernel memory: the verifier then does not know the helper.
/// The loader uses the older of the two helpers if the newer one is refused.
pub fn of_verifier(said: &str) -> Option<(Obstacle, &'static str)> {
    let refuses = said.contains("unknown func ") || said.contains("cannot use helper ");
    let reads = ["bpf_probe_read_kernel#", "bpf_probe_read#"];
    let is_read = reads.iter().any(|helper| said.contains(helper));
    (refuses && is_read).then_some((Obstacle::NoKernelReads, NO_READS))
}

/// True if a seccomp filter is in force on this process.
pub fn seccomp_filter() -> bool {
    fs::read_to_string("/proc/self/status").is_ok_and(|status| {
        status
            .lines()
            .any(|line| line.strip_prefix("Seccomp:").map(str::trim) == Some("2"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_probe_read_helper_means_kernel_reads_are_blocked() {
        for said in [
            "unknown func bpf_probe_read_kernel#113",
            "unknown func bpf_probe_read#4",
            "program of this type cannot use helper bpf_probe_read_kernel#113",
        ] {
            let meaning = Some((Obstacle::NoKernelReads, NO_READS));
            assert_eq!(of_verifier(said), meaning, "{said}");
        }
        for said in [
            "unknown func bpf_loop#181",
            "R1 type=scalar expected=fp; call bpf_probe_read_kernel#113",
            "",
        ] {
            assert_eq!(of_verifier(said), None, "{said}");
        }
    }

    #[test]
    fn seccomp_is_blamed_only_if_it_refused_a_command() {
        let blame = |forbidden: &[&str], filter| by_whom(forbidden, filter);
        // A filter that lets bpf(2) through has refused nothing.
        for filter in [true, false] {
            let (obstacle, module) = blame(&[], filter);
            assert_eq!(obstacle, None);
            assert!(module.contains("security module"), "{module}");
            assert!(!module.contains(BY_FILTER), "{module}");
        }
        let (obstacle, filtered) = blame(&["BPF_PROG_LOAD"], true);
        assert_eq!(obstacle, Some(Obstacle::SeccompFilter));
        assert!(filtered.starts_with(BY_FILTER) && filtered.ends_with("BPF_PROG_LOAD"));
        let (obstacle, absent) = blame(&["BPF_PROG_LOAD"], false);
        assert_eq!(obstacle, None);
        assert!(!absent.contains("seccomp"));
    }

    #[test]
    fn another_error_stays_as_it_is() {
        let error = || Error::from(io::Error::from_raw_os_error(libc::E2BIG));
        let told = explain(error(), LOADING);
        assert_eq!(format!("{told:#}"), format!("{:#}", error()));
    }
}
