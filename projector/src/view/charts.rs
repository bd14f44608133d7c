//! Chart data, which is identical on every node and in every replay.

use crate::state::State;
use crate::state::charts::{Bar, DAYS_KEPT, HOUR_MILLIS, HOURS_KEPT, HOURS_OF_A_DAY, RegionCounts};
use crate::vocabulary::SessionStart;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Hourly and daily counts, oldest first. Hours and days without a log entry are omitted. The last hour and day are
/// incomplete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Charts {
    /// Covers two days.
    pub hours: Vec<ChartBar>,
    /// Covers one year.
    pub days: Vec<ChartBar>,
    /// Silent devices by region.
    pub silent: BTreeMap<String, u32>,
    /// Device counts by `service.reason`; the key `plays` counts devices that may play. Nodes before 0.2.0 omit it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service: BTreeMap<String, u32>,
}

/// The counts of one hour or day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ChartBar {
    pub began: Timestamp,
    pub regions: BTreeMap<String, RegionBar>,
    /// Flags raised, by kind. `code_reuse` includes all rules without `raises`; `GET /v1/report` counts by rule.
    pub flags: BTreeMap<FlagKind, u32>,
    /// Sessions started.
    pub sessions: BTreeMap<SessionStart, u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RegionBar {
    /// Heartbeats committed.
    pub heartbeats: u64,
    /// Devices that were silent at the end of the hour; for a day, the maximum over its hours.
    pub silent: u32,
}

impl State {
    /// The current bars. The last ones are incomplete.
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
