//! Connects the agent's loop with the update worker: passes on what the loop receives, and returns what the loop must
//! send.

use super::config::UpdateConfig;
use super::journal::{Journal, JournalError};
use super::worker::{Input, Worker};
use crate::machine::AgentEvent;
use crate::machine::UpdateEvent;
use crate::platform::flash::{Flash, FolderFlash};
use crate::platform::trusted_clock::TrustedClock;
use bytes::Bytes;
use events::ids::{DeviceId, LotId, RecordDigest};
use events::vocabulary::shared::DirectiveId;
use protocol::envelope::UpdateReport;
use protocol::update::{Offer, UpdateFailure};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

/// The capacity of the worker's input queue. Further inputs are dropped, which is safe because verdicts repeat an
/// offer.
const WAITING_MAX: usize = 64;
/// The folder of the journal and the artifact, in the state folder.
const FOLDER: &str = "update";

/// This terminal's identity for offers.
#[derive(Clone, Debug)]
pub struct UpdateIdentity {
    /// `None` if the OTP record cannot be decrypted.
    pub device: Option<DeviceId>,
    pub record: RecordDigest,
    /// The lot of the file that the boot check used, in whose name a terminal without a key speaks.
    pub lot: LotId,
    /// The lot that the record names, whose offers apply.
    pub own_lot: LotId,
    pub sku: String,
    /// The running firmware version.
    pub firmware: u32,
}

/// What the agent's loop must do for an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateEffect {
    /// Publish this as an update request.
    Ask(Vec<u8>),
    Tell(UpdateEvent),
    /// Seal this and publish it as an update request.
    Report(UpdateReport),
    /// The response to [`Updater::describe`]. It has no offer if none passed verification.
    Described(DirectiveId, Option<Box<Offer>>),
}

/// Dropping it ends the worker. The next start continues from the state on flash.
pub struct Updater {
    inputs: mpsc::Sender<Input>,
    wanted: mpsc::Receiver<UpdateEffect>,
    failure: watch::Receiver<Option<UpdateFailure>>,
    ended: oneshot::Receiver<Result<(), JournalError>>,
    /// The worker has its own thread, because it waits for the flash.
    worker: Option<JoinHandle<()>>,
}

impl Updater {
    /// Opens the journal and continues its job. Offers and certificates are checked against `clock`.
    pub fn open(
        config: &UpdateConfig,
        identity: UpdateIdentity,
        state_dir: &Path,

        clock: TrustedClock,
    ) -> Result<Self, JournalError> {
        let flash = FolderFlash::open(&folder(state_dir)).map_err(JournalError::Folder)?;
        Updater::open_on(config, identity, state_dir, Box::new(flash), clock)
    }

    /// [`Updater::open`] with a journal on any flash.
    pub fn open_on(
        config: &UpdateConfig,
        identity: UpdateIdentity,
        state_dir: &Path,
        flash: Box<dyn Flash + Send>,

        clock: TrustedClock,
    ) -> Result<Self, JournalError> {
        let folder = folder(state_dir);
        let journal = Journal::open(flash)?;
        let (inputs, heard) = mpsc::channel(WAITING_MAX);
        let (wants, wanted) = mpsc::channel(WAITING_MAX);
        let (worker, failure) = Worker::new(config.clone(), identity, folder, journal, clock, (heard, wants));
        let (mut result, ended) = oneshot::channel();
        let work = Box::pin(async move {
            tokio::select! {
                biased;
                () = result.closed() => {}
                ended = worker.work() => drop(result.send(ended)),
            }
        });
        let runtime = Handle::current();
        let worker = std::thread::Builder::new().spawn(move || runtime.block_on(work));
        let worker = Some(worker.map_err(|error| JournalError::Ended(error.to_string()))?);
        Ok(Updater { inputs, wanted, failure, ended, worker })
    }

    /// An updater that does nothing, for an agent that cannot write a journal.
    #[must_use]
    pub fn idle() -> Self {
        let (inputs, wanted, failure) = (mpsc::channel(1).0, mpsc::channel(1).1, watch::channel(None).1);
        Updater { inputs, wanted, failure, ended: oneshot::channel().1, worker: None }
    }

    pub fn event(&self, event: &AgentEvent) {
        let input = match event {
            AgentEvent::UpdateOffered { id } => Input::Named(*id),
            AgentEvent::Acknowledged { .. } => Input::Acknowledged,
            _ => return,
        };
        let _full = self.inputs.try_send(input);
    }

    /// Looks up the signed offer that a directive refers to. Returns false if the worker is too busy.
    #[must_use]
    pub fn describe(&self, id: DirectiveId) -> bool {
        self.inputs.try_send(Input::Describe(id)).is_ok()
    }

    /// Handles the reply to an update request. The bytes are untrusted.
    pub fn answered(&self, bytes: Bytes) {
        let _full = self.inputs.try_send(Input::Answer(bytes));
    }

    /// Submits a signed offer from a user at the terminal. The result is always reported, even if the offer was
    /// accepted before.
    pub fn handed(&self, offer: Vec<u8>) {
        let _full = self.inputs.try_send(Input::Handed(offer));
    }

    /// The failure that heartbeats report now.
    #[must_use]
    pub fn failure(&self) -> Option<UpdateFailure> {
        *self.failure.borrow()
    }

    /// The next thing to do. Safe to cancel.
    ///
    /// # Errors
    /// The journal could not be written, so the state of the flash is unknown. Drop the updater, and open it again.
    pub async fn next(&mut self) -> Result<UpdateEffect, JournalError> {
        if let Some(wanted) = self.wanted.recv().await {
            return Ok(wanted);
        }
        match (&mut self.ended).await {
            Ok(ended) => ended?,
            Err(error) => return Err(JournalError::Ended(error.to_string())),
        }
        Err(JournalError::Ended("the update worker is not available".to_owned()))
    }
}

impl Drop for Updater {
    fn drop(&mut self) {
        self.ended.close();
        let _panicked = self.worker.take().map(JoinHandle::join);
    }
}

/// The folder of all files for updates.
#[must_use]
pub fn folder(state_dir: &Path) -> PathBuf {
    state_dir.join(FOLDER)
}
