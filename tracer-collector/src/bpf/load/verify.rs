//! Loads the programs in parallel, because the verifier takes most of an agent's start time and uses one CPU per program.

use std::{
    collections::HashMap,
    fs::{self, OpenOptions},
    io::{self, ErrorKind, Write as _},
    path::Path,
    sync::{Mutex, PoisonError},
    thread,
};

use anyhow::{Context as _, Result, anyhow};
use aya::{
    Btf, Ebpf,
    programs::{FExit, Program, ProgramError},
};
use aya_obj::btf::{BtfType, Func, FuncLinkage, Ptr};

use crate::bpf::{features::Features, mechanisms::sends, obstacle, refusal};

/// At most this many CPUs of a node are used.
const THREADS: usize = 4;

/// The programs that take longest to verify, the slowest last. They are loaded first, so that all threads end
/// at about the same time.
const SLOWEST: [&str; 8] = [
    "tcp_state_again",
    "tcp_state",
    "count_drops",
    "udpv6_sent",
    "udp_sent",
    "dns_ingress",
    "dns_egress",
    "kfree_skb",
];

/// Results of the verifier, by program.
pub(super) type Verdicts = HashMap<String, Result<()>>;

/// Loads the programs of those names.
pub(super) fn all(ebpf: &mut Ebpf, names: &[&str], features: &Features) -> Verdicts {
    let of_name = |(name, _): &(&str, &mut Program)| names.contains(name);
    let mut programs: Vec<_> = ebpf.programs_mut().filter(of_name).collect();
    // The threads take programs from the end of the list.
    programs.sort_by_key(|(name, _)| SLOWEST.iter().position(|slow| slow == name));
    let programs = Mutex::new(programs);
    let next = || {
        programs
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop()
    };
    let rest = || {
        let verdict = |(name, program): (&str, &mut Program)| {
            let verdict = match program {
                Program::FExit(program) => load_send(name, program, features),
                other => load(name, other),
            };
            (name.to_owned(), verdict)
        };
        std::iter::from_fn(next).map(verdict).collect::<Verdicts>()
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let beside: Vec<_> = (1..threads.min(THREADS))
            .filter_map(|_| thread::Builder::new().spawn_scoped(scope, rest).ok())
            .collect();
        let mut verdicts = rest();
        for thread in beside {
            // If a thread has panicked, its programs are loaded again later, one by one.
            verdicts.extend(thread.join().unwrap_or_default());
        }
        verdicts
    })
}

/// Loads a program that is bound to a function of the kernel.
fn load_send(name: &str, program: &mut FExit, features: &Features) -> Result<()> {
    let function = sends().find(|(program, _)| *program == name);
    let (_, function) = function.with_context(|| format!("{name} has no function"))?;
    let id = features.function_id(function);
    let id = id.with_context(|| format!("this kernel has no function {function}"))?;
    match program.load(function, &only_function(function, id)) {
        // This is reported only if the hook's other programs load, so it is the type of program that is refused.
        Err(ProgramError::LoadError {
            io_error,
            verifier_log,
        }) if verifier_log.to_string().trim().is_empty() => Err(anyhow!(io_error).context(
            format!("the kernel does not accept the fexit program {name}"),
        )),
        result => result.map_err(|error| explain(name, error)),
    }
}

/// Type information that has only this function, under this id. aya needs the kernel's BTF only to look up the id, and
/// parsing all of it would slow every start.
fn only_function(name: &str, id: u32) -> Btf {
    let mut btf = Btf::new();
    let function = Func::new(btf.add_string(name), 0, FuncLinkage::Global);
    // Ids count up from 1.
    for _ in 1..id {
        btf.add_type(BtfType::Ptr(Ptr::new(0, 0)));
    }
    btf.add_type(BtfType::Func(function));
    btf
}

/// Loads one program.
pub(super) fn load(name: &str, program: &mut Program) -> Result<()> {
    let result = match program {
        Program::RawTracePoint(program) => program.load(),
        Program::CgroupSkb(program) => program.load(),
        Program::CgroupSockAddr(program) => program.load(),
        _ => Err(ProgramError::UnexpectedProgramType),
    };
    result.map_err(|error| explain(name, error))
}

/// Makes an error from the last line of the verifier's log, and writes the whole log to a file.
fn explain(name: &str, error: ProgramError) -> anyhow::Error {
    let ProgramError::LoadError {
        io_error,
        verifier_log,
    } = error
    else {
        return anyhow!(error).context(format!("cannot load the eBPF program {name}"));
    };
    let log = verifier_log.to_string();
    if log.trim().is_empty() {
        let error = anyhow!(io_error).context(format!("cannot load the eBPF program {name}"));
        return refusal::explain(error, refusal::LOADING);
    }
    let path = std::env::temp_dir().join(format!("tracer-verifier-{name}.log"));
    let said = log
        .lines()
        .rev()
        .find(|l| {
            !l.starts_with("processed")
                && !l.starts_with("verification time")
                && !l.starts_with("stack depth")
                && !l.starts_with("subprog ")
                && !l.trim().is_empty()
        })
        .unwrap_or_default()
        .to_owned();
    let kept = match write_private(&path, &log) {
        Ok(()) => format!(" (its log: {})", path.display()),
        Err(_) => String::new(), // the log's last line must be enough
    };
    let (obstacle, meaning) = refusal::of_verifier(&said).unzip();
    let meaning = meaning.map_or(String::new(), |meaning| format!(": {meaning}"));
    let why = format!("the verifier refuses the eBPF program {name}: {said}{meaning}{kept}");
    obstacle::error(obstacle, why)
}

/// Writes to a new file, never to one that somebody else put there.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .open(path)?
        .write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use aya_obj::btf::BtfKind;

    use super::*;
    use crate::bpf::btf::{self, VMLINUX};

    #[test]
    fn minimal_btf_gives_the_same_function_id_as_kernel_btf() {
        let Ok(kernel) = Btf::from_sys_fs() else {
            crate::skip::skip("the BTF of this kernel cannot be read");
            return;
        };
        let features = Features::resolve(&btf::Btf::open(VMLINUX).unwrap());
        for (_, function) in sends() {
            let find = |btf: &Btf| btf.id_by_type_name_kind(function, BtfKind::Func).ok();
            let id = features.function_id(function);
            let found = id.and_then(|id| find(&only_function(function, id)));
            assert_eq!(found, find(&kernel), "{function}");
        }
    }
}
