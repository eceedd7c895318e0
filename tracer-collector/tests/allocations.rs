//! Checks that an event needs no allocation on its way from the ring buffer to its readers, once the agent holds its maximum
//! number of events. This is a separate binary, because it counts every allocation of the process.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    fs,
    sync::{
        Arc, Mutex,
        atomic::{AtomicIsize, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use tracer_collector::{
    bpf::{btf::Btf, reasons::Reasons},
    engine::reader::Reader,
    export::events::Hub,
    pods::{Ask, Resolver},
    settings::{Pods, Settings},
};
use tracer_common::{AF_INET, dns, drops, event, neigh, tcp};
use zerocopy::{FromZeros as _, Immutable, IntoBytes};

/// At least as many events as the agent holds.
const ROUND: usize = 12_000;

static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);
static BYTES: AtomicIsize = AtomicIsize::new(0);

struct Counting;

// SAFETY: the system's allocator does all the work.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        BYTES.fetch_add(layout.size().cast_signed(), Relaxed);
        // SAFETY: the caller guarantees what `System.alloc` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        BYTES.fetch_sub(layout.size().cast_signed(), Relaxed);
        // SAFETY: the caller guarantees what `System.dealloc` requires.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const POD: &str = r#"
    [[pod]]
    namespace = "shop"
    name = "cart-7d9f5c6b4-x2x9z"
    uid = "0b1c7b1e-8c0f-4a57-9d52-1f6a53a1c001"
    netns = 4026531999
    ips = ["10.0.0.2"]
"#;
const NETNS: u32 = 4_026_531_999;

fn address(last: u8) -> [u32; 4] {
    [u32::from_ne_bytes([10, 0, 0, last]), 0, 0, 0]
}

fn name(text: &[u8]) -> [u8; 16] {
    let mut name = [0; 16];
    name[..text.len()].copy_from_slice(text);
    name
}

/// A record with its header, and the current time.
fn record<T: zerocopy::FromBytes + IntoBytes + Immutable>(
    kind: u16,
    fill: impl FnOnce(&mut T),
) -> Vec<u8> {
    let mut header = event::Header::new_zeroed();
    let now = clock_gettime(ClockId::Monotonic);
    header.kind = kind;
    header.version = event::VERSION;
    header.netns = NETNS;
    header.ktime_ns = now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64;
    header.net_cookie = 77;
    header.cgroup_id = 99;
    header.pid = 16_771;
    header.comm = name(b"python3");
    let mut record = T::new_zeroed();
    fill(&mut record);
    let mut bytes = record.as_bytes().to_vec();
    bytes[..size_of_val(&header)].copy_from_slice(header.as_bytes());
    bytes
}

/// One of each kind, with this drop reason.
fn records(reason: u16) -> Vec<(&'static str, Vec<u8>)> {
    let overflow = |overflow: &mut neigh::Overflow| {
        overflow.refused.family = AF_INET.into();
        overflow.refused.destination = address(9);
        overflow.refused.device = name(b"eth0");
        overflow.refused.entries = 1024;
        overflow.refused.limit = 1024;
    };
    let lookup = |failure: &mut dns::Failure| {
        // Longer than the strings that libraries store inline.
        let asked = b"\x05redis\x08payments\x03svc\x07cluster\x05local\x02eu\x07example\x03com\0\0\x1c\0\x01";
        failure.question[..asked.len()].copy_from_slice(asked);
        failure.question_len = asked.len() as u16;
        failure.server = dns::Server {
            address: address(10),
            port: 53,
            family: AF_INET,
        };
        failure.outcome = dns::Outcome::Timeout as u8;
        failure.drop_reason = reason;
        failure.waited_ns = 5_000_123_456;
    };
    let dropped = |dropped: &mut drops::Dropped| {
        dropped.key.reason = reason;
        dropped.key.net_cookie = 77;
        dropped.key.family = AF_INET;
        dropped.key.address = address(2);
        dropped.family = AF_INET;
        (dropped.source, dropped.source_port) = (address(2), 40_000);
        (dropped.destination, dropped.destination_port) = (address(10), 53);
        dropped.protocol = 17;
        dropped.device = name(b"eth0");
    };
    let connect = |failure: &mut tcp::Failure| {
        failure.ends.family = AF_INET;
        (failure.ends.source, failure.ends.source_port) = (address(2), 40_000);
        (failure.ends.destination, failure.ends.destination_port) = (address(2), 8080);
        failure.waited_ns = 3_000_000_000;
        failure.outcome = tcp::Outcome::Timeout as u8;
    };
    vec![
        (
            "neighbour_overflow",
            record(event::KIND_NEIGHBOUR_OVERFLOW, overflow),
        ),
        ("dns_failure", record(event::KIND_DNS_FAILURE, lookup)),
        ("drop", record(event::KIND_DROP, dropped)),
        (
            "connect_failure",
            record(event::KIND_CONNECT_FAILURE, connect),
        ),
    ]
}

#[test]
fn an_event_of_a_known_pod_takes_nothing_from_the_allocator() {
    let folder = tempfile::tempdir().unwrap();
    let pods = folder.path().join("pods.toml");
    fs::write(&pods, POD).unwrap();
    let settings = Settings {
        node: "node".into(),
        pods: Pods::File(pods),
        ..Settings::default()
    };
    let mut resolver = Resolver::new(&settings).unwrap();
    resolver.refresh(Ask::Addresses);
    let btf = Btf::open(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/btf/6.18.15-amd64.btf"
    ));
    let reasons = Reasons::resolve(&btf.unwrap());
    let (reason, name) = reasons.names_of_failures().remove(0);
    let before = BYTES.load(Relaxed);
    let hub = Arc::new(Hub::default());
    let mut reader = Reader::new(
        &settings,
        Arc::new(reasons),
        Arc::new(Mutex::new(resolver)),
        hub.clone(),
    );
    for (kind, record) in records(reason as u16) {
        let mut read = |count| {
            let before = ALLOCATIONS.load(Relaxed);
            for _ in 0..count {
                reader.read(&record).unwrap();
            }
            ALLOCATIONS.load(Relaxed) - before
        };
        read(ROUND);
        // The pod sources are asked for addresses now and then, regardless of events. That allocates, but not
        // in every round.
        let least = (0..20).map(|_| read(100)).min();
        assert_eq!(least, Some(0), "{kind}");
        // The reader has produced the expected event, with the pod's name.
        let held = hub.follow(Some(Duration::MAX)).ready();
        let line = held.lines().next().unwrap();
        let event: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(event["kind"], kind, "{line}");
        assert_eq!(event["pod"]["name"], "cart-7d9f5c6b4-x2x9z", "{line}");
        let told = event.get("reason").or(event.get("drop_reason"));
        assert!(told.is_none_or(|told| *told == name), "{line}");
    }
    let held = BYTES.load(Relaxed) - before;
    // 10,000 failures, 1,000 that a flood has displaced, and 2,000 protocol errors.
    assert!(
        held < 13_000 * 540,
        "{held} bytes for the events that are held"
    );
    eprintln!("{held} bytes are held");
}
