//! Keeps a session in files, so that all of a user's processes share it.
//!
//! `PATH` holds only the token, for the player. `PATH.session` holds the [`Session`]. A process holds `PATH.lock`
//! while it renews, so that simultaneous first calls open only one session.

use super::session::Session;
use super::{AccessError, Exchange, Grant};
use crate::platform::boot_clock::{BootTime, UPTIME_FILE};
use data_encoding::HEXLOWER;
use fileio::atomic_file;
use fileio::text_file::read_bytes;
use rustix::fs::OFlags;
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const MODE: u32 = 0o600;
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub struct TokenFile {
    exchange: Exchange,
    path: PathBuf,
}

/// A valid token.
#[derive(Debug)]
pub struct Current {
    /// The grant, with its durations measured from now.
    pub grant: Grant,
    /// Why a renewal that was due failed.
    pub renewal_error: Option<AccessError>,
}

impl TokenFile {
    /// Without `path`, the file is in a private directory of this user, and is named after site, app and socket.
    pub fn new(exchange: Exchange, path: Option<PathBuf>) -> Result<Self, AccessError> {
        let path = path.map_or_else(|| default_path(&exchange), Ok)?;
        // A rename would replace a device such as /dev/stdout, or a symbolic link.
        if fs::symlink_metadata(&path).is_ok_and(|found| !found.is_file()) {
            return Err(file_error(&path)(io::Error::other("it is not a regular file")));
        }
        Ok(TokenFile { exchange, path })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn exchange(&self) -> &Exchange {
        &self.exchange
    }

    /// Returns the stored token, and renews it first if that is due. If the renewal fails, a token that is still valid
    /// is returned, unless the authorizer answered 403. `is_rejected` says that the service answered 401.
    pub async fn get(&self, is_rejected: bool) -> Result<Current, AccessError> {
        let started = Instant::now();
        let (_lock, mut session, now) = loop {
            let lock = self.try_lock()?;
            let (session, now) = self.load()?;
            match (lock, current(&session, now)) {
                (Some(lock), _) => break (lock, session, now),
                // Another process may be renewing, which can be slow.
                (None, Some(current)) if !is_rejected => return Ok(current),
                _ if started.elapsed() >= self.exchange.time_limit => {
                    return Err(AccessError::Timeout(self.exchange.time_limit));
                }
                _ => tokio::time::sleep(LOCK_POLL_INTERVAL).await,
            }
        };
        if is_rejected {
            session.invalidate();
            self.save(&session)?;
        }
        if let Some(current) = current(&session, now).filter(|_| now < session.due_at) {
            self.publish(&current.grant)?;
            return Ok(current);
        }
        if let Some(refusal) = session.deferral(now) {
            return Err(refusal.into());
        }
        let result = self.exchange.run(session.grant.as_ref().map(|grant| &grant.access_token)).await;
        let now = boot_time()?.millis;
        match result {
            Ok(grant) => {
                session.granted(grant.clone(), now);
                self.save(&session)?;
                self.publish(&grant)?;
                Ok(Current { grant, renewal_error: None })
            }
            Err(error) => {
                session.failed(&error, now);
                self.save(&session)?;
                match current(&session, now) {
                    Some(current) => Ok(Current { renewal_error: Some(error), ..current }),
                    None => Err(error),
                }
            }
        }
    }

    /// The stored grant if it is valid, without a renewal.
    pub(crate) fn stored(&self) -> Option<Grant> {
        let (session, now) = self.load().ok()?;
        Some(current(&session, now)?.grant)
    }

    /// Makes the next call renew the token, which stays in use until then.
    pub fn make_due(&self) -> Result<(), AccessError> {
        // A process that holds the lock is renewing already.
        let Some(_lock) = self.try_lock()? else { return Ok(()) };
        let (mut session, now) = self.load()?;
        session.due_at = now;
        self.save(&session)
    }

    /// The time until the next renewal, or until the next retry after a failure.
    pub fn due_in(&self) -> Result<Duration, AccessError> {
        let (session, now) = self.load()?;
        Ok(Duration::from_millis(session.due_at.saturating_sub(now)))
    }

    /// A missing or damaged file starts a new session.
    fn load(&self) -> Result<(Session, u64), AccessError> {
        let path = self.sibling(".session");
        let stored = match read_bytes(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).ok(),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(file_error(&path)(error)),
        };
        let now = boot_time()?;
        let scope = format!("{} {}", self.exchange.site, self.exchange.app);
        Ok((Session::resume(stored, &scope, &now), now.millis))
    }

    fn save(&self, session: &Session) -> Result<(), AccessError> {
        let path = self.sibling(".session");
        let bytes = serde_json::to_vec(session).map_err(io::Error::from);
        bytes.and_then(|bytes| atomic_file::replace(&path, &bytes, MODE)).map_err(file_error(&path))
    }

    fn publish(&self, grant: &Grant) -> Result<(), AccessError> {
        let token = grant.access_token.as_str().as_bytes();
        if read_bytes(&self.path).is_ok_and(|stored| *stored == token) {
            return Ok(());
        }
        atomic_file::replace(&self.path, token, MODE).map_err(file_error(&self.path))
    }

    /// `None` while another process holds the lock.
    fn try_lock(&self) -> Result<Option<File>, AccessError> {
        let path = self.sibling(".lock");
        let mut options = OpenOptions::new();
        options
            .write(true)
            .create(true)
            .truncate(false)
            .mode(MODE)
            .custom_flags(OFlags::NOFOLLOW.bits() as i32);
        let file = options.open(&path).map_err(file_error(&path))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(file_error(&path)(error)),
        }
    }

    fn sibling(&self, suffix: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(suffix);
        path.into()
    }
}

fn current(session: &Session, now: u64) -> Option<Current> {
    let seconds_until = |at: u64| u32::try_from(at.saturating_sub(now) / 1000).unwrap_or(u32::MAX);
    let (expires_in, renew_in) = (seconds_until(session.expires_at), seconds_until(session.due_at));
    let grant = Grant { expires_in, renew_in: renew_in.min(expires_in), ..session.valid_grant(now)?.clone() };
    Some(Current { grant, renewal_error: None })
}

fn default_path(exchange: &Exchange) -> Result<PathBuf, AccessError> {
    let uid = rustix::process::geteuid().as_raw();
    let is_private = |directory: &Path| {
        fs::symlink_metadata(directory)
            .is_ok_and(|found| found.is_dir() && found.uid() == uid && found.mode() & 0o077 == 0)
    };
    // After `su`, the variable may still point to another user's directory.
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|path| is_private(path));
    let directory = runtime.unwrap_or_else(std::env::temp_dir).join(format!("muster-access-{uid}"));
    match DirBuilder::new().mode(0o700).create(&directory) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(file_error(&directory)(error)),
        _ if is_private(&directory) => {}
        _ => {
            let why = "it is not a private directory of this user; remove it, or pass --file";
            return Err(file_error(&directory)(io::Error::other(why)));
        }
    }
    // A development machine can run several agents, each of which is a different device.
    let socket = std::path::absolute(&exchange.socket).map_err(file_error(&exchange.socket))?;
    let digest = Sha256::digest(format!("{} {}", exchange.site, socket.display()));
    Ok(directory.join(format!("{}-{}", exchange.app, HEXLOWER.encode(&digest[..8]))))
}

fn boot_time() -> Result<BootTime, AccessError> {
    BootTime::now().map_err(file_error(Path::new(UPTIME_FILE)))
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> AccessError {
    move |source| AccessError::File { path: path.to_owned(), source }
}
