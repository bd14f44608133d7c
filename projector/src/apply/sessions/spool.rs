//! Applies heartbeat bodies from a terminal's spool.
//!
//! Invariant: spooled bodies affect only counts and the device history. Their timestamps are unverified, so they never
//! change the device's last-seen time, its condition, or any flag.

use crate::apply::outcome::{HeartbeatStatus, Outcome};
use crate::apply::step::Step;
use crate::state::device_history::SpoolSummary;
use crate::state::handle::DeviceHandle;
use events::limits::SPOOLED_BODIES_MAX;
use events::vocabulary::SpoolDrained;
use events::vocabulary::heartbeat::SpooledBody;

impl Step<'_> {
    /// The spooled bodies count only if the heartbeat that carries them does. With any other verdict, the terminal
    /// keeps them.
    pub(crate) fn spool_drained(&mut self, event: &SpoolDrained) -> Outcome {
        let outcome = self.heartbeat_observed(&event.heartbeat);
        let committed =
            matches!(&outcome, Outcome::Observed(seen) if seen.status == HeartbeatStatus::Committed);
        if committed && let Some(handle) = self.state.handle_of(&event.heartbeat.device) {
            self.take_spooled(handle, &event.spooled);
        }
        outcome
    }

    fn take_spooled(&mut self, handle: DeviceHandle, spooled: &[SpooledBody]) {
        let (row, record) = self.state.device_mut(handle);
        let running = row.boot_count;
        let mut brought: Option<SpoolSummary> = None;
        for body in spooled.iter().take(SPOOLED_BODIES_MAX) {
            // Ignore bodies that claim a boot later than the current one.
            if body.boot_count <= running
                && body.number > 0
                && record.numbers.take(body.boot_count, body.number)
            {
                let one = SpoolSummary::one(body);
                brought = Some(brought.map_or(one, |sum| sum.and(one)));
            }
        }
        let Some(brought) = brought else { return };
        let count = u64::from(brought.bodies);
        record.spooled += count;
        row.heartbeats += count;
        record.story.add_spool(self.index, self.now, brought);
        self.state.heartbeats += count;
    }
}
