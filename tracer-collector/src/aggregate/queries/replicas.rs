//! Counts by replica the answers for names that have both got an address and been denied.

use std::{collections::BTreeMap, sync::Arc};

use tracer_common::dns::TYPE_A;
use tracer_model::{
    facts::{QueryResult, ReplicaAnswers},
    owner::Owner,
};

use super::{Asker, Dispute, Queries, paths::Backend};

/// Most replicas that are listed for one name.
const MOST: usize = 16;

impl Queries {
    /// Counts only the queries whose backend is known.
    pub fn disputes(
        &self,
        mut owner: impl FnMut(Asker, u64) -> Option<Arc<Owner>>,
    ) -> Vec<Dispute> {
        let mut all: BTreeMap<_, BTreeMap<_, ReplicaAnswers>> = BTreeMap::new();
        for query in self.ended.iter().filter(|query| query.kind == TYPE_A) {
            if let (Backend::At(address), Some(name)) = (query.backend, &query.name)
                && matches!(query.result, QueryResult::Answer | QueryResult::Negative)
                && let Some(pod) = owner(query.asker, query.at_ns)
            {
                let replicas = all.entry((pod, name.to_string())).or_default();
                let replica = replicas.entry(address).or_insert(ReplicaAnswers {
                    address,
                    found: 0,
                    denied: 0,
                });
                replica.found += u64::from(query.result == QueryResult::Answer);
                replica.denied += u64::from(query.result == QueryResult::Negative);
            }
        }
        let several = all.into_iter().filter(|(_, replicas)| replicas.len() > 1);
        let disputes = several.map(|((pod, name), replicas)| Dispute {
            pod,
            name,
            replicas: replicas.into_values().take(MOST).collect(),
        });
        disputes.collect()
    }
}
