//! Binds devices to hardware keys. Nodes verify the signatures. The projector checks again that a grant had one,
//! because a node may not have applied the binding yet.
//!
//! A copy of a bound terminal's memory can still send heartbeats in the current epoch. Heartbeats of a bound device
//! therefore never prove a clone, and never cause automation to restrict it.

use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::hardware_key::KeyRecord;
use crate::state::row::marks;
use crate::state::session::{Link, Origin};
use events::identity::hardware_key::HardwareKey;
use events::ids::{BootId, DeviceId};
use events::vocabulary::challenge::extensions::{SIGNED_IN_HARDWARE, is_logged};
use events::vocabulary::shared::FlagKind;
use events::vocabulary::{
    BindingChangeUndone, HardwareKeyBound, HardwareKeyProven, HardwareKeyProvisioned, HardwareKeyRefused,
    HardwareKeyReplaced, HardwareKeyUnbound,
};

/// While the original sends heartbeats, a refused copy is logged at most this often, in milliseconds.
const REFUSALS_APART_MILLIS: u64 = 60_000;

impl WorkingState {
    /// Whether an operator may bind the device to this key: it signed the device's latest request, and no copy is
    /// known, or the activation code has decided against the copies.
    pub(crate) fn may_bind(&self, handle: DeviceHandle, key: Option<HardwareKey>) -> Result<(), Decline> {
        let row = self.row(handle);
        let record = self.record(handle);
        let known = self.key_record(handle).map(|known| known.key);
        if known.is_none() && legacy::reports_missing_key_first(self) {
            return Err(Decline::NoProvenKey);
        }
        let latest = self.latest_link(&record.session);
        // After the owner's activation, only a later resume shows that the recorded key is the owner's.
        let is_owner = record.session.has_branch(self.code_branch(handle))
            && self.ownership(handle).is_decided()
            && latest.is_some_and(|link| matches!(link.origin, Origin::Resume(_)));
        // Only the primary terminal's key is recorded, so a dispute can be the reason that none is known.
        if row.has(marks::FORKED) || (self.open_clone(handle).is_some() && !is_owner) {
            Err(Decline::MayBeCloned)
        } else if known.is_none() || key.is_none() && !legacy::reports_omitted_key_as_other(self) {
            Err(Decline::NoProvenKey)
        } else if key != known {
            Err(Decline::OtherHardwareKey)
        } else {
            latest.is_none_or(Link::is_signed_in_hardware).then_some(()).ok_or(Decline::NoProvenKey)
        }
    }

    /// Whether the key has not signed the latest request, or none since the device was unbound. Its chip may be dead.
    pub(crate) fn needs_new_key_proof(&self, handle: DeviceHandle) -> bool {
        if legacy::accepts_old_key_proof(self) {
            return false;
        }
        let Some(known) = self.key_record(handle) else { return false };
        let latest = self.latest_link(&self.record(handle).session);
        let is_fresh = |link: &Link| link.is_signed_in_hardware() && link.granted >= known.changes[0];
        !known.is_bound && !latest.is_some_and(is_fresh)
    }

    /// Whether the current session predates the binding. It may be a copy's, so the owner's return is not a fork.
    pub(crate) fn session_predates_binding(&self, handle: DeviceHandle) -> bool {
        if legacy::forks_across_binding(self) {
            return false;
        }
        let current = self.record(handle).session.current.as_ref();
        self.key_record(handle)
            .zip(current)
            .is_some_and(|(known, link)| known.is_bound && link.granted < known.changes[0])
    }

    /// Whether logging a refusal for this device would give support new information.
    pub(crate) fn is_key_refusal_news(&self, handle: DeviceHandle) -> bool {
        let known = self.key_record(handle).filter(|known| known.is_bound);
        known.is_some_and(|known| {
            known.refused.is_none_or(|(_, at)| {
                self.row(handle).last_heard > at && self.stamp.millis_since(at) >= REFUSALS_APART_MILLIS
            })
        })
    }

    /// Whether this flag is about a bound device, and a copy of its session keys could have caused it.
    pub(crate) fn may_be_framed(&self, flag: u32) -> bool {
        use FlagKind::{Flood, ImpossibleTravel, Replay, Rollback, Silence, Tamper, Zombie};
        self.flags.get(flag).is_some_and(|flag| {
            matches!(flag.kind, Flood | ImpossibleTravel | Replay | Rollback | Silence | Tamper | Zombie)
                && !flag.is_about_usage()
                && self
                    .handle_of_subject(&flag.subject)
                    .is_some_and(|handle| self.bound_key(handle).is_some())
        })
    }
}

impl Step<'_> {
    /// Takes effect only together with the device's import, so that importing a manifest again does not revert an
    /// unbinding.
    pub(crate) fn hardware_key_provisioned(&mut self, event: &HardwareKeyProvisioned) -> Outcome {
        self.with_device(&event.device, |step, handle| {
            if step.state.record(handle).factory.imported != step.index {
                return Outcome::Duplicate;
            }
            step.set_binding(handle, event.key, true)
        })
    }

    pub(crate) fn hardware_key_proven(&mut self, event: HardwareKeyProven) -> Outcome {
        self.with_device(&{ event.device }, |step, _| {
            step.proven_key = Some(event);
            Outcome::Accepted
        })
    }

    pub(crate) fn hardware_key_refused(&mut self, event: &HardwareKeyRefused) -> Outcome {
        self.with_device(&event.device, |step, handle| {
            if !step.state.is_key_refusal_news(handle) {
                return Outcome::Duplicate;
            }
            let refusal = (event.cause, step.now);
            if step.key_record_mut(handle).is_some_and(|known| known.refused.replace(refusal).is_none()) {
                step.add_history(handle, HistoryEvent::KeyRefused { cause: event.cause });
            }
            Outcome::Accepted
        })
    }

    pub(crate) fn hardware_key_bound(&mut self, event: &HardwareKeyBound) -> Outcome {
        self.with_device(&event.device, |step, handle| {
            match (step.state.may_bind(handle, event.key), event.key) {
                _ if event.key.is_some() && step.state.bound_key(handle) == event.key => Outcome::Duplicate,
                (Ok(()), Some(key)) => step.set_binding(handle, key, true),
                (refused, _) => Outcome::Declined(refused.err().unwrap_or(Decline::NoProvenKey)),
            }
        })
    }

    pub(crate) fn hardware_key_replaced(&mut self, event: &HardwareKeyReplaced) -> Outcome {
        self.with_device(&event.device, |step, handle| {
            if step.state.bound_key(handle) == Some(event.key) {
                return Outcome::Duplicate;
            }
            step.dismiss_dispute(handle, "the device was bound to its owner's hardware key");
            step.set_binding(handle, event.key, true)
        })
    }

    pub(crate) fn hardware_key_unbound(&mut self, event: &HardwareKeyUnbound) -> Outcome {
        self.with_device(&event.device, |step, handle| match step.state.bound_key(handle) {
            Some(key) => step.set_binding(handle, key, false),
            None => Outcome::Duplicate,
        })
    }

    /// Binding again needs no new proof: the key was bound before, and no other has signed since.
    pub(crate) fn binding_change_undone(&mut self, event: &BindingChangeUndone) -> Outcome {
        self.with_device(&event.device, |step, handle| {
            let since = step.now;
            let Some(known) = step.key_record_mut(handle).filter(|known| known.changes[0] == event.change)
            else {
                return Outcome::Duplicate;
            };
            let ([_, first, second, third], is_bound) = (known.changes, !known.is_bound);
            *known =
                KeyRecord { is_bound, since, changes: [first, second, third, 0], refused: None, ..*known };
            step.add_history(handle, HistoryEvent::KeyBound { is_bound });
            Outcome::Accepted
        })
    }

    /// Whether the device is bound, and this request was not signed with its key.
    pub(crate) fn lacks_hardware_key(&self, handle: DeviceHandle, boot: &BootId, abilities: u8) -> bool {
        self.state.bound_key(handle).is_some_and(|bound| {
            !is_logged(abilities, SIGNED_IN_HARDWARE)
                || self.key_of(handle, boot).is_some_and(|key| key != bound)
        })
    }

    /// Records the key that signed a granted request.
    pub(crate) fn note_hardware_key(&mut self, Terminal { handle, is_primary }: Terminal, link: &Link) {
        let has_lost = !is_primary && self.state.ownership(handle).is_decided();
        if !link.is_signed_in_hardware() || has_lost || self.state.additions.keys.is_exposed(link) {
            return;
        }
        let known = self.state.key_record(handle).copied();
        match self.key_of(handle, &link.boot) {
            Some(key) if known.is_none_or(|known| known.key != key) => self.set_key(handle, key, false),
            _ if known.is_some_and(|known| known.refused.is_some()) => {
                self.key_record_mut(handle).into_iter().for_each(|known| known.refused = None);
            }
            _ => {}
        }
    }

    /// The key that signed this request, if it differs from the one that the proposing node knew.
    fn key_of(&self, handle: DeviceHandle, boot: &BootId) -> Option<HardwareKey> {
        let proven = self.proven_key.as_ref().filter(|proven| proven.boot == *boot)?;
        (self.state.device_at(handle) == proven.device).then_some(proven.key)
    }

    fn set_binding(&mut self, handle: DeviceHandle, key: HardwareKey, is_bound: bool) -> Outcome {
        self.set_key(handle, key, is_bound);
        self.add_history(handle, HistoryEvent::KeyBound { is_bound });
        Outcome::Accepted
    }

    fn set_key(&mut self, handle: DeviceHandle, key: HardwareKey, is_bound: bool) {
        let [first, second, third, _] = self.state.key_record(handle).map_or([0; 4], |known| known.changes);
        let changes = [self.index, first, second, third];
        let known = KeyRecord { key, is_bound, since: self.now, changes, refused: None };
        self.state.record_mut(handle).incidents.hardware_key = Some(Box::new(known));
    }

    fn key_record_mut(&mut self, handle: DeviceHandle) -> Option<&mut KeyRecord> {
        self.state.record_mut(handle).incidents.hardware_key.as_deref_mut()
    }

    fn with_device(
        &mut self,
        device: &DeviceId,
        apply: impl FnOnce(&mut Self, DeviceHandle) -> Outcome,
    ) -> Outcome {
        if legacy::refuses_hardware_keys(self.state) {
            return Outcome::Declined(Decline::Unsupported);
        }
        match self.state.handle_of(device) {
            Some(handle) => apply(self, handle),
            None => Outcome::Declined(Decline::UnknownDevice),
        }
    }
}
