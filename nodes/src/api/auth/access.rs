//! Authenticates and authorizes API requests, by bearer token or client certificate.
//!
//! ```text
//!   request ─▶ identify ─▶ Caller ─▶ allow(right) ─▶ handler ─▶ limit_reach ─▶ log
//!                 └── unknown caller    ├── revoked: UNAUTHORIZED    └── FORBIDDEN
//!                                       └── FORBIDDEN
//! ```
//!
//! A certificate issued by the client CA either contains its role, as `<role>.<who>.<cluster>.muster`, or is listed in
//! the configuration. If a request has both a token and a certificate, the token takes precedence. Only a caller with
//! the role `console` may act on behalf of a user ([`Person`]), who then becomes the caller.

use super::isolation::{Isolation, is_for_recovery};
use super::managed_tokens;
use crate::api::ApiState;
use crate::api::http::freshness;
use crate::api::http::refusal::Refused;
use crate::config::{ApiConfig, TokenDigest};
use crate::raft::leadership::Leadership;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use events::ids::{ClusterId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, HoldAuthority};
use events::vocabulary::{Event, WriteAttributed};
use futures::StreamExt as _;
use nodes_api::endpoint::{ForResellers, Permission, Route};
use nodes_api::roles::{AccessRole, CallerRole, Job, Right};
use nodes_api::{PERSON_HEADER, Person, RefusalCode, TOKEN_PREFIX};
use projector::view::{BulkChangeView, LoginView, ManagedToken};
use rustls::pki_types::CertificateDer;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Longer tokens are ignored, so that an unauthenticated client cannot make the node hash large inputs.
const TOKEN_BYTES_MAX: usize = 512;
/// How often an open stream checks whether its caller was revoked.
const STREAM_CHECKED_EVERY: Duration = Duration::from_millis(200);
/// How long a follower waits to learn of a token that another node has just acknowledged.
const NEW_TOKEN_ARRIVES_WITHIN: Duration = Duration::from_millis(500);

/// An authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api) struct Caller {
    pub(in crate::api) name: String,
    pub(in crate::api) role: CallerRole,
    pub(super) reseller: Option<String>,
    /// The name of the console that authenticated this user.
    console: Option<String>,
    /// For a managed token, the name of its creator, and whether that is a user.
    creator: Option<(String, bool)>,
    /// A managed token that a user has issued, with their own login or with a personal token.
    is_issued_by_user: bool,
    /// The ID of a managed token.
    token_id: Option<String>,
    /// A token from `node.toml`, which an operator can remove without a leader.
    pub(super) is_configured_token: bool,
}

impl Caller {
    fn new(name: &str, role: impl Into<CallerRole>) -> Self {
        Caller {
            name: name.to_owned(),
            role: role.into(),
            reseller: None,
            console: None,
            creator: None,
            is_issued_by_user: false,
            token_id: None,
            is_configured_token: false,
        }
    }

    pub(super) fn of_managed(state: &ApiState, token: &ManagedToken) -> Option<Self> {
        let role = managed_tokens::parse_roles(&token.roles, token.is_person)?;
        Some(Caller {
            creator: Some((token.creator.clone(), token.creator_is_person)),
            reseller: token.reseller.clone(),
            is_issued_by_user: managed_tokens::is_issued_by_user(state, token),
            token_id: Some(managed_tokens::id_of(&TokenDigest(token.sha256))),
            ..Caller::new(&token.name, role)
        })
    }

    pub(super) fn is_managed(&self) -> bool {
        self.creator.is_some()
    }

    /// Whether the caller is a user with roles (`Job`), rather than a token or a certificate.
    pub(in crate::api) fn is_person(&self) -> bool {
        matches!(self.role, CallerRole::Person(_))
    }

    pub(in crate::api) fn may(&self, right: Right) -> bool {
        self.role.may(right) || right == Right::Sales && self.reseller.is_some()
    }

    pub(in crate::api) fn require(&self, state: &ApiState, right: Right) -> Result<(), Refused> {
        if self.may(right) {
            state.write_request().into_iter().for_each(|request| request.noted.lock().right = right);
            return Ok(());
        }
        let (kind, able): (_, Vec<_>) = match self.role {
            CallerRole::Person(_) if right == Right::Authorize => {
                ("role", vec![AccessRole::Authorizer.as_str()])
            }
            CallerRole::Role(_) => (
                "role",
                AccessRole::ALL.into_iter().filter(|role| role.may(right)).map(AccessRole::as_str).collect(),
            ),
            CallerRole::Person(_) => {
                ("job", Job::ALL.into_iter().filter(|job| job.may(right)).map(Job::as_str).collect())
            }
        };
        let why = format!("{} has the {kind} {}, which does not permit this request", self.name, self.role);
        Err(forbidden(state, why, format!("ask someone with the {kind} {}", able.join(" or "))))
    }

    /// Whom the caller counts as for approvals and bulk limits: the name, and whether that is a user. A user with several
    /// names counts under the first one, and a managed token as its creator.
    pub(in crate::api) fn principal(&self, state: &ApiState) -> (String, bool) {
        match &self.creator {
            Some((name, true)) => {
                (state.read(|projector| projector.names_of_person(name)).swap_remove(0), true)
            }
            Some((name, false)) => (name.clone(), false),
            None => (self.names(state).swap_remove(0), self.is_person()),
        }
    }

    /// A managed token shares the author's name with its creator and the creator's other tokens, but does not own their
    /// changes.
    pub(in crate::api) fn is_author_of(&self, state: &ApiState, change: &BulkChangeView) -> bool {
        change.author == self.principal(state).0.to_ascii_lowercase()
            && (!self.is_managed() || change.asked.by.split(", for ").next() == Some(&self.to_string()))
    }

    /// Whether the caller could have acted as `principal` since that time: under its own name, or with a token of that name.
    pub(in crate::api) fn could_act_as(&self, state: &ApiState, principal: &str, since: Timestamp) -> bool {
        state.read(|projector| {
            let names = projector.names_of_person(&self.name);
            let principals = projector.names_of_person(principal);
            let is_own = |token: &ManagedToken| {
                names.contains(&token.name.to_ascii_lowercase())
                    && principals.contains(&token.creator.to_ascii_lowercase())
                    && token.revoked.unwrap_or(token.expires).min(token.expires) >= since
            };
            names == principals || projector.api_tokens().values().any(is_own)
        })
    }

    /// Whether the caller's bulk changes have the limits of a user's changes.
    pub(in crate::api) fn has_user_limits(&self) -> bool {
        self.is_person() || self.is_issued_by_user
    }

    /// The caller as the owner of holds. A token's name includes its role, so that it differs from every user's name.
    pub(in crate::api) fn actor(&self, state: &ApiState) -> Actor {
        let authority = match self.role {
            CallerRole::Role(AccessRole::Shop) => HoldAuthority::None,
            _ if self.may(Right::Assist) => HoldAuthority::All,
            _ => HoldAuthority::AllButFraud,
        };
        Actor {
            name: if self.is_person() { self.names(state).swap_remove(0) } else { self.to_string() },
            authority,
        }
    }

    pub(super) fn names(&self, state: &ApiState) -> Vec<String> {
        match self.is_person() {
            true => state.read(|projector| projector.names_of_person(&self.name)),
            false => vec![self.name.clone()],
        }
    }

    /// The names whose revocation locks the caller out: its own and its console's.
    fn login_names(&self, state: &ApiState) -> Vec<String> {
        let mut names = self.names(state);
        // The projector suspends such a token too, but not while a member of an older version is running.
        if let Some((creator, _)) = self.creator.as_ref().filter(|_| self.may(Right::Administer)) {
            names.extend(state.read(|projector| projector.names_of_person(creator)));
        }
        names.extend(self.console.clone());
        names
    }

    fn logins(&self, state: &ApiState) -> Vec<LoginView> {
        let names = self.login_names(state);
        state.read(|projector| names.iter().filter_map(|name| projector.login(name)).collect())
    }

    /// Refuses what an unfinished restore may be about to revoke or erase. The operator still needs the status, and may
    /// have to take over.
    fn require_restored(&self, state: &ApiState, route: &Route) -> Result<(), Refused> {
        let fence = &state.deps.generations.fence;
        if !fence.is_restoring() || !fence.selections.may_change_state() {
            return Ok(());
        }
        let issuers = self.managed_token(state).filter(ManagedToken::is_privileged).map(|it| it.issuers());
        let names = Vec::from_iter(self.login_names(state).into_iter().chain(issuers.into_iter().flatten()));
        let why = if fence.selections.revokes_any(&names) {
            "a restore is about to repeat the revocation of a credential with this name"
        } else if !is_for_recovery(route) || self.is_managed() && fence.selections.is_uninformed() {
            "this node was restored from a backup, and may still have to repeat revocations and erasures"
        } else {
            return Ok(());
        };
        Err(Refused::new(
            RefusalCode::Unavailable,
            why,
            "start all restored nodes, and wait until the restore is complete",
        ))
    }

    fn managed_token(&self, state: &ApiState) -> Option<ManagedToken> {
        self.token_id.as_ref().and_then(|id| state.read(|projector| projector.api_tokens().get(id).cloned()))
    }

    pub(super) fn revoked_login(&self, state: &ApiState) -> Option<LoginView> {
        self.logins(state).into_iter().find(|login| login.is_revoked)
    }

    fn require_valid(&self, state: &ApiState) -> Result<(), Refused> {
        if let Some(token) = self.managed_token(state).filter(|token| !token.is_active(freshness::now(state)))
        {
            return Err(inactive(state, &token));
        }
        let Some(revoked) = self.revoked_login(state) else { return Ok(()) };
        state.counters.unauthorized.fetch_add(1, Ordering::Relaxed);
        let why = format!("the login of {} was revoked", revoked.name);
        Err(Refused::new(RefusalCode::Unauthorized, why, "ask an admin to run `muster access restore`"))
    }

    /// The log index at which the caller or its console was last revoked, or 0 if never.
    pub(in crate::api) fn revoked_index(&self, state: &ApiState) -> LogIndex {
        self.logins(state).iter().map(|login| login.revoked_index).max().unwrap_or_default()
    }

    /// The audit event that is appended to each of the caller's writes.
    pub(in crate::api) fn attribution(&self) -> Event {
        WriteAttributed { name: self.name.clone(), role: self.role.to_string(), is_person: self.is_person() }
            .into()
    }
}

/// Formats the caller for the audit log, so that a user is distinguishable from a token of the same name.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            // Idempotency keys and holds go by this text, and two resellers' tokens can have the same name.
            CallerRole::Role(role) if let Some(reseller) = &self.reseller => {
                write!(f, "{role} {} ({reseller})", self.name)
            }
            CallerRole::Role(role) => write!(f, "{role} {}", self.name),
            CallerRole::Person(_) => write!(f, "{} ({})", self.name, self.role),
        }
    }
}

/// The verified certificate of a connection, as an extension of its requests.
#[derive(Clone, Debug)]
pub(in crate::api) struct ClientCertificate(pub(in crate::api) Option<Arc<CertificateDer<'static>>>);

/// Authenticates the caller before anything else of the request is read.
pub(in crate::api) async fn identify(state: ApiState, mut request: Request, next: Next) -> Response {
    let config = &state.deps.config;
    let caller = match bearer_token(request.headers()) {
        Some(token) => match of_token(&state, token).await {
            Ok(caller) => caller,
            Err(refused) => return refused.into_response(),
        },
        None => {
            let shown = request.extensions().get::<ClientCertificate>().and_then(|shown| shown.0.clone());
            shown.and_then(|certificate| {
                let caller = of_certificate(&config.api, config.cluster, &certificate)?;
                state.deps.measures.certificates.note_operator(&caller.to_string(), &certificate);
                Some(caller)
            })
        }
    };
    let Some(caller) = caller else {
        state.counters.unauthorized.fetch_add(1, Ordering::Relaxed);
        // The other nodes may have a newer `node.toml`.
        if let Some(isolation) = Isolation::of(&state) {
            return Refused::from(isolation).into_response();
        }
        let what_to_do =
            "send a token as `Authorization: Bearer …`, or use a client certificate signed by the client CA";
        let why = "the request has no token or certificate that this node accepts";
        return Refused::new(RefusalCode::Unauthorized, why, what_to_do).into_response();
    };
    let caller = match acting_for(&state, caller, request.headers()) {
        Ok(caller) => caller,
        Err(refused) => return refused.into_response(),
    };
    state.counters.requests.fetch_add(1, Ordering::Relaxed);
    request.extensions_mut().insert(caller);
    next.run(request).await
}

/// Returns the user on whose behalf a console acts, or else the caller itself.
fn acting_for(state: &ApiState, caller: Caller, headers: &HeaderMap) -> Result<Caller, Refused> {
    let Some(named) = headers.get(PERSON_HEADER) else { return Ok(caller) };
    if caller.role != CallerRole::Role(AccessRole::Console) {
        let why = format!(
            "{} does not have the role console, so it cannot act on behalf of another user",
            caller.name
        );
        return Err(forbidden(state, why, "omit the `Muster-Person` header"));
    }
    let person = named.to_str().map_err(|error| error.to_string()).and_then(str::parse);
    let Person { name, jobs } =
        person.map_err(|why| Refused::malformed(format!("header `Muster-Person`: {why}")))?;
    Ok(Caller { console: Some(caller.name), ..Caller::new(&name, CallerRole::Person(jobs)) })
}

/// Middleware that admits a request only if its caller has the permission and is not revoked.
pub(in crate::api) async fn allow(
    State((state, route)): State<(ApiState, &'static Route)>,
    request: Request,
    next: Next,
) -> Result<Response, Refused> {
    let caller = request.extensions().get::<Caller>();
    let caller = caller.ok_or_else(|| {
        Refused::new(RefusalCode::Unauthorized, "the request is not authenticated", "send a token")
    })?;
    if let Some(isolation) = Isolation::of(&state).filter(|isolation| !isolation.admits(caller, route)) {
        return Err(isolation.into());
    }
    caller.require_restored(&state, route)?;
    caller.require_valid(&state)?;
    if caller.reseller.is_some() && route.resellers == ForResellers::Closed {
        return Err(forbidden(
            &state,
            "a reseller's token may not use this route".to_owned(),
            "ask the operator",
        ));
    }
    if !(matches!(route.permission, Permission::OrSales(_)) && caller.may(Right::Sales)) {
        caller.require(&state, route.right())?;
    }
    Ok(next.run(request).await)
}

/// Checks the caller again before a write, against current state. This node may have missed a revocation. Returns the
/// leadership under which the result is valid.
pub(in crate::api) async fn authorize_write(state: &ApiState) -> Result<Leadership, Refused> {
    let Some(caller) = state.caller() else { return Ok(Leadership::now(&state.deps.raft)) };
    if let Some(place) = &state.place {
        place.wait_for_the_log(&state.places, caller);
    }
    let leadership = freshness::await_current(state).await?;
    caller.require_valid(state).map(|()| leadership)
}

/// Ends a stream when its caller is revoked, or its token is no longer valid.
pub(in crate::api) async fn end_when_revoked(state: ApiState, request: Request, next: Next) -> Response {
    let Some(caller) = state.caller().cloned() else { return next.run(request).await };
    let at_first = caller.revoked_index(&state);
    let token = bearer_token(request.headers()).map(TokenDigest::of);
    let response = next.run(request).await;
    if !response.status().is_success() {
        return response;
    }
    let revoked = async move {
        let is_valid = |token: &TokenDigest| match caller.is_managed() {
            true => managed_tokens::find(&state, token)
                .is_some_and(|token| token.is_active(freshness::now(&state))),
            false => state.tokens.find(token).is_some(),
        };
        while caller.revoked_index(&state) == at_first && token.as_ref().is_none_or(is_valid) {
            tokio::time::sleep(STREAM_CHECKED_EVERY).await;
        }
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(revoked)))
}

pub(super) fn forbidden(state: &ApiState, why: String, what_to_do: impl Into<String>) -> Refused {
    state.counters.forbidden.fetch_add(1, Ordering::Relaxed);
    Refused::new(RefusalCode::Forbidden, why, what_to_do)
}

/// Extracts the token from an `Authorization` header. The scheme is case-insensitive (RFC 9110, 11.1).
fn token_of(given: &str) -> Option<&str> {
    let (scheme, token) = given.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim_start())
}

pub(in crate::api) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    token_of(headers.get(AUTHORIZATION)?.to_str().ok()?)
}

/// Returns `None` for an unknown token.
async fn of_token(state: &ApiState, token: &str) -> Result<Option<Caller>, Refused> {
    if token.len() > TOKEN_BYTES_MAX {
        return Ok(None);
    }
    let digest = TokenDigest::of(token);
    let mut managed = managed_tokens::find(state, &digest);
    if managed.is_none()
        && let Some(known) = state.tokens.find(&digest)
    {
        return Ok(Some(Caller { is_configured_token: true, ..Caller::new(&known.name, known.role) }));
    }
    let is_active = |token: &ManagedToken| token.is_active(freshness::now(state));
    // The token may have been created or renewed in an entry that this node has not applied yet.
    if token.starts_with(TOKEN_PREFIX)
        && managed.as_ref().is_none_or(|token| token.revoked.is_none() && !is_active(token))
    {
        tokio::time::sleep(NEW_TOKEN_ARRIVES_WITHIN).await;
        managed = managed_tokens::find(state, &digest);
        if !managed.as_ref().is_some_and(is_active) && !freshness::is_in_touch(state) {
            let why = "this node cannot verify the token, because its state may be outdated";
            return Err(Refused::new(RefusalCode::Unavailable, why, "try another node"));
        }
    }
    match managed {
        None => Ok(None),
        Some(token) if is_active(&token) => Ok(Caller::of_managed(state, &token)),
        Some(token) => Err(inactive(state, &token)),
    }
}

fn inactive(state: &ApiState, token: &ManagedToken) -> Refused {
    let why = match (token.revoked, &token.suspended_with) {
        (Some(at), _) => format!("the token was revoked at {at}"),
        (None, Some(issuer)) => format!("the token is suspended, because its issuer {issuer} was revoked"),
        (None, None) => format!("the token expired at {}", token.expires),
    };
    state.counters.unauthorized.fetch_add(1, Ordering::Relaxed);
    Refused::new(RefusalCode::Unauthorized, why, "ask an admin to run `muster token create`")
}

/// The TLS handshake already verified the chain, so this checks only the names.
fn of_certificate(
    config: &ApiConfig,
    cluster: ClusterId,
    certificate: &CertificateDer<'_>,
) -> Option<Caller> {
    let leaf = webpki::EndEntityCert::try_from(certificate).ok()?;
    let names: Vec<&str> = leaf.valid_dns_names().collect();
    let mapped = config.clients.iter().find(|client| names.contains(&client.name.as_str()));
    if let Some(client) = mapped {
        return Some(Caller::new(&client.name, client.role));
    }
    let suffix = format!(".{cluster}.muster");
    names.iter().find_map(|name| {
        let (role, who) = name.strip_suffix(&suffix)?.split_once('.')?;
        let role = AccessRole::named(role)?;
        (!who.is_empty()).then(|| Caller::new(who, role))
    })
}
