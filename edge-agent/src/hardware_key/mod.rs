//! The terminal's hardware key: in a TPM 2.0, or behind a helper command. `docs/hardware-keys.md` describes both.
//!
//! A chip may be slow or hang, so every operation has a time limit and none blocks the agent's loop. Nothing stays open between
//! two operations, so a chip that was reset or suspended needs no special handling.

mod tpm;

use crate::hooks::{HookCommand, HookEnd, run_hook};
use crate::platform::Millis;
use data_encoding::HEXLOWER;
use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest};
use serde::Deserialize;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tpm::{Tpm, TpmError};

/// Below the time for which the clients of the license socket wait.
const TIMEOUT: Duration = Duration::from_secs(4);

/// `[hardware_key]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HardwareKeyConfig {
    /// A TPM 2.0 device such as `/dev/tpmrm0`, or the Unix socket of a software TPM.
    pub tpm: Option<PathBuf>,
    /// A program with the commands `public` and `sign DIGEST`.
    pub helper: Option<HookCommand>,
    pub timeout_ms: Option<Millis>,
}

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("the TPM `{}`: {source}", path.display())]
    Tpm { path: PathBuf, source: TpmError },
    #[error("the helper's command `{command}` {why}")]
    Helper { command: &'static str, why: String },
    #[error("the hardware key did not answer within {} ms", .0.as_millis())]
    Timeout(Duration),
    #[error(
        "the signature does not fit the public key; it must be ECDSA over the digest as given, without hashing it again"
    )]
    WrongSignature,
}

/// The chip. Its clones use it one after the other.
#[derive(Clone, Debug)]
pub struct KeyDevice {
    backend: Backend,
    timeout: Duration,
    /// A helper's public key, once it has signed with it.
    public: Arc<Mutex<Option<HardwareKey>>>,
}

#[derive(Clone, Debug)]
enum Backend {
    Tpm(PathBuf),
    Helper(HookCommand),
}

impl HardwareKeyConfig {
    pub fn check(&self) -> Result<(), &'static str> {
        match self.tpm.is_some() == self.helper.is_some() {
            true => Err("table `[hardware_key]`: expected either `tpm` or `helper`"),
            false => Ok(()),
        }
    }

    /// It does not touch the chip.
    #[must_use]
    pub fn device(&self) -> Option<KeyDevice> {
        let backend =
            self.tpm.clone().map(Backend::Tpm).or_else(|| self.helper.clone().map(Backend::Helper))?;
        let timeout = self.timeout_ms.map_or(TIMEOUT, Millis::as_duration);
        Some(KeyDevice { backend, timeout, public: Arc::default() })
    }
}

impl KeyDevice {
    /// The public key, and a signature that was verified with it.
    pub async fn sign(&self, digest: MessageDigest) -> Result<(HardwareKey, HardwareSignature), KeyError> {
        let sign = async {
            let mut known = Arc::clone(&self.public).lock_owned().await;
            let (key, signature) = match &self.backend {
                Backend::Tpm(path) => return self.sign_in_tpm(path.clone(), digest, known).await,
                Backend::Helper(helper) => {
                    let key = match known.take() {
                        Some(key) => key,
                        None => self.run(helper, "public", &[]).await?,
                    };
                    (key, self.run(helper, "sign", &[&HEXLOWER.encode(&digest)]).await?)
                }
            };
            let signed = verified(key, &digest, signature)?;
            *known = Some(key);
            Ok(signed)
        };
        tokio::time::timeout(self.timeout, sign).await.unwrap_or(Err(KeyError::Timeout(self.timeout)))
    }

    /// A read of a TPM cannot be cancelled, so it has a thread of its own. That thread holds the lock, so at most one hangs.
    async fn sign_in_tpm(
        &self,
        path: PathBuf,
        digest: MessageDigest,
        lock: OwnedMutexGuard<Option<HardwareKey>>,
    ) -> Result<(HardwareKey, HardwareSignature), KeyError> {
        let ((sender, result), device, timeout) = (oneshot::channel(), path.clone(), self.timeout);
        let started = std::thread::Builder::new().name("tpm".to_owned()).spawn(move || {
            let _gone = sender.send(Tpm::open(&device, timeout).and_then(|mut tpm| tpm.sign(&digest)));
            drop(lock);
        });
        let signed = match started {
            Ok(_detached) => result.await.unwrap_or(Err(TpmError::Malformed)),
            Err(error) => Err(error.into()),
        };
        let (key, signature) = signed.map_err(|source| KeyError::Tpm { path, source })?;
        verified(key, &digest, signature)
    }

    async fn run<T: FromStr<Err = &'static str>>(
        &self,
        helper: &HookCommand,
        command: &'static str,
        arguments: &[&str],
    ) -> Result<T, KeyError> {
        let outcome =
            run_hook(&helper.followed_by(&[command]).followed_by(arguments), &[], self.timeout).await;
        let why = match (outcome.end, outcome.stdout.parse()) {
            (HookEnd::Done, Ok(result)) => return Ok(result),
            (HookEnd::TimedOut, _) => return Err(KeyError::Timeout(self.timeout)),
            (HookEnd::Done, Err(expected)) => format!("printed no result: {expected}"),
            (HookEnd::NotStarted(why), _) => format!("could not be started: {why}"),
            (HookEnd::Failed(_), _) => format!("failed: {}", outcome.last_words),
        };
        Err(KeyError::Helper { command, why })
    }
}

fn verified(
    key: HardwareKey,
    digest: &MessageDigest,
    signature: HardwareSignature,
) -> Result<(HardwareKey, HardwareSignature), KeyError> {
    key.verify_digest(digest, &signature).map(|()| (key, signature)).map_err(|_| KeyError::WrongSignature)
}
