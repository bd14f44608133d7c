//! Verifies, decrypts and validates an activation, on a P-384 thread.

use super::ActivationWaiter;
use super::gates::CheckedActivation;
use super::limits::{self, Allowance};
use crate::bus::Outgoing;
use crate::ingress::context::{IngressContext, SUITES_ALLOWED};
use events::identity::fingerprint::{Comparison, ComponentPolicy, compare};
use events::identity::key::PublicKey;
use events::ids::Slot;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::{RejectionReason, TamperReason};
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{ActivationLost, Event, TamperReported};
use projector::Projector;
use protocol::envelope::activation::key_set_of;
use protocol::envelope::{EnvelopeError, ReceivedActivation, VerifiedActivation};
use std::sync::Arc;

/// Decrypts and validates an activation, and then proposes or rejects it.
pub fn run(context: &Arc<IngressContext>, gated: CheckedActivation) {
    let span = gated.received.trace.as_ref().map(|trace| trace.admission());
    let entered = span.as_ref().map(tracing::Span::enter);
    let opened = open(context, &gated);
    let allowed = opened.as_ref().ok().filter(|(verified, _)| is_within_limit(context, &gated, verified));
    if gated.allowance == Allowance::Deferred
        && allowed.is_none_or(|(verified, _)| may_be_replayed(&gated, verified))
    {
        // The device's limit does not bound this work, so the source's must.
        context.failures.note(&gated.received, context.now_millis());
    }
    let is_allowed = allowed.is_some();
    let answers = match opened {
        Ok((verified, _)) if !is_allowed => {
            let refused = gated.received.refused(RejectionReason::RateExceeded);
            context.refuse_device(refused, verified.device).into_iter().collect()
        }
        Ok((verified, public_key)) => {
            drop(entered);
            judge(context, gated, verified, public_key)
        }
        Err(error) => context.refuse(gated.received.refused(error.reason())).into_iter().collect(),
    };
    for answer in answers {
        context.outbox.send_blocking(answer);
    }
}

fn open(
    context: &IngressContext,
    gated: &CheckedActivation,
) -> Result<(VerifiedActivation, PublicKey), EnvelopeError> {
    let public_key = PublicKey::from_bytes(&gated.public_key).map_err(|_| EnvelopeError::NotAuthentic)?;
    let parsed = ReceivedActivation::parse(&gated.received.payload)?;
    let verified = parsed
        .check_ticket(&context.ticket_key(parsed.ticket()), gated.generation, gated.stamp)?
        .check_mac(&gated.pre_shared)?
        .open_with(&context.engine, &context.keyring.current(), &public_key)?;
    Ok((verified, public_key))
}

fn is_within_limit(
    context: &IngressContext,
    gated: &CheckedActivation,
    verified: &VerifiedActivation,
) -> bool {
    let allowance = match gated.allowance {
        Allowance::Deferred if !may_be_replayed(gated, verified) => {
            limits::charge(context, gated.slot, verified.device)
        }
        allowance => allowance,
    };
    match allowance {
        Allowance::Granted | Allowance::Deferred => true,
        Allowance::OnlyOwnCode => has_own_code(context, gated.slot, verified),
        Allowance::Exceeded => false,
    }
}

/// The ticket and the MAC need only the pre-shared key.
fn may_be_replayed(gated: &CheckedActivation, verified: &VerifiedActivation) -> bool {
    gated.may_be_forged && !verified.body.is_signed_over(&verified.ticket)
}

/// Whether a possible replay predates the device's session, and redeems nothing.
fn is_outdated(projector: &Projector, waiter: &ActivationWaiter) -> bool {
    let Some(device) = projector.device(waiter.slot) else { return true };
    let VerifiedActivation { offered, transcript, body, .. } = &waiter.verified;
    // The oldest agents never sign over the ticket, and must still be able to recover from lost state.
    let cannot_be_fresh = offered.abilities() & ANSWERS_CHALLENGES == 0
        && key_set_of(transcript) >= device.trust().map(|trust| trust.key_set);
    device.is_past(body.epoch_claimed)
        && !cannot_be_fresh
        && !waiter.code.is_some_and(|code| projector.is_redeemable(&code))
}

fn has_own_code(context: &IngressContext, slot: Slot, verified: &VerifiedActivation) -> bool {
    let code = verified.body.code.as_ref().map(|code| context.keyring.current().code_digest(code));
    code.is_some_and(|code| {
        context.projector.read(|fold| fold.device(slot).is_some_and(|device| device.has_code(&code)))
    })
}

fn judge(
    context: &Arc<IngressContext>,
    gated: CheckedActivation,
    verified: VerifiedActivation,
    public_key: PublicKey,
) -> Vec<Outgoing> {
    let may_be_replayed = may_be_replayed(&gated, &verified);
    let CheckedActivation { received, first, slot, .. } = gated;
    let code = verified.body.code.as_ref().map(|code| context.keyring.current().code_digest(code));
    let login = context.login_network(slot, &received);
    let (applied, allowed, comparison) = context.projector.read(|fold| {
        let VerifiedActivation { body, transcript, .. } = &verified;
        let is_move = code.is_none()
            && fold
                .device(slot)
                .is_some_and(|device| device.moves_key_set(transcript, &body.boot, body.epoch_claimed));
        let allowed =
            if is_move { Ok(()) } else { fold.judge_activation(slot, code.as_ref(), &body.boot, transcript) };
        // The login is logged only together with the activation that follows it.
        let ends_cooldown = code.is_none()
            && allowed == Err(RejectionReason::RateExceeded)
            && login.is_some_and(|(network, _)| fold.login_ends_cooldown(slot, &network));
        (
            fold.applied(),
            if ends_cooldown { Ok(()) } else { allowed },
            compare_hardware(fold, slot, &verified),
        )
    });
    let suite = verified.offered.choose(SUITES_ALLOWED);
    let hardware_holds = comparison.passes;
    let waiter = ActivationWaiter {
        suite: suite.unwrap_or(SUITES_ALLOWED[0]),
        mismatched: comparison.mismatched,
        may_be_replayed,
        received,
        verified,
        public_key,
        slot,
        code,
        attempts: 0,
        first,
    };
    if let Some((moment, grant)) = waiter.kept(context) {
        return waiter.seal_grant(context, moment, &grant);
    }
    if may_be_replayed && context.projector.read(|projector| is_outdated(projector, &waiter)) {
        return waiter.refuse(context, allowed.err().unwrap_or(RejectionReason::EpochStale));
    }
    if !hardware_holds {
        if !may_be_replayed {
            report(context, &waiter);
        }
        return waiter.refuse(context, RejectionReason::NotAuthentic);
    }
    match (allowed, suite) {
        // The code may have been issued, or the device licensed, by an entry that this node has not applied: this
        // refusal is final, so this node must first apply the log as far as the sender knows it (protocol.md rule 9).
        (Err(_), _) if waiter.verified.ticket.applied > applied => waiter.unavailable(context),
        (Err(reason), _) => {
            report_lost_activation(context, &waiter);
            waiter.refuse(context, reason)
        }
        (Ok(()), Err(error)) => waiter.refuse(context, error.reason()),
        (Ok(()), Ok(_)) => waiter.propose(context, None),
    }
}

/// Logs that a refused terminal had a session which a restore has lost, so that operators can count such terminals.
fn report_lost_activation(context: &IngressContext, waiter: &ActivationWaiter) {
    let VerifiedActivation { device, body, .. } = &waiter.verified;
    if context.projector.read(|fold| fold.is_new_lost_activation(waiter.slot, body.epoch_claimed)) {
        context.propose_for_nobody(&ActivationLost { device: *device }.into(), None);
    }
}

/// Compares the hardware that the device reports with what was provisioned, using its lot's policy. An OTP record that
/// differs from the manifest is rejected like a foreign board.
fn compare_hardware(fold: &Projector, slot: Slot, verified: &VerifiedActivation) -> Comparison {
    let nothing = Comparison { mismatched: Vec::new(), passes: false };
    let Some(device) = fold.device(slot) else { return nothing };
    let Some(lot) = fold.lot(&device.lot()) else { return nothing };
    let Ok(policy) = ComponentPolicy::new(lot.required.clone(), lot.optional.clone(), lot.threshold) else {
        return nothing;
    };
    let compared = compare(device.components(), &verified.body.components, &policy);
    Comparison { passes: compared.passes && device.record() == verified.body.record, ..compared }
}

/// Reports tampering after the device signed a request with changed hardware. The tamper report rate limits apply,
/// since a terminal's owner can sign any number of requests. If the queue is full, the rejection is still counted.
fn report(context: &IngressContext, waiter: &ActivationWaiter) {
    let born = |fold: &Projector| fold.device(waiter.slot).map(|device| (device.lot(), device.record()));
    // Use the record that the factory provisioned for the signing device, not the one that it claims.
    let Some((lot, record)) = context.projector.read(born) else { return };
    let (reason, now) = (TamperReason::ComponentMismatch, context.now_millis());
    let mut book = context.tamper.lock();
    if !book.hear_record(lot, record, reason, now) || !book.hear_source(waiter.received.charged_id(), now) {
        return;
    }
    drop(book);
    let bits = |bits: u16, kind: &ComponentKind| bits | 1u16.checked_shl(*kind as u32).unwrap_or(0);
    let event = Event::from(TamperReported {
        lot,
        record,
        reason,
        mismatched: waiter.mismatched.iter().fold(0, bits),
        source: waiter.received.charged_id(),
    });
    context.propose_for_nobody(&event, Some(waiter.received.tag()));
}
