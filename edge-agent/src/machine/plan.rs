//! Chooses the next phase from the state on flash. This is the only module that decides how a session begins.
//!
//! ```text
//! boot check without key ───────────▶ Reporting; AwaitingHardware if the only cause is unreadable hardware
//! sealed activation on flash ───────▶ Activating (the same bytes)
//! a session on flash ───────────────▶ Hello → Resuming; if repeatedly refused → Hello → Activating (re-key)
//! neither, first time in this boot ─▶ Hello → Activating (re-key), which recovers a licensed device's lost state
//! neither, after a restore ─────────▶ the screen asks for the code; a re-key every few minutes
//! neither ──────────────────────────▶ AwaitingCode; a re-key if its status shows a license
//! ```

use super::activating::Activating;
use super::awaiting_code::AwaitingCode;
use super::backoff::{below, full_jitter};
use super::core::{Core, World};
use super::effects::AgentEvent;
use super::hello::{Hello, Purpose};
use super::phase::Phase;
use super::reporting::Reporting;
use super::saved::SavedState;

/// Few terminals lose their activation, and the cluster does not count these refusals against them.
const LOST_ACTIVATION_RETRY_MILLIS: u64 = 120_000;
/// A copy can use up the device's re-keys. Binding the owner's hardware key allows another, so such a terminal keeps asking.
const LOCKED_OUT_RETRY_MILLIS: u64 = 40_000;

/// The pause between two re-keys, if this terminal has a hardware key and is locked out.
fn locked_out_retry(core: &Core) -> Option<u64> {
    let is_locked_out = is_session_lost(core) || core.refusals.rekey_was_limited;
    (core.settings.has_hardware_key && is_locked_out)
        .then_some(LOCKED_OUT_RETRY_MILLIS.min(core.settings.backoff_max))
}

fn is_session_lost(core: &Core) -> bool {
    core.refusals.prove_loss() && !core.distrusts_pre_shared_key()
}

/// Returns the next phase, whose first request is sent in `delay` milliseconds.
pub(super) fn next(core: &mut Core, delay: u64, world: &mut World<'_>) -> Phase {
    let may_redeem = core.may_redeem();
    if core.check.identity.is_none() {
        return report(core, world);
    }
    let pending = core.saved.activation.clone().filter(|activation| may_redeem || !activation.has_code);
    if let Some(phase) = pending.and_then(|activation| Activating::again(&activation, delay, core, world)) {
        return phase;
    }
    if core.saved.newest_session().is_some() {
        return Phase::Hello(Hello::start(Purpose::Resume, core, delay, world));
    }
    if !core.check.is_full() {
        return report(core, world);
    }
    if let Some(wait) = core.key_change_in() {
        core.rekey_tried_blank = true;
        return Phase::Hello(Hello::start(Purpose::Rekey, core, wait.max(delay), world));
    }
    if !core.rekey_tried_blank {
        core.rekey_tried_blank = true;
        return Phase::Hello(Hello::start(Purpose::Rekey, core, delay, world));
    }
    if core.saved.has_lost_activation() {
        // An operator may give the license back, or restore again from a later backup.
        let wait = LOST_ACTIVATION_RETRY_MILLIS + below(LOST_ACTIVATION_RETRY_MILLIS, world.rng);
        return Phase::Hello(Hello::start(Purpose::Rekey, core, wait, world));
    }
    if !core.distrusts_pre_shared_key() {
        core.events.push_back(AgentEvent::CodeNeeded);
    }
    AwaitingCode::start(core, world)
}

/// Reports a failed boot check. Only hardware that was read and differs is evidence, so for unreadable hardware the
/// agent waits while the shell reads it again.
fn report(core: &mut Core, world: &mut World<'_>) -> Phase {
    if core.check.awaits_hardware() {
        return Phase::AwaitingHardware;
    }
    Phase::Reporting(Reporting::start(core, world))
}

/// A resume was refused although its ticket was fresh. After a few such refusals the sessions on flash are useless,
/// and the agent re-keys, with jitter and at most once an hour (protocol.md rule 6). Until then it tries again.
pub(super) fn after_refused_resume(
    core: &mut Core,
    sealed: bool,
    retry_after: u64,
    world: &mut World<'_>,
) -> Phase {
    core.refusals.add(sealed, world.now);
    let retry = locked_out_retry(core);
    let delay = retry_after
        + full_jitter(&core.settings, core.refusals.count, world.rng).min(retry.unwrap_or(u64::MAX) / 2);
    if let Some(wait) = core.restore_rekey_in(world) {
        core.events.push_back(AgentEvent::StartedOver {
            why: "the restored cluster has lost the session: re-keying",
        });
        return Phase::Hello(Hello::start(Purpose::Rekey, core, wait.max(delay), world));
    }
    if core.hurry_key_change() {
        return Phase::Hello(Hello::start(Purpose::Rekey, core, delay, world));
    }
    let is_lost = is_session_lost(core);
    if is_lost {
        core.refusals.lost_since.get_or_insert(world.now.monotonic_millis);
    }
    if !(is_lost || retry.is_some() || core.refusals.are_enough(world.now, &core.settings))
        || !core.may_rekey()
    {
        return Phase::Hello(Hello::start(Purpose::Resume, core, delay, world));
    }
    // Lost sessions need no jitter, because few terminals lose them at the same time unless the cluster was restored.
    // The cluster enforces the cooldown, which support can lift.
    let due = core.rekey_due.unwrap_or_else(|| match is_lost {
        true => world.now.monotonic_millis,
        false => own_rekey_due(core, world),
    });
    let due = retry.map_or(due, |pause| due.min(world.now.monotonic_millis + pause));
    core.rekey_due = Some(due);
    if world.now.monotonic_millis < due {
        return Phase::Hello(Hello::start(Purpose::Resume, core, delay, world));
    }
    core.events.push_back(AgentEvent::StartedOver { why: "several resumes were refused: re-keying" });
    Phase::Hello(Hello::start(Purpose::Rekey, core, 0, world))
}

/// Postpones a re-key that got no reply or came too early. The agent continues with the session on flash, and retries
/// in about an hour. The cluster may be unable to decrypt the re-key, because its key was retired or its own secrets
/// are damaged.
pub(super) fn rekey_later(core: &mut Core, world: &mut World<'_>) -> Phase {
    core.saved.activation = None;
    core.must_persist();
    core.schedule_key_change(core.settings.rekey_interval);
    if core.restore.is_some() {
        // The next refused resume leads to another re-key.
        return next(core, 0, world);
    }
    // If this re-key answered a challenge, the next verdict asks for it again.
    core.rekey_owed = !std::mem::take(&mut core.proving.is_under_way);
    core.rekey_tickets = 0;
    let jitter = below(core.settings.rekey_jitter, world.rng);
    core.rekey_due = Some(world.now.monotonic_millis + core.settings.rekey_interval + jitter);
    core.events.push_back(AgentEvent::StartedOver {
        why: "the re-key is delayed: continuing with the stored session",
    });
    next(core, 0, world)
}

/// When the agent may next initiate a re-key, in monotonic milliseconds.
pub(super) fn own_rekey_due(core: &Core, world: &mut World<'_>) -> u64 {
    let rest = rekey_rest(core.settings.rekey_interval, &core.saved, world);
    world.now.monotonic_millis + rest + below(core.settings.rekey_jitter, world.rng)
}

/// The remaining cooldown after the last re-key. If the wall clock went back, the elapsed time is unknown, so there is
/// no cooldown, but the jitter still applies.
fn rekey_rest(interval: u64, saved: &SavedState, world: &World<'_>) -> u64 {
    if world.now.wall < saved.rekeyed_at {
        return 0;
    }
    interval.saturating_sub(world.now.wall.millis_since(saved.rekeyed_at))
}
