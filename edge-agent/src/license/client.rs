//! The Rust client for the license socket. `examples/c/` has the equivalent in C.

use super::TerminalState;
use super::wire::{
    ANSWER_BYTES_MAX, Answer, CODE_MISTYPED, Nonce, ProxyQuestion, ProxyReply, QUESTION_BYTES_MAX, Question,
    Reply, SessionAnswer, SessionQuestion, StateQuestion, StateReply, explain,
};
use crate::net::Proxy;
use events::ids::AppName;
use events::license::LicenseRefusal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// An exchange takes a few milliseconds, and a busy agent refuses within 2 s.
const TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("LICENSE_SOCKET: cannot query `{}`: {source}; check that the agent is running and that its config lists an app", path.display())]
    Socket { path: PathBuf, source: io::Error },
    #[error("LICENSE_ANSWER: the process that responded on `{}` is not a muster agent", .0.display())]
    Answer(PathBuf),
    #[error("LICENSE_PROOF: the proof is not valid for this app and nonce; the process listening on `{}` is not the agent", .0.display())]
    Proof(PathBuf),
    #[error("{refused}: {explained}")]
    Refused { refused: LicenseRefusal, explained: String },
    #[error("{CODE_MISTYPED}: {0}")]
    Mistyped(String),
}

/// A client for the license socket. Each call opens its own connection.
pub struct Client<'a> {
    pub socket: &'a Path,
    /// The timeout for receiving the whole response.
    pub time_limit: Duration,
}

/// Calls [`Client::token`] with the default timeout.
pub fn ask(socket: &Path, app: &AppName, nonce: Nonce) -> Result<Answer, ClientError> {
    Client::new(socket).token(app, nonce)
}

impl<'a> Client<'a> {
    #[must_use]
    pub fn new(socket: &'a Path) -> Self {
        Client { socket, time_limit: TIMEOUT }
    }

    /// Whether the terminal may play, and what its screen shows.
    pub fn state(&self) -> Result<TerminalState, ClientError> {
        self.ask_state(&StateQuestion::State {})
    }

    /// Submits the activation code that the customer entered. Afterward, poll the state until `code_pending` is false.
    pub fn activate(&self, code: &str) -> Result<TerminalState, ClientError> {
        self.ask_state(&StateQuestion::Activate { code: Zeroizing::new(code.to_owned()) })
    }

    /// Requests the token for `app`, and verifies the proof. `nonce` must never have been used before.
    pub fn token(&self, app: &AppName, nonce: Nonce) -> Result<Answer, ClientError> {
        match self.exchange(&Question { app: app.clone(), nonce })? {
            Reply::Handed(answer) if answer.proves(app, nonce) => Ok(answer),
            Reply::Handed(_) => Err(ClientError::Proof(self.socket.to_owned())),
            Reply::Refused { refused, explained } => Err(ClientError::Refused { refused, explained }),
        }
    }

    /// As [`Client::token`], with the proof by the hardware key that an authorizer needs for a bound device.
    pub fn session(&self, app: &AppName, nonce: Nonce) -> Result<SessionAnswer, ClientError> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum SessionReply {
            Handed(Box<SessionAnswer>),
            Refused { refused: LicenseRefusal, explained: String },
        }
        match self.exchange(&SessionQuestion::Session { app: app.clone(), nonce })? {
            SessionReply::Handed(answer) if answer.license.proves(app, nonce) => Ok(*answer),
            SessionReply::Handed(_) => Err(ClientError::Proof(self.socket.to_owned())),
            SessionReply::Refused { refused: LicenseRefusal::Malformed, .. } => {
                Ok(SessionAnswer { license: self.token(app, nonce)?, hardware_proof: None })
            }
            SessionReply::Refused { refused, explained } => Err(ClientError::Refused { refused, explained }),
        }
    }

    /// The HTTP proxy in the agent's configuration.
    pub fn proxy(&self) -> Result<Option<Proxy>, ClientError> {
        match self.exchange(&ProxyQuestion::Proxy {})? {
            ProxyReply { proxy, no_proxy, refused: None | Some(LicenseRefusal::Malformed) } => proxy
                .map(|url| {
                    Proxy::try_from(url).map(|mut proxy| {
                        proxy.no_proxy = no_proxy;
                        proxy
                    })
                })
                .transpose()
                .map_err(|_| ClientError::Answer(self.socket.to_owned())),
            ProxyReply { refused: Some(refused), .. } => {
                Err(ClientError::Refused { refused, explained: explain(refused).to_owned() })
            }
        }
    }

    fn ask_state(&self, question: &StateQuestion) -> Result<TerminalState, ClientError> {
        let (name, explained) = match self.exchange(question)? {
            StateReply::State(state) => return Ok(state),
            StateReply::Refused { refused, explained } => (refused, explained),
        };
        Err(match LicenseRefusal::ALL.iter().find(|known| known.as_str() == name) {
            Some(&refused) => ClientError::Refused { refused, explained },
            None if name == CODE_MISTYPED => ClientError::Mistyped(explained),
            None => ClientError::Answer(self.socket.to_owned()),
        })
    }

    fn exchange<T: DeserializeOwned>(&self, question: &impl Serialize) -> Result<T, ClientError> {
        let mut line = Zeroizing::new([b'\n'; QUESTION_BYTES_MAX]);
        let mut room = &mut line[..QUESTION_BYTES_MAX - 1];
        // Only an activation code can make the request too long.
        serde_json::to_writer(&mut room, question)
            .map_err(|_| ClientError::Mistyped("this is too long for an activation code".to_owned()))?;
        let length = QUESTION_BYTES_MAX - room.len();
        let answer = self.send(&line[..length]);
        let answer = answer.map_err(|source| ClientError::Socket { path: self.socket.to_owned(), source })?;
        serde_json::from_slice(&answer).map_err(|_| ClientError::Answer(self.socket.to_owned()))
    }

    fn send(&self, line: &[u8]) -> io::Result<Vec<u8>> {
        let until = Instant::now() + self.time_limit;
        let mut stream = UnixStream::connect(self.socket)?;
        // An agent that refuses may close the connection before it reads the request. Its response can still be read.
        let _hung_up = stream.write_all(line);
        let (mut answer, mut length) = (vec![0; ANSWER_BYTES_MAX], 0);
        while length < ANSWER_BYTES_MAX && !answer[..length].contains(&b'\n') {
            let left = until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
            stream.set_read_timeout(Some(left.ok_or(ErrorKind::TimedOut)?))?;
            match stream.read(&mut answer[length..]) {
                Ok(0) if length == 0 => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(0) => break,
                Ok(read) => length += read,
                Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => {}
                Err(error) => return Err(error),
            }
        }
        answer.truncate(length);
        Ok(answer)
    }
}
