//! The overview's totals: devices, heartbeats, silent devices and open flags, each with its breakdown.

use super::{columns, named};
use crate::output::thousands;
use crate::views::overview::Overview;
use events::vocabulary::shared::Legitimacy;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Stylize as _};
use ratatui::text::{Line, Span};

const ROWS_MAX: usize = 6;

/// The columns of `area`, and the lines of each. If the rule names need more than a quarter of the width, the flags get
/// half of it, and two other tiles share a column.
pub(super) fn arrange(now: &Overview, area: Rect) -> Vec<(Rect, Vec<Line<'static>>)> {
    let flags = flags(now);
    let quarters = columns(area);
    let stacks = if flags.width() <= usize::from(quarters[3].width) {
        let tiles = [devices(now), heartbeats(now), silent(now), flags];
        quarters.iter().copied().zip(tiles.map(|tile| vec![tile])).collect()
    } else {
        let [right] = Layout::horizontal([Constraint::Max(u16::try_from(flags.width()).unwrap_or(u16::MAX))])
            .areas(quarters[2].union(quarters[3]));
        vec![
            (quarters[0], vec![devices(now)]),
            (quarters[1], vec![heartbeats(now), silent(now)]),
            (right, vec![flags]),
        ]
    };
    let render = |(column, tiles): (Rect, Vec<Tile>)| {
        let tiles: Vec<_> = tiles.into_iter().map(|tile| tile.lines(column.width.into())).collect();
        (column, tiles.join(&Line::default()))
    };
    stacks.into_iter().map(render).collect()
}

/// A total, and its breakdown.
struct Tile {
    name: &'static str,
    value: String,
    color: Color,
    rows: Vec<(String, u64, Color)>,
}

impl Tile {
    /// The width at which no row wraps.
    fn width(&self) -> usize {
        let rows = with_others(self.rows.clone());
        let widths = rows.iter().map(|(name, count, _)| name.chars().count() + 2 + thousands(*count).len());
        widths.fold(self.name.len(), usize::max)
    }

    /// A name that is too long continues on the next line, because names can differ only at their ends.
    fn lines(self, width: usize) -> Vec<Line<'static>> {
        let mut lines = vec![Line::from(self.name).dim(), Line::from(self.value).style(self.color).bold()];
        for (name, count, color) in with_others(self.rows) {
            let mut count = thousands(count);
            let name_width = width.saturating_sub(count.len() + 1).max(1);
            for part in name.chars().collect::<Vec<_>>().chunks(name_width) {
                let part = Span::styled(format!("{:name_width$} ", String::from_iter(part)), color);
                lines.push(Line::from(vec![part, std::mem::take(&mut count).into()]));
            }
        }
        lines
    }
}

/// The rows that fit. The last one sums the rest, so that the rows add up to the total.
fn with_others(mut rows: Vec<(String, u64, Color)>) -> Vec<(String, u64, Color)> {
    if rows.len() > ROWS_MAX {
        let others = rows.split_off(ROWS_MAX - 1);
        let sum = others.iter().map(|(_, count, _)| count).sum();
        rows.push((format!("{} others", others.len()), sum, others[0].2));
    }
    rows
}

const fn color_of(state: Legitimacy) -> Color {
    match state {
        Legitimacy::Legitimate => Color::Green,
        Legitimacy::Suspect => Color::Yellow,
        Legitimacy::Restricted | Legitimacy::Revoked => Color::Red,
        Legitimacy::Provisioned | Legitimacy::Retired => Color::Reset,
    }
}

fn devices(now: &Overview) -> Tile {
    let counts = now.legitimacy.iter().filter(|(_, count)| **count > 0);
    let rows = counts.map(|(state, &count)| (state.to_string(), count.into(), color_of(*state))).collect();
    Tile { name: "devices", value: thousands(now.devices), color: Color::Reset, rows }
}

fn heartbeats(now: &Overview) -> Tile {
    let value = now.heartbeats_per_second.map_or_else(|| "…".to_owned(), |rate| format!("{rate:.0}"));
    let hour = now.charts.hours.last().into_iter().flat_map(|hour| &hour.regions);
    let rows = hour.map(|(region, counted)| (named(region), counted.heartbeats, Color::Reset)).collect();
    Tile { name: "heartbeats/s", value, color: Color::Reset, rows }
}

fn silent(now: &Overview) -> Tile {
    warning("silent devices", now.silent.iter().map(|(region, &count)| (named(region), count)))
}

fn flags(now: &Overview) -> Tile {
    warning("open flags", now.flags_by_rule.clone().into_iter().filter(|(_, count)| *count > 0))
}

/// A tile for a count that should be zero, with its largest contributors first.
fn warning(name: &'static str, counts: impl Iterator<Item = (String, u32)>) -> Tile {
    let mut rows: Vec<_> = counts.map(|(name, count)| (name, u64::from(count), Color::Yellow)).collect();
    rows.sort_by_key(|(_, count, _)| std::cmp::Reverse(*count));
    let color = if rows.is_empty() { Color::Reset } else { Color::Yellow };
    let sum: u64 = rows.iter().map(|(_, count, _)| count).sum();
    Tile { name, value: thousands(sum), color, rows }
}
