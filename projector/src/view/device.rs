//! The read model of one device, for ingress and operators.

pub(super) mod authorization;
mod command_in_force;
mod explain;
mod explain_clone;
mod explain_license;
mod faults;
mod hardware_key;
mod holders;
mod restore;
pub(super) mod service;
pub(super) mod trust;

use super::api_types::DeviceSummary;
use crate::apply::outcome::Grant;
use crate::apply::sessions::judgement::epoch_after;
use crate::apply::working_state::WorkingState;
use crate::state::device::Record;
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::state::license::{CodeStatus, license_id};
use crate::state::row::{Row, marks};
use crate::state::secret::InlineSecret;
use crate::state::session::{EpochState, Link, Origin, Session};
use crate::view::legacy;
use crate::vocabulary::DirectiveView;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, Epoch, Generation, LicenseId, LotId, RecordDigest, Slot, SourceId};
use events::time::Timestamp;
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::shared::{Factors, Legitimacy, Suite, Wrapped};
use sha2::{Digest, Sha256};

/// One device, borrowed from the state.
#[derive(Clone, Copy)]
pub struct DeviceView<'a> {
    state: &'a WorkingState,
    handle: DeviceHandle,
    row: &'a Row,
    record: &'a Record,
}

/// One epoch of a device, with what a node needs to decrypt its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochView<'a> {
    pub epoch: Epoch,
    pub standing: EpochStatus,
    pub suite: Suite,
    pub generation: Generation,
    pub server_nonce: &'a [u8; 32],
    /// The nonce of the resume request; `None` for an activation.
    pub client_nonce: Option<&'a [u8; 16]>,
    /// The epoch that it succeeds; 0 for the first.
    pub parent: Epoch,
    /// The capabilities of the agent that requested this epoch.
    pub abilities: u8,
    resumption: &'a InlineSecret,
}

/// The state of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochStatus {
    Current,
    Pending,
    Superseded,
}

impl<'a> DeviceView<'a> {
    pub(crate) fn of(state: &'a WorkingState, handle: DeviceHandle) -> Self {
        DeviceView { state, handle, row: state.row(handle), record: state.record(handle) }
    }

    #[must_use]
    pub fn id(&self) -> DeviceId {
        self.record.factory.device
    }

    #[must_use]
    pub fn slot(&self) -> Slot {
        self.handle.slot()
    }

    #[must_use]
    pub fn lot(&self) -> LotId {
        self.record.factory.lot
    }

    /// Uncompressed SEC1 point, 97 bytes.
    #[must_use]
    pub fn public_key(&self) -> &'a [u8] {
        &self.record.factory.public_key
    }

    /// `None` for a retired device.
    #[must_use]
    pub fn pre_shared_key(&self) -> Option<Wrapped> {
        self.record.factory.has_keys().then(|| (&self.record.factory.pre_shared_key).into())
    }

    #[must_use]
    pub fn nats_key(&self) -> &'a [u8; 32] {
        &self.record.factory.nats_key
    }

    #[must_use]
    pub fn components(&self) -> &'a [ComponentDigest] {
        &self.record.factory.components
    }

    #[must_use]
    pub fn record(&self) -> RecordDigest {
        self.record.factory.record
    }

    #[must_use]
    pub fn legitimacy(&self) -> Legitimacy {
        self.row.legitimacy
    }

    /// The legitimacy of the terminal that uses this epoch, since several may use one identity.
    #[must_use]
    pub fn legitimacy_under(&self, epoch: Epoch) -> Legitimacy {
        let (row, _) = self.state.speaker(self.handle, epoch);
        row.legitimacy
    }

    /// Whether this epoch belongs to a terminal other than the one in the device's row.
    #[must_use]
    pub fn is_secondary(&self, epoch: Epoch) -> bool {
        self.state.holder_of(self.handle, epoch).is_some()
    }

    /// Whether this is the current or a pending epoch of the terminal in the device's row.
    #[must_use]
    pub fn is_latest(&self, epoch: Epoch) -> bool {
        let session = &self.record.session;
        session.current.iter().chain(session.pending.iter()).any(|link| link.epoch == epoch)
    }

    /// Whether a clone flag is open, so that the activation code would decide between several terminals.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.state.is_disputed(self.handle)
    }

    /// Whether this is the code of the device's license.
    #[must_use]
    pub fn has_code(&self, code: &events::ids::CodeDigest) -> bool {
        let status = self.state.code_at(code).and_then(|at| Some(self.state.codes.get(at)?.status));
        status.zip(self.record.license).is_some_and(|(status, own)| status == CodeStatus::Used(own))
    }

    /// The factors that the terminal must prove now. A revoked terminal cannot redeem anything, so it is not
    /// challenged.
    #[must_use]
    pub fn asks(&self, epoch: Epoch) -> Factors {
        match self.legitimacy_under(epoch) {
            Legitimacy::Revoked | Legitimacy::Retired => Factors::NONE,
            Legitimacy::Provisioned
            | Legitimacy::Legitimate
            | Legitimacy::Suspect
            | Legitimacy::Restricted => self.state.asks(self.handle, epoch),
        }
    }

    /// The confirmed epoch; 0 if there was none yet.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.row.epoch
    }

    /// The number that the next resume gets.
    #[must_use]
    pub fn next_epoch(&self) -> Epoch {
        self.row.next_epoch
    }

    /// The number that an activation gets if the device claims to know epoch `claimed`.
    #[must_use]
    pub fn epoch_for_activation(&self, claimed: Epoch) -> Epoch {
        epoch_after(self.row.next_epoch, claimed)
    }

    /// The epochs that are kept: current, pending, then superseded from the latest on.
    pub fn epochs(&self) -> impl Iterator<Item = EpochView<'a>> + use<'a> {
        self.record.sessions().flat_map(Session::all).map(EpochView::of)
    }

    #[must_use]
    pub fn epoch_view(&self, epoch: Epoch) -> Option<EpochView<'a>> {
        self.record.sessions().find_map(|session| session.find(epoch)).map(EpochView::of)
    }

    /// The grant to send again if this resume is a retry; `None` if the resume is new.
    #[must_use]
    pub fn resumed_before(&self, from_epoch: Epoch, client_nonce: &[u8; 16]) -> Option<Box<Grant>> {
        let link =
            self.record.sessions().find_map(|session| session.resumed_before(from_epoch, client_nonce))?;
        Some(self.state.grant(self.handle, link))
    }

    /// The grant to send again for the activation with this transcript; `None` if the activation is new, or its epoch
    /// is no longer kept.
    #[must_use]
    pub fn activated_before(&self, transcript: &[u8]) -> Option<Box<Grant>> {
        let link = self.record.activated_before(&Sha256::digest(transcript).into())?;
        Some(self.state.grant(self.handle, link))
    }

    /// The digest of the network from which the device connected last; zero if unknown.
    #[must_use]
    pub fn address(&self) -> &'a [u8; 8] {
        self.row.places.here()
    }

    /// The source of the latest message in the current epoch.
    #[must_use]
    pub fn source(&self) -> Option<&'a SourceId> {
        self.state.sources.get(self.row.source).map(|source| &source.name)
    }

    /// The region of its latest message.
    #[must_use]
    pub fn region(&self) -> Option<&'a str> {
        self.source()?.region()
    }

    #[must_use]
    pub fn firmware(&self) -> u32 {
        self.row.firmware
    }

    #[must_use]
    pub fn condition(&self) -> u8 {
        self.row.condition
    }

    #[must_use]
    pub fn license(&self) -> Option<LicenseId> {
        let license = self.state.licenses.get(self.record.license?)?;
        self.state.codes.get(license.code).map(|code| license_id(&code.digest))
    }

    /// The counter of its latest license token; 0 if it is not entitled to one.
    #[must_use]
    pub fn lease(&self) -> u32 {
        self.state.license_at(self.handle).filter(|_| self.is_licensed()).map_or(0, |license| license.leases)
    }

    /// The customer or order reference of its license, as an operator entered it.
    #[must_use]
    pub fn reference(&self) -> Option<&'a str> {
        let license = self.state.licenses.get(self.record.license?)?;
        self.state.references.get(license.code)
    }

    /// Whether it has a license that has not ended, regardless of the device's state. If so, actions against it affect
    /// a customer.
    #[must_use]
    pub fn has_customer(&self) -> bool {
        self.state.has_customer(self.handle)
    }

    /// Whether the device is served now: it has an active license and is not restricted.
    #[must_use]
    pub fn is_licensed(&self) -> bool {
        let is_served = matches!(self.legitimacy(), Legitimacy::Legitimate | Legitimacy::Suspect);
        is_served && self.row.has(marks::LICENSED)
    }

    #[must_use]
    pub fn directive(&self) -> Option<DirectiveView> {
        self.record.directive()
    }

    /// The interval that the device is granted now, in milliseconds.
    #[must_use]
    pub fn interval_millis(&self) -> u32 {
        self.state.interval_of(self.handle)
    }

    #[must_use]
    pub fn last_heard(&self) -> Timestamp {
        self.row.last_heard
    }

    /// Whether it has connected before, is neither revoked nor retired, and has missed three heartbeats.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.state.is_silent(self.handle, self.row)
    }

    #[must_use]
    pub fn heartbeats(&self) -> u64 {
        self.row.heartbeats
    }

    /// The label on the terminal's housing, as an operator entered it.
    #[must_use]
    pub fn label(&self) -> Option<&'a str> {
        self.state.labels.get(self.slot())
    }

    /// When its legitimacy, license, service, flags, label, source or firmware changed last, if that is known.
    #[must_use]
    pub fn changed_at(&self) -> Option<Timestamp> {
        let changes = &self.state.additions.last_changes;
        let changed =
            changes.all.max(changes.devices.get(self.slot())).max(changes.bans.get(self.row.source));
        // A ban at the auth callout no longer applies once the device's messages arrive through another connection.
        let is_elsewhere =
            self.source().is_some_and(|source| !source.is_gate() && source.at_gate().is_none());
        let bans = &self.state.bans;
        let has_got_past =
            is_elsewhere && bans.iter().next().is_some() && bans.has_at_gate(&self.id().to_string());
        (!legacy::omits_change_times(self.state)).then_some(if has_got_past {
            changed.max(self.last_heard())
        } else {
            changed
        })
    }

    /// Flags of this device, cleared ones included.
    pub fn flags(&self) -> impl Iterator<Item = &'a Flag> + use<'a> {
        self.state.flags_of(&FlagSubject::Device(self.id()))
    }

    #[must_use]
    pub fn summary(&self) -> DeviceSummary {
        let (factory, session) = (&self.record.factory, &self.record.session);
        DeviceSummary {
            device: factory.device,
            slot: self.slot(),
            lot: factory.lot,
            station: factory.station,
            unit: factory.unit,
            record: factory.record,
            burned_at: factory.burned_at,
            imported: factory.imported,
            legitimacy: self.row.legitimacy,
            epoch: self.row.epoch,
            pending: session.pending.iter().map(|link| link.epoch).collect(),
            superseded: session.superseded.iter().map(|old| old.link.epoch).collect(),
            suite: session.current.as_ref().map(|link| link.suite),
            source: self.source().cloned(),
            license: self.license(),
            firmware: self.row.firmware,
            boot_count: self.row.boot_count,
            condition: self.row.condition,
            heartbeats: self.row.heartbeats,
            spooled: self.record.spooled,
            last_heard: self.row.last_heard,
            directive: self.directive(),
            flags: self.flags().filter(|flag| flag.cleared.is_none()).map(|flag| flag.id).collect(),
            label: self.label().map(ToOwned::to_owned),
            service: Some(self.service()),
            changed_at: self.changed_at(),
        }
    }
}

impl<'a> EpochView<'a> {
    /// The wrapped resumption secret.
    #[must_use]
    pub fn resumption(&self) -> Wrapped {
        self.resumption.into()
    }

    fn of(standing: EpochState<'a>) -> Self {
        let link: &'a Link = standing.link();
        EpochView {
            epoch: link.epoch,
            standing: match standing {
                EpochState::Current(_) => EpochStatus::Current,
                EpochState::Pending(_) => EpochStatus::Pending,
                EpochState::Superseded(_) => EpochStatus::Superseded,
            },
            suite: link.suite,
            generation: link.generation,
            server_nonce: &link.server_nonce,
            client_nonce: match &link.origin {
                Origin::Resume(nonce) => Some(nonce),
                Origin::Activation(_) => None,
            },
            parent: link.parent,
            abilities: link.abilities,
            resumption: &link.resumption,
        }
    }
}
