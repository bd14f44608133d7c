//! Confirmation of bulk changes on the command line: when to prompt for the device count, and how to prompt only once
//! for a whole list.

use super::lists::{Consent, send_in_parts};
use super::options::Global;
use anyhow::{Result, bail, ensure};
use clap::{ArgMatches, Args, Command, FromArgMatches};
use nodes_api::RefusalCode;
use nodes_client::confirmation::{Confirmation, Stop, as_one_list, ask_at_terminal, note, warnings};
use nodes_client::exit::{REFUSED, refused};
use ops_present::impact::dry_run;
use ops_present::listing::pages;
use ops_present::output::{agrees, counted, joined, thousands};
use ops_present::views::ledger::term_summary;
use projector::bulk_change::FEW;
use projector::view::Impact;
use std::collections::BTreeMap;
use std::io::{IsTerminal as _, stderr, stdin, stdout};

/// The values of `--yes` and `--dry-run` for any command that has them, so that a command only needs to include
/// [`Consent`] in its flags.
pub(crate) struct ConfirmationFlags(Confirmation);

impl FromArgMatches for ConfirmationFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let commands = || std::iter::successors(Some(matches), |outer| Some(outer.subcommand()?.1));
        let has = |flag| commands().any(|command| matches!(command.try_get_one(flag), Ok(Some(true))));
        // These commands start their own cluster, so they never prompt.
        let plays = matches.subcommand_name() == Some("dev");
        Ok(ConfirmationFlags(if has("impact_only") {
            Confirmation::DryRun
        } else if has("yes") {
            Confirmation::Covers(u32::MAX)
        } else if stdin().is_terminal() && stdout().is_terminal() && stderr().is_terminal() && !plays {
            Confirmation::AtTerminal
        } else {
            Confirmation::Unasked
        }))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl Args for ConfirmationFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl ConfirmationFlags {
    /// Runs a command. For a dry run, prints the impact that the command would have.
    pub(crate) async fn run(self, global: &Global, command: impl Future<Output = Result<()>>) -> Result<()> {
        match self.0.during(command).await {
            (_, Some(Stop::DryRun(impact))) => global.print(&impact, |impact| {
                let warnings = warnings(impact).into_iter().map(|warning| format!("\n  {warning}"));
                let result = impact
                    .result
                    .as_ref()
                    .map(|term| format!("\n  afterwards, the license is {}", term_summary(term)));
                format!(
                    "{}{}{}\nnothing was changed",
                    impact.says,
                    result.unwrap_or_default(),
                    joined(warnings, "")
                )
            }),
            (done, _) => done,
        }
    }
}

/// In an interactive shell, shows a warning and fails unless the user wants to go on.
pub(crate) fn ask_despite(warning: &str) -> Result<()> {
    if Confirmation::current() == Confirmation::AtTerminal {
        pages::warn(Some(warning));
        ensure!(agrees("Continue?")?, "nothing was changed");
    }
    Ok(())
}

/// In an interactive shell, tries a write as a dry run, and asks about its warning.
pub(crate) async fn ask_if_warned<T>(write: impl Future<Output = Result<T>>) -> Result<()> {
    if Confirmation::current() == Confirmation::AtTerminal
        && let Ok(impact) = dry_run(write).await
    {
        impact.warning.as_deref().map(ask_despite).transpose()?;
    }
    Ok(())
}

/// Like [`ask_if_warned`], but outside an interactive shell, a write with a warning needs `--yes`.
pub(crate) async fn refuse_if_warned<T>(write: impl Future<Output = Result<T>>) -> Result<()> {
    if Confirmation::current() != Confirmation::Unasked {
        return ask_if_warned(write).await;
    }
    if let Ok(Impact { warning: Some(warning), .. }) = dry_run(write).await {
        bail!("nothing was changed: {warning}; to continue anyway, add --yes");
    }
    Ok(())
}

impl Consent {
    /// As [`send_in_parts`], for a destructive change. The operator types the device count of the whole list, or
    /// answers `question` if it affects only a few devices. Parts that need a second approver do not block the others.
    pub(crate) async fn send_in_parts<'a, T: 'a>(
        self,
        global: &Global,
        question: Option<String>,
        (rows, noun): (usize, &str),
        parts: impl Iterator<Item = &'a [T]> + Clone,
        mut send: impl AsyncFnMut(&'a [T]) -> Result<()>,
    ) -> Result<()> {
        let mut confirmation = Confirmation::current();
        let impact = match confirmation {
            Confirmation::DryRun => {
                note(Stop::DryRun(impact_of(parts, &mut send).await?));
                bail!("it was a dry run");
            }
            // The write itself reports a refused part, and sends the others.
            Confirmation::AtTerminal => impact_of(parts.clone(), &mut send).await.ok(),
            Confirmation::Unasked | Confirmation::Covers(_) => None,
        };
        match (impact.filter(|impact| impact.count > FEW), question) {
            (Some(impact), _) => confirmation = ask_at_terminal(&impact)?,
            (None, Some(question)) => self.ask(global, &question)?,
            (None, None) => {}
        }
        let (mut waiting, mut rows_waiting) = (BTreeMap::new(), 0);
        let send = async |part: &'a [T]| match confirmation.during(send(part)).await {
            (Err(_), Some(Stop::Waits(change))) => {
                rows_waiting += part.len();
                waiting.insert(change.id, change.impact.says);
                Ok(())
            }
            (sent, _) => sent,
        };
        as_one_list(send_in_parts(global, (rows, noun), parts, send)).await?;
        if waiting.is_empty() {
            return Ok(());
        }
        let changes = waiting
            .iter()
            .map(|(id, says)| format!("\n  muster approval approve change-{id} --reason …   # {says}"));
        let others = if rows_waiting < rows { ", and the others are done" } else { "" };
        let why = format!(
            "{} of {} are waiting for a second approver{others}. Another user must approve within an \
             hour, in the console or with{}",
            thousands(rows_waiting),
            counted(rows, noun),
            joined(changes, "")
        );
        Err(refused(REFUSED, Some(RefusalCode::Declined), why))
    }
}

async fn impact_of<'a, T: 'a>(
    parts: impl Iterator<Item = &'a [T]>,
    send: &mut impl AsyncFnMut(&'a [T]) -> Result<()>,
) -> Result<Impact> {
    let mut impact = Impact::none();
    for part in parts {
        impact.add(dry_run(send(part)).await?);
    }
    Ok(impact)
}
