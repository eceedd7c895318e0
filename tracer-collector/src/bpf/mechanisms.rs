//! What each hook attaches to: its programs, and their replacements on kernels that lack what they need. Chosen by
//! [`Features`], never by the kernel's version.

use anyhow::{Error, Result, bail};
use aya::programs::{CgroupSkbAttachType, CgroupSockAddrAttachType};
use tracer_common::{
    Hook,
    programs::{Attachment, PROGRAMS},
};

use super::{
    features::Features,
    obstacle::{self, Obstacle},
};

/// Appended to the mechanism if the fexit programs were not tried, because some kernels load them but cannot attach them.
pub const IF_TAKEN: &str = " where the kernel takes it";

/// What a hook attaches to with those of its programs for which `has` is true.
pub fn mechanism(hook: Hook, has: impl Fn(&str) -> bool) -> String {
    if hook == Hook::Dns {
        let cgroup = "cgroup_skb ingress and egress at the root of cgroup2";
        let sends = sends().filter(|(program, _)| has(program));
        let sends: Vec<&str> = sends.map(|(_, function)| function).collect();
        return match &sends[..] {
            [] => cgroup.to_owned(),
            sends => format!("{cgroup}, fexit {}", sends.join(", ")),
        };
    }
    let own = tracepoints(hook).filter(|(program, _)| !is_periodic_work(program) && has(program));
    let mut tracepoints: Vec<&str> = own.map(|(_, tracepoint)| tracepoint).collect();
    tracepoints.dedup(); // the two programs of a tracepoint are adjacent
    let stack = match hook {
        Hook::Gc => ", kernel stack",
        _ => "",
    };
    format!("raw_tracepoint {}{stack}", tracepoints.join(", "))
}

/// All programs of a hook, in the order in which they are attached.
pub fn programs(hook: Hook) -> impl DoubleEndedIterator<Item = &'static str> {
    let own = PROGRAMS.iter().filter(move |info| info.hook == hook);
    own.map(|info| info.program)
}

/// Programs of a hook and their tracepoints, in the same order.
pub fn tracepoints(hook: Hook) -> impl Iterator<Item = (&'static str, &'static str)> {
    let own = PROGRAMS.iter().filter(move |info| info.hook == hook);
    own.filter_map(|info| match info.at {
        Attachment::Tracepoint(tracepoint) => Some((info.program, tracepoint)),
        _ => None,
    })
}

/// Programs at the root of cgroup2, and which packets they see.
pub fn cgroup_programs() -> impl Iterator<Item = (&'static str, CgroupSkbAttachType)> {
    PROGRAMS.iter().filter_map(|info| match info.at {
        Attachment::Ingress => Some((info.program, CgroupSkbAttachType::Ingress)),
        Attachment::Egress => Some((info.program, CgroupSkbAttachType::Egress)),
        _ => None,
    })
}

/// The fexit programs at the end of sends, and the functions that they attach to.
pub fn sends() -> impl Iterator<Item = (&'static str, &'static str)> {
    PROGRAMS.iter().filter_map(|info| match info.at {
        Attachment::FunctionEnd(function) => Some((info.program, function)),
        _ => None,
    })
}

/// The programs that run behind other software's programs at socket calls, and their calls.
pub fn socket_calls() -> impl Iterator<Item = (&'static str, &'static str)> {
    PROGRAMS.iter().filter_map(|info| match info.at {
        Attachment::SocketCall(call) => Some((info.program, call)),
        _ => None,
    })
}

/// The attach type of such a program, as aya names it.
pub fn socket_call_type(program: &str) -> Option<CgroupSockAddrAttachType> {
    match socket_calls().find(|(name, _)| *name == program)?.1 {
        "connect4" => Some(CgroupSockAddrAttachType::Connect4),
        "connect6" => Some(CgroupSockAddrAttachType::Connect6),
        "sendmsg4" => Some(CgroupSockAddrAttachType::UDPSendMsg4),
        "sendmsg6" => Some(CgroupSockAddrAttachType::UDPSendMsg6),
        _ => None,
    }
}

/// True for the programs that mark a kernel thread while it runs the periodic garbage collection.
pub fn is_periodic_work(program: &str) -> bool {
    matches!(program, "work_start" | "work_end")
}

/// Programs and their replacements, which are as exact, but which user space runs more often.
const INSTEAD: [(&str, &str); 3] = [
    ("walk", "walk_round"),
    ("dns_age", "dns_age_one"),
    ("tcp_age", "tcp_age_one"),
];

/// Programs that a hook can do without, and what is lost then.
const DISPENSABLE: &[(&str, &str)] = &[
    (
        "conntrack_begin",
        "packets that conntrack refuses are not distinguished from packets that rules drop",
    ),
    (
        "udp_fail_queue",
        "datagrams lost in full receive buffers are not counted",
    ),
    (
        "tcp_error",
        "attempts that an ICMP error ends early count as result=\"other\" or \"timeout\"",
    ),
    ("tcp_error_again", ""),
];

/// True for the only dispensable program whose events no other program counts. Without the others, only details are missing.
pub fn counts_by_itself(name: &str) -> bool {
    name == "udp_fail_queue"
}

/// What a hook loses where user space cannot run its programs that are attached to nothing.
const WITHOUT_RUNS: [(Hook, &str); 4] = [
    (Hook::Dns, "a lookup that nobody answers would never end"),
    (
        Hook::Neigh,
        "entries of the neighbour tables are not counted, the host's namespace is not known, and a refusal may count \
         late",
    ),
    (Hook::Tcp, "requests that nobody answers are not found"),
    (
        Hook::Drops,
        "packets that conntrack refuses are not distinguished from packets that rules drop",
    ),
];

/// Describes what the hook `drops` loses if `kfree_skb` has no drop reasons, or if the addresses of kernel functions are
/// hidden (`hidden` has the reason). The hook needs the addresses to find the function that freed a packet without a reason.
fn without_reasons(has_reasons: bool, hidden: Option<&str>) -> Option<String> {
    let (known, hides) = match (has_reasons, hidden) {
        (true, None) => return None,
        (true, Some(why)) => {
            return Some(format!(
                "over IPv6 the cause `neighbour_unresolved` is `dropped`: {why}"
            ));
        }
        (false, None) => ("neighbours, netfilter and routes", String::new()),
        (false, Some(why)) => (
            "full neighbour tables and routes",
            format!("; queries that netfilter refuses in their own pod are not seen: {why}"),
        ),
    };
    Some(format!(
        "dropped packets are not counted by reason, failed lookups show only causes from {known}, and dead backends are not \
         distinguished from their Service: this kernel gives no drop reasons, or few (they came with 5.18){hides}"
    ))
}

/// The programs that a hook loads, and what it loses on this kernel.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Programs.
    pub load: Vec<&'static str>,
    /// Descriptions of what is lost, for people. Empty if nothing is.
    pub lost: Vec<String>,
    /// The first obstacle that causes a loss, if there is advice for one.
    pub obstacle: Option<Obstacle>,
    /// True if events are lost that this kernel could count.
    pub misses_events: bool,
}

impl Plan {
    /// Fails if the kernel lacks something that the hook needs. `hidden`: why the addresses of the kernel's
    /// functions are not known.
    pub fn of(hook: Hook, features: &Features, hidden: Option<&str>) -> Result<Self> {
        let mut plan = Self::default();
        if hook == Hook::Drops {
            plan.lost
                .extend(without_reasons(features.drop_reasons, hidden));
            // Queries that netfilter refuses are recognised by the addresses, unless the kernel gives reasons.
            plan.misses_events = !features.drop_reasons && hidden.is_some();
        }
        for name in programs(hook) {
            if is_extra(name) {
                continue;
            }
            if name == "count_drops" && !features.drop_reasons {
                continue;
            }
            let Some(why) = features.why_not(name) else {
                plan.load.push(name);
                continue;
            };
            if let Some((_, other)) = INSTEAD.iter().find(|(program, _)| *program == name) {
                plan.load.push(other);
            } else if let Some(lost) = dispensable(name) {
                if !lost.is_empty() {
                    plan.lost.push(format!("{lost}: {why}"));
                }
            } else {
                bail!(why);
            }
        }
        Ok(plan)
    }

    /// Reduces the plan for a node on which user space cannot run programs. Fails if the hook's counts would then be wrong.
    pub fn without_runs(mut self, hook: Hook, why: &Error) -> Result<Self> {
        let Some((_, lost)) = WITHOUT_RUNS.iter().find(|(listed, _)| *listed == hook) else {
            return Ok(self);
        };
        if hook == Hook::Dns {
            let text = format!("{lost}: {why:#}");
            return Err(obstacle::error(Obstacle::of(why), text));
        }
        let all = self.load.len();
        self.load.retain(|name| !is_run(name));
        if self.load.len() < all {
            self.lose(lost, why);
            self.misses_events |= hook != Hook::Drops;
        }
        Ok(self)
    }

    /// Notes what is lost, and why.
    pub fn lose(&mut self, lost: &str, why: &Error) {
        self.lost
            .push(format!("{lost}: {why:#}").replace('\n', " "));
        let obstacles = self.obstacle.into_iter().chain(Obstacle::of(why));
        self.obstacle = obstacles.min();
    }

    /// True if the program is to be loaded.
    pub fn has(&self, program: &str) -> bool {
        self.load.contains(&program)
    }
}

/// Replacement of a program that the kernel refused although it has what the program needs. None for `dns_age`, because its
/// replacement only looks at the overflow maps.
pub fn stand_in(name: &str) -> Option<&'static str> {
    let found = INSTEAD.iter().find(|(program, _)| *program == name);
    found.map(|(_, other)| *other).filter(|_| name != "dns_age")
}

/// What a hook loses without a program; empty if another program's text covers it. `None` if the hook needs the program.
pub fn dispensable(name: &str) -> Option<&'static str> {
    let found = DISPENSABLE.iter().find(|(program, _)| *program == name);
    found.map(|(_, lost)| *lost)
}

/// True for programs that are not loaded with the others of their hook, but only where they are needed, or possible.
fn is_extra(name: &str) -> bool {
    is_periodic_work(name)
        || [
            super::netns_cookie::NAME,
            super::neighbour_entry::NAME,
            super::netfilter_chain::NAME,
        ]
        .contains(&name)
        || sends()
            .chain(socket_calls())
            .any(|(program, _)| program == name)
        || INSTEAD.iter().any(|(_, other)| *other == name)
}

/// True for programs that are attached to nothing, because user space runs them.
fn is_run(name: &str) -> bool {
    let found = PROGRAMS.iter().find(|info| info.program == name);
    found.is_some_and(|info| info.at == Attachment::Nothing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bpf::btf::Btf;

    #[test]
    fn missing_features_select_a_fallback_or_disable_the_hook() {
        let nothing = Features::default();
        assert!(
            Plan::of(Hook::Neigh, &nothing, None).is_err(),
            "no neigh_create"
        );
        assert!(Plan::of(Hook::Cgroups, &nothing, None).is_err());
        let plan = Plan::of(Hook::Dns, &nothing, None).unwrap();
        assert_eq!(plan.load, ["dns_ingress", "dns_egress", "dns_age_one"]);
        assert_eq!(plan.lost, [""; 0]);
    }

    #[test]
    fn status_without_drop_reasons_lists_only_detectable_causes() {
        assert_eq!(without_reasons(true, None), None);
        let modern = without_reasons(true, Some("no CAP_SYSLOG")).unwrap();
        assert!(modern.contains("IPv6") && modern.ends_with("no CAP_SYSLOG"));
        let all = "only causes from neighbours, netfilter and routes";
        assert!(without_reasons(false, None).unwrap().contains(all));
        let old = without_reasons(false, Some("no CAP_SYSLOG")).unwrap();
        assert!(!old.contains(all) && old.ends_with("no CAP_SYSLOG"));
    }

    #[test]
    fn missing_drop_reasons_alone_do_not_count_as_missed_events() {
        let misses = |kernel: &str, hidden| {
            let file = format!("{}/tests/btf/{kernel}.btf", env!("CARGO_MANIFEST_DIR"));
            let features = Features::resolve(&Btf::open(file).unwrap());
            let plan = Plan::of(Hook::Drops, &features, hidden).unwrap();
            plan.misses_events
        };
        let hidden = Some("kptr_restrict");
        assert!(!misses("5.10.251-amd64", None), "no drop reasons");
        assert!(misses("5.10.251-amd64", hidden));
        assert!(!misses("6.1.192-amd64", hidden));
    }

    #[test]
    fn dns_hook_is_unavailable_when_test_runs_are_forbidden() {
        let features = Features::default();
        let refused = obstacle::error(Obstacle::SeccompFilter, "refused".to_owned());
        let dns = Plan::of(Hook::Dns, &features, None).unwrap();
        let why = dns.without_runs(Hook::Dns, &refused).unwrap_err();
        assert_eq!(Obstacle::of(&why), Some(Obstacle::SeccompFilter));
        assert!(why.to_string().ends_with("never end: refused"), "{why}");
        let tcp = Plan {
            load: vec!["tcp_state", "tcp_age"],
            ..Plan::default()
        };
        let tcp = tcp.without_runs(Hook::Tcp, &refused).unwrap();
        assert!(tcp.misses_events);
        assert_eq!(tcp.obstacle, Some(Obstacle::SeccompFilter));
        assert_eq!((tcp.load, tcp.lost.len()), (vec!["tcp_state"], 1));
        // A loss that the plan has anyway is not reported again.
        let drops = Plan {
            load: vec!["kfree_skb"],
            ..Plan::default()
        };
        let drops = drops.without_runs(Hook::Drops, &refused).unwrap();
        assert_eq!((drops.load, drops.lost.len()), (vec!["kfree_skb"], 0));
    }

    #[test]
    fn mechanism_lists_only_attached_programs() {
        let all = |hook| mechanism(hook, |_| true);
        assert_eq!(all(Hook::Neigh), "raw_tracepoint neigh_create");
        assert_eq!(
            all(Hook::Drops),
            "raw_tracepoint kfree_skb, udp_fail_queue_rcv_skb"
        );
        assert_eq!(
            all(Hook::Gc),
            "raw_tracepoint neigh_cleanup_and_release, kernel stack"
        );
        assert!(all(Hook::Dns).ends_with("cgroup2, fexit udp_sendmsg, udpv6_sendmsg"));
        let old = mechanism(Hook::Dns, |program| program.starts_with("dns"));
        assert!(old.ends_with("cgroup2"), "{old}");
        assert_eq!(
            mechanism(Hook::Tcp, |program| !program.starts_with("tcp_error")),
            "raw_tracepoint tcp_receive_reset, tcp_send_reset, tcp_retransmit_skb, inet_sock_set_state"
        );
    }
}
