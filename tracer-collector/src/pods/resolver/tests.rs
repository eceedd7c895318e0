use super::*;
use crate::pods::identity::{Identity, NetworkNamespace, When};

struct Fixed(Vec<PodRecord>);

impl PodSource for Fixed {
    fn name(&self) -> &'static str {
        "fixed"
    }
    fn pods(&mut self, _addresses: bool) -> Result<Vec<PodRecord>> {
        Ok(self.0.clone())
    }
}

fn known(name: &str, cookie: Option<u64>, netns: Option<u32>, cgroup: Option<&str>) -> PodRecord {
    PodRecord {
        net_cookie: cookie,
        netns,
        cgroup: cgroup.map(str::to_owned),
        ..PodRecord::of(Owner::new("shop", name))
    }
}

fn resolver(pods: Vec<PodRecord>) -> Resolver {
    resolver_with(vec![Box::new(Fixed(pods))])
}

fn resolver_with(sources: Vec<Box<dyn PodSource>>) -> Resolver {
    let mut resolver = Resolver::with(sources);
    resolver.cgroups =
        Cgroups::known(&[(7, "/kubepods/podA/c1"), (8, "/system.slice/sshd.service")]);
    resolver.set_host(Host::Cookie(1));
    resolver.refresh(Ask::Regularly);
    resolver
}

fn name(resolver: &Resolver, cgroup_id: Option<u64>, net_cookie: u64, netns: u32) -> String {
    resolver
        .resolve(
            &Identity::local(cgroup_id, net_cookie, netns),
            When::at(Instant::now()),
        )
        .map_or_else(|| "-".to_owned(), |owner| owner.to_string())
}

/// A source that, like a watch, knows whether its pods have changed.
struct Watched(Arc<std::sync::Mutex<Option<Vec<PodRecord>>>>);

impl PodSource for Watched {
    fn name(&self) -> &'static str {
        "watched"
    }
    fn pods(&mut self, _addresses: bool) -> Result<Vec<PodRecord>> {
        Ok(self.0.lock().unwrap().take().unwrap_or_default())
    }
    fn is_unchanged(&mut self) -> bool {
        self.0.lock().unwrap().is_none()
    }
}

#[test]
fn sources_are_asked_only_if_they_have_news_or_the_records_are_old() {
    let news = Arc::default();
    let mut r = resolver_with(vec![Box::new(Watched(Arc::clone(&news)))]);
    // Keeps the last join recent, however slowly the test runs.
    r.joined = Some(Instant::now() + Duration::from_hours(1));
    assert_eq!(r.refresh(Ask::Addresses), None);
    assert!(r.age_of_addresses().is_some());

    *news.lock().unwrap() = Some(vec![known("a", Some(5), Some(50), None)]);
    assert!(r.refresh(Ask::Addresses).is_some());
    assert_eq!(name(&r, None, 5, 50), "shop/a");

    r.joined = Instant::now().checked_sub(Ask::Regularly.interval());
    r.sources[0].answered = None;
    for why in [Ask::Regularly, Ask::Changed] {
        assert_eq!(r.refresh(why), None);
    }
    assert!(r.sources()[0].age.is_some());

    r.joined = Instant::now().checked_sub(UNCHANGED);
    assert!(r.refresh(Ask::Regularly).is_some());
}

#[test]
fn socket_counts_for_the_pod_that_owns_its_namespace() {
    let r = resolver(vec![
        known("a", None, None, Some("/kubepods/podA")),
        known("b", Some(5), Some(50), None),
    ]);
    assert_eq!(name(&r, Some(7), 5, 50), "shop/b");
    assert_eq!(name(&r, Some(7), 6, 60), "shop/a");
    assert_eq!(name(&r, Some(8), 5, 50), "shop/b");
    assert_eq!(name(&r, None, 5, 50), "shop/b");
    // A hostNetwork pod: the host's namespace, its own cgroup.
    assert_eq!(name(&r, Some(7), 1, 100), "shop/a");
}

#[test]
fn the_host_is_named_by_unit_or_kernel() {
    let r = resolver(Vec::new());
    assert_eq!(name(&r, Some(8), 1, 100), "(host)/sshd.service");
    assert_eq!(name(&r, None, 1, 100), "(host)/(kernel)");
    assert_eq!(name(&r, Some(99), 1, 100), "-");
    assert_eq!(name(&r, Some(8), 6, 60), "-");
}

#[test]
fn reused_inode_is_ignored_if_the_cookie_is_known() {
    let r = resolver(vec![known("a", Some(5), Some(50), None)]);
    assert_eq!(name(&r, None, 6, 50), "-");
    let r = resolver(vec![known("a", None, Some(50), None)]);
    assert_eq!(name(&r, None, 6, 50), "shop/a");
}

#[test]
fn inode_from_a_preferred_source_wins_over_a_later_source() {
    let r = resolver(vec![
        known("file", None, Some(50), None),
        known("local", Some(5), Some(50), None),
    ]);
    assert_eq!(name(&r, None, 5, 50), "shop/file");
}

/// A pod can send from any address.
#[test]
fn packet_counts_for_the_sending_pod_despite_a_spoofed_source() {
    let mut honest = known("honest", Some(5), Some(50), None);
    honest.addresses = vec![[10, 0, 0, 2].into()];
    let owner_name = |pods: Vec<PodRecord>, cookie, inode| {
        let identity = Identity {
            cgroup_id: None,
            net_cookie: 1,
            netns: 1,
            source: Some([10, 0, 0, 2].into()),
            is_forwarded: true,
            is_sender_doubtful: false,
            sender: Some(NetworkNamespace { cookie, inode }),
        };
        let owner = resolver(pods).resolve(&identity, When::at(Instant::now()));
        owner.map_or_else(|| "-".to_owned(), |owner| owner.pod().to_owned())
    };
    let thief = known("thief", Some(6), Some(60), None);
    assert_eq!(
        owner_name(vec![honest.clone(), thief.clone()], 6, 60),
        "thief"
    );
    assert_eq!(owner_name(vec![honest.clone(), thief], 5, 50), "honest");
    // The owner of that namespace may become known soon.
    assert_eq!(owner_name(vec![honest.clone()], 7, 70), "-");
    // If the agent cannot read any namespace, only the address is known.
    honest.net_cookie = None;
    honest.netns = None;
    assert_eq!(owner_name(vec![honest], 7, 70), "honest");
}

#[test]
fn packet_without_a_namespace_is_attributed_by_source_address() {
    let mut pod = known("a", Some(5), Some(50), None);
    pod.addresses = vec![[10, 0, 0, 2].into()];
    let r = resolver(vec![pod]);
    let owner_at = |source: [u8; 4]| {
        r.resolve(
            &Identity {
                cgroup_id: None,
                net_cookie: 0,
                netns: 0,
                source: Some(source.into()),
                is_forwarded: false,
                is_sender_doubtful: false,
                sender: None,
            },
            When::at(Instant::now()),
        )
    };
    assert_eq!(owner_at([10, 0, 0, 2]), Some(Owner::new("shop", "a")));
    assert_eq!(owner_at([10, 0, 0, 3]), None);
}

#[test]
fn overflow_key_resolves_to_other() {
    assert_eq!(name(&resolver(Vec::new()), None, 0, 0), "(other)/(other)");
}

/// A source that names pods, and knows one by its uid only.
struct Runtime {
    idle: bool,
}

impl PodSource for Runtime {
    fn name(&self) -> &'static str {
        "runtime"
    }
    fn pods(&mut self, _addresses: bool) -> Result<Vec<PodRecord>> {
        Ok(vec![PodRecord {
            cgroup_uids: vec!["A".to_owned()],
            ..PodRecord::of(Owner::new("shop", "by-uid"))
        }])
    }
    fn names_pods(&self) -> bool {
        true
    }
    fn is_idle(&self) -> bool {
        self.idle
    }
}

#[test]
fn probable_pod_stays_unnamed_until_the_pod_source_answers() {
    let provisional = || PodRecord {
        provisional: true,
        ..known("cni-1", Some(5), Some(50), None)
    };
    for idle in [false, true] {
        let sources: Vec<Box<dyn PodSource>> = vec![
            Box::new(Runtime { idle }),
            Box::new(Fixed(vec![provisional()])),
        ];
        let mut r = resolver_with(sources);
        r.cgroups = Cgroups::known(&[
            (7, "/kubepods/podA/c1"),
            (8, "/system.slice/sshd.service"),
            (9, "/kubepods/pod1f8c3f6e-5a3b-4d4e-9c43-0a1b2c3d4e5f/c1"),
            (10, "/podruntime/kubelet"),
        ]);
        let (namespace, host) = if idle {
            ("shop/cni-1", "(host)/c1")
        } else {
            ("-", "-")
        };
        r.join.update(
            [
                &known("pod", Some(6), None, None),
                &PodRecord {
                    net_cookie: Some(7),
                    ..PodRecord::of(Owner::network_namespace("node"))
                },
            ]
            .into_iter(),
            Instant::now(),
        );
        // Two cgroups, one unknown and one of an unknown pod. Each is tried in a pod's namespace and in a named namespace.
        for cgroup in [99, 9] {
            assert_eq!(name(&r, Some(cgroup), 6, 60), "shop/pod");
            let node = if idle { "(netns)/node" } else { "-" };
            assert_eq!(name(&r, Some(cgroup), 7, 70), node);
        }
        assert_eq!(name(&r, None, 7, 70), "(netns)/node");
        assert_eq!(name(&r, None, 5, 50), namespace);
        assert_eq!(name(&r, Some(9), 1, 100), host);
        assert_eq!(name(&r, Some(7), 1, 100), "shop/by-uid");
        assert_eq!(name(&r, Some(8), 1, 100), "(host)/sshd.service");
        assert_eq!(name(&r, Some(10), 1, 100), "(host)/kubelet");
    }
}

#[test]
fn pods_of_one_name_share_their_series() {
    let pod = |uid: &str| Owner::Pod {
        namespace: "shop".to_owned(),
        name: "db-0".to_owned(),
        uid: Some(uid.to_owned()),
    };
    assert_eq!(pod("a"), pod("b"));
}

#[test]
fn only_a_packet_from_its_owner_shows_that_an_address_has_not_moved() {
    let mut owner = known("owner", Some(5), Some(50), None);
    owner.addresses = vec![[10, 0, 0, 2].into()];
    let r = resolver(vec![owner, known("other", Some(6), Some(60), None)]);
    let is_from_owner = |(host, cookie): (u8, Option<u64>)| {
        r.is_from_owner(&Identity {
            cgroup_id: None,
            net_cookie: 5,
            netns: 50,
            source: Some([10, 0, 0, host].into()),
            is_forwarded: false,
            is_sender_doubtful: false,
            sender: cookie.map(|cookie| NetworkNamespace { cookie, inode: 0 }),
        })
    };
    assert!(is_from_owner((2, Some(5))));
    let others = [(2, Some(6)), (2, None), (3, Some(5)), (3, Some(7))];
    assert_eq!(others.map(is_from_owner), [false; 4]);
}

#[test]
fn an_inode_takes_the_socket_of_a_present_pod_but_not_that_of_a_deleted_one() {
    for (own_inode, expected) in [(Some(40), "shop/b"), (None, "shop/a")] {
        let r = resolver(vec![
            known("a", None, own_inode, Some("/kubepods/podA")),
            known("b", None, Some(50), None),
        ]);
        assert_eq!(name(&r, Some(7), 5, 50), expected);
    }
}
