//! Runs an update step by step, in a task separate from the agent's loop. Each step is persisted before the next
//! begins.

use super::config::{Delivery, UpdateConfig};
use super::consent::{Consent, TIMEOUT};
use super::download::{Download, DownloadOutcome};
use super::failure_report::FailureReport;
use super::http::HttpClient;
use super::job::{Job, Source, Step};
use super::journal::{Journal, JournalError};
use super::store::discard;
use super::stream::Digester;
use super::updater::{UpdateEffect, UpdateIdentity};
use crate::machine::UpdateEvent;
use crate::platform::boot_clock::{Instant, sleep_until, sleep_until_some};
use crate::platform::entropy::jitter;
use crate::platform::flash::Flash;
use crate::platform::trusted_clock::{ClockJumps, TrustedClock};
use bytes::Bytes;
use describing::Undescribed;
use download_notes::{DownloadNotes, words_of};
use events::ids::RolloutId;
use events::limits::UPDATE_OFFER_BYTES_MAX;
use events::vocabulary::shared::DirectiveId;
use protocol::update::{
    Offer, REPORT_ACKNOWLEDGEMENT, TerminalPlan, UpdateAnswer, UpdateFailure, UpdateRequest, offer_in_file,
};
use reporting::ReportBackoff;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

mod describing;
mod download_notes;
mod installer;
mod installing;
mod offers;
mod reporting;
mod starting;

/// A terminal that receives no verdicts asks for an offer within this time after startup, and retries until it gets a
/// reply.
const UNANSWERED: Duration = Duration::from_mins(5);
/// The pause before requesting an offer that verdicts keep announcing.
const REPEATED_OFFER_PAUSE: Duration = Duration::from_mins(1);
/// The time limit for an offer from a URL.
const OFFER_TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum size of an offer in text form, including its description.
const OFFER_FILE_BYTES_MAX: usize = 4 * UPDATE_OFFER_BYTES_MAX;
/// The maximum duration of a timer.
const DAY: Duration = Duration::from_hours(24);
const KERNEL_BOOT: &str = "/proc/sys/kernel/random/boot_id";

/// The worker's input.
#[derive(Debug)]
pub(super) enum Input {
    /// A verdict announced an offer.
    Named(DirectiveId),
    /// The hook `update` needs the offer of this directive.
    Describe(DirectiveId),
    Answer(Bytes),
    /// A valid verdict arrived.
    Acknowledged,
    /// A signed offer from a user at the terminal.
    Handed(Vec<u8>),
}

/// The worker's next step.
enum Work {
    /// Wait for an input.
    Nothing,
    Download(Offer),
    Install(Offer, u8),
    GiveUp(UpdateFailure),
}

pub(super) struct Worker {
    config: UpdateConfig,
    identity: UpdateIdentity,
    folder: PathBuf,
    journal: Journal<Box<dyn Flash + Send>>,
    http: HttpClient,
    inputs: mpsc::Receiver<Input>,
    wants: mpsc::Sender<UpdateEffect>,
    shown: FailureReport,
    failure: watch::Sender<Option<UpdateFailure>>,
    named: Option<(DirectiveId, Instant)>,
    ask_at: Instant,
    clock: TrustedClock,
    clock_jumps: ClockJumps,
    /// Whether the cluster consents to installing the job on flash.
    consent: Consent,
    /// Rollouts that were replaced by another, and when.
    left: VecDeque<(RolloutId, Instant)>,
    /// The hook answered "not now", and must not run again before this time.
    not_before: Option<Instant>,
    reporting: ReportBackoff,
    notes: DownloadNotes,
    /// When a failed rollout was last accepted again.
    retried: Option<Instant>,
    undescribed: Option<Undescribed>,
}

impl Worker {
    pub fn new(
        config: UpdateConfig,
        identity: UpdateIdentity,
        folder: PathBuf,
        journal: Journal<Box<dyn Flash + Send>>,
        clock: TrustedClock,
        (inputs, wants): (mpsc::Receiver<Input>, mpsc::Sender<UpdateEffect>),
    ) -> (Self, watch::Receiver<Option<UpdateFailure>>) {
        let kept = journal.kept();
        // During a different rollout, the cluster would attribute this failure to that rollout.
        let shown = FailureReport::after_start(journal.failure().filter(|_| kept.job.is_none()));
        let withheld = kept.job.as_ref().is_some_and(|job| job.withheld);
        let consent = if withheld { Consent::Withheld } else { Consent::default() };
        let resumes = kept.job.as_ref().is_some_and(|job| job.step == Step::Downloading);
        let notes = if resumes { DownloadNotes::after_restart() } else { DownloadNotes::default() };
        let (failure, told) = watch::channel(shown.now());
        let now = Instant::now();
        let first = jitter(config.ask_interval().min(UNANSWERED));
        let http = config.http(clock.clone());
        let worker = Worker {
            config,
            identity,
            folder,
            journal,
            http,
            inputs,
            wants,
            shown,
            failure,
            named: None,
            ask_at: now + first,
            clock_jumps: clock.jumps(),
            clock,
            consent,
            left: VecDeque::new(),
            not_before: None,
            reporting: ReportBackoff::default(),
            notes,
            retried: None,
            undescribed: None,
        };
        (worker, told)
    }

    /// Runs until the updater is dropped.
    ///
    /// # Errors
    /// The journal could not be written.
    pub async fn work(mut self) -> Result<(), JournalError> {
        self.journal.sync()?;
        self.settle_start()?;
        loop {
            let goes_on = match self.next_work() {
                Work::Nothing => self.listen().await?,
                Work::Download(offer) => self.download(&offer).await?,
                Work::Install(offer, tries) => self.install(&offer, tries).await.map(|()| true)?,
                Work::GiveUp(failure) => self.fail(failure, "").map(|()| true)?,
            };
            if !goes_on {
                return Ok(());
            }
        }
    }

    fn next_work(&self) -> Work {
        let Some(job) = &self.journal.kept().job else { return Work::Nothing };
        if matches!(job.step, Step::Installed { .. }) {
            return Work::Nothing;
        }
        let Some(offer) = job.offer() else { return Work::GiveUp(UpdateFailure::Storage) };
        if self.clock.for_lease() > offer.not_after {
            // A clock without a battery may be wrong by decades, so the decision waits for a sealed time.
            let is_certain = self.clock.authenticated() > Some(offer.not_after) || job.source == Source::Hand;
            return if is_certain { Work::GiveUp(UpdateFailure::Expired) } else { Work::Nothing };
        }
        let may_install = job.source != Source::Cluster || self.consent == Consent::Given;
        let may_install = may_install && self.opens().is_none();
        match job.step {
            Step::Downloading => Work::Download(offer),
            Step::Verified if may_install => Work::Install(offer, 0),
            Step::Installing { tries } if may_install => Work::Install(offer, tries),
            Step::Verified | Step::Installing { .. } | Step::Installed { .. } => Work::Nothing,
        }
    }

    /// Waits for an input or a timer and handles it. False if the updater is gone. Safe to cancel.
    async fn listen(&mut self) -> Result<bool, JournalError> {
        let may_ask = self.config.is_used();
        let consent_due = if self.awaits_consent() { self.consent.due(Instant::now()) } else { None };
        let (ends, opens) = (self.ends(), self.opens());
        tokio::select! {
            input = self.inputs.recv() => match input {
                Some(input) => self.hear(input)?,
                None => return Ok(false),
            },
            () = sleep_until(self.ask_at), if may_ask => self.ask().await?,
            () = sleep_until_some(consent_due) => self.ask_consent(),
            () = sleep_until_some(self.undescribed.map(|wanted| wanted.due)) => self.ask_description(),
            // `next_work` decides what this means for the job.
            () = sleep_until_some(ends) => {}
            () = self.clock_jumps.next() => {}
            () = sleep_until_some(opens) => {}
        }
        Ok(true)
    }

    /// Whether only the cluster's consent is missing to install the artifact.
    fn awaits_consent(&self) -> bool {
        let job = self.journal.kept().job.as_ref().filter(|job| job.source == Source::Cluster);
        let is_ready = |job: &Job| matches!(job.step, Step::Verified | Step::Installing { .. });
        job.is_some_and(|job| is_ready(job) && !self.is_over(job))
            && self.consent != Consent::Given
            && self.opens().is_none()
    }

    /// When the hook may run, if the artifact is ready and the hook must wait.
    fn opens(&self) -> Option<Instant> {
        let job = self.journal.kept().job.as_ref()?;
        let is_ready = matches!(job.step, Step::Verified | Step::Installing { .. });
        self.may_install_at().filter(|_| is_ready)
    }

    fn is_over(&self, job: &Job) -> bool {
        job.offer().is_none_or(|offer| self.clock.for_lease() > offer.not_after)
    }

    /// When the job's offer expires, or `None` if it already has.
    fn ends(&self) -> Option<Instant> {
        let job =
            self.journal.kept().job.as_ref().filter(|job| !matches!(job.step, Step::Installed { .. }))?;
        let end = job.offer()?.not_after;
        let now = self.clock.for_lease();
        let left = Duration::from_millis(end.millis_since(now).saturating_add(1));
        (now <= end).then(|| Instant::now() + left.min(DAY))
    }

    fn hear(&mut self, input: Input) -> Result<(), JournalError> {
        match input {
            Input::Acknowledged => {
                self.shown.acknowledged();
                self.show();
                self.ask_later();
                self.report_again();
                Ok(())
            }
            Input::Named(id) => {
                // Verdicts repeat the offer of the current job. The agent asks the cluster again before it installs
                // anyway.
                let needless = self.journal.kept().job.is_some() && self.consent != Consent::Withheld;
                let again = |(before, at): (DirectiveId, Instant)| {
                    before == id && (needless || at.elapsed() < REPEATED_OFFER_PAUSE)
                };
                if !self.named.is_some_and(again) {
                    self.named = Some((id, Instant::now()));
                    self.ask_at = Instant::now();
                }
                Ok(())
            }
            Input::Describe(id) => {
                self.describe(id);
                Ok(())
            }
            Input::Answer(bytes) if bytes == REPORT_ACKNOWLEDGEMENT => self.report_heard(),
            Input::Answer(bytes) => {
                let Ok(answer) = UpdateAnswer::parse(&bytes) else { return Ok(()) };
                self.ask_later();
                self.find_description(&answer.offer);
                self.answered(&answer.offer, answer.plan)
            }
            Input::Handed(offer) => self.consider(&offer, Source::Hand, None),
        }
    }

    /// The cluster answered with its offer; empty if it offers nothing.
    fn answered(&mut self, offer: &[u8], plan: Option<TerminalPlan>) -> Result<(), JournalError> {
        if let Some(plan) = plan.clone().filter(|_| self.is_under_way(offer)) {
            self.journal.plan(plan)?;
        }
        if self.awaits_consent() {
            let same = self.journal.kept().job.as_ref().is_some_and(|job| job.signed == offer);
            let before = self.consent;
            self.consent = before.answered(same);
            self.journal.withhold(self.consent == Consent::Withheld)?;
            if self.consent == Consent::Withheld && before != Consent::Withheld {
                let rollout =
                    self.journal.kept().job.as_ref().and_then(Job::offer).map(|offer| offer.rollout);
                if let Some(rollout) = rollout {
                    self.tell(UpdateEvent::Held { rollout });
                }
            }
        }
        let is_wanted = !offer.is_empty() && !self.config.install.is_empty();
        if is_wanted { self.consider(offer, Source::Cluster, plan) } else { Ok(()) }
    }

    fn ask_consent(&mut self) {
        self.consent = self.consent.asked(Instant::now(), TIMEOUT.min(self.config.ask_interval()));
        self.ask_cluster();
    }

    /// Postpones the next poll, because verdicts announce every offer. A poll that is already due stays due.
    fn ask_later(&mut self) {
        if self.ask_at > Instant::now() {
            let interval = self.config.ask_interval();
            self.ask_at = Instant::now() + interval + jitter(interval / 6);
        }
    }

    async fn ask(&mut self) -> Result<(), JournalError> {
        let time_limit = UNANSWERED.min(self.config.ask_interval());
        self.ask_at = Instant::now() + time_limit + jitter(time_limit / 6);
        self.ask_cluster();
        let Some(url) = self.config.offer_url.clone() else { return Ok(()) };
        match timeout(OFFER_TIMEOUT, fetch_offer(&mut self.http, url.as_str())).await {
            Ok(Some(offer)) => self.consider(&offer, Source::Url, None),
            Ok(None) => Ok(()),
            Err(_elapsed) => {
                tracing::info!(url = url.as_str(), "the server sends the offer too slowly");
                Ok(())
            }
        }
    }

    fn ask_cluster(&self) {
        let UpdateIdentity { device, record, lot, firmware, .. } = self.identity;
        let request = match device {
            Some(device) => UpdateRequest::of_device(device, lot, firmware),
            None => UpdateRequest::of_record(record, lot, firmware),
        };
        let _gone = self.wants.try_send(UpdateEffect::Ask(request.encode()));
    }

    /// Downloads, and handles inputs meanwhile, which may end or replace the job. False if the updater is gone.
    async fn download(&mut self, offer: &Offer) -> Result<bool, JournalError> {
        let delivery = self.config.delivery_of(&offer.kind);
        if delivery == Delivery::Url {
            return self.journal.advance(Step::Verified).map(|()| true);
        }
        let (folder, mut http) = (self.folder.clone(), self.http.clone());
        let download = Download::new(offer, &folder, self.config.retry_first());
        let fetching = async {
            match delivery {
                Delivery::Stream => download.fetch_into(&mut Digester::new(offer, &folder), &mut http).await,
                Delivery::File | Delivery::Url => download.fetch(&mut http).await,
            }
        };
        tokio::pin!(fetching);
        let mut fault = download.fault();
        loop {
            let note_due = self.notes.due;
            tokio::select! {
                Ok(()) = fault.changed() => self.fault_changed(fault.borrow().clone()),
                () = sleep_until_some(note_due) => self.note(fault.borrow().clone()),
                fetched = &mut fetching => {
                    match fetched {
                        DownloadOutcome::Failed(failure) => {
                            let words = fault.borrow().as_deref().map(words_of);
                            self.fail(failure, &words.unwrap_or_else(|| format!("fetching {}", offer.urls[0])))?;
                        }
                        DownloadOutcome::Whole => {
                            self.note(None);
                            self.journal.advance(Step::Verified)?;
                            self.tell(UpdateEvent::Verified { rollout: offer.rollout });
                        }
                    }
                    return Ok(true);
                }
                goes_on = self.listen() => {
                    let is_same = matches!(self.next_work(), Work::Download(next) if next == *offer);
                    if !goes_on? {
                        return Ok(false);
                    }
                    if !is_same {
                        return Ok(true);
                    }
                }
            }
        }
    }

    fn show(&self) {
        self.failure.send_replace(self.shown.now());
    }

    fn tell_running(&self) {
        let floor = self.journal.kept().floor;
        self.tell(UpdateEvent::Running { firmware: self.identity.firmware, floor });
    }

    fn tell(&self, event: UpdateEvent) {
        tracing::info!(?event, "update");
        let _full = self.wants.try_send(UpdateEffect::Tell(event));
    }

    fn remove_artifact(&self) {
        if let Err(error) = discard(&self.folder) {
            tracing::warn!(%error, "the artifact cannot be removed");
        }
    }
}

/// The kernel's random boot ID. If it cannot be read, all starts of the agent appear to be in the same boot.
fn kernel_boot() -> String {
    std::fs::read_to_string(KERNEL_BOOT).map(|id| id.trim().to_owned()).unwrap_or_default()
}

/// Fetches an offer from a URL, in text or binary form. The size limit is that of the text form.
async fn fetch_offer(http: &mut HttpClient, url: &str) -> Option<Vec<u8>> {
    let mut offer = Vec::new();
    let mut response = http
        .get(url, 0)
        .await
        .inspect_err(|error| tracing::info!(url, %error, "cannot fetch an offer"))
        .ok()?;
    while let Some(piece) = response.piece().await.ok()? {
        offer.extend_from_slice(&piece);
        if offer.len() > OFFER_FILE_BYTES_MAX {
            return None;
        }
    }
    offer_in_file(&offer).inspect_err(|error| tracing::info!(url, %error, "cannot read the offer")).ok()
}
