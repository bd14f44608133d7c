//! Sends update reports to the cluster, separately from heartbeats. A report has the rollout, the attempt, and the last
//! line of the hook's output. It stays on flash until the cluster acknowledges it.

use super::Worker;
use crate::update::journal::JournalError;
use crate::update::updater::UpdateEffect;
use protocol::envelope::UpdateReport;

/// The maximum number of verdicts between two attempts. The gap doubles up to this.
const VERDICTS_MAX: u32 = 64;

#[derive(Clone, Copy, Default)]
pub(super) struct ReportBackoff {
    /// The number of verdicts to wait for before the next attempt.
    wait: u32,
    last_wait: u32,
}

impl Worker {
    /// Returns `None` for a job without a plan, because only a cluster that sends plans supports reports.
    pub(super) fn new_report(&self, result: u8, words: &str) -> Option<UpdateReport> {
        let job = self.journal.kept().job.as_ref()?;
        Some(UpdateReport::new(job.offer()?.rollout, job.plan.as_ref()?.attempt, result, words))
    }

    pub(super) fn report(&mut self, result: u8, words: &str) -> Result<(), JournalError> {
        let Some(report) = self.new_report(result, words) else { return Ok(()) };
        self.notes.stop_repeating();
        self.journal.report(Some(report))?;
        self.reporting = ReportBackoff::default();
        self.say();
        Ok(())
    }

    /// A verdict came, so the cluster is reachable.
    pub(super) fn report_again(&mut self) {
        self.send_note();
        if self.journal.kept().said.report.is_none() {
            return;
        }
        match self.reporting.wait.checked_sub(1) {
            Some(left) => self.reporting.wait = left,
            None => self.say(),
        }
    }

    fn say(&mut self) {
        if let Some(report) = self.journal.kept().said.report.clone() {
            let _full = self.wants.try_send(UpdateEffect::Report(report));
        }
        let wait = (2 * self.reporting.last_wait).clamp(1, VERDICTS_MAX);
        self.reporting = ReportBackoff { wait, last_wait: wait };
    }

    pub(super) fn report_heard(&mut self) -> Result<(), JournalError> {
        if self.journal.kept().job.is_none() {
            // The cluster now knows about the failure, so a verdict that announces the offer again is offering a retry.
            self.named = None;
        }
        // The acknowledgment may be for a note, so keep the stored report. It is then resent and acknowledged again.
        if self.notes.may_be_acknowledged() {
            return Ok(());
        }
        self.journal.report(None)
    }
}
