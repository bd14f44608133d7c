//! Decides which changes a restore lists, by applying the entries after the recovery point. It reads no disk.

use super::undone::{REPEATED_FOR, UndoneChange, UndoneDetail, UndoneKind};
use events::batch::{access, split_stamp};
use events::ids::{CodeDigest, DeviceId, LicenseId, LogIndex, StationId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::restore::ChangeOrigin;
use events::vocabulary::retention::{RESTORE_HOLD, RetentionChange};
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{Event, OperationOrdered};
use projector::view::{RolloutEnding, RolloutStatus};
use projector::{ApplyError, Change, Outcome, Projector};
use std::collections::{BTreeMap, BTreeSet};

const AUTOMATION: &str = "automation";
/// The ID of the authorizers' signing key, for `--repeat`.
const SIGNING_KEY: &str = "signing-key";
/// A station's revocation is split into several changes, so that each has a bounded size.
const IMPORTS_PER_CHANGE: usize = 1_000;

type Found = (UndoneKind, String, Option<UndoneDetail>);

pub struct UndoneScan {
    at_recovery_point: Projector,
    state: Projector,
    changes: Vec<UndoneChange>,
    imports: BTreeMap<StationId, BTreeSet<DeviceId>>,
    /// The events that have given a reason, each with its entry, by the position of their change.
    causes: BTreeMap<usize, (LogIndex, Event)>,
}

impl UndoneScan {
    /// `state` is the state at the recovery point.
    #[must_use]
    pub fn new(state: Projector) -> Self {
        let (changes, imports, causes) = Default::default();
        UndoneScan { at_recovery_point: state.clone(), state, changes, imports, causes }
    }

    /// The state after the entries so far.
    #[must_use]
    pub fn state(&self) -> &Projector {
        &self.state
    }

    /// Goes on with the entries of a later generation, which branched off at this state.
    pub fn continue_from(&mut self, state: Projector) {
        self.conceal_reasons();
        // Its erasures are later than all changes so far, whatever their indices are.
        self.causes.values_mut().for_each(|(index, _)| *index = (*index).min(state.applied() + 1));
        self.state = state;
    }

    /// Applies the entry with this batch. Earlier entries that were not passed, such as damaged ones, count as blank.
    pub fn read(&mut self, index: LogIndex, payload: &[u8]) -> Result<(), ApplyError> {
        (self.state.applied() + 1..index).try_for_each(|missing| self.state.skip(missing))?;
        let (at, batch) = split_stamp(payload).map_err(|source| ApplyError::Entry { index, source })?;
        let events: Vec<Event> =
            access(batch).map(|it| it.decode_events().flatten().collect()).unwrap_or_default();
        let orders = events.iter().filter_map(|event| match event {
            Event::OperationOrdered(order) => Some(order.device),
            _ => None,
        });
        let had_owner = BTreeSet::from_iter(orders.filter(|it| self.state.confirmed_epoch(it).is_some()));
        // A new feature level can forget an erasure that the audit log lacks.
        if events.iter().any(|event| matches!(event, Event::LevelRaised(_))) {
            self.conceal_reasons();
        }
        let erased = events.iter().flat_map(|event| match event {
            Event::CustomerErased(erasure) => &erasure.licenses[..],
            _ => &[],
        });
        let mut handed_back = Vec::from_iter(
            erased.clone().filter_map(|it| self.state.license_during(it, &self.at_recovery_point)),
        );
        let mut customers =
            BTreeSet::from_iter(erased.filter_map(|it| self.state.license_details(it)?.customer));
        let applied = self.state.apply(index, payload)?;
        if applied.outcomes.duplicate {
            return Ok(());
        }
        let mut unexplained = Vec::from_iter(applied.changes.iter().filter_map(effect));
        let effects = BTreeSet::from_iter(unexplained.iter().cloned());
        let voided = BTreeSet::from_iter(applied.changes.iter().filter_map(|change| match change {
            Change::Code { code, is_void: true, .. } => Some(code.to_string()),
            _ => None,
        }));
        let mut explained = BTreeSet::new();
        let mut case_decision = None;
        for (event, outcome) in events.iter().zip(&applied.outcomes.events) {
            let found = match (event, outcome) {
                (Event::DeviceProvisioned(unit), Outcome::Imported { .. }) => {
                    self.imports.entry(unit.station).or_default().insert(unit.device);
                    // A change in the same entry is one that an earlier restore deferred.
                    explained.insert(unit.device.to_string());
                    continue;
                }
                (Event::LostImportsAllowed(lost), Outcome::Accepted) => {
                    self.imports.entry(lost.station).or_default().extend(&lost.lost_devices);
                    continue;
                }
                (Event::CaseDecided(_), Outcome::Accepted) => {
                    case_decision = Some(event);
                    continue;
                }
                // A revocation can spare the owner of a cloned device, and a reinstatement can just end a restriction.
                (Event::OperationOrdered(order), Outcome::Ordered { .. }) => {
                    Vec::from_iter(ordered(order).filter(|(kind, id, _)| {
                        effects.contains(&(*kind, id.clone()))
                            || *kind == UndoneKind::DeviceReinstatement && had_owner.contains(&order.device)
                    }))
                }
                (Event::CustomerErased(erasure), Outcome::Accepted) => {
                    let former =
                        std::mem::take(&mut customers).into_iter().flat_map(|it| self.former_licenses(&it));
                    let former = former.chain(std::mem::take(&mut handed_back));
                    let licenses = BTreeSet::from_iter(erasure.licenses.iter().copied().chain(former));
                    let ids = licenses.iter().map(ToString::to_string);
                    let ids = ids.chain(erasure.devices.iter().map(ToString::to_string));
                    ids.map(|id| (UndoneKind::Erasure, id, None)).collect()
                }
                // The other codes of an order have been used.
                (Event::SaleVoided(sale), Outcome::Accepted) => {
                    let voids = sale.codes.iter().map(|code| (UndoneKind::CodeVoid, code_id(code), None));
                    voids.filter(|(_, id, _)| voided.contains(id)).collect()
                }
                (_, Outcome::Accepted | Outcome::Ordered { .. }) => self.changes_of(event),
                _ => continue,
            };
            for found in found {
                explained.insert(found.1.clone());
                self.add(found, at, Some((event, &events)));
            }
        }
        unexplained.retain(|(_, id)| !explained.contains(id));
        for (kind, id) in unexplained {
            let cause = case_decision.filter(|_| kind == UndoneKind::DeviceReinstatement);
            self.add((kind, id, None), at, cause.map(|event| (event, &events[..])));
        }
        Ok(())
    }

    /// The changes in the order of the log, without the text that a later erasure removed.
    #[must_use]
    pub fn finish(mut self) -> Vec<UndoneChange> {
        self.conceal_reasons();
        let mut all: Vec<UndoneChange> = Vec::new();
        for mut change in self.changes {
            let station = change.id.parse().ok().filter(|_| change.kind == UndoneKind::StationRevocation);
            let imports = station.and_then(|station: StationId| self.imports.get(&station));
            let imports = Vec::from_iter(imports.into_iter().flatten().copied());
            let mut details = Vec::from_iter(
                imports.chunks(IMPORTS_PER_CHANGE).map(|it| Some(UndoneDetail::Imports(it.into()))),
            );
            if details.is_empty() {
                details.push(change.detail.take());
            }
            for detail in details {
                let before = all
                    .last()
                    .map(|it| it.origin)
                    .filter(|it| ChangeOrigin { position: 0, ..*it } == change.origin);
                let origin =
                    ChangeOrigin { position: before.map_or(0, |it| it.position + 1), ..change.origin };
                all.push(UndoneChange { origin, detail, ..change.clone() });
            }
        }
        all
    }

    /// The licenses that the restore gives back to a customer who has been erased entirely.
    fn former_licenses(&self, customer: &str) -> Vec<LicenseId> {
        let is_erased = self.state.licenses_of_customer(customer).next().is_none();
        let numbers = self.at_recovery_point.licenses_of_customer(customer).filter(|_| is_erased);
        numbers.filter_map(|at| Some(self.at_recovery_point.license_details_numbered(at)?.license)).collect()
    }

    /// The changes that an accepted event has made.
    fn changes_of(&self, event: &Event) -> Vec<Found> {
        use UndoneKind::*;
        let key_change = |device: &DeviceId, key: Option<_>| {
            (HardwareKeyChange, device.to_string(), key.map(UndoneDetail::HardwareKey))
        };
        vec![match event {
            Event::ApiTokenRevoked(token) => (TokenRevocation, token.token_id.clone(), None),
            Event::LoginRevoked(login) => (LoginRevocation, login.name.to_ascii_lowercase(), None),
            Event::LoginRestored(login) => (LoginReinstatement, login.name.to_ascii_lowercase(), None),
            Event::RetentionChanged(event) => match &event.change {
                RetentionChange::Hold { name } if name != RESTORE_HOLD => (LegalHold, name.clone(), None),
                RetentionChange::Release { name } if name != RESTORE_HOLD => {
                    (HoldRelease, name.clone(), None)
                }
                _ => return Vec::new(),
            },
            Event::OperationOrdered(order) => return Vec::from_iter(ordered(order)),
            Event::DeviceMarkedStolen(event) => (StolenMark, event.device.to_string(), None),
            Event::StolenMarkLifted(event) => (FoundMark, event.device.to_string(), None),
            Event::DeviceRetired(event) => (DeviceRetirement, event.device.to_string(), None),
            Event::StationRevoked(event) => (StationRevocation, event.station.to_string(), None),
            Event::UpdateAborted(event) => (RolloutAbort, event.rollout.to_string(), None),
            // Without an epoch, the repeat could confirm an older session, which a copy may hold.
            Event::OwnerConfirmed(event) => {
                let epoch = event.epoch.or_else(|| self.state.confirmed_epoch(&event.device));
                (OwnerConfirmation, event.device.to_string(), epoch.map(UndoneDetail::Epoch))
            }
            Event::HardwareKeyBound(event) => key_change(&event.device, event.key),
            Event::HardwareKeyReplaced(event) => key_change(&event.device, Some(event.key)),
            Event::HardwareKeyUnbound(event) => key_change(&event.device, None),
            Event::BindingChangeUndone(event) => {
                key_change(&event.device, self.state.key_bound_to(&event.device))
            }
            Event::AuthorizerKeysRotated(event) if event.revoke_previous => {
                (SigningKeyRevocation, SIGNING_KEY.to_owned(), None)
            }
            Event::CodeVoided(event) => (CodeVoid, code_id(&event.code), None),
            Event::CodeReplaced(event) => (CodeVoid, code_id(&event.code), None),
            Event::CodeRestored(event) => (CodeRestoration, code_id(&event.code), None),
            _ => return Vec::new(),
        }]
    }

    /// `cause` is the event that made the change, and its batch.
    fn add(&mut self, (kind, id, detail): Found, at: Timestamp, cause: Option<(&Event, &[Event])>) {
        let event = cause.map(|(event, _)| event);
        let name = match event {
            Some(Event::ApiTokenRevoked(token)) => Some(token.name.clone()),
            Some(Event::LoginRevoked(login)) => Some(login.name.clone()),
            _ => None,
        };
        let reason = match event {
            Some(Event::OperationOrdered(OperationOrdered { cause: cause @ Cause::Flag(_), .. })) => {
                cause.to_string()
            }
            Some(event) if event.description().reason.is_some() => {
                self.causes.insert(self.changes.len(), (self.state.applied(), event.clone()));
                String::new()
            }
            _ => String::new(),
        };
        let author = cause.map_or_else(|| AUTOMATION.to_owned(), |(event, batch)| author_of(event, batch));
        let origin =
            ChangeOrigin { generation: self.state.generation(), index: self.state.applied(), position: 0 };
        self.changes.push(UndoneChange { kind, id, name, at, author, reason, origin, detail });
    }

    /// Removes the reasons that the entries so far have erased.
    fn conceal_reasons(&mut self) {
        for (position, (index, event)) in &mut self.causes {
            self.state.conceal_events(*index, std::slice::from_mut(event));
            event.description().reason.unwrap_or_default().clone_into(&mut self.changes[*position].reason);
        }
    }
}

fn code_id(code: &CodeDigest) -> String {
    LicenseId::from_bytes(*code.as_bytes()).to_string()
}

fn ordered(order: &OperationOrdered) -> Option<Found> {
    let kind = match order.kind {
        OperationKind::Revoke => UndoneKind::DeviceRevocation,
        OperationKind::Reinstate => UndoneKind::DeviceReinstatement,
        _ => return None,
    };
    Some((kind, order.device.to_string(), None))
}

/// The changes that can also result from a case decision or from automation, without an event of their own.
fn effect(change: &Change) -> Option<(UndoneKind, String)> {
    match change {
        Change::Legitimacy { from, to, .. } if from == to || *to == Legitimacy::Retired => None,
        Change::Legitimacy { device, to: Legitimacy::Revoked, .. } => {
            Some((UndoneKind::DeviceRevocation, device.to_string()))
        }
        Change::Legitimacy { device, from: Legitimacy::Revoked, .. } => {
            Some((UndoneKind::DeviceReinstatement, device.to_string()))
        }
        Change::Update { rollout, standing: RolloutStatus::Ended(RolloutEnding::Aborted), .. } => {
            Some((UndoneKind::RolloutAbort, rollout.to_string()))
        }
        _ => None,
    }
}

/// The authenticated caller, with the name on whose behalf it claimed to act.
fn author_of(event: &Event, batch: &[Event]) -> String {
    let named = event.description().author;
    let Some(Event::WriteAttributed(caller)) = batch.last() else {
        return named.unwrap_or(AUTOMATION).to_owned();
    };
    let named = named.unwrap_or(&caller.name);
    if matches!(batch.first(), Some(Event::ChangesRepeated(_))) {
        return named.strip_prefix(REPEATED_FOR).unwrap_or(named).to_owned();
    }
    // A confirmation is among the few events that head a write.
    if batch.iter().take(8).any(|event| matches!(event, Event::LargeChangeConfirmed(_))) {
        return format!("{named}, approved by {}", caller.name);
    }
    caller.name.clone() + named.find(", for ").map_or("", |at| &named[at..])
}
