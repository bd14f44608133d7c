//! The page of `muster dev --demo`: what the service answers to whom, and what has happened so far.

use crate::output::{counted, joined, thousands};
use crate::views::overview::Overview;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Stylize as _};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Row, Table};
use std::collections::BTreeMap;
use std::time::Duration;

/// The header, six groups and an empty line. The height is fixed, so that the text below does not move.
const TABLE_LINES: u16 = 8;

pub struct Story {
    pub groups: Vec<PlayerGroup>,
    /// One line each, with the time since the start.
    pub events: Vec<(Duration, String)>,
    /// Lines that stay at the bottom.
    pub notes: Vec<String>,
}

/// The requests of players that have the same role.
pub struct PlayerGroup {
    pub name: &'static str,
    pub players: usize,
    pub served: u64,
    pub failed: u64,
    /// The players whose latest request failed, by response.
    pub failing: BTreeMap<String, usize>,
}

impl Story {
    pub(super) fn draw(&self, frame: &mut Frame<'_>, area: Rect, overview: &Overview, is_current: bool) {
        let [head, table, events, notes] = Layout::vertical([
            Constraint::Length(1),
            Constraint::Length(TABLE_LINES),
            Constraint::Fill(1),
            Constraint::Length(u16::try_from(self.notes.len()).unwrap_or(u16::MAX)),
        ])
        .areas(area);
        let size =
            format!("{}, {}", counted(overview.devices, "terminal"), counted(overview.nodes.len(), "node"));
        frame.render_widget(Line::from(vec!["muster demo  ".bold(), size.dim()]), head);
        let health = match overview.health_issues.first() {
            _ if !is_current => "● the cluster does not answer".red(),
            Some(issue) => format!("● {}", issue.health_issue.code).yellow(),
            None => "● no health issues".green(),
        };
        frame.render_widget(Line::from(health).right_aligned(), head);

        let widths = [3, 17, 7, 7].map(Constraint::Length).into_iter().chain([Constraint::Fill(1)]);
        let header = row(["", "players", "served", "failed", "latest response"].map(Line::from)).dim();
        frame.render_widget(
            Table::new(self.groups.iter().map(PlayerGroup::row), widths).header(header),
            table,
        );

        let newest = self.events.iter().skip(self.events.len().saturating_sub(events.height.into()));
        let lines = newest.map(|(time, text)| {
            let time = format!("{}:{:02} ", time.as_secs() / 60, time.as_secs() % 60);
            Line::from(vec![time.dim(), text.as_str().into()])
        });
        frame.render_widget(Text::from_iter(lines), events);
        frame.render_widget(Text::from_iter(self.notes.iter().map(String::as_str)).cyan(), notes);
    }
}

impl PlayerGroup {
    fn row(&self) -> Row<'_> {
        let failures = self.failing.iter().map(|(response, &count)| match count == self.players {
            true => response.clone(),
            false => format!("{count}× {response}"),
        });
        let latest = match (self.failing.is_empty(), self.served) {
            (true, 0) => Line::default(),
            (true, _) => Line::styled("200 playing", Color::Green),
            (false, _) => Line::styled(joined(failures, ", "), Color::Red),
        };
        let [players, served, failed] =
            [self.players as u64, self.served, self.failed].map(|count| Line::from(thousands(count)));
        row([players, self.name.into(), served, failed, latest])
    }
}

fn row([players, name, served, failed, latest]: [Line<'_>; 5]) -> Row<'_> {
    Row::new([players.right_aligned(), name, served.right_aligned(), failed.right_aligned(), latest])
}
