//! The figures, as tables or as JSON.

use std::fmt;

use serde::Serialize;
use tests::bench::Spread;
use tests::bench::growth::{Growth, Point, Table};

use crate::cost::{Load, Pods};
use crate::ring::Rate;
use crate::start::Starts;

/// All that was measured.
#[derive(Debug, Serialize)]
pub struct Report {
    /// `uname -r`.
    pub kernel: String,
    pub starts: Starts,
    pub pods: Vec<Pods>,
    pub lookups: Vec<Load>,
    /// Lookups that nobody answers.
    pub unanswered: Vec<Load>,
    /// Refusals of a full neighbour table.
    pub failures: Vec<Load>,
    pub ring: Vec<Rate>,
    /// Details a second, at most, of which none was lost.
    pub without_loss: Option<f64>,
    /// [`growth`] of these.
    pub growth: Vec<Growth>,
}

/// How costs grow, from one measured load to the next.
pub fn growth(pods: &[Pods], loads: [(&'static str, &[Load]); 3]) -> Vec<Growth> {
    let of_pods = |what, cost: fn(&Pods) -> f64| {
        let points: Vec<Point> = pods
            .iter()
            .map(|pods| (pods.number.into(), cost(pods)))
            .collect();
        Growth::above_first(what, "pods", &points)
    };
    let mut all = of_pods("start above 0 pods'", |pods| pods.start.median);
    all.extend(of_pods("resident memory above 0 pods'", |pods| {
        pods.resident
    }));
    all.extend(of_pods("scrape above 0 pods'", |pods| pods.scrape.median));
    all.extend(of_pods("processor at rest above 0 pods'", |pods| {
        pods.at_rest
    }));
    for (with, loads) in loads {
        let mut steps = |what, cost: fn(&Load) -> f64| {
            let points: Vec<Point> = loads.iter().map(|load| (load.count, cost(load))).collect();
            all.extend(Growth::steps(what, with, &points));
        };
        steps("processor", |load| load.processor);
        steps("kernel time of the programs", |load| load.kernel);
        steps("resident memory, all of it", |load| load.resident);
    }
    all
}

fn write_loads(f: &mut fmt::Formatter<'_>, what: &str, loads: &[Load]) -> fmt::Result {
    writeln!(
        f,
        "\n{what:>10} {:>11} {:>12} {:>12} {:>9} {:>12} {:>9} {:>10} {:>9} {:>9} {:>7}",
        "a second",
        "processor s",
        "µs for each",
        "kernel s",
        "ns for each",
        "counted",
        "events",
        "withheld",
        "lost",
        "MiB"
    )?;
    for load in loads {
        let count = load.count as f64;
        let [told, lost, withheld] = load.events;
        writeln!(
            f,
            "{:>10} {:>11.0} {:>12.2} {:>12.2} {:>9.3} {:>12.0} {:>9.5} {told:>10} {withheld:>9} \
             {lost:>9} {:>7.1}",
            load.count,
            load.per_second,
            load.processor,
            load.processor * 1e6 / count,
            load.kernel,
            load.kernel * 1e9 / count,
            load.counted,
            load.resident,
        )?;
    }
    Ok(())
}

impl Report {
    fn write_ring(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "\n{:>17} {:>9} {:>9} {:>9} {:>21}",
            "failures a second", "told", "lost", "withheld", "processor µs for each"
        )?;
        for rate in &self.ring {
            let [told, lost, withheld] = rate.events;
            writeln!(
                f,
                "{:>17.0} {told:>9} {lost:>9} {withheld:>9} {:>21.2}",
                rate.per_second, rate.processor
            )?;
        }
        match self.without_loss {
            Some(rate) => write!(f, "{rate:.0} a second were told without loss")?,
            None => write!(f, "some were lost at each rate")?,
        }
        if self.ring.iter().all(|rate| rate.events[1] == 0) {
            write!(f, ", and the machine made no more")?;
        }
        writeln!(
            f,
            "; with --event-rate 1000000, and the load on the same processors"
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Linux {}", self.kernel)?;
        for (what, spread) in [
            ("ready after, ms", self.starts.fresh),
            ("where programs were left, ms", self.starts.again),
        ] {
            let Spread {
                median,
                lowest,
                highest,
                ..
            } = spread;
            writeln!(f, "{what:30} {median:.0} ({lowest:.0}–{highest:.0})")?;
        }
        writeln!(
            f,
            "\n{:>6} {:>22} {:>8} {:>18} {:>22} {:>26}",
            "pods",
            "ready after, ms",
            "MiB",
            "with 10,000 events",
            "scrape, ms",
            "processor ms a second"
        )?;
        for pods in &self.pods {
            let [start, scrape] = [(pods.start, 0), (pods.scrape, 1)].map(|(spread, digits)| {
                let Spread {
                    median,
                    lowest,
                    highest,
                    ..
                } = spread;
                format!("{median:.digits$} ({lowest:.digits$}–{highest:.digits$})")
            });
            let with_events = pods
                .with_events
                .map_or_else(|| "-".to_owned(), |m| format!("{m:.1}"));
            writeln!(
                f,
                "{:>6} {start:>22} {:>8.1} {with_events:>18} {scrape:>22} {:>26.1}",
                pods.number, pods.resident, pods.at_rest
            )?;
        }
        write_loads(f, "lookups", &self.lookups)?;
        write_loads(f, "unanswered", &self.unanswered)?;
        write_loads(f, "refusals", &self.failures)?;
        writeln!(
            f,
            "processor: the agent's own; kernel: its programs', by the kernel's statistics, which read the \
             clock twice in each run; by program it is `bench dns` and `bench connect`. What runs each \
             second is in both: the shorter the load, the more of them"
        )?;
        self.write_ring(f)?;
        write!(f, "\n{}", Table(&self.growth))
    }
}
