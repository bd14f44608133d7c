//! Raises the `clone` flag: two terminals have the same secret.
//!
//! The proof is a fork whose other branch is also used afterwards, or one sequence number with two different contents.
//! The callers in `apply::sessions` detect it.

use crate::apply::clones::holder::Terminal;
use crate::apply::decide;
use crate::apply::effects::Effect;
use crate::apply::step::Step;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::vocabulary::shared::FlagKind;

impl Step<'_> {
    /// Flags the device as cloned, with these entries as evidence.
    pub(crate) fn flag_clone(&mut self, terminal: Terminal, evidence: &[LogIndex]) {
        let handle = terminal.handle;
        let device = self.state.device_at(handle);
        self.suspect(terminal);
        if self.state.open_clone(handle).is_none() {
            self.restart_new_homes(handle);
        }
        let forks = &self.state.record(handle).session.forks;
        let began = forks.iter().filter(|fork| !fork.healed).map(|fork| fork.stamp).max().unwrap_or(self.now);
        if self.raise(FlagKind::Clone, FlagSubject::Device(device), evidence, 1) {
            self.begin_dispute(handle, began);
            self.forget_confirmation(handle);
            let wanted = decide::wanted_for(self.state, &FlagSubject::Device(device));
            self.effects.extend(wanted.map(Effect::Want));
        }
    }
}
