//! Renders bar charts as SVG, so that they need no script. Each chart has a text alternative with the same information.

use super::parts::short_number;
use crate::time_zone::zone;
use events::time::Timestamp;
use maud::{Html, html};
use ops_present::output::{joined, thousands};
use ops_present::views::series::{DAY_MILLIS, HOUR_MILLIS, Part, Series};
use std::fmt::Write as _;

/// The width of a bar including its gap, and the height of the plot, in SVG units that the page scales.
const BAR: u64 = 10;
const GAP: u64 = 2;
const HEIGHT: u64 = 1_000;
/// The minimum height of a bar, so that small values stay visible.
const SEEN_MIN: u64 = 14;
/// A chart that is still growing has room for this many bars, so that its first ones are not huge.
const BARS_MIN: usize = 20;
/// The number of labels below the plot.
const TICKS: usize = 4;

/// A chart, with a legend if it has several parts.
pub(super) fn chart(series: &Series) -> Html {
    let total = series.values.last().copied().unwrap_or_default();
    if series.values.len() > 1 {
        return draw(series, true, (&thousands(total), series.latest));
    }
    // One bar would show nothing, so the first hour is shown by its parts.
    html! {
        figure.chart {
            figcaption { span { (series.title) } output { strong { (thousands(total)) } " " (series.latest) } }
            ul.shares {
                @for part in &series.parts {
                    @let count = part.values.iter().sum::<u64>();
                    li { (in_words(part)) " " strong { (thousands(count)) } div aria-hidden="true" { (share([(class_of(part).as_str(), count)].into_iter(), total)) } }
                }
                @if total == 0 { li.quiet { "None so far" } }
            }
        }
    }
}

/// A chart of exactly the days of a series, with their sum and a remark in its caption.
pub(super) fn whole_chart(series: &Series, remark: &str) -> Html {
    let sum = thousands(series.values.iter().sum::<u64>());
    draw(series, false, (&sum, &format!("in total, {remark}")))
}

/// A chart of the last hour, with the sum of each part in its caption.
pub(super) fn recent_chart(series: &Series) -> Html {
    let sum = |part: &Part| part.values.iter().copied().fold(0, u64::saturating_add);
    let sums =
        joined(series.parts.iter().map(|part| format!("{} {}", thousands(sum(part)), part.name)), ", ");
    draw(series, true, (&sums, &format!("since {}", moment(series.began, series.step))))
}

fn draw(series: &Series, goes_on: bool, (last, now): (&str, &str)) -> Html {
    let length = series.values.len();
    let room = if goes_on { length.max(BARS_MIN) } else { length };
    let ticks = TICKS.min(room);
    let highest = series.values.iter().copied().max().unwrap_or_default();
    let top = ceiling(highest);
    let width = room as u64 * BAR;
    let began = series.began.as_millis();
    let when = |bar: usize| moment(Timestamp::from_millis(began + bar as u64 * series.step), series.step);
    let summary = format!("{}: {last} {now}, peak {}", series.title, thousands(highest));
    html! {
        figure.chart {
            figcaption { span { (series.title) } output { strong { (last) } " " (now) } }
            div.plot {
                svg viewBox=(format!("0 0 {width} {HEIGHT}")) preserveAspectRatio="none" role="img" aria-label=(summary) {
                    path.grid d=(format!("M0 0H{width}M0 {}H{width}M0 {HEIGHT}H{width}", HEIGHT / 2)) {}
                    @for (part, shape) in series.parts.iter().zip(shapes(series, top)) {
                        path class=(class_of(part)) d=(shape) {}
                    }
                    @if goes_on && length > 0 { rect.unfinished x=((length as u64 - 1) * BAR) y="0" width=(BAR) height=(HEIGHT) {} }
                    @for (at, &value) in series.values.iter().enumerate() {
                        rect.slot x=(at as u64 * BAR) y="0" width=(BAR) height=(HEIGHT) {
                            title { (when(at)) ": " (thousands(value)) " " (series.unit) (told_apart(series, at)) }
                        }
                    }
                }
                @if highest == 0 { p.none { "None in this period" } } @else {
                    span.top { (short_number(top)) }
                    span.half { (short_number(top / 2)) }
                }
            }
            p.axis aria-hidden="true" {
                @for bar in (0..ticks).map(|tick| room * tick / ticks) { span { @if bar < length { (when(bar)) } } }
            }
            @if series.parts.len() > 1 {
                ul.legend { @for part in &series.parts { li class=(class_of(part)) { (in_words(part)) } } }
            }
        }
    }
}

fn class_of(part: &Part) -> String {
    format!("part-{}", part.color + 1)
}

/// One SVG path per part, with its bars stacked on those of the earlier parts.
fn shapes(series: &Series, top: u64) -> Vec<String> {
    let mut under = vec![0_u64; series.values.len()];
    let height = |sum: u64| match sum {
        0 => 0,
        sum => u64::try_from(u128::from(sum) * u128::from(HEIGHT) / u128::from(top.max(1)))
            .unwrap_or(HEIGHT)
            .clamp(SEEN_MIN, HEIGHT),
    };
    let mut draw = |values: &[u64]| {
        let mut shape = String::new();
        for (at, (&value, under)) in
            values.iter().zip(&mut under).enumerate().filter(|(_, (value, _))| **value > 0)
        {
            let (from, to) = (HEIGHT - height(*under), HEIGHT - height(under.saturating_add(value)));
            let left = at as u64 * BAR + GAP / 2;
            let _ = write!(shape, "M{left} {from}V{to}h{}V{from}z", BAR - GAP);
            *under = under.saturating_add(value);
        }
        shape
    };
    series.parts.iter().map(|part| draw(&part.values)).collect()
}

fn told_apart(series: &Series, at: usize) -> String {
    if series.parts.len() < 2 {
        return String::new();
    }
    let parts = series.parts.iter().filter(|part| part.values[at] > 0);
    let parts: Vec<_> =
        parts.map(|part| format!("{} {}", in_words(part), thousands(part.values[at]))).collect();
    if parts.is_empty() { String::new() } else { format!(" ({})", parts.join(", ")) }
}

/// A small chart for a row of a table.
pub(super) fn small_chart(values: &[u64], what: &str) -> Html {
    let highest = values.iter().copied().max().unwrap_or_default().max(1);
    let mut shape = String::new();
    for (at, &value) in values.iter().enumerate().filter(|(_, value)| **value > 0) {
        let top = HEIGHT - (value * HEIGHT / highest).max(SEEN_MIN * 5);
        let _ = write!(shape, "M{} {HEIGHT}V{top}h{}V{HEIGHT}z", at as u64 * BAR + GAP / 2, BAR - GAP);
    }
    let width = values.len().max(1) as u64 * BAR;
    html! {
        svg.small viewBox=(format!("0 0 {width} {HEIGHT}")) preserveAspectRatio="none" role="img" aria-label=(what) {
            path.grid d=(format!("M0 {HEIGHT}H{width}")) {}
            path."part-1" d=(shape) {}
        }
    }
}

/// Region names contain no underscores, but flag kinds may.
fn in_words(part: &Part) -> String {
    part.name.replace('_', " ")
}

/// A bar that shows parts of a whole: each part has a name, which is also its CSS class, and a count.
pub(super) fn share<'a>(parts: impl Iterator<Item = (&'a str, u64)>, whole: u64) -> Html {
    let parts: Vec<_> = parts.filter(|(_, count)| *count > 0).collect();
    let words: Vec<_> = parts.iter().map(|(name, count)| format!("{} {name}", thousands(*count))).collect();
    let mut from = 0;
    let places = parts.iter().map(|(name, count)| {
        let width = (u128::from(*count) * 1_000 / u128::from(whole.max(1))) as u64;
        let place = (*name, from, width.clamp(6, 1_000));
        from += place.2;
        place
    });
    let places: Vec<_> = places.collect();
    html! {
        svg.share viewBox="0 0 1000 10" preserveAspectRatio="none" role="img" aria-label=(words.join(", ")) {
            rect.rest x="0" y="0" width="1000" height="10" {}
            @for (name, from, width) in places { rect class=(name) x=(from) y="0" width=(width) height="10" {} }
        }
    }
}

/// The smallest round number that is at least `highest` and divisible by two.
fn ceiling(highest: u64) -> u64 {
    const STEPS: [u64; 10] = [10, 12, 16, 20, 24, 30, 40, 50, 60, 80];
    if highest <= STEPS[0] {
        return highest.next_multiple_of(2).max(2);
    }
    let units = std::iter::successors(Some(1_u64), |unit| unit.checked_mul(10));
    let mut all = units.flat_map(|unit| STEPS.map(|step| step.saturating_mul(unit)));
    all.find(|&step| step >= highest).unwrap_or(highest)
}

/// Formats a time as briefly as the step size allows.
fn moment(at: Timestamp, step: u64) -> String {
    // The projector counts by UTC days.
    match step {
        DAY_MILLIS => at.to_utc().strftime("%-d %b").to_string(),
        HOUR_MILLIS.. => zone().wall_clock(at).to_utc().strftime("%-d %b, %H:%M").to_string(),
        _ => zone().wall_clock(at).to_utc().strftime("%H:%M").to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(values: [u64; 3]) -> Series {
        let part = |name: &str, color: usize| Part { name: name.to_owned(), color, values: values.to_vec() };
        Series {
            title: "Flags a day",
            unit: "flags",
            latest: "today",
            began: Timestamp::from_millis(40 * DAY_MILLIS),
            step: DAY_MILLIS,
            values: values.map(|value| 2 * value).to_vec(),
            parts: vec![part("clone", 0), part("replay", 1)],
        }
    }

    #[test]
    fn a_chart_has_a_text_alternative_and_names_its_parts() {
        let drawn = chart(&series([0, 4, 2])).into_string();
        assert!(drawn.contains("Flags a day: 4 today, peak 8"), "{drawn}");
        assert!(drawn.contains("11 Feb: 8 flags (clone 4, replay 4)"), "{drawn}");
        assert_eq!(drawn.matches("class=\"slot\"").count(), 3);
        assert_eq!(drawn.matches("<li class=\"part-").count(), 2);
    }

    #[test]
    fn the_axis_of_a_growing_chart_has_no_future_dates() {
        let drawn = chart(&series([0, 4, 2])).into_string();
        assert!(drawn.contains("<span>10 Feb</span><span></span><span></span><span></span>"), "{drawn}");
    }

    #[test]
    fn a_chart_handles_huge_values_and_keeps_small_ones_visible() {
        for highest in [0, 1, 9, 11, 12_345, u64::MAX / 4] {
            let top = ceiling(highest);
            assert!(top >= highest.max(2) && top.is_multiple_of(2), "{highest}: {top}");
            let _ = chart(&series([highest / 2, 0, 1]));
        }
        let drawn = shapes(&series([1_000_000, 1, 0]), 2_000_000);
        assert!(drawn[0].contains(&format!("M11 {HEIGHT}V{}", HEIGHT - SEEN_MIN)), "{drawn:?}");
    }

    #[test]
    fn a_time_label_is_as_short_as_its_step_allows() {
        let at = Timestamp::from_millis(1_790_000_000_123);
        assert_eq!(moment(at, DAY_MILLIS), "21 Sep");
        assert_eq!(moment(at, HOUR_MILLIS), "21 Sep, 14:13");
    }
}
