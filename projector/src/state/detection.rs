//! The adopted scenarios, their buckets, and exceptions.

use super::State;
use super::awaited::Awaited;
use super::counts::Groups;
use super::level::Since;
use crate::rules::scenario::ScenarioSet;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Empty until scenarios are first adopted; until then the projector behaves as at older feature levels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Detection {
    pub adopted: Option<Adoption>,
    /// By scenario.
    pub counts: BTreeMap<String, Groups>,
    pub allowed: BTreeMap<FlagSubject, Allowance>,
    /// By scenario.
    #[serde(with = "Since::<11>")]
    pub awaited: BTreeMap<String, Awaited>,
}

impl Detection {
    pub(crate) fn pass_time(&mut self, now: Timestamp) {
        for groups in self.counts.values_mut() {
            groups.forget_drained(now);
        }
    }

    /// Forgets what the scenarios have counted about a subject.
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

/// Scenarios or policies that an operator adopted.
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
    /// Parses the scenarios in force from the adopted text. Returns `None` before the first adoption.
    pub(crate) fn read_scenarios(&self) -> Option<Arc<ScenarioSet>> {
        self.detection
            .adopted
            .as_ref()
            .and_then(|adopted| ScenarioSet::read_adopted(&adopted.text).ok())
            .map(Arc::new)
    }
}
