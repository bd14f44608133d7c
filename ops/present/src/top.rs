//! `muster status --watch`: a terminal UI for the overview, redrawn every second.

mod screen;
mod story;
mod tiles;

pub use screen::{Page, show};
pub use story::{PlayerGroup, Story};

use crate::output::thousands;
use crate::views::overview::{Overview, OverviewReader, region_name};
use crate::views::series::{self, Series};
use anyhow::Result;
use nodes_api::health_issues::Severity;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Paragraph, Row, Sparkline, Table, Wrap};

/// Size limits: listed health issues, and chart height.
const HEALTH_ISSUES_MAX: usize = 8;
const CHART_LINES: u16 = 5;
const WORD_MAX: usize = 30;

/// Shows the cluster until somebody presses `q`, Escape or Ctrl-C.
pub async fn run(reader: OverviewReader) -> Result<()> {
    show(reader, &[Page::Overview], || Ok(())).await
}

/// Draws as much as fits, and leaves out lines at the bottom.
fn draw(frame: &mut Frame<'_>, area: Rect, now: &Overview, health_issue: Option<&str>) {
    let said = state(now, health_issue);
    // A line that is wider than the screen wraps onto several rows, and word wrapping may need one more.
    let width = usize::from(area.width).max(1);
    let height =
        |line: &Line<'_>| if line.width() <= width { 1 } else { (line.width() + WORD_MAX).div_ceil(width) };
    let said_lines: usize = said.iter().map(height).sum();
    let tiles = tiles::arrange(now, area);
    let longest = tiles.iter().map(|(_, lines)| lines.len()).max().unwrap_or_default();
    let lines = |count: usize| Constraint::Length(u16::try_from(count).unwrap_or(u16::MAX));
    let [head, _, health_issues, _, counts, _, charts, _, nodes] = Layout::vertical([
        lines(1),
        lines(1),
        lines(said_lines.min(HEALTH_ISSUES_MAX)),
        lines(1),
        lines(longest),
        lines(1),
        Constraint::Max(1 + CHART_LINES),
        lines(1),
        lines(1 + now.nodes.len()),
    ])
    .areas(area);
    frame.render_widget(Line::from(vec!["muster  ".bold(), now.cluster.to_string().dim()]), head);
    frame.render_widget(Line::from(now.log_time.to_string()).dim().right_aligned(), head);
    frame.render_widget(Paragraph::new(said).wrap(Wrap { trim: true }), health_issues);
    for (column, lines) in tiles {
        frame.render_widget(Paragraph::new(lines), column.intersection(counts));
    }
    for (drawn, place) in series::of(&now.charts).iter().zip(columns(charts).iter()) {
        draw_chart(frame, drawn, *place);
    }
    frame.render_widget(members(now), nodes);
}

/// Four columns of the same width.
fn columns(area: Rect) -> std::rc::Rc<[Rect]> {
    Layout::horizontal([Constraint::Fill(1); 4]).spacing(4).split(area)
}

fn state<'a>(now: &'a Overview, health_issue: Option<&'a str>) -> Vec<Line<'a>> {
    let mut lines: Vec<Line<'_>> = Vec::new();
    lines.extend(health_issue.map(|why| Line::from(format!("● no answer: {why}")).red()));
    lines.extend(now.health_issues.iter().map(|one| {
        let color = if one.health_issue.severity == Severity::Warning { Color::Yellow } else { Color::Red };
        let what = Span::from(format!("● {}: {}", one.health_issue.code, one.cause())).fg(color);
        Line::from(vec![what, Span::from(format!("  → {}", one.health_issue.next_step))])
    }));
    if let Some(work) = now.work() {
        let work = Span::from(format!("● {work}")).yellow();
        lines.push(Line::from(vec![work, Span::from("  → muster case list")]));
    }
    let open: u64 = now.flags_by_rule.values().map(|&count| u64::from(count)).sum();
    if open > 0 {
        let flags = if open == 1 { "flag" } else { "flags" };
        let open = Span::from(format!("● {} open {flags}", thousands(open))).yellow();
        lines.push(Line::from(vec![open, Span::from("  → muster flag list")]));
    }
    if lines.is_empty() {
        lines.push(Line::from("● no issues").green());
    }
    lines
}

fn named(region: &str) -> String {
    region_name(region).to_owned()
}

fn members(now: &Overview) -> Table<'_> {
    let number = |count: Option<u64>| Line::from(count.map(thousands).unwrap_or_default()).right_aligned();
    let rows = now.nodes.iter().map(|node| {
        let role =
            node.role.map_or_else(|| "no answer".to_owned(), |role| format!("{role:?}").to_lowercase());
        let row = Row::new([
            Line::from(node.name.as_str()),
            Line::from(named(&node.region)),
            Line::from(role),
            number(node.applied),
            number(node.applied.map(|applied| now.applied.saturating_sub(applied))),
            Line::from(format!("  {}", node.version.as_deref().unwrap_or_default())),
        ]);
        if node.role.is_none() { row.red() } else { row }
    });
    let heads = [
        Line::from("node"),
        Line::from("region"),
        Line::from("role"),
        Line::from("log index").right_aligned(),
        Line::from("behind").right_aligned(),
        Line::from("  version"),
    ];
    Table::new(rows, [Constraint::Fill(1); 6]).header(Row::new(heads).dim())
}

/// The newest values, one per column, with the latest on the right.
fn draw_chart(frame: &mut Frame<'_>, drawn: &Series, place: Rect) {
    let [head, plot] = Layout::vertical([Constraint::Length(1), Constraint::Fill(1)]).areas(place);
    let span = if drawn.step == series::DAY_MILLIS { "day" } else { "hour" };
    frame.render_widget(Line::from(format!("{}/{span}", drawn.unit)).dim(), head);
    let room = usize::from(plot.width);
    let newest = &drawn.values[drawn.values.len().saturating_sub(room)..];
    let values = std::iter::repeat_n(0, room - newest.len()).chain(newest.iter().copied());
    frame.render_widget(Sparkline::default().data(values).style(Color::Blue), plot);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::views::overview::NodeState;
    use events::ids::ClusterId;
    use events::time::Timestamp;
    use events::vocabulary::shared::{FlagKind, Legitimacy};
    use projector::view::{BreakerView, Charts};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    fn now() -> Overview {
        Overview {
            cluster: ClusterId::from_bytes([1; 16]),
            log_time: Timestamp::from_millis(1_790_000_000_000),
            applied: 7,
            health_issues: Vec::new(),
            devices: 12,
            legitimacy: [(Legitimacy::Legitimate, 11), (Legitimacy::Restricted, 1)].into(),
            heartbeats: 100,
            heartbeats_per_second: Some(11.6),
            silent: [("eu".to_owned(), 2)].into(),
            flags_by_rule: [("clone".to_owned(), 1)].into(),
            undecided: 0,
            undecided_is_partial: false,
            recent_requests: Vec::new(),
            breaker: BreakerView::default(),
            stopped_parts: Vec::new(),
            stopped_rules: Vec::new(),
            nodes: vec![NodeState {
                name: "node-1".to_owned(),
                region: "eu".to_owned(),
                role: None,
                applied: Some(7),
                version: None,
            }],
            authorizers: Vec::new(),
            charts: Charts::default(),
        }
    }

    fn drawn(now: &Overview, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, frame.area(), now, None)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn one_screen_shows_cluster_health_and_what_to_do_about_issues() {
        let found = drawn(&now(), 120, 30);
        let said =
            ["1 open flag  → muster flag list", "devices", "12", "restricted", "clone", "silent devices"];
        said.iter()
            .chain(&["eu", "no answer"])
            .for_each(|words| assert!(found.contains(words), "{words}: {found}"));
        let well = drawn(&Overview { flags_by_rule: [].into(), ..now() }, 120, 30);
        assert!(well.contains("no issues") && !found.contains("no issues"), "{well}");
        let health_issue = nodes_api::health_issues::NO_ROOM.found().into();
        let ill = drawn(&Overview { health_issues: vec![health_issue], ..now() }, 80, 30);
        assert!(ill.contains("NO_ROOM: the disk is nearly full") && !ill.contains("no issues"), "{ill}");
        assert!(
            ill.contains("automatically") && ill.contains("1 open flag"),
            "the next step is shown to its end: {ill}"
        );
        let busy = drawn(&Overview { undecided: 2, ..now() }, 120, 30);
        assert!(busy.contains("2 cases need a decision") && !busy.contains("no issues"), "{busy}");
    }

    #[test]
    fn the_most_frequent_kinds_of_flags_are_named_and_the_others_are_counted() {
        let kinds = FlagKind::ALL.iter().map(ToString::to_string).zip(1_u32..).collect();
        let found = drawn(&Overview { flags_by_rule: kinds, ..now() }, 120, 30);
        let last = FlagKind::ALL.last().expect("a kind").to_string();
        assert!(found.contains(&last) && found.contains("9 others"), "{found}");
        assert!(!found.contains(&FlagKind::ALL[0].to_string()), "{found}");
    }

    #[test]
    fn rules_with_the_same_beginning_keep_their_names_on_80_columns() {
        let names = ["simulator-new-boards", "simulator-new-boards-assigned"];
        let long = format!("{}-end", "x".repeat(50));
        let flags_by_rule =
            names.into_iter().chain([long.as_str()]).map(|name| (name.to_owned(), 1_200)).collect();
        let screen = drawn(&Overview { flags_by_rule, ..now() }, 78, 23);
        for expected in
            ["simulator-new-boards ", "simulator-new-boards-assigned ", "-end ", "node-1", "silent devices"]
        {
            assert!(screen.contains(expected), "{expected}: {screen}");
        }
    }

    #[test]
    fn the_smallest_screen_size_does_not_panic() {
        for (width, height) in [(1, 1), (20, 5), (80, 12)] {
            let _ = drawn(&now(), width, height);
        }
    }
}
