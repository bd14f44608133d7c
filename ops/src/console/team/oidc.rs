//! Login by OpenID Connect: the authorization code flow with PKCE, state and nonce.
//!
//! The browser keeps one random secret in a cookie, and state, nonce and verifier are derived from it. So a code works only in
//! the browser that asked for it, and a stranger who begins many logins takes no memory.

use super::config::OidcConfig;
use crate::console::guard::same;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use control::exit::usage;
use control::files::{read_one_secret, read_pem};
use data_encoding::BASE64URL_NOPAD;
use nodes::api::shapes::Person;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, HttpRequest, HttpResponse, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, Scope, TokenResponse as _,
};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};
use std::io;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;
use zeroize::Zeroizing;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// The provider's addresses and keys are read again after this time.
const METADATA_KEPT_FOR: Duration = Duration::from_secs(60);
/// Only signatures that need the provider's private key.
const SIGNATURES: [CoreJwsSigningAlgorithm; 7] = [
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha256,
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha384,
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha512,
    CoreJwsSigningAlgorithm::RsaSsaPssSha256,
    CoreJwsSigningAlgorithm::EcdsaP256Sha256,
    CoreJwsSigningAlgorithm::EcdsaP384Sha384,
    CoreJwsSigningAlgorithm::EdDsa,
];

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;
type Claims = Map<String, Value>;

pub(super) struct Provider {
    config: OidcConfig,
    client_secret: Option<Zeroizing<String>>,
    redirect: RedirectUrl,
    http: reqwest::Client,
    metadata: Mutex<Option<(Instant, CoreProviderMetadata)>>,
}

impl Provider {
    pub(super) fn new(config: OidcConfig, redirect: String) -> Result<Self> {
        control::tls::install_provider();
        let mut http = reqwest::Client::builder()
            .tls_backend_rustls()
            .https_only(true)
            .user_agent(nodes::USER_AGENT)
            .timeout(ANSWER_WITHIN)
            .redirect(reqwest::redirect::Policy::none());
        if let Some(file) = &config.ca_file {
            let roots = reqwest::Certificate::from_pem_bundle(read_pem(file)?.as_bytes()).unwrap_or_default();
            ensure!(
                !roots.is_empty(),
                usage(format!("`oidc.ca_file`: {} holds no certificate", file.display()))
            );
            http = http.tls_certs_only(roots);
        }
        Ok(Provider {
            client_secret: config.client_secret_file.as_deref().map(read_one_secret).transpose()?,
            redirect: RedirectUrl::new(redirect)?,
            http: http.build().context("preparing the HTTPS client for the provider")?,
            metadata: Mutex::default(),
            config,
        })
    }

    /// The address at the provider to which the browser with this secret goes.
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

    /// Whether the browser with this secret began the login that came back with `state`.
    pub(super) fn is_own(secret: &str, state: &str) -> bool {
        same(state, &derived("state", secret))
    }

    /// Redeems a code, and checks the signature, issuer, audience, end and nonce of the ID token.
    pub(super) async fn finish(&self, secret: &str, code: &str) -> Result<Person> {
        let (client, send) = (self.client().await?, |request| send(self.http.clone(), request));
        let request = client.exchange_code(AuthorizationCode::new(code.to_owned()))?;
        let tokens = request.set_pkce_verifier(verifier(secret)).request_async(&send).await;
        let tokens = tokens.context("the provider did not accept the code of this login")?;
        let id_token = tokens.id_token().context("the provider sent no ID token")?;
        let checks = client.id_token_verifier().set_allowed_algs(SIGNATURES);
        id_token
            .claims(&checks, &Nonce::new(derived("nonce", secret)))
            .context("the provider's ID token is not valid")?;
        let payload =
            BASE64URL_NOPAD.decode(id_token.to_string().split('.').nth(1).unwrap_or_default().as_bytes())?;
        let mut claims: Claims = serde_json::from_slice(&payload)?;
        if let Some(url) = client.user_info_url().filter(|_| self.config.lacks_claims(&claims)) {
            let request = self.http.get(url.as_str()).bearer_auth(tokens.access_token().secret());
            let body = body_of(request.send().await?.error_for_status()?).await?;
            let more: Claims =
                serde_json::from_slice(&body).context("the provider's user info is not JSON")?;
            ensure!(more.get("sub") == claims.get("sub"), "the provider's user info is about somebody else");
            claims.extend(more);
        }
        self.config.person(&claims)
    }

    pub(super) async fn check(&self) -> Result<()> {
        self.client().await.map(drop)
    }

    async fn client(&self) -> Result<Client> {
        let mut kept = self.metadata.lock().await;
        let metadata = match kept.as_ref().filter(|(read, _)| read.elapsed() < METADATA_KEPT_FOR) {
            Some((_, metadata)) => metadata.clone(),
            None => {
                let (issuer, send) = (&self.config.issuer, |request| send(self.http.clone(), request));
                let read = CoreProviderMetadata::discover_async(issuer.clone(), &send).await;
                let read =
                    read.with_context(|| format!("the provider {} cannot be used", issuer.as_str()))?;
                kept.insert((Instant::now(), read)).1.clone()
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

impl OidcConfig {
    fn name_claim(&self) -> &str {
        self.name_claim.as_deref().unwrap_or("email")
    }

    fn groups_claim(&self) -> &str {
        self.groups_claim.as_deref().unwrap_or("groups")
    }

    /// Some providers put these claims only into the user info.
    fn lacks_claims(&self, claims: &Claims) -> bool {
        claim(claims, self.name_claim()).is_none()
            || !self.groups.is_empty() && claim(claims, self.groups_claim()).is_none()
    }

    fn person(&self, claims: &Claims) -> Result<Person> {
        let Some(name) = claim(claims, self.name_claim()).and_then(Value::as_str) else {
            bail!("the provider sent no claim `{}`; check `scopes` and `name_claim`", self.name_claim());
        };
        // At many providers people can type any address into their profile.
        let is_verified = claims.get("email_verified").is_some_and(|verified| verified == true);
        ensure!(
            self.name_claim() != "email" || is_verified || self.trust_unverified_email,
            "the provider does not say that your e-mail address is verified"
        );
        let groups = match claim(claims, self.groups_claim()) {
            Some(Value::Array(groups)) => groups.iter().collect(),
            one => Vec::from_iter(one),
        };
        let of_groups = groups.into_iter().filter_map(|group| self.groups.get(group.as_str()?));
        let listed =
            self.people.iter().filter(|(listed, _)| listed.eq_ignore_ascii_case(name)).map(|(_, jobs)| jobs);
        let jobs = of_groups.chain(listed).flatten().copied().collect();
        Person::new(name, jobs).map_err(|why| anyhow!("your account cannot use this console: {why}"))
    }
}

/// A claim by its name, or by a path such as `realm_access.roles`.
fn claim<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let (first, rest) = name.split_once('.')?;
        claim(claims.get(first)?.as_object()?, rest)
    })
}

fn derived(purpose: &str, secret: &str) -> String {
    BASE64URL_NOPAD.encode(
        &Sha256::new().chain_update(format!("muster login {purpose} v1\0")).chain_update(secret).finalize(),
    )
}

fn verifier(secret: &str) -> PkceCodeVerifier {
    PkceCodeVerifier::new(derived("verifier", secret))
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
            return Err(io::Error::other("the provider's answer is larger than 1 MiB"));
        }
    }
    Ok(body)
}
