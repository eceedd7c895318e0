//! Commands for people, and where they have to run: only a pod's own network namespace shows its sockets, neighbours and
//! routes.

use crate::diagnosis::drops::{Command, Meaning, Place};
use crate::diagnosis::evidence::Facts;
use crate::diagnosis::failure::Failure;
use crate::diagnosis::words::{argument, name};
use crate::event::Kind;
use crate::export::snapshot::Pod;
use crate::pods::Owner;

/// A network namespace, as a command can reach it.
pub(super) enum Namespace {
    /// The host's, or that of a pod which is gone.
    Host,
    /// One with a name for ip-netns(8).
    Named(String),
    /// That of a process of the pod, by the process id.
    Process(u32),
    /// That of this pod (`NS/NAME`), of which no process is known.
    Pod(String),
}

impl Namespace {
    /// That of a pod.
    fn of_pod(facts: &Facts, pod: &Pod) -> Self {
        // A process that has failed lately most likely still runs.
        let pid = || {
            [Kind::DnsFailure, Kind::ConnectFailure]
                .into_iter()
                .flat_map(|kind| facts.recent_of(pod, kind))
                .filter_map(|f| f.pid)
                .last()
        };
        // Names of namespaces are names of files, and this is pasted into a shell.
        let is_plain = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && (name.chars()).all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        };
        match &*Owner::new(&pod.namespace, &pod.pod) {
            Owner::NetworkNamespace(name) if is_plain(name) => Self::Named(name.clone()),
            Owner::HostUnit(_)
            | Owner::Kernel
            | Owner::Other
            | Owner::Unknown
            | Owner::Unrecognized { .. } => Self::Host,
            Owner::NetworkNamespace(_) | Owner::Pod { .. } => {
                pid().map_or_else(|| Self::Pod(name(pod)), Self::Process)
            }
        }
    }

    /// That of the pod that this happened to.
    pub fn of(facts: &Facts, failure: &Failure) -> Self {
        let mut pods = facts.snapshot.pods.iter();
        let pod = pods.find(|pod| failure.is_of(pod));
        pod.map_or(Self::Host, |pod| Self::of_pod(facts, pod))
    }

    /// A command that runs there. Where it is not known how to get there, a comment says so.
    pub fn run(&self, command: &Command) -> String {
        let (Command::Show(text) | Command::Set(text)) = command;
        match (self, command) {
            (Self::Host, _) => text.clone(),
            (Self::Named(name), _) => format!("ip netns exec {name} {text}"),
            // The pod may use the node's own network, which such a setting must not reach.
            (Self::Process(pid), Command::Set(_)) => {
                format!("[ /proc/{pid}/ns/net -ef /proc/1/ns/net ] || nsenter -t {pid} -n {text}")
            }
            (Self::Process(pid), Command::Show(_)) => format!("nsenter -t {pid} -n {text}"),
            (Self::Pod(pod), _) => format!("{text}  # in the network namespace of {pod}"),
        }
    }
}

/// ` --pod NS/NAME` for a command, where a pod was asked for.
pub(super) fn pod_flag(facts: &Facts) -> String {
    facts.pod.map_or_else(String::new, |pod| {
        format!(" --pod {}", argument(&name(pod)))
    })
}

/// The command that ends drops for this reason or shows more, for one of the dropped packets.
pub(super) fn next_for(facts: &Facts, meaning: &Meaning, drop: &Failure) -> String {
    let (place, command) = meaning.next(drop, facts.snapshot.platform);
    let namespace = match (place, &drop.dropped_in) {
        (Place::OfDrop | Place::OfPod, Some(dropped_in)) => {
            let mut pods = facts.snapshot.pods.iter();
            let pod = pods.find(|pod| name(pod) == *dropped_in);
            pod.map_or_else(
                || Namespace::Pod(dropped_in.clone()),
                |pod| Namespace::of_pod(facts, pod),
            )
        }
        (Place::OfPod, None) | (Place::OfSender, _) => Namespace::of(facts, drop),
        (Place::OfDrop | Place::Node, _) => Namespace::Host,
    };
    namespace.run(&command)
}

/// A command that shows something of the pod that this happened to.
pub(super) fn inside_of(facts: &Facts, failure: &Failure, command: &str) -> String {
    Namespace::of(facts, failure).run(&Command::Show(command.to_owned()))
}

/// A command that shows something of a pod.
pub(super) fn inside(facts: &Facts, pod: &Pod, command: &str) -> String {
    Namespace::of_pod(facts, pod).run(&Command::Show(command.to_owned()))
}
