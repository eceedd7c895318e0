//! Makes the kernel give up on neighbours that do not answer, without its timer.
//!
//! Some kernels hide a timer's drops from eBPF programs ([`crate::unseen`]). `ip neigh change … nud failed` drops the waiting
//! packets in the same function, `neigh_invalidate`, and always visibly. The timer takes over after 0.7 s,
//! if this thread gets no CPU in time.

use std::collections::HashMap;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::{Family, Netns};

/// Shorter than the lab's DNS timeout (1 s).
const TIMEOUT: Duration = Duration::from_millis(300);
const POLL: Duration = Duration::from_millis(50);

/// While it lives, a device's unresolved neighbours fail after [`TIMEOUT`].
#[derive(Debug)]
#[must_use]
pub struct NeighbourTimeout(Option<(Sender<()>, JoinHandle<()>)>);

impl NeighbourTimeout {
    /// The kernel sends at least three solicitations in that time.
    pub fn start(netns: &Arc<Netns>, device: &str) -> Self {
        for family in Family::ALL {
            for (key, value) in [("retrans_time_ms", "100"), ("mcast_solicit", "7")] {
                netns.sysctl(&format!("{}/neigh/{device}/{key}", family.label()), value);
            }
        }
        let (running, stopped) = mpsc::channel();
        let (own, device) = (Arc::clone(netns), device.to_owned());
        let thread = netns.spawn(move || {
            let mut since: HashMap<String, Instant> = HashMap::new();
            while stopped.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout) {
                let waiting = unresolved(&device);
                since.retain(|address, _| waiting.contains(address));
                for address in waiting {
                    since.entry(address).or_insert_with(Instant::now);
                }
                let commands: Vec<String> = since
                    .extract_if(|_, since| since.elapsed() >= TIMEOUT)
                    .map(|(address, _)| format!("neigh change {address} dev {device} nud failed\n"))
                    .collect();
                if !commands.is_empty() {
                    own.ip_batch(&commands.concat());
                }
            }
        });
        Self(Some((running, thread)))
    }
}

impl Drop for NeighbourTimeout {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            assert!(
                thread.join().is_ok() || thread::panicking(),
                "the lab failed"
            );
        }
    }
}

/// The addresses that a device in this thread's namespace is soliciting. Empty once the device is gone.
fn unresolved(device: &str) -> Vec<String> {
    let output = Command::new("ip")
        .args(["neigh", "show", "nud", "incomplete"])
        .output()
        .expect("ip runs");
    assert!(output.status.success(), "ip neigh show failed: {output:?}");
    let lines = String::from_utf8_lossy(&output.stdout);
    let addresses = lines
        .lines()
        .filter_map(|line| Some(line.split_once(&format!(" dev {device} "))?.0));
    addresses.map(str::to_owned).collect()
}
