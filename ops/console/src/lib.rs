//! `muster console`: the web console. It is served on loopback with the permissions of a context, or to a [`Team`].
//!
//! ```text
//!   browser ─▶ guard (host, origin, token) ─▶ pages/  reads the operator API, renders HTML and SVG
//!                                         ├─▶ actions, start_rollout  a form ─▶ the operator API ─▶ back to its page
//!                                         └─▶ live     notifies pages of changes
//! ```
//!
//! The templates escape all user-supplied text. The pages load nothing from other servers.

mod actions;
mod bulk_change_actions;
mod catalog_actions;
mod customer_actions;
mod device_actions;
mod form;
mod guard;
mod license_actions;
mod live;
mod pages;
mod sale_actions;
mod selection;
mod start_rollout;
mod team;
mod time_zone;

pub use pages::advice::advice_text;
pub use pages::device_reason::reason_text;

pub use guard::Guard;
pub use team::{Team, TeamConfig};
pub use time_zone::set_time_zone;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::{get, post};
use futures::future::BoxFuture;
use nodes_api::Identity;
use nodes_api::roles::Right;
use nodes_client::Api;
use ops_present::views::overview::OverviewReader;
use std::sync::Arc;
use tokio::net::TcpListener;

/// The largest form contains a set of rules, in which each character may take three bytes.
const FORM_BYTES_MAX: usize = 256 * 1024;

/// State shared by all pages of one user.
pub struct Console {
    api: Api,
    /// The operator name that is logged with commands, in addition to the token's name.
    by: String,
    /// `None` in a team session, where the request has already been authenticated.
    guard: Option<Guard>,
    /// The user's identity, as the nodes last reported it; `None` if they did not.
    identity: parking_lot::Mutex<Option<Identity>>,
    reader: tokio::sync::Mutex<OverviewReader>,
    /// The result of the last form, which the next page shows.
    said: parking_lot::Mutex<Option<Notice>>,
}

/// The result of a form.
struct Notice {
    text: String,
    is_error: bool,
    /// Side effects that the user may not have intended.
    warnings: Vec<String>,
    /// A new activation code, which cannot be retrieved again.
    code: Option<nodes_api::PlainCode>,
    /// A new batch of codes, with the form that issued them.
    issued: Option<(Vec<nodes_api::PlainCode>, form::Form)>,
    /// The rejected form, so that its page can restore the user's input.
    refused: Option<form::Form>,
    /// The page to show next, if not that of the form.
    page: Option<String>,
}

impl From<String> for Notice {
    fn from(text: String) -> Self {
        Notice {
            text,
            is_error: false,
            warnings: Vec::new(),
            code: None,
            issued: None,
            refused: None,
            page: None,
        }
    }
}

type Shared = State<Arc<Console>>;

impl Console {
    #[must_use]
    pub fn new(api: Api, by: String, guard: Guard) -> Arc<Self> {
        Console::of_reader(api, by, Some(guard))
    }

    fn of_reader(api: Api, by: String, guard: Option<Guard>) -> Arc<Self> {
        let api = api.for_pages();
        let reader = tokio::sync::Mutex::new(OverviewReader::new(api.clone()));
        Arc::new(Console {
            api,
            by,
            guard,
            identity: parking_lot::Mutex::default(),
            reader,
            said: parking_lot::Mutex::default(),
        })
    }

    /// Whether pages should offer actions that need this permission. The nodes enforce it regardless.
    fn may(&self, right: Right) -> bool {
        self.identity.lock().as_ref().is_none_or(|identity| identity.may(right))
    }

    /// Keeps the result of a form for the next page.
    fn say(&self, done: Result<String>) {
        self.answer(done.map(Notice::from), None);
    }

    /// As `say`, and also keeps `form` if it was rejected.
    fn answer(&self, done: Result<Notice>, form: Option<form::Form>) {
        let refusal =
            |error: anyhow::Error| Notice { is_error: true, refused: form, ..refusal_text(&error).into() };
        *self.said.lock() = Some(done.unwrap_or_else(refusal));
    }

    /// Serves until the task is dropped.
    pub fn serve(self: Arc<Self>, listener: TcpListener) -> BoxFuture<'static, Result<()>> {
        Box::pin(async { axum::serve(listener, self.router()).await.context("serving the console") })
    }

    fn router(self: Arc<Self>) -> Router {
        Router::new()
            .route("/", get(pages::now::show))
            .route("/cases", get(pages::cases::show))
            .route("/case/{id}", get(pages::case::show))
            .route("/flag/{id}", get(pages::finding::show))
            .route("/orders", get(pages::commands::show))
            .route("/large-change/{id}", get(pages::bulk_change::show).post(bulk_change_actions::decide))
            .route("/device", get(pages::devices::show))
            .route("/device/{id}", get(pages::device::show))
            .route("/license/{id}", get(pages::license::show))
            .route("/act/license/{action}", post(license_actions::submit))
            .route("/customer/{id}", get(pages::customer::show))
            .route("/customer/{id}/export.json", get(pages::customer::export))
            .route("/customers", get(pages::customers::customers))
            .route("/licenses", get(pages::licenses::show))
            .route("/licenses.csv", get(pages::licenses::export))
            .route("/plans", get(pages::plans::show).post(catalog_actions::create_plan))
            .route("/changes", get(pages::changes::show))
            .route("/logins", get(pages::logins::show).post(pages::logins::switch))
            .route("/sales", get(pages::sales::show).post(catalog_actions::issue_codes))
            .route("/statement.csv", get(pages::statement::export))
            .route("/sales.csv", get(pages::sales::export))
            .route("/sale/{id}", get(pages::sale::order))
            .route("/sale/{id}/codes.csv", get(pages::sale::export_order))
            .route("/batch/{id}", get(pages::sale::batch))
            .route("/batch/{id}/codes.csv", get(pages::sale::export_batch))
            .route("/code/{id}", get(pages::code::show))
            .route("/scenarios", get(pages::rules::show).post(pages::rules::try_out))
            .route("/report", get(pages::report::show))
            .route("/rollouts", get(pages::rollouts::show).post(start_rollout::submit))
            .route("/keys", get(pages::keys::show))
            .route("/rollouts/{id}", get(pages::rollout::show))
            .route("/find", post(pages::find::show))
            .route("/act/{what}", post(actions::act))
            .route("/live", get(live::changes))
            .fallback(pages::nothing_here)
            .layer(axum::middleware::from_fn(pages::labels::track_missing))
            .layer(from_fn_with_state(self.clone(), bulk_change_actions::ask_first))
            .layer(axum::middleware::map_request(form::refuse_too_large))
            .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
            .layer(from_fn_with_state(self.clone(), guard::admit))
            // The error page for an unauthorized visitor also needs the stylesheet.
            .merge(files().layer(axum::middleware::map_response(async |file| guard::protected(file))))
            .with_state(self)
    }
}

const STYLESHEET: &str =
    concat!(include_str!("console.css"), include_str!("cases.css"), include_str!("device.css"));

/// Static assets, which contain no cluster data.
fn files<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/console.css", get(|| file("text/css; charset=utf-8", STYLESHEET.as_bytes())))
        .route("/console.js", get(|| file("text/javascript; charset=utf-8", include_bytes!("console.js"))))
        .route("/icon.svg", get(|| file("image/svg+xml", include_bytes!("icon.svg"))))
        .route("/inter.woff2", get(|| file("font/woff2", include_bytes!("inter.woff2"))))
}

async fn file(kind: &'static str, bytes: &'static [u8]) -> impl IntoResponse {
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "private, max-age=600")], bytes)
}

/// Describes an error, with the console's own advice for the refusals that its forms can resolve.
fn refusal_text(error: &anyhow::Error) -> String {
    let own = nodes_client::exit::refusal_details(error)
        .and_then(|details| Some((&details.message, pages::advice::refusal_advice(&details.reason)?)));
    let Some((message, advice)) = own else { return format!("{error:#}") };
    let contexts = error.chain().take_while(|cause| !cause.is::<nodes_client::exit::ExitError>());
    contexts.map(|context| format!("{context}: ")).chain([format!("{message}; {advice}")]).collect()
}
