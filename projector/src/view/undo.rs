//! Builds the events that undo a bulk change. Anything that has since ended or been changed again is left as it is.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::projector::Projector;
use crate::state::bulk_change::{BulkChange, Harm};
use crate::state::command::Command;
use crate::state::hardware_key::KeyRecord;
use crate::state::ledger::Origin;
use crate::state::license::LicenseChange;
use crate::state::subscription::ChangeDetail;
use crate::view::legacy;
use crate::vocabulary::{LicenseMove, LicenseOperation, LicenseState};
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, HoldAuthority, HoldName, LedgerChange};
use events::vocabulary::license::Plan;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{
    BindingChangeUndone, CaseDecided, CodeRestored, Event, GracePeriodSet, LedgerChanged, LicenseAssigned,
    OperationOrdered, PlanDefined, SourceUnbanned, StolenMarkLifted, UpdateAborted,
};
use std::collections::BTreeSet;

/// Builds the events on behalf of one operator.
#[derive(Clone, Copy)]
struct Undo<'a> {
    fold: &'a Projector,
    by: &'a str,
    reason: &'a str,
}

impl Projector {
    /// The events of each item must be committed in one entry.
    pub fn undo_of<'a>(
        &'a self,
        id: LogIndex,
        by: &'a str,
        reason: &'a str,
    ) -> impl Iterator<Item = Vec<Event>> + 'a {
        let undo = Undo { fold: self, by, reason };
        self.state.additions.large_changes.get(id).filter(|change| !change.retires()).into_iter().flat_map(
            move |change| {
                let orders =
                    self.orders_of_change(change).filter_map(move |(at, order)| undo.order(at, order));
                let moves = self.moves_of_change(change).filter_map(move |done| undo.license_move(done));
                let codes = change.entries.iter().flat_map(move |index| undo.codes(*index));
                let findings = change.hits.findings.iter().filter_map(move |flag| undo.step(*flag));
                undo.bans_and_rollouts(change)
                    .chain(findings)
                    .chain(codes)
                    .chain(undo.bindings(change))
                    .map(|event| vec![event])
                    .chain(undo.ledgers(change))
                    .chain(undo.plans(change).map(|event| vec![event]))
                    .chain(orders)
                    .chain(moves)
            },
        )
    }

    /// One sentence for each device or license that an undo would skip, because it was changed again or has ended.
    #[must_use]
    pub fn left_alone_by_undo(&self, id: LogIndex) -> Vec<String> {
        let undo = Undo { fold: self, by: "", reason: "" };
        let Some(change) = self.state.additions.large_changes.get(id).filter(|change| !change.retires())
        else {
            return Vec::new();
        };
        let orders = self.orders_of_change(change).filter(|(at, order)| {
            let is_bound = |handle| {
                matches!(self.state.legitimacy_at(handle), Legitimacy::Restricted | Legitimacy::Revoked)
            };
            matches!(order.directive.kind, OperationKind::Restrict | OperationKind::Revoke)
                && self.state.handle_of(&order.device).is_some_and(is_bound)
                && undo.order(*at, order).is_none()
                && !undo.has_later_order_in(change, order)
        });
        let orders = orders.map(|(_, order)| format!("{} has received another command since", order.device));
        let moves = self.moves_of_change(change).filter(|done| undo.license_move(done).is_none()).filter_map(|done| {
            let (license, now) = (done.license, self.license(&done.license)?);
            let end =
                |end: Timestamp| if end == Timestamp::ZERO { "never".to_owned() } else { end.to_string() };
            match (&done.what, done.cancelled_from) {
                _ if done.has_terms() => match self.state.reversal(self.state.license_by_id(&license)?, done.index) {
                    Err(Outcome::Declined(Decline::ChangedSince)) => Some(format!(
                        "{license} was changed again. Its expiry is {}; before the change it was {}",
                        end(now.expires),
                        end(done.before?.expires)
                    )),
                    Err(Outcome::Declined(Decline::NothingToUndo)) => Some(format!("{license} has ended, or is already in its previous state")),
                    Err(Outcome::Declined(why)) => Some(format!("{license} stays as it is: {why}")),
                    _ => None,
                },
                (LicenseMove::Renewed { .. }, Some(before)) if before != now.expires => Some(format!(
                    "{license} was changed again or has expired. Its expiry is {}; before the change it was {}",
                    end(now.expires),
                    end(before)
                )),
                (LicenseMove::Renewed { expires }, None) if *expires == now.expires => {
                    Some(format!("{license} stays renewed, because this undo only restores service"))
                }
                (LicenseMove::Resumed, _) if now.state == LicenseState::Active => {
                    Some(format!("{license} stays resumed, because this undo only restores service"))
                }
                (LicenseMove::Suspended, _) if now.state != LicenseState::Active => {
                    Some(format!("{license} was suspended again, or has ended"))
                }
                (LicenseMove::Transferred { from, .. }, _) if now.device != *from => {
                    Some(format!("{license} was transferred again, or has ended"))
                }
                _ => None,
            }
        });
        let bindings = undo.changed_bindings(change).filter(|(_, latest)| latest.is_none());
        let bindings = bindings.map(|(device, _)| {
            format!(
                "{device} has proven another key, has connected without one, or was bound or unbound again"
            )
        });
        orders.chain(moves).chain(bindings).collect()
    }

    pub(crate) fn orders_of_change<'a>(
        &'a self,
        change: &'a BulkChange,
    ) -> impl Iterator<Item = (u32, &'a Command)> {
        let of_entry = |index: &LogIndex| self.state.index.operations.range((*index, 0)..=(*index, u16::MAX));
        change
            .entries
            .iter()
            .flat_map(of_entry)
            .filter_map(|(_, at)| Some((*at, self.state.operations.get(*at)?)))
    }

    /// The license changes of this entry, excluding those that timers made at the same time.
    fn moves_at(&self, index: LogIndex) -> impl Iterator<Item = &LicenseChange> {
        let moves = self.state.moves.with_key(index, |done| done.index);
        moves.filter(|done| done.before.is_some() || done.detail == ChangeDetail::None)
    }

    /// One undo reverts all changes to a license in an entry, so only the first of those is listed.
    /// Later entries come last.
    fn moves_of_change<'a>(&'a self, change: &'a BulkChange) -> impl Iterator<Item = &'a LicenseChange> {
        let mut listed = BTreeSet::new();
        let moves = change.entries.iter().flat_map(|index| self.moves_at(*index));
        let moves = moves.filter(|done| !matches!(done.detail, ChangeDetail::Ledger(operation) if operation != LicenseOperation::Detached));
        moves.filter(move |done| !done.has_terms() || listed.insert((done.index, done.license)))
    }
}

impl<'a> Undo<'a> {
    fn bans_and_rollouts(self, change: &'a BulkChange) -> impl Iterator<Item = Event> + 'a {
        let state = &self.fold.state;
        let is_own = |index: LogIndex| change.entries.binary_search(&index).is_ok();
        let bans = state.bans.iter().filter(move |ban| is_own(ban.index)).map(move |ban| {
            let (by, reason) = self.signature();
            SourceUnbanned { source: ban.source.clone(), by, reason }.into()
        });
        let active = state.index.active_rollouts.keys().filter_map(|at| state.rollouts.get(*at));
        // A change that advanced a rollout to its next phase has the rollout's id in its description.
        let is_hit = move |id: String, created| is_own(created) || change.what.contains(&id);
        let rollouts = active.filter(move |it| is_hit(it.id().to_string(), it.created)).map(move |rollout| {
            let (by, reason) = self.signature();
            UpdateAborted { rollout: rollout.id(), by, reason }.into()
        });
        bans.chain(rollouts)
    }

    /// Whether a step of this entry belongs to an undo, or was reverted by one. Neither counts as a later change.
    fn is_undone(self, index: LogIndex, is_reversible: bool) -> bool {
        self.fold.state.additions.large_changes.undone().any(|change| {
            change.undo_entries.contains(&index)
                || is_reversible && change.entries.binary_search(&index).is_ok()
        })
    }

    /// A list may name a device twice.
    fn has_later_order_in(self, change: &BulkChange, order: &Command) -> bool {
        let last = self.orders(&order.device, &[OperationKind::Restrict, OperationKind::Revoke]).next();
        last.is_some_and(|last| {
            last.directive.id != order.directive.id && change.entries.contains(&last.directive.id.index)
        })
    }

    /// Restores the codes that this entry voided, unless they were voided again.
    fn codes(self, index: LogIndex) -> impl Iterator<Item = Event> + 'a {
        let state = &self.fold.state;
        let voided = &state.additions.code_history.voided;
        voided.with_key(index, |record| record.index).filter_map(move |record| {
            let last = voided.get(*state.index.voided.get(&record.code)?)?;
            let (code, (by, reason)) = (state.code_digest_at(record.code)?, self.signature());
            (last == record && state.restoration(record.code).is_ok())
                .then(|| CodeRestored { code, by, reason }.into())
        })
    }

    /// Reverts the bindings and unbindings that are still the latest of their devices.
    fn bindings(self, change: &'a BulkChange) -> impl Iterator<Item = Event> + 'a {
        self.changed_bindings(change).filter_map(move |(device, latest)| {
            let (by, reason) = self.signature();
            Some(BindingChangeUndone { device, change: latest?, by, reason }.into())
        })
    }

    /// The devices that the change bound or unbound, each with that entry unless a later one changed its key or binding. It reads
    /// every device.
    fn changed_bindings(
        self,
        change: &'a BulkChange,
    ) -> impl Iterator<Item = (DeviceId, Option<LogIndex>)> + 'a {
        let state = &self.fold.state;
        let has_any =
            [Harm::KeyBound, Harm::KeyUnbound].iter().any(|harm| change.hits.harms.contains_key(harm));
        state.records_with_handles().take_while(move |_| has_any).filter_map(move |(handle, record)| {
            let KeyRecord { changes, is_bound, .. } = *state.key_record(handle)?;
            let at = changes.iter().position(|index| change.entries.binary_search(index).is_ok())?;
            // Binding a terminal that has since connected without its key would cut it off.
            let latest = state.latest_link(&record.session);
            let lacks_key = !legacy::rebinds_without_proof(state)
                && !is_bound
                && latest.is_some_and(|link| !link.is_signed_in_hardware());
            Some((record.factory.device, (at == 0 && !lacks_key).then_some(changes[0])))
        })
    }

    /// Removes the facts that the change stated, for each license the latest first.
    fn ledgers(self, change: &'a BulkChange) -> impl Iterator<Item = Vec<Event>> + 'a {
        let state = &self.fold.state;
        change.ledgers.into_iter().flat_map(|(lowest, highest)| lowest..=highest).filter_map(move |at| {
            let entries = state.stored_ledger(at)?.entries.into_iter();
            let stated = entries.filter(|entry| entry.origin == Origin::Stated).map(|entry| entry.index);
            let own: BTreeSet<_> =
                stated.filter(|index| change.entries.binary_search(index).is_ok()).collect();
            let license = state.id_of_license(at).filter(|_| !own.is_empty())?;
            let undo = |change| self.ledger_change(license, LedgerChange::Undo { change });
            Some(own.into_iter().rev().map(undo).collect())
        })
    }

    /// Restores the plans that the change edited, unless they were edited again.
    fn plans(self, change: &'a BulkChange) -> impl Iterator<Item = Event> + 'a {
        let catalog = self.fold.state.additions.billing.catalog.values();
        let grace =
            catalog.clone().filter(|plan| change.entries.contains(&plan.grace.index)).map(move |plan| {
                let (by, reason) = self.signature();
                GracePeriodSet {
                    name: plan.plan.name.clone(),
                    grace_seconds: plan.grace.previous_seconds,
                    by,
                    reason,
                }
                .into()
            });
        grace.chain(catalog.filter(|plan| change.entries.contains(&plan.index)).filter_map(move |plan| {
            let Plan { name, entitlements, lease_seconds, .. } = plan.previous.clone()?;
            let (by, reason) = self.signature();
            Some(PlanDefined { name, entitlements, lease_seconds, by, reason }.into())
        }))
    }

    /// Reverts an automated step that the change released.
    fn step(self, flag: u32) -> Option<Event> {
        let (number, case) = self.fold.state.case_of_flag(flag)?;
        let (by, reason) = self.signature();
        (case.is_open() && case.step.is_some() && case.decided.is_none())
            .then(|| CaseDecided { case: number, decision: Decision::Reversed, by, reason }.into())
    }

    fn order(self, at: u32, order: &Command) -> Option<Vec<Event>> {
        let (state, device) = (&self.fold.state, order.device);
        let handle = state.handle_of(&device)?;
        match order.directive.kind {
            OperationKind::Restrict | OperationKind::Revoke => {
                let all = state
                    .index
                    .operations_of
                    .get(&device)?
                    .iter()
                    .rev()
                    .filter_map(|at| state.operations.get(*at));
                let mut orders = all.filter(|it| {
                    matches!(
                        it.directive.kind,
                        OperationKind::Restrict | OperationKind::Revoke | OperationKind::Reinstate
                    )
                });
                let is_reverted = |later: &Command| {
                    self.is_undone(later.directive.id.index, later.directive.kind != OperationKind::Reinstate)
                };
                let last = orders.find(|it| it.directive.id == order.directive.id || !is_reverted(it))?;
                if last.directive.id != order.directive.id || !self.lasts(last) {
                    return None;
                }
                if let Some(theft) = state.theft(handle) {
                    let (by, reason) = self.signature();
                    return (!theft.was_revoked)
                        .then(|| vec![StolenMarkLifted { device, by, reason }.into()]);
                }
                let earlier = orders.next().filter(|it| it.directive.kind == OperationKind::Restrict);
                Some(self.reinstate(device, earlier.filter(|earlier| self.lasts(earlier))))
            }
            OperationKind::Throttle => {
                let is_bound =
                    matches!(state.legitimacy_at(handle), Legitimacy::Restricted | Legitimacy::Revoked);
                let throttle = state.record(handle).incidents.throttle?;
                (throttle.by == at && !is_bound).then(|| self.reinstate(device, None))
            }
            // If it accompanies a license change, such a command only recalls the token.
            OperationKind::SuspendLicense
                if self.fold.moves_at(order.directive.id.index).next().is_none() =>
            {
                let last = self.orders(&device, &[OperationKind::SuspendLicense]).next()?;
                let license =
                    self.suspended_license(&device).filter(|_| last.directive.id == order.directive.id)?;
                Some(vec![self.lift_suspension(license)])
            }
            _ => None,
        }
    }

    /// Reinstating also ends a suspension by a command and an earlier restriction, which the change did not cause, so both are
    /// issued again.
    fn reinstate(self, device: DeviceId, earlier: Option<&Command>) -> Vec<Event> {
        let order = |kind, expires| {
            let (name, reason) = self.signature();
            OperationOrdered { kind, device, cause: Cause::Operator { name, reason }, expires }.into()
        };
        let mut events = vec![order(OperationKind::Reinstate, Timestamp::ZERO)];
        events.extend(earlier.map(|earlier| order(OperationKind::Restrict, earlier.directive.expires)));
        let state = &self.fold.state;
        let is_resumed =
            state.handle_of(&device).is_some_and(|handle| state.is_resumed_by_reinstatement(handle));
        if is_resumed && self.suspended_license(&device).is_some() {
            events.push(order(OperationKind::SuspendLicense, Timestamp::ZERO));
        }
        events
    }

    /// The API replaces the actor with its caller.
    fn ledger_change(self, license: LicenseId, change: LedgerChange) -> Event {
        let (by, reason) = self.signature();
        let actor = Actor { name: by.clone(), authority: HoldAuthority::All };
        LedgerChanged { license, change, actor, by, reason }.into()
    }

    fn lift_suspension(self, license: LicenseId) -> Event {
        self.ledger_change(
            license,
            LedgerChange::LiftHold { name: Some(HoldName::Suspension), reference: None },
        )
    }

    fn license_move(self, done: &LicenseChange) -> Option<Vec<Event>> {
        let (state, license, (by, reason)) = (&self.fold.state, done.license, self.signature());
        let at = state.license_by_id(&license)?;
        if done.has_terms() {
            // Undoing a restriction reinstates the device and suspends its license again. That does not count as a
            // later change.
            let is_suspension = (done.what, &done.detail) == (LicenseMove::Suspended, &ChangeDetail::None);
            match state.reversal(at, done.index) {
                Ok(_) => {
                    return Some(vec![
                        self.ledger_change(license, LedgerChange::Undo { change: done.index }),
                    ]);
                }
                Err(Outcome::Declined(Decline::ChangedSince)) if is_suspension => {}
                Err(_) => return None,
            }
        }
        let now = state.licenses.get(at)?;
        let moves = state.index.moves_of.get(&license)?.iter().rev().filter_map(|at| state.moves.get(*at));
        let is_reverted = |later: &LicenseChange| {
            let is_renewal =
                matches!(later.what, LicenseMove::Renewed { .. }) && later.cancelled_from.is_none();
            self.is_undone(later.index, !is_renewal)
        };
        let later = moves.take_while(|later| later.index > done.index);
        let mut later =
            later.filter(|later| !is_reverted(later) && !matches!(later.detail, ChangeDetail::Plan { .. }));
        if later.any(|later| std::mem::discriminant(&later.what) == std::mem::discriminant(&done.what)) {
            return None;
        }
        let assign =
            |device| LicenseAssigned { license, device: Some(device), swap: false, code: None, by, reason };
        let event = match done.what {
            LicenseMove::Suspended if now.state == LicenseState::Suspended => self.lift_suspension(license),
            LicenseMove::Transferred { from, to } if from == to && !state.is_on_its_device(at) => {
                assign(from).into()
            }
            LicenseMove::Transferred { from, to } if from != to && !now.has_ended() => assign(from).into(),
            LicenseMove::Renewed { .. } => self.ledger_change(license, self.former_cancellation(at, done)?),
            _ => return None,
        };
        Some(vec![event])
    }

    /// Undoes a cancellation from before level 12, which recorded no former terms.
    fn former_cancellation(self, at: u32, done: &LicenseChange) -> Option<LedgerChange> {
        let state = &self.fold.state;
        done.cancelled_from.filter(|end| *end == Timestamp::ZERO || *end > state.stamp)?;
        let earlier = state.changes_of(at).rfind(|it| it.index < done.index && it.new_end().is_some());
        Some(match earlier.filter(|it| it.cancelled_from.is_some()) {
            Some(cancellation) => LedgerChange::Cancel { ends: cancellation.new_end() },
            None => LedgerChange::WithdrawCancellation,
        })
    }

    /// The commands of these kinds since the device was last reinstated, newest first.
    fn orders(
        self,
        device: &DeviceId,
        kinds: &'a [OperationKind],
    ) -> impl Iterator<Item = &'a Command> + use<'a> {
        let state = &self.fold.state;
        let all = state.index.operations_of.get(device).into_iter().flatten().rev();
        let all = all.filter_map(|at| state.operations.get(*at));
        let since = all.take_while(|order| order.directive.kind != OperationKind::Reinstate);
        since.filter(|order| kinds.contains(&order.directive.kind))
    }

    fn lasts(self, order: &Command) -> bool {
        let (state, end) = (&self.fold.state, order.directive.expires);
        let has_cause = match &order.cause {
            Cause::Flag(flag) => state.index.flags.get(flag).is_some_and(|at| state.is_open(*at)),
            Cause::Operator { .. } => true,
        };
        has_cause && (end == Timestamp::ZERO || end > state.stamp)
    }

    fn suspended_license(self, device: &DeviceId) -> Option<LicenseId> {
        let state = &self.fold.state;
        let at = state.record(state.handle_of(device)?).license?;
        state.licenses.get(at).filter(|license| license.is_withheld())?;
        state.id_of_license(at)
    }

    fn signature(self) -> (String, String) {
        (self.by.to_owned(), self.reason.to_owned())
    }
}
