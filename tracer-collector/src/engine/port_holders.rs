//! Finds the client that holds the source port that a masquerade gave to a dropped packet.
//!
//! If netfilter finds no free port, or two packets get the same port at the same time, the kernel drops the packet with the
//! same drop reason as a rule does. Only the conntrack table shows the difference. A separate thread looks the port up and
//! then publishes the event, so that the ring's reader does not wait for the kernel.

use std::{
    fs, io,
    net::SocketAddr,
    os::unix::fs::MetadataExt as _,
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use tracer_model::event::{Details, DropReason, Event, Protocol};

use super::{locks::lock, peer_names::Publisher};
use crate::{
    host::conntrack::entries::{self, Entry, Tuple},
    pods::{self, Resolver},
};

/// Most conntrack lookups in a second.
const MOST: usize = 20;
/// After this time, the connection in the table may be a later attempt of the same client: TCP repeats after one second.
const RETRIED: Duration = Duration::from_millis(500);

/// Numbers of IP protocols.
const TCP: u8 = 6;
const UDP: u8 = 17;

/// Completes events of dropped packets.
pub struct PortHolders {
    resolver: Arc<Mutex<Resolver>>,
    publisher: Publisher,
    /// Started with the first question.
    worker: Option<(SyncSender<Question>, JoinHandle<()>)>,
    second: Instant,
    /// Lookups since `second`.
    asked: usize,
}

/// An event that waits for its conntrack lookup.
struct Question {
    /// When the packet was dropped.
    at: Instant,
    /// The deadline for publishing the event.
    due: Instant,
    /// Inode of the namespace that it was dropped in; 0 if unknown.
    netns: u32,
    event: Event,
}

impl PortHolders {
    /// Gives events to `publisher`.
    pub fn new(resolver: Arc<Mutex<Resolver>>, publisher: Publisher) -> Self {
        Self {
            resolver,
            publisher,
            worker: None,
            second: Instant::now(),
            asked: 0,
        }
    }

    /// Takes an event that conntrack may explain, and publishes it after the lookup. Returns any other event to the caller.
    pub fn take(&mut self, at: Instant, due: Instant, netns: u32, event: Event) -> Option<Event> {
        if Packet::of(&event.details).is_none() || !self.may_ask() {
            return Some(event);
        }
        if self.worker.is_none() {
            self.worker = self.start();
        }
        let Some((questions, _)) = &self.worker else {
            return Some(event);
        };
        let question = Question {
            at,
            due,
            netns,
            event,
        };
        match questions.try_send(question) {
            Ok(()) => None,
            Err(TrySendError::Full(question) | TrySendError::Disconnected(question)) => {
                Some(question.event)
            }
        }
    }

    fn may_ask(&mut self) -> bool {
        if self.second.elapsed() >= Duration::from_secs(1) {
            self.second = Instant::now();
            self.asked = 0;
        }
        self.asked += 1;
        self.asked <= MOST
    }

    fn start(&self) -> Option<(SyncSender<Question>, JoinHandle<()>)> {
        let (sender, questions) = sync_channel(MOST);
        let (resolver, publisher) = (self.resolver.clone(), self.publisher.clone());
        let worker = thread::Builder::new()
            .name("tracer-ports".to_owned())
            .spawn(move || answer(&questions, &resolver, &publisher));
        // Without a thread, the event is published as it is.
        Some((sender, worker.ok()?))
    }

    /// Publishes the waiting events, and ends the thread.
    pub fn finish(&mut self) {
        if let Some((questions, worker)) = self.worker.take() {
            drop(questions);
            if worker.join().is_err() {
                tracing::error!("the search for the holders of source ports ended badly");
            }
        }
    }
}

fn answer(questions: &Receiver<Question>, resolver: &Mutex<Resolver>, publisher: &Publisher) {
    let own = fs::metadata("/proc/thread-self/ns/net").map_or(0, |own| own.ino());
    let mut is_logged = false;
    for Question {
        at,
        due,
        netns,
        mut event,
    } in questions
    {
        if let Some(packet) = Packet::of(&event.details) {
            let is_own = netns == 0 || u64::from(netns) == own;
            match find(packet.answer, (!is_own).then_some(netns)) {
                Ok(entry) => {
                    let is_retried = at.elapsed() >= RETRIED;
                    let holder = entry.and_then(|entry| packet.holder(&entry, is_retried));
                    complete(&mut event.details, holder, resolver);
                }
                Err(why) if !is_logged => {
                    tracing::warn!(
                        "cannot look up which connections hold the source ports of a masquerade: {why}"
                    );
                    is_logged = true;
                }
                Err(_) => {}
            }
        }
        publisher.publish(at, due, event);
    }
}

/// The conntrack entry with this reply tuple. Searches in `netns` if it is given, otherwise in the agent's namespace.
fn find(answer: Tuple, netns: Option<u32>) -> io::Result<Option<Entry>> {
    let Some(netns) = netns else {
        return entries::with_reply(answer);
    };
    let path = pods::local::path_of(netns).ok_or_else(|| {
        io::Error::other(format!(
            "the network namespace {netns} has no name in /run/netns"
        ))
    })?;
    pods::run_inside(&path, move || entries::with_reply(answer))
}

fn complete(details: &mut Details, holder: Option<SocketAddr>, resolver: &Mutex<Resolver>) {
    if let (
        Some(holder),
        Details::Drop {
            port_holder,
            port_holder_pod,
            ..
        },
    ) = (holder, details)
    {
        let owner = lock(resolver).tracked_client(&holder.ip());
        *port_holder = Some(Box::new(holder.into()));
        *port_holder_pod = owner.map(|owner| Box::new(owner.into()));
    }
}

/// The first packet of a connection, dropped after its source was translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Packet {
    /// The tuple that the client sent.
    original: Tuple,
    /// The tuple that a reply would have.
    answer: Tuple,
}

impl Packet {
    /// `None` for every other event.
    fn of(details: &Details) -> Option<Self> {
        let Details::Drop {
            reason: DropReason::NetfilterDrop,
            protocol,
            source,
            destination,
            client: Some(client),
            asked,
            established: false,
            opens,
            ..
        } = details
        else {
            return None;
        };
        let protocol = match protocol.known()? {
            Protocol::Ip(TCP) if *opens => TCP,
            Protocol::Ip(UDP) => UDP,
            _ => return None,
        };
        let (source, destination) = (*source.known()?, *destination.known()?);
        let asked = asked
            .as_ref()
            .map_or(Some(&destination), |asked| asked.known());
        Some(Self {
            original: Tuple {
                protocol,
                source: *client.known()?,
                destination: *asked?,
            },
            answer: Tuple {
                protocol,
                source: destination,
                destination: source,
            },
        })
    }

    /// The client of the connection that holds the port. That is the packet's own client if another packet of the same
    /// connection was faster.
    fn holder(&self, entry: &Entry, is_retried: bool) -> Option<SocketAddr> {
        let client = entry.original.source;
        let is_known = if entry.original == self.original {
            !is_retried
        } else {
            // The packet's own source address would be read as the same connection.
            client != self.original.source
        };
        is_known.then_some(client)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn dropped(changes: &Value) -> Option<Packet> {
        let mut event = json!({"kind": "drop", "reason": "netfilter_drop", "protocol": "tcp",
            "source": "192.168.0.1:40052", "destination": "10.244.0.9:5432", "device": "eth0",
            "client": "10.244.0.5:51000", "asked": "10.96.0.20:5432", "opens": true});
        for (name, value) in changes.as_object().unwrap() {
            event[name] = value.clone();
        }
        Packet::of(&serde_json::from_value(event).unwrap())
    }

    #[test]
    fn only_first_packets_behind_a_masquerade_are_looked_up() {
        let packet = dropped(&json!({})).unwrap();
        assert_eq!(packet.original.source, "10.244.0.5:51000".parse().unwrap());
        assert_eq!(
            packet.original.destination,
            "10.96.0.20:5432".parse().unwrap()
        );
        assert_eq!(packet.answer.source, "10.244.0.9:5432".parse().unwrap());
        let direct = dropped(&json!({"asked": null, "protocol": "udp", "opens": false}));
        assert!(direct.is_some());
        for other in [
            json!({"reason": "ip_rpfilter"}),
            json!({"opens": false}),
            json!({"established": true}),
            json!({"protocol": "icmp"}),
            json!({"source": ""}),
        ] {
            assert_eq!(dropped(&other), None, "{other}");
        }
    }

    #[test]
    fn connection_does_not_conflict_with_its_own_conntrack_entry() {
        let packet = dropped(&json!({})).unwrap();
        let entry = |original| Entry {
            is_answered: true,
            state: None,
            timeout: 0,
            original,
            reply: packet.answer,
        };
        let own = packet.original.source;
        assert_eq!(packet.holder(&entry(packet.original), false), Some(own));
        // The client has tried again, with success.
        assert_eq!(packet.holder(&entry(packet.original), true), None);
        let jobs = "10.244.0.6:40130".parse().unwrap();
        let other = Tuple {
            source: jobs,
            ..packet.original
        };
        assert_eq!(packet.holder(&entry(other), true), Some(jobs));
        let elsewhere = Tuple {
            destination: jobs,
            ..packet.original
        };
        assert_eq!(packet.holder(&entry(elsewhere), false), None);
    }
}
