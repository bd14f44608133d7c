//! The client: `muster-agent license` uses it, and apps in other languages can follow it.

use super::wire::{ANSWER_BYTES_MAX, Answer, Nonce, Question, Reply};
use events::ids::AppName;
use events::license::LicenseRefusal;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// An exchange takes a few milliseconds, and a busy agent refuses at once.
const TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("LICENSE_SOCKET: cannot ask `{}`: {source}; does the agent run, and does its config list an app?", path.display())]
    Socket { path: PathBuf, source: io::Error },
    #[error("LICENSE_ANSWER: the program that answered on `{}` is not a muster agent", .0.display())]
    Answer(PathBuf),
    #[error("LICENSE_PROOF: the proof is not valid for this app and nonce; the program that listens on `{}` is not the agent", .0.display())]
    Proof(PathBuf),
    #[error("{refused}: {explained}")]
    Refused { refused: LicenseRefusal, explained: String },
}

/// Asks for the token of `app`, with a nonce that was never used before, and checks the proof.
pub fn ask(socket: &Path, app: &AppName, nonce: Nonce) -> Result<Answer, ClientError> {
    let failed = |source| ClientError::Socket { path: socket.to_owned(), source };
    let line = exchange(socket, &Question { app: app.clone(), nonce }).map_err(failed)?;
    match serde_json::from_slice(&line) {
        Ok(Reply::Handed(answer)) if answer.proves(app, nonce) => Ok(answer),
        Ok(Reply::Handed(_)) => Err(ClientError::Proof(socket.to_owned())),
        Ok(Reply::Refused { refused, explained }) => Err(ClientError::Refused { refused, explained }),
        Err(_) => Err(ClientError::Answer(socket.to_owned())),
    }
}

fn exchange(socket: &Path, question: &Question) -> io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let mut line = serde_json::to_vec(question).map_err(io::Error::other)?;
    line.push(b'\n');
    // An agent that refuses may close the connection before it reads the question. Its answer can still be read.
    let _hung_up = stream.write_all(&line);
    let mut answer = Vec::with_capacity(ANSWER_BYTES_MAX);
    BufReader::new(stream.take(ANSWER_BYTES_MAX as u64)).read_until(b'\n', &mut answer)?;
    Ok(answer)
}
