//! Which events a question is about.

use super::ends::{Ends, pod_of};
use crate::{event::Event, question::Scope};

/// True if the subject is the client or the server of this event. What the pods of a Service call themselves is not asked for.
pub fn is_of_subject(event: &Event, scope: &Scope) -> bool {
    let (peer, pod) = (event.peer.as_deref(), pod_of(event));
    if peer.is_some_and(|peer| scope.is_called(peer)) {
        return true;
    }
    if scope.service().is_none() && scope.has_pod(&pod) {
        return true;
    }
    let ends = Ends::without_cause(event);
    let server = if ends.is_of_server {
        Some(&pod)
    } else {
        ends.owner.as_ref().or_else(|| peer?.pod.as_ref())
    };
    let both = server.zip(ends.server).filter(|_| scope.is_specific());
    both.is_some_and(|(pod, at)| scope.has_port(pod, at.port()))
}
