//! What is known of the policies at the ends of failing calls.

use tracer_common::dns;
use tracer_model::{
    directory::{PolicyCall, PolicyCheck},
    event::CiliumDrop,
    owner::OwnerRef,
};

use super::Symptom;
use crate::evidence::{Evidence, Failure};
use crate::thresholds::{SEARCHED_EVENTS, SEARCHED_FOR_POLICY_KINDS};

impl<'a> Symptom<'a> {
    /// Cilium's own reason for dropping the packets.
    pub fn cilium_drop(&self) -> Option<CiliumDrop> {
        self.packet()?.rare.cilium
    }

    /// The NetworkPolicies that do not allow the latest packet or call that names any. The agent may ask the API server only so
    /// often, so not every event has the answer.
    pub fn policies(&self) -> &'a [String] {
        // Packets of other nodes count for the same name, and their clients may meet other policies.
        let like = |packet: &Failure| (packet.host(), packet.rare.cilium);
        let packets = self.packets().iter().rev().take(SEARCHED_EVENTS);
        let of_packets = packets
            .filter(|of| Some(like(of)) == self.packet().map(like))
            .map(|of| &of.rare.policies);
        let calls = self.events.iter().rev().take(SEARCHED_EVENTS);
        let of_calls = calls.filter_map(|of| Some(&of.peer.as_deref()?.would_deny));
        let mut all = of_packets.chain(of_calls.filter(|_| self.dropped.is_none()));
        all.find(|names| !names.is_empty())
            .map_or(&[], |names| names)
    }

    /// The other kinds of policies that the cluster has.
    pub fn policy_kinds(&self) -> &'a [String] {
        let all = self.packets().iter().rev().chain(self.events.iter().rev());
        let mut kinds = (all.take(SEARCHED_FOR_POLICY_KINDS))
            .filter_map(|of| Some(&of.peer.as_deref()?.policy_kinds[..]));
        kinds.find(|of| !of.is_empty()).unwrap_or_default()
    }

    /// The ends at which a policy may have stopped the calls. A node enforces only the policies of its own pods.
    pub fn policy_calls(&self) -> Vec<PolicyCall> {
        let (call, client, server) = match (&self.dropped, self.packet(), self.events.last()) {
            (Some(dropped), Some(packet), _)
                if dropped.reason.may_be_policy() && !dropped.is_answer =>
            {
                let client = Some(&*packet.pod).filter(|pod| Some(*pod) != packet.owner());
                (packet, client, packet.owner())
            }
            (None, _, Some(call)) if !self.policies().is_empty() => {
                (*call, self.pod, self.called_pod())
            }
            (None, _, Some(call)) if call.outcome == Some(dns::Outcome::Refused) => {
                (*call, self.pod, None)
            }
            _ => return Vec::new(),
        };
        let Some(to) = call.server() else {
            return Vec::new();
        };
        let is_pod = |pod: &&str| OwnerRef::of(pod).is_pod();
        let is_udp = call.is_udp || call.lookup_cause.is_some() && !call.over_tcp;
        let egress = client
            .filter(is_pod)
            .map(|pod| PolicyCall::egress(pod, to, is_udp));
        let ingress = (server.filter(is_pod).zip(call.host()))
            .map(|(pod, from)| PolicyCall::ingress(pod, from, to.port(), is_udp));
        let is_deciding = |end: &PolicyCall| {
            (self.cilium_drop()).is_none_or(|of| of.is_policy() && of.ingress == end.ingress)
        };
        egress
            .into_iter()
            .chain(ingress)
            .filter(is_deciding)
            .collect()
    }

    /// What the kubectl plugin has read for those ends.
    pub fn policy_checks(&self, evidence: &Evidence<'a>) -> Vec<&'a PolicyCheck> {
        let all = evidence.policy_checks;
        if all.is_empty() {
            return Vec::new();
        }
        let check = |call: &PolicyCall| all.iter().find(|of| of.call == *call);
        self.policy_calls().iter().filter_map(check).collect()
    }
}
