//! The accepted API tokens. They follow the node's configuration files, so replacing one needs no restart.

use crate::config::{ApiConfig, ApiToken, ConfigError, NodeConfig, TokenDigest};
use platform::reloadable::Reloadable;
use std::sync::Arc;

pub(in crate::api) struct Tokens(Reloadable<Arc<[ApiToken]>>);

impl Tokens {
    pub(in crate::api) fn of(config: &ApiConfig) -> Self {
        let tokens: Arc<[ApiToken]> = config.tokens.as_slice().into();
        let (file, fixed) = (config.token_sources.first().cloned(), tokens.clone());
        Tokens(Reloadable::starting_with(tokens, config.token_sources.clone(), move || match &file {
            Some(file) => Ok(NodeConfig::load(file)?.api.tokens.into()),
            None => Ok::<_, ConfigError>(fixed.clone()),
        }))
    }

    pub(super) fn all(&self) -> Arc<[ApiToken]> {
        self.0.current()
    }

    /// A new token works immediately, and a removed one for at most another second.
    pub(in crate::api) fn find(&self, shown: &TokenDigest) -> Option<ApiToken> {
        find_in(&self.0.recent(), shown).or_else(|| find_in(&self.all(), shown))
    }
}

/// Compares against every token, so that timing does not reveal which one matched.
fn find_in(tokens: &[ApiToken], shown: &TokenDigest) -> Option<ApiToken> {
    tokens.iter().filter(|known| known.digest.equals(shown)).reduce(|first, _| first).cloned()
}
