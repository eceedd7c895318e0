use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::LazyLock,
};

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{addresses::Addresses, fields::Redactor};
use crate::recording::{
    Raw,
    tests::{FORMAT_1, raw},
};

/// The file of format 1, and the evidence that the tests of the verdicts use.
fn samples() -> Vec<(String, Raw)> {
    let mut samples = vec![("format 1".to_owned(), raw(FORMAT_1))];
    let mut open =
        vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../tracer-diagnosis/recordings/node")];
    while let Some(path) = open.pop() {
        let read = |extension| fs::read_to_string(path.with_extension(extension)).unwrap();
        let name = path.display().to_string();
        if let Ok(entries) = fs::read_dir(&path) {
            open.extend(entries.map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|end| end == "recording") {
            let text = read("recording");
            // One that is already redacted has pseudonyms, which a second redaction gives out again.
            if !text.lines().next().unwrap().contains(r#""redacted":true"#) {
                samples.push((name, raw(&text)));
            }
        } else if path.extension().is_some_and(|end| end == "ndjson") {
            let raw = Raw {
                snapshot: read("json"),
                events: read("ndjson").lines().map(str::to_owned).collect(),
                ..Raw::default()
            };
            samples.push((name, raw));
        }
    }
    assert!(samples.len() > 20, "the recordings have moved");
    samples.extend(samples_of_clusters());
    samples
}

/// The first node of each recording in `cluster/score`, with its last events. Only these have the fields of a real cluster.
fn samples_of_clusters() -> impl Iterator<Item = (String, Raw)> {
    let folder =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../tracer-diagnosis/recordings/cluster/score");
    fs::read_dir(folder).unwrap().map(|entry| {
        let path = entry.unwrap().path();
        let text =
            std::io::read_to_string(flate2::read::GzDecoder::new(fs::File::open(&path).unwrap()))
                .unwrap();
        let lines = text
            .lines()
            .skip_while(|line| !line.starts_with(r#"{"tracer_recording":1"#))
            .skip(1);
        let mut lines = lines
            .take_while(|line| line.starts_with('{'))
            .map(str::to_owned);
        let snapshot = lines.next().unwrap();
        let mut events: Vec<String> = lines.collect();
        events.drain(..events.len().saturating_sub(10));
        (
            path.display().to_string(),
            Raw {
                snapshot,
                events,
                ..Raw::default()
            },
        )
    })
}

fn redacted(mut raw: Raw) -> Raw {
    super::all(&mut raw).unwrap();
    raw
}

/// Calls back with each text and its field, and with each key (its field is empty).
fn visit(value: &Value, field: &str, see: &mut impl FnMut(&str, &str)) {
    match value {
        Value::String(text) => see(field, text),
        Value::Array(items) => items.iter().for_each(|item| visit(item, field, see)),
        Value::Object(fields) => {
            for (key, value) in fields {
                see("", key);
                visit(value, key, see);
            }
        }
        _ => {}
    }
}

/// All texts and keys, with their fields.
type Texts = BTreeSet<(String, String)>;

/// The name of each sample, and its texts before and after redaction.
static TEXTS: LazyLock<Vec<(String, Texts, Texts)>> = LazyLock::new(|| {
    let both = |(sample, raw)| (sample, texts(&raw), texts(&redacted(raw)));
    samples().into_iter().map(both).collect()
});

fn texts(raw: &Raw) -> Texts {
    let mut texts = BTreeSet::new();
    for line in raw.events.iter().chain([&raw.snapshot]) {
        visit(
            &serde_json::from_str(line).unwrap(),
            "",
            &mut |field, text| {
                texts.insert((field.to_owned(), text.to_owned()));
            },
        );
    }
    texts
}

fn address(text: &str) -> Option<IpAddr> {
    let with_port = text.parse().map(|address: SocketAddr| address.ip());
    with_port
        .or_else(|_| text.parse())
        .ok()
        .map(|ip: IpAddr| ip.to_canonical())
}

fn is_same_everywhere(address: IpAddr) -> bool {
    let text = address.to_string();
    let prefixes = [
        "169.254.",
        "224.0.0.",
        "255.255.255.255",
        "ff02::",
        "ff05::",
    ];
    address.is_loopback()
        || address.is_unspecified()
        || prefixes.iter().any(|p| text.starts_with(p))
}

#[test]
fn no_name_or_address_of_a_recording_is_left() {
    for (sample, before, after) in &*TEXTS {
        let addresses: BTreeSet<IpAddr> = after.iter().filter_map(|(_, t)| address(t)).collect();
        for ip in before.iter().filter_map(|(_, text)| address(text)) {
            assert!(
                is_same_everywhere(ip) || !addresses.contains(&ip),
                "{sample}: {ip}"
            );
        }
        // A pod may have the name of one of tracer's words, such as `refused`. So the same field is compared.
        let names = [
            "node",
            "namespace",
            "pod",
            "name",
            "comm",
            "qname",
            "peer",
            "last_owner",
            "dropped_in",
        ];
        let own = [
            "neigh",
            "gc",
            "dns",
            "drops",
            "tcp",
            "cgroups",
            "local",
            "cri",
            "file",
            "kubernetes",
            "?",
            // The root of DNS.
            ".",
        ];
        for (field, text) in before.intersection(after) {
            let name = text.rsplit('/').next().unwrap();
            let is_own = name.is_empty()
                || name.starts_with('(')
                || own.contains(&name)
                || address(name).is_some();
            assert!(
                is_own || !names.contains(&&**field),
                "{sample}: {field} {text}"
            );
        }
        for (field, text) in after {
            let is_free_text = text.contains(' ') && text != "the kernel";
            assert!(
                !is_free_text && !text.contains("fr-"),
                "{sample}: {field} {text}"
            );
        }
    }
}

#[test]
fn nothing_of_a_cluster_is_left_anywhere() {
    let mut raw = raw(FORMAT_1);
    let newer = r#"{"newer":{"secret":"secret"},"#;
    raw.snapshot = raw.snapshot.replacen('{', newer, 1);
    raw.events[0] = raw.events[0].replacen('{', newer, 1);
    let unknown =
        json!({"time": "2026-11-22T06:38:25Z", "kind": "quic", "secret": 1, "cause": "secret"});
    raw.events.push(unknown.to_string());
    let before = raw.to_file().unwrap();
    let after = redacted(raw).to_file().unwrap();
    let secrets = "secret worker berlin paris webshop basket finance billing ledger acme vault example observers \
                   platform-dns resolver-6b7 deny-egress gunicorn 6f1c2a9e 10.244. 10.96. 10.1.0. 172.20. 192.168. \
                   fd12 a8bb fedd";
    for secret in secrets.split(' ') {
        assert!(
            before.contains(secret) && !after.contains(secret),
            "{secret}: {after}"
        );
    }
    for kept in [
        r#""redacted":true"#,
        r#""kind":"quic""#,
        r#""count":3"#,
        ":8443",
        "eth0",
        "(other)",
    ] {
        assert!(after.contains(kept), "{kept}: {after}");
    }
}

/// A word of tracer's that becomes a pseudonym needs a rule in `fields.rs`.
#[test]
fn only_dns_names_get_the_pseudonym_of_an_unknown_field() {
    for (sample, _, after) in &*TEXTS {
        for (field, text) in after {
            assert!(
                [
                    "qname",
                    "examples",
                    "suggestion",
                    "domain",
                    "stopped_at",
                    "search",
                    "untried",
                    "alias",
                    "zones"
                ]
                .contains(&&**field)
                    || !text.starts_with("anon-name-"),
                "{sample}: {field}"
            );
        }
    }
}

#[test]
fn a_name_has_one_pseudonym_in_all_fields() {
    let mut redactor = Redactor::default();
    let mut redact = |value| redactor.redact(value);
    assert_eq!(
        redact(json!({"namespace": "shop", "pod": "a/b", "service": "shop/pay"})),
        json!({"namespace": "anon-ns-1", "pod": "anon-pod-1", "service": "anon-ns-1/anon-service-1"})
    );
    assert_eq!(
        redact(json!({"last_owner": "(netns)/a/b", "qname": "pay.shop.svc.cluster.local"})),
        json!({"last_owner": "(netns)/anon-pod-1", "qname": "anon-service-1.anon-ns-1.svc.cluster.local"})
    );
    assert_eq!(
        redact(json!({"new": "cart", "newer": {"shop/cart": "(cart)"}})),
        json!({"new": "anon-name-1", "newer": {"anon-name-2": "anon-name-3"}})
    );
}

#[test]
fn redact_names_changes_only_dns_names() {
    let mut raw = raw(FORMAT_1);
    let before = texts(&raw);
    super::dns_names(&mut raw).unwrap();
    let after = texts(&raw);
    assert!(before.difference(&after).all(|(field, _)| field == "qname"));
    let names = after.iter().filter(|(field, _)| field == "qname");
    assert_eq!(
        names.map(|(_, name)| name).collect::<Vec<_>>(),
        ["(redacted)"]
    );
}

#[test]
fn addresses_keep_their_class() {
    let mut addresses = Addresses::default();
    for (original, expected) in [
        ("10.1.2.77", "240.0.1.1"),
        ("10.1.2.255", "240.0.1.255"),
        ("::ffff:10.1.2.77", "::ffff:240.0.1.1"),
        ("8.8.8.8", "240.0.2.1"),
        ("127.0.0.53", "127.0.0.53"),
        ("169.254.20.10", "169.254.20.10"),
        ("224.0.0.251", "224.0.0.251"),
        ("233.7.7.7", "239.0.1.1"),
        ("fd00:1::9", "2001:db8:0:1::1"),
        ("fe80::a8bb:ccff:fedd:eeff", "fe80::100:2"),
        ("ff02::1:ffdd:eeff", "ff02:0:0:3::2"),
        ("ff02::2", "ff02::2"),
        ("::1", "::1"),
    ] {
        let pseudonym = addresses.pseudonym(original.parse().unwrap());
        assert_eq!(pseudonym.to_string(), expected, "{original}");
    }
}

fn network(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => (address.to_bits() >> 8).into(),
        IpAddr::V6(address) => address.to_bits() >> 64,
    }
}

proptest! {
    #[test]
    fn pseudonyms_keep_equal_addresses_and_networks(
        parts in prop::collection::vec((any::<bool>(), 0..3_u8, any::<u8>()), 2..60),
    ) {
        let mut addresses = Addresses::default();
        let pair = |(is_v4, network, host): (bool, u8, u8)| {
            let address = if is_v4 {
                IpAddr::from([10, 0, network, host])
            } else {
                IpAddr::from([0xfd00, 0, 0, network.into(), 0, 0, 0, host.into()])
            };
            (address, addresses.pseudonym(address))
        };
        let pairs: Vec<_> = parts.into_iter().map(pair).collect();
        for (a, new_a) in &pairs {
            prop_assert_eq!(a.is_ipv4(), new_a.is_ipv4());
            for (b, new_b) in &pairs {
                prop_assert_eq!(a == b, new_a == new_b);
                prop_assert_eq!(network(*a) == network(*b), network(*new_a) == network(*new_b));
            }
        }
    }
}
