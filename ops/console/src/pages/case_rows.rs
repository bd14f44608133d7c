//! Cases, held steps and open flags as the rows of one table.

use super::cases::subject;
use super::labels::Labels;
use super::parts::{since, time, words};
use events::case_number::CaseNumber;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use maud::{Html, html};
use nodes_client::Api;
use ops_present::output::thousands;
use ops_present::views::cases::PendingDecisions;
use projector::view::{FlagSubject, FlagView};
use projector::{CaseStatus, CaseView, HeldStep};

/// The columns of [`Row::cells`].
pub(super) const COLUMNS: [&str; 5] = ["Case", "Subject", "Status", "Detected.minor", "Expires.minor"];

/// The kinds of pending decisions, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum List {
    Approvals,
    Held,
    Restrictions,
    Flags,
}

impl List {
    pub(super) const ALL: [List; 4] = [List::Approvals, List::Held, List::Restrictions, List::Flags];

    /// Its name in URLs and forms.
    pub(super) const fn id(self) -> &'static str {
        match self {
            List::Approvals => "asking",
            List::Held => "held",
            List::Restrictions => "taken",
            List::Flags => "findings",
        }
    }

    pub(super) const fn heading(self) -> &'static str {
        match self {
            List::Approvals => "Steps to approve",
            List::Held => "Held by the circuit breaker",
            List::Restrictions => "Restrictions to review",
            List::Flags => "Other open flags",
        }
    }
}

/// One pending decision.
pub(super) struct Row<'a> {
    pub(super) list: List,
    pub(super) rule: &'a str,
    pub(super) case: Option<CaseNumber>,
    pub(super) flag: FlagId,
    pub(super) subject: &'a FlagSubject,
    /// The log index at which it began; zero for a held step.
    pub(super) index: LogIndex,
    label: Option<&'a str>,
    status: Html,
    detected_at: Timestamp,
    /// Zero means never, and `None` that nothing is in force.
    expires_at: Option<Timestamp>,
}

/// All rows, most urgent first.
pub(super) fn rows_of(pending: &PendingDecisions) -> Vec<Row<'_>> {
    let cases = pending.cases.iter().map(Row::of_case);
    let held = pending.held.iter().map(Row::of_held_step);
    let mut rows = Vec::from_iter(cases.chain(held).chain(pending.flags.iter().map(Row::of_flag)));
    rows.sort_by_key(|row| row.list);
    rows
}

/// Looks up the labels of rows without a case, because only a case contains its device's label.
pub(super) async fn labels_of(api: &Api, rows: &[&Row<'_>]) -> Labels {
    let without_case = rows.iter().filter(|row| row.case.is_none());
    Labels::of(api, without_case.filter_map(|row| row.subject.device()).collect()).await
}

impl<'a> Row<'a> {
    fn of_case(case: &'a CaseView) -> Self {
        let ask = case.asks.as_ref().filter(|_| case.standing == CaseStatus::Asks);
        Row {
            list: if ask.is_some() { List::Approvals } else { List::Restrictions },
            rule: &case.rule_name,
            case: Some(case.case),
            flag: case.flag,
            subject: &case.subject,
            index: case.opened,
            label: case.label.as_deref(),
            status: status_of(case),
            detected_at: case.opened_at,
            expires_at: Some(ask.map_or(case.until, |ask| ask.until)),
        }
    }

    fn of_held_step(held: &'a HeldStep) -> Self {
        Row {
            list: List::Held,
            rule: &held.rule_name,
            case: None,
            flag: held.flag,
            subject: &held.subject,
            index: 0,
            label: None,
            status: html! {
                span.state.suspect { "held: " (words(held.step.as_str())) }
                " " small { @if held.licensed { "has a license" } @else { "no license" } }
            },
            detected_at: held.found_at,
            expires_at: None,
        }
    }

    fn of_flag(flag: &'a FlagView) -> Self {
        let status = match flag.confirmed {
            Some(_) => "confirmed",
            None if flag.reports_only() => "experimental",
            None => "flagged",
        };
        Row {
            list: List::Flags,
            rule: flag.rule(),
            case: None,
            flag: flag.id,
            subject: &flag.subject,
            index: flag.raised,
            label: None,
            status: html! { span.state { (status) } },
            detected_at: flag.raised_at,
            expires_at: None,
        }
    }

    pub(super) fn cells(&self, labels: &Labels, now: Timestamp) -> Html {
        html! {
            td {
                @match self.case {
                    Some(case) => (case_link(case)),
                    None => a href={ "/flag/" (self.flag) } aria-label={ "Flag on " (self.subject) } { "Flag" },
                }
            }
            td.subject { (subject(self.subject, self.label.or_else(|| labels.get(self.subject.device())))) }
            td.status { (self.status) }
            td.minor { (since(self.detected_at, now)) }
            td.minor { @if let Some(at) = self.expires_at { (time(at)) } }
        }
    }
}

pub(super) fn case_link(case: CaseNumber) -> Html {
    html! { a.casenumber href={ "/case/" (case) } { (case) } }
}

/// What a case does to its subject, as a colored word.
pub(super) fn status_of(case: &CaseView) -> Html {
    // There is nothing to restore if the owner lost nothing.
    let spares_owner = case.way_back.is_empty();
    let in_force = match case.step {
        Some(OperationKind::Restrict) if spares_owner => "copies restricted",
        Some(OperationKind::Revoke) if spares_owner => "copies revoked",
        Some(OperationKind::Restrict) => "restricted",
        Some(OperationKind::Revoke) => "revoked",
        Some(OperationKind::Throttle) => "throttled",
        Some(OperationKind::BanSource) => "banned",
        Some(OperationKind::SuspendLicense) => "license suspended",
        Some(_) | None => "open",
    };
    html! {
        @match (case.standing, &case.asks) {
            (CaseStatus::Ended, _) => span.state { "ended" },
            (CaseStatus::Asks, Some(ask)) => span.state.suspect { "approve to " (words(ask.kind.as_str())) },
            _ => span.state.restricted { (in_force) },
        }
    }
}

/// A number of items. `is_partial` says that there may be more than were read.
pub(super) fn total(items: usize, is_partial: bool) -> String {
    format!("{}{}", thousands(items), if is_partial { " or more" } else { "" })
}
