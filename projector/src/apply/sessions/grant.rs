//! Derives the reply for a new or repeated grant from the state, so that every node sends the same reply.

use super::legacy;
use crate::apply::outcome::{Grant, LicenseGrant};
use crate::apply::working_state::WorkingState;
use crate::state::license::license_id;
use crate::state::row::Row;
use crate::state::session::{Link, Origin};
use crate::vocabulary::LicenseState;
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::shared::{Legitimacy, OperationKind};

const URGENT_INTERVAL_MILLIS: u32 = 2_000;

impl WorkingState {
    /// Reconstructs the lease that was granted at `given`. Returns `None` if the license is no longer active.
    pub(crate) fn lease_as_given(&self, slot: Slot, lease: u32, given: Timestamp) -> Option<LicenseGrant> {
        let license = self.license_at(slot)?;
        let code = self.codes.get(license.code)?;
        let plan = self.plan_of(license)?.clone();
        if license.state != LicenseState::Active || lease == 0 {
            return None;
        }
        let whole = given.plus_millis(u64::from(plan.lease_seconds) * 1000);
        let expires = license.service_ends();
        let lease_expires = if expires == Timestamp::ZERO { whole } else { whole.min(expires) };
        let license = license_id(&code.digest);
        Some(LicenseGrant { license, plan, expires, lease, lease_expires })
    }

    /// The interval within which a terminal sends the first heartbeat of a session. That heartbeat's verdict sets the
    /// regular interval. The first interval is short if authorizers refuse the terminal until it has seen that verdict,
    /// which requests a proof or announces a new token. It is also short for a terminal that re-keys to reconnect after
    /// a restore.
    fn first_interval(&self, slot: Slot, row: &Row, link: &Link) -> u32 {
        let must_prove =
            row.legitimacy == Legitimacy::Restricted && !self.answerable_usage_flags(slot).is_empty();
        let lacks_token = self.license_at(slot).is_some_and(|license| license.leases < license.floor.to_open);
        let usual = self.interval_in(slot, row);
        let is_returning = matches!(link.origin, Origin::Activation(_))
            && !legacy::keeps_interval_after_restore(self)
            && self.spoke_before_restore(slot);
        // The terminal may pin another key set than the one that signed its token.
        let must_rekey = self.additions.keys.key_sets.active > 1
            && self
                .records
                .get(slot)
                .and_then(|record| record.directive())
                .is_some_and(|it| it.kind == OperationKind::Rekey);
        // The copies of an identified owner play until a heartbeat shows that the new token has arrived.
        let stops_copies = (self.confirmed_owner(slot).is_some()
            || self.is_provisional(slot)
            || self.course(slot).is_enforced_by_person)
            && self.license_at(slot).is_some_and(|license| license.floor.awaited != 0);
        // The first heartbeat ties the grant's token to this terminal.
        let contest = self.records.get(slot).map(|record| &record.incidents.contest);
        let is_unlocated = contest.is_some_and(|contest| {
            let holder = self.holder_of(slot, link.epoch).and_then(|at| contest.holders.get(at));
            self.is_unlocated(slot, holder.map_or(&contest.evidence, |holder| &holder.evidence))
        });
        if stops_copies || is_unlocated || must_prove || lacks_token || is_returning || must_rekey {
            usual.min(URGENT_INTERVAL_MILLIS)
        } else {
            usual
        }
    }

    /// Builds the reply for the granted epoch `link`.
    pub(crate) fn grant(&self, slot: Slot, link: &Link) -> Option<Box<Grant>> {
        let ((row, _), record) = (self.speaker(slot, link.epoch)?, self.records.get(slot)?);
        let (from_epoch, client_nonce) = match link.origin {
            Origin::Resume(nonce) => (link.parent, Some(nonce)),
            Origin::Activation(_) => (0, None),
        };
        Some(Box::new(Grant {
            device: record.factory.device,
            slot,
            epoch: link.epoch,
            from_epoch,
            granted: link.granted,
            client_nonce,
            server_nonce: link.server_nonce,
            resumption: (&link.resumption).into(),
            suite: link.suite,
            generation: link.generation,
            interval_millis: self.first_interval(slot, row, link),
            legitimacy: row.legitimacy,
            license: self.lease_as_given(slot, link.lease, link.granted_at),
        }))
    }
}
