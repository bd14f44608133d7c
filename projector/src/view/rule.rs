//! Read models for rules: their matches, the adopted set, and exceptions.

use super::api_types::FlagView;
use crate::rules::signal::{SharingReason, SignalKind};
use crate::state::detection::Detection;
use crate::state::observations::Observation;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The details of a rule match, stored with its flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Found))]
pub struct RuleFinding {
    #[serde(rename = "scenario")]
    pub rule: String,
    pub version: u32,
    /// The rule is experimental, so policies ignore the flag.
    pub reports_only: bool,
    /// With placeholders in braces; [`FlagView::says`] fills them in.
    pub says: String,
    /// The rule's own text for the customer; empty if it has none.
    #[serde(default)]
    pub tell_customer: String,
    /// The signal that it counted; empty for flags raised before feature level 11.
    #[serde(default)]
    pub signal: String,
    /// The participants: for distinct values, all in the bucket when it overflowed; otherwise the last few that were
    /// named besides the flag's subject.
    pub members: Vec<Member>,
    /// Legitimate causes of the same signals.
    pub honest: Vec<String>,
    /// The number of groups evicted because of the rule's memory limit. Their counts were lost.
    pub gave_way: u64,
    /// The latest signals that it counted, at most 16, oldest first. Empty before feature level 15, for rules with
    /// `without`, and for routine signals without network facts.
    #[serde(default)]
    pub observations: Vec<ObservationView>,
}

/// One counted signal. A field is null if the signal lacks it, or the rule does not keep it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ObservationView {
    pub index: LogIndex,
    pub at: Timestamp,
    /// The other fields in words.
    pub description: String,
    /// How often it happened, because refusals are logged as totals.
    pub count: u32,
    /// The signal's `change`, `reason`, `operation`, `factor`, `kind` or `part`.
    pub detail: Option<String>,
    /// What an authorizer reported: requests per minute, networks or devices.
    pub amount: Option<u32>,
    /// The service time that a license change added or removed.
    pub days: Option<u32>,
    pub minutes: Option<u32>,
    pub caller: Option<String>,
    pub license: Option<LicenseId>,
    pub country: Option<String>,
    pub asn: Option<u32>,
}

impl ObservationView {
    pub(super) fn of(signal: &str, stored: &Observation) -> Self {
        let Observation { index, at, count, detail, amount, days, minutes, caller, license, country, asn } =
            stored.clone();
        let country = country.map(|country| country.as_str().to_owned());
        let unit = match SignalKind::named(signal) {
            Some(SignalKind::ServiceRateLimited) => "requests per minute above the limit",
            Some(SignalKind::ServiceShared)
                if detail.as_deref() == Some(SharingReason::Networks.as_str()) =>
            {
                "networks at once"
            }
            Some(SignalKind::ServiceShared | SignalKind::ServiceOverShare) => "refused requests per minute",
            _ => "devices at the address",
        };
        let values = [
            detail.as_ref().map(|detail| detail.replace('_', " ")),
            (count > 1).then(|| format!("{count} times")),
            amount.map(|amount| format!("{amount} {unit}")),
            days.map(|days| format!("{days} {}", if days == 1 { "day" } else { "days" })),
            minutes.map(|minutes| format!("after {minutes} min")),
            country.clone(),
            asn.map(|asn| format!("AS{asn}")),
            license.map(|license| license.to_string()),
            caller.as_ref().map(|caller| format!("by {caller}")),
        ];
        let values = Vec::from_iter(values.into_iter().flatten()).join(", ");
        let separator = if values.is_empty() { "" } else { ": " };
        let description = format!("{}{separator}{values}", signal.replace('_', " "));
        ObservationView {
            index,
            at,
            description,
            count,
            detail,
            amount,
            days,
            minutes,
            caller,
            license,
            country,
            asn,
        }
    }
}

/// One counted value, and its entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Member {
    pub who: String,
    pub index: LogIndex,
}

/// The rules in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AdoptionView {
    /// The log index from which they apply.
    pub index: LogIndex,
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
    /// As TOML, in its canonical form.
    pub text: String,
}

/// A temporary exception: a subject whose signals rules do not count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AllowanceView {
    #[serde(rename = "about")]
    pub subject: FlagSubject,
    /// The log index of the event.
    #[serde(rename = "since_index")]
    pub since: LogIndex,
    pub until: Timestamp,
    pub by: String,
    pub reason: String,
}

impl FlagView {
    /// The rule that raised it, or its kind for a protocol check.
    #[must_use]
    pub fn rule(&self) -> &str {
        &self.rule_name
    }

    /// The latest signals that its rule counted.
    #[must_use]
    pub fn observations(&self) -> &[ObservationView] {
        self.found.as_ref().map_or(&[], |found| &found.observations)
    }

    /// The devices that it names: its subject, or those that took part.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> + '_ {
        let subject = match self.subject {
            FlagSubject::Device(device) => Some(device),
            _ => None,
        };
        let members = self.found.iter().flat_map(|found| &found.members);
        let others = members.filter_map(|member| member.who.parse().ok());
        subject.into_iter().chain(others.filter(move |device| Some(*device) != subject))
    }

    /// Whether it comes from an experimental rule, so that policies ignore it.
    #[must_use]
    pub fn reports_only(&self) -> bool {
        self.found.as_ref().is_some_and(|found| found.reports_only)
    }
}

impl Detection {
    pub(crate) fn allowances(&self) -> impl Iterator<Item = AllowanceView> + '_ {
        self.allowed.iter().map(|(subject, allowance)| AllowanceView {
            subject: subject.clone(),
            since: allowance.since,
            until: allowance.until,
            by: allowance.by.clone(),
            reason: allowance.reason.clone(),
        })
    }
}
