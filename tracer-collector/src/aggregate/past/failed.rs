//! The failed calls that the table has got since the history last asked. The history adds them up for each finding, because
//! the rows have neither single pods nor exact times, and last only a day.

use std::{collections::HashMap, net::SocketAddr};

use tracer_model::owner::Owner;

use super::peer::{MOST_ROWS, Peer};

/// Most pods. The history asks every few seconds, but `tracer top` without an agent has no history and never asks.
const MOST_PODS: usize = 1_024;

/// Which calls of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Called {
    /// Its connects to an address. They share their row with the requests.
    Connects(SocketAddr),
    /// The other calls of a row that has an address.
    Row(Peer),
    /// Its lookups of a name. Empty for the names above the limit.
    Name(String),
}

impl Called {
    /// What stands for it above the limit.
    fn others(&self) -> Self {
        match self {
            Self::Connects(_) => Self::Connects(([0; 4], 0).into()),
            Self::Row(peer) => Self::Row(peer.others()),
            Self::Name(_) => Self::Name(String::new()),
        }
    }
}

/// The counts of each pod, by its `NS/NAME` and its uid.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FailedCalls(pub HashMap<(String, Option<String>), HashMap<Called, u64>>);

impl FailedCalls {
    pub(super) fn add(&mut self, pod: &Owner, called: Called, failed: u64) {
        if failed == 0 {
            return;
        }
        let pod = (pod.to_string(), pod.uid().map(str::to_owned));
        if self.0.len() >= MOST_PODS && !self.0.contains_key(&pod) {
            return;
        }
        let own = self.0.entry(pod).or_default();
        let fits = own.len() < MOST_ROWS || own.contains_key(&called);
        *own.entry(if fits { called } else { called.others() })
            .or_default() += failed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_that_nobody_takes_stop_growing() {
        let pods = (1..MOST_PODS).map(|uid| ("shop/job".to_owned(), Some(uid.to_string())));
        let mut calls = FailedCalls(pods.map(|pod| (pod, HashMap::new())).collect());
        let name = Called::Name("db".to_owned());
        calls.add(&Owner::Kernel, name.clone(), 2);
        calls.add(&Owner::Kernel, name.clone(), 3);
        let own = calls.0.remove(&(Owner::Kernel.to_string(), None)).unwrap();
        assert_eq!(own[&name], 5);
        calls.0.insert(("shop/cart".to_owned(), None), own);
        calls.add(&Owner::Kernel, name, 1);
        assert_eq!(calls.0.len(), MOST_PODS);
    }
}
