//! Flags with their evidence.

use super::level::Since;
use super::observations::Observation;
use crate::rules::signal::SignalKind;
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, FlagId, LogIndex, LotId};
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flag {
    pub id: FlagId,
    pub kind: FlagKind,
    pub subject: FlagSubject,
    pub raised: LogIndex,
    pub raised_at: Timestamp,
    /// The time of the latest evidence after the flag was raised; zero if there is none.
    #[serde(with = "Since::<11>")]
    pub seen_again: Timestamp,
    /// The log indices of the first evidence.
    pub evidence: Vec<LogIndex>,
    /// The amount of evidence, unlisted entries included.
    pub count: u64,
    pub cleared: Option<Review>,
    pub confirmed: Option<Box<Review>>,
    /// None if the protocol proved it.
    pub found: Option<Box<RuleMatch>>,
    /// None if it was raised before feature level 11.
    #[serde(with = "Since::<11>")]
    pub origin: Option<Box<Origin>>,
}

/// When and where the flagged activity began, as known when the flag was raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The time of its oldest evidence; none if that is older than feature level 11.
    pub began: Option<Timestamp>,
    pub lot: Option<LotId>,
    pub reseller: Option<String>,
    pub region: Option<String>,
}

/// An operator's closing or confirmation of a flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Review {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub by: String,
    pub reason: String,
}

/// The details of the rule match that raised a flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleMatch {
    #[serde(rename = "scenario")]
    pub rule: String,
    pub version: u32,
    pub reports_only: bool,
    pub says: String,
    #[serde(with = "Since::<11>")]
    pub tell_customer: String,
    #[serde(with = "Since::<11>")]
    pub signal: String,
    pub members: Vec<Participant>,
    pub honest: Vec<String>,
    pub gave_way: u64,
    #[serde(with = "Since::<14>")]
    pub has_own_flags: bool,
    #[serde(with = "Since::<15>")]
    pub observations: Vec<Observation>,
}

/// One counted value, and its entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Participant {
    pub who: String,
    pub index: LogIndex,
}

impl RuleMatch {
    /// Whether the rule counts usage reports of authorizers.
    pub(crate) fn is_about_usage(&self) -> bool {
        SignalKind::named(&self.signal).is_some_and(SignalKind::is_usage)
    }
}

impl Flag {
    #[must_use]
    pub fn class(&self) -> FlagClass {
        let own = self.found.as_ref().filter(|found| found.has_own_flags);
        FlagClass { kind: self.kind, rule: own.map(|found| found.rule.as_str().into()) }
    }

    /// Whether it was raised from usage reports of authorizers.
    pub(crate) fn is_about_usage(&self) -> bool {
        self.found.as_ref().is_some_and(|found| found.is_about_usage())
    }

    /// The time of its latest evidence.
    pub(crate) fn last_seen(&self) -> Timestamp {
        self.seen_again.max(self.raised_at)
    }

    /// When it was raised, confirmed or closed last.
    #[must_use]
    pub fn last_changed(&self) -> (LogIndex, Timestamp) {
        let judged = self.confirmed.as_deref().into_iter().chain(&self.cleared);
        judged.map(|judged| (judged.index, judged.stamp)).fold((self.raised, self.raised_at), Ord::max)
    }

    /// The rule that raised it, or its kind if the protocol proved it.
    #[must_use]
    pub fn rule(&self) -> &str {
        self.found.as_ref().map_or(self.kind.as_str(), |found| &found.rule)
    }

    /// The kind by which policies select it; `None` if its rule has no `raises`.
    #[must_use]
    pub fn raises(&self) -> Option<FlagKind> {
        self.found.as_ref().is_none_or(|found| !found.has_own_flags).then_some(self.kind)
    }

    /// The name of its rule's circuit breaker. A rule cannot share that of proven clones by taking their name.
    #[must_use]
    pub fn breaker_name(&self) -> &str {
        match self.rule() {
            "clone" if self.found.is_some() => "scenario.clone",
            rule => rule,
        }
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

    /// Whether `who` is a known participant.
    pub(crate) fn names(&self, who: &str) -> bool {
        self.found.iter().flat_map(|found| &found.members).any(|member| member.who == who)
    }

    /// The members that are not yet known participants.
    pub(crate) fn not_named(&self, members: &[Participant]) -> Vec<Participant> {
        if let [one] = members {
            return if self.names(&one.who) { Vec::new() } else { vec![one.clone()] };
        }
        let known = self.found.iter().flat_map(|found| &found.members);
        let known: BTreeSet<&str> = known.map(|member| member.who.as_str()).collect();
        members.iter().filter(|member| !known.contains(member.who.as_str())).cloned().collect()
    }

    /// Whether it comes from an experimental rule, so that policies ignore it.
    #[must_use]
    pub fn reports_only(&self) -> bool {
        self.found.as_ref().is_some_and(|found| found.reports_only)
    }
}
