//! Read models for bulk changes.

use super::impact::Impact;
use crate::apply::projector::Projector;
use crate::apply::writes::held_terms::{Overlap, overlap};
use crate::state::bulk_change::{BulkChange, Hits, Signature};
use crate::vocabulary::BulkChangeStatus;
use events::ids::{LogIndex, SourceId};
use events::time::Timestamp;
use events::vocabulary::{Event, WriteGuarded};
use serde::{Deserialize, Serialize};

/// For a change that affected more than this, listings skip the check of whether anything is left to undo.
const CHECKED_MAX: u32 = 2_000;

/// A bulk change: a write that affects more than a few terminals, or that had to wait for a second approver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = LargeChangeView))]
pub struct BulkChangeView {
    /// The log index of its first entry.
    pub id: LogIndex,
    pub standing: BulkChangeStatus,
    /// Such as `ban eu.shop-7 without end`.
    pub what: String,
    /// Its impact. If it was not applied, the impact that it would have had when it was requested.
    pub impact: Impact,
    /// The authenticated name of the requester, in lower case.
    pub author: String,
    pub asked: BulkChangeStep,
    pub confirmed: Option<BulkChangeStep>,
    /// Who rejected or undid it.
    pub ended: Option<BulkChangeStep>,
    /// While it is pending: when it expires.
    pub waits_until: Option<Timestamp>,
    /// At least part of the change can be undone.
    pub can_be_undone: bool,
    /// An undo has reverted a part of it, and has not finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partly_undone: bool,
    /// The permission needed to confirm, reject or undo it.
    pub right: String,
    /// While a rule adoption is pending: the text of the rules.
    pub rules: Option<String>,
    /// While it is pending: a description of everything that confirming it will do. Only in the response for a single
    /// change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// While it is pending: its current impact, if that differs from `impact`. Only in the response for a single
    /// change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact_now: Option<Impact>,
    /// While it is pending: what has happened to its licenses, devices or author since the request. Only in the
    /// response for a single change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_since: Vec<String>,
    /// What the caller may do with it: `confirm`, `reject`, `undo`. Nodes before 0.2.0 leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actions: Option<Vec<String>>,
}

/// An action on a bulk change: who took it, why and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = LargeChangeStep))]
pub struct BulkChangeStep {
    pub by: String,
    pub reason: String,
    pub at: Timestamp,
}

impl From<&Signature> for BulkChangeStep {
    fn from(Signature { by, reason, at }: &Signature) -> Self {
        BulkChangeStep { by: by.clone(), reason: reason.clone(), at: *at }
    }
}

impl Projector {
    /// The ids and states of the retained bulk changes, newest first, with the time of their last part.
    pub fn large_changes(&self) -> impl Iterator<Item = (LogIndex, BulkChangeStatus, Timestamp)> + '_ {
        let all = self.state.additions.large_changes.all.iter().rev().filter(|change| change.is_large());
        all.map(|change| (change.id, shown_status(change), change.changed_at))
    }

    #[must_use]
    pub fn large_change(&self, id: LogIndex) -> Option<BulkChangeView> {
        let change = self.state.additions.large_changes.get(id).filter(|change| change.is_large())?;
        let was_made = matches!(change.standing, BulkChangeStatus::Done | BulkChangeStatus::Undone);
        let impact = self.state.impact(&change.hits, was_made);
        let is_unchecked = impact.count > CHECKED_MAX && impact.takes_service() && !self.is_ban(change);
        let rules = |event| match event {
            Event::PoliciesAdopted(event) => Some(event.text),
            Event::ScenariosAdopted(event) => Some(event.text),
            _ => None,
        };
        Some(BulkChangeView {
            id,
            standing: shown_status(change),
            what: change.what.clone(),
            author: change.author.clone(),
            asked: (&change.asked).into(),
            confirmed: change.confirmed.as_ref().map(Into::into),
            ended: change
                .ended
                .as_ref()
                .filter(|_| shown_status(change) != BulkChangeStatus::Done)
                .map(Into::into),
            waits_until: change.waits().then(|| change.waits_until()),
            can_be_undone: change.standing == BulkChangeStatus::Done
                && (is_unchecked || self.undo_of(id, "", "").next().is_some()),
            is_partly_undone: change.standing == BulkChangeStatus::Done && !change.undo_entries.is_empty(),
            right: change.right.clone(),
            rules: (change.hit_by_rules() > 0)
                .then(|| change.held_events().into_iter().find_map(rules))
                .flatten(),
            impact: Impact { needs_second_person: change.waits(), ..impact },
            steps: Vec::new(),
            impact_now: None,
            changed_since: Vec::new(),
            actions: None,
        })
    }

    /// Like [`Projector::large_change`], with the details that a second approver needs. For a ban or a rollout, this
    /// scans all devices.
    #[must_use]
    pub fn large_change_in_detail(&self, id: LogIndex) -> Option<BulkChangeView> {
        let view = self.large_change(id)?;
        let Some((events, now)) = self.held_events(id) else { return Some(view) };
        let has_changed = (&now.effects, &now.devices) != (&view.impact.effects, &view.impact.devices);
        Some(BulkChangeView {
            steps: self.steps_of(&events),
            impact_now: has_changed.then_some(now),
            changed_since: self.changed_since(id, &view.author, &events),
            ..view
        })
    }

    /// Whether this write would be recorded as a further part of a change that was just made.
    #[must_use]
    pub fn continues_large_change(&self, write: &WriteGuarded) -> bool {
        let part = BulkChange::of(write, Hits::default(), None, (0, self.state.stamp));
        self.state.additions.large_changes.all.iter().any(|change| change.is_continued_by(&part))
    }

    /// The number of terminals whose latest message came through this source, if it is banned.
    #[must_use]
    pub fn cut_off_by_ban(&self, source: &SourceId) -> usize {
        let banned = self.state.bans.get(source).map(|_| source);
        self.state.on_sources(banned.into_iter()).values().map(Vec::len).sum()
    }

    /// A ban is a single event, however many terminals it affects.
    fn is_ban(&self, change: &BulkChange) -> bool {
        change.hits.findings.is_empty() && self.orders_of_change(change).next().is_none()
    }

    /// The latest pending change of which this write is a part or a retry.
    #[must_use]
    pub fn waiting_change_of(
        &self,
        write: &WriteGuarded,
        list: Option<&str>,
        events: &[Event],
    ) -> Option<BulkChangeView> {
        let own =
            || self.state.additions.large_changes.all.iter().rev().filter(|it| it.waits() && it.is_by(write));
        let is_repeated = |change: &&BulkChange| {
            let found = overlap((&change.held_events(), change.asked.at), (events, self.state.stamp));
            found == Overlap::Repeats
        };
        self.large_change(
            own().find(is_repeated).or_else(|| own().find(|change| change.has_part(write, list)))?.id,
        )
    }

    /// The events of a pending change, and their current impact.
    #[must_use]
    pub fn held_events(&self, id: LogIndex) -> Option<(Vec<Event>, Impact)> {
        let change = self.state.additions.large_changes.get(id).filter(|change| change.waits())?;
        let events = change.held_events();
        let impact = self.state.impact(&self.state.hits_of(&events, change.hit_by_rules()), false);
        Some((events, impact))
    }

    /// Whether this caller counts as a second approver for the change.
    #[must_use]
    pub fn is_second_person(&self, id: LogIndex, name: &str, is_person: bool) -> bool {
        self.state
            .additions
            .large_changes
            .get(id)
            .is_some_and(|change| self.state.may_confirm(change, name, is_person))
    }

    /// The bulk change that this entry applied.
    pub(crate) fn large_change_at(&self, index: LogIndex) -> Option<&BulkChange> {
        let earlier = self.state.additions.large_changes.all.iter().take_while(|change| change.id <= index);
        earlier.filter(|change| change.entries.binary_search(&index).is_ok()).find(|change| change.is_large())
    }
}

/// Release 0.3.0 marked retirements as undone, although it had rejected every part of the undo.
fn shown_status(change: &BulkChange) -> BulkChangeStatus {
    match change.standing {
        BulkChangeStatus::Undone if change.retires() => BulkChangeStatus::Done,
        status => status,
    }
}
