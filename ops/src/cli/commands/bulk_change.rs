//! `muster bulk-change`: bulk changes, which are writes that affect many terminals.

use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Subcommand;
use events::ids::LogIndex;
use nodes_api::{BulkChangeDecision, BulkChangeDone, BulkChangeQuery, endpoints};
use nodes_client::confirmation::warnings;
use nodes_client::exit::{REFUSED, answered};
use nodes_client::stderr::say;
use ops_present::listing::Listing;
use ops_present::output::{Column, counted, joined, name_of};
use projector::view::{BulkChangeStatus, BulkChangeStep, BulkChangeView};

#[derive(Subcommand)]
pub(crate) enum BulkChangeCommand {
    /// List bulk changes, newest first
    List {
        /// List only changes that are waiting for a second approver
        #[arg(long)]
        waiting: bool,
    },
    /// Show which devices a change affects, and who requested, approved or undid it
    Show {
        /// Number of the change
        change: LogIndex,
    },
    /// Undo a change, except where a later change has replaced its effect
    Undo {
        /// Number of the change
        change: LogIndex,
        #[command(flatten)]
        signature: Signature,
        #[command(flatten)]
        consent: Consent,
    },
}

pub(crate) async fn run(global: &Global, command: BulkChangeCommand) -> Result<()> {
    let api = global.api()?;
    match command {
        BulkChangeCommand::List { waiting } => {
            let query = BulkChangeQuery {
                standing: waiting.then_some(BulkChangeStatus::Waiting),
                ..Default::default()
            };
            let listing = Listing::new(global.format(), COLUMNS);
            listing.print(&api, endpoints::LIST_LARGE_CHANGES.with(&query), usize::MAX, "bulk change").await
        }
        BulkChangeCommand::Show { change } => {
            global.print(&api.get(endpoints::SHOW_LARGE_CHANGE.at(change)).await?, in_lines)
        }
        BulkChangeCommand::Undo { change, signature: Signature { reason, by }, .. } => {
            let decision = BulkChangeDecision { by: Some(by), reason };
            report(
                global,
                api.undo_bulk_change(change, &decision, |left| say(&format!("muster: {left}"))).await?,
            )
        }
    }
}

/// Approves or rejects a change that another user requested.
pub(super) async fn decide(
    global: &Global,
    approves: bool,
    change: LogIndex,
    signature: Signature,
) -> Result<()> {
    let api = global.api()?;
    if approves && !global.json {
        let change = api.get(endpoints::SHOW_LARGE_CHANGE.at(change)).await?;
        if change.standing == BulkChangeStatus::Waiting {
            in_lines(&BulkChangeView { waits_until: None, ..change }).lines().for_each(say);
        }
    }
    let endpoint = if approves { endpoints::CONFIRM_LARGE_CHANGE } else { endpoints::REJECT_LARGE_CHANGE };
    let decision = BulkChangeDecision { by: Some(signature.by), reason: signature.reason };
    report(global, api.post(endpoint.at(change), &decision).await?)
}

fn report(global: &Global, done: BulkChangeDone) -> Result<()> {
    global.print(&done, |done| {
        let left_alone = done.left_alone.iter().map(|what| format!("\nleft unchanged: {what}"));
        in_lines(&done.large_change) + &left_alone.collect::<String>()
    })?;
    let skipped = (!done.left_alone.is_empty())
        .then(|| format!("the undo left {} unchanged", counted(done.left_alone.len(), "item")));
    done.warning.or(skipped).map_or(Ok(()), |rejected| Err(answered(REFUSED, rejected)))
}

fn in_lines(change: &BulkChangeView) -> String {
    let BulkChangeView { id, what, impact, .. } = change;
    let standing = name_of(&change.standing);
    let step = |name: &str, BulkChangeStep { by, reason, at }: &BulkChangeStep| {
        format!("{name} at {at} by {by}: {reason}")
    };
    let undone = match change.standing {
        BulkChangeStatus::Undone => "; the change has since been undone",
        _ if change.is_partly_undone => "; an undo has reverted a part of it",
        _ => "",
    };
    let mut lines = vec![format!("bulk change {id}, {standing}: {what}"), format!("{}{undone}", impact.says)];
    lines.extend(change.impact_now.iter().map(|now| format!("if it is approved now: {}", now.says)));
    lines.extend(change.changed_since.iter().map(|what| format!("since the request: {what}")));
    lines.extend(change.steps.iter().map(|step| format!("  {step}")));
    lines.extend(warnings(impact).iter().map(|warning| format!("  {warning}")));
    if !impact.devices.is_empty() {
        lines.push(format!("  first devices: {}", joined(impact.devices.iter().take(3), ", ")));
    }
    lines.push(step("requested", &change.asked));
    lines.extend(change.confirmed.iter().map(|confirmed| step("approved", confirmed)));
    lines.extend(change.ended.iter().map(|ended| step(&standing, ended)));
    lines.extend(change.rules.clone());
    lines.extend(change.waits_until.map(|until| {
        format!("another user must run `muster approval approve change-{id} --reason …` before {until}")
    }));
    lines.extend(
        change.can_be_undone.then(|| format!("to undo it, run `muster bulk-change undo {id} --reason …`")),
    );
    lines.join("\n")
}

const COLUMNS: &[Column<BulkChangeView>] = &[
    ("change", |change| change.id.to_string()),
    ("requested", |change| change.asked.at.to_string()),
    (
        "status",
        |change| if change.is_partly_undone { "partly undone".into() } else { name_of(&change.standing) },
    ),
    ("action", |change| change.what.clone()),
    ("affected", |change| change.impact.total().to_string()),
    ("reason", |change| format!("{}: {}", change.asked.by, change.asked.reason)),
];
