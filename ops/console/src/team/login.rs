//! Logging in and out.

use super::oidc::Provider;
use super::{CALLBACK, Team};
use crate::form::Form;
use crate::guard::{all_cookies, cookies, same};
use crate::pages::login::{self, LoginWays};
use anyhow::{Context as _, Result, bail, ensure};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, RawQuery, State};
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use data_encoding::BASE64URL_NOPAD;
use events::text::bare;
use nodes_api::{AccountLogin, Person, endpoints};
use nodes_client::Api;
use nodes_client::exit::UNREACHABLE;
use nodes_client::random::random_text;
use nodes_client::stderr::say;
use ops_present::exit_code::code_of;
use platform::entropy::OsEntropy;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The time limit for completing a login at the identity provider.
const LOGIN_SECONDS: u64 = 600;
const FORM_BYTES_MAX: usize = 8 * 1024;
/// A longer return URL is dropped, because it would not fit in the cookie.
const NEXT_BYTES_MAX: usize = 2_000;
/// Each browser tab has its own cookie for a login in progress. Older ones are removed, because they add to the size of
/// every request.
const LOGINS_AT_ONCE: usize = 8;

type Shared = State<Arc<Team>>;

pub(super) fn routes() -> Router<Arc<Team>> {
    Router::new()
        .route("/login", get(show).post(with_token))
        .route("/login/provider", get(to_provider))
        .route(CALLBACK, get(from_provider))
        .route("/logout", post(log_out))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
}

async fn show(State(team): Shared, query: RawQuery) -> Response {
    team.login_page(StatusCode::OK, fields(query).get("next"), None)
}

async fn with_token(State(team): Shared, headers: HeaderMap, body: Bytes) -> Response {
    let form = Form::read(&body);
    let api = team.for_tokens.as_ref().context("token login is disabled on this console").and_then(|api| {
        let token = bare(form.get("token"));
        ensure!(
            !token.is_empty() && !token.contains(|c: char| !c.is_ascii() || c.is_ascii_control()),
            "this is not a valid token"
        );
        Ok(api.with_token(Zeroizing::new(token.to_owned())))
    });
    team.log_in(api, &headers, form.get("next")).await
}

async fn to_provider(State(team): Shared, headers: HeaderMap, query: RawQuery) -> Response {
    let (query, secret) = (fields(query), random_text(&OsEntropy, 32));
    let next = own_path(query.get("next"));
    let Some((provider, _)) = &team.provider else { return Redirect::to("/login").into_response() };
    match provider.begin(&secret).await {
        Ok(address) => {
            let value = format!("{}.{}", secret.as_str(), BASE64URL_NOPAD.encode(next.as_bytes()));
            let begun: Vec<_> =
                all_cookies(&headers).filter(|(name, _)| name.starts_with(&team.login_cookie)).collect();
            let ended =
                begun.iter().rev().skip(LOGINS_AT_ONCE - 1).map(|(name, _)| cookie(name, "", Some(0)));
            let new = cookie(&team.cookie_of_login(&Provider::state(&secret)), &value, Some(LOGIN_SECONDS));
            let cookies: Vec<_> = ended.chain([new]).map(|cookie| (SET_COOKIE, cookie)).collect();
            (AppendHeaders(cookies), Redirect::to(&address)).into_response()
        }
        Err(error) => team.login_page(StatusCode::BAD_GATEWAY, next, Some(&format!("{error:#}"))),
    }
}

async fn from_provider(State(team): Shared, headers: HeaderMap, query: RawQuery) -> Response {
    let query = fields(query);
    let name = team.cookie_of_login(query.get("state"));
    let mut begun = cookies(&headers, &name).filter_map(|value| value.split_once('.'));
    let begun = begun.find(|(secret, _)| same(&Provider::state(secret), query.get("state")));
    let (Some((provider, service)), Some((secret, next))) = (&team.provider, begun) else {
        let why = "this login was started in another browser or more than 10 minutes ago; log in again";
        return team.login_page(StatusCode::UNAUTHORIZED, "/", Some(why));
    };
    let api = async {
        if query.get("code").is_empty() {
            bail!(
                "the identity provider rejected the login: {} {}",
                query.get("error"),
                query.get("error_description")
            );
        }
        let (person, account) = provider.finish(secret, query.get("code")).await?;
        Ok(service.for_person(Person { name: first_name(service, account, person.name).await?, ..person }))
    };
    let next = BASE64URL_NOPAD.decode(next.as_bytes()).unwrap_or_default();
    let answer = team.log_in(api.await, &headers, &String::from_utf8_lossy(&next)).await;
    (AppendHeaders([(SET_COOKIE, cookie(&name, "", Some(0)))]), answer).into_response()
}

/// The name under which this account logged in first.
async fn first_name(service: &Api, account: String, name: String) -> Result<String> {
    Ok(service.post(endpoints::NAME_ACCOUNT, &AccountLogin { account, name }).await?.name)
}

async fn log_out(State(team): Shared, headers: HeaderMap) -> Response {
    if let Some(session) = team.session(&headers) {
        session.end();
        say(&format!("{} logged out", session.name));
    }
    ([(SET_COOKIE, cookie(&team.session_cookie, "", Some(0)))], Redirect::to("/login")).into_response()
}

impl Team {
    fn cookie_of_login(&self, state: &str) -> String {
        format!("{}-{}", self.login_cookie, state.chars().take(8).collect::<String>())
    }

    /// Opens a session if the nodes accept the credentials of `api`. It replaces the browser's previous session.
    async fn log_in(&self, api: Result<Api>, headers: &HeaderMap, next: &str) -> Response {
        let opened = async {
            let api = api?.for_pages();
            let identity = api.identity().await?;
            ensure!(
                identity.may(endpoints::SEARCH.right()),
                "the role {} is not allowed to view devices",
                identity.role
            );
            self.session(headers).inspect(|earlier| earlier.end());
            say(&format!("{} ({}) logged in", identity.name, identity.role));
            Ok(self.sessions.open(api, identity))
        };
        match opened.await {
            Ok(value) => {
                let to = Redirect::to(&format!("{}{}", self.origin, own_path(next)));
                ([(SET_COOKIE, cookie(&self.session_cookie, &value, None))], to).into_response()
            }
            Err(error) => {
                let why = format!("{error:#}");
                say(&format!("a login failed: {:.300}", why.escape_debug().to_string()));
                let is_down = code_of(&error) == UNREACHABLE;
                self.login_page(
                    if is_down { StatusCode::BAD_GATEWAY } else { StatusCode::UNAUTHORIZED },
                    next,
                    Some(&why),
                )
            }
        }
    }

    pub(super) fn login_page(&self, status: StatusCode, next: &str, problem: Option<&str>) -> Response {
        let ways = LoginWays { provider: self.provider.is_some(), token: self.for_tokens.is_some() };
        (status, login::page(ways, own_path(next), problem)).into_response()
    }
}

fn fields(RawQuery(query): RawQuery) -> Form {
    Form::read(query.unwrap_or_default().as_bytes())
}

/// The path to return to after a login. Appended to the console's origin, it cannot redirect to another site.
fn own_path(next: &str) -> &str {
    let is_path = next.starts_with('/') && next.bytes().all(|byte| byte.is_ascii_graphic());
    if is_path && next.len() <= NEXT_BYTES_MAX { next } else { "/" }
}

/// Uses `SameSite=Lax`, so that the cookie is sent with the redirect from the provider and with links from a ticket.
/// This is safe because no GET request changes anything.
fn cookie(name: &str, value: &str, seconds: Option<u64>) -> String {
    let age = seconds.map_or_else(String::new, |seconds| format!("; Max-Age={seconds}"));
    format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax{age}")
}
