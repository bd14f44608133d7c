//! The list of authorizers, as `muster status` and the console show it.

use crate::output::{Table, counted, joined, or_dash, thousands};
use nodes_api::{AuthorizerView, RequestMinute, Status};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most complete of the nodes' lists. They differ while a node is isolated, or has just started.
#[must_use]
pub fn most_complete(statuses: &[&Status]) -> Vec<AuthorizerView> {
    let best = statuses.iter().filter(|status| !status.authorizers.is_empty()).max_by_key(|status| {
        (status.authorizers.iter().filter(|authorizer| !authorizer.silent).count(), status.applied)
    });
    best.map(|status| status.authorizers.clone()).unwrap_or_default()
}

/// The longest of the nodes' request histories. A node that has restarted has a shorter one.
#[must_use]
pub fn recent_requests(statuses: &[&Status]) -> Vec<RequestMinute> {
    let histories = statuses.iter().map(|status| &status.recent_requests);
    histories.max_by_key(|minutes| minutes.len()).cloned().unwrap_or_default()
}

#[must_use]
pub fn last_contact(authorizer: &AuthorizerView) -> String {
    let age = match authorizer.last_contact_seconds {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    };
    if authorizer.silent { format!("silent for {age}") } else { format!("{age} ago") }
}

#[must_use]
pub fn allowed(authorizer: &AuthorizerView) -> String {
    or_dash(authorizer.requests.as_ref().map(|requests| thousands(requests.allowed)))
}

#[must_use]
pub fn refused(authorizer: &AuthorizerView) -> String {
    or_dash(authorizer.requests.as_ref().map(|requests| thousands(requests.refused_total())))
}

#[must_use]
pub fn is_shadow(authorizer: &AuthorizerView) -> bool {
    authorizer.mode.as_deref() == Some("shadow")
}

/// What an authorizer in shadow mode would have refused, with the most frequent reason first.
#[must_use]
pub fn shadow_summary(authorizer: &AuthorizerView) -> Option<String> {
    let counts = &authorizer.requests.as_ref().filter(|_| is_shadow(authorizer))?.would_refuse;
    let mut reasons: Vec<_> = counts.iter().filter(|(_, count)| **count > 0).collect();
    if reasons.is_empty() {
        return Some("would have refused no requests".to_owned());
    }
    reasons.sort_by_key(|(_, count)| Reverse(**count));
    let reasons = reasons.iter().map(|(reason, count)| format!("{} {reason}", thousands(**count)));
    Some(format!("would have refused {}: {}", counted(total(counts), "request"), joined(reasons, ", ")))
}

fn total(counts: &BTreeMap<String, u64>) -> u64 {
    counts.values().copied().fold(0, u64::saturating_add)
}

/// A table with its notes, or nothing if there are no authorizers.
#[must_use]
pub fn human_authorizers(authorizers: &[AuthorizerView]) -> String {
    if authorizers.is_empty() {
        return String::new();
    }
    let head = ["authorizer", "credential", "mode", "last contact", "allowed", "refused", "version"];
    let (mut table, mut notes) = (Table::with_head(&head), String::new());
    for authorizer in authorizers {
        table.row([
            authorizer.name(),
            authorizer.credential.clone(),
            or_dash(authorizer.mode.as_ref()),
            last_contact(authorizer),
            allowed(authorizer),
            refused(authorizer),
            or_dash(authorizer.version.as_ref()),
        ]);
        notes.extend(shadow_summary(authorizer).map(|summary| format!("{} {summary}\n", authorizer.name())));
    }
    format!("\n{table}{notes}\n")
}
