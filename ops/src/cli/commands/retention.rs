//! `muster retention`: how long history is kept.

use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{Args, Subcommand};
use events::span::{in_words, read_term};
use events::text::trim;
use nodes_api::{ChangeRetention, RetentionAction, RetentionQuery, RetentionStatus, endpoints};
use nodes_client::Api;
use nodes_client::confirmation::Confirmation;
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use ops_present::output::{counted, joined};
use projector::view::ExpiryPreview;
use provisioning::table::shown;

#[derive(Subcommand)]
pub(crate) enum RetentionCommand {
    /// Show the maximum age of history, its holds, and how much has expired
    Status,
    /// Set the maximum age, after which every node deletes history
    ///
    /// Turning expiry on or shortening the age shows what will be deleted, and asks for confirmation. It takes effect
    /// after a delay, 3 days by default, in which `muster retention set --cancel` withdraws it.
    Set {
        /// The age with its unit, such as 13months, 400d or 2y. It is rounded up to whole days
        #[arg(value_parser = age_seconds, required_unless_present_any = ["cancel", "off"])]
        age: Option<u64>,
        /// Withdraw a maximum age that has not taken effect yet
        #[arg(long, conflicts_with_all = ["age", "off"])]
        cancel: bool,
        /// Turn expiry off
        #[arg(long, conflicts_with = "age")]
        off: bool,
        #[command(flatten)]
        signature: Signature,
        #[command(flatten)]
        consent: Consent,
    },
    /// Suspend expiry, for example for a legal hold
    Hold {
        /// Release the hold. Expiry resumes at once if it was the last one
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        hold: HoldArguments,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args)]
pub(crate) struct HoldArguments {
    /// Name of the hold, such as a case number. A restore places the hold `restore`
    name: String,
    #[command(flatten)]
    signature: Signature,
}

fn age_seconds(text: &str) -> Result<u64, String> {
    match read_term(text) {
        // Months and years are fractional days.
        Ok(age) if age.as_secs() > 30 * 86_400 => Ok(age.as_secs().div_ceil(86_400).saturating_mul(86_400)),
        Ok(age) if !age.is_zero() => Ok(age.as_secs()),
        Err(why) if text.contains(char::is_numeric) => Err(why.to_string()),
        _ => {
            Err("expected an age such as 13months; to keep history forever, run `muster retention set --off`"
                .to_owned())
        }
    }
}

pub(super) async fn status(api: &Api) -> Result<RetentionStatus> {
    api.get(endpoints::RETENTION_STATUS).await
}

pub(crate) async fn run(global: &Global, command: RetentionCommand) -> Result<()> {
    let api = global.api()?;
    let current = status(&api).await?;
    // The maximum age under which the change deletes more history.
    let (request, consent, deletes) = match command {
        RetentionCommand::Status => return global.print(&current, status_text),
        RetentionCommand::Set { cancel: true, .. }
            if current.scheduled_for.is_none() && current.max_age_seconds.is_some() =>
        {
            return Err(usage(
                "no change is scheduled, and the maximum age is in effect; `muster retention set --off` ends it",
            ));
        }
        RetentionCommand::Set { cancel: true, signature, .. } => {
            (change(RetentionAction::Cancel, None, signature), None, None)
        }
        RetentionCommand::Set { age: None, signature, .. } => {
            (change(RetentionAction::Off, None, signature), None, None)
        }
        RetentionCommand::Hold { release: false, hold, .. } => {
            (change(RetentionAction::Hold, Some(hold.name), hold.signature), None, None)
        }
        RetentionCommand::Set { age: Some(age), signature, consent, .. } => {
            let shorter = current.max_age_seconds.is_none_or(|it| age < it).then_some(age);
            let set = change(RetentionAction::Set, None, signature);
            (
                ChangeRetention { max_age_seconds: Some(age), confirm: shorter.is_some(), ..set },
                Some(consent),
                shorter,
            )
        }
        RetentionCommand::Hold { release: true, hold: HoldArguments { name, signature }, consent } => {
            if !current.holds.is_empty() && !current.holds.contains_key(&trim(&name).to_lowercase()) {
                let holds = joined(current.holds.keys(), ", ");
                return Err(usage(format!("there is no hold `{}`; the holds are: {holds}", shown(&name))));
            }
            let release = change(RetentionAction::Release, Some(name), signature);
            let resumed = current.max_age_seconds.filter(|_| current.holds.len() == 1);
            (ChangeRetention { confirm: true, ..release }, Some(consent), resumed)
        }
    };
    let planned = match deletes {
        Some(age) => {
            api.get(endpoints::RETENTION_STATUS.with(&RetentionQuery { max_age_seconds: Some(age) })).await?
        }
        None => current,
    };
    let preview = planned.preview.as_ref().map(|preview| match request.action {
        RetentionAction::Set => {
            preview_text(&format!("After a delay of {}", in_words(planned.delay_seconds)), preview)
        }
        _ => preview_text("Immediately", preview),
    });
    if Confirmation::current() == Confirmation::DryRun {
        let preview = preview.as_deref().unwrap_or("This deletes no additional history.");
        return global.print(&planned, |_| format!("{preview}\nnothing was changed"));
    }
    if let Some((preview, consent)) = preview.zip(consent) {
        say(&preview);
        consent.require("Delete this history permanently?")?;
    }
    api.post(endpoints::CHANGE_RETENTION, &request).await?;
    global.print(&status(&api).await?, status_text)
}

fn change(action: RetentionAction, name: Option<String>, signature: Signature) -> ChangeRetention {
    let Signature { reason, by } = signature;
    ChangeRetention { action, max_age_seconds: None, name, confirm: false, by: Some(by), reason }
}

fn preview_text(when: &str, preview: &ExpiryPreview) -> String {
    let ExpiryPreview { until, entries, flags, cases, commands, audit_records } = *preview;
    let items = [
        (flags, "closed flag"),
        (cases, "closed case"),
        (commands, "finished command"),
        (audit_records, "audit record"),
    ];
    format!(
        "{when}, every node deletes the history up to {until}, and then keeps deleting as history ages:\n  \
         about {entries} log entries\n  at most {}",
        joined(items.map(|(count, noun)| counted(count, noun)), ", ")
    )
}

fn status_text(status: &RetentionStatus) -> String {
    let age = status.max_age_seconds.map_or_else(|| "none: history is kept forever".to_owned(), in_words);
    let mut lines = vec![format!("maximum age  {age}")];
    if let Some((age, due)) = status.scheduled_max_age_seconds.zip(status.scheduled_for) {
        lines.push(format!(
            "scheduled    {} from {due}; `muster retention set --cancel --reason …` withdraws it",
            in_words(age)
        ));
    }
    lines.extend(status.holds.iter().map(|(name, hold)| {
        format!("on hold      {name}, since {} by {}: {}", hold.since, hold.by, hold.reason)
    }));
    lines.push(match &status.horizon {
        Some(horizon) => format!("expired      up to log index {} ({})", horizon.index, horizon.until),
        None => "expired      nothing".to_owned(),
    });
    lines.join("\n")
}
