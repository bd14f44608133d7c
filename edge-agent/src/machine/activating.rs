//! The phase that waits for the sealed reply to an activation or a re-key. A re-key is an activation without a code.
//!
//! Before the first transmission, the agent writes the sealed activation and the exporter secret to flash, but never
//! the plaintext code (protocol.md rule 18). It resends the same sealed bytes until a sealed reply arrives, and only
//! replaces the accompanying ticket when that expires. The customer therefore does not have to reenter the code after a
//! long outage or a power cut.

use super::awaiting_code::AwaitingCode;
use super::backoff::full_jitter;
use super::beating::{Beating, SessionGrant};
use super::core::{Core, World};
use super::effects::{AgentEvent, RequestId, SessionOrigin, TransmitKind};
use super::exchange::Exchange;
use super::hello::{Hello, Purpose};
use super::phase::Phase;
use super::plan;
use super::saved::SavedActivation;
use super::session;
use events::ids::LogIndex;
use events::license::ActivationCode;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use protocol::envelope::activation::key_set_of;
use protocol::envelope::answer::GrantBody;
use protocol::envelope::{
    ActivationBody, Answer, ExporterSecret, PreparedActivation, Ticket, after_activation,
    open_activation_answer, seal_activation,
};

#[derive(Debug)]
pub(super) struct Activating {
    exchange: Exchange,
    exporter: ExporterSecret,
}

impl Activating {
    /// Seals a new activation. It replaces an earlier one that was never answered.
    pub fn seal(
        code: Option<ActivationCode>,
        ticket: &Ticket,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let has_code = code.is_some();
        core.trust.sealed_code = code.clone().filter(|_| core.reads_bundles());
        core.trust.mark_announced();
        let Some(prepared) = seal(code, ticket, core, world) else {
            core.events
                .push_back(AgentEvent::CommandRefused { why: "the pinned cluster key is not a P-384 point" });
            return AwaitingCode::start(core, world);
        };
        core.activation_sealed = Some(world.now.monotonic_millis);
        core.saved.activation = Some(SavedActivation {
            message: prepared.message.clone(),
            exporter: prepared.exporter.as_bytes().to_vec().into(),
            boot: core.boot,
            has_code,
            offered: core.settings.offered,
            directive: if has_code {
                DirectiveId::default()
            } else {
                std::mem::take(&mut core.rekey_directive)
            },
        });
        if has_code || core.key_change_in().is_none() {
            core.rekey_tickets = 0;
        }
        if !has_code {
            core.saved.rekeyed_at = world.now.wall;
        }
        Activating::transmit(prepared, 0, core, world)
    }

    /// Resends the activation that is stored on flash, unchanged.
    pub fn again(
        saved: &SavedActivation,
        delay: u64,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Option<Phase> {
        let prepared = prepared(saved)?;
        Some(Activating::transmit(prepared, delay, core, world))
    }

    /// Resends the activation that is stored on flash, with a fresh ticket.
    pub fn refresh(ticket: &Ticket, core: &mut Core, world: &mut World<'_>) -> Phase {
        let identity = core.check.identity.as_ref();
        let renewed = identity.zip(core.saved.activation.as_ref()).and_then(|(identity, saved)| {
            prepared(saved)?.with_ticket(&identity.pre_shared_key, identity.device, ticket)
        });
        let Some(renewed) = renewed else {
            // The bytes on flash are not an activation, so the cluster could never answer them.
            core.saved.activation = None;
            core.must_persist();
            return plan::next(core, 0, world);
        };
        if let Some(saved) = &mut core.saved.activation {
            saved.message.clone_from(&renewed.message);
        }
        Activating::transmit(renewed, 0, core, world)
    }

    fn transmit(prepared: PreparedActivation, delay: u64, core: &mut Core, world: &mut World<'_>) -> Phase {
        core.must_persist();
        let mut exchange = core.exchange(TransmitKind::Activation, prepared.message, delay, world.now);
        core.transmit(&mut exchange, world);
        Phase::Activating(Activating { exchange, exporter: prepared.exporter })
    }

    pub fn due(&self) -> u64 {
        self.exchange.due()
    }

    pub fn handle_timeout(mut self, core: &mut Core, world: &mut World<'_>) -> Phase {
        if self.exchange.outlives_ticket(world.now, &core.settings) {
            return renew(0, core, world);
        }
        core.transmit(&mut self.exchange, world);
        Phase::Activating(self)
    }

    pub fn handle_reply(
        mut self,
        request: RequestId,
        bytes: &[u8],
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        if request != self.exchange.request {
            return Phase::Activating(self);
        }
        match open_activation_answer(&self.exporter, &self.exchange.bytes, bytes) {
            Ok((index, Answer::Granted(grant))) => self.handle_grant(index, &grant, core, world),
            Ok((_, Answer::Refused(reason))) => self.handle_refusal(reason, core, world),
            Err(_) => match core.hint(bytes, &mut self.exchange, world) {
                Some(RejectionReason::TicketRefused) => {
                    let wait = self.exchange.due().saturating_sub(world.now.monotonic_millis);
                    let wait = wait.max(core.back_off_tickets(world));
                    renew(wait, core, world)
                }
                Some(_) | None => Phase::Activating(self),
            },
        }
    }

    fn handle_grant(
        self,
        index: LogIndex,
        grant: &GrantBody,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let Some(saved) = core.saved.activation.take() else { return plan::next(core, 0, world) };
        let Ok(binding) = session::binding(grant, saved.offered, core.saved.device) else {
            return final_refusal(RejectionReason::Downgrade, saved.has_code, core, world);
        };
        let secret = after_activation(&self.exporter, &grant.server_nonce, &binding);
        let origin = if saved.has_code { SessionOrigin::Activation } else { SessionOrigin::Rekey };
        let has_time = core.correct_time(grant, core.activation_sealed);
        let has_moved = core.enter_key_set(&saved.message);
        session::take_grant(grant, &secret, origin, core, world);
        core.count_obeyed(saved.directive, OperationKind::Rekey);
        // An earlier boot may have sealed a different hardware fingerprint.
        if saved.boot == core.boot {
            core.parts_were_told();
        }
        if saved.has_code {
            core.code_was_taken();
        }
        if saved.has_code && core.saved.current.is_some() {
            // Only the new epoch proves that the code was entered here. If the flash loses the later writes, a resume
            // from the earlier session would make the owner look like a copy.
            core.mark_epoch_used(grant.epoch);
        }
        if saved.boot != core.boot || !has_time {
            // An earlier boot sealed this activation, and may have sent heartbeats in this epoch before the grant was
            // lost from flash. This boot therefore needs a new epoch (protocol.md rule 8).
            return plan::next(core, 0, world);
        }
        let keys = session::keys(&secret, &binding);
        let interval_millis = grant.interval_millis;
        let granted = SessionGrant { epoch: grant.epoch, keys, index, interval_millis };
        let beating = Beating::start(granted, world);
        // The first heartbeat supersedes the sessions of the previous key set.
        Phase::Beating(Box::new(if has_moved { beating.without_delay(world.now) } else { beating }))
    }

    /// Handles a sealed, and therefore authentic, refusal.
    fn handle_refusal(mut self, reason: RejectionReason, core: &mut Core, world: &mut World<'_>) -> Phase {
        match reason {
            RejectionReason::CodeRefused
            | RejectionReason::NotLicensed
            | RejectionReason::NotAuthentic
            | RejectionReason::Malformed
            | RejectionReason::Downgrade
            | RejectionReason::Replayed => {
                let Some(saved) = core.saved.activation.take() else { return plan::next(core, 0, world) };
                core.must_persist();
                core.count_obeyed(saved.directive, OperationKind::Rekey);
                final_refusal(reason, saved.has_code, core, world)
            }
            RejectionReason::TicketRefused => {
                let wait = core.back_off_tickets(world);
                renew(wait, core, world)
            }
            RejectionReason::EpochStale => self.outlived(core, world),
            RejectionReason::RateExceeded if may_wait(core) => {
                core.refusals.rekey_was_limited = core.refusals.count > 0;
                core.settle_restore();
                plan::rekey_later(core, world)
            }
            RejectionReason::RateExceeded
            | RejectionReason::ReplySubject
            | RejectionReason::Oversized
            | RejectionReason::Unavailable => {
                self.exchange.back_off(0, core.rest_after(reason), world.now, &core.settings, world.rng);
                Phase::Activating(self)
            }
        }
    }
}

impl Activating {
    /// Handles an activation that the cluster granted earlier, and whose epoch is superseded: the grant was lost from
    /// flash. The device is licensed, so it needs no code.
    fn outlived(self, core: &mut Core, world: &mut World<'_>) -> Phase {
        core.saved.activation = None;
        core.must_persist();
        // After a theft, the cluster also refuses an activation in this way if its ticket was replaced.
        let code = core.trust.sealed_code.take().filter(|_| core.trust.revoked_through > 0);
        if let Some(purpose) = code.map(Purpose::Activate).or(core.key_change_in().map(|_| Purpose::Rekey)) {
            let delay = core.back_off_tickets(world);
            return Phase::Hello(Hello::start(purpose, core, delay, world));
        }
        if core.saved.newest_session().is_some() || !core.check.is_full() {
            return plan::next(core, 0, world);
        }
        core.events.push_back(AgentEvent::StartedOver {
            why: "the epoch of this activation was superseded: re-keying",
        });
        let delay = full_jitter(&core.settings, self.exchange.attempts, world.rng);
        Phase::Hello(Hello::start(Purpose::Rekey, core, delay, world))
    }
}

/// Requests a fresh ticket to resend the same sealed bytes with. After a few tickets without a sealed reply, the agent
/// postpones a re-key and continues with the session on flash.
fn renew(wait: u64, core: &mut Core, world: &mut World<'_>) -> Phase {
    core.rekey_tickets = core.rekey_tickets.saturating_add(1);
    if core.rekey_tickets >= core.settings.tickets_per_rekey && may_wait(core) {
        return plan::rekey_later(core, world);
    }
    // The re-key to a new key set must be signed over its ticket. A code for the old set, which may be retired, must not
    // block that re-key forever.
    let is_exhausted = core.rekey_tickets >= core.settings.tickets_per_rekey;
    let is_obsolete = |pending: &SavedActivation| {
        !pending.has_code || is_exhausted && key_set_of(&pending.message) != Some(core.cluster.cluster_key.id)
    };
    if core.key_change_in().is_some() && core.saved.activation.as_ref().is_some_and(is_obsolete) {
        return Phase::Hello(Hello::start(Purpose::Rekey, core, wait, world));
    }
    Phase::Hello(Hello::start(Purpose::Refresh, core, wait, world))
}

/// Whether this is a re-key, and the agent could continue with a session on flash.
fn may_wait(core: &Core) -> bool {
    let is_rekey = core.saved.activation.as_ref().is_some_and(|activation| !activation.has_code);
    is_rekey && core.saved.newest_session().is_some()
}

/// Ends the activation. The agent continues with the session on flash, if there is one.
fn final_refusal(reason: RejectionReason, has_code: bool, core: &mut Core, world: &mut World<'_>) -> Phase {
    core.must_persist();
    if core.lacks_hardware_key() {
        // The request passed signature verification.
        core.show_service(None);
    }
    core.rekey_due = None;
    core.rekey_owed = false;
    core.trust.sealed_code = None;
    if !has_code {
        core.abandon_key_change(reason == RejectionReason::NotLicensed);
        core.parts_were_told();
    }
    let has_lost_sessions = std::mem::take(&mut core.refusals).prove_loss();
    let needs_code = !has_code && reason == RejectionReason::NotLicensed;
    if !has_code && core.settle_restore() && needs_code {
        core.lose_activation();
    } else if needs_code && has_lost_sessions {
        core.await_code();
    }
    if has_code {
        core.events.push_back(AgentEvent::ActivationRefused { reason });
    } else {
        core.events.push_back(AgentEvent::RekeyRefused { reason });
    }
    plan::next(core, 0, world)
}

fn prepared(saved: &SavedActivation) -> Option<PreparedActivation> {
    let exporter = ExporterSecret::try_from(saved.exporter.as_slice()).ok()?;
    Some(PreparedActivation { message: saved.message.clone(), exporter })
}

fn seal(
    code: Option<ActivationCode>,
    ticket: &Ticket,
    core: &Core,
    world: &mut World<'_>,
) -> Option<PreparedActivation> {
    let identity = core.check.identity.as_ref()?;
    let mut random = [0; 16];
    world.rng.fill_bytes(&mut random);
    let random = ActivationBody::random_over(ticket, random);
    let body = ActivationBody {
        code,
        record: core.check.record,
        random,
        boot: core.boot,
        boot_count: core.saved.boot_count,
        firmware: core.settings.firmware,
        epoch_claimed: core.saved.epoch_highest,
        components: identity.components.clone(),
    };
    let (key, pre_shared, offered) = (&identity.key, &identity.pre_shared_key, core.offered());
    seal_activation(&mut world.rng, key, pre_shared, &core.cluster, offered, ticket, &body).ok()
}
