//! The page that a browser gets in place of a refusal. It shows the reason and the next step, and accepts a code.

use super::body::{self, Body, Upload};
use super::headers::text;
use super::problem::{MUSTER_REASON, Problem};
use super::screen_texts::Texts;
use super::url_file::new_secret;
use crate::access::Exchange;
use crate::license::TerminalState;
use crate::license::client::ClientError;
use events::service::{CustomerAction, ServiceReason};
use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Method, Request, Response, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// Marks a request of the page to the proxy itself.
pub const MUSTER_SCREEN: &str = "muster-screen";
const PAGE: &str = include_str!("screen.html");

pub struct Screen {
    exchange: Exchange,
    texts: Texts,
    /// Only the page knows it, so the site's scripts cannot submit wrong codes, which count against the terminal.
    key: String,
}

#[derive(Serialize, Deserialize)]
struct Refusal {
    status: u16,
    reason: String,
}

#[derive(Deserialize)]
struct Question {
    refusal: Refusal,
    code: Option<Zeroizing<String>>,
}

impl Screen {
    pub fn new(exchange: Exchange, texts: Texts) -> Self {
        Screen { exchange, texts, key: new_secret() }
    }

    /// The response to a browser that loads a page. The site's own errors pass.
    pub async fn in_place_of(&self, response: Response<Body>, method: &Method) -> Response<Body> {
        let reason = text(response.headers(), MUSTER_REASON).filter(|_| response.status().as_u16() >= 400);
        let Some(reason) = reason.map(str::to_owned) else { return response };
        let (head, _) = response.into_parts();
        let refusal = Refusal { status: head.status.as_u16(), reason };
        let data = json!({
            "key": self.key,
            "labels": self.texts.table("page"),
            "view": self.view(&refusal, self.exchange.terminal_state().await),
            "refusal": refusal,
            "may_reload": method == Method::GET,
        });
        // No text can end the script element.
        let data = data.to_string().replace('<', "\\u003c");
        let mut page = respond("text/html; charset=utf-8", PAGE.replacen("{DATA}", &data, 1));
        *page.status_mut() = head.status;
        for name in [MUSTER_REASON, RETRY_AFTER] {
            page.headers_mut().extend(head.headers.get(&name).map(|value| (name, value.clone())));
        }
        page
    }

    /// Tells the page what to show now, after submitting its code if it has one.
    pub async fn answer(&self, request: Request<Incoming>) -> Result<Response<Body>, Problem> {
        let key = text(request.headers(), MUSTER_SCREEN).unwrap_or_default();
        if !bool::from(key.as_bytes().ct_eq(self.key.as_bytes())) {
            return Err(Problem::new(StatusCode::FORBIDDEN, "invalid_secret", "load the page again"));
        }
        let Upload::Buffered(bytes) = Upload::read(request.into_body()).await? else {
            return Err(Problem::malformed("the request is too large"));
        };
        // The parser's error could quote the code.
        let Question { refusal, code } = serde_json::from_slice(&bytes)
            .map_err(|_| Problem::malformed("the request is not the page's"))?;
        let error = match code {
            Some(code) => self.exchange.activate(code).await.err(),
            None => None,
        };
        let mut view = self.view(&refusal, self.exchange.terminal_state().await);
        let name = error.map(|it| if matches!(it, ClientError::Mistyped(_)) { "mistyped" } else { "failed" });
        view["error"] = json!(name.and_then(|name| self.texts.get("code", name)));
        Ok(respond("application/json", view.to_string()))
    }

    fn view(&self, refusal: &Refusal, state: Option<TerminalState>) -> Value {
        let state = state.as_ref();
        // The agent learns of a refusal only with its next heartbeat.
        let (kind, usual_action) = match (refusal.status, refusal.reason.parse()) {
            (429, _) => ("limited", CustomerAction::Wait),
            (500.., _) => ("unavailable", CustomerAction::Wait),
            (_, Ok(ServiceReason::Expired | ServiceReason::Cancelled)) => ("other", CustomerAction::Renew),
            (_, Ok(ServiceReason::NoLicense)) => ("other", CustomerAction::EnterCode),
            (_, Ok(ServiceReason::Paused)) => ("other", CustomerAction::Wait),
            _ => ("other", CustomerAction::ContactSupport),
        };
        let action = match state {
            Some(state) if state.ask_code && state.action.is_none() => CustomerAction::EnterCode,
            _ => state
                .and_then(|it| it.action)
                .filter(|it| *it != CustomerAction::Other)
                .unwrap_or(usual_action),
        };
        // A card would be refused.
        let is_unpaid = action == CustomerAction::Renew
            && state.is_some_and(|it| it.reason == Some(ServiceReason::Suspended));
        let notice = state.and_then(|state| match (state.code_pending, &state.code_refused) {
            (true, _) => Some("pending"),
            (false, refused) => refused.as_ref().map(|_| "refused"),
        });
        let takes_code = matches!(action, CustomerAction::EnterCode | CustomerAction::Renew) && !is_unpaid;
        json!({
            "reason": self.texts.get("reason", &refusal.reason).or(self.texts.get("reason", kind)),
            "action": self.texts.get("action", if is_unpaid { "pay_invoice" } else { action.as_str() }),
            "case": state.and_then(|it| Some(it.case.as_ref()?.number)),
            "device": state.and_then(|it| it.device),
            "until": state.and_then(|it| it.resumes_at),
            "takes_code": takes_code || state.is_some_and(|it| it.ask_code),
            "notice": notice.and_then(|name| self.texts.get("code", name)),
        })
    }
}

fn respond(content_type: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(body::full(text.into()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
