//! The TTY of `muster status --watch` and `muster dev`: pages, keys and redrawing.

use super::story::Story;
use crate::views::overview::OverviewReader;
use anyhow::{Context as _, Result};
use ratatui::Terminal;
use ratatui::backend::TermionBackend;
use ratatui::layout::{Constraint, Layout, Margin};
use ratatui::style::Stylize as _;
use ratatui::termion::event::Key;
use ratatui::termion::input::TermRead as _;
use ratatui::termion::raw::IntoRawMode as _;
use ratatui::termion::screen::{AlternateScreen, IntoAlternateScreen as _};
use ratatui::text::Line;
use std::io::{Stdout, Write as _};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

const REDRAW: Duration = Duration::from_secs(1);

/// What the screen shows.
pub enum Page<'a> {
    Overview,
    Story(&'a (dyn Fn() -> Story + Sync)),
    /// The commands that the caller has printed. They stay on the normal screen, where long lines can be copied.
    Commands,
}

impl Page<'_> {
    const fn name(&self) -> &'static str {
        match self {
            Page::Overview => "the overview",
            Page::Story(_) => "the demo",
            Page::Commands => "commands to try",
        }
    }
}

/// Until the switch back to the normal screen is flushed, messages on standard error are lost.
struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        let _ = std::io::stdout().flush();
    }
}

/// Shows the first page, and the next one after each Tab, until `q`, Escape, Ctrl-C or an error from `check`.
pub async fn show(
    mut reader: OverviewReader,
    pages: &[Page<'_>],
    mut check: impl FnMut() -> Result<()>,
) -> Result<()> {
    let _flush = FlushOnDrop;
    // Raw mode and the alternate screen restore the terminal when they are dropped.
    let _raw = std::io::stdout()
        .into_raw_mode()
        .context("standard output is not a terminal; use `--json` to print one sample")?;
    let (sender, mut readings) = watch::channel((reader.read().await?, None));
    // Keys must work while a node is slow to answer.
    let read = async {
        loop {
            tokio::time::sleep(REDRAW).await;
            match reader.read().await {
                Ok(overview) => sender.send_modify(|reading| *reading = (overview, None)),
                // The last reading stays on the screen.
                Err(error) => sender.send_modify(|reading| reading.1 = Some(format!("{error:#}"))),
            }
        }
    };
    tokio::pin!(read);
    let mut keys = read_keys();
    for (page, next) in pages.iter().cycle().zip(pages.iter().cycle().skip(1)) {
        let help = match pages {
            [_] => "q quits".to_owned(),
            _ => format!("q quits   Tab shows {}", next.name()),
        };
        let mut terminal = open(page, &help)?;
        loop {
            check()?;
            if let Some(terminal) = &mut terminal {
                let (overview, error) = &*readings.borrow();
                let drawn = terminal.draw(|frame| {
                    let [body, foot] = Layout::vertical([Constraint::Fill(1), Constraint::Length(1)])
                        .areas(frame.area().inner(Margin::new(1, 0)));
                    match page {
                        Page::Story(story) => story().draw(frame, body, overview, error.is_none()),
                        _ => super::draw(frame, body, overview, error.as_deref()),
                    }
                    frame.render_widget(Line::from(help.as_str()).dim(), foot);
                });
                drawn.context("drawing")?;
            }
            tokio::select! {
                () = &mut read => {}
                _ = readings.changed() => {}
                key = keys.recv() => match key {
                    None | Some(Key::Char('q') | Key::Esc | Key::Ctrl('c')) => return Ok(()),
                    Some(Key::Char('\t')) => break,
                    Some(_) => {}
                },
            }
        }
    }
    Ok(())
}

/// Returns `None` for a page that is not drawn.
fn open(page: &Page<'_>, help: &str) -> Result<Option<Terminal<TermionBackend<AlternateScreen<Stdout>>>>> {
    if matches!(page, Page::Commands) {
        crate::output::part(&format!("{help}\r"))?;
        std::io::stdout().flush().context("drawing")?;
        return Ok(None);
    }
    let screen = std::io::stdout().into_alternate_screen().context("preparing the terminal")?;
    Terminal::new(TermionBackend::new(screen)).context("preparing the terminal").map(Some)
}

/// A separate thread waits for key presses, so that the program can exit without one.
fn read_keys() -> mpsc::UnboundedReceiver<Key> {
    let (sender, keys) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        std::io::stdin().keys().map_while(Result::ok).try_for_each(|key| sender.send(key))
    });
    keys
}
