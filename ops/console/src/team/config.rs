//! `console.toml`: the address and login methods of a team console. Paths are relative to the file.

use anyhow::{Result, ensure};
use events::span;
use nodes_api::roles::Job;
use nodes_client::exit::usage;
use nodes_client::files::load_toml;
use openidconnect::IssuerUrl;
use reqwest::Url;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// A session lasts at most a week.
const SESSION_SECONDS_MAX: u64 = 7 * 86_400;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TeamConfig {
    /// The URL that users open. Loading normalizes it to the form that browsers send as the origin.
    #[serde(rename = "url")]
    pub origin: String,
    pub time_zone: Option<String>,
    pub(super) listen: SocketAddr,
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    #[serde(default = "number::<1_800>", deserialize_with = "span::seconds")]
    pub(super) idle_seconds: u64,
    #[serde(default = "number::<43_200>", deserialize_with = "span::seconds")]
    pub(super) session_seconds: u64,
    /// Whether users may log in with a personal token; by default, only if there is no identity provider.
    pub(super) tokens: Option<bool>,
    pub(super) oidc: Option<OidcConfig>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OidcConfig {
    pub(super) issuer: IssuerUrl,
    pub(super) client_id: String,
    pub(super) client_secret_file: Option<PathBuf>,
    pub(super) ca_file: Option<PathBuf>,
    /// Scopes to request in addition to `openid`.
    pub(super) scopes: Option<Vec<String>>,
    pub(super) name_claim: Option<String>,
    #[serde(default)]
    pub(super) trust_unverified_email: bool,
    pub(super) groups_claim: Option<String>,
    /// The roles granted for each value of the groups claim.
    #[serde(default)]
    pub(super) groups: BTreeMap<String, Vec<Job>>,
    /// The roles granted to each user name.
    #[serde(default)]
    pub(super) people: BTreeMap<String, Vec<Job>>,
}

const fn number<const N: u64>() -> u64 {
    N
}

impl TeamConfig {
    pub fn load(file: &Path) -> Result<Self> {
        let mut config: TeamConfig = load_toml(file)?;
        config.check().map_err(|why| usage(format!("{}: {why}", file.display())))?;
        let of_provider =
            config.oidc.iter_mut().flat_map(|oidc| [&mut oidc.client_secret_file, &mut oidc.ca_file]);
        for path in [&mut config.certificate, &mut config.key].into_iter().chain(of_provider.flatten()) {
            *path = file.parent().unwrap_or(Path::new("")).join(&*path);
        }
        Ok(config)
    }

    pub(super) fn takes_tokens(&self) -> bool {
        self.tokens.unwrap_or(self.oidc.is_none())
    }

    fn check(&mut self) -> Result<()> {
        let url = Url::parse(&self.origin).ok().filter(|url| url.scheme() == "https");
        let origin = url.as_ref().map(|url| url.origin().ascii_serialization()).unwrap_or_default();
        ensure!(
            url.is_some_and(|url| url.as_str() == format!("{origin}/")),
            "`url`: expected https://HOST or https://HOST:PORT, without a path"
        );
        self.origin = origin;
        for (field, seconds) in
            [("idle_seconds", self.idle_seconds), ("session_seconds", self.session_seconds)]
        {
            ensure!((1..=SESSION_SECONDS_MAX).contains(&seconds), "`{field}`: expected 1 second to 7 days");
        }
        ensure!(
            self.takes_tokens() || self.oidc.is_some(),
            "no login method is configured: expected `tokens = true` or `[oidc]`"
        );
        if let Some(oidc) = &self.oidc {
            ensure!(oidc.issuer.url().scheme() == "https", "`oidc.issuer`: expected an https:// URL");
            ensure!(
                !oidc.groups.is_empty() || !oidc.people.is_empty(),
                "no roles are assigned: expected `[oidc.groups]` or `[oidc.people]`"
            );
        }
        Ok(())
    }
}
