//! Gives an app the license token of a simulated terminal, as the socket of a real agent does.

use anyhow::{Context as _, Result, anyhow};
use edge_agent::machine::HandedLicense;
use events::ids::AppName;
use events::license::LicenseRefusal;
use events::license::proof::NONCE_BYTES;
use tokio::sync::{mpsc, oneshot};

pub struct LicenseRequest {
    pub terminal: usize,
    pub app: AppName,
    pub nonce: [u8; NONCE_BYTES],
    pub reply: oneshot::Sender<Result<HandedLicense, LicenseRefusal>>,
}

pub type LicenseRequests = mpsc::UnboundedReceiver<LicenseRequest>;

/// The socket of one terminal in a running fleet.
#[derive(Clone)]
pub struct SimulatedSocket {
    pub(super) terminal: usize,
    pub(super) fleet: mpsc::UnboundedSender<LicenseRequest>,
}

impl SimulatedSocket {
    /// A socket whose requests the caller answers, for a terminal outside a fleet.
    #[must_use]
    pub fn channel() -> (Self, LicenseRequests) {
        let (fleet, requests) = mpsc::unbounded_channel();
        (SimulatedSocket { terminal: 0, fleet }, requests)
    }

    /// The terminal's current license token, with a proof over `nonce`.
    pub async fn license(&self, app: AppName, nonce: [u8; NONCE_BYTES]) -> Result<HandedLicense> {
        let (reply, answer) = oneshot::channel();
        // If the fleet has stopped, `reply` is dropped, which is reported below.
        drop(self.fleet.send(LicenseRequest { terminal: self.terminal, app, nonce, reply }));
        let answer = answer.await.context("the simulated terminal is not running")?;
        answer.map_err(|refusal| {
            anyhow!("the simulated terminal refused to provide its license token: {refusal:?}")
        })
    }
}
