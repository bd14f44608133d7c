//! The server of the license socket. Connections, bytes, time and signatures are all bounded.

use super::LicenseConfig;
use super::gate::Gate;
use super::wire::{QUESTION_BYTES_MAX, Question, Reply};
use crate::machine::HandedLicense;
use crate::platform::clock::Clock;
use events::ids::AppName;
use events::license::LicenseRefusal;
use events::license::proof::NONCE_BYTES;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// Connections at one time; the others wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 16;
/// Questions that wait for the agent's loop.
const WAITING_MAX: usize = 8;
/// The time limit for a client that connects and does not write or read.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after `accept` failed, for example because there are no free file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on the license socket `{}`: {source}", path.display())]
pub struct LicenseSocketError {
    path: PathBuf,
    source: io::Error,
}

/// A question that passed the gate, and the channel for its answer.
pub struct LicenseRequest {
    pub app: AppName,
    pub nonce: [u8; NONCE_BYTES],
    pub answer: oneshot::Sender<Result<HandedLicense, LicenseRefusal>>,
}

/// The running agent's socket. Dropping it closes and removes it.
pub struct LicenseSocket {
    path: PathBuf,
    questions: mpsc::Receiver<LicenseRequest>,
    listening: tokio::task::JoinHandle<()>,
}

impl LicenseSocket {
    /// None if the config lists no app. The caller must have the instance lock, because this removes the socket file
    /// of an agent that crashed.
    pub fn listen(config: &LicenseConfig) -> Result<Option<Self>, LicenseSocketError> {
        if config.apps.is_empty() {
            return Ok(None);
        }
        let path = config.socket.clone();
        let listener = bind(&path).map_err(|source| LicenseSocketError { path: path.clone(), source })?;
        let (sender, questions) = mpsc::channel(WAITING_MAX);
        let gate = Arc::new(Mutex::new(Gate::new(config.apps.clone())));
        let listening =
            tokio::spawn(accept(listener, ConnectionHandler { gate, sender, clock: Clock::start() }));
        Ok(Some(LicenseSocket { path, questions, listening }))
    }

    /// The next question. Safe to cancel.
    pub async fn next(&mut self) -> Option<LicenseRequest> {
        self.questions.recv().await
    }
}

impl Drop for LicenseSocket {
    fn drop(&mut self) {
        self.listening.abort();
        let _ = fs::remove_file(&self.path);
    }
}

/// Every user may connect. The kernel reports the user id, and the gate decides what that user may ask.
fn bind(path: &Path) -> io::Result<UnixListener> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}

#[derive(Clone)]
struct ConnectionHandler {
    gate: Arc<Mutex<Gate>>,
    sender: mpsc::Sender<LicenseRequest>,
    clock: Clock,
}

async fn accept(listener: UnixListener, handler: ConnectionHandler) {
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = connections.clone().acquire_owned().await {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "the license socket cannot accept a connection");
                sleep(ACCEPT_RETRY_PAUSE).await;
                continue;
            }
        };
        let handler = handler.clone();
        tokio::spawn(async move {
            handler.serve(stream).await;
            drop(slot);
        });
    }
}

/// A connection that counts against one user id.
struct ConnectionSlot<'a> {
    gate: &'a Mutex<Gate>,
    uid: u32,
}

impl Drop for ConnectionSlot<'_> {
    fn drop(&mut self) {
        locked(self.gate).leave(self.uid);
    }
}

/// Nothing panics while this lock is taken; if something did, the counters would still be right.
fn locked(gate: &Mutex<Gate>) -> std::sync::MutexGuard<'_, Gate> {
    gate.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ConnectionHandler {
    /// One question, one answer.
    async fn serve(&self, mut stream: UnixStream) {
        let Ok(peer) = stream.peer_cred() else { return };
        let reply = Reply::from(self.judge(&mut stream, peer.uid()).await);
        if let Reply::Refused { refused, .. } = &reply {
            tracing::debug!(uid = peer.uid(), %refused, "a license question was refused");
        }
        let Ok(mut line) = serde_json::to_string(&reply) else { return };
        line.push('\n');
        let _gone = timeout(TIMEOUT, stream.write_all(line.as_bytes())).await;
    }

    async fn judge(&self, stream: &mut UnixStream, uid: u32) -> Result<HandedLicense, LicenseRefusal> {
        locked(&self.gate).enter(uid)?;
        let _slot = ConnectionSlot { gate: &self.gate, uid };
        let question = timeout(TIMEOUT, read_question(stream)).await.ok().flatten();
        let question = question.ok_or(LicenseRefusal::Malformed)?;
        locked(&self.gate).ask(uid, &question.app, self.clock.now().monotonic_millis)?;
        let (answer, judged) = oneshot::channel();
        let asked = LicenseRequest { app: question.app, nonce: question.nonce.0, answer };
        self.sender.try_send(asked).map_err(|_| LicenseRefusal::Unavailable)?;
        match timeout(TIMEOUT, judged).await {
            Ok(Ok(judged)) => judged,
            Ok(Err(_)) | Err(_) => Err(LicenseRefusal::Unavailable),
        }
    }
}

/// None if the bytes are not a question.
async fn read_question(stream: &mut UnixStream) -> Option<Question> {
    let mut line = Vec::with_capacity(QUESTION_BYTES_MAX);
    let mut reader = BufReader::with_capacity(QUESTION_BYTES_MAX, stream.take(QUESTION_BYTES_MAX as u64));
    reader.read_until(b'\n', &mut line).await.ok()?;
    line.pop_if(|last| *last == b'\n')?;
    serde_json::from_slice(&line).ok()
}
