//! Detects replaced hardware components. Each activation and re-key reports which components differ from the
//! provisioned values.

use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::step::Step;
use crate::rules::signal::{Detail, Signal, SignalKind};
use events::vocabulary::DeviceActivated;
use events::vocabulary::shared::ComponentKind;

impl Step<'_> {
    /// Emits a signal for each component that has started to differ. A component that already differs in the `first`
    /// session does not count, because it was not replaced in a terminal in service.
    pub(crate) fn compare_parts(&mut self, terminal: Terminal, event: &DeviceActivated, first: bool) {
        if legacy::ignores_exchanged_parts(self.state) {
            return;
        }
        // A copy's components say nothing about the original device.
        if !terminal.is_primary {
            return;
        }
        let bit = |part: &ComponentKind| 1u16.checked_shl(*part as u32).unwrap_or(0);
        let now = event.mismatched.iter().fold(0, |bits, part| bits | bit(part));
        let record = self.state.record_mut(terminal.handle);
        if record.incidents.differing_parts == now {
            return;
        }
        let before = std::mem::replace(&mut record.incidents.differing_parts, now);
        for part in event.mismatched.iter().filter(|part| !first && before & bit(part) == 0) {
            let signal = Signal::of_device(SignalKind::PartExchanged, event.device).with(Detail::Part(*part));
            self.signal(Signal { source: Some(event.source.clone()), ..signal });
        }
    }
}
