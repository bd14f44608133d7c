//! The adopted rules, their buckets, and exceptions.

use super::State;
use super::awaited::Awaited;
use super::counts::Groups;
use super::level::Since;
use crate::rules::rule::RuleSet;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Empty until rules are first adopted; until then the projector behaves as at older feature levels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Detection {
    pub adopted: Option<Adoption>,
    /// By rule.
    pub counts: BTreeMap<String, Groups>,
    pub allowed: BTreeMap<FlagSubject, Allowance>,
    /// By rule.
    #[serde(with = "Since::<11>")]
    pub awaited: BTreeMap<String, Awaited>,
}

impl Detection {
    pub(crate) fn pass_time(&mut self, now: Timestamp) {
        for groups in self.counts.values_mut() {
            groups.forget_drained(now);
        }
    }

    /// Forgets what the rules have counted about a subject.
    pub(crate) fn forget(&mut self, subject: &FlagSubject) {
        self.counts.values_mut().for_each(|groups| groups.empty(subject));
        for awaited in self.awaited.values_mut() {
            awaited.earlier.remove(subject);
            awaited.pending.remove(subject);
        }
    }

    /// The next time at which a pending signal will count because no other signal followed it.
    pub(crate) fn next_absence(&self) -> Option<Timestamp> {
        self.awaited.values().filter_map(|awaited| awaited.pending.next_due()).min()
    }
}

/// Rules or policies that an operator adopted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Adoption {
    /// The index holds the parsed form of this text.
    pub text: String,
    pub index: LogIndex,
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Allowance {
    pub since: LogIndex,
    pub until: Timestamp,
    pub by: String,
    pub reason: String,
}

impl State {
    /// Parses the rules in force from the adopted text. Returns `None` before the first adoption.
    pub(crate) fn read_rules(&self) -> Option<Arc<RuleSet>> {
        self.detection
            .adopted
            .as_ref()
            .and_then(|adopted| RuleSet::read_adopted(&adopted.text).ok())
            .map(Arc::new)
    }
}
