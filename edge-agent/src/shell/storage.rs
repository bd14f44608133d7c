//! Saves the state on another thread, and retries for as long as that fails. Meanwhile apps get the license token until its
//! lease ends. The machine sends nothing, because a terminal that forgets what it has sent looks like a clone.

use super::agent::AgentError;
use super::boot;
use super::folder_origin::{self, FolderOrigin};
use super::lock::{InstanceLock, LockError};
use crate::machine::{BootCheck, Snapshot};
use crate::platform::boot_clock::{Instant, sleep_until};
use crate::platform::flash::{Flash, FolderFlash};
use crate::platform::reserve::{is_full, with_reserve};
use crate::platform::state_file::{StateFile, StateFileError, StoredState};
use crate::update::free_space_for_state;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;

const RETRY_AFTER: Duration = Duration::from_secs(15);
/// A save that takes longer counts as failed until it ends.
const SAVE_TIMEOUT: Duration = Duration::from_mins(3);
const FIRST_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Storage {
    directory: Arc<Mutex<StateDirectory>>,
    save: Option<Save>,
    first_write: Option<JoinHandle<()>>,
    /// The last answer of `is_only_in_memory`, for when a save holds the directory.
    was_only_in_memory: AtomicBool,
}

struct Save {
    snapshot: Arc<Snapshot>,
    attempt: BoxFuture<'static, Result<(), AgentError>>,
    deadline: tokio::time::Instant,
    error: Option<AgentError>,
}

struct StateDirectory {
    path: PathBuf,
    file: StateFile<Box<dyn Flash + Send>>,
    /// `None` until its file can be created.
    lock: Option<InstanceLock>,
    /// The state, while the flash has no space for it.
    in_memory: Option<Arc<Snapshot>>,
}

impl Storage {
    /// Takes the lock and reads the state, which also works on flash that cannot be written.
    pub fn open(path: &Path, flash: Box<dyn Flash + Send>) -> Result<(Self, StoredState), AgentError> {
        let lock = match InstanceLock::acquire(path) {
            Err(LockError::Io { .. }) => None,
            taken => Some(taken?),
        };
        if let FolderOrigin::Moved { born, here } = folder_origin::look(path) {
            tracing::warn!(
                born,
                here,
                "this state was copied here; see STATE_COPIED in `muster-agent doctor`"
            );
        }
        free_space(path);
        let (file, found) = StateFile::read(flash)?;
        for file in &found.damaged {
            tracing::warn!(file, "one copy of the state is damaged; using the other copy");
        }
        let directory =
            Arc::new(Mutex::new(StateDirectory { path: path.to_owned(), file, lock, in_memory: None }));
        Ok((Storage { directory, save: None, first_write: None, was_only_in_memory: false.into() }, found))
    }

    /// Writes the result of the boot check.
    pub async fn publish(&mut self, check: BootCheck) {
        let path = self.directory.lock().path.clone();
        let write = self.first_write.insert(tokio::task::spawn_blocking(move || {
            if let Err(error) = boot::publish(&check, &path) {
                tracing::warn!(%error, "cannot write the result of the boot check");
            }
        }));
        let _frozen = tokio::time::timeout(FIRST_WRITE_TIMEOUT, write).await;
    }

    /// Whether the first write since the start still blocks. Any other would block its thread too.
    pub fn is_frozen(&self) -> bool {
        self.first_write.as_ref().is_some_and(|write| !write.is_finished())
    }

    pub fn start_save(&mut self, snapshot: Snapshot) {
        let snapshot = Arc::new(snapshot);
        let attempt = attempt(self.directory.clone(), snapshot.clone(), Instant::now());
        self.save = Some(Save {
            snapshot,
            attempt,
            deadline: tokio::time::Instant::now() + SAVE_TIMEOUT,
            error: None,
        });
    }

    pub fn is_only_in_memory(&self) -> bool {
        if let Some(directory) = self.directory.try_lock() {
            self.was_only_in_memory.store(directory.in_memory.is_some(), Ordering::Relaxed);
        }
        self.was_only_in_memory.load(Ordering::Relaxed)
    }

    /// Tries again to store a state that is only in memory.
    pub fn retry_in_background(&self) {
        if self.directory.try_lock().is_some_and(|directory| directory.in_memory.is_some()) {
            let directory = self.directory.clone();
            tokio::task::spawn_blocking(move || {
                let mut directory = directory.lock();
                if directory.in_memory.clone().is_some_and(|state| directory.write(&state.bytes).is_ok()) {
                    directory.in_memory = None;
                }
            });
        }
    }

    pub fn is_saving(&self) -> bool {
        self.save.is_some()
    }

    pub fn has_failed(&self) -> bool {
        self.save.as_ref().is_some_and(|save| save.error.is_some())
    }

    /// Gives up a save that has failed, and returns its error.
    pub fn require_working(&mut self) -> Result<(), AgentError> {
        self.save.take_if(|save| save.error.is_some()).and_then(|save| save.error).map_or(Ok(()), Err)
    }

    /// Waits for the present attempt, and returns the revision if it is durable. Cancel safe.
    pub async fn saved(&mut self) -> Result<Option<u64>, AgentError> {
        let Some(save) = &mut self.save else { return Ok(None) };
        let result = tokio::select! {
            result = &mut save.attempt => result.inspect_err(|_| {
                save.attempt = attempt(self.directory.clone(), save.snapshot.clone(), Instant::now() + RETRY_AFTER);
            }),
            () = tokio::time::sleep_until(save.deadline), if save.error.is_none() => Err(AgentError::SaveUnfinished),
        };
        match result {
            Ok(()) => {
                if save.error.is_some() {
                    tracing::info!("the state is writable again");
                }
                Ok(self.save.take().map(|save| save.snapshot.revision))
            }
            Err(
                error @ (AgentError::Lock(LockError::Held(_))
                | AgentError::StateFile(StateFileError::Replaced)),
            ) => Err(error),
            Err(error) => {
                tracing::error!(%error, "cannot write the state; the agent renews no lease until it can");
                save.error = Some(error);
                Ok(None)
            }
        }
    }
}

fn attempt(
    directory: Arc<Mutex<StateDirectory>>,
    snapshot: Arc<Snapshot>,
    at: Instant,
) -> BoxFuture<'static, Result<(), AgentError>> {
    Box::pin(async move {
        sleep_until(at).await;
        let saved = tokio::task::spawn_blocking(move || directory.lock().save(snapshot));
        saved.await.unwrap_or(Err(AgentError::SaveUnfinished))
    })
}

impl StateDirectory {
    /// As the last resort, the state has only one copy, or stays in memory. The next start then looks like a
    /// factory reset, not like a clone.
    fn save(&mut self, state: Arc<Snapshot>) -> Result<(), AgentError> {
        self.in_memory = None;
        // A failed write deletes update artifacts, which may be enough.
        let mut written = match self.write(&state.bytes) {
            Err(error) if lacks_space(&error) => self.write(&state.bytes),
            written => written,
        };
        if written.as_ref().is_err_and(lacks_space) && self.lock.is_some() {
            written = self.file.save_only_copy(&state.bytes).map_err(AgentError::from);
        }
        if written.as_ref().is_err_and(lacks_space) && self.file.is_empty() {
            tracing::warn!("the state stays in memory until there is space for it");
            self.in_memory = Some(state);
            return Ok(());
        }
        written
    }

    fn write(&mut self, payload: &[u8]) -> Result<(), AgentError> {
        if self.lock.is_none() {
            FolderFlash::open(&self.path)
                .map_err(|source| AgentError::StateDir { folder: self.path.clone(), source })?;
            self.lock = Some(InstanceLock::acquire(&self.path)?);
        }
        let saved = with_reserve(&self.path, || self.file.save(payload), StateFileError::lacks_space);
        saved.inspect_err(|_| free_space(&self.path))?;
        if let Err(error) = folder_origin::settle(&self.path) {
            tracing::warn!(%error, "cannot record where the state was created");
        }
        Ok(())
    }
}

fn lacks_space(error: &AgentError) -> bool {
    match error {
        AgentError::StateFile(error) => error.lacks_space(),
        AgentError::StateDir { source, .. } | AgentError::Lock(LockError::Io { source, .. }) => {
            is_full(source)
        }
        _ => false,
    }
}

fn free_space(state_dir: &Path) {
    match free_space_for_state(state_dir) {
        Ok(false) => {}
        Ok(true) => tracing::warn!(
            "the disk is full; removed an update artifact, which will be downloaded again later"
        ),
        Err(error) => tracing::warn!(%error, "cannot free disk space for the agent's state"),
    }
}
