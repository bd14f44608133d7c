//! `rollback`: a terminal runs firmware below the floor of an update that it had installed. The agent refuses such
//! firmware, so it was installed in another way. Older firmware above the floor may be the other boot slot after a
//! failed update, so it is only a signal.

use crate::apply::step::Step;
use crate::rules::signal::{Signal, SignalKind};
use crate::state::handle::DeviceHandle;
use crate::state::update::UpdateResult;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::vocabulary::shared::FlagKind;

/// Handles a change of a device's firmware.
pub(crate) fn runs(step: &mut Step<'_>, handle: DeviceHandle, before: u32, firmware: u32) {
    if firmware >= before || before == 0 {
        return;
    }
    let device = step.state.device_at(handle);
    step.signal(Signal {
        firmware: Some(firmware),
        ..Signal::of_device(SignalKind::FirmwareLowered, device)
    });
    if let Some(installed) = installed_above(step, handle, firmware) {
        let (subject, evidence) = (FlagSubject::Device(device), [installed, step.index]);
        if step.state.index.rules.is_some() {
            step.raise(FlagKind::Rollback, subject, &evidence, 1);
        } else {
            // Before rules are first adopted this raises no flag, but a back-test needs to know about it.
            step.note_proof(FlagKind::Rollback, &subject, &evidence, 1);
        }
    }
}

/// The installed rollout whose floor is above this firmware.
fn installed_above(step: &Step<'_>, handle: DeviceHandle, firmware: u32) -> Option<LogIndex> {
    let tried =
        step.state.record(handle).incidents.tried.filter(|tried| tried.result == UpdateResult::Installed)?;
    let rollout = step.state.rollouts.get(tried.rollout)?;
    (firmware < rollout.offer()?.floor).then_some(rollout.created)
}
