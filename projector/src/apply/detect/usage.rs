//! Usage reports of authorizers. The reports of all authorizers about one device are joined into at most one signal for
//! each kind and window, so that a rule means the same for any number of authorizers.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Detail, SharingReason, Signal, SignalKind};
use crate::state::handle::DeviceHandle;
use crate::state::networks::Network;
use crate::state::usage::UsageRecord;
use events::ids::AddressDigest;
use events::limits::{USAGE_ENTRIES_MAX, USAGE_WINDOW_SECONDS_MAX};
use events::time::{MINUTE_MILLIS, Timestamp};
use events::vocabulary::UsageReported;
use events::vocabulary::authorizer::{UsageEntry, UsageKind};

/// The shortest time between two signals of one kind about one device, in milliseconds.
fn signal_gap(entry: &UsageEntry, window_seconds: u32) -> u64 {
    // A little less than a window, because reports do not arrive exactly on time.
    let window = u64::from(window_seconds) * 750;
    match entry.kind {
        UsageKind::RateLimited
        | UsageKind::TooManySessions
        | UsageKind::ManyNetworks
        | UsageKind::OverShare => window,
        UsageKind::WithoutHeartbeats if entry.elsewhere => 5 * window,
        UsageKind::WithoutHeartbeats => 60 * MINUTE_MILLIS,
        UsageKind::OutdatedToken => 10 * MINUTE_MILLIS,
        UsageKind::CrowdedAddress => 8 * 60 * MINUTE_MILLIS,
    }
}

impl WorkingState {
    /// Whether this entry would give a signal now.
    pub(crate) fn is_signal_due(
        &self,
        handle: DeviceHandle,
        entry: &UsageEntry,
        window_seconds: u32,
    ) -> bool {
        let mut known = self.record(handle).incidents.usage.iter();
        known.find(|usage| usage.kind == entry.kind).is_none_or(|usage| {
            self.stamp.millis_since(usage.signalled_at) >= signal_gap(entry, window_seconds)
        })
    }

    /// Whether a token that has lost no decision is refused at a home. The terminal that sends the heartbeats, and whose
    /// token has superseded this one, may be a copy.
    pub(crate) fn is_locked_out_at_home(
        &self,
        handle: DeviceHandle,
        lease: u32,
        address: AddressDigest,
    ) -> bool {
        self.license_at(handle).is_some_and(|it| (it.floor.to_continue..it.floor.to_open).contains(&lease))
            && self.is_home(handle, address.as_bytes())
    }

    /// The latest lease that the device is known to hold, and when it was granted, provided that only one terminal uses
    /// the identity.
    pub(crate) fn held_lease(&self, handle: DeviceHandle) -> Option<(u32, Timestamp)> {
        if self.is_disputed(handle) {
            return None;
        }
        let record = self.record(handle);
        (record.license.is_some() && record.held.license == record.license)
            .then_some((record.held.lease, record.held.given))
    }
}

impl Step<'_> {
    pub(crate) fn usage_reported(&mut self, event: &UsageReported) -> Outcome {
        let is_bounded = event.entries.len() <= USAGE_ENTRIES_MAX
            && (1..=USAGE_WINDOW_SECONDS_MAX).contains(&event.window_seconds);
        if !is_bounded || legacy::refuses_usage_reports(self.state) {
            return Outcome::Declined(Decline::Malformed);
        }
        // A thief can issue access tokens in any device's name.
        if self.state.additions.keys.ticket_keys.accepts_stolen() {
            return Outcome::Accepted;
        }
        for entry in &event.entries {
            if let Some(handle) = self.state.handle_of(&entry.device) {
                self.take_usage(handle, entry, event.window_seconds);
            }
        }
        Outcome::Accepted
    }

    fn take_usage(&mut self, handle: DeviceHandle, entry: &UsageEntry, window_seconds: u32) {
        let Some(floor) = self.state.license_at(handle).map(|license| license.floor) else { return };
        // The owner must not be blamed if copies use a token that is now rejected.
        if entry.kind != UsageKind::OutdatedToken && entry.lease < floor.to_continue {
            return;
        }
        if entry.kind == UsageKind::OutdatedToken
            && self.state.is_locked_out_at_home(handle, entry.lease, entry.address)
        {
            return self.change_floor(handle, |floor| floor.to_open = entry.lease);
        }
        let is_at_home = self.state.is_home(handle, entry.address.as_bytes());
        let may_be_copy = self.state.has_home(handle) && !is_at_home;
        // The dispute deals with what the copies do.
        let is_of_dispute = match entry.kind {
            UsageKind::TooManySessions => true,
            // Only confinement stops a shared access token, and it costs the owner nothing.
            UsageKind::ManyNetworks => !self.state.may_be_confined(handle),
            UsageKind::RateLimited | UsageKind::OverShare => may_be_copy,
            UsageKind::WithoutHeartbeats | UsageKind::OutdatedToken | UsageKind::CrowdedAddress => false,
        };
        if is_of_dispute && self.state.follows_evidence(handle) {
            return;
        }
        let Some(amount) = self.join_usage(handle, entry, window_seconds) else { return };
        self.recover_lease_counter(handle, entry.lease);
        let (kind, reason) = match entry.kind {
            UsageKind::RateLimited => {
                // A copy that sends no heartbeats loses its token before its flood can restrict the device.
                if may_be_copy && floor.awaited == 0 && !self.state.is_disputed(handle) {
                    self.supersede_when_renewed(handle);
                }
                (SignalKind::ServiceRateLimited, None)
            }
            UsageKind::OverShare => (SignalKind::ServiceOverShare, None),
            UsageKind::TooManySessions => (SignalKind::ServiceShared, Some(SharingReason::Sessions)),
            UsageKind::ManyNetworks => (SignalKind::ServiceShared, Some(SharingReason::Networks)),
            UsageKind::WithoutHeartbeats => (SignalKind::ServiceWithoutHeartbeats, None),
            UsageKind::OutdatedToken => {
                if let Some((held, _)) = self.state.held_lease(handle).filter(|(held, _)| entry.lease < *held)
                    && !self.state.has_equal_rival(handle)
                    && !is_at_home
                {
                    self.change_floor(handle, |floor| floor.to_open = floor.to_open.max(held));
                }
                (SignalKind::ServiceOutdatedToken, None)
            }
            UsageKind::CrowdedAddress => {
                // A real terminal fetches the new token with its next heartbeat. A copy that sends none cannot.
                if !self.state.is_disputed(handle) {
                    self.supersede_when_renewed(handle);
                }
                (SignalKind::ServiceCrowdedAddress, None)
            }
        };
        self.signal(Signal {
            amount: Some(amount),
            address: Some(entry.address).filter(|address| *address.as_bytes() != Network::default()),
            elsewhere: entry.elsewhere,
            detail: reason.map(Detail::Sharing),
            ..Signal::of_device(kind, entry.device)
        });
    }

    /// Adds the entry to the device's record. Returns the amount of a signal, if one is due.
    fn join_usage(&mut self, handle: DeviceHandle, entry: &UsageEntry, window_seconds: u32) -> Option<u32> {
        let (now, is_due) = (self.now, self.state.is_signal_due(handle, entry, window_seconds));
        let usage = &mut self.state.record_mut(handle).incidents.usage;
        if usage.iter().all(|known| known.kind != entry.kind) {
            let (kind, never) = (entry.kind, Timestamp::ZERO);
            usage.push(UsageRecord {
                kind,
                reports: 0,
                last: never,
                amount: 0,
                signalled_at: never,
                pending: 0,
            });
        }
        let usage = usage.iter_mut().find(|known| known.kind == entry.kind)?;
        let is_recent = now.millis_since(usage.last) < 2_000 * u64::from(window_seconds);
        let before = if is_recent { usage.pending } else { 0 };
        usage.pending = match entry.kind {
            // Each authorizer sees only some of the requests.
            UsageKind::RateLimited | UsageKind::TooManySessions | UsageKind::OverShare => {
                before.saturating_add(entry.amount.saturating_mul(60).div_ceil(window_seconds))
            }
            _ => before.max(entry.amount),
        };
        (usage.reports, usage.last) = (usage.reports.saturating_add(1), now);
        is_due.then(|| {
            (usage.amount, usage.signalled_at) = (std::mem::take(&mut usage.pending), now);
            usage.amount
        })
    }
}
