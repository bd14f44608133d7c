//! `muster approval`: one queue for the steps of cases, the steps that the circuit breaker holds, and bulk changes.

use super::bulk_change::{self, BulkChangeCommand, DecisionArguments};
use super::operation::held::{self, AnswerHeldArguments, Decision, FilterArguments};
use super::operation::{AnswerArguments, answer_ask};
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{ArgGroup, Args, Subcommand};
use events::case_number::CaseNumber;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use nodes_api::{BulkChangeQuery, CaseQuery, endpoints};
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
    ArgGroup::new("which").required(true).multiple(true).args(["id", "policy", "scenario", "all_held"])
))]
pub(crate) struct Selection {
    /// An ID from `muster approval list`
    #[arg(value_parser = parse_id, conflicts_with_all = ["policy", "scenario", "all_held"])]
    id: Option<Id>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
    #[command(flatten, next_help_heading = "Held steps")]
    filter: FilterArguments,
    /// Select all held steps
    #[arg(long, conflicts_with_all = ["policy", "scenario"])]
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
    let (approves, Selection { id, consent, signature, filter, all_held }) = match command {
        ApprovalCommand::List => return list(global).await,
        ApprovalCommand::Approve(selection) => (true, selection),
        ApprovalCommand::Reject(selection) => (false, selection),
    };
    let flags = match id {
        Some(Id::BulkChange(change)) => {
            let decision = DecisionArguments { change, signature };
            let command = match approves {
                true => BulkChangeCommand::Approve { decision, consent },
                false => BulkChangeCommand::Reject(decision),
            };
            return bulk_change::run(global, command).await;
        }
        Some(Id::Case(case)) => {
            let endpoint = if approves { endpoints::APPROVE_STEP } else { endpoints::REJECT_STEP };
            return answer_ask(global, endpoint, AnswerArguments { case, signature }).await;
        }
        Some(Id::HeldStep(flag)) => vec![flag],
        None => Vec::new(),
    };
    let decision = if approves { Decision::Release } else { Decision::Drop };
    held::answer(global, decision, &AnswerHeldArguments { flags, filter, all: all_held, consent, signature })
        .await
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
