//! `muster approval`: one queue for the steps of cases, the steps that the circuit breaker holds, and bulk changes.

mod held;

use super::bulk_change;
use crate::cli::shared::case_text;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{ArgGroup, Args, Subcommand};
use events::case_number::CaseNumber;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use nodes_api::{BulkChangeQuery, CaseDetail, CaseQuery, StepDecision, endpoints};
use ops_present::listing::pages;
use ops_present::output::{Column, or_dash, table};
use projector::view::BulkChangeStatus;
use serde::Serialize;

/// Without it, the number of a bulk change could be taken for that of a case.
const CHANGE_PREFIX: &str = "change-";

#[derive(Subcommand)]
pub(crate) enum ApprovalCommand {
    /// List the bulk changes, steps of cases and held steps that wait for approval
    List,
    /// Apply a bulk change, or run a step
    ///
    /// A bulk change needs another user than its author, and a step with `approvals = 2` needs two. A held step runs
    /// without counting toward the circuit breaker's limits, and the circuit breaker keeps holding the others.
    Approve(Selection),
    /// Reject a bulk change or a step
    ///
    /// Rejecting a held step closes its flag, which counts as a false positive unless it was confirmed.
    Reject(Selection),
}

#[derive(Args)]
#[command(group(
    ArgGroup::new("which").required(true).multiple(true).args(["id", "policy", "rule", "all_held"])
))]
pub(crate) struct Selection {
    /// An ID from `muster approval list`
    #[arg(value_parser = parse_id, conflicts_with_all = ["policy", "rule", "all_held"])]
    id: Option<Id>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
    #[command(flatten, next_help_heading = "Held steps")]
    filter: held::FilterArguments,
    /// Select all held steps
    #[arg(long, conflicts_with_all = ["policy", "rule"])]
    all_held: bool,
}

#[derive(Clone, Copy)]
enum Id {
    BulkChange(LogIndex),
    Case(CaseNumber),
    HeldStep(FlagId),
}

fn parse_id(text: &str) -> Result<Id, &'static str> {
    let id = match text.to_lowercase().strip_prefix(CHANGE_PREFIX) {
        Some(index) => index.parse().ok().map(Id::BulkChange),
        None if text.parse::<LogIndex>().is_ok() => None,
        None => text.parse().ok().map(Id::HeldStep).or_else(|| text.parse().ok().map(Id::Case)),
    };
    id.ok_or("expected a bulk change (change-4711), a case (100-072), or the whole ID of a flag (fla_…)")
}

#[derive(Serialize)]
struct Approval {
    id: String,
    kind: &'static str,
    action: String,
    subject: String,
    /// The rule, or the author and the reason.
    cause: String,
    expires: Option<Timestamp>,
    /// Whom an approval stops, if several terminals use the identity.
    #[serde(skip_serializing_if = "Option::is_none")]
    effect: Option<String>,
}

const COLUMNS: &[Column<Approval>] = &[
    ("id", |it| it.id.clone()),
    ("kind", |it| it.kind.replace('_', " ")),
    ("action", |it| it.action.clone()),
    ("subject", |it| it.subject.clone()),
    ("cause", |it| it.cause.clone()),
    ("expires", |it| or_dash(it.expires)),
];

pub(crate) async fn run(global: &Global, command: ApprovalCommand) -> Result<()> {
    let (approves, selection) = match command {
        ApprovalCommand::List => return list(global).await,
        ApprovalCommand::Approve(selection) => (true, selection),
        ApprovalCommand::Reject(selection) => (false, selection),
    };
    match selection.id {
        Some(Id::BulkChange(change)) => {
            bulk_change::decide(global, approves, change, selection.signature).await
        }
        Some(Id::Case(case)) => decide_case(global, approves, case, selection.signature).await,
        Some(Id::HeldStep(flag)) => held::decide(global, approves, Some(flag), &selection).await,
        None => held::decide(global, approves, None, &selection).await,
    }
}

async fn decide_case(global: &Global, approves: bool, case: CaseNumber, signature: Signature) -> Result<()> {
    let endpoint = if approves { endpoints::APPROVE_STEP } else { endpoints::REJECT_STEP };
    let Signature { by, reason } = signature;
    let api = global.api()?;
    let done = api.post(endpoint.at(case), &StepDecision { by, reason }).await?;
    let CaseDetail { case: now, .. } = api.get(endpoints::SHOW_CASE.at(case)).await?;
    global.print(&done, |done| {
        let when = match done.duplicate {
            true => "your decision was already recorded".to_owned(),
            false => format!("at log index {}", done.index),
        };
        format!("{when}: {}", case_text::human_ask(&now))
    })
}

async fn list(global: &Global) -> Result<()> {
    let api = global.api()?;
    let waiting = BulkChangeQuery { standing: Some(BulkChangeStatus::Waiting), ..Default::default() };
    let (changes, cases, steps) = tokio::try_join!(
        pages::all(&api, endpoints::LIST_LARGE_CHANGES.with(&waiting)),
        pages::all(&api, endpoints::CASES.with(&CaseQuery { asks: Some(true), ..Default::default() })),
        pages::all(&api, endpoints::HELD_STEPS)
    )?;
    let changes = changes.into_iter().map(|change| Approval {
        id: format!("{CHANGE_PREFIX}{}", change.id),
        kind: "bulk_change",
        action: change.what,
        subject: change.impact.says,
        cause: format!("{}: {}", change.asked.by, change.asked.reason),
        expires: change.waits_until,
        effect: None,
    });
    let cases = cases.iter().filter_map(|case| {
        case.asks.as_ref().map(|request| Approval {
            id: case.case.to_string(),
            kind: "case",
            action: request.kind.to_string(),
            subject: case.subject.to_string(),
            cause: case.rule_name.clone(),
            expires: Some(request.until),
            effect: Some(projector::view::advice::advice_text(&request.advice, &request.effect))
                .filter(|effect| !effect.is_empty()),
        })
    });
    let steps = steps.iter().map(|held| Approval {
        id: held.flag.to_string(),
        kind: "held_step",
        action: held.step.to_string(),
        subject: held.subject.to_string(),
        cause: held.rule_name.clone(),
        expires: None,
        effect: None,
    });
    global.print(&Vec::from_iter(changes.chain(cases).chain(steps)), |all| match all.is_empty() {
        true => "nothing waits for approval".to_owned(),
        false => {
            let effects = all.iter().filter_map(|it| Some(format!("{}: {}\n", it.id, it.effect.as_ref()?)));
            table(all, COLUMNS) + &String::from_iter(effects)
        }
    })
}
