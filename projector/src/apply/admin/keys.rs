//! Key rotation: the keyring's progress, trust bundles, and the re-key that moves a device to a newer key set.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::{RENEWALS_APART_MILLIS, Step};
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::keys::SessionPins;
use crate::vocabulary::DirectiveView;
use events::ids::{BootId, DeviceId, Epoch};
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::{READS_TRUST_BUNDLES, is_logged};
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use events::vocabulary::{
    BundleVersionSeen, DeviceActivated, KeyringChanged, OperationOrdered, SessionResumed,
    TrustBundlePublished,
};
use protocol::envelope::activation::key_set_of;
use protocol::trust_bundle::BUNDLE_BYTES_MAX;

/// A device gets this many unconfirmed moves, which allows for lost replies. Further re-keys are ordinary ones.
const MOVES_MAX: usize = 3;

impl WorkingState {
    pub(crate) fn may_be_impersonated(&self, device: &DeviceId) -> bool {
        self.additions.keys.has_theft()
            && self.handle_of(device).is_some_and(|handle| self.is_device_exposed(handle))
    }

    /// The key set of an activation. A set that the log does not know counts as the first.
    fn key_set_in(&self, transcript: &[u8]) -> u16 {
        let known =
            key_set_of(transcript).filter(|set| (1..=self.additions.keys.key_sets.newest).contains(set));
        known.and_then(|set| set.try_into().ok()).unwrap_or(1)
    }

    /// Whether this re-key moves a licensed device to a newer key set. It then needs neither a cooldown nor a code.
    pub(crate) fn moves_key_set(
        &self,
        handle: DeviceHandle,
        transcript: &[u8],
        boot: &BootId,
        claimed: Epoch,
    ) -> bool {
        let record = self.record(handle);
        if record.license.is_none() {
            return false;
        }
        let (session, key_set) = (&record.session, self.key_set_in(transcript));
        let Some(latest) = session.current.as_ref().or(session.pending.first()) else { return false };
        // A factory reset returns to the firmware's key set, and the bundle arrives before that session is confirmed.
        let own = session.pending.iter().filter(|link| link.boot == *boot).max_by_key(|link| link.epoch);
        let after_reset =
            own.filter(|own| own.pins.key_set < key_set && !legacy::ignores_factory_resets(self));

        let is_owner = || session.is_of(boot) || claimed >= latest.branch && session.find(claimed).is_some();
        let moves = session.pending.iter().filter(|link| link.pins.key_set > latest.pins.key_set).count();
        (after_reset.is_some() || key_set > latest.pins.key_set && moves < MOVES_MAX)
            && (self.reservation(handle).is_open() || is_owner())
    }

    pub(crate) fn is_move(&self, handle: DeviceHandle, event: &DeviceActivated) -> bool {
        event.code.is_none()
            && self.moves_key_set(handle, &event.transcript, &event.boot, event.epoch_claimed)
    }
}

impl Step<'_> {
    pub(crate) fn keyring_changed(&mut self, event: &KeyringChanged) -> Outcome {
        let keys = &mut self.state.additions.keys;
        let merged = (keys.key_sets.merged(event.key_sets), keys.ticket_keys.merged(event.ticket_keys));
        if merged == (keys.key_sets, keys.ticket_keys) {
            return Outcome::Duplicate;
        }
        if merged.1.active != keys.ticket_keys.active {
            keys.ticket_promoted_at = self.now;
        }
        let retires = merged.0.oldest != keys.key_sets.oldest;
        (keys.key_sets, keys.ticket_keys) = merged;
        self.state.additions.authorizer_keys.rotated = self.index;
        if retires {
            self.renew_tokens_below(merged.0.oldest);
        }
        Outcome::Accepted
    }

    /// A terminal on a retired set may still accept the new license key, if its configuration lists it.
    fn renew_tokens_below(&mut self, key_set: u32) {
        let mut due = self.now;
        for handle in self.state.handles() {
            let current = self.state.record(handle).session.current.as_ref();
            if current.is_some_and(|link| link.key_set() < key_set) {
                let row = self.state.row_mut(handle);
                row.lease_due = row.lease_due.min(due);
                due = due.plus_millis(RENEWALS_APART_MILLIS);
            }
        }
    }

    pub(crate) fn trust_bundle_published(&mut self, event: TrustBundlePublished) -> Outcome {
        if event.bundle.len() > BUNDLE_BYTES_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        let keys = &mut self.state.additions.keys;
        if keys.bundle == event.bundle {
            return Outcome::Duplicate;
        }
        if keys.bundle_version != event.previous_version {
            return Outcome::Declined(Decline::ChangedMeanwhile);
        }
        (keys.bundle_version, keys.bundle) = (event.bundle_version, event.bundle);
        Outcome::Accepted
    }

    pub(crate) fn bundle_version_seen(&mut self, event: BundleVersionSeen) -> Outcome {
        self.bundle_seen = Some(event);
        Outcome::Accepted
    }

    fn take_bundle_version(&mut self, device: DeviceId, boot: BootId) -> Option<u16> {
        self.bundle_seen
            .take()
            .filter(|it| (it.device, it.boot) == (device, boot))
            .map(|it| it.bundle_version)
    }

    pub(crate) fn pins_after_activation(&mut self, event: &DeviceActivated) -> SessionPins {
        let bundle_version = self.take_bundle_version(event.device, event.boot).unwrap_or(0);
        let keeps_lot_file = self.take_lot_file(event.device, event.boot).unwrap_or(false);
        SessionPins { key_set: self.state.key_set_in(&event.transcript), bundle_version, keeps_lot_file }
    }

    pub(crate) fn pins_after_resume(&mut self, handle: DeviceHandle, event: &SessionResumed) -> SessionPins {
        let parent = self.state.record(handle).session.find(event.from_epoch);
        let pins = parent.map(|it| it.link().pins).unwrap_or_default();
        let bundle_version =
            self.take_bundle_version(event.device, event.boot).unwrap_or(pins.bundle_version);
        let keeps_lot_file = self.take_lot_file(event.device, event.boot).unwrap_or(pins.keeps_lot_file);
        SessionPins { bundle_version, keeps_lot_file, ..pins }
    }

    /// Other firmware may pin another key set. Agents up to 0.2.0 do not notice that, and only a re-key reveals it.
    pub(crate) fn rekey_after_firmware_change(
        &mut self,
        handle: DeviceHandle,
        ordinal: u16,
        event: &SessionResumed,
        abilities: u8,
    ) {
        let sets = self.state.additions.keys.key_sets;
        let record = self.state.record(handle);
        if record.license.is_none() {
            return;
        }
        let Some(parent) = record.session.find(event.from_epoch).map(|it| it.link()) else { return };
        let drops_bundle = is_logged(parent.abilities & !abilities, READS_TRUST_BUNDLES);
        let may_differ = event.firmware != parent.firmware && parent.key_set() < sets.active
            || (event.firmware < parent.firmware || drops_bundle) && parent.key_set() > sets.oldest;
        if !may_differ || record.directives.iter().any(|it| it.view.kind == OperationKind::Rekey) {
            return;
        }
        let (kind, expires) = (OperationKind::Rekey, Timestamp::ZERO);
        let id = DirectiveId { generation: self.state.generation, index: self.index, ordinal };
        let cause = Cause::Operator {
            name: "key rotation".to_owned(),
            reason: "the firmware has changed".to_owned(),
        };
        let directive = DirectiveView { id, kind, expires };
        let at = self.record_order(
            handle,
            directive,
            &OperationOrdered { kind, device: event.device, cause, expires },
        );
        self.direct(handle, at, directive);
    }
}
