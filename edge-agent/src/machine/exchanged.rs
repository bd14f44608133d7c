//! Reports replaced hardware components to the cluster. Only an activation carries the fingerprint, so the agent
//! re-keys once if the set of components that differ from the record has changed since the last activation.

use super::boot_check::BootCheck;
use super::core::{Core, World};
use super::plan;
use super::unread::HardwareSource;
use events::vocabulary::shared::ComponentKind;

impl Core {
    /// Schedules that re-key, if one is needed.
    pub fn plan_to_tell_of_parts(&mut self, world: &mut World<'_>) {
        if !self.rekey_owed && self.may_rekey() && self.differing_parts() != self.saved.told_differing {
            self.rekey_owed = true;
            self.rekey_due = Some(plan::own_rekey_due(self, world));
        }
    }

    /// Records that the cluster gave a final reply to an activation or re-key.
    pub fn parts_were_told(&mut self) {
        self.saved.told_differing = self.differing_parts();
    }

    /// Accepts the result of a periodic boot check, but only if it read everything and passed. A transient component
    /// failure must not restrict a running terminal.
    pub fn take_routine_check(&mut self, check: BootCheck) {
        if self.check.is_full()
            && check.is_full()
            && check.unread().is_empty()
            && check.device() == self.check.device()
        {
            self.check = check;
        }
    }

    /// An unreadable component is treated as unchanged.
    fn differing_parts(&self) -> u16 {
        let bit = |kind: &ComponentKind| 1u16 << (*kind as u16);
        let differs = |kind: &&ComponentKind| {
            !self.check.unread().contains(&HardwareSource::Component(**kind))
                || self.saved.told_differing & bit(kind) != 0
        };
        self.check.mismatched.iter().filter(differs).fold(0, |bits, kind| bits | bit(kind))
    }
}
