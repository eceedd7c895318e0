//! Recognizes the node's operating system.

use std::fs;

use tracer_model::platform::Platform;

/// This node's platform. It is detected from the kernel's version string, which every pod can read, unlike the host's
/// os-release.
pub fn detect() -> Platform {
    of(&fs::read_to_string("/proc/version").unwrap_or_default())
}

/// The command that applies these kernel settings on this node.
pub fn set(settings: &[(&str, u64)]) -> String {
    detect().set(&host_name(), settings)
}

/// Like [`set`], but as a list of short commands.
pub fn set_each(settings: &[(&str, u64)]) -> Vec<String> {
    detect().set_each(&host_name(), settings)
}

fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

fn of(version: &str) -> Platform {
    let release = version.split(' ').nth(2).unwrap_or_default();
    if release.ends_with("-talos") {
        Platform::Talos
    } else if version.contains("-bottlerocket-linux-") {
        // The name of the compiler.
        Platform::Bottlerocket
    } else {
        Platform::Linux
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TALOS: &str =
        "Linux version 6.18.45-talos (@buildkitsandbox) (clang version 20) #1 SMP PREEMPT_DYNAMIC";
    const BOTTLEROCKET: &str = "Linux version 6.18.54 (builder@buildkitsandbox) \
         (x86_64-bottlerocket-linux-gnu-gcc (Buildroot 2025.05.1) 13.4.0) #1 SMP PREEMPT_DYNAMIC";
    const DEBIAN: &str =
        "Linux version 6.1.0-18-amd64 (debian-kernel@lists.debian.org) (gcc-12) #1 SMP";

    #[test]
    fn the_kernel_names_the_platform() {
        assert_eq!(of(TALOS), Platform::Talos);
        assert_eq!(of(BOTTLEROCKET), Platform::Bottlerocket);
        for other in [DEBIAN, "", "Linux"] {
            assert_eq!(of(other), Platform::Linux, "{other}");
        }
    }
}
