//! The server of the license socket. Connections, bytes, time and signatures are all bounded.

use super::gate::{Gate, Peer};
use super::wire::{
    CODE_MISTYPED, ProxyQuestion, ProxyReply, QUESTION_BYTES_MAX, Question, Reply, SessionAnswer,
    SessionQuestion, StateQuestion, StateReply,
};
use super::{LicenseConfig, TerminalState};
use crate::hardware_key::{KeyDevice, KeyError};
use crate::machine::HandedLicense;
use crate::net::ProxySetting;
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

/// The maximum number of requests queued for the agent's loop.
const WAITING_MAX: usize = 8;
/// The timeout for an idle client, and for the agent's loop to respond.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after `accept` failed, for example because there are no free file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on the license socket `{}`: {source}", path.display())]
pub struct LicenseSocketError {
    path: PathBuf,
    source: io::Error,
}

/// A request that passed access control, and the channel for its response.
pub enum LicenseRequest {
    Token(TokenRequest),
    State(Answering<TerminalState>),
    Activate(ActivationCode, Answering<TerminalState>),
    /// The hardware key failed to sign for an app.
    KeyFailed,
}

pub struct TokenRequest {
    pub app: AppName,
    pub nonce: [u8; NONCE_BYTES],
    pub recipient: Recipient,
    pub answer: Answering<HandedLicense>,
}

/// Who checks the token.
pub enum Recipient {
    App,
    Authorizer,
}

type Answering<T> = oneshot::Sender<Result<T, LicenseRefusal>>;

/// The running agent's socket. Dropping it closes and removes it.
pub struct LicenseSocket {
    path: PathBuf,
    questions: mpsc::Receiver<LicenseRequest>,
    listening: tokio::task::JoinHandle<()>,
}

impl LicenseSocket {
    /// Returns `None` if the config lists no users. The caller must hold the instance lock, because this removes the
    /// socket file that a crashed agent left behind.
    pub fn listen(
        config: &LicenseConfig,
        key: Option<KeyDevice>,
        proxy: Option<ProxySetting>,
    ) -> Result<Option<Self>, LicenseSocketError> {
        if !config.is_used() {
            return Ok(None);
        }
        let path = config.socket.clone();
        let listener = bind(&path).map_err(|source| LicenseSocketError { path: path.clone(), source })?;
        let (sender, questions) = mpsc::channel(WAITING_MAX);
        let gate = Arc::new(Mutex::new(Gate::new(config.clone())));
        let listening = tokio::spawn(accept(
            listener,
            ConnectionHandler { gate, sender, key, proxy, clock: Clock::start() },
        ));
        Ok(Some(LicenseSocket { path, questions, listening }))
    }

    /// Returns the next request. Cancel safe.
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

/// Every user may connect. The kernel reports the user ID, and `Gate` decides what that user may request.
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
    proxy: Option<ProxySetting>,
    clock: Clock,
}

/// `Gate` checks each connection before the next is accepted, which bounds the number of open files and tasks.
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
                // The whole line fits into the send buffer of a new connection.
                let line = line_of(&Reply::from(Err(refused)));
                let _gone = stream.into_std().and_then(|mut stream| io::Write::write(&mut stream, &line));
            }
        }
    }
}

/// Ignores poisoning: nothing panics while holding this lock, and the counters would still be valid if it did.
fn locked(gate: &Mutex<Gate>) -> std::sync::MutexGuard<'_, Gate> {
    gate.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ConnectionHandler {
    /// Serves one request.
    async fn serve(self, mut stream: UnixStream, peer: Peer) {
        let question = timeout(TIMEOUT, read_line(&mut stream)).await.ok().flatten().unwrap_or_default();
        let answer = self.answer(&question, peer.uid).await;
        let _gone = timeout(TIMEOUT, stream.write_all(&answer)).await;
        locked(&self.gate).leave(peer);
    }

    async fn answer(&self, question: &[u8], uid: u32) -> Vec<u8> {
        if let Ok(question) = serde_json::from_slice(question) {
            return line_of(&Reply::from(self.token(question, uid, Recipient::App).await));
        }
        if let Ok(SessionQuestion::Session { app, nonce }) = serde_json::from_slice(question) {
            return match self.session(Question { app, nonce }, uid).await {
                Ok(answer) => line_of(&answer),
                Err(refused) => line_of(&Reply::from(Err(refused))),
            };
        }
        if let Ok(ProxyQuestion::Proxy {}) = serde_json::from_slice(question) {
            return self
                .proxy(uid)
                .map_or_else(|refused| line_of(&Reply::from(Err(refused))), |reply| line_of(&reply));
        }
        line_of(&match serde_json::from_slice(question) {
            Ok(StateQuestion::State {}) => self.ask_the_loop(LicenseRequest::State).await.into(),
            Ok(StateQuestion::Activate { code }) => {
                self.activate(&code, uid).await.unwrap_or_else(|refused| Err(refused).into())
            }
            Err(_) => StateReply::from(Err(LicenseRefusal::Malformed)),
        })
    }

    /// Only apps get the proxy's credentials, because they must reach the service.
    fn proxy(&self, uid: u32) -> Result<ProxyReply, LicenseRefusal> {
        locked(&self.gate).has_app(uid).then_some(()).ok_or(LicenseRefusal::NotAllowed)?;
        let proxy = self.proxy.as_ref().map_or(Ok(None), ProxySetting::current);
        let proxy = proxy.map_err(|_| LicenseRefusal::Unavailable)?;
        Ok(ProxyReply {
            no_proxy: proxy.as_ref().and_then(|proxy| proxy.no_proxy.clone()),
            proxy: proxy.map(|proxy| proxy.url),
            refused: None,
        })
    }

    async fn token(
        &self,
        question: Question,
        uid: u32,
        recipient: Recipient,
    ) -> Result<HandedLicense, LicenseRefusal> {
        let Question { app, nonce } = question;
        locked(&self.gate).ask(uid, &app, self.clock.now().monotonic_millis)?;
        let request = |answer| TokenRequest { app, nonce: nonce.0, recipient, answer };
        self.ask_the_loop(|answer| LicenseRequest::Token(request(answer))).await
    }

    /// If the hardware key fails, the response has no hardware proof. An unbound device does not need one.
    async fn session(&self, question: Question, uid: u32) -> Result<SessionAnswer, LicenseRefusal> {
        let (app, nonce) = (question.app.clone(), question.nonce.0);
        let handed = self.token(question, uid, Recipient::Authorizer).await?;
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

    /// A mistyped code does not count against the client's rate limit, and is not sent to the cluster.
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

    /// Passes a request to the agent's loop. Requests are queued in order of arrival.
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

/// Reads the first line, without its line feed. Returns `None` if it is too long or unterminated. The line may contain
/// an activation code.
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
