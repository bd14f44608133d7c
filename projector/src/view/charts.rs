//! The data of charts, equal on every node and in every replay.

use crate::state::State;
use crate::state::charts::{Bar, DAYS_KEPT, HOUR_MILLIS, HOURS_KEPT, HOURS_OF_A_DAY, RegionCounts};
use crate::vocabulary::SessionStart;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Counts by hour and by day, the oldest first. Hours and days without an entry in the log are left out; the last of each
/// is not over yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Charts {
    /// Two days.
    pub hours: Vec<ChartBar>,
    /// A year.
    pub days: Vec<ChartBar>,
    /// Silent devices by region.
    pub silent: BTreeMap<String, u32>,
    /// Devices by `service.reason`, and under `plays` those that may play. Nodes before 0.2.0 leave it out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service: BTreeMap<String, u32>,
}

/// What was counted in one hour or day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ChartBar {
    pub began: Timestamp,
    pub regions: BTreeMap<String, RegionBar>,
    /// Flags raised.
    pub flags: BTreeMap<FlagKind, u32>,
    /// Sessions begun.
    pub sessions: BTreeMap<SessionStart, u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RegionBar {
    /// Heartbeats committed.
    pub heartbeats: u64,
    /// Devices that were silent when the hour ended; of a day, the most of its hours.
    pub silent: u32,
}

impl State {
    /// The bars as they stand; the last ones are not over yet.
    pub(crate) fn charts_view(&self) -> Charts {
        let charts = &self.charts;
        let found = RegionCounts { heartbeats: self.counted_by_region(), silent: BTreeMap::new() };
        let under_way = charts.since_it_began(&found);
        let bar = |bar: &Bar, hours: u64| {
            let mut regions = bar.regions.clone();
            if bar.number == charts.hour / hours {
                for (region, now) in &under_way {
                    regions.entry(region.clone()).or_default().heartbeats += now.heartbeats;
                }
            }
            ChartBar {
                began: Timestamp::from_millis(bar.number * hours * HOUR_MILLIS),
                regions: regions.iter().map(|(region, count)| (region.clone(), count.into())).collect(),
                flags: bar.flags.clone(),
                sessions: bar.sessions.clone(),
            }
        };
        let day = charts.hour / HOURS_OF_A_DAY;
        Charts {
            hours: charts.hours.newest(charts.hour, HOURS_KEPT).map(|hour| bar(hour, 1)).collect(),
            days: charts.days.newest(day, DAYS_KEPT).map(|day| bar(day, HOURS_OF_A_DAY)).collect(),
            ..Charts::default()
        }
    }
}
