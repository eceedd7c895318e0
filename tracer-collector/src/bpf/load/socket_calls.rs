//! Keeps the programs of `tracer-ebpf/src/calls.rs` behind the socket programs of other software, and attached only while
//! such programs exist.
//!
//! The kernel runs the programs of a cgroup in the order in which they were attached, and after those of the cgroups below
//! it. It announces no change, so the agent looks several times a second.

use std::{
    collections::HashMap,
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use aya::programs::{
    CgroupAttachMode, CgroupSockAddr, cgroup_sock_addr::CgroupSockAddrLink, links::FdLink,
};
use tracer_common::Hook;
use tracer_model::hook::State;

use super::{HookStatus, Loaded};
use crate::{
    bpf::{features::Features, mechanisms::socket_calls, socket_programs::Search},
    host::cgroup,
};

/// What the hook loses without these programs.
const NOT_SEEN: &str = "calls that another BPF program refuses or translates at the socket, as Cilium and Calico do, are not seen";
/// Time between two searches in other cgroups than the root.
const SEARCH: Duration = Duration::from_secs(1);
/// A program that moves behind tracer's this many times, each time within [`SEARCH`], belongs to another tracer.
const MOST_MOVES: u8 = 3;

/// The state of these programs.
pub(super) struct SocketCalls {
    search: Search,
    /// The programs' ids, or why they cannot be loaded.
    ids: Result<Vec<u32>, String>,
    /// The attachments that are not pinned.
    links: HashMap<&'static str, CgroupSockAddrLink>,
    /// By id: how often a program has moved behind tracer's, and when last.
    moves: HashMap<u32, (u8, Instant)>,
    /// When the other cgroups were searched, and whether there were programs below and above the root.
    searched: Option<(Instant, bool, bool)>,
    /// The hook's status without these programs.
    plain: HookStatus,
    /// True if other software has socket programs.
    is_needed: bool,
}

/// Why the kernel cannot load these programs, as far as its BTF shows.
pub(super) fn why_not(features: &Features) -> Option<String> {
    socket_calls().find_map(|(name, _)| features.why_not(name))
}

impl Loaded {
    /// Loads the programs. If `attach` is false, it only finds out whether they could do their work.
    pub(super) fn watch_socket_calls(&mut self, features: &Features, attach: bool) {
        let search = cgroup::mount_point().and_then(|root| Ok(Search::new(root)?));
        // Without cgroup2 there can be no such programs.
        let Some(search) = search.ok().filter(|_| self.is_attached(Hook::Tcp)) else {
            return;
        };
        let ids = match why_not(features) {
            Some(why) => Err(anyhow!(why)),
            None => socket_calls()
                .map(|(name, _)| self.load_socket_call(name))
                .collect(),
        };
        self.socket_calls = Some(SocketCalls {
            search,
            ids: ids.map_err(|why| format!("{why:#}; they need Linux 6.1").replace('\n', " ")),
            links: HashMap::new(),
            moves: HashMap::new(),
            searched: None,
            plain: self.hooks[Hook::Tcp as usize].clone(),
            is_needed: false,
        });
        self.follow_socket_calls(attach);
    }

    fn load_socket_call(&mut self, name: &str) -> Result<u32> {
        let instructions = self.load_program(name)?;
        let verified = &mut self.hooks[Hook::Tcp as usize].verified;
        verified.extend(instructions.map(|count| (name.to_owned(), count)));
        self.adopt_link(name)?;
        let program: &mut CgroupSockAddr = self.program(name)?;
        Ok(program.info()?.id())
    }

    /// True if other software's programs may refuse or translate calls at the socket.
    pub fn has_socket_programs(&self) -> bool {
        self.hooks[Hook::Tcp as usize].has_socket_programs
    }

    /// Attaches, moves or detaches the programs. True if that has changed the hook's status.
    pub(super) fn follow_socket_calls(&mut self, attach: bool) -> bool {
        let Some(mut calls) = self.socket_calls.take() else {
            return false;
        };
        let result = self.arrange(&mut calls, attach);
        let mut status = calls.plain.clone();
        status.has_socket_programs = calls.is_needed;
        match result {
            Ok(()) if calls.is_needed => {
                status.mechanism += ", cgroup_sock_addr connect and sendmsg";
            }
            Ok(()) => {}
            Err(why) => {
                let before = if status.reason.is_empty() { "" } else { "; " };
                status.reason = format!("{}{before}{NOT_SEEN}: {why:#}", status.reason);
                status.state = State::Degraded;
            }
        }
        self.socket_calls = Some(calls);
        let shown = &mut self.hooks[Hook::Tcp as usize];
        let is_new = (&shown.mechanism, &shown.reason) != (&status.mechanism, &status.reason);
        *shown = status;
        is_new
    }

    fn arrange(&mut self, calls: &mut SocketCalls, attach: bool) -> Result<()> {
        let now = Instant::now();
        let (_, has_below, has_above) = match calls.searched {
            Some(last @ (at, ..)) if now < at + SEARCH => last,
            _ => {
                *(calls.searched).insert((now, calls.search.has_below(), calls.search.has_above()))
            }
        };
        calls.is_needed = has_below || has_above;
        let mut result = Ok(());
        for (place, (name, call)) in socket_calls().enumerate() {
            let own = calls.ids.as_ref().ok().map(|ids| ids[place]);
            let mut at_root = calls.search.at_root(call);
            let is_tracer = |id: &u32| {
                calls
                    .moves
                    .get(id)
                    .is_some_and(|history| history.0 >= MOST_MOVES)
            };
            at_root.ids.retain(|id| !is_tracer(id));
            let last = at_root.ids.last().copied();
            if !has_below && at_root.ids.iter().all(|id| Some(*id) == own) {
                self.detach_socket_call(calls, name);
                continue;
            }
            calls.is_needed = true;
            if at_root.is_exclusive {
                result = Err(anyhow!(
                    "its program at {call} is attached without BPF_F_ALLOW_MULTI, so the kernel allows no second one"
                ));
            } else if let Some(own) = own.filter(|own| attach && last != Some(*own)) {
                if let Some(other) = last.filter(|_| at_root.ids.contains(&own)) {
                    calls
                        .moves
                        .retain(|_, history| history.0 >= MOST_MOVES || now < history.1 + SEARCH);
                    let moves = calls.moves.entry(other).or_insert((0, now));
                    *moves = (moves.0 + 1, now);
                }
                result = result.and(self.attach_socket_call(calls, name));
            }
        }
        match &calls.ids {
            Err(why) if calls.is_needed => bail!("{why}"),
            _ if has_above => bail!("it is attached above the agent's root of cgroup2"),
            _ => result,
        }
    }

    /// Attaches a program behind all others, and only then ends its earlier attachment.
    fn attach_socket_call(&mut self, calls: &mut SocketCalls, name: &'static str) -> Result<()> {
        let program: &mut CgroupSockAddr = self.program(name)?;
        // Single makes a link, which has the semantics of "multi": aya-rs/aya#1078.
        let id = program
            .attach(calls.search.folder(), CgroupAttachMode::Single)
            .with_context(|| format!("cannot attach {name}"))?;
        let link = program.take_link(id)?;
        self.detach_socket_call(calls, name);
        if self.pins.is_some() {
            return self.pin_link(name, FdLink::try_from(link)?);
        }
        calls.links.insert(name, link);
        Ok(())
    }

    fn detach_socket_call(&mut self, calls: &mut SocketCalls, name: &str) {
        calls.links.remove(name);
        if let Some((_link, pins)) = self.links.remove(name).zip(self.pins.as_ref())
            && let Err(error) = fs::remove_file(pins.link(name))
        {
            tracing::error!("cannot take {name} out of the state directory: {error}");
        }
    }
}
