//! The phase that waits for an activation code. Meanwhile the agent polls the device's status, because support may move
//! a license to it.

use super::backoff::{below, full_jitter};
use super::core::{Core, World};
use super::effects::{AgentEvent, RequestId, TransmitKind};
use super::exchange::Exchange;
use super::hello::{Hello, Purpose};
use super::phase::Phase;
use super::settings::INTERVAL_MILLIS_MIN;
use events::vocabulary::challenge::extensions::READS_SERVICE_NOTICES;
use protocol::envelope::DeviceStatus;

/// The pause between two requests is at most this, and at most half the heartbeat interval.
const POLL_MILLIS_MAX: u64 = 30_000;
/// On a metered link, the pause is a whole heartbeat interval once the agent has run for this long.
const METERED_AFTER_MILLIS: u64 = 300_000;

pub(super) struct AwaitingCode {
    /// The last request, until it is answered.
    asked: Option<Exchange>,
    /// When the next request is due, or `None` if this agent does not poll.
    due: Option<u64>,
}

impl AwaitingCode {
    pub fn start(core: &Core, world: &World<'_>) -> Phase {
        let asks = core.settings.offered.extensions() & READS_SERVICE_NOTICES != 0 && core.may_rekey();
        Phase::AwaitingCode(AwaitingCode { asked: None, due: asks.then_some(world.now.monotonic_millis) })
    }

    pub fn due(&self) -> Option<u64> {
        self.due
    }

    /// Each request is sent once. The next one has a new random value, so an old reply cannot match it.
    pub fn handle_timeout(mut self, core: &mut Core, world: &mut World<'_>) -> Phase {
        if self.due.is_some_and(|due| due <= world.now.monotonic_millis) {
            let request =
                DeviceStatus::request(core.saved.device, core.settings.offered, world.rng.next_u64());
            let mut exchange = core.exchange(TransmitKind::Hello, request, 0, world.now);
            core.transmit(&mut exchange, world);
            // Wait at least for the reply timeout, unless a reply arrives.
            let pause = pause(core, world).max(core.settings.reply_timeout);
            (self.asked, self.due) = (Some(exchange), Some(world.now.monotonic_millis + pause));
        }
        Phase::AwaitingCode(self)
    }

    pub fn handle_reply(
        mut self,
        request: RequestId,
        bytes: &[u8],
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let asked =
            self.asked.as_ref().filter(|asked| asked.request == request).zip(core.check.identity.as_ref());
        let opened = asked
            .and_then(|(asked, identity)| DeviceStatus::open(&identity.pre_shared_key, &asked.bytes, bytes));
        let Some((_, status)) = opened else { return Phase::AwaitingCode(self) };
        core.status_interval = Some(status.interval_millis.into());
        if !core.distrusts_pre_shared_key() {
            core.show_service(status.service);
        }
        if !status.may_rekey {
            (self.asked, self.due) = (None, Some(world.now.monotonic_millis + pause(core, world)));
            return Phase::AwaitingCode(self);
        }
        // The cluster may refuse the re-key for a reason that the status does not reflect.
        let delay = match core.rekeys_after_status {
            0 => 0,
            refused => full_jitter(&core.settings, refused, world.rng),
        };
        core.rekeys_after_status = core.rekeys_after_status.saturating_add(1);
        core.events.push_back(AgentEvent::StartedOver { why: "the device has a license now: re-keying" });
        Phase::Hello(Hello::start(Purpose::Rekey, core, delay, world))
    }
}

impl Core {
    /// Resets the terminal to its unactivated state, so that its screen asks for the code. This is used when the
    /// cluster knows none of the sessions on flash and allows no re-key: the code was entered on another terminal, or
    /// the license has moved.
    pub fn await_code(&mut self) {
        self.saved.forget_sessions();
        (self.saved.restricted, self.saved.code_asked, self.rekey_tried_blank) = (false, false, true);
        self.show_case(None);
        self.delete_token();
    }
}

fn pause(core: &Core, world: &mut World<'_>) -> u64 {
    let has_settled = world.now.monotonic_millis >= core.started_millis + METERED_AFTER_MILLIS;
    if let Some(interval) = core.status_interval.filter(|_| core.settings.is_metered && has_settled) {
        return interval.max(POLL_MILLIS_MAX);
    }
    let longest = core.status_interval.map_or(POLL_MILLIS_MAX, |interval| interval / 2);
    let longest = longest.clamp(INTERVAL_MILLIS_MIN, POLL_MILLIS_MAX);
    longest - below(longest / 4, world.rng)
}
