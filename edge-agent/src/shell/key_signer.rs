//! Signs the machine's requests with the hardware key, and probes a chip that has failed. It runs one operation at a time,
//! concurrently with the agent's loop.

use crate::hardware_key::{KeyDevice, KeyError};
use crate::machine::{Machine, Now};
use crate::platform::boot_clock::{Instant, sleep_until};
use crate::platform::entropy::Entropy;
use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest, digest_of};
use std::time::Duration;
use tokio::task::JoinSet;

/// The pause between two attempts during the grace period.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two probes after it.
const PROBE_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Attempt {
    /// The digest of the machine's request; none for a probe.
    request: Option<MessageDigest>,
    result: Result<(HardwareKey, HardwareSignature), KeyError>,
}

pub(super) struct KeySigner {
    device: Option<KeyDevice>,
    running: JoinSet<Attempt>,
    last_attempt: Instant,
    /// The key that signed the machine's last request.
    last_key: Option<HardwareKey>,
    /// The chip has failed for an app, and no probe has settled why.
    is_suspect: bool,
    /// The last error that was logged, so that a dead chip does not fill the log.
    logged: Option<String>,
}

impl KeySigner {
    pub fn new(device: Option<KeyDevice>) -> Self {
        let (running, last_attempt) = (JoinSet::new(), Instant::now());
        KeySigner { device, running, last_attempt, last_key: None, is_suspect: false, logged: None }
    }

    pub fn device(&self) -> Option<&KeyDevice> {
        self.device.as_ref()
    }

    pub fn is_in_grace_period(&self) -> bool {
        self.device.as_ref().is_some_and(KeyDevice::is_in_grace_period)
    }

    pub fn handle_app_failure(&mut self) {
        self.is_suspect = true;
    }

    /// Signs `request`, or else probes the chip if that is needed. Safe to cancel.
    pub async fn next(&mut self, request: Option<MessageDigest>, awaits_recovery: bool) -> Attempt {
        let pause = match request {
            _ if self.is_in_grace_period() => Some(RETRY_PAUSE),
            Some(_) => Some(Duration::ZERO),
            None if self.is_suspect => Some(RETRY_PAUSE),
            None => awaits_recovery.then_some(PROBE_PAUSE),
        };
        if let Some((pause, device)) = pause.filter(|_| self.running.is_empty()).zip(self.device.clone()) {
            sleep_until(self.last_attempt + pause).await;
            self.running.spawn(async move {
                loop {
                    match device.sign(request.unwrap_or_else(|| digest_of(b"muster probe"))).await {
                        Err(KeyError::Busy | KeyError::Changed) => {}
                        result => return Attempt { request, result },
                    }
                }
            });
        }
        match self.running.join_next().await {
            Some(Ok(attempt)) => attempt,
            _ => std::future::pending().await,
        }
    }

    pub fn deliver(&mut self, Attempt { request, result }: Attempt, machine: &mut Machine, now: Now) {
        let is_retrying = self.is_in_grace_period();
        self.last_attempt = Instant::now();
        self.is_suspect &= is_retrying;
        self.log(result.as_ref().err(), is_retrying);
        match (request, result.ok()) {
            (Some(digest), None) if is_retrying => machine.handle_key_busy(digest, now),
            (Some(digest), signed) => {
                self.last_key = signed.as_ref().map(|(key, _)| *key).or(self.last_key);
                machine.handle_signature(digest, signed);
            }
            (None, None) if is_retrying => {}
            (None, Some((key, _))) if self.last_key.is_none_or(|last| last == key) => {
                machine.handle_key_recovery()
            }
            (None, _) => machine.handle_key_failure(now, &mut Entropy),
        }
    }

    fn log(&mut self, error: Option<&KeyError>, is_retrying: bool) {
        let error = error.map(ToString::to_string);
        match &error {
            Some(error) if is_retrying => {
                return tracing::warn!(error, "the hardware key is not ready; retrying");
            }
            Some(error) if self.logged.as_ref() != Some(error) => tracing::error!(
                error,
                "cannot sign with the hardware key; a bound device gets no session until this is fixed"
            ),
            _ => {}
        }
        self.logged = error;
    }
}
