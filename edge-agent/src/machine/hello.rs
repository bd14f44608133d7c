//! The phase that waits for a ticket (protocol.md rule 1). An agent cannot verify a ticket, so it passes the ticket on
//! and trusts nothing in it, unless a signed notice confirms its generation.

use super::activating::Activating;
use super::core::{Core, World};
use super::effects::{RequestId, TransmitKind};
use super::exchange::Exchange;
use super::phase::Phase;
use super::resuming::Resuming;
use events::license::ActivationCode;
use protocol::envelope::signed_request::split_announcement;
use protocol::envelope::{RestoreNotice, Ticket};

/// What the ticket is for.
#[derive(Debug)]
pub(super) enum Purpose {
    /// Redeem a code. It is only in memory.
    Activate(ActivationCode),
    /// Activate without a code, for a licensed device (rule 6).
    Rekey,
    /// Send the sealed activation on flash with a fresh ticket.
    Refresh,
    Resume,
}

#[derive(Debug)]
pub(super) struct Hello {
    purpose: Purpose,
    exchange: Exchange,
}

impl Hello {
    pub fn start(purpose: Purpose, core: &mut Core, delay: u64, world: &mut World<'_>) -> Self {
        let bytes = core.hello();
        let mut exchange = core.exchange(TransmitKind::Hello, bytes, delay, world.now);
        core.transmit(&mut exchange, world);
        Hello { purpose, exchange }
    }

    /// Sends a new hello for the same purpose after `delay` milliseconds.
    pub fn restart(self, delay: u64, core: &mut Core, world: &mut World<'_>) -> Phase {
        Phase::Hello(Hello::start(self.purpose, core, delay, world))
    }

    pub fn has_code(&self) -> bool {
        matches!(self.purpose, Purpose::Activate(_))
    }

    pub fn due(&self) -> u64 {
        self.exchange.due()
    }

    pub fn handle_reply(
        mut self,
        request: RequestId,
        bytes: &[u8],
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        if request != self.exchange.request {
            return Phase::Hello(self);
        }
        let (answer, is_announced) =
            if core.settings.has_hardware_key { split_announcement(bytes) } else { (bytes, false) };
        if let Some((ticket, notice)) = RestoreNotice::parse_answer(answer) {
            core.signing.is_announced = is_announced;
            if let Some(notice) = notice {
                core.take_restore_notice(&notice, &ticket, world);
            }
            return self.use_ticket(&ticket, core, world);
        }
        let _hint = core.hint(bytes, &mut self.exchange, world);
        Phase::Hello(self)
    }

    fn use_ticket(self, ticket: &Ticket, core: &mut Core, world: &mut World<'_>) -> Phase {
        if self.has_code() && std::mem::take(&mut core.trust.awaits_bundle) {
            return self.restart(2 * core.settings.reply_timeout, core, world);
        }
        match self.purpose {
            Purpose::Activate(code) => Activating::seal(Some(code), ticket, core, world),
            Purpose::Rekey => Activating::seal(None, ticket, core, world),
            Purpose::Refresh => Activating::refresh(ticket, core, world),
            Purpose::Resume if core.key_change_in() == Some(0) => Activating::seal(None, ticket, core, world),
            Purpose::Resume => Resuming::seal(ticket, core, world),
        }
    }

    pub fn handle_timeout(mut self, core: &mut Core, world: &mut World<'_>) -> Phase {
        core.transmit(&mut self.exchange, world);
        Phase::Hello(self)
    }
}
