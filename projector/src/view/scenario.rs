//! Read models for scenarios: their matches, the adopted set, and exceptions.

use super::api_types::FlagView;
use crate::state::detection::Detection;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The details of a scenario match, stored with its flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Found))]
pub struct ScenarioFinding {
    pub scenario: String,
    pub version: u32,
    /// The scenario is experimental, so policies ignore the flag.
    pub reports_only: bool,
    /// With placeholders in braces; [`FlagView::says`] fills them in.
    pub says: String,
    /// The scenario's own text for the customer; empty if it has none.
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
    /// The number of groups evicted because of the scenario's memory limit. Their counts were lost.
    pub gave_way: u64,
}

/// One counted value, and its entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Member {
    pub who: String,
    pub index: LogIndex,
}

/// The scenarios in force.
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

/// A temporary exception: a subject whose signals scenarios do not count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AllowanceView {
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
        self.found.as_ref().map_or(self.kind.as_str(), |found| &found.scenario)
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

    /// Whether it comes from an experimental scenario, so that policies ignore it.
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
