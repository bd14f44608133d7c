//! The last step: runs the vendor's hook at an allowed time, and handles its result.

use super::{Worker, installer, kernel_boot};
use crate::hooks::{HookEnd, HookOutcome, run_hook_with};
use crate::machine::UpdateEvent;
use crate::update::consent::Consent;
use crate::update::download::{Download, artifact};
use crate::update::job::{Job, Step};
use crate::update::journal::JournalError;
use crate::update::local_time::local_minutes;
use data_encoding::HEXLOWER;
use events::ids::RolloutId;
use events::update::{Offer, UpdateFailure, minutes_until_open};
use std::time::Duration;
use tokio::time::Instant;

/// Exit code of a hook that wants to run again later: `EX_TEMPFAIL` of sysexits.h.
const EXIT_TRY_LATER: i32 = 75;

impl Worker {
    /// When the hook may run, if an operator set time windows or the hook answered "not now". None for at once.
    pub(super) fn may_install_at(&self) -> Option<Instant> {
        let now = Instant::now();
        let plan = self.journal.kept().job.as_ref().and_then(|job| job.plan.as_ref());
        let windows = plan.map(|plan| &plan.windows[..]).filter(|windows| !windows.is_empty());
        let minutes = windows.map_or(0, |windows| minutes_until_open(windows, local_minutes(self.now().at)));
        // Part of the current minute has passed already.
        let opens = (minutes > 0).then(|| now + Duration::from_secs(60 * u64::from(minutes)).min(super::DAY));
        opens.max(self.not_before.filter(|at| *at > now))
    }

    /// Checks the file again, because it may be from before a power cut.
    pub(super) async fn install(&mut self, offer: &Offer, tries: u8) -> Result<(), JournalError> {
        let download = Download::new(offer, &self.folder, self.config.retry_first());
        match download.verify().await {
            Ok(true) => {}
            Ok(false) => {
                tracing::warn!("the artifact has changed: downloading it again");
                self.remove_artifact();
                return self.journal.advance(Step::Downloading);
            }
            Err(error) => {
                tracing::error!(%error, "the artifact cannot be read");
                return self.fail(UpdateFailure::Storage, &error.to_string());
            }
        }
        let Some(command) = self.config.install.get(&offer.kind).cloned() else {
            return self.fail(UpdateFailure::HookFailed, "no hook for this kind");
        };
        let limit = self.config.install_timeout();
        let place = match installer::lock_installer(&self.folder, limit).await {
            Ok(place) => place,
            Err(error) => {
                tracing::error!(%error, "the installer's lock cannot be used");
                return self.fail(UpdateFailure::Storage, &error.to_string());
            }
        };
        self.journal.advance(Step::Installing { tries: tries.saturating_add(1) })?;
        let outcome = run_hook_with(&command, &self.environment(offer), limit, Some(place)).await;
        self.judge_hook(offer, outcome)
    }

    fn judge_hook(&mut self, offer: &Offer, outcome: HookOutcome) -> Result<(), JournalError> {
        let HookOutcome { end, output, last_words } = outcome;
        let output = output.trim_end();
        match end {
            HookEnd::Done => {
                tracing::info!(output, "the update hook succeeded");
                self.journal.advance(Step::Installed { kernel_boot: kernel_boot() })?;
                self.remove_artifact();
                self.tell(UpdateEvent::Installed { rollout: offer.rollout, firmware: offer.firmware });
                Ok(())
            }
            HookEnd::Failed(Some(EXIT_TRY_LATER)) => {
                tracing::info!(output, again = ?self.config.not_now(), "the update hook answered: not now");
                self.not_before = Some(Instant::now() + self.config.not_now());
                // The cluster may withdraw the rollout meanwhile.
                self.consent = Consent::default();
                self.journal.advance(Step::Verified)?;
                self.report(0, &last_words)?;
                self.tell(UpdateEvent::NotNow { rollout: offer.rollout, words: last_words });
                Ok(())
            }
            HookEnd::TimedOut => {
                tracing::error!(output, "the update hook took too long and was killed");
                self.fail(UpdateFailure::HookTimeout, &last_words)
            }
            end @ (HookEnd::Failed(_) | HookEnd::NotStarted(_)) => {
                tracing::error!(?end, output, "the update hook failed");
                self.fail(UpdateFailure::HookFailed, &last_words)
            }
        }
    }

    fn environment(&self, offer: &Offer) -> Vec<(&'static str, String)> {
        vec![
            ("MUSTER_HOOK", "update".to_owned()),
            ("MUSTER_UPDATE_FILE", artifact(&self.folder).display().to_string()),
            ("MUSTER_UPDATE_KIND", offer.kind.clone()),
            ("MUSTER_UPDATE_FIRMWARE", offer.firmware.to_string()),
            ("MUSTER_UPDATE_RUNNING", self.identity.firmware.to_string()),
            ("MUSTER_UPDATE_ROLLOUT", offer.rollout.to_string()),
            ("MUSTER_UPDATE_SIZE", offer.size.to_string()),
            ("MUSTER_UPDATE_SHA384", HEXLOWER.encode(&offer.digest)),
        ]
    }

    /// `words` has details besides the reason.
    pub(super) fn fail(&mut self, reason: UpdateFailure, words: &str) -> Result<(), JournalError> {
        let offer = self.journal.kept().job.as_ref().and_then(Job::offer);
        let rollout = offer.map_or(RolloutId::from_bytes([0; 16]), |offer| offer.rollout);
        if reason != UpdateFailure::Expired {
            self.report(reason as u8, words)?;
        }
        self.journal.close_failed(rollout, reason)?;
        self.remove_artifact();
        self.not_before = None;
        self.shown.fail(rollout, reason);
        self.show();
        self.tell(UpdateEvent::Failed { rollout, reason });
        Ok(())
    }
}
