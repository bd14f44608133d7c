//! Stores a sealed grant as a session on flash, and derives the keys of a session from flash.

use super::core::{Core, Refusals, World};
use super::effects::{AgentEvent, SessionOrigin};
use super::license;
use super::saved::SavedSession;
use events::ids::DeviceId;
use events::spread::SPREAD_MILLIS_MAX;
use protocol::envelope::answer::GrantBody;
use protocol::envelope::session::EpochBinding;
use protocol::envelope::{ResumptionSecret, SessionKeys, SuiteSet};

/// The grant has a suite that this terminal did not offer. The agent refuses it, although it is sealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Downgrade;

/// The values that both sides include when they derive the new epoch's secret.
pub(super) fn binding(
    grant: &GrantBody,
    offered: SuiteSet,
    device: DeviceId,
) -> Result<EpochBinding, Downgrade> {
    if !offered.contains(grant.suite) {
        return Err(Downgrade);
    }
    Ok(EpochBinding { device, epoch: grant.epoch, offered, suite: grant.suite })
}

/// Stores the granted epoch as `next`, along with the rest of the grant. Nothing is sent before this is durable
/// (protocol.md rule 5).
pub(super) fn take_grant(
    grant: &GrantBody,
    secret: &ResumptionSecret,
    origin: SessionOrigin,
    core: &mut Core,
    world: &World<'_>,
) {
    if origin != SessionOrigin::Resume
        && let Some(spoken) = core.saved.next.take_if(|_| core.saved.next_spoken)
    {
        // The agent keeps the earlier session alongside the new key chain. If the cluster confirmed that session, its
        // parent is no longer useful.
        core.saved.keep(spoken);
    }
    if core.lacks_hardware_key() {
        core.show_service(None);
    }
    core.saved.code_asked &= !core.saved.has_lost_activation();
    core.saved.next_spoken = false;
    core.saved.next = Some(SavedSession {
        epoch: grant.epoch,
        suite: grant.suite,
        generation: grant.generation,
        resumption: secret.as_bytes().to_vec().into(),
    });
    core.saved.epoch_highest = core.saved.epoch_highest.max(grant.epoch);
    if origin != SessionOrigin::Resume && grant.license_token.is_some() {
        // The lease counter starts over with a new license.
        core.lease_asked = 0;
    }
    match &grant.license_token {
        Some(token) => license::receive(token, grant, core),
        // 0 means no change: the stored lease stays.
        None if grant.lease == 0 => {}
        None => core.saved.lease = grant.lease,
    }
    core.finish_key_change(grant.stamp);
    core.raise_time_floor(grant.stamp, world.now);
    core.learn_legitimacy(grant.legitimacy);
    core.refusals = Refusals::default();
    core.renews_until = 0;
    (core.ticket_refusals, core.rekeys_after_status) = (0, 0);
    core.settle_restore();
    if origin != SessionOrigin::Resume {
        core.rekey_owed = false;
    }
    core.rekey_due = core.rekey_due.filter(|_| core.rekey_owed);
    core.saved.spool.interval_millis = u64::from(grant.interval_millis);
    if let Some(spread) = grant.spread_millis {
        core.saved.spread_millis = spread.min(SPREAD_MILLIS_MAX);
    }
    core.must_persist();
    core.events.push_back(AgentEvent::Granted {
        epoch: grant.epoch,
        origin,
        suite: grant.suite,
        interval_millis: u64::from(grant.interval_millis),
    });
}

impl SavedSession {
    /// None if the bytes on flash are not a secret.
    pub fn secret(&self) -> Option<ResumptionSecret> {
        ResumptionSecret::try_from(self.resumption.as_slice()).ok()
    }
}

pub(super) fn keys(secret: &ResumptionSecret, binding: &EpochBinding) -> SessionKeys {
    secret.session_keys(binding.device, binding.epoch, binding.suite)
}
