//! The console's pages. This file has the layout that they share.

mod act;
pub(super) mod advice;
mod attacks;
mod authorizers;
pub(super) mod bulk_change;
pub(super) mod case;
mod case_lists;
mod case_rows;
pub(super) mod cases;
pub(super) mod changes;
mod chart;
pub(super) mod code;
pub(super) mod commands;
pub(super) mod csv_file;
pub(super) mod customer;
pub(super) mod customers;
pub(super) mod device;
mod device_acts;
pub(super) mod device_reason;
mod device_tables;
pub(super) mod devices;
pub(super) mod find;
pub(super) mod finding;
mod flag_groups;
mod forms;
mod icons;
mod in_common;
pub(super) mod keys;
pub(super) mod labels;
mod lanes;
pub(super) mod license;
mod license_acts;
pub(super) mod license_preview;
mod license_timeline;
pub(super) mod licenses;
pub(super) mod login;
pub(super) mod logins;
mod new_codes;
mod new_rollout;
mod next_step;
pub(super) mod now;
pub(super) mod parts;
mod plan_bar;
pub(super) mod plans;
mod policies;
pub(super) mod report;
pub(super) mod rollout;
pub(super) mod rollouts;
mod rule_titles;
pub(super) mod rules;
pub(super) mod sale;
pub(super) mod sales;
mod service;
mod service_state;
mod source;
pub(super) mod statement;

use super::guard::IS_REFRESH;
use super::{Console, Notice};
use axum::http::StatusCode;
use axum::response::{Html as Document, IntoResponse, Response};
use icons::{icon, mark};
use maud::{DOCTYPE, Html, html};
use nodes_client::exit::UNREACHABLE;
use ops_present::exit_code::code_of;

/// A page, or an error.
pub(super) type Page = Result<Document<String>, PageError>;

/// A page could not be rendered, because no node responds or the user's role is insufficient.
pub(super) struct PageError(anyhow::Error);

impl From<anyhow::Error> for PageError {
    fn from(error: anyhow::Error) -> Self {
        PageError(error)
    }
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let status =
            if code_of(&self.0) == UNREACHABLE { StatusCode::BAD_GATEWAY } else { StatusCode::NOT_FOUND };
        missing(status, &format!("{:#}", self.0))
    }
}

/// Path, name and icon. The number of each is its access key.
const SCREENS: [(&str, &str, &str); 8] = [
    ("/", "Overview", "now"),
    ("/cases", "Cases", "cases"),
    ("/device", "Devices", "devices"),
    ("/scenarios", "Rules", "scenarios"),
    ("/rollouts", "Rollouts", "rollouts"),
    ("/report", "Report", "report"),
    ("/changes", "Audit", "changes"),
    ("/customers", "Customers", "sales"),
];

/// Renders a complete page in the section at `path`.
fn page(console: &Console, path: &str, title: &str, main: &Html) -> Document<String> {
    page_with_words(console, path, title, "", main)
}

/// As `page`, with `words` in the search field.
fn page_with_words(console: &Console, path: &str, title: &str, words: &str, main: &Html) -> Document<String> {
    let is_refresh = IS_REFRESH.try_get().unwrap_or_default();
    let said = if is_refresh { None } else { console.said.lock().take() };
    frame(
        title,
        &navigation(path, words),
        &html! {
            (silent_nodes(console, path))
            @if let Some(Notice { text, is_error, warnings, code, issued, .. }) = said {
                div.said.bad[is_error] #said role=(if is_error { "alert" } else { "status" }) {
                    p { (parts::sentence(&text)) }
                    @if let Some(code) = code { p { code.newcode { (code.0.as_str()) } } }
                    @if let Some((codes, form)) = &issued { (new_codes::issued(codes, form)) }
                }
                @for warning in warnings { p.said.warn role="alert" { strong { "Warning: " } (parts::with_times(&warning)) "." } }
            }
            (main)
        },
    )
}

/// A notice that the state is stale or that some nodes did not respond, which explains a slow page. The overview lists
/// both as health issues.
fn silent_nodes(console: &Console, path: &str) -> Html {
    let urls = if path == "/" { Vec::new() } else { console.api.silent_nodes() };
    let names: Vec<_> = urls.iter().map(|url| url.trim_start_matches("https://")).collect();
    html! {
        div #silent {
            @if let Some(old) = console.api.old_state().filter(|_| path != "/") {
                p.said.bad role="alert" { (parts::sentence(&old.to_string())) }
            } @else if !names.is_empty() {
                p.said.warn {
                    @if names.len() == 1 { "Node " } @else { "Nodes " } strong { (names.join(", ")) }
                    " did not respond in time. Another node served this page."
                }
            }
            (labels::missing_notice())
            @for kind in nodes_client::unknown_kinds::left_out().keys() {
                p.said.warn { "The cluster is newer than this console, which hides all items of the unknown kind " strong { (kind) } "." }
            }
        }
    }
}

/// The links to the screens, and the search.
fn navigation(path: &str, words: &str) -> Html {
    html! {
        nav aria-label="Main navigation" {
            @for (at, (to, name, picture)) in SCREENS.into_iter().enumerate() {
                a href=(to) accesskey=(at + 1) aria-current=[(to == path).then_some("page")] { (icon(picture)) (name) }
            }
        }
        form.find method="post" action="/find" role="search" {
            (icon("find"))
            input #words type="search" name="words" value=(words) required maxlength="200" autocomplete="off" accesskey="f"
                aria-label="Find a device, a license or a case" placeholder="Customer, invoice, label, code…";
            button { "Find" }
        }
    }
}

fn frame(title: &str, head: &Html, main: &Html) -> Document<String> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " – muster" }
                link rel="icon" type="image/svg+xml" href="/icon.svg";
                link rel="preload" as="font" type="font/woff2" href="/inter.woff2" crossorigin;
                link rel="stylesheet" href="/console.css";
                script src="/console.js" defer {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                header { a.brand href="/" { (mark()) "muster" } (head) (login::account()) }
                main #main tabindex="-1" {
                    p.said.bad #old role="alert" hidden { "This page is out of date, and shows the state at " time {} ". It updates when the cluster answers and no form or menu is in use." }
                    (main)
                }
                footer { "All times are in " span #zone { (super::time_zone::zone()) } "." }
            }
        }
    };
    Document(page.into_string())
}

/// The error page for an unauthorized browser, without navigation links.
pub(super) fn refused(status: StatusCode, why: &str) -> Response {
    (status, frame("Error", &html! {}, &error(why))).into_response()
}

/// An error page.
fn missing(status: StatusCode, why: &str) -> Response {
    // The page's script loads the real page once a node responds again.
    let comes_back = (status == StatusCode::BAD_GATEWAY).then_some("");
    let main = html! { div data-live=[comes_back] data-error=[comes_back] { (error(why)) } };
    (status, frame("Error", &navigation("", ""), &main)).into_response()
}

fn error(why: &str) -> Html {
    html! { div.alone { h1 { "This page cannot be shown" } p.said.bad { (parts::sentence(why)) } } }
}

pub(super) async fn nothing_here() -> Response {
    missing(StatusCode::NOT_FOUND, "this page does not exist")
}
