//! OpenID Connect login: the authorization code flow with PKCE, state and nonce.
//!
//! The browser stores one random secret in a cookie, from which the state, nonce and verifier are derived. An
//! authorization code therefore works only in the browser that requested it, and an attacker who starts many logins
//! consumes no server memory.

use super::claims::Claims;
use super::config::OidcConfig;
use super::id_token::IdToken;
use anyhow::{Context as _, Result, ensure};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use nodes_api::Person;
use nodes_client::exit::usage;
use nodes_client::files::{read_one_secret, read_pem};
use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata};
use openidconnect::{
    AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, ClientSecret, CsrfToken,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, Nonce,
    OAuth2TokenResponse as _, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, Scope,
};
use parking_lot::Mutex;
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// How long the provider's endpoints and keys are cached.
const METADATA_KEPT_FOR: Duration = Duration::from_mins(1);
/// A signature by an unknown key makes the console read the keys again, at most this often.
const KEYS_READ_EVERY: Duration = Duration::from_secs(5);

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

pub(super) struct Provider {
    config: OidcConfig,
    client_secret: Option<Zeroizing<String>>,
    redirect: RedirectUrl,
    http: reqwest::Client,
    metadata: Mutex<Option<(Instant, CoreProviderMetadata)>>,
    /// When an unknown signing key last caused the keys to be fetched again.
    keys_read: Mutex<Option<Instant>>,
}

impl Provider {
    pub(super) fn new(config: OidcConfig, redirect: String) -> Result<Self> {
        nodes_client::tls::install_provider();
        let mut http = reqwest::Client::builder()
            .tls_backend_rustls()
            .https_only(true)
            .user_agent(platform::USER_AGENT)
            .timeout(ANSWER_WITHIN)
            .redirect(reqwest::redirect::Policy::none());
        if let Some(file) = &config.ca_file {
            let roots = reqwest::Certificate::from_pem_bundle(read_pem(file)?.as_bytes()).unwrap_or_default();
            ensure!(
                !roots.is_empty(),
                usage(format!("`oidc.ca_file`: {} contains no certificate", file.display()))
            );
            http = http.tls_certs_only(roots);
        }
        Ok(Provider {
            client_secret: config.client_secret_file.as_deref().map(read_one_secret).transpose()?,
            redirect: RedirectUrl::new(redirect)?,
            http: http.build().context("creating the HTTPS client for the identity provider")?,
            metadata: Mutex::default(),
            keys_read: Mutex::default(),
            config,
        })
    }

    /// The provider's authorization URL for the browser with this secret.
    pub(super) async fn begin(&self, secret: &str) -> Result<String> {
        let client = self.client().await?;
        let (state, nonce) = (CsrfToken::new(derived("state", secret)), Nonce::new(derived("nonce", secret)));
        let scopes = self.config.scopes.clone().unwrap_or_else(|| vec!["email".to_owned()]);
        let request = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, || state, || nonce)
            .add_scopes(scopes.into_iter().filter(|scope| scope != "openid").map(Scope::new))
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier(secret)));
        Ok(request.url().0.into())
    }

    /// The parameter `state` of the login with this secret.
    pub(super) fn state(secret: &str) -> String {
        derived("state", secret)
    }

    /// Redeems an authorization code, and returns the user and their account ID.
    pub(super) async fn finish(&self, secret: &str, code: &str) -> Result<(Person, String)> {
        let (client, id_token) = (self.client().await?, Arc::new(Mutex::new(None)));
        let send = |request| request_tokens(self.http.clone(), request, id_token.clone());
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()))?;
        let tokens = request.set_pkce_verifier(verifier(secret)).request_async(&send).await;
        let tokens = tokens.context("the identity provider did not accept the authorization code")?;
        let id_token = id_token.lock().take().context("the identity provider sent no ID token")?;
        let invalid = "the identity provider's ID token is not valid";
        let id_token = IdToken::parse(&id_token).context(invalid)?;
        let nonce = Nonce::new(derived("nonce", secret));
        let verify =
            |client: &Client| id_token.verify(client.id_token_verifier(), &self.config.client_id, &nonce);
        let mut verified = verify(&client);
        if matches!(verified, Err(ClaimsVerificationError::SignatureVerification(_))) {
            self.forget_keys();
            verified = verify(&self.client().await?);
        }
        let (subject, signed) = verified.context(invalid)?;
        let mut claims = Claims { signed, user_info: Map::new() };
        let mut failure = None;
        if let Some(url) = client.user_info_url().filter(|_| claims.are_incomplete(&self.config)) {
            match self.user_info(url.as_str(), tokens.access_token().secret()).await {
                Ok(more) => {
                    ensure!(
                        more.get("sub") == claims.signed.get("sub"),
                        "the identity provider's user info is for a different subject"
                    );
                    claims.user_info = more;
                }
                // Continue, because the claims in the ID token may be enough.
                Err(error) => failure = Some(error.context("cannot read the identity provider's user info")),
            }
        }
        let person = claims.person(&self.config).map_err(|why| match failure {
            Some(failure) => failure.context(why.to_string()),
            None => why,
        })?;
        let account = Sha256::digest(format!("{}\0{subject}", self.config.issuer.as_str()));
        Ok((person, HEXLOWER.encode(&account)))
    }

    fn forget_keys(&self) {
        let mut last = self.keys_read.lock();
        if last.is_none_or(|last| last.elapsed() >= KEYS_READ_EVERY) {
            (*last, *self.metadata.lock()) = (Some(Instant::now()), None);
        }
    }

    async fn user_info(&self, url: &str, access_token: &str) -> Result<Map<String, Value>> {
        let answer = self.http.get(url).bearer_auth(access_token).send().await?.error_for_status()?;
        serde_json::from_slice(&body_of(answer).await?).context("it is not JSON")
    }

    pub(super) async fn check(&self) -> Result<()> {
        self.client().await.map(drop)
    }

    async fn client(&self) -> Result<Client> {
        // No lock is held while the provider is asked, so that no login waits for another.
        let kept = self.metadata.lock().clone();
        let metadata = match kept.filter(|(read, _)| read.elapsed() < METADATA_KEPT_FOR) {
            Some((_, metadata)) => metadata,
            None => {
                let (issuer, send) = (&self.config.issuer, |request| send(self.http.clone(), request));
                let read = CoreProviderMetadata::discover_async(issuer.clone(), &send).await;
                let read =
                    read.with_context(|| format!("cannot use the identity provider {}", issuer.as_str()))?;
                self.metadata.lock().insert((Instant::now(), read)).1.clone()
            }
        };
        let methods = metadata.token_endpoint_auth_methods_supported();
        let takes_basic =
            methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let secret = self.client_secret.as_ref().map(|secret| ClientSecret::new(secret.to_string()));
        Ok(CoreClient::from_provider_metadata(metadata, ClientId::new(self.config.client_id.clone()), secret)
            .set_auth_type(if takes_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
            .set_redirect_uri(self.redirect.clone()))
    }
}

fn derived(purpose: &str, secret: &str) -> String {
    BASE64URL_NOPAD.encode(
        &Sha256::new().chain_update(format!("muster login {purpose} v1\0")).chain_update(secret).finalize(),
    )
}

fn verifier(secret: &str) -> PkceCodeVerifier {
    PkceCodeVerifier::new(derived("verifier", secret))
}

/// Moves the response's ID token into `id_token`, so that [`IdToken`] parses it instead of the library.
async fn request_tokens(
    http: reqwest::Client,
    request: HttpRequest,
    id_token: Arc<Mutex<Option<String>>>,
) -> io::Result<HttpResponse> {
    let mut response = send(http, request).await?;
    *id_token.lock() = take_id_token(&mut response);
    Ok(response)
}

fn take_id_token(response: &mut HttpResponse) -> Option<String> {
    let mut fields: Map<String, Value> = serde_json::from_slice(response.body()).ok()?;
    let id_token = fields.remove("id_token")?.as_str()?.to_owned();
    *response.body_mut() = Value::Object(fields).to_string().into_bytes();
    Some(id_token)
}

async fn send(http: reqwest::Client, request: HttpRequest) -> io::Result<HttpResponse> {
    let request = request.try_into().map_err(io::Error::other)?;
    let response = http.execute(request).await.map_err(io::Error::other)?;
    let mut answer = HttpResponse::default();
    (*answer.status_mut(), *answer.headers_mut()) = (response.status(), response.headers().clone());
    *answer.body_mut() = body_of(response).await?;
    Ok(answer)
}

async fn body_of(mut response: reqwest::Response) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(io::Error::other)? {
        body.extend(part);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(io::Error::other("the identity provider's response is larger than 1 MiB"));
        }
    }
    Ok(body)
}
