//! Evaluates a pending update at startup: either the new version is running, or the boot loader fell back from it.

use super::{Worker, kernel_boot};
use crate::machine::UpdateEvent;
use crate::update::job::StartOutcome;
use crate::update::journal::{InstalledVersion, JournalError};
use protocol::update::UpdateFailure;

impl Worker {
    /// Evaluates the job and the versions in the journal.
    pub(super) fn settle_start(&mut self) -> Result<(), JournalError> {
        let running = self.identity.firmware;
        if let Some(unsettled) = self.journal.kept().unsettled.filter(|found| found.firmware <= running) {
            self.journal.settle_unsettled(unsettled)?;
            if self.journal.failure().is_none() {
                self.shown.clear();
                self.show();
            }
            self.tell_running();
        }
        if let Some(from) = self.journal.kept().installed.filter(|installed| installed.firmware > running) {
            self.fall_back(from)?;
        }
        let Some(job) = self.journal.kept().job.clone() else { return Ok(()) };
        match job.settle(running, &kernel_boot()) {
            StartOutcome::GoesOn => {
                if let (true, Some(offer)) = (job.withheld, job.offer()) {
                    self.tell(UpdateEvent::Held { rollout: offer.rollout });
                }
                Ok(())
            }
            StartOutcome::Installed { floor } => {
                self.journal.close_installed(floor)?;
                self.remove_artifact();
                self.shown.clear();
                self.show();
                self.tell_running();
                Ok(())
            }
            StartOutcome::Failed(failure) => self.fail(failure, &format!("{running} runs after the start")),
        }
    }

    /// The boot loader fell back from a version that had run. If the agent accepted its offer again, it would install
    /// it again and again.
    fn fall_back(&mut self, from: InstalledVersion) -> Result<(), JournalError> {
        self.journal.fell_back(from)?;
        let (rollout, reason) = (from.rollout, UpdateFailure::NotBooted);
        if self.journal.kept().job.is_none() {
            self.shown.fail(rollout, reason);
            self.show();
        }
        self.tell(UpdateEvent::Failed { rollout, reason });
        Ok(())
    }
}
