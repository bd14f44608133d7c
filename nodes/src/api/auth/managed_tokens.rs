//! Endpoints to create, list and revoke API tokens on a running cluster. The client generates the token, and sends only
//! its digest. So no response or log entry contains a secret, and a retry creates no second token.

use super::access::Caller;
use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::codes::short;
use crate::api::writes::write::{author_and_reason, commit, words};
use crate::config::{TokenDigest, check_caller_name};
use axum::Json;
use events::vocabulary::{ApiTokenCreated, ApiTokenRevoked, ResellerTokenCreated};
use nodes_api::roles::{AccessRole, CallerRole, Job, Right};
use nodes_api::{CreateToken, Done, RefusalCode, RevokeToken, TokenList, TokenView};
use projector::view::ManagedToken;

const ID_BYTES: usize = 6;

/// The ID depends only on the token, so it stays the same if the token is registered again after a restore.
pub(super) fn id_of(digest: &TokenDigest) -> String {
    format!("tok_{}", data_encoding::HEXLOWER.encode(&TokenDigest::of(&digest.to_string()).0[..ID_BYTES]))
}

/// Also finds tokens that are expired or revoked.
pub(super) fn find(state: &ApiState, shown: &TokenDigest) -> Option<ManagedToken> {
    let id = id_of(shown);
    let token = state.read(|projector| projector.api_tokens().get(&id).cloned());
    token.filter(|token| TokenDigest(token.sha256).equals(shown))
}

/// The creator of a token that another token has issued is that token's creator, who need not be a user.
pub(super) fn is_issued_by_user(state: &ApiState, token: &ManagedToken) -> bool {
    let is_personal_issuer = |issuer: &ManagedToken| {
        issuer.name == token.issued_by
            && issuer.creator == token.creator
            && issuer.created <= token.created
            && issuer.is_person
            && parse_roles(&issuer.roles, true).is_some_and(|role| role.may(Right::Administer))
    };
    token.creator_is_person || state.read(|projector| projector.api_tokens().values().any(is_personal_issuer))
}

/// `None` for roles that this version does not know, and for `console`, which could act under any name.
pub(super) fn parse_roles(roles: &[String], is_person: bool) -> Option<CallerRole> {
    match roles {
        [_, ..] if is_person => {
            roles.iter().map(|job| Job::named(job)).collect::<Option<_>>().map(CallerRole::Person)
        }
        [role] => AccessRole::named(role).filter(|role| *role != AccessRole::Console).map(CallerRole::Role),
        _ => None,
    }
}

pub(super) fn all(state: &ApiState) -> Vec<TokenView> {
    let tokens = state.read(|projector| projector.api_tokens().clone());
    let mut tokens = Vec::from_iter(tokens.into_iter().map(|(id, token)| view(state, id, token)));
    tokens.sort_by_cached_key(|token| (token.name.to_lowercase(), token.created_at));
    tokens
}

fn view(state: &ApiState, id: String, token: ManagedToken) -> TokenView {
    let status = if token.revoked.is_some() {
        "revoked"
    } else if token.expires <= freshness::now(state) {
        "expired"
    } else if token.suspended_with.is_some()
        || Caller::of_managed(state, &token).is_none_or(|caller| caller.revoked_login(state).is_some())
    {
        "suspended"
    } else {
        "active"
    };
    let ManagedToken { name, roles, is_person, creator, issued_by, created, expires, reseller, .. } = token;
    TokenView {
        id,
        name,
        role: roles.join(", "),
        is_person,
        reseller,
        creator,
        issued_by,
        created_at: created,
        expires,
        status: status.to_owned(),
    }
}

pub(in crate::api) async fn list(state: ApiState) -> Json<TokenList> {
    Json(TokenList { tokens: all(&state) })
}

pub(in crate::api) async fn create(
    state: ApiState,
    Write { body, caller, key, .. }: Write<CreateToken>,
) -> ApiResult<TokenView> {
    let digest: TokenDigest =
        body.sha256.parse().map_err(|why| Refused::malformed(format!("`sha256`: {why}")))?;
    let name = words("name", body.name.trim().to_owned())?;
    check_caller_name(&name).map_err(|why| Refused::malformed(format!("`name`: {why}")))?;
    let is_person = body.role.is_none();
    let role = requested_role(body.role, body.jobs)?;
    let reseller = body.reseller.map(|name| short("reseller", name.trim().to_owned())).transpose()?;
    if reseller.is_some() && !matches!(role, CallerRole::Role(AccessRole::Seller | AccessRole::Shop)) {
        return Err(Refused::malformed("only a token with the role seller or shop can have a `reseller`"));
    }
    if body.expires <= freshness::now(&state) {
        let expected = freshness::expected_future(&state);
        return Err(Refused::malformed(format!("`expires` is {}, {expected}", body.expires)));
    }
    check_grant(&state, &caller, (&name, &role), &digest)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (creator, creator_is_person) = caller.principal(&state);
    let roles = Vec::from_iter(role.to_string().split(", ").map(str::to_owned));
    let event = ApiTokenCreated {
        token_id: id_of(&digest),
        sha256: digest.0,
        name: name.clone(),
        roles: roles.clone(),
        is_person,
        expires: body.expires,
        creator,
        creator_is_person,
        issued_by: caller.name,
        by,
        reason,
    };
    let event = match reseller.clone() {
        Some(reseller) => ResellerTokenCreated { token: event, reseller }.into(),
        None => event.into(),
    };
    let _done = commit(&state, key, event).await?;
    match find(&state, &digest) {
        Some(token) if token.revoked.is_some() => {
            Err(Refused::conflict("token_revoked", "this token was revoked", NEW_TOKEN))
        }
        Some(token)
            if (&token.name, &token.roles, token.is_person, &token.reseller)
                != (&name, &roles, is_person, &reseller) =>
        {
            let scope = token.reseller.map(|name| format!(" of the reseller {name}")).unwrap_or_default();
            let why =
                format!("this token already belongs to {} ({}){scope}", token.name, token.roles.join(", "));
            Err(Refused::conflict("token_exists", why, NEW_TOKEN))
        }
        Some(ManagedToken { suspended_with: Some(revoked), .. }) => Err(Refused::conflict(
            "token_suspended",
            format!("this token was suspended when {revoked} was revoked, and its issuer cannot renew it"),
            "ask another admin to renew it, or create a new token",
        )),
        Some(token) => Ok(Json(view(&state, id_of(&digest), token))),
        None => Err(Refused::new(
            RefusalCode::Unknown,
            "this node has not applied the change yet",
            "retry the request",
        )),
    }
}

const NEW_TOKEN: &str = "generate a new token; with `muster token create`, choose another --out directory";

fn requested_role(role: Option<String>, jobs: Vec<String>) -> Result<CallerRole, Refused> {
    let is_person = role.is_none();
    let given = Vec::from_iter(role.into_iter().chain(jobs));
    if given == [AccessRole::Console.as_str()] {
        return Err(Refused::malformed("the role console needs a certificate, or a token in node.toml"));
    }
    parse_roles(&given, is_person).ok_or_else(|| {
        let roles =
            AccessRole::ALL.into_iter().filter(|role| *role != AccessRole::Console).map(AccessRole::as_str);
        Refused::malformed(format!(
            "expected either `role` ({}) or `jobs` ({}), got `{}`",
            Vec::from_iter(roles).join(", "),
            Job::ALL.map(Job::as_str).join(", "),
            given.join(", ")
        ))
    })
}

fn check_grant(
    state: &ApiState,
    caller: &Caller,
    (name, role): (&str, &CallerRole),
    digest: &TokenDigest,
) -> Result<(), Refused> {
    if caller.is_managed() && role.may(Right::Administer) {
        return Err(Refused::new(
            RefusalCode::Forbidden,
            "a managed token cannot create or renew an admin token, which would outlast its own expiry and revocation",
            "use the operator token, an admin certificate, or an admin token from node.toml",
        ));
    }
    if state.tokens.find(digest).is_some() {
        return Err(Refused::conflict(
            "token_exists",
            "this token is in node.toml, so it could not be revoked",
            NEW_TOKEN,
        ));
    }
    // The audit log goes by name, so such a token would act in another user's name.
    let configured = state.tokens.all();
    let mut users = configured.iter().filter(|token| matches!(token.role, CallerRole::Person(_)));
    let is_user = users.any(|user| user.name.eq_ignore_ascii_case(name))
        || state.read(|projector| projector.is_account_name(name));
    if is_user && !caller.principal(state).0.eq_ignore_ascii_case(name) {
        return Err(Refused::conflict(
            "name_taken",
            format!("{name} is the login of another user"),
            "choose another name",
        ));
    }
    if state.read(|projector| projector.login(name)).is_some_and(|login| login.is_revoked) {
        let why = format!("the login {name} is revoked, so the token would not work");
        return Err(Refused::conflict(
            "login_revoked",
            why,
            "choose another name, or run `muster access restore`",
        ));
    }
    Ok(())
}

pub(in crate::api) async fn revoke(
    state: ApiState,
    Id(token_id): Id<String>,
    Write { body, caller, key, .. }: Write<RevokeToken>,
) -> ApiResult<Done> {
    // Anything else could be the secret itself, which must not reach the log.
    if token_id.strip_prefix("tok_").is_none_or(|digits| digits.len() != 2 * ID_BYTES) {
        return Err(Refused::malformed("expected a token ID from `GET /v1/tokens`"));
    }
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    freshness::require_current(&state).await?;
    let name = state.read(|projector| Some(projector.api_tokens().get(&token_id)?.name.clone()));
    let name = name.ok_or_else(|| Refused::not_found(format!("the token {token_id}")))?;
    let Json(done) =
        commit(&state, key, ApiTokenRevoked { token_id, name: name.clone(), by, reason }.into()).await?;
    Ok(Json(Done { warning: issued_tokens(&state, &[name]), ..done }))
}

/// Lists the suspended and the valid tokens that a caller with these names has issued.
pub(super) fn issued_tokens(state: &ApiState, names: &[String]) -> Option<String> {
    let is_named = |name: &str| names.iter().any(|own| own.eq_ignore_ascii_case(name));
    let mut tokens = all(state);
    tokens.retain(|token| is_named(&token.creator) || is_named(&token.issued_by));
    let list = |(status, result): (&str, &str)| {
        let tokens = tokens.iter().filter(|token| token.status == status);
        let listed =
            Vec::from_iter(tokens.map(|token| format!("{} ({}, {})", token.id, token.name, token.role)));
        (!listed.is_empty())
            .then(|| format!("API tokens that this login created {result}: {}", listed.join(", ")))
    };
    let results =
        [("suspended", "are suspended until another admin renews them"), ("active", "are still valid")];
    results.into_iter().filter_map(list).reduce(|first, second| format!("{first}. {second}"))
}
