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
    /// Public update keys from `muster keys create --update-key` (97 bytes, in hexadecimal); an offer must be signed by
    /// one of them.
    pub keys: Vec<PublicKey>,
    /// Maps each artifact kind to its install program, in the same format as a hook.
    pub install: BTreeMap<String, HookCommand>,
    /// Maps each artifact kind to a [delivery mode](../terminals/updates.md#delivery-modes-for-limited-flash): `file`
    /// (default), `stream` or `url`.
    pub delivery: BTreeMap<String, Delivery>,
    /// The time after which the agent kills an install program and its child processes.
    pub install_timeout_ms: Option<Millis>,
    /// The delay before the agent reruns an install program that exited with status 75 ("not now").
    pub not_now_ms: Option<Millis>,
    /// A public HTTP(S) URL, without credentials, that also serves the offer file from `muster rollout sign`.
    pub offer_url: Option<OfferUrl>,
    /// How often a terminal that receives no verdicts checks for updates.
    pub ask_interval_ms: Option<Millis>,
    /// CA certificates for verifying HTTPS servers (PEM). [unset: system CAs]
    pub ca_file: Option<PathBuf>,
    /// The first backoff for a download; doubles up to 300 times this value, and at most 5 minutes.
    pub retry_first_ms: Option<Millis>,
    /// A separate [HTTP proxy](../terminals/networks.md#http-proxies) for offers and artifacts.
    /// [unset: the top-level setting]
    pub proxy: Option<Proxy>,
    /// An alternative to `proxy`: a file with the proxy URL, read for each request; a missing or empty file means no
    /// proxy.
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
        self.install_timeout_ms.map_or(Duration::from_mins(30), Millis::as_duration)
    }

    #[must_use]
    pub fn not_now(&self) -> Duration {
        self.not_now_ms.map_or(Duration::from_mins(15), Millis::as_duration)
    }

    #[must_use]
    pub fn ask_interval(&self) -> Duration {
        self.ask_interval_ms.map_or(Duration::from_hours(6), Millis::as_duration)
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
