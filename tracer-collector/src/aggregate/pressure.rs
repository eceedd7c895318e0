//! How close a neighbour table is to its limit, as a state that changes rarely.

pub use tracer_model::event::PressureState;

/// The table is under pressure from this percentage of its limit on, whatever its trend.
const RISING: u64 = 70;
/// The percentage for [`PressureState::Critical`].
const CRITICAL: u64 = 90;
/// Below this percentage the pressure may end.
const CALM: u64 = 60;

/// A trend counts as pressure if the table will be full in fewer seconds than this.
const RISING_FORECAST: f64 = 600.0;
/// The seconds for [`PressureState::Critical`].
const CRITICAL_FORECAST: f64 = 60.0;

/// A forecast can raise the pressure only from this percentage of the limit on. Below it, a forecast would often be wrong: a
/// pod that starts and talks to its first peers makes a trend too, and most tables are small and grow in bursts.
///
/// This threshold delays the warning only a little. If a table fills steadily in the time T, 0.7 T is left at
/// this percentage. So the warning comes about 35 s before the first drop if the table fills in one minute, and
/// 210 s before it if it fills in five. If the table takes more than 15 minutes, its forecast falls below 600 s
/// only above this percentage anyway.
const FORECAST_COUNTS: u64 = 30;
/// Below this percentage, forecasts are ignored. It is lower than [`FORECAST_COUNTS`], so that the pressure does not end for
/// a moment if the table is flushed while it is being filled.
const FORECAST_IGNORED: u64 = 15;

/// Seconds that a trend must have lasted before its forecast can raise the pressure. That is longer than a burst, and longer
/// than the rise between two periodic garbage collections (15 s, plus the time until its end can be seen), which looks like
/// a trend to an agent that has just started.
const TREND_HOLDS: u64 = 20;
/// Seconds that the forecast must then be below its threshold. A burst on top of a slow trend is over by then.
const FORECAST_HOLDS: u64 = 5;
/// Seconds of calm that end the pressure.
const CALM_FOR: u64 = 30;

/// The pressure on one table over time.
///
/// It rises at once with the entries, or with a forecast that lasts. It falls only to normal, after 30 s of calm: below 0.6
/// of the limit and without a forecast of less than 600 s. It never falls from critical to rising. Otherwise a table that
/// goes up and down between the two would cause an event with each wave, and an episode would end with "rising". So an
/// episode has at most three changes.
#[derive(Clone, Debug, Default)]
pub struct Pressure {
    state: PressureState,
    /// Since when there has been a forecast at all, without a break.
    trend: Option<u64>,
    /// Since when the forecast has been below [`RISING_FORECAST`].
    soon: Option<u64>,
    /// Since when the forecast has been below [`CRITICAL_FORECAST`].
    imminent: Option<u64>,
    calm: Option<u64>,
}

impl Pressure {
    /// Continues with the state that an earlier agent has reported.
    pub fn resumed(state: PressureState) -> Self {
        Self {
            state,
            ..Self::default()
        }
    }

    /// The present state.
    pub fn state(&self) -> PressureState {
        self.state
    }

    /// Adds a reading, about once a second. Returns the new state if it changed. A limit of 0 means that the table does not
    /// exist: that is normal.
    pub fn update(
        &mut self,
        second: u64,
        entries: u32,
        limit: u32,
        seconds_until_full: f64,
    ) -> Option<PressureState> {
        let before = self.state;
        if limit == 0 {
            *self = Self::default();
        } else {
            self.step(second, entries, limit, seconds_until_full);
        }
        (self.state != before).then_some(self.state)
    }

    fn step(&mut self, second: u64, entries: u32, limit: u32, seconds_until_full: f64) {
        let from = |share: u64| u64::from(entries) * 100 >= u64::from(limit) * share;
        let full_within = |seconds| from(FORECAST_IGNORED) && seconds_until_full < seconds;
        let soon = full_within(RISING_FORECAST);

        let trend_for = lasted(&mut self.trend, second, full_within(f64::INFINITY));
        let soon_for = lasted(&mut self.soon, second, soon);
        let imminent_for = lasted(&mut self.imminent, second, full_within(CRITICAL_FORECAST));
        let calm_for = lasted(&mut self.calm, second, !from(CALM) && !soon);

        // `None` is less than any number.
        let trend = from(FORECAST_COUNTS) && trend_for >= Some(TREND_HOLDS);
        let forecast = |below_for: Option<u64>| trend && below_for >= Some(FORECAST_HOLDS);
        let now = if from(CRITICAL) || forecast(imminent_for) {
            PressureState::Critical
        } else if from(RISING) || forecast(soon_for) {
            PressureState::Rising
        } else {
            PressureState::Normal
        };
        if now > self.state || calm_for >= Some(CALM_FOR) {
            self.state = now;
        }
    }
}

/// For how many seconds something has been true; `None` if it is not. `began` keeps the second in which it became true.
fn lasted(began: &mut Option<u64>, second: u64, is_so: bool) -> Option<u64> {
    *began = is_so.then(|| began.unwrap_or(second));
    began.map(|began| second.saturating_sub(began))
}

#[cfg(test)]
mod tests {
    use super::{super::forecast::Forecast, PressureState::*, *};

    const NEVER: f64 = f64::INFINITY;

    /// Repeats one reading in each of these seconds, and returns the changes of state.
    fn hold(
        pressure: &mut Pressure,
        seconds: std::ops::Range<u64>,
        (entries, limit, until_full): (u32, u32, f64),
    ) -> Vec<(u64, PressureState)> {
        seconds
            .filter_map(|s| Some((s, pressure.update(s, entries, limit, until_full)?)))
            .collect()
    }

    #[test]
    fn entry_thresholds_raise_pressure_immediately() {
        let mut pressure = Pressure::default();
        assert_eq!(pressure.update(0, 699, 1000, NEVER), None);
        assert_eq!(pressure.update(1, 700, 1000, NEVER), Some(Rising));
        assert_eq!(pressure.update(2, 899, 1000, NEVER), None);
        assert_eq!(pressure.update(3, 900, 1000, NEVER), Some(Critical));
        assert_eq!(pressure.state(), Critical);
        assert_eq!(
            Pressure::default().update(0, 5000, 1000, 0.0),
            Some(Critical)
        );
    }

    #[test]
    fn pressure_ends_after_30_calm_seconds() {
        let mut pressure = Pressure::default();
        hold(&mut pressure, 0..1, (950, 1000, NEVER));
        assert_eq!(hold(&mut pressure, 1..30, (599, 1000, NEVER)), []);
        // Once more at 0.6: the calm period restarts.
        assert_eq!(hold(&mut pressure, 30..31, (600, 1000, NEVER)), []);
        assert_eq!(
            hold(&mut pressure, 31..90, (599, 1000, NEVER)),
            [(61, Normal)]
        );
    }

    #[test]
    fn no_change_from_critical_to_rising() {
        let mut pressure = Pressure::default();
        let mut changes = Vec::new();
        for second in 0..600 {
            let entries = 620 + 20 * (second % 15) as u32;
            changes.extend(pressure.update(second, entries, 1000, NEVER));
        }
        assert_eq!(changes, [Rising, Critical]);
    }

    #[test]
    fn a_forecast_alarms_once_it_holds() {
        let mut pressure = Pressure::default();
        assert_eq!(hold(&mut pressure, 0..20, (400, 1000, 20.0)), []);
        hold(&mut pressure, 20..21, (400, 1000, NEVER));
        assert_eq!(
            hold(&mut pressure, 21..50, (400, 1000, 599.0)),
            [(41, Rising)]
        );
        // A short burst on top of the trend changes nothing; a lasting one does.
        assert_eq!(hold(&mut pressure, 50..55, (400, 1000, 59.0)), []);
        assert_eq!(hold(&mut pressure, 55..60, (400, 1000, 60.0)), []);
        assert_eq!(
            hold(&mut pressure, 60..80, (400, 1000, 59.0)),
            [(65, Critical)]
        );
        // The trend continues, so the table is not calm although it is below 0.6 of the limit.
        assert_eq!(hold(&mut pressure, 80..200, (400, 1000, 300.0)), []);
        assert_eq!(
            hold(&mut pressure, 200..300, (400, 1000, 601.0)),
            [(230, Normal)]
        );
    }

    #[test]
    fn a_forecast_from_a_small_table_is_no_alarm() {
        let mut pressure = Pressure::default();
        assert_eq!(hold(&mut pressure, 0..100, (299, 1000, 10.0)), []);
        assert_eq!(pressure.update(100, 300, 1000, 10.0), Some(Critical));
        // Between `FORECAST_IGNORED` and `FORECAST_COUNTS`, a forecast cannot raise the pressure, but keeps it up.
        assert_eq!(hold(&mut pressure, 101..200, (150, 1000, 500.0)), []);
        assert_eq!(
            hold(&mut pressure, 200..300, (149, 1000, 10.0)),
            [(230, Normal)]
        );
    }

    #[test]
    fn a_new_limit_counts_at_once() {
        let mut pressure = Pressure::default();
        assert_eq!(pressure.update(0, 500, 1000, NEVER), None);
        assert_eq!(pressure.update(1, 500, 550, NEVER), Some(Critical));
        assert_eq!(
            hold(&mut pressure, 2..60, (500, 4096, NEVER)),
            [(32, Normal)]
        );
        pressure.update(60, 500, 500, 0.0);
        assert_eq!(pressure.update(61, 0, 0, 0.0), Some(Normal));
        assert_eq!(pressure.update(62, 0, 0, NEVER), None);
    }

    /// The changes of state for a table with these entries, one sample and one forecast per second.
    fn changes(limit: u32, entries: impl Iterator<Item = f64>) -> Vec<(u64, PressureState)> {
        let (mut forecast, mut pressure) = (Forecast::default(), Pressure::default());
        (0..)
            .zip(entries)
            .filter_map(|(second, entries)| {
                let entries = entries as u32;
                forecast.note(second, entries);
                let until_full = forecast.seconds_until(limit);
                Some((second, pressure.update(second, entries, limit, until_full)?))
            })
            .collect()
    }

    #[test]
    fn the_warning_comes_before_the_table_is_full() {
        // Seconds until the table is full, and the minimum lead times of the first warning and of the critical state.
        for (fill, first, critical) in [(20, 5, 1), (60, 35, 35), (300, 200, 45), (1800, 580, 45)] {
            let rate = 924.0 / f64::from(fill);
            let series = (0..600 + fill).map(|s| 100.0 + rate * f64::from((s - 600).max(0)));
            let changes = changes(1024, series);
            let left = |i: usize| (600 + fill) as u64 - changes[i].0;
            let last = changes.len() - 1;
            assert!(last <= 1, "{fill} s: {changes:?}");
            assert_eq!(changes[last].1, Critical, "{fill} s");
            assert!(left(0) >= first && left(last) >= critical, "{changes:?}");
        }
    }

    #[test]
    fn bursts_and_garbage_collection_cause_no_warning() {
        for (rate, period) in [(10.0, 15), (5.0, 15), (20.0, 5)] {
            let series = (0..1800).map(|s| 400.0 + rate * f64::from(s % period));
            assert_eq!(changes(1024, series), [], "{rate} a second, {period} s");
        }
        for lasts in [1, 3, 6, 10] {
            let series = (0..600)
                .map(|s| 400.0 + 100.0 * f64::from((s - 300).clamp(0, lasts)) / f64::from(lasts));
            assert_eq!(changes(1024, series), [], "burst of {lasts} s");
        }
    }

    /// An end is reported for each pressure that was reported, also by the next agent.
    #[test]
    fn restarted_agent_reports_the_end_of_pressure() {
        let mut pressure = Pressure::resumed(Critical);
        assert_eq!(pressure.update(0, 1000, 1024, NEVER), None);
        let calm = hold(&mut pressure, 1..60, (10, 1024, NEVER));
        assert_eq!(calm, [(31, Normal)]);
    }

    #[test]
    fn pressure_states_have_their_documented_names() {
        assert_eq!(
            [Normal, Rising, Critical].map(PressureState::name),
            ["normal", "rising", "critical"]
        );
    }
}
