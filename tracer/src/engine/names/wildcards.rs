//! Finds outside names that get an address below a search domain, such as `github.com.corp.example`. Only a wildcard record
//! answers those. `db.prod.corp.example` may be meant, so the name must end like one of the internet.

use std::{hash::BuildHasher as _, net::Ipv4Addr};

use foldhash::fast::FixedState;
use tracer_common::dns::Reply;

use crate::{
    aggregate::searches::DnsName, hooks::answers::Answer, kernel::resolv_conf::ResolvConf,
};

/// Top-level domains that nobody uses for a part of a company's own domain.
const PUBLIC: [&str; 9] = [
    "com", "edu", "example", "gov", "info", "io", "mil", "net", "org",
];
/// Those that may also stand for a stage, as two letters may for a region.
const AMBIGUOUS: [&str; 6] = ["app", "biz", "cloud", "dev", "test", "xyz"];
/// So many such endings with the same address show a wildcard.
const UNRELATED: usize = 3;

/// True if a name with this last label is one of the internet.
pub fn is_public(label: &[u8]) -> bool {
    PUBLIC.iter().any(|of| of.as_bytes() == label)
}

/// The captured names of one client.
#[derive(Default)]
pub struct Captures {
    /// Since they were last taken: the search domain, the last address and the number of answers.
    pub found: Option<(String, Option<Ipv4Addr>, u64)>,
    /// Hashes of the last labels of ambiguous names, with their address.
    ambiguous: Vec<(u64, u32)>,
}

impl Captures {
    pub fn note(&mut self, answer: &Answer, name: &DnsName, conf: Option<&ResolvConf>) {
        let Some(conf) = conf.filter(|_| answer.reply == Reply::Address) else {
            return;
        };
        let own = conf.cluster_domain();
        let mut domains = conf
            .search
            .iter()
            .filter(|of| own.is_none_or(|own| !of.ends_with(own)));
        let Some((domain, labels @ 2..)) = domains.find_map(|of| Some((of, name.before(of)?)))
        else {
            return;
        };
        let last = name.labels().nth(labels - 1).unwrap_or_default();
        let address = answer.head.address;
        if is_public(last) || self.is_one_of_many(last, address) {
            let (_, known, answers) = self.found.take().unwrap_or_default();
            let address = (address != 0).then(|| Ipv4Addr::from(address.to_ne_bytes()));
            self.found = Some((domain.clone(), address.or(known), answers + 1));
        }
    }

    fn is_one_of_many(&mut self, last: &[u8], address: u32) -> bool {
        if address == 0 || last.len() != 2 && !AMBIGUOUS.iter().any(|of| of.as_bytes() == last) {
            return false;
        }
        let name = (FixedState::default().hash_one(last), address);
        if !self.ambiguous.contains(&name) {
            self.ambiguous.truncate(4 * UNRELATED);
            self.ambiguous.insert(0, name);
        }
        self.ambiguous
            .iter()
            .filter(|(_, of)| *of == address)
            .count()
            >= UNRELATED
    }
}
