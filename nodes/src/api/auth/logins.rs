//! Endpoints to identify the caller and to revoke logins. Nodes reject a revoked login even if its token, certificate
//! or session is valid.

use super::access::Caller;
use super::managed_tokens;
use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit, words};
use axum::{Extension, Json};
use events::text::bare;
use events::vocabulary::{AccountNamed, LoginRestored, LoginRevoked};
use nodes_api::roles::{AccessRole, CallerRole, Right};
use nodes_api::{
    AccessList, AccountLogin, AccountName, CallerAccess, Done, Identity, LoginList, RefusalCode, SwitchLogin,
};
use projector::view::AuditFilter;
use projector::{Projector, names};

pub(in crate::api) async fn me(state: ApiState, Extension(caller): Extension<Caller>) -> Json<Identity> {
    Json(Identity {
        role: caller.role.to_string(),
        is_person: caller.is_person(),
        rights: Right::ALL.iter().filter(|right| caller.may(**right)).map(ToString::to_string).collect(),
        revoked_index: caller.revoked_index(&state),
        quotas: Vec::from_iter(caller.reseller.iter().flat_map(|name| state.read(|it| it.quotas(name)))),
        reseller: caller.reseller,
        name: caller.name,
    })
}

pub(in crate::api) async fn name_account(
    state: ApiState,
    Write { body: AccountLogin { account, name }, caller, .. }: Write<AccountLogin>,
) -> ApiResult<AccountName> {
    if caller.role != CallerRole::Role(AccessRole::Console) {
        let why = format!("{} does not have the role console", caller.name);
        return Err(Refused::new(RefusalCode::Forbidden, why, "log in at the console"));
    }
    let (account, name) = (words("account", account)?, words("name", name)?);
    if state.read(|projector| projector.is_new_name(&account, &name)) {
        let _recorded =
            commit(&state, None, AccountNamed { account: account.clone(), name: name.clone() }.into())
                .await?;
    }
    let first = state.read(|projector| projector.name_of_account(&account).map(ToOwned::to_owned));
    // Approvals and revocations go by name, so they would not apply to an account that uses a name not recorded for it.
    if let Some(first) = first
        .as_ref()
        .filter(|first| !state.read(|projector| projector.names_of_person(&name)).contains(first))
    {
        let why = format!(
            "the account {first} is now called {name}, but that name belongs to another account, or this one has too many names"
        );
        let what_to_do = format!("change the name at the login provider back to {first}");
        return Err(Refused::new(RefusalCode::Forbidden, why, what_to_do));
    }
    Ok(Json(AccountName { name: first.unwrap_or(name) }))
}

pub(in crate::api) async fn list(state: ApiState) -> Json<LoginList> {
    Json(LoginList { logins: state.read(|projector| projector.logins().collect()) })
}

pub(in crate::api) async fn access(state: ApiState) -> Json<AccessList> {
    let (api, audit) = (&state.deps.config.api, state.read(Projector::audit));
    let caller = |name: &str, kind: &str, role: String, is_configured| {
        let login = state.read(|projector| projector.login(name));
        let (is_revoked, last_change) = login.map(|it| (it.is_revoked, it.last_change)).unwrap_or_default();
        CallerAccess {
            name: name.to_owned(),
            kind: kind.to_owned(),
            role,
            is_configured,
            is_revoked,
            last_change,
        }
    };
    let tokens = state.tokens.all();
    let tokens = tokens.iter().map(|token| caller(&token.name, "token", token.role.to_string(), true));
    let clients =
        api.clients.iter().map(|client| caller(&client.name, "certificate", client.role.to_string(), true));
    let mut callers: Vec<_> = tokens.chain(clients).collect();
    callers.extend(managed_tokens::all(&state).into_iter().map(|token| CallerAccess {
        is_revoked: token.status != "active",
        ..caller(&token.name, "token", token.role, false)
    }));
    for login in state.read(|projector| Vec::from_iter(projector.logins())) {
        let last =
            audit.latest(&AuditFilter { name: Some(login.name.clone()), ..AuditFilter::default() }, 1).pop();
        let (role, is_person) = last.map(|last| (last.role, last.is_person)).unwrap_or_default();
        let is_listed = |known: &CallerAccess| {
            known.name.eq_ignore_ascii_case(&login.name) && (!is_person || known.role == role)
        };
        if !callers.iter().any(is_listed) {
            callers.push(caller(&login.name, if is_person { "person" } else { "program" }, role, false));
        }
    }
    callers.sort_by_key(|caller| caller.name.to_ascii_lowercase());
    Json(AccessList { callers })
}

pub(in crate::api) async fn revoke(
    state: ApiState,
    Write { body, caller, key, .. }: Write<SwitchLogin>,
) -> ApiResult<Done> {
    let name = words("name", bare(&body.name).to_owned())?;
    let names = state.read(|projector| projector.names_of_person(&name));
    let is_named = |name: &str| names.contains(&name.to_ascii_lowercase());
    if is_named(&caller.name) || is_named(&caller.principal(&state).0) {
        let why = "you cannot revoke your own login, because that could leave the cluster without an admin";
        return Err(Refused::new(RefusalCode::Declined, why, "ask another admin").because("own_login"));
    }
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let is_token = state.tokens.all().iter().any(|token| token.name.eq_ignore_ascii_case(&name));
    let is_known = is_token
        || managed_tokens::all(&state).iter().any(|token| token.name.eq_ignore_ascii_case(&name))
        || state.read(|projector| projector.names_of_person(&name).len() > 1)
        || state.usage_budgets.has_login(&name);
    let warning = state.read(|projector| unknown_login(projector, &name)).filter(|_| !is_known);
    let Json(done) = commit(&state, key, LoginRevoked { name, by, reason }.into()).await?;
    let warning = managed_tokens::issued_tokens(&state, &names).or(warning);
    Ok(Json(Done { warning, ..done }))
}

pub(in crate::api) async fn restore(
    state: ApiState,
    Write { body, caller, key, .. }: Write<SwitchLogin>,
) -> ApiResult<Done> {
    let name = words("name", bare(&body.name).to_owned())?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let warning = state.read(|projector| unknown_login(projector, &name));
    let Json(done) = commit(&state, key, LoginRestored { name, by, reason }.into()).await?;
    Ok(Json(Done { warning, ..done }))
}

/// Warns if this name does not appear in the log, since it may be misspelled.
pub(in crate::api) fn unknown_login(projector: &Projector, name: &str) -> Option<String> {
    if projector.login(name).is_some() {
        return None;
    }
    let known: Vec<_> = projector.logins().map(|login| login.name).collect();
    names::unknown("author of a change", name, known.iter().map(String::as_str))
}
