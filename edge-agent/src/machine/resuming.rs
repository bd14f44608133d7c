//! The phase that waits for the sealed reply to a resume. A resume uses only symmetric keys, and is safe against a
//! power cut at any point.
//!
//! Resuming from an epoch whose successor the cluster has confirmed would look like a fork. The agent therefore chooses
//! the epoch as follows (protocol.md rules 4, 5 and 7):
//! - While nothing has been sealed in the newest epoch, it uses the parent, which the cluster certainly has. If the
//!   cluster refuses that, it uses the newest, which a re-key may have created.
//! - Once something has been sealed in the newest epoch, it uses only that one. The epoch of a code entry counts as
//!   used from its grant.
//! - If the cluster has a newer generation, it alternates between both, because the cluster was restored from a backup
//!   and may not know the newest.
//! - If everything is refused and a failed boot check rules out a re-key, it uses the older epoch, once. The cluster
//!   may then suspect the terminal, but the terminal would otherwise be lost. The agent deletes the newest epoch first.
//!   If it alternated, a network attacker who drops replies and sends `NOT_AUTHENTIC` could make a legitimate terminal
//!   look like both branches of a fork.

use super::beating::{Beating, SessionGrant};
use super::core::{Core, World};
use super::effects::{AgentEvent, RequestId, SessionOrigin, TransmitKind};
use super::exchange::Exchange;
use super::hello::{Hello, Purpose};
use super::now::Now;
use super::phase::Phase;
use super::plan;
use super::saved::{SavedSession, SavedState};
use super::session;
use events::ids::LogIndex;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::Legitimacy;
use protocol::envelope::answer::GrantBody;
use protocol::envelope::refusal::split_proof;
use protocol::envelope::resume::{ResumeBody, ResumeHead};
use protocol::envelope::{Answer, ResumptionSecret, Ticket, after_resume, open_resume_answer, seal_resume};

pub(super) struct Resuming {
    exchange: Exchange,
    head: ResumeHead,
    from: SavedSession,
    secret: ResumptionSecret,
    /// In monotonic milliseconds.
    sealed: u64,
}

impl Resuming {
    /// Seals a resume with a fresh client nonce. Retries send the same bytes.
    pub fn seal(ticket: &Ticket, core: &mut Core, world: &mut World<'_>) -> Phase {
        if must_go_back(ticket, core, world.now) {
            core.go_back();
            core.events.push_back(AgentEvent::StartedOver {
                why: "every resume was refused, and re-keying is not allowed: falling back to the previous epoch",
            });
        }
        let Some((from, secret)) = source(ticket, core) else {
            // There is no usable session on flash, so `plan` must choose another way to start one.
            core.saved.current = None;
            core.saved.next = None;
            core.must_persist();
            return plan::next(core, 0, world);
        };
        core.mark_epoch_used(from.epoch);
        core.trust.mark_announced();
        let mut client_nonce = [0; 16];
        world.rng.fill_bytes(&mut client_nonce);
        let head = ResumeHead {
            device: core.saved.device,
            from_epoch: from.epoch,
            client_nonce,
            offered: core.offered(),
            ticket: *ticket,
        };
        let body = ResumeBody {
            boot: core.boot,
            boot_count: core.saved.boot_count,
            firmware: core.settings.firmware,
        };
        let bytes = seal_resume(&secret, &head, &body);
        let mut exchange = core.exchange(TransmitKind::Resume, bytes, 0, world.now);
        core.transmit(&mut exchange, world);
        Phase::Resuming(Box::new(Resuming {
            exchange,
            head,
            from,
            secret,
            sealed: world.now.monotonic_millis,
        }))
    }

    pub fn due(&self) -> u64 {
        self.exchange.due()
    }

    pub fn handle_timeout(mut self: Box<Self>, core: &mut Core, world: &mut World<'_>) -> Phase {
        if self.exchange.outlives_ticket(world.now, &core.settings) {
            return Phase::Hello(Hello::start(Purpose::Resume, core, 0, world));
        }
        core.transmit(&mut self.exchange, world);
        Phase::Resuming(self)
    }

    pub fn handle_reply(
        mut self: Box<Self>,
        request: RequestId,
        bytes: &[u8],
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        if request != self.exchange.request {
            return Phase::Resuming(self);
        }
        let key = core.check.identity.as_ref().map(|identity| &identity.pre_shared_key);
        let (bytes, is_proven) =
            key.map_or((bytes, false), |key| split_proof(bytes, key, &self.exchange.bytes));
        core.refusals.proven = if is_proven { core.refusals.proven.saturating_add(1) } else { 0 };
        match open_resume_answer(&self.secret, &self.head, &self.exchange.bytes, bytes) {
            Ok((index, Answer::Granted(grant))) => self.handle_grant(index, &grant, core, world),
            Ok((_, Answer::Refused(reason))) => self.handle_refusal(reason, None, core, world),
            Err(_) => match core.hint(bytes, &mut self.exchange, world) {
                Some(reason) => {
                    let wait = self.exchange.due().saturating_sub(world.now.monotonic_millis);
                    self.handle_refusal(reason, Some(wait), core, world)
                }
                None => Phase::Resuming(self),
            },
        }
    }

    fn handle_grant(
        self: Box<Self>,
        index: LogIndex,
        grant: &GrantBody,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let binding = session::binding(grant, self.head.offered, core.saved.device);
        let Ok(binding) =
            binding.map_err(|_| ()).and_then(|b| if grant.epoch > self.from.epoch { Ok(b) } else { Err(()) })
        else {
            core.events.push_back(AgentEvent::StartedOver {
                why: "refused a grant with a suite that this terminal did not offer",
            });
            return plan::after_refused_resume(core, true, 0, world);
        };
        let secret = after_resume(&self.secret, &self.head.client_nonce, &grant.server_nonce, &binding);
        let has_time = core.correct_time(grant, Some(self.sealed));
        // The sealed answer proves that the cluster knows the epoch that this resumed from, so the agent keeps that
        // one.
        core.saved.keep(self.from);
        // Only a verdict says why the lease was not renewed, and a customer is waiting for that.
        let needs_verdict = grant.license_token.is_none() && world.now.monotonic_millis < core.renews_until;
        // Until an epoch is confirmed, a copy that restarts often can evict it.
        let is_urgent = needs_verdict || grant.legitimacy == Legitimacy::Suspect;
        session::take_grant(grant, &secret, SessionOrigin::Resume, core, world);
        if !has_time {
            return plan::next(core, 0, world);
        }
        let keys = session::keys(&secret, &binding);
        let interval_millis = grant.interval_millis;
        let granted = SessionGrant { epoch: grant.epoch, keys, index, interval_millis };
        let beating = Beating::start(granted, world);
        Phase::Beating(Box::new(if is_urgent { beating.without_delay(world.now) } else { beating }))
    }

    /// An unsealed refusal sets the back-off of the next hello.
    fn handle_refusal(
        self: Box<Self>,
        reason: RejectionReason,
        unsealed: Option<u64>,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let wait = unsealed.unwrap_or(0);
        match reason {
            RejectionReason::TicketRefused => {
                let wait = wait.max(core.back_off_tickets(world));
                Phase::Hello(Hello::start(Purpose::Resume, core, wait, world))
            }
            RejectionReason::EpochStale
            | RejectionReason::NotAuthentic
            | RejectionReason::Replayed
            | RejectionReason::Downgrade
            | RejectionReason::NotLicensed => {
                plan::after_refused_resume(core, unsealed.is_none(), wait, world)
            }
            RejectionReason::Malformed
            | RejectionReason::CodeRefused
            | RejectionReason::RateExceeded
            | RejectionReason::ReplySubject
            | RejectionReason::Oversized
            | RejectionReason::Unavailable => Phase::Resuming(self),
        }
    }
}

/// The session to resume from, and its secret.
fn source(ticket: &Ticket, core: &Core) -> Option<(SavedSession, ResumptionSecret)> {
    let newest = core.saved.newest_session()?;
    let second = core.refusals.count % 2 == 1;
    let older_first = !core.saved.next_spoken;
    let takes_older = if older_first { !second } else { second && restored(ticket, newest) };
    let from = match &core.saved.current {
        Some(older) if takes_older => older,
        _ => newest,
    };
    Some((from.clone(), from.secret()?))
}

/// Whether the cluster was restored after the newest session was granted. A fork across generations is not evidence of
/// a clone (rule 7). The cluster refuses a ticket with a forged generation.
fn restored(ticket: &Ticket, newest: &SavedSession) -> bool {
    ticket.generation > newest.generation
}

/// Whether to resume from the older epoch. This happens at most once per epoch, because the cluster stores only the
/// last two superseded epochs and might not know it a second time.
fn must_go_back(ticket: &Ticket, core: &Core, now: Now) -> bool {
    let SavedState { current: Some(_), next: Some(newest), next_spoken: true, went_back: false, .. } =
        &core.saved
    else {
        return false;
    };
    !restored(ticket, newest) && !core.may_rekey() && core.refusals.are_enough(now, &core.settings)
}
