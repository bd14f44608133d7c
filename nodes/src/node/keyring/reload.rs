//! Reloads the keyring when its files change, and on request. Whatever fails, the node keeps the keyring that it has.

use super::{load, successor};
use crate::config::NodeConfig;
use crate::shared_projector::SharedProjector;
use crate::telemetry::measures::Measures;
use events::keyring::rotation::KeyList;
use nodes_api::health_issues::KEYRING_REFUSED;
use platform::keyring_store::file_digest;
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// A key service may come back, and a key may cease to be needed.
const RETRY_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(in crate::node) struct Reloader {
    pub config: Arc<NodeConfig>,
    pub keyring: SharedKeyring,
    pub projector: SharedProjector,
    pub measures: Arc<Measures>,
    pub requests: Arc<Notify>,
}

impl Reloader {
    /// `seen` is the digest of the files from before the node loaded them.
    pub async fn run(self, mut seen: Option<[u8; 32]>) {
        let mut retry_at = None;
        loop {
            let is_requested =
                timeout_at(ticks::next(CHECK_EVERY).deadline(), self.requests.notified()).await.is_ok();
            let path = self.config.keyring.clone();
            let digest = spawn_blocking(move || file_digest(&path)).await.unwrap_or(seen);
            if is_requested || digest != seen || retry_at.is_some_and(|at| at <= Instant::now()) {
                let reloader = self.clone();
                let reloaded = spawn_blocking(move || reloader.reload()).await;
                let refusal = reloaded.unwrap_or_else(|error| Err(error.to_string())).err();
                (seen, retry_at) = (digest, refusal.is_some().then(|| Instant::now() + RETRY_AFTER));
                let what = refusal.map(|why| format!("it keeps its previous keyring, because {why}"));
                self.measures.health_issues.set(&KEYRING_REFUSED, what);
            }
        }
    }

    fn reload(&self) -> Result<(), String> {
        let (old, new) = (self.keyring.current(), load(&self.config).map_err(|error| error.to_string())?);
        if old.to_json() == new.to_json() {
            return Ok(());
        }
        successor::check(&old, &new, &self.projector, &self.config.storage())
            .map_err(|why| format!("the keyring {} was refused: {why}", self.config.keyring.display()))?;
        let keys =
            KeyList::ALL.map(|list| format!("{} {:?}", list.as_str(), new.key_numbers(list).0)).join(", ");
        self.keyring.replace(new);
        tracing::info!(keys, "reloaded the keyring");
        Ok(())
    }
}
