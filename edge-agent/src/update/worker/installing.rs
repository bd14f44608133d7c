//! The last step: runs the vendor's hook at an allowed time, and handles its result.

use super::download_notes::words_of;
use super::{Worker, installer, kernel_boot};
use crate::hooks::{HookEnd, HookOutcome, run_hook_with};
use crate::machine::UpdateEvent;
use crate::platform::boot_clock::Instant;
use crate::update::config::Delivery;
use crate::update::consent::Consent;
use crate::update::download::{Download, DownloadOutcome};
use crate::update::job::{Job, Source, Step};
use crate::update::journal::JournalError;
use crate::update::local_time::local_minutes;
use crate::update::store::{ArtifactFile, Store, artifact};
use crate::update::stream::Feeder;
use crate::update::variables::offer_variables;
use events::ids::RolloutId;
use protocol::update::{Offer, UpdateFailure, minutes_until_open};
use std::io;
use std::path::Path;
use std::time::Duration;

/// Exit code of a hook that wants to run again later: `EX_TEMPFAIL` of sysexits.h.
const EXIT_TRY_LATER: i32 = 75;

/// The artifact, in the form in which the hook receives it.
enum Prepared<'a> {
    File,
    Stream(Box<Feeder<'a>>),
    Url,
}

impl Worker {
    /// When the hook may run, if an operator set time windows or the hook answered "not now". `None` means immediately.
    pub(super) fn may_install_at(&self) -> Option<Instant> {
        let now = Instant::now();
        // A manual update ignores installation windows.
        let job = self.journal.kept().job.as_ref().filter(|job| job.source != Source::Hand);
        let plan = job.and_then(|job| job.plan.as_ref());
        let windows = plan.map(|plan| &plan.windows[..]).filter(|windows| !windows.is_empty());
        let minutes =
            windows.map_or(0, |windows| minutes_until_open(windows, local_minutes(self.clock.for_lease())));
        // Part of the current minute has passed already.
        let opens = (minutes > 0).then(|| now + Duration::from_secs(60 * u64::from(minutes)).min(super::DAY));
        opens.max(self.not_before.filter(|at| *at > now))
    }

    /// Checks what is on flash again, because it may be from before a power cut. None if it has changed.
    async fn prepare<'a>(&mut self, offer: &'a Offer) -> io::Result<Option<Prepared<'a>>> {
        Ok(match self.config.delivery_of(&offer.kind) {
            Delivery::File => {
                ArtifactFile::new(offer, &self.folder).verify().await?.then_some(Prepared::File)
            }
            Delivery::Stream => Feeder::open(offer, &self.folder)?.map(Box::new).map(Prepared::Stream),
            Delivery::Url => Some(Prepared::Url),
        })
    }

    pub(super) async fn install(&mut self, offer: &Offer, tries: u8) -> Result<(), JournalError> {
        let prepared = match self.prepare(offer).await {
            Ok(Some(prepared)) => prepared,
            Ok(None) => {
                tracing::warn!("the artifact has changed: downloading it again");
                self.remove_artifact();
                // The cluster may withdraw the rollout during that download.
                self.consent = Consent::default();
                return self.journal.advance(Step::Downloading);
            }
            Err(error) => {
                tracing::error!(%error, "the artifact cannot be read");
                return self.fail(UpdateFailure::Storage, &error.to_string());
            }
        };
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
        let environment = self.environment(offer, &prepared);
        let hook = run_hook_with(&command, &environment, limit, Some(place));
        match prepared {
            Prepared::Stream(mut feeder) => self.feed(offer, &mut feeder, hook).await,
            Prepared::File | Prepared::Url => self.judge_hook(offer, hook.await),
        }
    }

    /// Downloads into the pipe while the hook runs. If the download fails, the hook is killed before the pipe closes.
    async fn feed(
        &mut self,
        offer: &Offer,
        feeder: &mut Feeder<'_>,
        hook: impl Future<Output = HookOutcome>,
    ) -> Result<(), JournalError> {
        let (folder, mut http) = (self.folder.clone(), self.http.clone());
        let download = Download::new(offer, &folder, self.config.retry_first());
        let failure = async {
            match download.fetch_into(feeder, &mut http).await {
                DownloadOutcome::Failed(failure) => failure,
                DownloadOutcome::Whole => {
                    download.set_fault(None);
                    std::future::pending().await
                }
            }
        };
        let ended = tokio::select! {
            outcome = hook => Ok(outcome),
            failure = failure => Err(failure),
        };
        let fault = download.fault().borrow().as_deref().map(words_of);
        match (ended, fault) {
            (Err(failure), fault) => self.fail(failure, &fault.unwrap_or_default()),
            // The hook failed while the download was stalled, which does not count against the image.
            (Ok(outcome), Some(fault)) if outcome.end != HookEnd::Done => self.install_later(offer, fault),
            (Ok(outcome), _) => self.judge_hook(offer, outcome),
        }
    }

    fn install_later(&mut self, offer: &Offer, words: String) -> Result<(), JournalError> {
        self.not_before = Some(Instant::now() + self.config.not_now());
        // Reset the consent, because the cluster may withdraw the rollout before the hook runs again.
        self.consent = Consent::default();
        self.journal.advance(Step::Verified)?;
        self.report(0, &words)?;
        self.tell(UpdateEvent::NotNow { rollout: offer.rollout, words });
        Ok(())
    }

    fn judge_hook(&mut self, offer: &Offer, outcome: HookOutcome) -> Result<(), JournalError> {
        let HookOutcome { end, output, last_words, .. } = outcome;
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
                tracing::info!(output, again = ?self.config.not_now(), "the update hook postponed the installation");
                self.install_later(offer, last_words)
            }
            HookEnd::TimedOut => {
                tracing::error!(output, "the update hook timed out and was killed");
                self.fail(UpdateFailure::HookTimeout, &last_words)
            }
            end @ (HookEnd::Failed(_) | HookEnd::NotStarted(_)) => {
                tracing::error!(?end, output, "the update hook failed");
                self.fail(UpdateFailure::HookFailed, &last_words)
            }
        }
    }

    fn environment(&self, offer: &Offer, prepared: &Prepared<'_>) -> Vec<(&'static str, String)> {
        let mut variables = offer_variables(offer, self.identity.firmware);
        variables.push(("MUSTER_HOOK", "update".to_owned()));
        let file = |path: &Path| ("MUSTER_UPDATE_FILE", path.display().to_string());
        match prepared {
            Prepared::File => variables.push(file(&artifact(&self.folder))),
            Prepared::Stream(feeder) => variables.push(file(feeder.path())),
            Prepared::Url => {
                if let Ok(Some(proxy)) = self.http.proxy() {
                    variables.extend(["http_proxy", "https_proxy"].map(|name| (name, proxy.url.to_string())));
                    variables.extend(proxy.no_proxy.map(|hosts| ("no_proxy", hosts.as_str().to_owned())));
                }
            }
        }
        variables
    }

    /// `words` is detail text to go with the reason.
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
