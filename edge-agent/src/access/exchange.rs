//! Exchanges the license token and a proof of the device key for an access token.

use super::{AccessError, Refusal, Site};
use crate::license::TerminalState;
use crate::license::client::{Client, ClientError};
use crate::license::wire::{Answer, Nonce, SessionAnswer};
use crate::net::ProxySetting;
use crate::platform::entropy::Entropy;
use crate::platform::trusted_clock::TrustedClock;
use crate::update::HttpClient;
use events::ids::AppName;
use events::license::LicenseRefusal;
use events::license::proof::NONCE_BYTES;
use events::time::Timestamp;
use rand_core::Rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

const TOKEN_BYTES_MAX: usize = 4096;
/// Leaves room for a token and a second copy of the entitlements.
const RESPONSE_BYTES_MAX: usize = 16 * 1024;
/// A longer `Retry-After` is shortened, so that one wrong response cannot lock a player out for days.
const RETRY_AFTER_SECONDS_MAX: u64 = 3600;
/// Once the burst allowance is used up, the agent gives each user one license token per second.
const AGENT_RATE_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for an agent that is renewing its lease after standby.
const AGENT_BUSY_WAIT: Duration = Duration::from_secs(4);
/// The time limit for requests that the agent answers from memory.
const AGENT_QUERY_TIMEOUT: Duration = Duration::from_secs(1);
const AGENT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A token that is safe to put into an HTTP header or a URL. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct AccessToken(String);

/// The authorizer's response to a session request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Grant {
    pub access_token: AccessToken,
    /// Seconds until the token expires.
    pub expires_in: u32,
    /// Seconds until it should be renewed.
    pub renew_in: u32,
    #[serde(default)]
    pub device: String,
    #[serde(default)]
    pub plan: String,
    #[serde(default)]
    pub entitlements: Vec<String>,
}

/// The client of one site for one app. It keeps no session; [`super::TokenFile`] does.
#[derive(Clone)]
pub struct Exchange {
    pub site: Site,
    pub app: AppName,
    /// The agent's license socket.
    pub socket: PathBuf,
    /// Replaces the system's CA certificates.
    pub ca_file: Option<PathBuf>,
    /// Replaces the proxy in the agent's configuration.
    pub proxy: Option<ProxySetting>,
    /// The timeout for a whole exchange, including its retries.
    pub time_limit: Duration,
}

impl Exchange {
    /// Renews the session of `previous`, which may have expired, or opens a new one.
    pub async fn run(&self, previous: Option<&AccessToken>) -> Result<Grant, AccessError> {
        let attempt = async {
            self.with_proxy(self.current_proxy().await.ok(), |proxy| self.with_retries(proxy, previous)).await
        };
        let result = tokio::time::timeout(self.time_limit, attempt).await;
        result.unwrap_or(Err(AccessError::Timeout(self.time_limit)))
    }

    async fn with_retries(
        &self,
        proxy: Option<ProxySetting>,
        previous: Option<&AccessToken>,
    ) -> Result<Grant, AccessError> {
        let clock = TrustedClock::default();

        let http = HttpClient::new(self.ca_file.as_deref(), clock.clone()).through(proxy);
        let (mut may_ask_time, mut may_retry_nonce) = (true, true);
        loop {
            match self.attempt(&http, previous).await {
                // The terminal's clock may be wrong. The agent knows the cluster's time.
                Err(error) if may_ask_time && error.is_about_certificate() => {
                    may_ask_time = false;
                    match self.agent_time().await {
                        Ok(time) => clock.set(time, false),
                        Err(refusal @ ClientError::Refused { .. }) => return Err(refusal.into()),
                        Err(_) => return Err(error),
                    }
                }
                Err(error) if may_retry_nonce && error.is_about_nonce() => may_retry_nonce = false,
                result => return result,
            }
        }
    }

    /// Runs `attempt` with the `known` setting. Without one, it tries directly, and starts over if the agent names a proxy meanwhile.
    pub(crate) async fn with_proxy<F: Future>(
        &self,
        known: Option<Option<ProxySetting>>,
        attempt: impl Fn(Option<ProxySetting>) -> F,
    ) -> F::Output {
        let named = async {
            loop {
                tokio::time::sleep(AGENT_POLL_INTERVAL).await;
                if let Ok(proxy) = self.current_proxy().await {
                    return proxy;
                }
            }
        };
        let is_known = known.is_some();
        tokio::select! {
            result = Box::pin(attempt(known.flatten())) => result,
            Some(proxy) = named, if !is_known => Box::pin(attempt(Some(proxy))).await,
        }
    }

    /// `None` if the agent is down, or too old to report its state.
    pub(crate) async fn terminal_state(&self) -> Option<TerminalState> {
        let time_limit = AGENT_QUERY_TIMEOUT / 2;
        tokio::time::timeout(time_limit, self.with_agent(time_limit, |agent| agent.state())).await.ok()?.ok()
    }

    pub(crate) async fn activate(&self, code: Zeroizing<String>) -> Result<TerminalState, ClientError> {
        self.with_agent(self.time_limit, move |agent| agent.activate(&code)).await
    }

    pub(crate) async fn current_proxy(&self) -> Result<Option<ProxySetting>, ClientError> {
        let exceptions = match &self.proxy {
            None => None,
            Some(ProxySetting::Except(None, hosts)) => Some(hosts),
            Some(own) => return Ok(Some(own.clone())),
        };
        let proxy = self.with_agent(AGENT_QUERY_TIMEOUT, |agent| agent.proxy()).await?;
        Ok(proxy.and_then(|proxy| ProxySetting::of(Some(&proxy), None, exceptions)))
    }

    /// The cluster's time, if the agent runs and has a license.
    pub(crate) async fn agent_time(&self) -> Result<Timestamp, ClientError> {
        let mut nonce = [0; NONCE_BYTES];
        Entropy.fill_bytes(&mut nonce);
        Ok(self.ask_agent(Nonce(nonce)).await?.license.at)
    }

    async fn attempt(&self, http: &HttpClient, previous: Option<&AccessToken>) -> Result<Grant, AccessError> {
        #[derive(Deserialize)]
        struct NonceResponse {
            nonce: Nonce,
        }
        let NonceResponse { nonce } = self.post(http, "nonce", previous, Vec::new()).await?;
        let SessionAnswer { license: Answer { token, device_key, at, proof, .. }, hardware_proof } =
            self.ask_agent(nonce).await?;
        let request = json!({
            "app": self.app, "nonce": nonce, "token": token, "device_key": device_key, "at": at, "proof": proof,
            "hardware_proof": hardware_proof,
        });
        // Ask now, because the chip may recover before the authorizer responds.
        let state = self.with_agent(AGENT_QUERY_TIMEOUT, |agent| agent.state());
        let is_key_busy =
            hardware_proof.is_none() && state.await.is_ok_and(|state| state.hardware_key_retrying);
        match self.post(http, "session", None, request.to_string().into_bytes()).await {
            Err(AccessError::Refused(refusal)) if is_key_busy && refusal.reason == "hardware_key" => {
                let explained = "the hardware key is not ready yet; try again".to_owned();
                Err(ClientError::Refused { refused: LicenseRefusal::Unavailable, explained }.into())
            }
            // The agent has left the decision to the authorizer, and both agree.
            Err(AccessError::Refused(refusal))
                if refusal.reason == "license_token_expired"
                    && self.terminal_state().await.is_some_and(|state| !state.play) =>
            {
                Err(ClientError::Refused { refused: LicenseRefusal::Expired, explained: refusal.message }
                    .into())
            }
            result => result,
        }
    }

    async fn ask_agent(&self, nonce: Nonce) -> Result<SessionAnswer, ClientError> {
        let started = Instant::now();
        loop {
            let app = self.app.clone();
            let result = self.with_agent(self.time_limit, move |agent| agent.session(&app, nonce)).await;
            let retry_for = match result {
                Err(ClientError::Refused { refused: LicenseRefusal::RateExceeded, .. }) => {
                    AGENT_RATE_INTERVAL
                }
                Err(ClientError::Refused { refused: LicenseRefusal::Unavailable, .. }) => AGENT_BUSY_WAIT,
                _ => Duration::ZERO,
            };
            if started.elapsed() >= retry_for {
                return result;
            }
            tokio::time::sleep(AGENT_RATE_INTERVAL).await;
        }
    }

    async fn with_agent<T: Send + 'static>(
        &self,
        time_limit: Duration,
        ask: impl FnOnce(Client<'_>) -> Result<T, ClientError> + Send + 'static,
    ) -> Result<T, ClientError> {
        let socket = self.socket.clone();
        let task = tokio::task::spawn_blocking(move || ask(Client { socket: &socket, time_limit }));
        task.await.map_err(|error| ClientError::Socket { path: self.socket.clone(), source: error.into() })?
    }

    async fn post<T: DeserializeOwned>(
        &self,
        http: &HttpClient,
        route: &str,
        bearer: Option<&AccessToken>,
        json: Vec<u8>,
    ) -> Result<T, AccessError> {
        let url = self.site.route(route);
        let response = http.post(&url, bearer.map(AccessToken::as_str), json, RESPONSE_BYTES_MAX).await;
        let response = response.map_err(|source| AccessError::Http { url: url.clone(), source })?;
        let (status, body) = (response.status, response.body.unwrap_or_default());
        if status == 200 {
            // The parser's message could quote the token.
            return serde_json::from_slice(&body).map_err(|_| AccessError::BadResponse { url, status });
        }
        Err(refusal(status, response.retry_after, &body)
            .map_or(AccessError::BadResponse { url, status }, Into::into))
    }
}

fn refusal(status: u16, retry_after: Option<Duration>, body: &[u8]) -> Option<Refusal> {
    #[derive(Deserialize)]
    struct Body {
        error: String,
        #[serde(default)]
        message: String,
    }
    let is_reason = |text: &str| {
        (1..32).contains(&text.len())
            && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
    };
    let (reason, message) = match (status, serde_json::from_slice(body)) {
        (400.., Ok(Body { error, message })) if is_reason(&error) => (error, message),
        (429 | 500.., _) => ("unavailable".to_owned(), "the server cannot handle the request now".to_owned()),
        _ => return None,
    };
    let message = message.chars().filter(|letter| !letter.is_control()).take(200).collect();
    let retry_after = retry_after.map(|after| after.as_secs().min(RETRY_AFTER_SECONDS_MAX));
    Some(Refusal { status, reason, message, retry_after })
}

impl AccessToken {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for AccessToken {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_safe = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        let is_valid = is_safe && (1..=TOKEN_BYTES_MAX).contains(&text.len());
        is_valid.then_some(AccessToken(text)).ok_or("expected a JWT of at most 4096 bytes")
    }
}

impl fmt::Debug for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AccessToken(..)")
    }
}
