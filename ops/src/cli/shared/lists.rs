//! Shared behavior of commands that take a list: the confirmation prompt, progress reporting and signal handling.

use super::options::Global;
use anyhow::{Context as _, Result};
use clap::Args;
use events::ids::FlagId;
use events::time::Timestamp;
use nodes_api::RefusedStep;
use nodes_client::exit::{FAILED, REFUSED, answered, coded, usage};
use ops_present::exit_code::code_of;
use ops_present::interrupt::Interrupt;
use ops_present::output::{agrees, counted, joined, lines_in_words, thousands};
use ops_present::progress::Progress;
use provisioning::table::{self, Row};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::Path;

/// A list with more rows than this counts as large, and may need confirmation.
pub(crate) const ROWS_UNASKED_MAX: usize = 100;
/// The number of concurrent requests. By default, a node accepts 16 per caller.
pub(crate) const REQUESTS_AT_ONCE: usize = 8;
/// From this many rows on, progress is shown even without a TTY.
const LONG_ROWS: usize = 1_000;

#[derive(Args, Clone, Copy, Default)]
pub(crate) struct Consent {
    /// Confirm a bulk or harmful change. Without a TTY there is no prompt, and only a deletion, or a bulk change
    /// with a personal token, needs this flag
    #[arg(long)]
    yes: bool,
    /// Show which devices would be affected, and change nothing
    #[arg(long = "dry-run", conflicts_with = "yes")]
    impact_only: bool,
}

impl Consent {
    /// Like [`Consent::ask`], for a change that deletes data: without a TTY, it needs `--yes`.
    pub(crate) fn require(self, question: &str) -> Result<()> {
        if !self.yes && !self.impact_only && !std::io::stdin().is_terminal() {
            return Err(usage(
                "nothing was changed: this deletes data permanently, so confirm it with --yes",
            ));
        }
        self.prompt(question)
    }

    /// Fails unless the user confirms at the prompt. With `--json` there is never a prompt, even on a TTY.
    pub(crate) fn ask(self, global: &Global, question: &str) -> Result<()> {
        let is_program = global.json && !std::io::stdout().is_terminal();
        if is_program { Ok(()) } else { self.prompt(question) }
    }

    fn prompt(self, question: &str) -> Result<()> {
        match self.yes || self.impact_only || agrees(question)? {
            true => Ok(()),
            false => Err(coded(FAILED, "nothing was changed")),
        }
    }
}

/// The result of a dry run that only selects items.
pub(crate) fn print_selection(
    global: &Global,
    items: &[impl Serialize + std::fmt::Display],
    noun: &str,
) -> Result<()> {
    let lines = String::from_iter(items.iter().map(|item| format!("{item}\n")));
    global.print(&items, |_| format!("{lines}{} selected; nothing was changed", counted(items.len(), noun)))
}

// Options shared by `device list` and `license list`.
#[derive(Args)]
pub(crate) struct Changed {
    /// List only what has changed since this time, such as yesterday or 2h
    #[arg(long, value_name = "TIME", value_parser = changed_since)]
    pub changed_since: Option<Timestamp>,
    /// Reverse the sort order
    #[arg(long)]
    pub descending: bool,
}

fn changed_since(text: &str) -> Result<Timestamp, ops_present::times::TimeError> {
    ops_present::times::time(text, ops_present::times::now(), ops_present::times::TimeRole::Since)
}

/// The value of an API enum that a flag names.
pub(crate) fn named<T: serde::de::DeserializeOwned>(name: Option<&str>) -> Result<Option<T>> {
    Ok(serde_json::from_value(name.map(str::to_ascii_lowercase).into())?)
}

/// Reads the table in the text of the file `list`, and stops at the first row that `parse` refuses.
pub(crate) fn read_rows<T>(
    list: &Path,
    text: &str,
    columns: &[&str],
    mut parse: impl FnMut(Row) -> Result<T>,
) -> Result<Vec<T>> {
    let invalid = |error| usage(format!("{}: {error}", list.display()));
    let read = |row: Result<Row, _>| {
        let row = row.map_err(invalid)?;
        let line = row.line;
        parse(row).map_err(|why| usage(format!("{}, line {line}: {why}", list.display())))
    };
    table::rows(text, columns).map_err(invalid)?.map(read).collect()
}

/// Sends a list of `rows` items of the kind `noun` in sequential parts, and shows the progress. Stops at the first
/// error or signal. `send` must be idempotent, so that the user can run the command again.
pub(crate) async fn send_in_parts<'a, T: 'a>(
    global: &Global,
    (rows, noun): (usize, &str),
    parts: impl Iterator<Item = &'a [T]>,
    mut send: impl AsyncFnMut(&'a [T]) -> Result<()>,
) -> Result<()> {
    let interrupt = Interrupt::watch(
        "part of the list may have been applied; running the command again does not apply it twice",
    )?;
    let mut progress = Progress::counting(global.format(), !global.json && rows >= LONG_ROWS, rows as u64);
    let mut done = 0;
    let sent = async {
        for part in parts {
            progress.at(done as u64, || format!("done, {} of {} rows", thousands(done), thousands(rows)));
            interrupt.check()?;
            send(part).await?;
            done += part.len();
        }
        Ok(())
    };
    let sent = sent.await;
    progress.end();
    let again = "run the same command again: nothing is applied twice";
    match sent {
        Err(error) if done == 0 && code_of(&error) == REFUSED => Err(error),
        sent => sent.with_context(|| format!("{} of {} done; {again}", thousands(done), counted(rows, noun))),
    }
}

/// Returns an error if any rows were refused. The caller has already printed which ones.
pub(crate) fn fail_if_refused(refused: usize, rows: usize, noun: &str) -> Result<()> {
    match refused {
        0 => Ok(()),
        _ => Err(answered(REFUSED, format!("{} of {} refused", thousands(refused), counted(rows, noun)))),
    }
}

/// The flags that a command processed, and those that the cluster rejected, with the reason.
#[derive(Default, Serialize)]
pub(crate) struct FlagResults {
    pub done: Vec<FlagId>,
    pub refused: Vec<RefusedStep>,
}

impl FlagResults {
    /// Prints the line `summary` and one for each refusal, or `nothing` if there were no flags.
    pub(crate) fn finish(&self, global: &Global, noun: &str, summary: String, nothing: &str) -> Result<()> {
        let rows = self.done.len() + self.refused.len();
        let refused = self.refused.iter().map(|RefusedStep { flag, why }| format!("\n{flag} refused: {why}"));
        global
            .print(self, |_| if rows == 0 { nothing.to_owned() } else { summary + &joined(refused, "") })?;
        fail_if_refused(self.refused.len(), rows, noun)
    }
}

/// Groups rejected lines by reason for display: `lines 2-501: …`.
pub(crate) fn by_reason<'a>(refused: impl Iterator<Item = (usize, &'a str)>) -> Vec<String> {
    let mut lines = BTreeMap::<&str, Vec<usize>>::new();
    refused.for_each(|(line, why)| lines.entry(why).or_default().push(line));
    let mut reasons: Vec<_> = lines.into_iter().map(|(why, lines)| (lines, why)).collect();
    reasons.sort();
    reasons.iter().map(|(lines, why)| format!("{}: {why}", lines_in_words(lines))).collect()
}
