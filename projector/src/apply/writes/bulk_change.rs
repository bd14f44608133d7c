//! Bulk changes: counts the devices that each author's writes affect, and requires a second approver above a limit. The
//! projector does this so that concurrent requests to different nodes are counted together.
//!
//! ```text
//!   write ─▶ within the author's hourly limit? ──── yes ─▶ done ─▶ undone
//!                └─ no ─▶ waiting ─▶ confirmed ──────────▶ done
//!                            └─▶ rejected, or expired after an hour
//! ```
//!
//! An author's writes are parts of one change if they have the same list ID, or else the same description and reason.

use super::held_terms::{Overlap, overlap};
use super::legacy;
use super::request::RequestStatus;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::bulk_change::{
    BulkChange, HELD_BYTES_MAX, HELD_EVENTS_MAX, Harm, Hits, PARTS_WITHIN_MILLIS, Signature, WAITING_MAX,
    WAITING_OF_AUTHOR_MAX,
};
use crate::state::pages::Pages;
use crate::text::clip;
use crate::vocabulary::BulkChangeStatus::{Done, Failed, Rejected, Undone, Waiting};
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::{Event, LargeChangeConfirmed, LargeChangeRejected, LargeChangeUndone, WriteGuarded};
use std::collections::BTreeSet;

/// The guarded write of the entry that is being applied.
#[derive(Default)]
pub(crate) struct GuardedWrite {
    /// The position of its first event in the batch.
    first: usize,
    events: Vec<Event>,
    list: Option<String>,
    /// What is recorded if any of its events is applied.
    admitted: Option<Admitted>,
    /// The change that the entry undoes, and the positions of the events that revert it.
    undo: Option<(LogIndex, Vec<usize>)>,
}

enum Admitted {
    Alone(Box<BulkChange>),
    Confirmed(u64),
}

impl GuardedWrite {
    pub(crate) fn among(batch: &[Event]) -> Self {
        let head = batch.iter().enumerate().find_map(|(at, event)| match event {
            Event::WriteGuarded(head) => Some((at + 1, head.guarded)),
            Event::LargeChangeConfirmed(head) => Some((at + 1, head.guarded)),
            _ => None,
        });
        let undo = batch.iter().enumerate().find_map(|(at, event)| {
            let Event::LargeChangeUndone(head) = event else { return None };
            let reverts = |at: &usize| {
                !matches!(
                    batch[*at],
                    Event::WriteListed(_) | Event::WriteAttributed(_) | Event::LargeChangeUndone(_)
                )
            };
            Some((head.large_change, (at..batch.len()).filter(reverts).collect()))
        });
        let Some((first, count)) = head else { return GuardedWrite { undo, ..GuardedWrite::default() } };
        let events = batch.iter().skip(first).take(count.into()).cloned().collect();
        let list = batch.iter().find_map(|event| match event {
            Event::WriteListed(listed) => Some(clip(&listed.list)),
            _ => None,
        });
        GuardedWrite { first, events, list, admitted: None, undo }
    }
}

impl BulkChange {
    /// Creates a change from a single write that is applied at this index and time.
    pub(crate) fn of(
        write: &WriteGuarded,
        hits: Hits,
        list: Option<String>,
        (index, now): (LogIndex, Timestamp),
    ) -> Self {
        BulkChange {
            id: index,
            standing: Done,
            author: name_key(&write.author),
            is_person: write.is_person,
            is_counted: write.alone_max.is_some(),
            right: clip(&write.right),
            what: clip(&write.what),
            asked: Signature { by: clip(&write.by), reason: clip(&write.reason), at: now },
            changed_at: now,
            hits,
            held: Pages::default(),
            entries: vec![index],
            confirmed: None,
            ended: None,
            may_grow: list.is_some(),
            undo_entries: Vec::new(),
            ledgers: None,
            list,
        }
    }

    pub(crate) fn held_events(&self) -> Vec<Event> {
        self.held.iter().filter_map(|(kind, bytes)| Event::decode(*kind, bytes).ok()).collect()
    }

    pub(crate) fn hit_by_rules(&self) -> u32 {
        self.hits.harms.get(&Harm::HitByRules).copied().unwrap_or(0)
    }

    pub(crate) fn is_by(&self, write: &WriteGuarded) -> bool {
        self.author == name_key(&write.author) && self.is_person == write.is_person
    }

    pub(crate) fn has_words_of(&self, write: &WriteGuarded) -> bool {
        self.is_by(write) && self.what == clip(&write.what) && self.asked.reason == clip(&write.reason)
    }

    /// Confirming or undoing a change needs a single permission, so parts that need different permissions stay
    /// separate.
    pub(crate) fn has_part(&self, write: &WriteGuarded, list: Option<&str>) -> bool {
        self.list.as_deref() == list
            && match list {
                Some(_) => self.is_by(write) && self.right == clip(&write.right),
                None => self.has_words_of(write),
            }
    }

    /// Whether the part being applied continues this change, which has already taken effect.
    pub(crate) fn is_continued_by(&self, part: &BulkChange) -> bool {
        let is_same = match part.list {
            Some(_) => self.right == part.right,
            None => {
                (self.what == part.what && self.asked.reason == part.asked.reason)
                    && part.changed_at.millis_since(self.asked.at) <= PARTS_WITHIN_MILLIS
            }
        };
        (self.standing == Done && self.confirmed.is_none() && self.is_counted == part.is_counted)
            && (self.author == part.author && self.list == part.list && is_same)
    }

    /// The parts of a list may do different things.
    fn add_words(&mut self, what: &str) {
        if self.list.is_some() {
            let all: BTreeSet<_> =
                self.what.split(", ").chain(what.split(", ")).filter(|words| !words.is_empty()).collect();
            self.what = clip(&Vec::from_iter(all).join(", "));
        }
    }
}

impl WorkingState {
    /// A program's token cannot confirm a user's change, because that user may know the token.
    pub(crate) fn may_confirm(&self, change: &BulkChange, name: &str, is_person: bool) -> bool {
        !self.names_of_caller(name, is_person).contains(&change.author) && (is_person || !change.is_person)
    }

    /// A change keeps the name that its author had at the time, which may have become an alias since.
    fn names_of_caller(&self, name: &str, is_person: bool) -> Vec<String> {
        let mut names = vec![name_key(name)];
        if is_person {
            names.extend(self.additions.accounts.names_of(name).iter().map(|name| name_key(name)));
        }
        names.sort();
        names.dedup();
        names
    }

    /// A further part of a pending change must also wait for approval, however small it is.
    pub(crate) fn needs_second_person(&self, write: &WriteGuarded, list: Option<&str>, count: u32) -> bool {
        let changes = &self.additions.large_changes;
        let names = self.names_of_caller(&write.author, write.is_person);
        let is_too_much =
            |max| names.iter().fold(count, |sum, name| sum.saturating_add(changes.hit_alone(name))) > max;
        let rest_waits = || changes.all.iter().any(|change| change.waits() && change.has_part(write, list));
        // A list part that removes no service still waits for approval with the other parts.
        let is_held = |max| count > 0 && is_too_much(max) || (count > 0 || list.is_some()) && rest_waits();
        write.alone_max.is_some_and(is_held)
    }
}

impl Step<'_> {
    pub(crate) fn write_guarded(&mut self, write: &WriteGuarded) -> Outcome {
        let hits = self.state.hits_of(&self.guarded.events, write.hit_by_rules);
        if self.state.needs_second_person(write, self.guarded.list.as_deref(), hits.count()) {
            let decline = match self.overlap_with_waiting(write) {
                Overlap::Contradicts => Decline::ContradictsWaiting,
                Overlap::Repeats => Decline::NeedsSecondPerson,
                Overlap::Adds => {
                    self.hold(write, hits).map_or(Decline::TooManyWaiting, |()| Decline::NeedsSecondPerson)
                }
            };
            self.state.additions.large_changes.tidy(self.now);
            return self.decline_rest(decline);
        }
        // List parts that removed no service are recorded too, because an undo names them.
        if hits.total() > 0 || self.guarded.list.is_some() {
            self.guarded.admitted = Some(Admitted::Alone(Box::new(self.new_change(write, hits))));
        }
        Outcome::Accepted
    }

    /// Compares the write with its author's pending changes.
    fn overlap_with_waiting(&self, write: &WriteGuarded) -> Overlap {
        if legacy::compares_writes_by_count(self.state) {
            return Overlap::Adds;
        }
        let all = self.state.additions.large_changes.all.iter();
        let compare = |change: &BulkChange| {
            let is_same_request = change.asked.reason == clip(&write.reason);
            match overlap((&change.held_events(), change.asked.at), (&self.guarded.events, self.now)) {
                Overlap::Repeats if !is_same_request => Overlap::Adds,
                found => found,
            }
        };
        all.filter(|change| change.waits() && change.is_by(write)).map(compare).max().unwrap_or(Overlap::Adds)
    }

    /// Adds the write to the pending change that it belongs to, or to a new one. Returns `None` if the limits leave no
    /// room for it.
    fn hold(&mut self, write: &WriteGuarded, hits: Hits) -> Option<()> {
        let encoded = self.guarded.events.iter().map(|event| Some((event.kind(), event.encode().ok()?)));
        let encoded: Vec<_> = encoded.collect::<Option<_>>()?;
        let has_room = |held: &Pages<(u16, Vec<u8>)>| {
            let bytes: usize = held.iter().chain(&encoded).map(|(_, bytes)| bytes.len()).sum();
            held.len() + encoded.len() <= HELD_EVENTS_MAX && bytes <= HELD_BYTES_MAX
        };
        let waiting = || self.state.additions.large_changes.all.iter().filter(|change| change.waits());
        let mut joined = None;
        for change in waiting().filter(|change| change.has_part(write, self.guarded.list.as_deref())) {
            let mut events = change.held_events();
            // A rule text replaces the previous one, so a different text is a separate change.
            if write.hit_by_rules > 0 && events != self.guarded.events {
                continue;
            }
            events.extend(self.guarded.events.iter().cloned());
            let together = self.state.hits_of(&events, write.hit_by_rules);
            if legacy::repeats_pending_write(self.state, change, write, &together) {
                return Some(());
            }
            joined = has_room(&change.held).then_some((change.id, together)).or(joined);
        }
        let (id, hits) = match joined {
            Some(joined) => joined,
            None => {
                let own = waiting().filter(|change| change.author == name_key(&write.author)).count();
                if own >= WAITING_OF_AUTHOR_MAX
                    || waiting().count() >= WAITING_MAX
                    || !has_room(&Pages::default())
                {
                    return None;
                }
                let change = self.new_change(write, Hits::default());
                let change =
                    BulkChange { standing: Waiting, is_counted: false, entries: Vec::new(), ..change };
                self.state.additions.large_changes.all.push(change);
                (self.index, hits)
            }
        };
        let change = self.state.additions.large_changes.get_mut(id)?;
        (change.hits, change.changed_at) = (hits, self.now);
        change.add_words(&write.what);
        for event in encoded {
            change.held.push(event);
        }
        Some(())
    }

    fn new_change(&self, write: &WriteGuarded, hits: Hits) -> BulkChange {
        BulkChange::of(write, hits, self.guarded.list.clone(), (self.index, self.now))
    }

    pub(crate) fn large_change_confirmed(&mut self, event: &LargeChangeConfirmed) -> Outcome {
        let change = self.state.additions.large_changes.get(event.large_change);
        let Some(change) = change.filter(|change| change.waits()) else {
            return self.decline_rest(Decline::DoesNotWait);
        };
        if !self.state.may_confirm(change, &event.confirmer, event.is_person) {
            return self.decline_rest(Decline::SamePerson);
        }
        if change.held.len() != self.guarded.events.len() {
            return self.decline_rest(Decline::ChangedMeanwhile);
        }
        let hits = self.state.hits_of(&self.guarded.events, change.hit_by_rules());
        let signature = self.signature(&event.by, &event.reason);
        if let Some(change) = self.state.additions.large_changes.get_mut(event.large_change) {
            (change.hits, change.changed_at, change.confirmed) = (hits, self.now, Some(signature));
            change.entries.push(self.index);
            change.stop_waiting(Done);
        }
        self.guarded.admitted = Some(Admitted::Confirmed(event.large_change));
        Outcome::Accepted
    }

    pub(crate) fn large_change_rejected(&mut self, event: &LargeChangeRejected) -> Outcome {
        let signature = self.signature(&event.by, &event.reason);
        match self.state.additions.large_changes.get_mut(event.large_change) {
            Some(change) if change.waits() => {
                change.ended = Some(signature);
                change.stop_waiting(Rejected);
                Outcome::Accepted
            }
            Some(change) if change.standing == Rejected => Outcome::Duplicate,
            Some(_) | None => Outcome::Declined(Decline::DoesNotWait),
        }
    }

    /// What was undone still counts toward its author's limit.
    pub(crate) fn large_change_undone(&mut self, event: &LargeChangeUndone) -> Outcome {
        let signature = self.signature(&event.by, &event.reason);
        let entry = (!legacy::omits_undo_entries(self.state)).then_some(self.index);
        match self.state.additions.large_changes.get_mut(event.large_change) {
            Some(change) if change.standing == Done => {
                change.undo_entries.extend(entry);
                if event.is_complete {
                    (change.standing, change.ended) = (Undone, Some(signature));
                }
                Outcome::Accepted
            }
            Some(change) if change.standing == Undone => {
                self.keyed = RequestStatus::Settled(Outcome::Duplicate);
                Outcome::Duplicate
            }
            Some(_) | None => self.decline_rest(Decline::NothingToUndo),
        }
    }

    /// Records the guarded write, now that the outcomes of its events are known.
    pub(crate) fn close_guarded_write(&mut self, outcomes: &[Outcome]) {
        let GuardedWrite { first, events, admitted, undo, .. } = std::mem::take(&mut self.guarded);
        if let Some((id, parts)) = undo.filter(|_| !legacy::overlooks_rejected_undo(self.state))
            && !parts.is_empty()
            && parts.iter().all(|at| matches!(outcomes.get(*at), Some(Outcome::Declined(_))))
            && let Some(change) = self.state.additions.large_changes.get_mut(id)
            && change.undo_entries.last() == Some(&self.index)
        {
            change.standing = Done;
            change.ended = None;
        }
        let Some(admitted) = admitted else { return };
        let is_applied = events.iter().zip(outcomes.iter().skip(first)).any(|(event, outcome)| {
            !matches!(event, Event::WriteConditioned(_))
                && matches!(outcome, Outcome::Accepted | Outcome::Ordered { .. })
        });
        let ledger = |event: &Event| match event {
            Event::LicenseCreated(event) => self.state.license_by_id(&event.license),
            Event::LedgerChanged(event) => self.state.license_by_id(&event.license),
            _ => None,
        };
        let ledgers: Vec<_> = events.iter().filter_map(ledger).collect();
        let changes = &mut self.state.stored.additions.large_changes;
        match admitted {
            Admitted::Alone(part) if is_applied => {
                match changes.all.iter_mut().rev().find(|change| change.is_continued_by(&part)) {
                    Some(change) => {
                        (change.changed_at, change.may_grow) = (self.now, part.may_grow);
                        change.add_words(&part.what);
                        change.entries.push(self.index);
                        change.hits.extend(part.hits);
                    }
                    None => changes.all.push(*part),
                }
            }
            Admitted::Confirmed(id) if !is_applied => {
                changes.get_mut(id).into_iter().for_each(|change| change.standing = Failed);
            }
            Admitted::Alone(_) | Admitted::Confirmed(_) => {}
        }
        if let Some(change) =
            changes.all.iter_mut().rfind(|change| change.entries.last() == Some(&self.index))
        {
            change.add_ledgers(&ledgers);
        }
        changes.tidy(self.now);
    }

    pub(crate) fn decline_rest(&mut self, decline: Decline) -> Outcome {
        self.keyed = RequestStatus::Settled(Outcome::Declined(decline));
        Outcome::Declined(decline)
    }

    fn signature(&self, by: &str, reason: &str) -> Signature {
        Signature { by: clip(by), reason: clip(reason), at: self.now }
    }
}

/// Names that differ only in case belong to the same user.
fn name_key(name: &str) -> String {
    clip(&name.to_ascii_lowercase())
}
