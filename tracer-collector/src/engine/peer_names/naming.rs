//! What the resolver and the API server know of the other end of one failure.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Mutex,
    time::{Duration, Instant, SystemTime},
};

use tracer_common::tcp::Outcome;
use tracer_model::event::{Details, DropReason, Event, Peer, Protocol, ServiceState};

use super::ends::Ends;
use crate::{
    engine::{
        last_owner::waited,
        locks::lock,
        service_state::{self, Call},
    },
    export::time_of_day::before,
    host::routing,
    pods::{
        Resolver,
        kubernetes::{Directory, Endpoints, Held, Holder, Name, Span},
    },
};

const DNS_PORT: u16 = 53;

pub struct Naming<'a> {
    /// The name of this node.
    pub node: &'a str,
    pub resolver: &'a Mutex<Resolver>,
    pub directory: Option<&'a Directory>,
    /// The addresses of the node's DNS cache.
    pub dns_cache: &'a [IpAddr],
}

/// True if the socket was connected to a backend before the API server showed these endpoints, and the endpoints lack that
/// backend.
fn has_left(event: &Event, backend: Option<SocketAddr>, endpoints: &Endpoints, span: Span) -> bool {
    let ago = match &event.details {
        Details::DnsFailure(lookup) => lookup.translated_seconds,
        Details::ConnectFailure(connection) => connection.circumstances.translated_seconds,
        _ => None,
    };
    let translated =
        ago.and_then(|ago| span.to.checked_sub(Duration::try_from_secs_f32(ago).ok()?));
    let is_complete = endpoints.pods.len() == endpoints.all;
    backend
        .zip(translated)
        .is_some_and(|(backend, translated)| {
            is_complete
                && translated < endpoints.read
                && endpoints.since <= span.from
                && endpoints.pods.iter().all(|(at, _)| *at != backend.ip())
        })
}

/// A cloud translates a node's public address outside the node, so the node passes calls to it on unchanged.
fn as_routed(mut call: Call) -> Call {
    if call.is_to_node && call.is_untranslated {
        call.node = call.node.filter(|_| routing::is_local(call.called.ip()));
    }
    call
}

/// False if the backend is known to get no new calls.
fn may_be_chosen(backend: Option<SocketAddr>, endpoints: &Endpoints) -> bool {
    let is_listed = |at: SocketAddr| endpoints.pods.iter().any(|(pod, _)| *pod == at.ip());
    endpoints.any_ready && (endpoints.pods.is_empty() || backend.is_some_and(is_listed))
}

fn span_of(event: &Event) -> Option<Span> {
    let time = *event.time.known()?;
    Some(Span {
        from: time.checked_sub(waited(&event.details)).unwrap_or(time),
        to: time,
    })
}

impl Naming<'_> {
    /// True if the Service's endpoints changed after the call began, and kube-proxy may have chosen its backend only then.
    pub fn may_have_moved(&self, event: &Event) -> bool {
        let (Some(ends), Some(span)) = (Ends::of(event), span_of(event)) else {
            return false;
        };
        let called =
            (self.directory).map(|all| all.find_called(ends.called, span, &event.pod, false));
        matches!(
            called,
            Some(Name::Held(Held { holder: Holder::Service { endpoints: Some(endpoints), .. }, .. }))
                if endpoints.changed_after(span.from) && may_be_chosen(ends.reached, &endpoints)
        )
    }

    /// What is known now, and whether more may be known soon. `is_tracked`: connection tracking has the call.
    pub fn peer(&self, event: &Event, is_tracked: bool) -> (Peer, bool) {
        let mut peer = Peer::default();
        let (Some(ends), Some(span)) = (Ends::of(event), span_of(event)) else {
            return (peer, false);
        };
        let reached = ends.reached.unwrap_or(ends.called);
        let owner = lock(self.resolver).lease(&reached.ip()).owner;
        let is_drop = matches!(event.details, Details::Drop { .. });
        if owner.is_some_and(|owner| *owner == *event.pod) && (is_drop || ends.reached.is_none()) {
            // A packet that the pod has received.
            return (peer, false);
        }
        if ends.reached.is_none() && self.dns_cache.contains(&ends.called.ip()) {
            // A Service may have this address too, but gets none of these calls.
            return (peer, false);
        }
        if let (Some(directory), Details::ConnectFailure(connection)) =
            (self.directory, &event.details)
            && let Some(result) = connection.failure()
        {
            directory.note_connect(reached.ip(), result, span);
        }
        let call = self.call(event, ends, span, is_tracked);
        let is_untranslated = call.is_some_and(|call| call.is_untranslated);
        let find = |at: SocketAddr| {
            self.find(at.ip(), span, |cluster| {
                cluster.find(at.ip(), span, &event.pod)
            })
        };
        let mut called = self.find(ends.called.ip(), span, |cluster| {
            cluster.find_called(ends.called, span, &event.pod, is_untranslated)
        });
        let mut is_pending = false;
        if let (Some(directory), Name::Held(held)) = (self.directory, &called)
            && matches!(held.holder, Holder::Node(_))
            && event.pod.is_pod()
            && call.is_some_and(|call| call.protocol == "TCP")
        {
            match directory.find_balancer(ends.called, span, &event.pod) {
                service @ Name::Held(_) => called = service,
                other => is_pending = other == Name::Later,
            }
        }
        let host = match (called, ends.reached) {
            // The pending answer usually names the backend too.
            (Name::Later, _) => return (peer, true),
            (Name::Unallocated, None) => {
                // A program on the node may serve such an address without a Service.
                peer.service_state =
                    (!routing::is_local(ends.called.ip())).then_some(ServiceState::Unallocated);
                None
            }
            (
                Name::Held(Held {
                    holder:
                        Holder::Service {
                            name,
                            endpoints,
                            spec,
                        },
                    is_gone,
                }),
                reached,
            ) => {
                let endpoints = endpoints.as_deref();
                let selection = |endpoints: &Endpoints| {
                    let found = self
                        .directory?
                        .selection(&name, &spec, endpoints, &event.pod);
                    found.inspect_err(|is_asked| is_pending = *is_asked).ok()
                };
                let call = call.filter(|_| !is_gone).map(as_routed);
                peer.service_state =
                    call.and_then(|call| service_state::of(call, &spec, endpoints, selection));
                peer.no_ready_endpoints =
                    endpoints.is_some_and(|current| current.lacked_ready(span.to));
                peer.left_service =
                    endpoints.is_some_and(|current| has_left(event, reached, current, span));
                (peer.service, peer.is_gone) = (Some(name), is_gone);
                let listed = |at: SocketAddr| {
                    let endpoints = endpoints.filter(|current| current.since <= span.from)?;
                    let mut pods = endpoints.pods.iter();
                    let (_, holder) = pods.find(|(address, _)| *address == at.ip())?;
                    Some(Name::Held(Held {
                        holder: holder.clone(),
                        is_gone: false,
                    }))
                };
                reached.map(|at| listed(at).unwrap_or_else(|| find(at)))
            }
            (called, None) => Some(called),
            (_, Some(reached)) => Some(find(reached)),
        };
        is_pending |= host == Some(Name::Later);
        if host == Some(Name::Unknown) && !is_drop {
            let node = self
                .directory
                .and_then(|cluster| cluster.range_node(reached.ip()));
            peer.range_node = node.filter(|node| node != self.node);
        }
        if let Some(Name::Held(Held { holder, is_gone })) = host {
            match holder {
                Holder::Pod { name, node } => {
                    peer.is_gone |= is_gone && peer.service.is_none();
                    // If there is a Service, `peer.is_gone` refers to the Service, not to the pod.
                    if !is_gone || peer.service.is_none() {
                        (peer.pod, peer.node) = (Some(name), node);
                    }
                }
                Holder::Node(name) => peer.node = Some(name),
                Holder::Service { .. } => {}
            }
        }
        (peer, is_pending)
    }

    /// The call, for a comparison with its Service. `None` if it had reached a pod, because such a failure shows nothing
    /// about a Service's settings.
    fn call(&self, event: &Event, ends: Ends, span: Span, is_tracked: bool) -> Option<Call<'_>> {
        let (is_tcp, is_refused, is_seen) = match &event.details {
            Details::DnsFailure(lookup) => {
                let is_unsent = lookup.drop_reason == Some(DropReason::RefusedAtSocket);
                (lookup.over_tcp, false, is_tracked || is_unsent)
            }
            Details::ConnectFailure(connection) if connection.circumstances.refused_at_socket => {
                (true, false, true)
            }
            Details::ConnectFailure(connection) => match connection.failure()? {
                Outcome::Refused => (true, connection.circumstances.icmp.is_none(), is_tracked),
                Outcome::Timeout | Outcome::Unreachable => (true, false, is_tracked),
                _ => return None,
            },
            Details::Drop {
                reason,
                protocol,
                opens,
                established: false,
                ..
            } => {
                let is_udp = *protocol == Protocol::Ip(libc::IPPROTO_UDP as u8);
                // Other drops may come before the translation. A DNS cache on the node may listen at a Service's address.
                let is_seen = matches!(
                    reason,
                    DropReason::NetfilterDrop | DropReason::RefusedAtSocket
                ) || *reason == DropReason::NoSocket
                    && ends.called.port() != DNS_PORT;
                (*opens || is_udp).then_some((*opens, false, is_seen))?
            }
            _ => return None,
        };
        let of_address = self.directory?.node_with(ends.called.ip());
        Some(Call {
            called: ends.called,
            is_to_node: of_address.is_some(),
            protocol: if is_tcp { "TCP" } else { "UDP" },
            span,
            is_untranslated: is_seen && ends.reached.is_none(),
            is_refused,
            is_dropped: matches!(event.details, Details::Drop { .. }),
            node: of_address
                .is_none_or(|node| node == self.node)
                .then_some(self.node),
        })
    }

    /// The owner of the address during `span`: a pod of this node, or the owner that the API server knows.
    fn find(&self, address: IpAddr, span: Span, ask: impl FnOnce(&Directory) -> Name) -> Name {
        let lease = lock(self.resolver).lease(&address);
        let time = |at: Instant| before(SystemTime::now(), at.elapsed());
        // The pod may have got the address during the attempt.
        let was_there = lease.noticed.is_none_or(|at| time(at) <= span.from);
        let owner = lease.owner.filter(|owner| owner.is_pod() && was_there);
        let pod = owner.map(|owner| {
            let is_gone = lease.until.is_some_and(|until| time(until) < span.to);
            let holder = Holder::Pod {
                name: owner.to_string(),
                node: Some(self.node.to_string()),
            };
            Held { holder, is_gone }
        });
        match pod {
            Some(pod) if !pod.is_gone => return Name::Held(pod),
            _ => {}
        }
        let found = self.directory.map(ask);
        match (found, pod) {
            (None | Some(Name::Unknown), Some(pod)) if pod.is_gone => Name::Held(pod),
            (found, _) => found.unwrap_or(Name::Unknown),
        }
    }
}
