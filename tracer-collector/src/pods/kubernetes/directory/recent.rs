//! Objects that were read for earlier questions. One dropped packet leads to up to three questions, and failures at the
//! same time often concern the same namespace, so many questions need the same objects.
//!
//! An answer that uses such an object expires earlier, by the object's age. So this cache never makes a name more outdated.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::api::networking::v1::NetworkPolicy;

use super::{
    lease::Lease,
    objects::{self, PodObject},
    policy::Labels,
};

/// How long objects are kept. The budget of requests limits their number.
pub(super) const KEPT: Duration = Duration::from_secs(15);
/// Pods and namespaces may be used if they were read up to this long before the failure. That is too short for an address to
/// move to another pod that then fails.
const EARLIER: Duration = Duration::from_secs(2);

/// Objects and when they were read, the latest last.
type Kept<T> = Vec<(Instant, T)>;

/// The objects, and which of them the current question may use.
pub(super) struct Recent {
    clock: Clock,
    policies: Kept<(String, Arc<[NetworkPolicy]>)>,
    pods: Kept<PodObject>,
    namespaces: Kept<(String, Labels)>,
    services: Kept<Service>,
}

struct Service {
    address: IpAddr,
    lease: Lease,
    has_slices: bool,
}

/// The times of the current question.
struct Clock {
    /// The time of the first failure that led to the question.
    since: Instant,
    /// When its requests began.
    now: Instant,
    /// When the oldest object that it uses was read.
    oldest: Instant,
}

impl Clock {
    /// The latest matching object, unless it was read more than `earlier` before the failure.
    fn find<'a, T>(
        &mut self,
        kept: &'a Kept<T>,
        earlier: Duration,
        matches: impl Fn(&T) -> bool,
    ) -> Option<&'a T> {
        let (at, found) = kept.iter().rfind(|(_, object)| matches(object))?;
        (*at + earlier >= self.since).then(|| {
            self.oldest = self.oldest.min(*at);
            found
        })
    }
}

impl Recent {
    pub fn new(now: Instant) -> Self {
        Self {
            clock: Clock {
                since: now,
                now,
                oldest: now,
            },
            policies: Vec::new(),
            pods: Vec::new(),
            namespaces: Vec::new(),
            services: Vec::new(),
        }
    }

    /// Begins a question that has been waiting from the moment `since`.
    pub fn begin(&mut self, since: Instant, now: Instant) {
        self.clock = Clock {
            since,
            now,
            oldest: now,
        };
        self.policies.retain(|(at, _)| now < *at + KEPT);
        self.pods.retain(|(at, _)| now < *at + KEPT);
        self.namespaces.retain(|(at, _)| now < *at + KEPT);
        self.services.retain(|(at, _)| now < *at + KEPT);
    }

    /// The age of the oldest object that the current question has used.
    pub fn age(&self) -> Duration {
        self.clock.now.duration_since(self.clock.oldest)
    }

    /// The policies of a namespace, but only if they were read after the failure: a new policy is the most likely cause of a
    /// new drop.
    pub fn policies(&mut self, namespace: &str) -> Option<Arc<[NetworkPolicy]>> {
        let found = (self.clock).find(&self.policies, Duration::ZERO, |(name, _)| {
            name == namespace
        });
        found.map(|(_, policies)| policies.clone())
    }

    pub fn keep_policies(&mut self, namespace: &str, policies: Arc<[NetworkPolicy]>) {
        self.policies.retain(|(_, (name, _))| name != namespace);
        (self.policies).push((self.clock.now, (namespace.to_owned(), policies)));
    }

    pub fn pod(&mut self, namespace: &str, name: &str) -> Option<PodObject> {
        let has_name = |pod: &PodObject| {
            pod.metadata.namespace.as_deref() == Some(namespace)
                && pod.metadata.name.as_deref() == Some(name)
        };
        self.clock.find(&self.pods, EARLIER, has_name).cloned()
    }

    /// The pod that has this address.
    pub fn pod_at(&mut self, address: IpAddr) -> Option<PodObject> {
        let has_address = |pod: &PodObject| objects::address(pod) == Some(address);
        self.clock.find(&self.pods, EARLIER, has_address).cloned()
    }

    /// Pods that have ended and pods in their node's network are not kept, because their address is not theirs alone.
    pub fn keep_pod(&mut self, pod: &PodObject) {
        if !objects::is_over(pod) && objects::selectable(pod).is_some() {
            self.pods.push((self.clock.now, pod.clone()));
        }
    }

    /// The labels of a namespace.
    pub fn labels(&mut self, namespace: &str) -> Option<Labels> {
        let found = (self.clock).find(&self.namespaces, EARLIER, |(name, _)| name == namespace);
        found.map(|(_, labels)| labels.clone())
    }

    pub fn keep_labels(&mut self, namespace: &str, labels: Labels) {
        (self.namespaces).push((self.clock.now, (namespace.to_owned(), labels)));
    }

    /// The Service that has this address. A Service keeps its address until it is deleted.
    pub fn service(&mut self, address: IpAddr) -> Option<Lease> {
        let found = (self.clock).find(&self.services, KEPT, |service| service.address == address);
        found.map(|service| service.lease.clone())
    }

    /// Like [`Self::service`], but only if the Service had EndpointSlices. They are deleted with the Service, so they show
    /// whether it still exists.
    pub fn service_with_slices(&mut self, address: IpAddr) -> Option<Lease> {
        let matches = |service: &Service| service.address == address && service.has_slices;
        let found = self.clock.find(&self.services, KEPT, matches);
        found.map(|service| service.lease.clone())
    }

    /// `None`: no Service has the address.
    pub fn keep_service(&mut self, address: IpAddr, lease: Option<Lease>) {
        self.services.retain(|(_, kept)| kept.address != address);
        let service = lease.map(|lease| Service {
            address,
            lease,
            has_slices: false,
        });
        (self.services).extend(service.map(|service| (self.clock.now, service)));
    }

    /// Notes that the Service with this address has EndpointSlices.
    pub fn note_slices(&mut self, address: IpAddr) {
        for (_, service) in &mut self.services {
            service.has_slices |= service.address == address;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ADDRESS: &str = "10.244.1.7";

    /// A cache that read a pod in this phase, and the policies of its namespace, at second 10. At second `now`, it begins a
    /// question about a failure at second `since`.
    fn asked(phase: &str, since: u64, now: u64) -> Recent {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let pod = json!({"metadata": {"name": "cart", "namespace": "shop"}, "spec": {},
            "status": {"phase": phase, "podIP": ADDRESS}});
        let mut recent = Recent::new(at(10));
        recent.keep_pod(&serde_json::from_value(pod).unwrap());
        recent.keep_policies("shop", Arc::default());
        recent.begin(at(since), at(now));
        recent
    }

    #[test]
    fn policies_from_before_the_failure_are_read_again() {
        assert!(asked("Running", 9, 12).policies("shop").is_some());
        assert!(asked("Running", 9, 12).policies("office").is_none());
        assert!(asked("Running", 11, 12).policies("shop").is_none());
        assert!(asked("Running", 9, 25).policies("shop").is_none());
    }

    #[test]
    fn a_pod_is_used_only_while_its_address_cannot_have_moved() {
        let address = ADDRESS.parse().unwrap();
        assert!(asked("Running", 11, 20).pod_at(address).is_some());
        assert!(asked("Running", 11, 20).pod("shop", "cart").is_some());
        assert!(asked("Running", 11, 20).pod("office", "cart").is_none());
        assert!(asked("Running", 13, 13).pod_at(address).is_none());
        assert!(asked("Succeeded", 11, 11).pod_at(address).is_none());
    }

    #[test]
    fn an_answer_is_as_old_as_its_oldest_object() {
        let mut recent = asked("Running", 9, 17);
        assert_eq!(recent.age(), Duration::ZERO);
        recent.policies("shop");
        assert_eq!(recent.age(), Duration::from_secs(7));
    }
}
