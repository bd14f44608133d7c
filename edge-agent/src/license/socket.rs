//! The server of the license socket. Connections, bytes, time and signatures are all bounded.

use super::gate::{Gate, Peer};
use super::wire::{
    CODE_MISTYPED, QUESTION_BYTES_MAX, Question, Reply, SessionAnswer, SessionQuestion, StateQuestion,
    StateReply,
};
use super::{LicenseConfig, TerminalState};
use crate::hardware_key::{KeyDevice, KeyError};
use crate::machine::HandedLicense;
use crate::platform::clock::Clock;
use events::identity::hardware_key::digest_of;
use events::ids::AppName;
use events::license::proof::NONCE_BYTES;
use events::license::{ActivationCode, LicenseRefusal, ProofStatement};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

/// Questions that wait for the agent's loop.
const WAITING_MAX: usize = 8;
/// The time limit for a client that connects and does not write or read, and for the agent's loop.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after `accept` failed, for example because there are no free file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on the license socket `{}`: {source}", path.display())]
pub struct LicenseSocketError {
    path: PathBuf,
    source: io::Error,
}

/// A question that passed the auth callout, and the channel for its answer.
pub enum LicenseRequest {
    Token {
        app: AppName,
        nonce: [u8; NONCE_BYTES],
        answer: Answering<HandedLicense>,
    },
    State(Answering<TerminalState>),
    Activate(ActivationCode, Answering<TerminalState>),
    /// The hardware key failed to sign for an app.
    KeyFailed,
}

type Answering<T> = oneshot::Sender<Result<T, LicenseRefusal>>;

/// The running agent's socket. Dropping it closes and removes it.
pub struct LicenseSocket {
    path: PathBuf,
    questions: mpsc::Receiver<LicenseRequest>,
    listening: tokio::task::JoinHandle<()>,
}

impl LicenseSocket {
    /// None if the config lists nobody. The caller must have the instance lock, because this removes the socket file
    /// of an agent that crashed.
    pub fn listen(
        config: &LicenseConfig,
        key: Option<KeyDevice>,
    ) -> Result<Option<Self>, LicenseSocketError> {
        if !config.is_used() {
            return Ok(None);
        }
        let path = config.socket.clone();
        let listener = bind(&path).map_err(|source| LicenseSocketError { path: path.clone(), source })?;
        let (sender, questions) = mpsc::channel(WAITING_MAX);
        let gate = Arc::new(Mutex::new(Gate::new(config.clone())));
        let listening =
            tokio::spawn(accept(listener, ConnectionHandler { gate, sender, key, clock: Clock::start() }));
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

/// Every user may connect. The kernel reports the user id, and the auth callout decides what that user may ask.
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
    key: Option<KeyDevice>,
    clock: Clock,
}

/// The auth callout decides before the next connection is accepted, so it bounds the open files and the tasks.
async fn accept(listener: UnixListener, handler: ConnectionHandler) {
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "the license socket cannot accept a connection");
                sleep(ACCEPT_RETRY_PAUSE).await;
                continue;
            }
        };
        let Ok(credentials) = stream.peer_cred() else { continue };
        let peer = Peer { uid: credentials.uid(), pid: credentials.pid().unwrap_or(0) };
        let entered = locked(&handler.gate).enter(peer);
        match entered {
            Ok(()) => drop(tokio::spawn(handler.clone().serve(stream, peer))),
            Err(refused) => {
                tracing::debug!(uid = peer.uid, %refused, "a connection to the license socket was refused");
                // The buffer of a new connection takes the whole line at once.
                let line = line_of(&Reply::from(Err(refused)));
                let _gone = stream.into_std().and_then(|mut stream| io::Write::write(&mut stream, &line));
            }
        }
    }
}

/// Nothing panics while this lock is taken; if something did, the counters would still be right.
fn locked(gate: &Mutex<Gate>) -> std::sync::MutexGuard<'_, Gate> {
    gate.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ConnectionHandler {
    /// One question, one answer.
    async fn serve(self, mut stream: UnixStream, peer: Peer) {
        let question = timeout(TIMEOUT, read_line(&mut stream)).await.ok().flatten().unwrap_or_default();
        let answer = self.answer(&question, peer.uid).await;
        let _gone = timeout(TIMEOUT, stream.write_all(&answer)).await;
        locked(&self.gate).leave(peer);
    }

    async fn answer(&self, question: &[u8], uid: u32) -> Vec<u8> {
        if let Ok(question) = serde_json::from_slice(question) {
            return line_of(&Reply::from(self.token(question, uid).await));
        }
        if let Ok(SessionQuestion::Session { app, nonce }) = serde_json::from_slice(question) {
            return match self.session(Question { app, nonce }, uid).await {
                Ok(answer) => line_of(&answer),
                Err(refused) => line_of(&Reply::from(Err(refused))),
            };
        }
        line_of(&match serde_json::from_slice(question) {
            Ok(StateQuestion::State {}) => self.ask_the_loop(LicenseRequest::State).await.into(),
            Ok(StateQuestion::Activate { code }) => {
                self.activate(&code, uid).await.unwrap_or_else(|refused| Err(refused).into())
            }
            Err(_) => StateReply::from(Err(LicenseRefusal::Malformed)),
        })
    }

    async fn token(&self, question: Question, uid: u32) -> Result<HandedLicense, LicenseRefusal> {
        let Question { app, nonce } = question;
        locked(&self.gate).ask(uid, &app, self.clock.now().monotonic_millis)?;
        self.ask_the_loop(|answer| LicenseRequest::Token { app, nonce: nonce.0, answer }).await
    }

    /// If the hardware key fails, the app gets the answer without its proof, which is enough for an unbound device.
    async fn session(&self, question: Question, uid: u32) -> Result<SessionAnswer, LicenseRefusal> {
        let (app, nonce) = (question.app.clone(), question.nonce.0);
        let handed = self.token(question, uid).await?;
        let mut hardware_proof = None;
        if let Some(key) = &self.key {
            let statement = ProofStatement { app: &app, nonce, at: handed.at, token: &handed.token };
            match key.sign(digest_of(&statement.for_hardware_key())).await {
                Ok((_, signature)) => hardware_proof = Some(signature.to_string()),
                Err(KeyError::Busy) => return Err(LicenseRefusal::Unavailable),
                Err(error) => {
                    tracing::debug!(%error, "cannot sign for an app with the hardware key");
                    let _busy = self.sender.try_send(LicenseRequest::KeyFailed);
                }
            }
        }
        Ok(SessionAnswer { license: handed.into(), hardware_proof })
    }

    /// A typing mistake does not count against the client, and does not reach the cluster.
    async fn activate(&self, code: &str, uid: u32) -> Result<StateReply, LicenseRefusal> {
        locked(&self.gate).may_activate(uid)?;
        let code = match code.parse::<ActivationCode>() {
            Ok(code) => code,
            Err(why) => {
                return Ok(StateReply::Refused {
                    refused: CODE_MISTYPED.to_owned(),
                    explained: why.to_string(),
                });
            }
        };
        locked(&self.gate).give_code(uid, self.clock.now().monotonic_millis)?;
        self.ask_the_loop(|answer| LicenseRequest::Activate(code, answer)).await.map(StateReply::State)
    }

    /// Questions wait in the order in which they came.
    async fn ask_the_loop<T>(
        &self,
        request: impl FnOnce(Answering<T>) -> LicenseRequest,
    ) -> Result<T, LicenseRefusal> {
        let (answer, judged) = oneshot::channel();
        let asked = async {
            self.sender.send(request(answer)).await.ok()?;
            judged.await.ok()
        };
        timeout(TIMEOUT, asked).await.ok().flatten().unwrap_or(Err(LicenseRefusal::Unavailable))
    }
}

/// The first line, without its line feed; none if it is too long or does not end. It may hold an activation code.
async fn read_line(stream: &mut UnixStream) -> Option<Zeroizing<Vec<u8>>> {
    let (mut line, mut length) = (Zeroizing::new(vec![0; QUESTION_BYTES_MAX]), 0);
    loop {
        length += stream.read(&mut line[length..]).await.ok().filter(|read| *read > 0)?;
        if let Some(end) = line[..length].iter().position(|byte| *byte == b'\n') {
            line.truncate(end);
            return Some(line);
        }
        if length == QUESTION_BYTES_MAX {
            return None;
        }
    }
}

fn line_of(reply: &impl serde::Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(reply).unwrap_or_default();
    line.push(b'\n');
    line
}
