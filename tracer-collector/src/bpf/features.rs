//! The running kernel's features that the programs need, besides fields: tracepoints, BPF helpers, and functions to attach
//! to. All are detected by BTF, never by the kernel's version, because distributions backport many features.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use tracer_common::programs::Attachment;
pub use tracer_common::programs::PROGRAMS;

use super::{btf::Btf, direct_reads::Cast, obstacle::Obstacle, test_settings::is_without};
use crate::host::platform;

/// Features that came after 5.10, the oldest kernel that tracer runs on, with their versions. Used in messages for people.
const SINCE: &[(&str, &str)] = &[
    ("bpf_for_each_map_elem", "5.13"),
    ("inet_sk_error_report", "5.14"),
    ("bpf_loop", "5.17"),
    ("bpf_get_retval", "5.18"),
];

/// Functions that a program may attach to (fentry, kprobe) where the kernel has them under that
/// name: neither inlined nor cloned.
const FUNCTIONS: &[&str] = &[
    "neigh_destroy",
    "udp_sendmsg",
    "udpv6_sendmsg",
    "inet_sk_error_report",
    "sk_error_report",
];

/// The type that records each map's memory charge (include/linux/bpf.h, 5.3 to 5.10).
const MAP_MEMORY: &str = "bpf_map_memory";
/// The allocator that made maps which allocate at run time safe for tracing programs (6.1). Older kernels warn about such
/// maps, or refuse them if built with `PREEMPT_RT`.
const MEM_ALLOC: &str = "bpf_mem_alloc";

/// The type that keeps an fexit's code alive if it is detached while tasks sleep in the function (include/linux/bpf.h; 5.12,
/// 5.11.11, 5.10.28).
const TRAMP_IMAGE: &str = "bpf_tramp_image";

/// The setting's name for sysctl(8).
pub const PANIC_ON_WARN: &str = "kernel.panic_on_warn";

/// Contained in the version string (`uname -v`) of kernels that are built with it.
const PREEMPT_RT: &str = "PREEMPT_RT";

/// What the kernel has, according to its BTF.
#[derive(Clone, Debug, Default)]
pub struct Features {
    /// True if `kfree_skb` has the reason of each drop, and netfilter has a reason: since 5.18. The few reasons of 5.17 are
    /// numbered from 0, which in later kernels means that nothing was dropped.
    pub drop_reasons: bool,
    /// True if a namespace gets its cookie when it is created: since 5.12. Older kernels assign the cookie when it is first
    /// asked for (`atomic64_t`), so most namespaces have none.
    pub net_cookie: bool,
    /// The cast that lets programs read kernel memory without a helper: since 6.2.
    pub cast: Option<Cast>,
    types: BTreeSet<&'static str>,
    tracepoints: BTreeSet<&'static str>,
    helpers: BTreeSet<String>,
    /// The functions to attach to, with their ids in the kernel's BTF.
    functions: BTreeMap<&'static str, u32>,
}

impl Features {
    /// Looks everything up.
    pub fn resolve(btf: &Btf) -> Self {
        let reasons = btf.enumeration("skb_drop_reason").unwrap_or_default();
        let wanted = PROGRAMS.iter().filter_map(|info| match info.at {
            Attachment::Tracepoint(name) => Some(name),
            _ => None,
        });
        // The kernel's own list of helpers, as `BPF_FUNC_loop`.
        let helpers = btf.enumeration("bpf_func_id").unwrap_or_default();
        Self {
            drop_reasons: !is_without("drop_reasons")
                && btf
                    .tracepoint_argument("kfree_skb", "skb_drop_reason")
                    .is_ok()
                && reasons.contains_key("SKB_DROP_REASON_NETFILTER_DROP"),
            net_cookie: btf.is_integer("net", "net_cookie"),
            cast: Cast::find(btf),
            types: [MAP_MEMORY, MEM_ALLOC, TRAMP_IMAGE]
                .into_iter()
                .filter(|name| btf.size(name).is_ok())
                .collect(),
            tracepoints: wanted
                .filter(|name| btf.tracepoint_arguments(name).is_ok() && !is_without(name))
                .collect(),
            helpers: helpers
                .keys()
                .filter_map(|name| Some(format!("bpf_{}", name.strip_prefix("BPF_FUNC_")?)))
                .filter(|name| !is_without(name))
                .collect(),
            functions: FUNCTIONS
                .iter()
                .filter_map(|name| Some((*name, btf.function_id(name)?)))
                .collect(),
        }
    }

    /// True if maps count against `RLIMIT_MEMLOCK`: before 5.11.
    pub fn charges_memlock(&self) -> bool {
        self.types.contains(MAP_MEMORY)
    }

    /// True if the kernel warns once, at load, about maps of tracing programs that allocate at run time
    /// (`check_map_prog_compatibility`, kernel/bpf/verifier.c): before 6.1.
    pub fn warns_of_maps(&self) -> bool {
        !self.types.contains(MEM_ALLOC)
    }

    /// True if an fexit may be detached from a function in which tasks sleep. Kernels without `struct bpf_tramp_image`
    /// free the code that such a task returns to. (All kernels since 5.13 have it, and the helper.)
    pub fn detaches_safely(&self) -> bool {
        self.types.contains(TRAMP_IMAGE) || self.has_helper("bpf_for_each_map_elem")
    }

    /// Why no program may be loaded on this node: the kernel would refuse all programs that count, or would panic.
    pub fn why_never(&self) -> Option<(Obstacle, String)> {
        let uname = rustix::system::uname();
        let panics = fs::read_to_string("/proc/sys/kernel/panic_on_warn")
            .is_ok_and(|value| value.trim() != "0");
        self.why_refused(&uname.version().to_string_lossy(), panics)
    }

    /// `version`: the output of `uname -v`. `panics`: true if the kernel panics on a warning.
    fn why_refused(&self, version: &str, panics: bool) -> Option<(Obstacle, String)> {
        if !self.warns_of_maps() {
            None
        } else if version.contains(PREEMPT_RT) {
            let why = format!(
                "kernels with {PREEMPT_RT} before 6.1 refuse the maps that tracer needs: boot 6.1 or newer, or a kernel \
                 without {PREEMPT_RT}"
            );
            Some((Obstacle::RealTimeKernel, why))
        } else if panics {
            let command = platform::set(&[(PANIC_ON_WARN, 0)]);
            let why = format!(
                "the node would panic: this kernel (before 6.1) warns of the maps that tracer's programs use, and \
                 {PANIC_ON_WARN} is set; `{command}`, or a newer kernel"
            );
            Some((Obstacle::PanicOnWarn, why))
        } else {
            None
        }
    }

    /// Why a program cannot be loaded or attached; `None` where nothing is known to be missing.
    pub fn why_not(&self, program: &str) -> Option<String> {
        let info = PROGRAMS.iter().find(|info| info.program == program)?;
        if let Attachment::Tracepoint(name) = info.at
            && !self.has_tracepoint(name)
        {
            return Some(format!(
                "this kernel has no tracepoint {name}{}",
                since(name)
            ));
        }
        let name = info.helpers.iter().find(|n| !self.has_helper(n))?;
        Some(format!(
            "this kernel has no BPF helper {name}{}",
            since(name)
        ))
    }

    /// True if there is a tracepoint of that name. Only those that a program attaches to are known.
    pub fn has_tracepoint(&self, name: &str) -> bool {
        self.tracepoints.contains(name)
    }

    /// True if BPF has that helper, such as `bpf_loop`.
    pub fn has_helper(&self, name: &str) -> bool {
        self.helpers.contains(name)
    }

    /// The functions to attach to that are known, by name.
    pub fn functions(&self) -> impl Iterator<Item = &'static str> {
        self.functions.keys().copied()
    }

    /// The id of such a function in the kernel's BTF.
    pub fn function_id(&self, name: &str) -> Option<u32> {
        self.functions.get(name).copied()
    }

    /// True if there is a function of that name to attach to. Only those of [`FUNCTIONS`] are known.
    pub fn has_function(&self, name: &str) -> bool {
        self.functions.contains_key(name)
    }
}

/// A note for messages about the kernel version that added a feature. Empty unless it is in [`SINCE`].
fn since(name: &str) -> String {
    SINCE
        .iter()
        .find(|(n, _)| *n == name)
        .map_or_else(String::new, |(_, version)| {
            format!(" (it came with {version})")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_kernels_that_refuse_or_panic_are_left_alone() {
        let old = Features::default();
        let new = Features {
            types: [MEM_ALLOC].into(),
            ..Features::default()
        };
        let real_time = (Obstacle::RealTimeKernel, "refuse the maps");
        let debian = |kind: &str| format!("#1 SMP {kind}Debian 5.10.218-1 (2024-06-01)");
        for (features, kind, panics, said) in [
            (&old, "", false, None),
            (&old, "", true, Some((Obstacle::PanicOnWarn, PANIC_ON_WARN))),
            (&old, "PREEMPT_RT ", false, Some(real_time)),
            (&old, "PREEMPT_RT ", true, Some(real_time)),
            (&new, "PREEMPT_RT ", true, None),
        ] {
            let why = features.why_refused(&debian(kind), panics);
            match said {
                Some((expected, said)) => {
                    let (obstacle, why) = why.unwrap();
                    assert_eq!(obstacle, expected, "{kind}");
                    assert!(why.contains(said), "{kind}");
                }
                None => assert_eq!(why, None, "{kind}"),
            }
        }
    }

    #[test]
    fn missing_tracepoint_or_helper_is_reported() {
        let features = Features {
            tracepoints: ["neigh_create"].into(),
            helpers: ["bpf_jiffies64".to_owned()].into(),
            ..Features::default()
        };
        assert_eq!(features.why_not("neigh_create"), None);
        assert_eq!(
            features.why_not("walk").unwrap(),
            "this kernel has no BPF helper bpf_loop (it came with 5.17)"
        );
        assert_eq!(
            features.why_not("cgroup_mkdir").unwrap(),
            "this kernel has no tracepoint cgroup_mkdir"
        );
    }
}
