//! The control socket. A second `muster-agent` process uses it to pass an activation code to the running agent, and to
//! ask whether that agent is responsive and can reach the cluster.
//!
//! ```text
//! ask      {"activate":"<code>"}\n
//! answer   {"outcome":"granted","epoch":1}\n   or   {"outcome":"refused","reason":"…"}\n
//! ask      "alive"\n
//! answer   "alive"\n
//! ask      "network"\n
//! answer   {"connected":true,"answered_seconds_ago":12}\n
//! ```
//!
//! The agent's main loop answers every request, because the kernel accepts connections even for a hung process. The
//! socket is in the state directory, which only the agent's user can access.

use super::lock::InstanceLock;
use crate::platform::flash::is_read_only;
use events::ids::Epoch;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

const NAME: &str = "control.sock";
const LINE_BYTES_MAX: u64 = 256;
/// The time limit for a client that connects and sends nothing.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A loop that does not respond within this time is considered hung. Health checks must wait longer than this.
pub const ALIVE_WITHIN: Duration = Duration::from_secs(2);
/// The maximum time from an agent's start until it listens on the socket.
const STARTS_WITHIN: Duration = Duration::from_secs(10);
const CONNECT_AGAIN_AFTER: Duration = Duration::from_millis(20);
/// The pause after `accept` failed.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error("cannot use the control socket `{}`: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "the running agent has not received a response from the cluster yet and keeps trying; see `muster-agent \
         status`. After many rejected codes, the next attempt is delayed by several minutes. If the agent exits \
         before it reaches the cluster, enter the code again"
    )]
    NoAnswer,
    #[error(
        "the agent exited or received another code before the cluster responded. Enter this code again, unless \
         `muster-agent status` shows a license or a pending activation"
    )]
    Dropped,
}

/// A request.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
enum ControlRequest {
    Activate(Zeroizing<String>),
    Alive,
    Network,
}

/// The loop's answer to [`ControlRequest::Alive`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Liveness {
    Alive,
}

/// The state of the running agent's connection to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkState {
    /// It has a connection to a NATS server.
    pub connected: bool,
    /// The age of the last sealed reply from the cluster; `None` if there has been none since the agent started.
    pub answered_seconds_ago: Option<u64>,
    /// The time until the terminal's turn to log in, if it is waiting to log in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_seconds: Option<u64>,
    /// It sends no heartbeats, because it cannot save its state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub storage_failed: bool,
}

/// The result of an activation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum ActivationOutcome {
    Granted { epoch: Epoch },
    Refused { reason: String },
}

/// A code that a client sent, and the channel for its result.
pub struct CodeRequest {
    pub code: Zeroizing<String>,
    pub outcome: oneshot::Sender<ActivationOutcome>,
}

/// A request for the running agent's loop.
pub enum LoopRequest {
    Code(CodeRequest),
    /// Asks whether the loop still runs.
    Alive(oneshot::Sender<()>),
    Network(oneshot::Sender<NetworkState>),
}

/// An agent has no socket while it cannot write to its directory.
#[must_use]
pub fn is_running(state_dir: &Path) -> bool {
    is_listening(state_dir) || is_read_only(state_dir) && InstanceLock::is_held(state_dir)
}

/// The running agent's socket.
pub struct ControlSocket {
    path: PathBuf,
    handed: mpsc::Receiver<LoopRequest>,
    listening: tokio::task::JoinHandle<()>,
}

impl ControlSocket {
    /// The caller must have the instance lock, because this removes the socket file of an agent that crashed.
    pub fn listen(state_dir: &Path) -> Result<Self, ControlError> {
        let path = state_dir.join(NAME);
        let _ = std::fs::remove_file(&path);
        let listener =
            UnixListener::bind(&path).map_err(|source| ControlError::Io { path: path.clone(), source })?;
        let (sender, handed) = mpsc::channel(4);
        let listening = tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => drop(tokio::spawn(serve(stream, sender.clone()))),
                    // Probably there are too many open files. The socket must keep working afterwards.
                    Err(error) => {
                        tracing::warn!(%error, "the control socket temporarily cannot accept connections");
                        tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
                    }
                }
            }
        });
        Ok(ControlSocket { path, handed, listening })
    }

    /// The next request. Safe to cancel.
    pub async fn next(&mut self) -> Option<LoopRequest> {
        self.handed.recv().await
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        self.listening.abort();
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Serves one client: reads a line and answers with a line. It closes the connection if the line is not a request.
async fn serve(stream: UnixStream, handed: mpsc::Sender<LoopRequest>) {
    let (reader, mut writer) = stream.into_split();
    let mut line = Zeroizing::new(String::with_capacity(LINE_BYTES_MAX as usize));
    let mut reader = BufReader::new(reader.take(LINE_BYTES_MAX));
    let read = tokio::time::timeout(TIMEOUT, reader.read_line(&mut line)).await;
    if !matches!(read, Ok(Ok(_))) {
        return;
    }
    let Ok(ask) = serde_json::from_str(&line) else { return };
    if let Some(mut text) = ask_the_loop(ask, &handed).await {
        text.push('\n');
        let _ = writer.write_all(text.as_bytes()).await;
    }
}

async fn ask_the_loop(ask: ControlRequest, handed: &mpsc::Sender<LoopRequest>) -> Option<String> {
    match ask {
        ControlRequest::Activate(code) => {
            let (outcome, answer) = oneshot::channel();
            handed.send(LoopRequest::Code(CodeRequest { code, outcome })).await.ok()?;
            serde_json::to_string(&answer.await.ok()?).ok()
        }
        ControlRequest::Alive => {
            ask_soon(LoopRequest::Alive, handed).await?;
            serde_json::to_string(&Liveness::Alive).ok()
        }
        ControlRequest::Network => serde_json::to_string(&ask_soon(LoopRequest::Network, handed).await?).ok(),
    }
}

/// Sends a request that a healthy loop answers immediately.
async fn ask_soon<T>(
    question: impl FnOnce(oneshot::Sender<T>) -> LoopRequest,
    handed: &mpsc::Sender<LoopRequest>,
) -> Option<T> {
    let (sender, answer) = oneshot::channel();
    let asked = async {
        handed.send(question(sender)).await.ok()?;
        answer.await.ok()
    };
    // The client has given up by then. A hung loop must not accumulate requests.
    tokio::time::timeout(TIMEOUT, asked).await.ok()?
}

/// Whether an agent uses this state directory now.
#[must_use]
pub fn is_listening(state_dir: &Path) -> bool {
    std::os::unix::net::UnixStream::connect(state_dir.join(NAME)).is_ok()
}

/// Whether the agent on this state directory answers. An agent that hangs accepts connections and does not answer.
#[must_use]
pub fn is_alive(state_dir: &Path) -> bool {
    ask_now(state_dir, &ControlRequest::Alive).is_ok_and(|life: Liveness| life == Liveness::Alive)
}

/// Whether the running agent can reach the cluster; `None` if no agent responds, or if it is an older version.
#[must_use]
pub fn network(state_dir: &Path) -> Option<NetworkState> {
    ask_now(state_dir, &ControlRequest::Network).ok()
}

fn ask_now<T: DeserializeOwned>(state_dir: &Path, ask: &ControlRequest) -> io::Result<T> {
    use std::io::{BufRead as _, Read as _, Write as _};
    let mut stream = std::os::unix::net::UnixStream::connect(state_dir.join(NAME))?;
    stream.set_read_timeout(Some(ALIVE_WITHIN))?;
    stream.set_write_timeout(Some(ALIVE_WITHIN))?;
    let mut line = serde_json::to_string(ask)?;
    line.push('\n');
    stream.write_all(line.as_bytes())?;
    let mut answer = String::new();
    std::io::BufReader::new(stream.take(LINE_BYTES_MAX)).read_line(&mut answer)?;
    Ok(serde_json::from_str(&answer)?)
}

/// Waits for an agent that holds its lock but is not listening yet, because it has just started.
async fn connect(path: &Path, time_limit: Duration) -> io::Result<UnixStream> {
    let until = Instant::now() + time_limit.min(STARTS_WITHIN);
    loop {
        match UnixStream::connect(path).await {
            Err(error) if is_absent(&error) && Instant::now() < until => sleep(CONNECT_AGAIN_AFTER).await,
            connected => return connected,
        }
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
}

/// The client: sends `code` to the running agent and waits for the result.
pub async fn hand_over(
    state_dir: &Path,
    code: &Zeroizing<String>,
    time_limit: Duration,
) -> Result<ActivationOutcome, ControlError> {
    let path = state_dir.join(NAME);
    let failed = |source: io::Error| ControlError::Io { path: path.clone(), source };
    let mut stream = connect(&path, time_limit).await.map_err(failed)?;
    let ask = serde_json::to_string(&ControlRequest::Activate(code.clone())).map(Zeroizing::new);
    let ask = ask.map_err(|error| failed(io::Error::other(error)))?;
    stream.write_all(ask.as_bytes()).await.map_err(failed)?;
    stream.write_all(b"\n").await.map_err(failed)?;
    let mut line = String::new();
    let mut reader = BufReader::new(stream);
    match tokio::time::timeout(time_limit, reader.read_line(&mut line)).await {
        Ok(_ended_or_read) => serde_json::from_str(&line).map_err(|_| ControlError::Dropped),
        Err(_elapsed) => Err(ControlError::NoAnswer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_code_submitted_during_startup_waits_for_the_agent_and_gets_its_result() {
        let folder = tempfile::tempdir().unwrap();
        let code = Zeroizing::new("abc".to_owned());
        let caller = hand_over(folder.path(), &code, Duration::from_secs(10));
        let agent = async {
            // The client connects first.
            tokio::task::yield_now().await;
            let mut socket = ControlSocket::listen(folder.path()).unwrap();
            let Some(LoopRequest::Code(handed)) = socket.next().await else {
                panic!("a code was handed over")
            };
            assert_eq!(handed.code.as_str(), "abc");
            handed.outcome.send(ActivationOutcome::Granted { epoch: Epoch(1) }).unwrap();
        };
        assert_eq!(tokio::join!(caller, agent).0.unwrap(), ActivationOutcome::Granted { epoch: Epoch(1) });
    }

    #[tokio::test]
    async fn liveness_requires_a_reply_from_the_agent_loop_and_not_just_a_listening_socket() {
        let folder = tempfile::tempdir().unwrap();
        let mut socket = ControlSocket::listen(folder.path()).unwrap();
        let dir = folder.path().to_owned();
        let asking = tokio::task::spawn_blocking(move || is_alive(&dir));
        let Some(LoopRequest::Alive(answer)) = socket.next().await else { panic!("somebody asked") };
        answer.send(()).unwrap();
        assert!(asking.await.unwrap());

        // The loop hangs: the socket accepts connections, but nobody reads the requests.
        let dir = folder.path().to_owned();
        let asking = tokio::task::spawn_blocking(move || (is_listening(&dir), is_alive(&dir)));
        assert_eq!(asking.await.unwrap(), (true, false));
        drop(socket);
        assert!(!is_alive(folder.path()));
    }

    #[tokio::test]
    async fn garbage_input_closes_the_connection_and_the_next_client_is_served() {
        let folder = tempfile::tempdir().unwrap();
        let mut socket = ControlSocket::listen(folder.path()).unwrap();
        for garbage in ["\n", "{\"deactivate\":1}\n", &"x".repeat(300)] {
            let mut stream = UnixStream::connect(folder.path().join(NAME)).await.unwrap();
            stream.write_all(garbage.as_bytes()).await.unwrap();
            let mut answer = Vec::new();
            // A peer that closes with unread bytes resets the connection. In both cases the stream ends without an
            // answer.
            let _ = stream.read_to_end(&mut answer).await;
            assert!(answer.is_empty());
        }
        let code = Zeroizing::new("xyz".to_owned());
        let caller = hand_over(folder.path(), &code, Duration::from_secs(10));
        let agent = async { drop(socket.next().await.unwrap()) };
        let (outcome, ()) = tokio::join!(caller, agent);
        std::assert_matches!(outcome, Err(ControlError::Dropped));
    }
}
