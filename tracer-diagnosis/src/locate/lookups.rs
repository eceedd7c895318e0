//! Follows failing lookups from their client through the DNS servers to the one that first fails them, and compares what that one
//! fails with what it answers. It knows no cause.

mod ceiling;
mod class;
mod compare;
mod counts;
mod follow;
mod index;
mod origin;
mod row;

use std::net::IpAddr;
use std::rc::Rc;

use tracer_common::dns;
use tracer_model::{
    event::{FailureKind, NoAddress},
    flow::Side,
};

pub use self::index::Lookups;
use self::{
    class::Class,
    index::Start,
    row::{Placed, Row},
};
use crate::evidence::failure::DNS_PORT;
use crate::symptoms::lookups::{Followed, Property, Shared};
use crate::symptoms::{Group, Symptom};
use crate::thresholds::MOST_FOLLOWED;

impl<'a> Lookups<'a> {
    /// Sets [`Symptom::followed`], and adds its groups to the contrast.
    pub fn locate(&self, node: &'a str, symptom: &mut Symptom<'a>) {
        let Some(start @ (_, pod, called, class)) =
            start(node, symptom).filter(|_| !self.samples.is_empty())
        else {
            return;
        };
        let are_many = self.known.borrow().len() >= MOST_FOLLOWED;
        let follow = || {
            let side = if called.is_some() {
                Side::Client
            } else {
                Side::Server
            };
            let own = *self.samples.get(&(node, pod, side))?;
            let mut shared = self.shared.borrow_mut();
            if let Some(alike) = shared.get(&(called, class)).filter(|_| are_many) {
                let (client, alike) = (own.1, Followed::clone(alike));
                return Some(Rc::new(Followed { client, ..alike }));
            }
            let mut followed = self.follow(own, called, class)?;
            followed.called = called;
            if let Some(clients) =
                called.and_then(|to| self.passed_on_for(own, to, class, &followed))
            {
                followed.shared = vec![clients];
            }
            let followed = Rc::new(followed);
            if followed.is_of_any_client() {
                shared
                    .entry((called, class))
                    .or_insert_with(|| followed.clone());
            }
            Some(followed)
        };
        let mut known = self.known.borrow_mut();
        symptom
            .followed
            .clone_from(known.entry(start).or_insert_with(follow));
        if let Some(followed) = &symptom.followed
            && (!followed.shared.is_empty() || !followed.forwarders.is_empty())
        {
            symptom.contrast = Some(
                followed
                    .shared
                    .iter()
                    .cloned()
                    .map(Group::Queries)
                    .collect(),
            );
        }
    }

    /// The only clients to which the first server passes failures on. Its upstream server sees all of them as one.
    fn passed_on_for(
        &self,
        client: Placed<'a>,
        called: IpAddr,
        class: Class,
        followed: &Followed,
    ) -> Option<Shared<'a>> {
        if followed.forwarders.is_empty() || !followed.properties().all(Property::is_limit) {
            return None;
        }
        let itself = self
            .samples
            .get(&(client.0.name, &*client.1.pod, Side::Server));
        let servers = itself
            .map_or_else(|| self.servers(client, called), |of| vec![*of])
            .into_iter();
        let rows: Vec<Row> = servers.flat_map(|of| Row::all(of, class)).collect();
        // A limit may hit only the busy client, but not each of its queries.
        let (group, _) = compare::by_client(&rows, &|address| self.name(address))?;
        (followed.shared.is_empty() || group.fail_nearly_all()).then_some(group)
    }
}

/// `None` for a symptom that is not about DNS.
fn start<'a>(node: &'a str, symptom: &Symptom<'a>) -> Option<Start<'a>> {
    let pod = symptom.pod.filter(|_| !symptom.is_pod_replaced)?;
    let called = symptom.called.or_else(|| symptom.missing_name?.server);
    let class = match (symptom.counted(), symptom.missing_name) {
        (Some(FailureKind::Unanswered), _) => return Some((node, pod, None, Class::Waits)),
        (Some(FailureKind::Dns(dns::Cause::Server)), _) if symptom.is_server_end => {
            return Some((node, pod, None, Class::Errors));
        }
        (Some(FailureKind::Dns(dns::Cause::Server)), _) => Class::Errors,
        (Some(FailureKind::Dns(_) | FailureKind::Slow(_)), _) if symptom.lacks_answer() => {
            Class::Waits
        }
        // A truncated answer has sent the client to TCP.
        (Some(FailureKind::Connect(_)), _) if called?.port() == DNS_PORT => Class::Truncated,
        (_, Some(name)) => match name.answer {
            NoAddress::Empty => Class::Empty,
            NoAddress::Truncated => Class::Truncated,
            _ => Class::Contradicted,
        },
        _ => return None,
    };
    Some((node, pod, Some(called?.ip().to_canonical()), class))
}
