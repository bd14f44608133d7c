//! Tells the cluster of a component that was exchanged. Only an activation carries the fingerprint, so the agent re-keys
//! once when other components differ from the record than at the last one.

use super::boot_check::BootCheck;
use super::core::{Core, World};
use super::plan;
use super::unread::HardwareSource;
use events::vocabulary::shared::ComponentKind;

impl Core {
    /// Plans that re-key, if one is needed.
    pub fn plan_to_tell_of_parts(&mut self, world: &mut World<'_>) {
        if !self.rekey_owed && self.may_rekey() && self.differing_parts() != self.saved.told_differing {
            self.rekey_owed = true;
            self.rekey_due = Some(plan::own_rekey_due(self, world));
        }
    }

    /// The cluster answered an activation or a re-key for good.
    pub fn parts_were_told(&mut self) {
        self.saved.told_differing = self.differing_parts();
    }

    /// Takes a check that nobody asked for, but only one that read everything and passed: a part that fails for a
    /// moment must not restrict a running terminal.
    pub fn take_routine_check(&mut self, check: BootCheck) {
        if self.check.is_full()
            && check.is_full()
            && check.unread().is_empty()
            && check.device() == self.check.device()
        {
            self.check = check;
        }
    }

    /// A component that cannot be read counts as it was.
    fn differing_parts(&self) -> u16 {
        let bit = |kind: &ComponentKind| 1u16 << (*kind as u16);
        let differs = |kind: &&ComponentKind| {
            !self.check.unread().contains(&HardwareSource::Component(**kind))
                || self.saved.told_differing & bit(kind) != 0
        };
        self.check.mismatched.iter().filter(differs).fold(0, |bits, kind| bits | bit(kind))
    }
}
