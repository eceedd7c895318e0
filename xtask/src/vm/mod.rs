//! `cargo xtask vm`: boots the kernels that users have in virtual machines and runs the end-to-end
//! tests in them, the same binary as on the host.
//!
//! A guest's root is the host's, shared read-only, under a layer in memory: programs, tests and
//! tools are where they are on the host, and there is no image to keep. Its network card is connected to nothing.
//! With another architecture (`--arch`) the layer has all programs, and tracer and tests are cross-built.

mod accel;
mod board;
mod guest;
mod initrd;
mod kernel;
mod layer;
mod machine;
mod modules;
mod node;
pub mod passed;
mod plan;
mod results;
mod run;
mod show;
mod stamp;
mod suite;
mod verified;

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use clap::Args;

use self::{kernel::Kernel, passed::KERNELS};
pub use self::{
    kernel::Wanted,
    layer::Layers,
    node::{Booted, NodeImage},
    show::{Program, show},
    suite::Tests,
};
use crate::{
    arch::Arch,
    build, ebpf,
    setup::{Tool, cross},
    sh,
};

/// What the tests call; of the other programs only those on [`suite`]'s list have need.
const TOOLS: &[Tool] = &[
    Tool {
        program: "ipvsadm",
        package: "ipvsadm",
    },
    Tool {
        program: "ovs-dpctl",
        package: "openvswitch-switch",
    },
    Tool {
        program: "ip",
        package: "iproute2",
    },
    Tool {
        program: "nft",
        package: "nftables",
    },
    Tool {
        program: "dig",
        package: "bind9-dnsutils",
    },
    Tool {
        program: "dnsmasq",
        package: "dnsmasq-base",
    },
    Tool {
        program: "dnsperf",
        package: "dnsperf",
    },
    Tool {
        program: "tcpdump",
        package: "tcpdump",
    },
    Tool {
        program: "tmux",
        package: "tmux",
    },
    Tool {
        program: "bpftool",
        package: "bpftool",
    },
];

/// What `cargo xtask vm` takes.
#[derive(Args)]
pub struct Options {
    /// A series of Debian's (6.1), or a file: a kernel's package, a folder it is unpacked in, a
    /// vmlinuz in one; may be repeated [default: 6.1 and 6.12]
    #[arg(long = "kernel", value_name = "SERIES|FILE")]
    kernels: Vec<Wanted>,
    /// The kernels' architecture: amd64 or arm64; another one than this machine's is emulated
    #[arg(long, default_value_t = Arch::HOST)]
    arch: Arch,
    /// Processors of each machine. Emulated, they take turns on one of this machine's
    #[arg(long, default_value_t = layer::CPUS)]
    cpus: u32,
    /// Run the tests of these files, and those whose name contains one of these, instead of the
    /// core tests; an empty one runs all
    #[arg(last = true, value_name = "TEST FILTER")]
    filters: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let tested = if let Some(own) = env::var_os("TRACER_BIN") {
        let own = PathBuf::from(own);
        ensure!(
            own.is_file(),
            "TRACER_BIN names {}, which is no file",
            own.display()
        );
        sh::step(format!(
            "TRACER_BIN is set: nothing is built, {} is tested",
            own.display()
        ));
        own
    } else {
        build::build_for_tests(options.arch)?;
        build::tested_binary(options.arch)
    };
    let tests = match &options.filters[..] {
        [] => Tests::Core,
        filters => Tests::Named(filters),
    };
    let mut kernels = Kernels::ensure(options.arch, &options.kernels)?;
    kernels.layers.cpus = options.cpus;
    kernels.test(tests, &tested)
}

/// Kernels at hand, and what their machines are made of.
pub struct Kernels {
    layers: Layers,
    found: Vec<Kernel>,
    /// Those that nobody asked for and that are not to be had, and why.
    left_out: Vec<(&'static str, String)>,
}

impl Kernels {
    /// Finds or fetches these kernels. Where none is named, those of the default that this machine's package
    /// lists have, because each release of a distribution has others.
    pub fn ensure(arch: Arch, wanted: &[Wanted]) -> Result<Self> {
        cross::ensure(arch)?;
        let layers = Layers::ensure(arch, TOOLS)?;
        let found = wanted.iter().map(|wanted| Kernel::ensure(wanted, &layers));
        let mut kernels = Self {
            found: found.collect::<Result<_>>()?,
            layers,
            left_out: Vec::new(),
        };
        if !wanted.is_empty() {
            return Ok(kernels);
        }
        for series in KERNELS {
            match Kernel::ensure(&Wanted::Series((*series).to_owned()), &kernels.layers) {
                Ok(kernel) => kernels.found.push(kernel),
                Err(error) => {
                    // The first only names the kernel.
                    let why: Vec<String> = error.chain().skip(1).map(ToString::to_string).collect();
                    kernels.left_out.push((series, why.join(": ")));
                }
            }
        }
        ensure!(
            !kernels.found.is_empty(),
            "no kernel to boot; name another with `cargo xtask vm --kernel`\n{}",
            not_run(&kernels.left_out)
        );
        Ok(kernels)
    }

    /// Runs the tests with this binary in them; the tests are built if need be, the binary must be.
    pub fn test(&self, tests: Tests<'_>, tested: &Path) -> Result<()> {
        // A run that renews the verifier's steps does not check them.
        let is_proof = matches!(tests, Tests::Core) && !verified::is_renewed();
        let object = ebpf::sha256_if_in(tested)?.filter(|_| is_proof);
        let done = run::on(&self.found, tests, tested, &self.layers);
        eprint!("{}", not_run(&self.left_out));
        done?;
        if let Some(object) = object {
            passed::note(object, self.found.iter().map(|kernel| &*kernel.release))?;
        }
        Ok(())
    }
}

/// A line for each kernel that is left out.
fn not_run(left_out: &[(&str, String)]) -> String {
    left_out.iter().fold(String::new(), |text, (series, why)| {
        text + &format!("  NOT RUN {series} ({why})\n")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_is_left_out_is_named_with_the_reason() {
        let left_out = [("6.1", "the package lists have none".to_owned())];
        assert_eq!(
            not_run(&left_out),
            "  NOT RUN 6.1 (the package lists have none)\n"
        );
        assert_eq!(not_run(&[]), "");
    }
}
