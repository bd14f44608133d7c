//! Where a player gets its license token and the proof of possession.

use crate::factory::BurnedTerminal;
use crate::fleet::SimulatedSocket;
use anyhow::{Context as _, Result};
use authorizer::decision::SessionRequest;
use data_encoding::HEXLOWER;
use edge_agent::license::client::Client;
use edge_agent::license::wire::Nonce;
use events::identity::key::SigningKey;
use events::identity::lot::LotFirmware;
use events::ids::AppName;
use events::license::ProofStatement;
use events::license::proof::NONCE_BYTES;
use events::time::Timestamp;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const APP: &str = "player";
const AGENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The end of the lease of the agent at `socket`, if the agent answers and may play.
pub(super) async fn lease_end(socket: &Path) -> Option<Timestamp> {
    let socket = socket.to_owned();
    let ask = move || Client { socket: &socket, time_limit: AGENT_TIMEOUT }.state();
    tokio::task::spawn_blocking(ask).await.ok()?.ok().filter(|state| state.play)?.until
}

#[derive(Clone)]
pub enum Identity {
    /// The license socket of a real agent.
    Agent(PathBuf),
    /// A terminal of a simulated fleet.
    Simulated(SimulatedSocket),
    /// A license token and its device key. Like an offline copy of a terminal, it never gets a newer token.
    Offline { token: String, key: Arc<SigningKey> },
}

impl Identity {
    #[must_use]
    pub fn offline(token: String, key: SigningKey) -> Self {
        Identity::Offline { token, key: Arc::new(key) }
    }

    /// An offline copy: the current license token of this identity, and the key from the OTP memory of its terminal.
    pub async fn copy(&self, terminal: &BurnedTerminal, firmware: &LotFirmware) -> Result<Self> {
        let token = self.session_request([0; NONCE_BYTES]).await?.token;
        Ok(Identity::offline(token, terminal.open(firmware)?.0.seed.device_key()))
    }

    /// The body of `POST /muster/session`.
    pub async fn session_request(&self, nonce: [u8; NONCE_BYTES]) -> Result<SessionRequest> {
        let app: AppName = APP.parse()?;
        let mut hardware_proof = None;
        let (token, device_key, at, proof) = match self {
            Identity::Agent(socket) => {
                let (socket, app) = (socket.clone(), app.clone());
                let ask =
                    move || Client { socket: &socket, time_limit: AGENT_TIMEOUT }.session(&app, Nonce(nonce));
                let answer = tokio::task::spawn_blocking(ask).await?.context("asking the agent")?;
                hardware_proof = answer.hardware_proof;
                (answer.license.token, answer.license.device_key, answer.license.at, answer.license.proof)
            }
            Identity::Simulated(socket) => {
                let license = socket.license(app.clone(), nonce).await?;
                (license.token, license.device_key, license.at, HEXLOWER.encode(license.proof.as_bytes()))
            }
            Identity::Offline { token, key } => {
                let at = ops_present::times::now();
                let proof = ProofStatement { app: &app, nonce, at, token }.sign(key);
                (token.clone(), key.public(), at, HEXLOWER.encode(proof.as_bytes()))
            }
        };
        let (nonce, device_key) = (HEXLOWER.encode(&nonce), HEXLOWER.encode(device_key.as_bytes()));
        Ok(SessionRequest { app, nonce, token, device_key, at, proof, hardware_proof })
    }
}
