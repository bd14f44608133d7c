//! The `[[webhooks]]` section, which configures webhook receivers.

use super::check::Checker;
use super::error::ConfigError;
use super::file::WebhookFile;
use super::{Secret, SigningSecret};
use crate::feed::EventKind;
use std::path::PathBuf;

/// The most receivers of one cluster.
const WEBHOOKS_MAX: usize = 16;
const NAME_LENGTH_MAX: usize = 32;
const TIMEOUT_MS: u64 = 10_000;

/// One receiver.
#[derive(Clone)]
pub struct WebhookConfig {
    /// For logs, metrics and the cursor: the same name on every node.
    pub name: String,
    /// Never printed: a token may be part of it.
    pub url: Secret,
    pub secret: SigningSecret,
    /// Names of events, or `noun.*`; none means all.
    pub events: Vec<String>,
    /// CA certificates for verifying the receiver. Defaults to the system's CAs.
    pub ca_file: Option<PathBuf>,
    /// The HTTP proxy. Never printed: a login may be part of it.
    pub proxy: Option<Secret>,
    /// The timeout of one attempt, in milliseconds.
    pub timeout_ms: u64,
}

impl WebhookConfig {
    #[must_use]
    pub fn wants(&self, kind: EventKind) -> bool {
        self.events.is_empty() || self.events.iter().any(|filter| kind.matches(filter))
    }
}

impl std::fmt::Debug for WebhookConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WebhookConfig").field("name", &self.name).field("events", &self.events).finish()
    }
}

impl Checker<'_> {
    pub(super) fn webhooks(&self, files: Vec<WebhookFile>) -> Result<Vec<WebhookConfig>, ConfigError> {
        if files.len() > WEBHOOKS_MAX {
            return Err(
                self.refuse("webhooks", format!("expected at most {WEBHOOKS_MAX}, got {}", files.len()))
            );
        }
        let mut webhooks: Vec<WebhookConfig> = Vec::new();
        for file in files {
            let webhook = self.webhook(file)?;
            if webhooks.iter().any(|other| other.name == webhook.name) {
                return Err(
                    self.refuse("webhooks.name", format!("two webhooks are named `{}`", webhook.name))
                );
            }
            webhooks.push(webhook);
        }
        Ok(webhooks)
    }

    fn webhook(&self, file: WebhookFile) -> Result<WebhookConfig, ConfigError> {
        let name = file.name;
        let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || name.len() > NAME_LENGTH_MAX || !name.chars().all(fits) {
            let why =
                format!("expected 1 to {NAME_LENGTH_MAX} characters from a-z, 0-9 and `-`, got `{name}`");
            return Err(self.refuse("webhooks.name", why));
        }
        if !is_http(&file.url) {
            let why = format!("expected a URL such as https://hooks.example.net/muster for `{name}`");
            return Err(self.refuse("webhooks.url", why));
        }
        if file.proxy.as_deref().is_some_and(|proxy| !is_http(proxy)) {
            let why = format!("expected a URL such as http://proxy.example.net:3128 for `{name}`");
            return Err(self.refuse("webhooks.proxy", why));
        }
        let secret = self.secret("webhooks.secret_file", &file.secret_file)?;
        let secret = SigningSecret::parse(secret.expose())
            .map_err(|unfit| self.refuse("webhooks.secret_file", unfit.to_string()))?;
        for filter in &file.events {
            if !EventKind::ALL.iter().any(|kind| kind.matches(filter)) {
                let known: Vec<&str> = EventKind::ALL.iter().map(|kind| kind.as_str()).collect();
                let why =
                    format!("no event is named `{filter}`; expected `noun.*` or one of {}", known.join(", "));
                return Err(self.refuse("webhooks.events", why));
            }
        }
        let ca_file = self.authorities("webhooks.ca_file", file.ca_file.as_deref())?;
        let timeout_ms = file.timeout_ms.unwrap_or(TIMEOUT_MS);
        self.within("webhooks.timeout_ms", timeout_ms, 100, 60_000)?;
        Ok(WebhookConfig {
            name,
            url: Secret::new(file.url),
            secret,
            events: file.events,
            ca_file,
            proxy: file.proxy.map(Secret::new),
            timeout_ms,
        })
    }
}

fn is_http(url: &str) -> bool {
    url.parse::<reqwest::Url>().is_ok_and(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
}
