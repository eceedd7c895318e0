//! How reports get from the collector to their readers: metrics, API and `top`.
//!
//! The collector publishes a report after each reading of the kernel's counters. Readers share the latest one as long as
//! it is fresh. The first reader after that asks the collector for a new reading and waits for it.

use std::{
    sync::{
        Arc,
        mpsc::{Receiver, Sender, SyncSender, channel, sync_channel},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use tokio::sync::watch;

use crate::export::report::NodeReport;

/// How often the counters are read while nothing scrapes the metrics.
pub const COLLECT_INTERVAL: Duration = Duration::from_secs(1);
/// A report stays fresh for this many times as long as its reading took. So reading takes at most a tenth of one CPU,
/// regardless of the number of pods and scrapes.
const FRESH_FACTOR: u32 = 10;
/// A report is fresh at least this long.
const FRESH_MIN: Duration = Duration::from_millis(100);

/// What the collector is asked for.
pub enum Request {
    /// A fresh report.
    Report(SyncSender<Arc<NodeReport>>),
    /// The collector must stop.
    Stop,
}

/// True while a report may serve another reader.
pub fn is_fresh(report: &NodeReport) -> bool {
    report.at.elapsed() < (report.took * FRESH_FACTOR).clamp(FRESH_MIN, COLLECT_INTERVAL)
}

/// The readers' side.
pub struct Reports {
    requests: Sender<Request>,
    latest: watch::Receiver<Arc<NodeReport>>,
}

impl Reports {
    /// Also returns the receiver from which the collector reads the requests.
    pub fn new(latest: watch::Receiver<Arc<NodeReport>>) -> (Self, Receiver<Request>) {
        let (requests, received) = channel();
        (Self { requests, latest }, received)
    }

    /// The latest report, however old it is. Never waits for the collector.
    pub fn latest(&self) -> Arc<NodeReport> {
        self.latest.borrow().clone()
    }

    /// A fresh report. If there is none, blocks while the counters are read. An error if the collector has ended, because
    /// frozen figures are worse than none.
    pub fn fresh(&self) -> Result<Arc<NodeReport>> {
        let latest = self.latest();
        if is_fresh(&latest) && !latest.is_unsaved {
            return Ok(latest);
        }
        self.ask()
    }

    /// Like [`Self::fresh`], and the report also has the latest facts.
    pub fn ask(&self) -> Result<Arc<NodeReport>> {
        let (reply, report) = sync_channel(1);
        // Without a collector the request is dropped, and `reply` with it.
        let _ = self.requests.send(Request::Report(reply));
        report.recv().context("tracer's collector has stopped because of a fault of its own; see the log, and start tracer again")
    }

    /// Asks the collector to end.
    pub fn stop(&self) {
        // It may have ended already.
        let _ = self.requests.send(Request::Stop);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        thread,
        time::{Instant, SystemTime},
    };

    use super::*;
    use crate::export::report::AgentInfo;

    fn report(took: Duration) -> Arc<NodeReport> {
        let agent = AgentInfo {
            shared_kernel: None,
            reads_headers: true,
            node: "n1".to_owned(),
            dns_ports: Vec::new(),
            window: Duration::ZERO,
            since: SystemTime::now(),
            watched_since: SystemTime::now(),
            started: Instant::now(),
            hooks: Vec::new(),
            reasons: Arc::default(),
            failure_reasons: Vec::new(),
            state_resets: 0,
        };
        Arc::new(NodeReport {
            took,
            ..NodeReport::before_first_reading(agent.into())
        })
    }

    fn aged(report: &NodeReport, age: Duration) -> NodeReport {
        let at = report.at.checked_sub(age).unwrap();
        NodeReport {
            at,
            ..report.clone()
        }
    }

    #[test]
    fn report_is_cached_for_ten_times_its_read_time_within_limits() {
        let ms = Duration::from_millis;
        for (took, fresh, old) in [(1, 50, 100), (30, 200, 300), (500, 700, 1000)] {
            let report = report(ms(took));
            assert!(is_fresh(&aged(&report, ms(fresh))), "{took}");
            assert!(!is_fresh(&aged(&report, ms(old))), "{took}");
        }
    }

    #[test]
    fn fresh_report_is_shared_and_a_stale_one_is_rebuilt() {
        let first = report(Duration::from_millis(50));
        let (publish, latest) = watch::channel(first.clone());
        let (reports, requests) = Reports::new(latest);
        assert!(Arc::ptr_eq(&reports.fresh().unwrap(), &first));
        assert!(requests.try_recv().is_err(), "nothing was asked for");

        publish.send_replace(aged(&first, Duration::from_secs(1)).into());
        let second = report(Duration::ZERO);
        let answer = second.clone();
        let collector = thread::spawn(move || {
            if let Ok(Request::Report(reply)) = requests.recv() {
                reply.send(answer).unwrap();
            }
        });
        assert!(Arc::ptr_eq(&reports.fresh().unwrap(), &second));
        collector.join().unwrap();
        // The collector has ended, so a request fails instead of blocking.
        reports.fresh().err().unwrap();
        assert_eq!(reports.latest().at, aged(&first, Duration::from_secs(1)).at);
        reports.stop();
    }
}
