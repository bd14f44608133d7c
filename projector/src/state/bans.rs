//! Banned NATS users.
//!
//! Invariants: there are at most [`BANS_MAX`] bans, and an expired ban is removed by the next entry.

use super::State;
use super::cool_downs::CoolDowns;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{LogIndex, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of bans. Automation can issue bans too.
pub(crate) const BANS_MAX: usize = 16_384;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    pub source: SourceId,
    /// Zero means no end time.
    pub until: Timestamp,
    pub cause: Cause,
    pub index: LogIndex,
    pub at: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bans {
    /// Keyed by the banned name; see [`refused_name`].
    bans: BTreeMap<String, Ban>,
    /// Index of the last command.
    last: LogIndex,
    /// When the next ban ends, or zero if none does.
    next_end: Timestamp,
    /// Counts changes.
    revision: u64,
    /// NATS users that automation does not ban for a while.
    pub cool_downs: CoolDowns,
}

/// The name to which a ban applies. The auth callout authenticates a terminal, so a terminal's ban applies in all
/// regions. A shop's name belongs to one region.
pub(crate) fn refused_name(source: &SourceId) -> &str {
    source.at_gate().unwrap_or(source.as_str())
}

impl State {
    /// This connection's own name, and all names under which it has an escalation. A terminal at the auth callout has
    /// one name per region.
    pub(crate) fn names_on_ladders(&self, source: &SourceId) -> BTreeSet<FlagSubject> {
        let own = FlagSubject::Source(source.clone());
        let is_same = |subject: &&FlagSubject| match subject {
            FlagSubject::Source(other) => refused_name(other) == refused_name(source),
            _ => false,
        };
        // Outside the auth callout, a connection has only one name.
        let escalations = source.at_gate().map(|_| self.reactions.escalations.keys());
        let others = escalations.into_iter().flatten().map(|(subject, _)| subject).filter(is_same);
        others.cloned().chain([own]).collect()
    }
}

impl Bans {
    pub(crate) fn get(&self, source: &SourceId) -> Option<&Ban> {
        self.bans.get(refused_name(source))
    }

    /// The ban of this NATS user, if an operator issued it.
    pub(crate) fn of_person(&self, source: &SourceId) -> Option<&Ban> {
        self.get(source).filter(|ban| matches!(ban.cause, Cause::Operator { .. }))
    }

    /// Whether the terminal that connected through the auth callout with this name is refused.
    pub(crate) fn has_at_gate(&self, name: &str) -> bool {
        self.bans.contains_key(name)
    }

    /// The cause of the ban of a terminal's own NATS user.
    pub(crate) fn cause_at_gate_mut(&mut self, name: &str) -> Option<&mut Cause> {
        self.bans.get_mut(name).map(|ban| &mut ban.cause)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bans.len() >= BANS_MAX
    }

    pub(crate) fn insert(&mut self, ban: Ban) {
        self.last = ban.index;
        self.bans.insert(refused_name(&ban.source).to_owned(), ban);
        self.changed();
    }

    pub(crate) fn remove(&mut self, source: &SourceId) -> Option<Ban> {
        let ban = self.bans.remove(refused_name(source));
        self.changed();
        ban
    }

    /// Forgets bans that ended, and returns them.
    pub(crate) fn pass_time(&mut self, now: Timestamp) -> Vec<Ban> {
        if self.next_end == Timestamp::ZERO || self.next_end > now {
            return Vec::new();
        }
        let is_over = |_: &String, ban: &mut Ban| ban.until > Timestamp::ZERO && ban.until <= now;
        let ended = self.bans.extract_if(.., is_over).map(|(_, ban)| ban).collect();
        self.changed();
        ended
    }

    fn changed(&mut self) {
        self.revision += 1;
        let ends = self.bans.values().map(|ban| ban.until).filter(|until| *until > Timestamp::ZERO);
        self.next_end = ends.min().unwrap_or(Timestamp::ZERO);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Ban> {
        self.bans.values()
    }

    pub(crate) fn last(&self) -> LogIndex {
        self.last
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }
}
