//! What commands with a list share: the question before a harmful one, the progress of a long one, and its end at a signal.

use super::Global;
use super::interrupt::Interrupt;
use super::progress::Progress;
use anyhow::Result;
use clap::Args;
use control::exit::{FAILED, coded};
use control::output::{agrees, lines_in_words, thousands};
use std::collections::BTreeMap;
use std::io::IsTerminal as _;

/// A list with more rows is large.
pub(super) const ROWS_UNASKED_MAX: usize = 100;
/// With so many rows the progress is shown also without a terminal.
const LONG_ROWS: usize = 1_000;

#[derive(Args, Clone, Copy)]
pub(crate) struct Consent {
    /// Do not ask before a large or harmful list; without a terminal nobody is asked
    #[arg(long)]
    yes: bool,
}

impl Consent {
    /// An error unless the person at the terminal agrees. A program that reads `--json` is not asked, wherever it was started.
    pub(super) fn ask(self, global: &Global, question: &str) -> Result<()> {
        let is_program = global.json && !std::io::stdout().is_terminal();
        match self.yes || is_program || agrees(question)? {
            true => Ok(()),
            false => Err(coded(FAILED, "nothing was changed")),
        }
    }
}

/// A list that is being sent.
pub(super) struct Sending {
    progress: Progress,
    interrupt: Interrupt,
    rows: usize,
}

impl Sending {
    pub(super) fn begin(global: &Global, rows: usize) -> Result<Self> {
        let interrupt = Interrupt::watch("a part of the list may be done, and is not done twice")?;
        let progress = Progress::counting(global, !global.json && rows >= LONG_ROWS, rows as u64);
        Ok(Sending { progress, interrupt, rows })
    }

    /// Call it before each request, with the rows that are done. It is an error after a signal.
    pub(super) fn go_on(&mut self, done: usize) -> Result<()> {
        let rows = self.rows as u64;
        self.progress
            .at(done as u64, || format!("done, {} of {} rows", thousands(done as u64), thousands(rows)));
        self.interrupt.check()
    }

    /// The rows in parts of this size, with [`Sending::go_on`] before each.
    pub(super) fn of_parts<T>(mut self, rows: &[T], size: usize) -> impl Iterator<Item = Result<&[T]>> {
        rows.chunks(size).enumerate().map(move |(number, part)| self.go_on(number * size).map(|()| part))
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.progress.end();
    }
}

/// Refused lines for people, each reason once: `lines 2-501: …`.
pub(super) fn by_reason<'a>(refused: impl Iterator<Item = (usize, &'a str)>) -> Vec<String> {
    let mut lines = BTreeMap::<&str, Vec<usize>>::new();
    refused.for_each(|(line, why)| lines.entry(why).or_default().push(line));
    let mut reasons: Vec<_> = lines.into_iter().map(|(why, lines)| (lines, why)).collect();
    reasons.sort();
    reasons.iter().map(|(lines, why)| format!("{}: {why}", lines_in_words(lines))).collect()
}
