//! The terminal's hardware key: in a TPM 2.0, or behind a helper command. `docs/terminals/hardware-keys.md` describes both.
//!
//! A chip may be slow or hang, so every operation has a time limit and none blocks the agent's loop. Nothing stays open between
//! two operations, so a chip that was reset or suspended needs no special handling.

mod tpm;

use crate::hooks::{HookCommand, HookEnd, run_hook};
use crate::platform::Millis;
use data_encoding::HEXLOWER;
use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest, parse_helper_output};
use serde::Deserialize;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tpm::{Tpm, TpmError};

/// Shorter than the timeout of the license socket's clients.
const TIMEOUT: Duration = Duration::from_secs(4);
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// `[hardware_key]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HardwareKeyConfig {
    /// A TPM 2.0 device, or the Unix socket of a software TPM.
    pub tpm: Option<PathBuf>,
    /// A [helper command](../terminals/hardware-keys.md#helper-command) and its arguments, in the same format as a
    /// hook.
    pub helper: Option<HookCommand>,
    /// The time limit for one signature.
    pub timeout_ms: Option<Millis>,
    /// How long the agent [retries a chip](../terminals/hardware-keys.md#slow-or-busy-chips) before it reports a
    /// failure.
    pub grace_ms: Option<Millis>,
}

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("the TPM `{}`: {source}", path.display())]
    Tpm { path: PathBuf, source: TpmError },
    #[error("the helper's command `{command}` {why}")]
    Helper { command: &'static str, why: String },
    #[error("the chip or its helper did not answer within {} ms (`[hardware_key] timeout_ms`)", .0.as_millis())]
    Timeout(Duration),
    /// The chip is working, so this does not count as a chip failure.
    #[error("the chip was busy with other signing requests")]
    Busy,
    #[error("the TPM's key has changed")]
    Changed,
    #[error(
        "the signature does not match the public key; it must be ECDSA over the digest as given, without hashing it again"
    )]
    WrongSignature,
}

/// A handle to the chip. Clones of the handle take turns using it.
#[derive(Clone, Debug)]
pub struct KeyDevice {
    backend: Backend,
    timeout: Duration,
    /// The public key of the last signature.
    public: Arc<Mutex<Option<HardwareKey>>>,
    /// The number of signatures so far.
    signed: Arc<AtomicU32>,
    /// How long the last signature took.
    last_duration: Arc<parking_lot::Mutex<Duration>>,
    grace_period: Duration,
    /// The first and the last failure since the last signature.
    failures: Arc<parking_lot::Mutex<Option<(Instant, Instant)>>>,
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

    /// Creates the handle without accessing the chip.
    #[must_use]
    pub fn device(&self) -> Option<KeyDevice> {
        let backend =
            self.tpm.clone().map(Backend::Tpm).or_else(|| self.helper.clone().map(Backend::Helper))?;
        let timeout = self.timeout_ms.map_or(TIMEOUT, Millis::as_duration);
        let grace_period = self.grace_ms.map_or(GRACE_PERIOD, Millis::as_duration);
        Some(KeyDevice {
            backend,
            timeout,
            grace_period,
            failures: Arc::default(),
            last_duration: Arc::default(),
            public: Arc::default(),
            signed: Arc::default(),
        })
    }
}

impl KeyDevice {
    /// The public key, and a signature that was verified with it.
    pub async fn sign(&self, digest: MessageDigest) -> Result<(HardwareKey, HardwareSignature), KeyError> {
        let result = self.try_sign(digest).await;
        let (mut failures, now) = (self.failures.lock(), Instant::now());
        match result {
            Ok(_) => *failures = None,
            Err(KeyError::Busy | KeyError::Changed) => {}
            Err(_) => failures.get_or_insert((now, now)).1 = now,
        }
        result
    }

    /// Whether the chip is failing, but not yet for long enough to report it.
    #[must_use]
    pub fn is_in_grace_period(&self) -> bool {
        self.failures.lock().is_some_and(|(first, last)| last - first < self.grace_period)
    }

    async fn try_sign(&self, digest: MessageDigest) -> Result<(HardwareKey, HardwareSignature), KeyError> {
        let (before, asked) = (self.signed.load(Ordering::Relaxed), Instant::now());
        let mut started = asked;
        let sign = async {
            let mut known = Arc::clone(&self.public).lock_owned().await;
            started = Instant::now();
            // A signature that is cut short would still occupy the chip, and delay the next one.
            if self.signed.load(Ordering::Relaxed) != before
                && started - asked + *self.last_duration.lock() > self.timeout
            {
                return Err(KeyError::Busy);
            }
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
        match tokio::time::timeout(self.timeout, sign).await {
            Ok(result) => result.inspect(|_| {
                *self.last_duration.lock() = started.elapsed();
                self.signed.fetch_add(1, Ordering::Relaxed);
            }),
            Err(_) if self.signed.load(Ordering::Relaxed) != before => Err(KeyError::Busy),
            Err(_) => Err(KeyError::Timeout(self.timeout)),
        }
    }

    /// A TPM read cannot be canceled, so it runs on its own thread. That thread holds the lock, so at most one can
    /// hang.
    async fn sign_in_tpm(
        &self,
        path: PathBuf,
        digest: MessageDigest,
        mut known: OwnedMutexGuard<Option<HardwareKey>>,
    ) -> Result<(HardwareKey, HardwareSignature), KeyError> {
        let ((sender, result), device, timeout) = (oneshot::channel(), path.clone(), self.timeout);
        let started = std::thread::Builder::new().name("tpm".to_owned()).spawn(move || {
            let signed = Tpm::open(&device, timeout).and_then(|mut tpm| tpm.sign(&digest));
            let _gone = sender.send(signed.map(|(key, signature)| (known.replace(key), key, signature)));
        });
        let signed = match started {
            Ok(_detached) => result.await.unwrap_or(Err(TpmError::Malformed)),
            Err(error) => Err(error.into()),
        };
        let (before, key, signature) = signed.map_err(|source| KeyError::Tpm { path, source })?;
        // Fail once. That makes the agent resume, which sends the new key to the cluster.
        if before.is_some_and(|before| before != key) {
            return Err(KeyError::Changed);
        }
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
        let why = match (outcome.end, parse_helper_output(&outcome.stdout)) {
            (HookEnd::Done, Ok(result)) => return Ok(result),
            (HookEnd::TimedOut, _) => return Err(KeyError::Timeout(self.timeout)),
            (HookEnd::Done, Err(expected)) => format!("printed an unusable result: {expected}"),
            (HookEnd::NotStarted(why), _) => format!("could not be started: {why}"),
            (HookEnd::Failed(Some(status)), _) => {
                format!("exited with status {status}: {}", outcome.last_words)
            }
            (HookEnd::Failed(None), _) => format!("was terminated by a signal: {}", outcome.last_words),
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

#[cfg(test)]
mod tests {
    use super::*;
    use events::identity::hardware_key::SoftwareKey;

    #[tokio::test]
    async fn the_result_may_follow_a_long_log() {
        let (key, digest) = (SoftwareKey::from_seed(b"chip"), [7; 32]);
        let script = format!(
            "seq 20000; [ $0 = public ] && echo {} || echo {}; echo done >&2",
            key.public(),
            key.sign(&digest)
        );
        let config: HardwareKeyConfig =
            toml::from_str(&format!("helper = ['/bin/sh', '-c', '{script}']")).unwrap();
        assert_eq!(config.device().unwrap().sign(digest).await.unwrap().0, key.public());
    }

    #[tokio::test]
    async fn waiting_for_a_working_chip_does_not_count_as_a_chip_failure() {
        let (key, digest) = (SoftwareKey::from_seed(b"chip"), [7; 32]);
        let (public, signature) = (key.public(), key.sign(&digest));
        let folder = tempfile::tempdir().unwrap();
        // Only the first signing call ever returns.
        let used = folder.path().join("used");
        let script = format!(
            "[ $0 = public ] && exec echo {public}; mkdir {} || sleep 60; echo {signature}",
            used.display()
        );
        let config = format!("helper = ['/bin/sh', '-c', '{script}']\ntimeout_ms = 2000");
        let device = toml::from_str::<HardwareKeyConfig>(&config).unwrap().device().unwrap();
        let (first, second) = tokio::join!(device.sign(digest), device.sign(digest));
        assert!(first.is_ok() && matches!(second, Err(KeyError::Busy)), "{first:?} {second:?}");
        std::assert_matches!(device.sign(digest).await, Err(KeyError::Timeout(_)));
    }
}
