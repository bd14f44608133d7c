//! Describes a license's payments, holds and term for commands and the console.

use crate::output::counted;
use events::ids::LogIndex;
use events::span::in_words;
use events::time::Timestamp;
use projector::view::{HoldView, LicenseDetails, LicenseTerm, PaymentView};

#[must_use]
pub fn status_text(term: &LicenseTerm) -> String {
    match term.stage() {
        "on_hold" => "suspended".to_owned(),
        "active" if is_in_grace(term) => "in grace period".to_owned(),
        status => status.replace('_', " "),
    }
}

#[must_use]
pub fn is_in_grace(term: &LicenseTerm) -> bool {
    term.grace_until.is_some() && term.ends <= Some(crate::times::now())
}

#[must_use]
pub fn grace_text(seconds: u32) -> String {
    if seconds == 0 { "none".to_owned() } else { in_words(seconds.into()) }
}

/// Such as `active, and ends 2027-03-01T00:00:00.000Z`.
#[must_use]
pub fn term_summary(term: &LicenseTerm) -> String {
    let status = status_text(term);
    match term.ends {
        _ if let Some(start) = term.paid_again_at.filter(|_| has_ended(term)) => format!("paid from {start}"),
        Some(end) if has_ended(term) => format!("{status} since {end}"),
        Some(end) if let Some(until) = term.grace_until => {
            format!("{status}; its end date is {end}, and its grace period lasts until {until}")
        }
        Some(end) => format!("{status}, and ends {end}"),
        None if term.endless => format!("{status}, and has no end date"),
        None => status,
    }
}

/// Whether it has no paid time now, or cannot use it.
#[must_use]
pub fn has_ended(term: &LicenseTerm) -> bool {
    !matches!(term.status.as_str(), "active" | "paused" | "on_hold")
}

/// From two days on, it is rounded to days.
#[must_use]
pub fn credit_text(seconds: u64) -> String {
    match seconds {
        172_800.. => counted(seconds.saturating_add(43_200) / 86_400, "day"),
        3_600.. => in_words(seconds / 60 * 60),
        _ => in_words(seconds),
    }
}

#[must_use]
pub fn payment_text(payment: &PaymentView) -> String {
    let until = until_text(payment.until);
    match (payment.kind.as_str(), payment.starts, payment.credit_seconds) {
        ("period", Some(starts), _) if let Some(plan) = payment.plan.as_ref().filter(|_| payment.trial) => {
            format!("trial of {plan} from {starts} {until}")
        }
        ("period", Some(starts), _) if payment.goodwill => {
            format!("extension without a payment, from {starts} {until}")
        }
        ("period", Some(starts), _) if let Some(plan) = &payment.plan => {
            format!("paid for {plan} from {starts} {until}")
        }
        ("period", Some(starts), _) => format!("paid from {starts} {until}"),
        ("credit", _, Some(seconds)) => format!("credit of {}", credit_text(seconds)),
        ("end_set", ..) => format!("paid time set {until}"),
        ("refund", ..) => "refund of a payment that has not arrived".to_owned(),
        (other, ..) => other.to_owned(),
    }
}

#[must_use]
pub fn hold_text(hold: &HoldView) -> String {
    let name = if matches!(hold.name.as_str(), "unpaid" | "fraud") {
        format!("suspension ({})", hold.name)
    } else {
        hold.name.clone()
    };
    match hold.until {
        Some(until) if until <= hold.starts => format!("{name}, lifted before it started"),
        until => format!("{name} from {} {}", hold.starts, until_text(until)),
    }
}

/// What the log entry with this index did to the license.
#[must_use]
pub fn change_text(license: &LicenseDetails, index: LogIndex) -> Option<String> {
    let hold = license.holds.iter().find(|hold| hold.index == index).map(hold_text);
    let change = || Some(license.changes.iter().find(|change| change.index == index)?.summary());
    let credit = |payment: &&PaymentView| payment.credit_seconds.is_some();
    let payment = license.payments.iter().find(|payment| payment.index == index);
    hold.or(payment.filter(credit).map(payment_text)).or_else(change).or(payment.map(payment_text))
}

fn until_text(until: Option<Timestamp>) -> String {
    until.map_or_else(|| "without end".to_owned(), |until| format!("until {until}"))
}
