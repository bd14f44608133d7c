//! `muster console --serve`: a shared console for a team, over TLS.
//!
//! ```text
//!   Host and Origin are ours? ─▶ /login: provider or token ─▶ the nodes accept the caller? ─▶ session, cookie
//!                             └▶ cookie of a session ─▶ the nodes still accept the caller? ─▶ the pages of this session
//! ```
//!
//! The console makes no authorization decisions. It forwards the user's own token to the nodes, or tells them which
//! user the identity provider has authenticated.

mod claims;
mod config;
mod health;
mod id_token;
mod login;
mod oidc;
mod sessions;

pub use config::TeamConfig;

use super::guard::{REFRESH, cookies, foreign_origin, protected};
use super::pages::login::LOGGED_IN;
use super::pages::parts::address;
use super::pages::refused;
use anyhow::{Context as _, Result};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{HOST, STRICT_TRANSPORT_SECURITY};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use futures::StreamExt as _;
use nodes::api::{TlsFiles, serve_https};
use nodes_api::roles::AccessRole;
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::{UNREACHABLE, usage};
use nodes_client::stderr::say;
use oidc::Provider;
use ops_present::exit_code::code_of;
use sessions::{Session, Sessions};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

/// The provider sends the browser back to this path.
const CALLBACK: &str = "/login/callback";
const CONNECTIONS_MAX: usize = 512;
/// How often open streams check their session, and ended sessions are dropped.
const CHECKED_EVERY: Duration = Duration::from_secs(1);

pub struct Team {
    origin: String,
    listen: SocketAddr,
    tls: TlsFiles,
    /// The identity provider, and a client with the console's own credentials, which may act on behalf of a user.
    provider: Option<(Provider, Api)>,
    /// A client without credentials, so that an invalid token cannot fall back to the console's certificate.
    for_tokens: Option<Api>,
    health: Arc<health::Health>,
    sessions: Sessions,
    session_cookie: String,
    login_cookie: String,
}

impl Team {
    pub async fn new(config: TeamConfig, context: &Context) -> Result<Self> {
        let for_tokens = config.takes_tokens().then(|| Api::without_credentials(context)).transpose()?;
        let TeamConfig { origin, listen, certificate, key, idle_seconds, session_seconds, oidc, .. } = config;
        let mut provider = None;
        if let Some(oidc) = oidc {
            let (new, service) = (Provider::new(oidc, format!("{origin}{CALLBACK}"))?, Api::of(context)?);
            check_service(&service).await?;
            if let Err(error) = new.check().await {
                say(&format!("muster: warning: {error:#}"));
            }
            provider = Some((new, service));
        }
        // The `__Host-` prefix stops other hosts in the domain from setting the cookie. Cookies are not scoped by port,
        // so the name includes it.
        let port = reqwest::Url::parse(&origin)?.port_or_known_default().unwrap_or_default();
        Ok(Team {
            origin,
            listen,
            tls: TlsFiles { certificate, key, client_authority: None },
            provider,
            for_tokens,
            health: Arc::new(health::Health::new(Api::without_credentials(context)?)),
            sessions: Sessions::new(Duration::from_secs(idle_seconds), Duration::from_secs(session_seconds)),
            session_cookie: format!("__Host-muster-{port}"),
            login_cookie: format!("__Host-muster-login-{port}"),
        })
    }

    /// Opens the port. The future serves until it is dropped.
    pub fn listen(self) -> Result<impl Future<Output = Result<()>>> {
        let listener =
            TcpListener::bind(self.listen).with_context(|| format!("listening on {}", self.listen))?;
        listener.set_nonblocking(true)?;
        let team = Arc::new(self);
        let routes = login::routes().merge(super::files()).fallback(page);
        let app = routes.layer(from_fn_with_state(team.clone(), admit)).with_state(team.clone());
        // Load balancers check by address, so these routes accept any host name.
        let app = health::routes(team.health.clone()).merge(app);
        let mut served = serve_https(listener, team.tls.clone(), CONNECTIONS_MAX, app).map_err(usage)?;
        Ok(async move {
            loop {
                tokio::select! {
                    ended = &mut served => return ended.context("serving the console"),
                    () = tokio::time::sleep(CHECKED_EVERY) => team.sessions.sweep(),
                }
            }
        })
    }

    fn session(&self, headers: &HeaderMap) -> Option<Arc<Session>> {
        cookies(headers, &self.session_cookie).find_map(|cookie| self.sessions.find(cookie))
    }
}

/// Checks that the context has the role `console`. Only that role can act for a user.
async fn check_service(service: &Api) -> Result<()> {
    let what_to_do =
        "OpenID Connect login requires a context with the role console, and nodes of this version";
    match service.identity().await {
        Ok(own) if !own.is_person && own.role == AccessRole::Console.as_str() => Ok(()),
        Ok(own) => Err(usage(format!("the context has the role {}; {what_to_do}", own.role))),
        Err(error) if code_of(&error) == UNREACHABLE => Err(error),
        Err(error) => Err(error.context(what_to_do)),
    }
}

async fn admit(State(team): State<Arc<Team>>, request: Request, next: Next) -> Response {
    // HTTP/2 sends the host in the URI's authority.
    let host = request.uri().authority().map(|host| host.as_str());
    let host = host.or_else(|| request.headers().get(HOST)?.to_str().ok()).unwrap_or_default();
    let host = host.strip_suffix(":443").unwrap_or(host);
    let foreign = match team.origin.eq_ignore_ascii_case(&format!("https://{host}")) {
        true => foreign_origin(request.method(), request.headers(), &team.origin).map(ToOwned::to_owned),
        false => Some(format!("this console accepts requests only at {}", team.origin)),
    };
    let mut response = protected(match foreign {
        Some(why) => refused(StatusCode::FORBIDDEN, &why),
        None => next.run(request).await,
    });
    response.headers_mut().insert(STRICT_TRANSPORT_SECURITY, HeaderValue::from_static("max-age=31536000"));
    response
}

/// Handles all requests that need a session.
async fn page(State(team): State<Arc<Team>>, request: Request) -> Response {
    let is_stream = request.uri().path() == "/live";
    let is_script = is_stream || request.headers().contains_key(REFRESH);
    let session = match team.session(request.headers()) {
        Some(session) if session.is_valid().await => session,
        _ if is_script => return (StatusCode::UNAUTHORIZED, [("x-session-ended", "yes")]).into_response(),
        _ if request.method() == Method::GET => {
            let next = request.uri().path_and_query().map_or("/", |path| path.as_str());
            return Redirect::to(&address("/login", [("next", next)])).into_response();
        }
        _ => {
            return team.login_page(
                StatusCode::UNAUTHORIZED,
                "/",
                Some("your session has ended; nothing was changed"),
            );
        }
    };
    // Automatic refreshes do not keep a session alive, so an unattended page times out.
    if !is_script {
        session.keep_alive();
    }
    let Ok(response) = LOGGED_IN.scope(session.name.clone(), session.pages.clone().oneshot(request)).await;
    if !is_stream {
        return response;
    }
    let ended = async move {
        while session.is_valid().await {
            tokio::time::sleep(CHECKED_EVERY).await;
        }
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(ended)))
}
