//! `cargo xtask test`: all that must hold before a change goes in. Stops at the first stage that
//! fails, and reports how far it came.
//!
//! The end-to-end tests run on this kernel where it lets them, and the core of them in virtual
//! machines with other kernels; where this one does not, the machines alone prove the product.

mod bpf;
mod tally;

use std::{
    env, fs,
    io::{self, BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::{ArgAction, Args, builder::FalseyValueParser};

use tally::Tally;

use crate::{
    arch::Arch,
    build, dist,
    e2e::{self, Suite},
    ebpf,
    setup::{self, Tool},
    sh, vm,
};

/// What the end-to-end tests make their labs with.
const TOOLS: &[Tool] = &[
    Tool {
        program: "ip",
        package: "iproute2",
    },
    Tool {
        program: "tmux",
        package: "tmux",
    },
    Tool {
        program: "nft",
        package: "nftables",
    },
    Tool {
        program: "conntrack",
        package: "conntrack",
    },
    Tool {
        program: "ethtool",
        package: "ethtool",
    },
    Tool {
        program: "dnsmasq",
        package: "dnsmasq-base",
    },
    Tool {
        program: "dig",
        package: "bind9-dnsutils",
    },
    Tool {
        program: "dnsperf",
        package: "dnsperf",
    },
    Tool {
        program: "musl-gcc",
        package: "musl-tools",
    },
    Tool {
        program: "/usr/include/ares.h",
        package: "libc-ares-dev",
    },
    Tool {
        program: "runc",
        package: "runc",
    },
    Tool {
        program: "/usr/lib/cni/bridge",
        package: "containernetworking-plugins",
    },
    Tool {
        program: "bpftool",
        package: "bpftool",
    },
    Tool {
        program: "openssl",
        package: "openssl",
    },
];

/// The same, of packages that would start a daemon if they were installed.
const UNPACKED: &[Tool] = &[
    Tool {
        program: "prometheus",
        package: "prometheus",
    },
    Tool {
        program: "prometheus-alertmanager",
        package: "prometheus-alertmanager",
    },
    Tool {
        program: "containerd",
        package: "containerd",
    },
    Tool {
        program: "serf",
        package: "serf",
    },
];

/// Of these, what the machines want too.
const ETCD: &[Tool] = &[
    Tool {
        program: "etcd",
        package: "etcd-server",
    },
    Tool {
        program: "etcdctl",
        package: "etcd-client",
    },
];

/// What `cargo xtask test` takes.
#[derive(Args)]
pub struct Options {
    /// Leave out the core test in virtual machines with other kernels, which takes a minute where there is no
    /// hardware virtualisation; fail where only these could run the end-to-end tests
    #[arg(long)]
    no_vm: bool,
    /// Build the eBPF object again and compare it with the committed one; needs the eBPF toolchain
    #[arg(long, env = "CI", value_parser = FalseyValueParser::new(), action = ArgAction::SetTrue)]
    verify_object: bool,
    /// Run only the tests of these files, and those whose name contains one of these, without format check, lints
    /// and virtual machines (`cargo xtask vm -- FILTER` runs them there)
    filters: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let mut stages = Stages::default();
    let done = run_stages(&mut stages, options);
    stages.print();
    done
}

fn run_stages(stages: &mut Stages, options: &Options) -> Result<()> {
    let filters = &options.filters;
    let unfit = unfit_host()?;
    if let Some(why) = &unfit {
        ensure!(
            !options.no_vm,
            "end-to-end tests cannot run on this kernel ({why}); leave --no-vm away, and virtual \
             machines run them"
        );
        sh::step(format!(
            "end-to-end tests cannot run on this kernel ({why}): virtual machines run them"
        ));
    }
    // First, so that a failed download shows at once and not after the other stages.
    let machines = if unfit.is_some() || !options.no_vm && filters.is_empty() {
        Some(stages.run("kernels for virtual machines", || {
            vm::Kernels::ensure(Arch::HOST, &[])
        })?)
    } else {
        None
    };
    stages.run("setup", || {
        if filters.is_empty() {
            setup::lints::ensure()?;
        }
        if unfit.is_some() {
            // Nothing is installed: the machines fetch what they need, but for what the tests find in the cache.
            return setup::unpacked::ensure(ETCD);
        }
        setup::unpacked::ensure(UNPACKED)?;
        setup::unpacked::ensure(ETCD)?;
        setup::unpacked::busybox()?;
        let tools = [TOOLS, setup::kubernetes::TOOLS, dist::TOOLS].concat();
        setup::ensure_tools(&tools)?;
        setup::kubernetes::Kubernetes::ensure()?;
        Ok(())
    })?;
    if options.verify_object {
        stages.run("eBPF object", ebpf::verify_committed)?;
    }
    if filters.is_empty() {
        stages.run("format", || {
            sh::run(sh::cargo().args(["fmt", "--all", "--check"])).context("run `cargo fmt --all`")
        })?;
    } else {
        sh::step("only the named tests: format check and lints are left out");
    }
    stages.run("build", || build::build_for_tests(Arch::HOST))?;
    if filters.is_empty() {
        stages.run("clippy", || sh::run(&mut clippy()))?;
        stages.run("clippy eBPF", || sh::run(&mut clippy_ebpf()))?;
    }
    let mut tally = Tally::default();
    let tested = run_tests(stages, &mut tally, filters, unfit.is_none());
    let passed = tally.passed;
    stages.tally = Some(tally);
    tested?;
    let tested_binary = build::tested_binary(Arch::HOST);
    if let (Some(_), Some(machines)) = (&unfit, &machines) {
        let tests = match &filters[..] {
            [] => vm::Tests::Product,
            filters => vm::Tests::Named(filters),
        };
        return stages.run("end-to-end tests in virtual machines", || {
            machines.test(tests, &tested_binary)
        });
    }
    ensure!(
        passed > 0,
        "no test has such a name: {}",
        filters.join(", ")
    );
    if let Some(machines) = &machines {
        stages.run("core tests in virtual machines", || {
            machines.test(vm::Tests::Core, &tested_binary)
        })?;
    }
    Ok(())
}

/// Why the end-to-end tests cannot run on this kernel, if they cannot.
fn unfit_host() -> Result<Option<String>> {
    if !sh::is_root()? {
        return Ok(Some("they need root".to_owned()));
    }
    let status = fs::read_to_string("/proc/self/status").context("failed to read /proc")?;
    if !has_sys_admin(&status) {
        return Ok(Some("this root lacks CAP_SYS_ADMIN".to_owned()));
    }
    if let Some(why) = why_no_programs(bpf::can_read_kernel()) {
        return Ok(Some(why));
    }
    let needed = [
        BTF,
        // There in the host's network namespace only.
        "/proc/sys/net/ipv4/neigh/default/gc_thresh3",
    ];
    if let Some(path) = needed.iter().find(|path| !Path::new(path).exists()) {
        return Ok(Some(format!("there is no {path}")));
    }
    let types = fs::read(BTF).with_context(|| format!("failed to read {BTF}"))?;
    Ok((!has_drop_reasons(&types))
        .then(|| "before 5.18 kernels give no reasons for drops".to_owned()))
}

/// Why not, if so: a container's filter of system calls may refuse bpf(2), and lockdown the reading.
fn why_no_programs(reads: io::Result<bool>) -> Option<String> {
    match reads {
        Ok(true) => None,
        Ok(false) => {
            Some("it lets no program read its memory, as under lockdown=confidentiality".to_owned())
        }
        Err(error) => Some(format!("no eBPF program can be loaded: {error}")),
    }
}

/// The kernel's types.
const BTF: &str = "/sys/kernel/btf/vmlinux";

/// By the names of the kernel's types, each of which ends with a NUL.
fn has_drop_reasons(types: &[u8]) -> bool {
    types
        .split(|byte| *byte == 0)
        .any(|name| name == b"SKB_DROP_REASON_NETFILTER_DROP")
}

/// By the effective set in `/proc/self/status`.
fn has_sys_admin(status: &str) -> bool {
    /// `CAP_SYS_ADMIN` of `include/uapi/linux/capability.h`.
    const SYS_ADMIN: u64 = 1 << 21;
    status
        .lines()
        .find_map(|line| line.strip_prefix("CapEff:"))
        .and_then(|set| u64::from_str_radix(set.trim(), 16).ok())
        .is_some_and(|set| set & SYS_ADMIN != 0)
}

fn run_tests(
    stages: &mut Stages,
    tally: &mut Tally,
    filters: &[String],
    on_host: bool,
) -> Result<()> {
    stages.run("unit tests", || {
        let others = [
            "--workspace",
            "--exclude",
            "tracer-ebpf",
            "--exclude",
            "tests",
        ];
        cargo_test(&others, filters, tally)
    })?;
    if !on_host {
        return Ok(());
    }
    stages.run("end-to-end tests", || run_end_to_end(filters, tally))
}

/// Runs those on this kernel that fit the filters. A few that fail are run again.
fn run_end_to_end(filters: &[String], tally: &mut Tally) -> Result<()> {
    let suite = Suite::build(Arch::HOST, |binary| Ok(Command::new(binary)))?;
    let is_wanted =
        |test: &str| filters.is_empty() || filters.iter().any(|filter| e2e::fits(filter, test));
    let mut ours = Tally::default();
    let mut done = end_to_end(&suite.only(is_wanted), filters, &mut ours);
    let few = (1..=e2e::RUN_AGAIN).contains(&ours.failures.len());
    if done.is_err() && few && ours.open == 0 {
        sh::step(format!("run again: {}", ours.failures.join(", ")));
        let has_failed = |test: &str| ours.failures.iter().any(|failed| failed == test);
        let mut exact = vec!["--exact".to_owned()];
        exact.extend(ours.failures.iter().cloned());
        let mut again = Tally::default();
        done = end_to_end(&suite.only(has_failed), &exact, &mut again);
        ours.again(&again);
    }
    let ran = ours.passed > 0;
    *tally += ours;
    done?;
    ensure!(ran || !filters.is_empty(), "not one end-to-end test ran");
    Ok(())
}

/// Runs these tests, and the unit tests of their lab that libtest picks by these arguments. They change host-wide
/// settings, so one at a time.
fn end_to_end(suite: &Suite, of_lab: &[String], tally: &mut Tally) -> Result<()> {
    let one_at_a_time = "--test-threads=1";
    let of_lab = [&[one_at_a_time.to_owned()], of_lab].concat();
    let lab = ["--package", "tests", "--lib", "--examples"];
    let mut done = cargo_test(&lab, &of_lab, tally);
    for (file, tests) in &suite.files {
        sh::step(format!("tests/tests/{file}.rs"));
        let mut binary = Command::new(&suite.binary);
        binary
            .args([one_at_a_time, "--exact"])
            .args(tests)
            .current_dir(sh::root().join("tests"));
        done = done.and(run_counted(&mut binary, tally));
    }
    done
}

fn clippy() -> Command {
    let mut cargo = sh::cargo();
    cargo.args([
        "clippy",
        "--workspace",
        "--exclude",
        "tracer-ebpf",
        "--all-targets",
    ]);
    cargo.args(["--", "-D", "warnings"]);
    cargo
}

/// The eBPF crate for the host: clippy comes with rustup's stable only, and one toolchain's lints
/// are enough. RUSTC_BOOTSTRAP for the crate's one unstable feature; `--profile bpf` aborts on panic.
fn clippy_ebpf() -> Command {
    let mut cargo = sh::cargo();
    cargo
        .args(["clippy", "--package", "tracer-ebpf", "--profile", "bpf"])
        .args(["--target-dir", "target/ebpf-lint", "--", "-D", "warnings"])
        .env("RUSTC_BOOTSTRAP", "1")
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            format!("--cfg=bpf_target_arch=\"{}\"", std::env::consts::ARCH),
        );
    cargo
}

fn cargo_test(packages: &[&str], arguments: &[String], tally: &mut Tally) -> Result<()> {
    let mut cargo = sh::cargo();
    cargo
        .args(["test", "--no-fail-fast"])
        .args(packages)
        .arg("--")
        .args(arguments);
    run_counted(&mut cargo, tally)
}

/// Runs tests, shows what they write and adds up the results, also of a failed run.
fn run_counted(tests: &mut Command, tally: &mut Tally) -> Result<()> {
    tests
        .env("TRACER_BIN", build::tested_binary(Arch::HOST))
        // The tests pack an image and render manifests with it.
        .env("TRACER_XTASK", env::current_exe()?)
        .stdout(Stdio::piped());
    let mut child = tests
        .spawn()
        .with_context(|| format!("failed to start `{}`", sh::shown(tests)))?;
    if let Some(output) = child.stdout.take() {
        for line in BufReader::new(output).lines() {
            let line = line.context("failed to read the tests' output")?;
            println!("{line}");
            tally.read(&line);
        }
    }
    let status = child.wait()?;
    ensure!(status.success(), "`{}` failed ({status})", sh::shown(tests));
    Ok(())
}

#[derive(Default)]
struct Stages {
    done: Vec<(&'static str, Duration)>,
    failed: Option<&'static str>,
    tally: Option<Tally>,
}

impl Stages {
    fn run<T>(&mut self, name: &'static str, stage: impl FnOnce() -> Result<T>) -> Result<T> {
        sh::step(format!("== {name}"));
        let start = Instant::now();
        let result = stage();
        match &result {
            Ok(_) => self.done.push((name, start.elapsed())),
            Err(_) => self.failed = Some(name),
        }
        result.with_context(|| format!("stage `{name}` failed"))
    }

    fn print(&self) {
        eprintln!();
        for (name, took) in &self.done {
            eprintln!("  ok      {name} ({:.1} s)", took.as_secs_f64());
        }
        if let Some(name) = self.failed {
            eprintln!("  FAILED  {name}; what comes after it was not run");
        }
        if let Some(tally) = &self.tally {
            eprintln!("  {tally}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, apply_filter};

    use super::*;

    /// Why the kernel is unfit if bpf(2) fails with this error.
    fn why_with(errno: i32) -> Option<String> {
        let filter = SeccompFilter::new(
            [(libc::SYS_bpf, Vec::new())].into(),
            SeccompAction::Allow,
            SeccompAction::Errno(errno.cast_unsigned()),
            env::consts::ARCH.try_into().unwrap(),
        );
        let filter: BpfProgram = filter.unwrap().try_into().unwrap();
        let answer = thread::spawn(move || {
            apply_filter(&filter).unwrap();
            bpf::can_read_kernel()
        });
        why_no_programs(answer.join().unwrap())
    }

    #[test]
    fn a_kernel_that_refuses_programs_is_unfit() {
        assert_eq!(why_no_programs(Ok(true)), None);
        // Many containers refuse bpf(2) like this.
        let why = why_with(libc::EPERM).unwrap();
        assert!(why.contains("Operation not permitted"), "{why}");
        // The verifier's answer to a helper that lockdown has taken away.
        let why = why_with(libc::EINVAL).unwrap();
        assert!(why.contains("lockdown"), "{why}");
    }

    #[test]
    fn drop_reasons_are_known_by_their_types_name() {
        assert!(has_drop_reasons(
            b"\x01\0skb\0SKB_DROP_REASON_NETFILTER_DROP\0int\0"
        ));
        assert!(!has_drop_reasons(b"\x01\0skb_drop_reason\0int\0"));
    }

    #[test]
    fn the_effective_set_tells_whether_programs_can_be_loaded() {
        assert!(has_sys_admin("Name:\tx\nCapEff:\t000001ffffffffff\n"));
        // What a container's root has, as Docker gives it.
        assert!(!has_sys_admin("CapEff:\t00000000a80425fb\n"));
        assert!(!has_sys_admin("Name:\tx\n"));
    }
}
