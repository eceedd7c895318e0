//! Source `local`: network namespaces with a name under `/run/netns`, as `ip netns` creates them.
//! (Host processes get the name of their systemd unit in the resolver, from the cgroup.)

use std::{
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use foldhash::{HashMap, HashMapExt as _, HashSet};
use tracer_model::owner::Owner;

use super::{
    named::{Folder, Named},
    netns::{self, Inode},
    record::PodRecord,
    source::PodSource,
};

/// Where `ip netns` keeps the names of network namespaces.
pub const DIRECTORY: &str = "/run/netns";
/// The source, with what is known of each namespace.
pub struct Local {
    folder: Folder,
    inside: HashMap<Inode, Known>,
}

impl Default for Local {
    fn default() -> Self {
        Self {
            folder: Folder::new(Path::new(DIRECTORY)),
            inside: HashMap::new(),
        }
    }
}

/// What is known of a namespace.
struct Known {
    cookie: Option<u64>,
    /// The owner, including the cookie. It is cached so that all records and counters share it.
    owner: Option<Arc<Owner>>,
    /// `None` if this process may not enter the namespace.
    addresses: Option<Vec<IpAddr>>,
    noticed: Instant,
    looked: Instant,
}

impl Known {
    /// `None` without a cookie.
    fn owner(&mut self, name: &str) -> Option<Arc<Owner>> {
        // A namespace may have several names.
        if self
            .owner
            .as_ref()
            .is_none_or(|cached| cached.pod() != name)
        {
            self.owner = Some(Owner::network_namespace_with_cookie(name, self.cookie?));
        }
        self.owner.clone()
    }
}

/// A new namespace gets its name first, and its devices and addresses later. So its addresses are read repeatedly for this
/// long.
const YOUNG: Duration = Duration::from_secs(5);
/// The pause between two such reads, because each enters the namespace and asks for all its addresses.
const PAUSE: Duration = Duration::from_millis(900);
/// The pause for a namespace that has no address yet. With a longer pause, a namespace that lives for only a second would
/// end before its address is known, and calls to that address would look like a missing route.
const PAUSE_WITHOUT_ADDRESS: Duration = Duration::from_millis(100);

/// How many older namespaces have their addresses read again in one refresh. While packets are dropped, such a refresh is
/// requested five times a second.
const IN_TURN: usize = 16;

impl PodSource for Local {
    fn name(&self) -> &'static str {
        "local"
    }

    fn has_changed(&mut self) -> bool {
        self.folder.is_changing()
    }

    /// True only if there is no namespace at all, because nothing reports a change of addresses.
    fn is_unchanged(&mut self) -> bool {
        self.inside.is_empty() && self.folder.list(|_| false).is_empty()
    }

    fn pods(&mut self, addresses: bool) -> Result<Vec<PodRecord>> {
        let found = self.folder.list(|inode| self.inside.contains_key(inode));
        self.learn(&found, addresses, netns::addresses_of_each);
        Ok(found
            .iter()
            .map(|named| {
                let known = self.inside.get_mut(&named.inode);
                let addresses = known.as_ref().and_then(|known| known.addresses.clone());
                let net_cookie = known.as_ref().and_then(|known| known.cookie);
                let owner = known.and_then(|known| known.owner(named.owner.pod()));
                let owner = owner.unwrap_or_else(|| named.owner.clone());
                PodRecord {
                    net_cookie,
                    netns: u32::try_from(named.inode.0).ok(),
                    addresses: addresses.unwrap_or_default(),
                    provisional: is_from_runtime(named.owner.pod()),
                    ..PodRecord::of(owner)
                }
            })
            .collect())
    }
}

/// The file of the named network namespace with this inode.
pub fn path_of(inode: u32) -> Option<PathBuf> {
    let entries = fs::read_dir(DIRECTORY).ok()?;
    let mut paths = entries.flatten().map(|entry| entry.path());
    paths.find(|path| netns::inode(path).is_some_and(|(number, _, _)| number == u64::from(inode)))
}

impl Local {
    /// The namespaces that were read least recently.
    fn next_in_turn(&self) -> Vec<Inode> {
        let open = self
            .inside
            .iter()
            .filter(|(_, known)| known.addresses.is_some());
        let mut open: Vec<(Instant, Inode)> =
            open.map(|(inode, known)| (known.looked, *inode)).collect();
        open.sort_unstable();
        open.into_iter()
            .take(IN_TURN)
            .map(|(_, inode)| inode)
            .collect()
    }

    /// Reads the addresses of new and young namespaces. If `addresses` is true, also reads the next [`IN_TURN`] of the
    /// others.
    fn learn(
        &mut self,
        found: &[Named],
        addresses: bool,
        look_inside: impl FnOnce(&[&Path]) -> Vec<io::Result<Vec<IpAddr>>>,
    ) {
        let present: HashSet<&Inode> = found.iter().map(|named| &named.inode).collect();
        self.inside.retain(|inode, _| present.contains(inode));
        let due = if addresses {
            self.next_in_turn()
        } else {
            Vec::new()
        };
        let now = Instant::now();
        let is_wanted = |named: &&Named| {
            self.inside.get(&named.inode).is_none_or(|known| {
                let has_address = known
                    .addresses
                    .as_ref()
                    .is_some_and(|list| !list.is_empty());
                let pause = if has_address {
                    PAUSE
                } else {
                    PAUSE_WITHOUT_ADDRESS
                };
                let is_young =
                    now - known.noticed < YOUNG && (addresses || now - known.looked >= pause);
                // If this process may not enter the namespace now, it may not enter it later either.
                known.addresses.is_some() && (is_young || due.contains(&named.inode))
            })
        };
        let wanted: Vec<&Named> = found.iter().filter(is_wanted).collect();
        if wanted.is_empty() {
            return;
        }
        let paths: Vec<&Path> = wanted.iter().map(|named| &*named.path).collect();
        for (Named { path, inode, .. }, inside) in wanted.into_iter().zip(look_inside(&paths)) {
            let addresses = match inside {
                Ok(addresses) => Some(addresses),
                Err(why) if why.kind() == io::ErrorKind::PermissionDenied => None,
                Err(_) => continue,
            };
            let looked = Instant::now();
            let known = self.inside.get(inode);
            let noticed = known.map_or(looked, |known| known.noticed);
            let cookie = known.and_then(|known| known.cookie);
            let cookie = cookie.or_else(|| netns::identify(path)?.cookie);
            // If the inode is still the same, the answer did not come from a newer namespace with the same name.
            if netns::inode(path) == Some(*inode) {
                let known = Known {
                    cookie,
                    owner: known.and_then(|known| known.owner.clone()),
                    addresses,
                    noticed,
                    looked,
                };
                self.inside.insert(*inode, known);
            }
        }
    }
}

/// What this source can name on this machine, for `tracer doctor`.
pub fn examine() -> String {
    let named = fs::read_dir(DIRECTORY).map_or(0, |entries| {
        entries
            .flatten()
            .filter(|entry| netns::inode(&entry.path()).is_some())
            .count()
    });
    format!("{named} network namespaces under {DIRECTORY}, and the host's units by their cgroups")
}

/// True if a container runtime has given the name. containerd: `cni-<uuid>`; CRI-O: `<uuid>`.
fn is_from_runtime(name: &str) -> bool {
    let uuid = name.strip_prefix("cni-").unwrap_or(name);
    let parts: Vec<usize> = uuid.split('-').map(str::len).collect();
    parts == [8, 4, 4, 4, 12] && uuid.bytes().all(|b| b == b'-' || b.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    const OWN: &str = "/proc/thread-self/ns/net";

    fn named(path: PathBuf, inode: Inode) -> Named {
        let owner = Owner::network_namespace("cart");
        Named { owner, path, inode }
    }

    #[test]
    fn namespace_that_cannot_be_entered_is_tried_once() {
        let path = PathBuf::from(OWN);
        // Unless the file is held open, the kernel recreates the inode with another time.
        let _held = fs::File::open(&path).unwrap();
        let inode = netns::inode(&path).unwrap();
        let found = [named(path, inode)];
        let mut local = Local::default();
        let asked = Cell::new(0);
        let mut learn = |addresses, answer: Result<Vec<IpAddr>, io::ErrorKind>| {
            local.learn(&found, addresses, |_| {
                asked.set(asked.get() + 1);
                vec![answer.clone().map_err(io::Error::from)]
            });
            asked.get()
        };
        // Any other failure may be temporary, such as a failure to create a thread.
        assert_eq!(learn(false, Err(io::ErrorKind::WouldBlock)), 1);
        assert_eq!(learn(false, Err(io::ErrorKind::PermissionDenied)), 2);
        assert_eq!(learn(false, Ok(Vec::new())), 2);
        assert_eq!(learn(true, Ok(Vec::new())), 2);
        // Another namespace may have the name by now.
        local.learn(&[], false, |_| vec![Ok(Vec::new())]);
        assert!(local.inside.is_empty());
        local.learn(&found, false, |_| vec![Ok(Vec::new())]);
        assert!(local.inside[&inode].addresses.is_some());
    }

    #[test]
    fn a_new_namespace_gets_its_addresses_later() {
        let path = PathBuf::from(OWN);
        let _held = fs::File::open(&path).unwrap();
        let inode = netns::inode(&path).unwrap();
        let found = [named(path, inode)];
        let mut local = Local::default();
        let asked = Cell::new(0);
        let learn = |local: &mut Local| {
            local.learn(&found, false, |_| {
                asked.set(asked.get() + 1);
                let addresses = Vec::from_iter((asked.get() > 1).then_some([10, 0, 0, 1].into()));
                vec![Ok(addresses)]
            });
            asked.get()
        };
        assert_eq!(learn(&mut local), 1);
        let earlier = |at: Instant, by| at.checked_sub(by).unwrap();
        let known = local.inside.get_mut(&inode).unwrap();
        known.looked = earlier(known.looked, PAUSE_WITHOUT_ADDRESS);
        assert_eq!((learn(&mut local), learn(&mut local)), (2, 2));
        let known = local.inside.get_mut(&inode).unwrap();
        known.looked = earlier(known.looked, PAUSE);
        assert_eq!(learn(&mut local), 3);
        let known = local.inside.get_mut(&inode).unwrap();
        known.looked = earlier(known.looked, PAUSE);
        known.noticed = earlier(known.noticed, YOUNG);
        assert_eq!(learn(&mut local), 3);
    }

    #[test]
    fn old_namespaces_are_polled_least_recently_read_first() {
        let old = Instant::now().checked_sub(2 * YOUNG).unwrap();
        let mut local = Local::default();
        let mut found = Vec::new();
        for n in 0..100 {
            let known = Known {
                cookie: None,
                owner: None,
                addresses: Some(Vec::new()),
                noticed: old,
                looked: old + Duration::from_millis(100 - n),
            };
            local.inside.insert((n, 0, 0), known);
            found.push(named(PathBuf::from(n.to_string()), (n, 0, 0)));
        }
        let asked = RefCell::new(Vec::new());
        local.learn(&found, true, |paths| {
            asked.replace(paths.iter().copied().map(Path::to_owned).collect());
            Vec::new()
        });
        let longest = found[100 - IN_TURN..].iter().map(|named| &named.path);
        assert!(asked.borrow().iter().eq(longest), "{asked:?}");
    }

    #[test]
    fn runtime_generated_namespace_names_are_recognized() {
        assert!(is_from_runtime("cni-1f8c3f6e-5a3b-4d4e-9c43-0a1b2c3d4e5f"));
        assert!(is_from_runtime("1f8c3f6e-5a3b-4d4e-9c43-0a1b2c3d4e5f"));
        for name in [
            "",
            "cni-",
            "cart",
            "cni-cart",
            "1f8c3f6e-5a3b-4d4e-9c43-0a1b2c3d4eXX",
        ] {
            assert!(!is_from_runtime(name), "{name}");
        }
    }
}
