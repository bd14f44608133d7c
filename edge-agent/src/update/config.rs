//! `[update]`: the keys that sign this terminal's offers, and how it fetches and installs them.

use super::http::{self, HttpClient};
use crate::hooks::HookCommand;
use crate::net::{NoProxy, Proxy, ProxySetting};
use crate::platform::Millis;
use crate::platform::trusted_clock::TrustedClock;
use events::identity::key::PublicKey;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct UpdateConfig {
    /// Public update keys, 97 bytes in hexadecimal, as `muster keys update` shows them. Without a key the terminal
    /// refuses every offer.
    pub keys: Vec<PublicKey>,
    /// Kind of artifact → the vendor's program that installs it, as a list of absolute path and arguments.
    pub install: BTreeMap<String, HookCommand>,
    /// For each artifact kind, how its installer receives it [default: as a file].
    pub delivery: BTreeMap<String, Delivery>,
    /// The agent kills a hook that takes longer, with every process that it started [default: 30 minutes].
    pub install_timeout_ms: Option<Millis>,
    /// The delay before the agent reruns a hook that answered "not now" [default: 15 minutes].
    pub not_now_ms: Option<Millis>,
    /// A URL with the same signed offer, for terminals that cannot reach NATS.
    pub offer_url: Option<OfferUrl>,
    /// How often a terminal that receives no verdicts asks for an offer [default: 6 hours].
    pub ask_interval_ms: Option<Millis>,
    /// Certificates against which HTTPS servers are checked (PEM) [default: those of the system].
    pub ca_file: Option<PathBuf>,
    /// The initial delay between download attempts. It doubles after each attempt, up to 300 times this value or 5
    /// minutes, whichever is less [default: 1 s].
    pub retry_first_ms: Option<Millis>,
    /// The HTTP proxy for offers and artifacts.
    pub proxy: Option<Proxy>,
    /// A file that contains the proxy URL, as an alternative to `proxy`.
    pub proxy_file: Option<PathBuf>,
    /// A copy of the top-level setting.
    #[serde(skip)]
    pub no_proxy: Option<NoProxy>,
}

/// How the vendor's program gets an artifact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delivery {
    /// A verified file in the state directory.
    #[default]
    File,
    /// Verified bytes through a named pipe.
    Stream,
    /// The program downloads and verifies the artifact itself.
    Url,
}

impl UpdateConfig {
    /// Validates constraints that involve several fields.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        if self.proxy.is_some() && self.proxy_file.is_some() {
            return Err("table `[update]`: expected `proxy` or `proxy_file`, got both");
        }
        if self.delivery.keys().any(|kind| !self.install.contains_key(kind)) {
            return Err(
                "table `[update.delivery]`: expected only kinds that are listed in `[update.install]`",
            );
        }
        Ok(())
    }

    #[must_use]
    pub fn delivery_of(&self, kind: &str) -> Delivery {
        self.delivery.get(kind).copied().unwrap_or_default()
    }

    /// The client for offers and artifacts. Certificates are checked against `clock`.
    #[must_use]
    pub fn http(&self, clock: TrustedClock) -> HttpClient {
        let proxy = ProxySetting::of(self.proxy.as_ref(), self.proxy_file.as_deref(), self.no_proxy.as_ref());
        HttpClient::new(self.ca_file.as_deref(), clock).through(proxy)
    }

    #[must_use]
    pub fn install_timeout(&self) -> Duration {
        self.install_timeout_ms.map_or(Duration::from_secs(30 * 60), Millis::as_duration)
    }

    #[must_use]
    pub fn not_now(&self) -> Duration {
        self.not_now_ms.map_or(Duration::from_secs(15 * 60), Millis::as_duration)
    }

    #[must_use]
    pub fn ask_interval(&self) -> Duration {
        self.ask_interval_ms.map_or(Duration::from_secs(6 * 3600), Millis::as_duration)
    }

    #[must_use]
    pub fn retry_first(&self) -> Duration {
        self.retry_first_ms.map_or(Duration::from_secs(1), Millis::as_duration)
    }

    /// Whether this terminal could accept any offer.
    #[must_use]
    pub fn is_used(&self) -> bool {
        !self.keys.is_empty() && !self.install.is_empty()
    }
}

/// A URL that can be fetched. It contains no login, because URLs are shown and logged.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub struct OfferUrl(String);

impl OfferUrl {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for OfferUrl {
    type Error = String;

    fn try_from(url: String) -> Result<Self, String> {
        let expected = "`[update] offer_url`: expected http://host/path or https://host/path";
        if url.contains('@') {
            return Err(format!("{expected}, without credentials, because offers are public"));
        }
        match http::can_fetch(&url) {
            true => Ok(OfferUrl(url)),
            false => Err(expected.to_owned()),
        }
    }
}
