//! The login page and the logout button of a team console.

use super::frame;
use super::parts::{address, sentence};
use axum::response::Html as Document;
use maud::{Html, html};

tokio::task_local! {
    /// The logged-in user, for the page layout. It is not set in a single-user console.
    pub(crate) static LOGGED_IN: String;
}

/// The ways to log in that a console offers.
#[derive(Clone, Copy)]
pub(crate) struct LoginWays {
    pub provider: bool,
    pub token: bool,
}

/// `next` is the page that follows the login.
pub(crate) fn page(ways: LoginWays, next: &str, problem: Option<&str>) -> Document<String> {
    let main = html! {
        div.alone.login {
            h1 { "Log in" }
            @if let Some(problem) = problem { p.said.bad role="alert" { (sentence(problem)) } }
            @if ways.provider {
                // This is a link, because the content security policy forbids forms that lead to another site.
                p { a.button #provider href=(address("/login/provider", [("next", next)])) { "Log in with your company account" } }
            }
            @if ways.token {
                form method="post" action="/login" {
                    input type="hidden" name="next" value=(next);
                    label { "Personal token" input #token type="password" name="token" required maxlength="512" autocomplete="current-password"; }
                    button.plain[ways.provider] #log-in { "Log in" }
                }
            }
        }
    };
    frame("Log in", &html! {}, &main)
}

pub(super) fn account() -> Html {
    html! {
        @if let Ok(name) = LOGGED_IN.try_get() {
            form.account method="post" action="/logout" { bdi { (name) } button.plain #log-out title=(name) { "Log out" } }
        }
    }
}
