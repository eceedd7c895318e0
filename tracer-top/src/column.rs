//! The columns of the table of one node's pods.

use std::str::FromStr;

/// A column of the table of pods, or the order that puts the worst pod first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Column {
    /// Pods with most current failures first, then those with most failures in total.
    #[default]
    Worst,
    /// Kubernetes namespace.
    Namespace,
    /// Pod.
    Pod,
    /// Lookups per second.
    Lookups,
    /// Share of the lookups that failed.
    Failed,
    /// Timeouts per second.
    Timeouts,
    /// Median of the answered lookups.
    P50,
    /// 99th percentile.
    P99,
    /// Main cause.
    Cause,
    /// Neighbour entries in the tables now.
    Entries,
    /// New neighbour entries requested per second.
    Creates,
    /// Neighbour entries refused per second because the table was full.
    Overflows,
    /// Failed lookups since counting started.
    FailuresTotal,
    /// Neighbour entries refused since counting started.
    OverflowsTotal,
    /// Dropped packets per second.
    Drops,
    /// Share of the TCP connects that failed.
    ConnectFailed,
    /// Retransmitted TCP segments per second.
    Retransmits,
    /// Start of the current failure.
    Since,
    /// Share of the answered lookups that were slow.
    Slow,
    /// Share of the names that got no address.
    Unresolved,
}

impl Column {
    /// In the order of the table. [`Column::Worst`] comes first and has no column.
    pub const ALL: [(Self, &str); 20] = [
        (Self::Worst, "worst"),
        (Self::Namespace, "namespace"),
        (Self::Pod, "pod"),
        (Self::Lookups, "lookups/s"),
        (Self::Failed, "failed%"),
        (Self::Timeouts, "timeouts/s"),
        (Self::P50, "p50"),
        (Self::P99, "p99"),
        (Self::Cause, "main-cause"),
        (Self::Entries, "neigh-entries"),
        (Self::Creates, "neigh-creates/s"),
        (Self::Overflows, "overflows/s"),
        (Self::FailuresTotal, "failures"),
        (Self::OverflowsTotal, "overflows"),
        (Self::Drops, "drops/s"),
        (Self::ConnectFailed, "connect-failed%"),
        (Self::Retransmits, "retransmits/s"),
        (Self::Since, "since"),
        (Self::Slow, "slow%"),
        (Self::Unresolved, "name%"),
    ];

    /// The name in the table's header.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|c| c.0 == self).map_or("", |c| c.1)
    }
}

impl FromStr for Column {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        let matches = |(_, name): &&(Self, &str)| name.eq_ignore_ascii_case(s);
        Self::ALL.iter().find(matches).map(|c| c.0).ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|c| c.1).collect();
            format!("no such column; the columns are {}", names.join(", "))
        })
    }
}
