//! Derives the reply for a new or repeated grant from the state, so that every node sends the same reply.

use super::legacy;
use crate::apply::outcome::{Grant, LicenseGrant};
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::license::license_id;
use crate::state::row::Row;
use crate::state::session::{Link, Origin};
use crate::vocabulary::LicenseState;
use events::ids::Epoch;
use events::time::Timestamp;
use events::vocabulary::shared::{Legitimacy, OperationKind};

const URGENT_INTERVAL_MILLIS: u32 = 2_000;

impl WorkingState {
    /// Reconstructs the lease that was granted at `given`. Returns `None` if the license is no longer active.
    pub(crate) fn lease_as_given(
        &self,
        handle: DeviceHandle,
        lease: u32,
        given: Timestamp,
    ) -> Option<LicenseGrant> {
        let license = self.license_at(handle)?;
        let code = self.codes.get(license.code)?;
        let plan = self.plan_of(license)?.clone();
        if license.state != LicenseState::Active || lease == 0 {
            return None;
        }
        // A terminal that stayed on during an outage knows the time that the leader still doubts.
        let start = given.plus_millis(self.additions.doubted_jump.by_millis);
        let whole = start.plus_millis(u64::from(plan.lease_seconds) * 1000);
        let expires = license.service_ends();
        let lease_expires = if expires == Timestamp::ZERO { whole } else { whole.min(expires) };
        let license = license_id(&code.digest);
        Some(LicenseGrant { license, plan, expires, lease, lease_expires })
    }

    /// The interval within which a terminal sends the first heartbeat of a session. That heartbeat's verdict sets the
    /// regular interval. The first interval is short if authorizers refuse the terminal until it has seen that verdict,
    /// which requests a proof or announces a new token. It is also short for a terminal that re-keys to reconnect after
    /// a restore.
    fn first_interval(&self, handle: DeviceHandle, row: &Row, link: &Link) -> u32 {
        let record = self.record(handle);
        let must_prove =
            row.legitimacy == Legitimacy::Restricted && !self.answerable_usage_flags(handle).is_empty();
        let lacks_token =
            self.license_at(handle).is_some_and(|license| license.leases < license.floor.to_open);
        let usual = self.interval_in(handle, row);
        let is_returning = matches!(link.origin, Origin::Activation(_))
            && !legacy::keeps_interval_after_restore(self)
            && self.spoke_before_restore(handle);
        // The terminal may pin another key set than the one that signed its token.
        let must_rekey = self.additions.keys.key_sets.active > 1
            && record.directive().is_some_and(|it| it.kind == OperationKind::Rekey);
        // The copies of an identified owner play until a heartbeat shows that the new token has arrived.
        let stops_copies = (self.confirmed_owner(handle).is_some()
            || self.is_provisional(handle)
            || self.course(handle).is_enforced_by_person)
            && self.license_at(handle).is_some_and(|license| license.floor.awaited != 0);
        // The first heartbeat ties the grant's token to this terminal.
        let dispute = &record.incidents.dispute;
        let holder = self.holder_of(handle, link.epoch).and_then(|at| dispute.holders.get(at));
        let is_unlocated =
            self.is_unlocated(handle, holder.map_or(&dispute.evidence, |holder| &holder.evidence));
        if stops_copies || is_unlocated || must_prove || lacks_token || is_returning || must_rekey {
            usual.min(URGENT_INTERVAL_MILLIS)
        } else {
            usual
        }
    }

    /// Builds the reply for the granted epoch `link`.
    pub(crate) fn grant(&self, handle: DeviceHandle, link: &Link) -> Box<Grant> {
        let (row, _) = self.speaker(handle, link.epoch);
        let (from_epoch, client_nonce) = match link.origin {
            Origin::Resume(nonce) => (link.parent, Some(nonce)),
            Origin::Activation(_) => (Epoch::NONE, None),
        };
        Box::new(Grant {
            device: self.device_at(handle),
            slot: handle.slot(),
            epoch: link.epoch,
            from_epoch,
            granted: link.granted,
            client_nonce,
            server_nonce: link.server_nonce,
            resumption: (&link.resumption).into(),
            suite: link.suite,
            generation: link.generation,
            interval_millis: self.first_interval(handle, row, link),
            legitimacy: row.legitimacy,
            license: self.lease_as_given(handle, link.lease, link.granted_at),
        })
    }
}
