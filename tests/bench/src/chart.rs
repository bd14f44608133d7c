//! Draws the rates of muster and its peers as an SVG bar chart.

use super::report::{Report, System};
use ops_present::output::thousands;
use std::collections::BTreeSet;
use std::fmt::Write as _;

const WIDTH: usize = 720;
const LINE: usize = 22;
/// Where the bars begin, and the length of the longest one.
const BARS: (usize, f64) = (250, 390.0);
const SYSTEMS: [(System, &str, &str); 3] = [
    (System::Muster, "muster", "#2563eb"),
    (System::JetStreamAlways, "JetStream, only storing", "#6b7280"),
    (System::Pipeline, "JetStream, verifying and answering", "#b6bcc6"),
];

impl Report {
    /// One group of bars for each load that was measured. All have the same scale.
    #[must_use]
    pub fn chart(&self) -> String {
        let mut groups = Vec::new();
        if let Some(figures) = &self.connected {
            let title =
                format!("{} TLS connections, highest sustained rate", thousands(figures.connections as u64));
            groups.push((title, SYSTEMS.map(|(system, ..)| figures.open_loop.highest_rate(system))));
        }
        for window in BTreeSet::from_iter(self.rounds.iter().map(|round| round.window)) {
            let title = format!(
                "{} connections, {} heartbeats in flight",
                self.connections,
                thousands(window as u64)
            );
            groups.push((title, SYSTEMS.map(|(system, ..)| self.median_rate(system, window))));
        }
        draw(&groups)
    }
}

fn draw(groups: &[(String, [f64; SYSTEMS.len()])]) -> String {
    let highest = groups.iter().flat_map(|(_, rates)| *rates).fold(1.0, f64::max);
    let (mut body, mut y, (left, longest)) = (String::new(), LINE + 6, BARS);
    let _ = writeln!(
        body,
        r#"<text x="16" y="{y}" font-size="16" font-weight="bold">Heartbeats per second, fsynced on a majority</text>"#
    );
    for (title, rates) in groups {
        y += LINE * 3 / 2;
        let _ = writeln!(body, r#"<text x="16" y="{y}" font-weight="bold">{title}</text>"#);
        for ((_, name, color), rate) in SYSTEMS.iter().zip(rates).filter(|(_, rate)| rate.is_finite()) {
            y += LINE;
            let (length, top) = ((rate / highest * longest).round() as usize, y - 13);
            let (end, rate) = (left + length + 6, thousands((rate / 100.0).round() as u64 * 100));
            let _ = writeln!(
                body,
                r#"<text x="16" y="{y}">{name}</text><rect x="{left}" y="{top}" width="{length}" height="16" fill="{color}"/><text x="{end}" y="{y}">{rate}</text>"#
            );
        }
    }
    let height = y + LINE;
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" font-family="sans-serif" font-size="13" fill="#111827">
<rect width="100%" height="100%" fill="white"/>
{body}</svg>
"##
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_an_unmeasured_system_has_none() {
        let chart = draw(&[("load".to_owned(), [1_000.0, 3_000.0, f64::NAN])]);
        let bars = chart.split("<rect x=").skip(1).map(|bar| bar.split('"').nth(5).unwrap());
        assert_eq!(Vec::from_iter(bars), ["130", "390"]);
    }
}
