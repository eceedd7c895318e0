use proptest::{collection::vec, prelude::*};
use tracer_common::dns::AnswerHead;
use tracer_model::event::NoAddress;

use super::*;

const POD: &str = "search shop.svc.k8s svc.k8s k8s corp.example\noptions ndots:5";
const DOMAINS: [&str; 4] = ["shop.svc.k8s", "svc.k8s", "k8s", "corp.example"];

fn name(text: &str) -> DnsName {
    let label = |label: &str| [&[label.len() as u8], label.as_bytes()].concat();
    DnsName::new(&text.split('.').flat_map(label).collect::<Vec<u8>>()).unwrap()
}

struct Lab {
    searches: Searches,
    conf: Option<Arc<ResolvConf>>,
    key: Key,
    now_ns: u64,
    id: u16,
}

impl Lab {
    fn new(conf: Option<&str>) -> Self {
        Self {
            searches: Searches::new(5 * SECOND_NS),
            conf: conf.map(|text| ResolvConf::parse(text).into()),
            key: Key::default(),
            now_ns: 100 * SECOND_NS,
            id: 0,
        }
    }

    fn answer(&mut self, text: &str, is_ipv6: bool, reply: Reply) {
        self.now_ns += 10_000;
        self.id = self.id.wrapping_add(1);
        let head = AnswerHead {
            id: self.id,
            ktime_ns: self.now_ns,
            key: self.key,
            is_continued: 1,
            ..AnswerHead::default()
        };
        let answer = Answer {
            head,
            reply,
            called: None,
            records: &[],
            name: &[],
            is_ipv6,
        };
        self.searches.add(&answer, &name(text), self.conf.as_ref());
    }

    fn both(&mut self, text: &str, reply: Reply) {
        self.answer(text, false, reply);
        self.answer(
            text,
            true,
            if reply == Reply::Address {
                Reply::Empty
            } else {
                reply
            },
        );
    }

    /// NXDOMAIN for the first this many search domains.
    fn search(&mut self, text: &str, domains: usize) {
        for domain in &DOMAINS[..domains] {
            self.both(&format!("{text}.{domain}"), Reply::NxDomain);
        }
    }

    fn fail(&mut self, text: &str) {
        self.search(text, 4);
        self.both(text, Reply::NxDomain);
    }

    fn misses_after(&mut self, seconds: u64) -> Vec<Miss> {
        self.now_ns += seconds * SECOND_NS;
        self.searches.expire(self.now_ns);
        let miss = |(_, decided)| match decided {
            Decided::Miss(miss) => Some(*miss),
            _ => None,
        };
        self.searches.take().into_iter().filter_map(miss).collect()
    }

    fn failed(&mut self) -> Vec<String> {
        let misses = self.misses_after(10).into_iter();
        let mut failed: Vec<String> = misses
            .map(|miss| format!("{} {}", miss.lookups, miss.name))
            .collect();
        failed.sort();
        failed
    }
}

#[test]
fn a_lookup_counts_once_although_the_domain_dot_repeats_its_query() {
    const NAME: &str = "db.shop.svc.k8s";
    // glibc asks twice, and musl once.
    for (conf, tries) in [("search .", 2), ("search .", 1), ("", 1)] {
        let mut lab = Lab::new(Some(conf));
        for _ in 0..7 {
            (0..tries).for_each(|_| lab.both(NAME, Reply::NxDomain));
            lab.now_ns += SECOND_NS / 5;
        }
        let lookups = lab.misses_after(10).into_iter().map(|miss| miss.lookups);
        assert_eq!(lookups.sum::<u64>(), 7, "{conf}, {tries}");
    }
    let mut lab = Lab::new(Some("search ."));
    for second in [Reply::NxDomain, Reply::Address] {
        lab.answer(NAME, false, Reply::NxDomain);
        lab.answer(NAME, false, second);
        lab.now_ns += SECOND_NS / 5;
    }
    assert_eq!(lab.failed(), [format!("1 {NAME}")]);
}

#[test]
fn lookups_that_are_forgotten_after_a_loss_make_the_count_incomplete() {
    for (reply, is_incomplete) in [(Reply::NxDomain, true), (Reply::Address, false)] {
        let mut lab = Lab::new(None);
        lab.answer("db.example", false, reply);
        lab.searches.give_up(None);
        let mut decided = lab.searches.take().into_iter();
        let found = decided.any(|(_, decided)| matches!(decided, Decided::Incomplete));
        assert_eq!(found, is_incomplete);
    }
}

#[test]
fn a_name_fails_only_if_no_candidate_has_an_address() {
    for conf in [Some(POD), None] {
        let mut lab = Lab::new(conf);
        for _ in 0..3 {
            lab.fail("Kafka.default");
            lab.search("api.example", 4);
            lab.both("api.example", Reply::Address);
        }
        assert_eq!(lab.failed(), ["3 kafka.default"]);
    }
}

#[test]
fn a_name_that_works_hides_no_other_with_the_same_first_label() {
    let mut lab = Lab::new(Some(POD));
    for _ in 0..2 {
        lab.fail("kafka");
        lab.search("kafka.data", 1);
        lab.both("kafka.data.svc.k8s", Reply::Address);
        lab.fail("kafka.default.svc.k8s");
    }
    assert_eq!(lab.failed(), ["2 kafka", "2 kafka.default.svc.k8s"]);
}

#[test]
fn a_slow_answer_is_waited_for() {
    let mut lab = Lab::new(Some("search k8s"));
    lab.both("db.shop", Reply::NxDomain);
    assert!(lab.misses_after(4).is_empty());
    lab.both("db.shop.k8s", Reply::Address);
    assert!(lab.failed().is_empty());
}

#[test]
fn search_interrupted_by_another_failure_is_not_a_miss() {
    let mut lab = Lab::new(Some(POD));
    lab.search("lost.example", 1);
    lab.searches.cancel(lab.key, &name("lost.example.svc.k8s"));
    lab.search("broken.example", 4);
    lab.both("broken.example", Reply::Error);
    lab.search("skipped.example", 1);
    lab.searches.give_up(Some(lab.key));
    lab.search("killed.example", 2);
    lab.search("short", 4);
    lab.both("short", Reply::Error);
    assert_eq!(lab.failed(), ["1 short"]);
}

#[test]
fn an_address_of_either_family_is_enough_in_any_order() {
    for is_ipv6 in [false, true] {
        for other in [
            Reply::Empty,
            Reply::NxDomain,
            Reply::Alias,
            Reply::Truncated,
        ] {
            let mut lab = Lab::new(Some(POD));
            lab.answer("a.example", is_ipv6, Reply::Address);
            lab.answer("a.example", !is_ipv6, other);
            lab.answer("b.example", !is_ipv6, other);
            lab.answer("b.example", is_ipv6, Reply::Address);
            assert!(lab.failed().is_empty(), "{is_ipv6} {other:?}");
        }
    }
}

#[test]
fn a_client_that_asks_for_ipv6_only_is_followed() {
    let mut lab = Lab::new(Some(POD));
    lab.answer("gone.example", true, Reply::NxDomain);
    lab.answer("old.example", true, Reply::Empty);
    assert_eq!(lab.failed(), ["1 gone.example"]);
}

#[test]
fn an_empty_answer_that_ends_the_search_shows_its_domain() {
    let mut lab = Lab::new(Some(POD));
    lab.search("api.example", 3);
    lab.both("api.example.corp.example", Reply::Empty);
    let [miss] = &lab.misses_after(10)[..] else {
        panic!()
    };
    assert_eq!(
        (miss.name.to_string(), miss.answer),
        ("api.example".into(), NoAddress::Empty)
    );
    assert_eq!(miss.stopped_at.as_deref(), Some("corp.example"));
}

#[test]
fn a_name_that_fails_every_second_time_is_counted() {
    let mut lab = Lab::new(Some(POD));
    for _ in 0..3 {
        lab.fail("db");
        lab.both("db.shop.svc.k8s", Reply::Address);
    }
    assert_eq!(lab.failed(), ["1 db"; 3]);
}

/// The kernel may mute any of the names before the one that exists, also in the middle of a lookup.
#[test]
fn failures_between_successes_are_counted_whichever_names_are_muted() {
    let mut names = DOMAINS.map(|domain| format!("db.data.{domain}")).to_vec();
    names.push("db.data".into());
    let orders: [&[bool]; 3] = [&[false], &[false, true], &[true, false]];
    for (found, existing) in names.iter().enumerate() {
        for (muted, families) in
            (0..1 << found).flat_map(|muted| orders.map(|order| (muted, order)))
        {
            let mut lab = Lab::new(Some(POD));
            for exists in [false, true, false, true, true, false, false, true] {
                let missing = if exists { found } else { names.len() };
                for place in (0..missing).filter(|place| muted >> place & 1 == 0) {
                    lab.both(&names[place], Reply::NxDomain);
                }
                for &is_ipv6 in families.iter().filter(|_| exists) {
                    lab.answer(existing, is_ipv6, Reply::Address);
                }
            }
            let failed: u64 = lab.misses_after(10).iter().map(|miss| miss.lookups).sum();
            assert_eq!(failed, 4, "{existing}, muted {muted:b}, IPv6 {families:?}");
        }
    }
}

#[test]
fn a_name_that_appears_during_a_search_is_neither_missed_nor_muted() {
    for (place, domain) in DOMAINS.iter().enumerate() {
        let mut lab = Lab::new(Some(POD));
        lab.search("db", place + 1);
        lab.both(&format!("db.{domain}"), Reply::Address);
        assert!(lab.searches.take().is_empty(), "{domain}");
    }
}

#[test]
fn a_full_name_has_failed_if_its_search_does_not_go_on() {
    let mut lab = Lab::new(Some(POD));
    lab.both("db.shop.svc.k8s", Reply::NxDomain);
    lab.now_ns += QUICK_NS;
    lab.both("db.shop.svc.k8s", Reply::Address);
    assert_eq!(lab.failed(), ["1 db.shop.svc.k8s"]);
}

#[test]
fn a_second_servers_nxdomain_after_an_address_is_no_failure() {
    let mut lab = Lab::new(Some(POD));
    lab.answer("api.example", false, Reply::Address);
    lab.id -= 1;
    lab.answer("api.example", false, Reply::NxDomain);
    assert!(lab.failed().is_empty());
}

#[test]
fn a_flood_is_counted_in_bounded_memory_and_hides_no_other_client() {
    let mut lab = Lab::new(Some(POD));
    lab.search("db", 4);
    lab.key.cgroup_id = 1;
    for n in 0..5_000 {
        lab.both(&format!("r{n}.example"), Reply::NxDomain);
        lab.both(&format!("www.r{n}.example"), Reply::NxDomain);
        assert!(lab.searches.size <= MOST_NAMES + 1);
    }
    lab.key.cgroup_id = 0;
    lab.both("db", Reply::NxDomain);
    let failed = lab.failed();
    assert_eq!(failed.len(), 10_001);
    assert!(failed.contains(&"1 db".into()));
}

proptest! {
    #[test]
    fn any_record_is_taken_without_a_panic(
        records in vec((vec(0..4_u8, 0..260), 0..6_usize, any::<bool>()), 0..50),
    ) {
        let mut searches = Searches::new(SECOND_NS);
        for (bytes, reply, is_ipv6) in records {
            let head = AnswerHead::default();
            let answer = Answer { called: None, records: &[], head, reply: Reply::ALL[reply], name: &[], is_ipv6 };
            if let Some(name) = DnsName::new(&bytes) {
                searches.add(&answer, &name, None);
            }
        }
        searches.expire(100 * SECOND_NS);
        prop_assert!(searches.is_empty());
    }
}

#[test]
fn a_resolver_may_try_the_name_itself_first_whatever_ndots_is() {
    let mut lab = Lab::new(Some(POD));
    lab.both("rabbit-0.rabbit", Reply::NxDomain);
    lab.both("rabbit-0.rabbit.shop.svc.k8s", Reply::Address);
    assert!(lab.failed().is_empty());
}

#[test]
fn many_searches_that_wait_for_their_last_name_are_no_misses() {
    let mut lab = Lab::new(Some(POD));
    for n in 0..1_000 {
        lab.now_ns += SECOND_NS / 1000;
        lab.search(&format!("www.site{n}.example"), 4);
    }
    for n in 0..1_000 {
        lab.both(&format!("www.site{n}.example"), Reply::Address);
    }
    assert!(lab.failed().is_empty());
}

#[test]
fn floods_of_many_clients_leave_the_search_of_another_alone() {
    let mut lab = Lab::new(Some(POD));
    lab.both("large.example", Reply::Truncated);
    for n in 0..10_000 {
        lab.key.cgroup_id = 1 + n % 20;
        lab.answer(&format!("r{n}.example"), false, Reply::NxDomain);
        assert!(lab.searches.size <= MOST_ON_NODE);
    }
    assert!(lab.failed().contains(&"1 large.example".into()));
}

#[test]
fn a_name_is_found_by_the_next_container_of_its_pod() {
    let mut lab = Lab::new(Some(POD));
    lab.fail("db");
    assert_eq!(lab.failed(), ["1 db"]);
    lab.key.cgroup_id = 1;
    lab.both("db.shop.svc.k8s", Reply::Address);
    let decided = lab.searches.take();
    assert!(
        matches!(&decided[..], [(_, Decided::Found(found, ..))] if *found == name("db")),
        "{decided:?}"
    );
}

#[test]
fn failures_and_recoveries_that_are_read_together_keep_their_order_in_time() {
    let mut lab = Lab::new(Some(POD));
    for _ in 0..3 {
        lab.fail("ldap.example");
        lab.now_ns += SECOND_NS / 4;
        lab.search("ldap.example", 4);
        lab.both("ldap.example", Reply::Address);
    }
    let time = |(_, decided)| match decided {
        Decided::Miss(miss) => Some(miss.head.ktime_ns),
        Decided::Found(.., at_ns) => Some(at_ns),
        _ => None,
    };
    let times: Vec<u64> = lab.searches.take().into_iter().filter_map(time).collect();
    assert!(times.len() == 6 && times.is_sorted(), "{times:?}");
}
