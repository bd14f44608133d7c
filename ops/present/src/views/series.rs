//! Time series for charts: one value per hour or day, with gaps filled in, broken down by region or kind.

use super::overview::region_name;
pub use events::time::DAY_MILLIS;
pub use events::time::HOUR_MILLIS;
use events::time::Timestamp;
use nodes_api::RequestMinute;
use projector::view::{ChartBar, Charts, SessionStart};
use std::collections::BTreeMap;

/// The maximum number of separate parts. The rest are combined into the last one.
const PARTS_MAX: usize = 5;
const OTHERS: &str = "other";

/// The data of one chart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    pub title: &'static str,
    /// The unit of a value, for the text beside the chart.
    pub unit: &'static str,
    /// When the last value applies, such as `today`.
    pub latest: &'static str,
    /// The start of the first hour or day.
    pub began: Timestamp,
    /// The time span that each value covers, in milliseconds.
    pub step: u64,
    /// The sums of all parts.
    pub values: Vec<u64>,
    /// The parts, largest first. Each has the same length as `values`.
    pub parts: Vec<Part>,
}

/// The part of one region or kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub name: String,
    /// The zero-based index of its color. A region has the same color in all charts.
    pub color: usize,
    pub values: Vec<u64>,
}

/// Heartbeats and silent devices by hour and region, and flags and new sessions by day.
#[must_use]
pub fn of(charts: &Charts) -> Vec<Series> {
    let region = |name: &str| region_name(name).to_owned();
    let heartbeats = |bar: &ChartBar| {
        bar.regions.iter().map(|(name, counted)| (region(name), counted.heartbeats)).collect()
    };
    let silent = |bar: &ChartBar| {
        bar.regions.iter().map(|(name, counted)| (region(name), u64::from(counted.silent))).collect()
    };
    let sessions = |bar: &ChartBar| {
        bar.sessions.iter().map(|(how, count)| (cause_of(*how).to_owned(), u64::from(*count))).collect()
    };
    let (hours, days) = (&charts.hours, &charts.days);
    let hours_until_now = with_silent_devices_now(charts);
    let heartbeats =
        series("Heartbeats per hour", ("heartbeats", "this hour"), hours, HOUR_MILLIS, heartbeats);
    let silent = series("Silent devices", ("silent devices", "now"), &hours_until_now, HOUR_MILLIS, silent);
    let silent = colored_as(&heartbeats, silent);
    // While the hourly counts cover the whole history, they show more.
    let day_of = |bars: &[ChartBar]| bars.first().map(|bar| bar.began.as_millis() / DAY_MILLIS);
    let [flags, sessions] = match days.len() < 3 && day_of(hours) == day_of(days) {
        true => [
            series("Flags per hour", ("flags", "this hour"), hours, HOUR_MILLIS, flags),
            series("New sessions per hour", ("sessions", "this hour"), hours, HOUR_MILLIS, sessions),
        ],
        false => [
            series("Flags per day", ("flags", "today"), days, DAY_MILLIS, flags),
            series("New sessions per day", ("sessions", "today"), days, DAY_MILLIS, sessions),
        ],
    };
    vec![heartbeats, silent, flags, sessions]
}

/// The requests that authorizers served and refused, from the first minute with a report until `now`.
#[must_use]
pub fn of_requests(minutes: &[RequestMinute], now: Timestamp) -> Series {
    const MINUTE_MILLIS: u64 = 60_000;
    let began = minutes.first().map_or(now, |minute| minute.began);
    let index_of = |time: Timestamp| (time.millis_since(began).min(HOUR_MILLIS) / MINUTE_MILLIS) as usize;
    let length = minutes.iter().map(|minute| index_of(minute.began)).fold(index_of(now), usize::max) + 1;
    let part = |name: &str, color: usize, count: fn(&RequestMinute) -> u64| {
        let mut values = vec![0; length];
        minutes.iter().for_each(|minute| values[index_of(minute.began)] = count(minute));
        Part { name: name.to_owned(), color, values }
    };
    let served = part("served", 0, |minute| minute.allowed);
    let refused = part("refused", 2, |minute| minute.refused);
    Series {
        title: "Requests per minute",
        unit: "requests",
        latest: "this minute",
        began,
        step: MINUTE_MILLIS,
        values: served.values.iter().zip(&refused.values).map(|(a, b)| a.saturating_add(*b)).collect(),
        parts: vec![served, refused],
    }
}

/// Gives each part the color of the part with the same name in another chart.
fn colored_as(other: &Series, mut series: Series) -> Series {
    let color_of = |name: &str| other.parts.iter().find(|part| part.name == name).map(|part| part.color);
    for part in &mut series.parts {
        part.color = color_of(&part.name).unwrap_or(PARTS_MAX - 1);
    }
    series.parts.sort_by_key(|part| part.color);
    series
}

const fn cause_of(start: SessionStart) -> &'static str {
    match start {
        SessionStart::Activation => "activation",
        SessionStart::Rekey => "renewed keys",
        SessionStart::Resume => "restart",
    }
}

/// An hourly bucket counts silent devices when it closes. The last bucket is still open, so it uses the current count.
fn with_silent_devices_now(charts: &Charts) -> Vec<ChartBar> {
    let mut hours = charts.hours.clone();
    if let Some(last) = hours.last_mut() {
        for (region, &silent) in &charts.silent {
            last.regions.entry(region.clone()).or_default().silent = silent;
        }
    }
    hours
}

/// One total, because the charts count by kind, and people know flags by their rule.
fn flags(bar: &ChartBar) -> Vec<(String, u64)> {
    let total: u64 = bar.flags.values().copied().map(u64::from).sum();
    Vec::from_iter((total > 0).then(|| ("flags".to_owned(), total)))
}

/// Flags of one kind by day.
#[must_use]
pub fn flags_of(charts: &Charts, kind: &str) -> Vec<u64> {
    let only = |bar: &ChartBar| {
        let counts = bar.flags.iter().map(|(kind, count)| (kind.to_string(), u64::from(*count)));
        counts.filter(|(name, _)| name == kind).collect()
    };
    series("", ("", ""), &charts.days, DAY_MILLIS, only).values
}

fn series(
    title: &'static str,
    (unit, latest): (&'static str, &'static str),
    bars: &[ChartBar],
    step: u64,
    counted: impl Fn(&ChartBar) -> Vec<(String, u64)>,
) -> Series {
    let began = bars.first().map_or(Timestamp::ZERO, |bar| bar.began);
    let place = |bar: &ChartBar| usize::try_from(bar.began.millis_since(began) / step).unwrap_or(0);
    let length = bars.last().map_or(0, |bar| place(bar) + 1);
    let (mut values, mut by_name) = (vec![0; length], BTreeMap::<String, Vec<u64>>::new());
    for bar in bars {
        for (name, count) in counted(bar) {
            values[place(bar)] += count;
            by_name.entry(name).or_insert_with(|| vec![0; length])[place(bar)] += count;
        }
    }
    Series { title, unit, latest, began, step, values, parts: largest(by_name) }
}

fn largest(by_name: BTreeMap<String, Vec<u64>>) -> Vec<Part> {
    let parts = by_name.into_iter().map(|(name, values)| Part { name, color: 0, values });
    let mut parts: Vec<_> = parts.collect();
    parts.retain(|part| part.values.iter().any(|&value| value > 0));
    parts.sort_by_key(|part| std::cmp::Reverse(part.values.iter().sum::<u64>()));
    if parts.len() > PARTS_MAX {
        let small = parts.split_off(PARTS_MAX - 1);
        let sum = |at: usize| small.iter().map(|part| part.values[at]).sum();
        let values = (0..small[0].values.len()).map(sum).collect();
        parts.push(Part { name: OTHERS.to_owned(), color: 0, values });
    }
    parts.iter_mut().zip(0..).for_each(|(part, color)| part.color = color);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::view::RegionBar;

    #[test]
    fn an_hour_without_log_entries_is_shown_as_a_gap() {
        let bar = |hour: u64| ChartBar {
            began: Timestamp::from_millis(hour * HOUR_MILLIS),
            sessions: [(SessionStart::Resume, 2)].into(),
            ..ChartBar::default()
        };
        let counted =
            |bar: &ChartBar| bar.sessions.values().map(|count| (String::new(), u64::from(*count))).collect();
        let drawn = series("", ("", ""), &[bar(10), bar(13)], HOUR_MILLIS, counted);
        assert_eq!(drawn.values, [2, 0, 0, 2]);
    }

    #[test]
    fn a_region_has_one_colour_in_all_charts() {
        let hour = |regions: &[(&str, u64, u32)]| {
            let regions = regions
                .iter()
                .map(|&(name, heartbeats, silent)| (name.to_owned(), RegionBar { heartbeats, silent }));
            ChartBar {
                began: Timestamp::from_millis(HOUR_MILLIS),
                regions: regions.collect(),
                ..ChartBar::default()
            }
        };
        let charts =
            Charts { hours: vec![hour(&[("eu", 9, 0), ("us", 5, 3), ("ap", 1, 4)])], ..Charts::default() };
        let colors = |series: &Series| {
            series.parts.iter().map(|part| (part.name.clone(), part.color)).collect::<Vec<_>>()
        };
        let drawn = of(&charts);
        let named = |parts: &[(&str, usize)]| {
            parts.iter().map(|(name, color)| ((*name).to_owned(), *color)).collect::<Vec<_>>()
        };
        assert_eq!(colors(&drawn[0]), named(&[("eu", 0), ("us", 1), ("ap", 2)]));
        assert_eq!(colors(&drawn[1]), named(&[("us", 1), ("ap", 2)]));
    }

    #[test]
    fn small_parts_are_grouped_as_others_and_the_total_is_preserved() {
        let by_name = (1..=7_u64).map(|size| (format!("region-{size}"), vec![size, 0])).collect();
        let parts = largest(by_name);
        let names: Vec<_> = parts.iter().map(|part| part.name.as_str()).collect();
        assert_eq!(names, ["region-7", "region-6", "region-5", "region-4", OTHERS]);
        assert_eq!(parts.iter().map(|part| part.values[0]).sum::<u64>(), 28);
    }
}
