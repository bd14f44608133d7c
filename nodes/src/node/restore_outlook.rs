//! Replays past the recovery point, to find the latest members and what the restore undoes.

use super::restore_keys::restored_state;
use crate::history::apply;
use events::ids::NodeId;
use events::service::ServiceReason;
use events::time::Timestamp;
use events::vocabulary::retention::{RESTORE_HOLD, RetentionChange};
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{Event, MemberPlace, RetentionChanged};
use nodes_storage::backup::{RestorePlan, UndoneChange, UndoneKind, events_of};
use projector::{Outcome, Projector};
use std::collections::{BTreeMap, BTreeSet};

type Subject = (UndoneKind, String);

#[derive(Default)]
pub struct RestoreOutlook {
    /// The members that the log has added, and `None` for those that it has removed.
    pub members: BTreeMap<NodeId, Option<MemberPlace>>,
    /// Net effects only.
    pub undone: Vec<UndoneChange>,
    /// Why the replay ended early. The entry at fault may be the reason for the restore, so this is no error.
    pub incomplete: Option<String>,
}

impl RestoreOutlook {
    #[must_use]
    pub fn of(plan: &RestorePlan<'_>) -> Self {
        let mut state = match restored_state(plan) {
            Ok(state) => state,
            Err(error) => {
                return RestoreOutlook { incomplete: Some(error.to_string()), ..Default::default() };
            }
        };
        let before = in_force(&state);
        let tokens = state.api_tokens().clone();
        let mut changes = BTreeMap::new();
        let replayed = plan.entries_left_out().try_for_each(|entry| {
            let entry = entry?;
            let Some(applied) = apply(&mut state, &entry)?.filter(|it| !it.outcomes.duplicate) else {
                return Ok(());
            };
            let events = events_of(&entry);
            for (event, outcome) in events.iter().zip(&applied.outcomes.events) {
                if matches!(outcome, Outcome::Accepted | Outcome::Ordered { .. }) {
                    for subject in subjects(event) {
                        changes.insert(subject.clone(), describe(subject, event, &events, state.stamp()));
                    }
                }
            }
            Ok::<_, Box<dyn std::error::Error>>(())
        });
        let after = in_force(&state);
        let was_lifted =
            |kind, id: &String| before.contains(&(kind, id.clone())) && !after.contains(&(kind, id.clone()));
        changes.retain(|subject @ (kind, id), _| match kind {
            UndoneKind::Erasure => true,
            UndoneKind::TokenRevocation => tokens.contains_key(id),
            UndoneKind::LoginReinstatement => was_lifted(UndoneKind::LoginRevocation, id),
            UndoneKind::DeviceReinstatement => was_lifted(UndoneKind::DeviceRevocation, id),
            UndoneKind::FoundMark => was_lifted(UndoneKind::StolenMark, id),
            _ => after.contains(subject) && !before.contains(subject),
        });
        RestoreOutlook {
            members: state.members().map(|(node, member)| (node, member.cloned())).collect(),
            undone: changes.into_values().collect(),
            incomplete: replayed.err().map(|error| error.to_string()),
        }
    }
}

/// The changes that can be taken back, and have not been.
fn in_force(state: &Projector) -> BTreeSet<Subject> {
    let logins = state
        .logins()
        .filter(|login| login.is_revoked)
        .map(|login| (UndoneKind::LoginRevocation, login.name));
    let holds = state
        .retention()
        .holds
        .keys()
        .filter(|name| *name != RESTORE_HOLD)
        .map(|name| (UndoneKind::LegalHold, name.clone()));
    let devices = state
        .devices()
        .filter(|device| matches!(device.legitimacy(), Legitimacy::Revoked | Legitimacy::Retired));
    let mut all = BTreeSet::from_iter(logins.chain(holds));
    for device in devices {
        all.insert((UndoneKind::DeviceRevocation, device.id().to_string()));
        if device.service().reason == Some(ServiceReason::Stolen) {
            all.insert((UndoneKind::StolenMark, device.id().to_string()));
        }
    }
    all
}

fn subjects(event: &Event) -> Vec<Subject> {
    let (kind, ids) = match event {
        Event::ApiTokenRevoked(token) => (UndoneKind::TokenRevocation, vec![token.token_id.clone()]),
        Event::LoginRevoked(login) => (UndoneKind::LoginRevocation, vec![login.name.to_ascii_lowercase()]),
        Event::RetentionChanged(RetentionChanged { change: RetentionChange::Hold { name }, .. }) => {
            (UndoneKind::LegalHold, vec![name.clone()])
        }
        Event::OperationOrdered(order) if order.kind == OperationKind::Revoke => {
            (UndoneKind::DeviceRevocation, vec![order.device.to_string()])
        }
        Event::DeviceMarkedStolen(theft) => (UndoneKind::StolenMark, vec![theft.device.to_string()]),
        Event::StolenMarkLifted(found) => (UndoneKind::FoundMark, vec![found.device.to_string()]),
        Event::LoginRestored(login) => {
            (UndoneKind::LoginReinstatement, vec![login.name.to_ascii_lowercase()])
        }
        Event::OperationOrdered(order) if order.kind == OperationKind::Reinstate => {
            (UndoneKind::DeviceReinstatement, vec![order.device.to_string()])
        }
        Event::CustomerErased(erased) => {
            let devices = erased.devices.iter().map(ToString::to_string);
            (UndoneKind::Erasure, erased.licenses.iter().map(ToString::to_string).chain(devices).collect())
        }
        _ => return Vec::new(),
    };
    ids.into_iter().map(|id| (kind, id)).collect()
}

fn describe((kind, id): Subject, event: &Event, batch: &[Event], at: Timestamp) -> UndoneChange {
    let description = event.description();
    let named = description.author.unwrap_or("automation");
    let author = match batch.last() {
        Some(Event::WriteAttributed(caller)) => {
            caller.name.clone() + named.find(", for ").map_or("", |at| &named[at..])
        }
        _ => named.to_owned(),
    };
    let name = match event {
        Event::ApiTokenRevoked(token) => Some(token.name.clone()),
        Event::LoginRevoked(login) => Some(login.name.clone()),
        _ => None,
    };
    UndoneChange { kind, id, name, at, author, reason: description.reason.unwrap_or_default().to_owned() }
}
