//! Decides whether an offer becomes the worker's job.

use super::{DownloadNotes, Worker};
use crate::machine::UpdateEvent;
use crate::platform::boot_clock::Instant;
use crate::update::consent::Consent;
use crate::update::job::{Job, Source, Step};
use crate::update::journal::JournalError;
use crate::update::judge::{Target, judge};
use protocol::update::{Offer, TerminalPlan, UpdateFailure, UpdateRefusal};
use std::time::Duration;

/// How long a replaced rollout must wait before it can be accepted again.
const GO_BACK_AFTER: Duration = Duration::from_mins(5);
/// A failed rollout is accepted again at most this often.
const RETRY_AFTER: Duration = Duration::from_mins(10);
/// The maximum number of replaced rollouts to remember.
const REPLACED_ROLLOUTS_MAX: usize = 8;

impl Worker {
    /// Accepts an offer, or refuses it and changes nothing.
    pub(super) fn consider(
        &mut self,
        bytes: &[u8],
        source: Source,
        plan: Option<TerminalPlan>,
    ) -> Result<(), JournalError> {
        let offer = match judge(bytes, &self.target()) {
            Ok(offer) => offer,
            Err(reason) => {
                self.refuse(reason);
                return Ok(());
            }
        };
        if source == Source::Hand && self.is_under_way(bytes) {
            // A manual update does not wait for the cluster's consent. The partial download is kept.
            self.journal.hand_over()?;
            self.not_before = None;
            self.tell(UpdateEvent::Taken { rollout: offer.rollout, firmware: offer.firmware });
            return Ok(());
        }
        let attempt = plan.as_ref().map_or(1, |plan| plan.attempt);
        if let Some(reason) = self.knows_already(&offer, source, attempt) {
            // The cluster repeats an offer until it knows the result. Only a manual update needs a response.
            if source == Source::Hand {
                self.refuse(reason);
            }
            return Ok(());
        }
        self.remove_artifact();
        if let Some(before) = self.journal.kept().job.as_ref().and_then(Job::offer) {
            self.left.truncate(REPLACED_ROLLOUTS_MAX - 1);
            self.left.push_front((before.rollout, Instant::now()));
        }
        if self.journal.failure().is_some_and(|(rollout, _)| rollout == offer.rollout) {
            self.retried = Some(Instant::now());
        }
        self.journal.take(Job::new(bytes, source, plan))?;
        self.consent = Consent::default();
        self.not_before = None;
        self.notes = DownloadNotes::default();
        self.shown.clear();
        self.show();
        self.tell(UpdateEvent::Taken { rollout: offer.rollout, firmware: offer.firmware });
        Ok(())
    }

    /// The reason to refuse a valid offer that would change nothing; `None` if the worker should accept it.
    fn knows_already(&self, offer: &Offer, source: Source, attempt: u16) -> Option<UpdateRefusal> {
        let kept = self.journal.kept();
        let failed_before = self.journal.failure().is_some_and(|(rollout, failure)| {
            // The offer had expired according to an unconfirmed clock, but is still valid at the time known now.
            rollout == offer.rollout && failure != UpdateFailure::Expired && !self.may_retry(attempt)
        });
        if failed_before {
            return Some(UpdateRefusal::AlreadyFailed);
        }
        let job = kept.job.as_ref()?;
        let awaited = job.offer()?;
        // An installed version does not block another offer if its own offer ended, or if the cluster replaced it.
        let is_stale = awaited.rollout != offer.rollout
            && !matches!(job.step, Step::Installed { .. })
            && (self.is_over(job)
                || self.consent == Consent::Withheld
                || self.is_replaced(job, offer, source));
        let is_taken = awaited.firmware >= offer.firmware && !is_stale;
        is_taken.then_some(UpdateRefusal::AlreadyTaken)
    }

    /// An operator may ask failed terminals to retry. The request is unsigned, so retries are rate limited: an attacker
    /// who forges it causes only an occasional attempt.
    fn may_retry(&self, attempt: u16) -> bool {
        attempt > self.journal.kept().said.failed_attempt
            && self.retried.is_none_or(|retried| retried.elapsed() >= RETRY_AFTER)
    }

    /// The cluster offers a terminal one rollout at a time, so a different offer replaces the current one. However, replies are not sealed and
    /// nodes may lag, so the terminal must not flap between two rollouts.
    fn is_replaced(&self, job: &Job, offer: &Offer, source: Source) -> bool {
        let mut left = self.left.iter().filter(|(_, at)| at.elapsed() < GO_BACK_AFTER);
        (job.source, source) == (Source::Cluster, Source::Cluster)
            && left.all(|(rollout, _)| *rollout != offer.rollout)
    }

    /// Whether this offer was accepted and is not installed yet.
    pub(super) fn is_under_way(&self, signed: &[u8]) -> bool {
        let job = self.journal.kept().job.as_ref();
        job.is_some_and(|job| job.signed == signed && !matches!(job.step, Step::Installed { .. }))
    }

    fn refuse(&self, reason: UpdateRefusal) {
        tracing::warn!(%reason, "rejected an update offer");
        self.tell(UpdateEvent::Refused { reason });
    }

    pub(super) fn target(&self) -> Target<'_> {
        Target {
            keys: &self.config.keys,
            lot: self.identity.own_lot,
            sku: &self.identity.sku,
            running: self.identity.firmware,
            floor: self.journal.kept().floor,
            time: self.clock.for_lease(),
            kinds: self.config.install.keys().map(String::as_str).collect(),
        }
    }
}
