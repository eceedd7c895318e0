//! The pod and the resolver settings of each DNS client.

use std::{
    path::PathBuf,
    slice,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use foldhash::HashMap;
use tracer_common::dns::{Key, Reply};
use tracer_model::owner::Owner;

use super::{
    reader::{PATIENCE, Reader},
    recent::SECOND_NS,
    wildcards::Captures,
};
use crate::{
    aggregate::queries::Asker,
    engine::locks::lock,
    hooks::answers::Answer,
    host::{processes, resolv_conf::ResolvConf},
    pods::{Ask, Identity, Resolver, When, identify_process},
};

/// A client that had no answer for this long is forgotten.
const IDLE_NS: u64 = 120 * SECOND_NS;
/// The settings of a client are read again after this time.
const SETTINGS_NS: u64 = 60 * SECOND_NS;
/// Replaces [`SETTINGS_NS`] if another process of the client asks, or if the settings could not be read.
const RETRY_NS: u64 = SECOND_NS;
/// Most threads that wait for a file at once.
const MOST_STUCK: usize = 4;
/// The file is looked for in at most this many processes of a pod.
const MOST_TRIED: usize = 4;

/// A cgroup in a network namespace.
#[derive(Default)]
pub struct Client {
    /// Inode of the namespace.
    pub netns: u32,
    /// Its settings. They are read after its first answer without an address.
    pub conf: Option<Arc<ResolvConf>>,
    /// Answers since the last step.
    pub answers: u64,
    /// How many of these answers were detours: NXDOMAIN on the way through a search list.
    pub detours: u64,
    /// When answers to this client were last skipped.
    pub gap_ns: u64,
    /// When an answer to this client was last taken as a sample of a working server.
    pub sampled_ns: u64,
    /// Outside names that got an address below a search domain.
    pub captures: Captures,
    /// Its `resolv.conf`, even if it asks a server that is not listed there, and when the file was read.
    file: (Option<Arc<ResolvConf>>, u64),
    owner: Option<Arc<Owner>>,
    /// When the settings were read, and for which process.
    read: Option<(u64, u32)>,
    reader: Reader,
    last_ns: u64,
}

/// See the module.
pub struct Clients {
    known: HashMap<Key, Client>,
    resolver: Arc<Mutex<Resolver>>,
    /// Each thread that reads a file holds a reference.
    readers: Arc<()>,
}

impl Clients {
    pub fn new(resolver: Arc<Mutex<Resolver>>) -> Self {
        Self {
            known: HashMap::default(),
            resolver,
            readers: Arc::default(),
        }
    }

    /// The client that got this answer.
    pub fn of(&mut self, answer: &Answer) -> &mut Client {
        let head = &answer.head;
        let client = self.known.entry(head.key).or_default();
        (client.netns, client.last_ns) = (head.netns, head.ktime_ns);
        let is_usual =
            answer.reply == Reply::Address || answer.is_ipv6 && answer.reply != Reply::NxDomain;
        let is_due = client.read.is_none_or(|(at_ns, pid)| {
            let is_valid = pid == head.pid && client.conf.is_some();
            head.ktime_ns >= at_ns + if is_valid { SETTINGS_NS } else { RETRY_NS }
        });
        if !is_usual
            && is_due
            && client.reader.is_ready(Instant::now())
            && Arc::strong_count(&self.readers) <= MOST_STUCK
        {
            client.read = Some((head.ktime_ns, head.pid));
            client.read_settings(answer, &self.resolver, &self.readers);
        }
        client
    }

    /// The `resolv.conf` of a client.
    pub fn file(&mut self, asker: Asker, now_ns: u64) -> Option<Arc<ResolvConf>> {
        let client = self.known.entry(asker.key).or_default();
        (client.netns, client.last_ns) = (asker.netns, now_ns);
        let (file, read_ns) = &client.file;
        let kept_ns = if file.is_some() {
            SETTINGS_NS
        } else {
            10 * RETRY_NS
        };
        if (*read_ns == 0 || now_ns >= read_ns + kept_ns)
            && Arc::strong_count(&self.readers) <= MOST_STUCK
        {
            let (readers, key) = (&self.readers, asker.key);
            let file = (client.read_from(key, asker.pid, readers))
                .or_else(|| client.read_from_pod(key, &self.resolver, readers, |_| true));
            client.file = (file.map(Arc::new), now_ns);
        }
        client.file.0.clone()
    }

    /// True if a later pod has the same name as this one.
    pub fn is_replaced(&self, owner: &Arc<Owner>) -> bool {
        lock(&self.resolver).is_replaced(owner)
    }

    /// The client's pod.
    pub fn owner(&mut self, key: Key) -> Arc<Owner> {
        let client = self.known.get_mut(&key);
        let owner = client.and_then(|client| client.owner(key, &self.resolver));
        owner.unwrap_or_else(Owner::unknown)
    }

    /// Like [`Self::owner`], for a client that may never have got an answer.
    pub fn owner_of_failing(&mut self, key: Key, netns: u32, at_ns: u64) -> Option<Arc<Owner>> {
        let mut unknown = Client {
            netns,
            last_ns: at_ns,
            ..Client::default()
        };
        let client = self.known.get_mut(&key).unwrap_or(&mut unknown);
        client.owner(key, &self.resolver)
    }

    /// The source addresses that the client's queries may have.
    pub fn addresses(&mut self, key: Key) -> Vec<std::net::IpAddr> {
        let owner = self.owner(key);
        let resolver = lock(&self.resolver);
        let own = Some(resolver.addresses_of(&owner)).filter(|own| !own.is_empty());
        own.or_else(|| resolver.node_addresses())
            .unwrap_or_default()
    }

    pub fn note_gap(&mut self, key: Key, now_ns: u64) {
        if let Some(client) = self.known.get_mut(&key) {
            client.gap_ns = now_ns;
        }
    }

    pub fn add_detour(&mut self, key: Key, queries: u64) {
        if let Some(client) = self.known.get_mut(&key) {
            client.detours += queries;
        }
    }

    /// Calls `take` with each client that has new counts, and with its pod. Forgets idle clients.
    pub fn hand_over(&mut self, now_ns: u64, mut take: impl FnMut(&Arc<Owner>, &mut Client)) {
        self.known.retain(|key, client| {
            if (client.answers > 0 || client.gap_ns > 0)
                && client.read.is_some()
                && let Some(owner) = client.owner(*key, &self.resolver)
            {
                take(&owner, client);
            }
            (client.answers, client.detours) = (0, 0);
            // A static pod goes on under another uid if its mirror in the API is recreated.
            client
                .owner
                .take_if(|owner| lock(&self.resolver).is_replaced(owner));
            now_ns < client.last_ns + IDLE_NS
        });
    }
}

impl Client {
    fn owner(&mut self, key: Key, resolver: &Mutex<Resolver>) -> Option<Arc<Owner>> {
        if self.owner.is_none() {
            let identity = Identity::local(Some(key.cgroup_id), key.net_cookie, self.netns);
            let age = Duration::from_nanos(super::clock::now_ns().saturating_sub(self.last_ns));
            let now = Instant::now();
            let when = When::at(now.checked_sub(age).unwrap_or(now));
            let mut resolver = lock(resolver);
            self.owner = resolver.resolve(&identity, when).or_else(|| {
                // A new pod: the sources may know it by now.
                resolver.refresh(Ask::Unknown);
                resolver.resolve(&identity, when)
            });
        }
        self.owner.clone()
    }

    /// Reads the settings from the process that asked. If that process has ended, or the agent sees it under another PID,
    /// reads them from another process of its pod.
    fn read_settings(&mut self, answer: &Answer, resolver: &Mutex<Resolver>, readers: &Arc<()>) {
        let server = answer.server().ip().to_canonical();
        // An application that asks another server has settings of its own.
        let fits = |conf: &ResolvConf| conf.servers.contains(&server);
        let key = answer.head.key;
        if let Some(conf) = self.read_from(key, answer.head.pid, readers).filter(fits) {
            self.conf = Some(conf.into());
        } else if self.conf.as_deref().is_none_or(|conf| !fits(conf)) {
            self.conf = self
                .read_from_pod(key, resolver, readers, fits)
                .map(Arc::new);
        }
    }

    fn read_from_pod(
        &mut self,
        key: Key,
        resolver: &Mutex<Resolver>,
        readers: &Arc<()>,
        fits: impl Fn(&ResolvConf) -> bool,
    ) -> Option<ResolvConf> {
        let owner = self.owner(key, resolver)?;
        let place = lock(resolver).place(&owner)?;
        let others = processes::find(slice::from_ref(&place)).pop()?;
        let mut all = (others.into_iter().take(MOST_TRIED))
            .filter_map(|pid| self.read_from(key, pid, readers).filter(&fits));
        // The pod's first process is its sandbox, which has no hosts file.
        let first = all.next()?;
        let with_hosts = first
            .hosts
            .is_empty()
            .then(|| all.find(|conf| !conf.hosts.is_empty()));
        Some(with_hosts.flatten().unwrap_or(first))
    }

    fn read_from(&mut self, key: Key, pid: u32, readers: &Arc<()>) -> Option<ResolvConf> {
        // Another pod may have the process ID and the inode by now.
        let is_inside = identify_process(pid).is_some_and(|namespace| {
            namespace.inode == self.netns
                && namespace
                    .cookie
                    .is_none_or(|cookie| cookie == key.net_cookie)
        });
        if !is_inside || !self.reader.is_ready(Instant::now()) {
            return None;
        }
        let root = PathBuf::from(format!("/proc/{pid}/root"));
        self.reader
            .read(readers, PATIENCE, move || ResolvConf::read(&root))?
    }
}
