//! Guesses codes: a source with some terminals of its own sends activations with invented codes.

use super::{Connection, ScriptedTerminal, SessionAnswer};
use crate::cluster::nats::User;
use crate::factory::BurnedTerminal;
use anyhow::{Context as _, Result};
use events::identity::lot::LotFirmware;
use events::ids::RegionName;
use events::keyring::ClusterPublic;
use events::license::ActivationCode;
use nodes::entropy::{EntropyRng, OsEntropy};

/// A source with the credentials of terminals that it owns.
pub struct Guesser {
    line: Connection,
    cluster: ClusterPublic,
    owned: Vec<ScriptedTerminal>,
}

impl Guesser {
    pub async fn connect(
        url: &str,
        user: &User,
        token: &str,
        region: &RegionName,
        cluster: &ClusterPublic,
        firmware: &LotFirmware,
        terminals: &[BurnedTerminal],
    ) -> Result<Self> {
        let owned = terminals.iter().map(|terminal| ScriptedTerminal::open(terminal, firmware));
        let owned = owned.collect::<Result<_>>()?;
        let line = Connection::of_source(url, user, token, region).await?;
        Ok(Guesser { line, cluster: cluster.clone(), owned })
    }

    /// One guess, by the next terminal in turn.
    pub async fn guess(&mut self) -> Result<SessionAnswer> {
        let code = ActivationCode::generate(&mut EntropyRng(&OsEntropy));
        let owned = self.owned.first_mut().context("the guesser owns no terminal")?;
        let answered = owned.activate(&self.line, &self.cluster, Some(code)).await?;
        self.owned.rotate_left(1);
        Ok(answered)
    }
}
