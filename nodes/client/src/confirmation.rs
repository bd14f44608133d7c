//! How a task's writes respond when a node requires confirmation of a bulk change. The mode is set once for a whole
//! command or form, so that individual calls do not need to handle it.

use super::answer::NodeResponse;
use super::{Api, ApiRequest, ReadBody, RequestKind};
use crate::exit::{FAILED, coded, explicit_code, in_words};
use crate::random::random_text;
use crate::stderr::say;
use anyhow::Result;
use bytes::Bytes;
use nodes_api::{CONFIRMED_HEADER, DRY_RUN, LIST_HEADER, Refusal};
use platform::entropy::OsEntropy;
use projector::view::{BulkChangeView, Impact};
use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Map, Value};
use std::cell::RefCell;
use std::io::Write as _;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Confirmation {
    /// No confirmation is sent. A write with a service token proceeds; one with a personal token is refused.
    #[default]
    Unasked,
    /// The user types the number of affected devices at a prompt.
    AtTerminal,
    /// A write may affect up to this many devices. Small changes are always allowed.
    Covers(u32),
    /// Nothing is written. Each write fails, and records its impact.
    DryRun,
}

/// Why a write was not made.
#[derive(Clone, Debug)]
pub enum Stop {
    DryRun(Impact),
    NeedsNumber(Impact),
    Waits(Box<BulkChangeView>),
}

tokio::task_local! {
    static SCOPE: (Confirmation, RefCell<Option<Stop>>);
    static LIST: String;
}

/// Runs `work`, and treats all its writes as one bulk change.
pub async fn as_one_list<T>(work: impl Future<Output = T>) -> T {
    LIST.scope(random_text(&OsEntropy, 16).to_string(), work).await
}

impl Confirmation {
    /// The confirmation mode of the current task.
    #[must_use]
    pub fn current() -> Self {
        SCOPE.try_with(|(confirmation, _)| *confirmation).unwrap_or_default()
    }

    /// Runs `work` in this confirmation mode. Also returns the `Stop` reason if its last write was not made.
    pub async fn during<T>(self, work: impl Future<Output = T>) -> (T, Option<Stop>) {
        SCOPE.scope((self, RefCell::default()), async { (work.await, take_stop()) }).await
    }
}

/// Records in the task-local scope why a write was not made.
pub fn note(found: Stop) {
    let _ = SCOPE.try_with(|(_, stop)| stop.replace(Some(found)));
}

fn take_stop() -> Option<Stop> {
    SCOPE.try_with(|(_, stop)| stop.take()).ok().flatten()
}

impl Api {
    /// As [`Api::ask_any`], with the confirmation of this task.
    pub(crate) async fn ask_confirmed(
        &self,
        mut wanted: ApiRequest<'_>,
        read: &mut ReadBody<'_>,
    ) -> Result<()> {
        let (Some(body), false) = (&wanted.body, wanted.kind == RequestKind::Read) else {
            return self.ask_any(&wanted, read).await;
        };
        match Confirmation::current() {
            Confirmation::Unasked | Confirmation::Covers(_) => self.ask_any(&wanted, read).await,
            Confirmation::AtTerminal => {
                let mut covered = Confirmation::Covers(0);
                loop {
                    match covered.during(self.ask_any(&wanted, read)).await {
                        (Err(_), Some(Stop::NeedsNumber(impact))) => covered = ask_at_terminal(&impact)?,
                        (answer, _) => return answer,
                    }
                }
            }
            // Sent in the body, so that a node that does not know it rejects the request.
            Confirmation::DryRun => {
                let mut fields: Map<String, Value> = serde_json::from_slice(body)?;
                fields.insert(DRY_RUN.to_owned(), true.into());
                wanted.body = Some(serde_json::to_vec(&fields)?.into());
                // Drop the error code, so that no caller falls back to another way of writing.
                self.ask_any(&wanted, read)
                    .await
                    .map_err(|error| coded(explicit_code(&error).unwrap_or(FAILED), in_words(&error)))
            }
        }
    }
}

pub(crate) fn add_header(request: RequestBuilder) -> RequestBuilder {
    let request = LIST
        .try_with(String::clone)
        .into_iter()
        .fold(request, |request, list| request.header(LIST_HEADER, list));
    match Confirmation::current() {
        Confirmation::Covers(number) => request.header(CONFIRMED_HEADER, number),
        Confirmation::Unasked | Confirmation::AtTerminal | Confirmation::DryRun => request,
    }
}

/// Records the impact of a write from its response. A dry-run response does not have the route's normal type, so it is
/// treated as a refusal.
pub(crate) fn read_answer(status: StatusCode, body: Bytes) -> NodeResponse {
    if status == StatusCode::ACCEPTED
        && let Ok(impact) = serde_json::from_slice(&body)
    {
        note(Stop::DryRun(impact));
        return NodeResponse::Refused("it was a dry run".to_owned(), None, None);
    }
    if status.is_success() {
        return NodeResponse::Value(body);
    }
    match serde_json::from_slice(&body) {
        // The API reports a pending change as a refusal, but the cluster has stored it for approval.
        Ok(Refusal { large_change: Some(change), code, message, what_to_do, .. }) => {
            note(Stop::Waits(change));
            return NodeResponse::Refused(format!("{message}; {what_to_do}"), Some(code), None);
        }
        Ok(Refusal { impact: Some(impact), .. }) => note(Stop::NeedsNumber(*impact)),
        _ => {}
    }
    NodeResponse::of_failure(status, &body)
}

/// The warnings to show the user before a change, one sentence per line.
#[must_use]
pub fn warnings(impact: &Impact) -> Vec<String> {
    let licensed =
        (impact.licensed > 0).then(|| format!("{} of them have an active license", impact.licensed));
    let second = impact.needs_second_person.then(|| "it needs a second approver within an hour".to_owned());
    let irreversible = impact.irreversible().map(ToOwned::to_owned);
    licensed.into_iter().chain(irreversible).chain(impact.warning.clone()).chain(second).collect()
}

/// Whether the user typed this number. Thousands separators and full-width digits are accepted.
#[must_use]
pub fn is_number(typed: &str, number: u32) -> bool {
    let narrow = |sign: char| {
        ('０'..='９').position(|wide| wide == sign).map_or(sign.to_string(), |at| at.to_string())
    };
    let is_separator = |sign: &char| sign.is_whitespace() || ",.'’_".contains(*sign);
    events::text::trim(typed).chars().filter(|sign| !is_separator(sign)).map(narrow).collect::<String>()
        == number.to_string()
}

/// Prompts for the number of affected devices, and returns an error unless the user types it.
pub fn ask_at_terminal(impact: &Impact) -> Result<Confirmation> {
    say(&impact.says);
    warnings(impact).iter().for_each(|warning| say(&format!("  {warning}")));
    write!(std::io::stderr(), "Type {} to continue: ", impact.count)?;
    let mut typed = String::new();
    std::io::stdin().read_line(&mut typed)?;
    match is_number(&typed, impact.count) {
        true => Ok(Confirmation::Covers(impact.count)),
        false => Err(coded(FAILED, "the number does not match; nothing was changed")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirmation_accepts_only_the_exact_number_in_any_number_format() {
        for typed in ["1297\r\n", " 1,297 ", "1.297", "1\u{202f}297", "1'297", "１２９７"] {
            assert!(is_number(typed, 1_297), "{typed}");
        }
        for typed in ["", "y", "297", "12970", "-1297", "1297 boxes"] {
            assert!(!is_number(typed, 1_297), "{typed}");
        }
    }
}
