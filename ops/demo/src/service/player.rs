//! A simulated player: it opens and renews a session, and requests content with the access token.

use super::identity::lease_end;
use super::{Identity, http_client};
use anyhow::{Context as _, Result};
use authorizer::decision::SessionGrant;
use edge_agent::license::wire::Nonce;
use events::license::proof::NONCE_BYTES;
use events::time::Timestamp;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

/// A protected site. Its players share one connection pool.
#[derive(Clone)]
pub struct Site {
    url: String,
    http: reqwest::Client,
}

impl Site {
    /// `url` points to a proxy or directly to an authorizer. In the latter case, players request `/check`.
    pub fn new(url: &str) -> Result<Self> {
        Ok(Site { url: url.trim_end_matches('/').to_owned(), http: http_client()? })
    }

    /// A player without a session. It sends `address` as `X-Forwarded-For`.
    #[must_use]
    pub fn player(&self, identity: Identity, address: IpAddr) -> Player {
        Player {
            site: self.clone(),
            identity,
            address,
            access_token: None,
            renew_at: Instant::now(),
            lease_end: None,
        }
    }
}

/// A clone has the same session, like a player that was given the access token.
#[derive(Clone)]
pub struct Player {
    pub site: Site,
    pub identity: Identity,
    pub address: IpAddr,
    pub access_token: Option<String>,
    renew_at: Instant,
    /// Identifies the license token that [`Player::follow_agent`] saw last.
    lease_end: Option<Timestamp>,
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub status: u16,
    /// The header `Muster-Reason` of a refusal.
    pub reason: Option<String>,
    pub body: String,
}

impl Reply {
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.status == 200
    }

    #[must_use]
    pub fn is_refused_as(&self, reason: &str) -> bool {
        self.reason.as_deref() == Some(reason)
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        self.reason.iter().try_for_each(|reason| write!(f, " {reason}"))
    }
}

impl Player {
    /// Requests `path` as a correct player does: it gets a token when one is due, and again after a 401. If it gets none,
    /// the reply is that refusal. An error means that there was no response.
    pub async fn get(&mut self, path: &str) -> Result<Reply> {
        if self.access_token.is_some() && Instant::now() < self.renew_at {
            let reply = self.get_without_renewal(path).await?;
            if reply.status != 401 {
                return Ok(reply);
            }
        }
        let session = self.renew().await?;
        if session.is_ok() { self.get_without_renewal(path).await } else { Ok(session) }
    }

    /// Makes a renewal due if the agent at `socket` has a new license token, as the agent's local proxy does. A copy
    /// takes that token, and keeps it when the agent no longer provides one.
    pub async fn follow_agent(&mut self, socket: &Path) {
        let Some(end) = lease_end(socket).await.filter(|end| Some(*end) != self.lease_end) else { return };
        if let Identity::Offline { token, .. } = &mut self.identity {
            let agent = Identity::Agent(socket.to_owned());
            let Ok(request) = agent.session_request([0; NONCE_BYTES]).await else { return };
            *token = request.token;
        }
        (self.lease_end, self.renew_at) = (Some(end), Instant::now());
    }

    /// Requests `path` once, with the current access token if there is one.
    pub async fn get_without_renewal(&self, path: &str) -> Result<Reply> {
        send(self.with_token(self.request(Method::GET, path))).await
    }

    /// Opens a session, or renews the current one. After a refusal, the player keeps its previous token.
    pub async fn renew(&mut self) -> Result<Reply> {
        #[derive(Deserialize)]
        struct NonceResponse {
            nonce: Nonce,
        }
        let reply = send(self.with_token(self.request(Method::POST, "/muster/nonce"))).await?;
        if !reply.is_ok() {
            return Ok(reply);
        }
        let NonceResponse { nonce } = serde_json::from_str(&reply.body).context("reading a nonce")?;
        let body = self.identity.session_request(nonce.0).await?;
        let reply = send(self.request(Method::POST, "/muster/session").json(&body)).await?;
        if reply.is_ok() {
            let grant: SessionGrant = serde_json::from_str(&reply.body).context("reading an access token")?;
            self.renew_at = Instant::now() + Duration::from_secs(grant.renew_in.into());
            self.access_token = Some(grant.access_token);
        }
        Ok(reply)
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = self.site.http.request(method, format!("{}{path}", self.site.url));
        request.header("x-forwarded-for", self.address.to_string())
    }

    fn with_token(&self, request: RequestBuilder) -> RequestBuilder {
        self.access_token.iter().fold(request, RequestBuilder::bearer_auth)
    }
}

async fn send(request: RequestBuilder) -> Result<Reply> {
    let response = request.send().await?;
    let reason = response.headers().get("muster-reason").and_then(|reason| reason.to_str().ok());
    let (status, reason) = (response.status().as_u16(), reason.map(str::to_owned));
    Ok(Reply { status, reason, body: response.text().await? })
}
