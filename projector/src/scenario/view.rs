//! Views of scenarios for operators: findings, adopted scenarios, exceptions.

use crate::view::{FlagSubject, FlagView};
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The finding of a scenario, kept with its flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Found))]
pub struct ScenarioFinding {
    pub scenario: String,
    pub version: u32,
    /// The scenario is experimental: policy does nothing about the flag.
    pub reports_only: bool,
    /// With placeholders in braces; [`FlagView::says`] fills them in.
    pub says: String,
    /// The scenario's own words for the customer; empty if it has none.
    #[serde(default)]
    pub tell_customer: String,
    /// The signal that it counted; empty from nodes of earlier versions.
    #[serde(default)]
    pub signal: String,
    /// The participants: for distinct values, all in the bucket when it overflowed; otherwise the last few that were
    /// named besides the flag's subject.
    pub members: Vec<Member>,
    /// Honest causes of the same signals.
    pub honest: Vec<String>,
    /// Groups that were dropped for lack of places, whose contents were lost.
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
    /// The log index from which on they apply.
    pub index: LogIndex,
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
    /// As TOML, in its canonical form.
    pub text: String,
}

/// A subject that scenarios do not count until then.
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
    /// When it was raised, confirmed or closed last.
    #[must_use]
    pub fn last_changed(&self) -> (LogIndex, Timestamp) {
        let judged = self.confirmed.as_deref().into_iter().chain(&self.cleared);
        judged.map(|judged| (judged.index, judged.stamp)).fold((self.raised, self.raised_at), Ord::max)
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

    /// Whether this one is known to have taken part.
    #[must_use]
    pub(crate) fn names(&self, who: &str) -> bool {
        self.found.iter().flat_map(|found| &found.members).any(|member| member.who == who)
    }

    /// Those who are not known to have taken part.
    pub(crate) fn not_named(&self, members: &[Member]) -> Vec<Member> {
        if let [one] = members {
            return if self.names(&one.who) { Vec::new() } else { vec![one.clone()] };
        }
        let known = self.found.iter().flat_map(|found| &found.members);
        let known: BTreeSet<&str> = known.map(|member| member.who.as_str()).collect();
        members.iter().filter(|member| !known.contains(member.who.as_str())).cloned().collect()
    }

    /// Whether it comes from an experimental scenario, so that policies ignore it.
    #[must_use]
    pub fn reports_only(&self) -> bool {
        self.found.as_ref().is_some_and(|found| found.reports_only)
    }

    /// The finding in a sentence; none if no scenario found it.
    #[must_use]
    pub fn says(&self) -> Option<String> {
        let found = self.found.as_ref()?;
        if found.says.is_empty() {
            let (scenario, signal, subject) = (&found.scenario, &found.signal, self.subject.name());
            return Some(format!("scenario {scenario} counted {signal} signals of {subject}"))
                .filter(|_| !signal.is_empty());
        }
        let says = found.says.replace("{count}", &self.count.to_string());
        // The remaining placeholder is the field that it groups by.
        let (Some(from), Some(to)) = (says.find('{'), says.find('}')) else { return Some(says) };
        let place = says.get(from..=to)?.to_owned();
        Some(says.replace(&place, &self.subject.name()))
    }
}
