//! How full a neighbour table will be: its forecast and its pressure, and the event when the pressure changes.

use std::time::SystemTime;

use tracer_model::{
    event::{Details, Event, Family},
    owner::Owner,
};

use crate::{
    aggregate::{
        forecast::Forecast,
        pressure::{Pressure, PressureState},
    },
    export::report::TableReport,
};

/// The trend of one table.
#[derive(Default)]
pub struct Trend {
    forecast: Forecast,
    pressure: Pressure,
}

impl Trend {
    /// Continues with the pressure that an earlier agent reported last.
    pub fn resumed(state: PressureState) -> Self {
        Self {
            forecast: Forecast::default(),
            pressure: Pressure::resumed(state),
        }
    }

    /// Adds a reading, and writes forecast and pressure into the table's report. True if the pressure has changed.
    pub fn update(&mut self, second: u64, table: &mut TableReport) -> bool {
        let (Some(kernel), Some(entries)) = (table.kernel, table.entries) else {
            table.seconds_until_full = f64::INFINITY;
            return false;
        };
        let limit = kernel.limits[2];
        self.forecast.note(second, entries);
        let seconds = self.forecast.seconds_until(limit);
        let changed = self.pressure.update(second, entries, limit, seconds);
        table.seconds_until_full = seconds;
        table.pressure = self.pressure.state();
        changed.is_some()
    }
}

/// The event of a table whose pressure has changed.
pub fn event(node: &str, host_netns: u32, family: usize, table: &TableReport) -> Event {
    let seconds = table.seconds_until_full;
    Event {
        time: SystemTime::now().into(),
        node: node.into(),
        // The table is the kernel's, not any pod's.
        pod: Owner::kernel(),
        netns: host_netns,
        comm: None,
        pid: None,
        peer: None,
        omitted: 0,
        pod_replaced: false,
        details: Details::NeighbourPressure {
            family: Family::ALL[family].into(),
            entries: Some(table.entries.unwrap_or_default()),
            limit: Some(table.kernel.unwrap_or_default().limits[2]),
            time_until_full_seconds: seconds.is_finite().then_some(seconds),
            state: table.pressure.into(),
        },
    }
}
