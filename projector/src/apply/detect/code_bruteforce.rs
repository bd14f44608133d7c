//! Detects guessing of activation codes (`code_bruteforce`). Attempts are counted per NATS user, and also per device,
//! because the device signed the activation that carried the code. A flagged device must wait between attempts, and is
//! not otherwise restricted.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::license::CodeStatus;
use crate::vocabulary::subject::FlagSubject;
use events::ids::CodeDigest;
use events::time::Timestamp;
use events::vocabulary::rejection::{RejectionCount, RejectionReason};
use events::vocabulary::shared::FlagKind;

/// How long a device that guesses waits after a refused code, in milliseconds.
const WAIT_MILLIS: u64 = 2 * 60_000;

pub(crate) fn refused(step: &mut Step<'_>, entry: &RejectionCount) {
    let device = entry.device.filter(|device| step.state.handle_of(device).is_some());
    let subjects = [Some(FlagSubject::Source(entry.source.clone())), device.map(FlagSubject::Device)];
    let size = step.state.settings.code_bruteforce;
    for subject in subjects.into_iter().flatten() {
        if step.state.buckets.pour(FlagKind::CodeBruteforce, subject.clone(), entry.count, size, step.now) {
            step.raise(FlagKind::CodeBruteforce, subject, &[step.index], u64::from(entry.count));
        }
    }
}

impl WorkingState {
    /// When the device may try its next code; none if it may now.
    pub(crate) fn next_code_at(&self, handle: DeviceHandle) -> Option<Timestamp> {
        let record = self.record(handle);
        let codes =
            record.incidents.refused.iter().filter(|refused| refused.reason == RejectionReason::CodeRefused);
        let at = codes.map(|refused| refused.last).max()?.plus_millis(WAIT_MILLIS);
        let device = FlagSubject::Device(record.factory.device);
        let flag = self.open_flag(FlagKind::CodeBruteforce, &device)?;
        (at > self.stamp && !flag.reports_only() && !self.is_let_alone(&device)).then_some(at)
    }

    /// The code of the device's own license is never delayed. Otherwise a copy could keep guessing to block the owner's
    /// proof.
    pub(crate) fn code_must_wait(&self, handle: DeviceHandle, code: &CodeDigest) -> bool {
        let own = self.record(handle).license.map(CodeStatus::Used);
        let is_own = own.is_some() && self.code(code).map(|code| code.status) == own;
        !is_own && self.next_code_at(handle).is_some()
    }
}
