//! Lists the users and programs that have made changes, and the API tokens. An admin can revoke and restore their logins here.

use super::changes::tabs;
use super::forms::{Forms, no_default_button};
use super::parts::{address, since, table, time};
use super::{Page, page};
use crate::Shared;
use crate::form::Form;
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Redirect;
use maud::{Html, html};
use nodes_api::{LoginList, SwitchLogin, TokenList, TokenView, endpoints};

pub(crate) async fn show(State(console): Shared) -> Page {
    let LoginList { logins } = console.api.get(endpoints::LIST_LOGINS).await?;
    let TokenList { tokens } = console.api.get(endpoints::LIST_TOKENS).await?;
    let now = ops_present::times::now();
    let rows = logins.iter().map(|login| html! {
        tr {
            td { a href=(address("/changes", [("name", login.name.as_str())])) { (login.name) } }
            td { @if login.is_revoked { span.state.revoked { "revoked" } } @else { span.state { "allowed" } } }
            td { (since(login.last_change, now)) }
        }
    });
    let forms = Forms::of(&console);
    let fields = forms.fields("login");
    let main = html! {
        div.title { h1 { "Logins" } (tabs("/logins")) }
        @if console.may(endpoints::REVOKE_LOGIN.right()) {
            section.panel {
                h2 { "Revoke or restore a login" }
                p.quiet { "All nodes reject a revoked login immediately, and its sessions end. Users who have never made a change are not listed, so type their name." }
                form method="post" action="/logins" {
                    label { "Name" input name="name" value=(fields.value("name", "")) list="names" required maxlength="200" autocomplete="off"; }
                    datalist #names { @for login in &logins { option value=(login.name) {} } }
                    (fields.reason())
                    (no_default_button())
                    button.plain.danger name="do" value="revoke" { "Revoke" }
                    button.plain name="do" value="restore" { "Restore" }
                }
            }
        }
        section.panel { (table(&["Name", "Login", "Last change"], rows)) }
        @if !tokens.is_empty() {
            section.panel {
                h2 { "API tokens" }
                (table(&["Name", "Roles", "Created by", "Expires", "Status"], tokens.iter().map(token_row)))
            }
        }
    };
    Ok(page(&console, "/changes", "Logins", &main))
}

fn token_row(token: &TokenView) -> Html {
    html! {
        tr {
            td { (token.name) }
            td { (token.role) }
            td { (token.issued_by) }
            td { (time(token.expires)) }
            td { span.state.revoked[token.status != "active"] { (token.status) } }
        }
    }
}

pub(crate) async fn switch(State(console): Shared, body: Bytes) -> Redirect {
    let form = Form::read(&body);
    let (endpoint, result) = if form.get("do") == "restore" {
        (endpoints::RESTORE_LOGIN, "was restored")
    } else {
        (endpoints::REVOKE_LOGIN, "was revoked")
    };
    let (name, reason) = (form.get("name").to_owned(), form.get("reason").to_owned());
    let request = SwitchLogin { name, by: Some(console.by.clone()), reason };
    let done = console.api.post(endpoint, &request).await;
    let said = done.map(|done| {
        let but = done.warning.map_or_else(String::new, |warning| format!(" Warning: {warning}."));
        format!("The login {} {result}.{but}", request.name).into()
    });
    console.answer(said, Some(form));
    Redirect::to("/logins")
}
