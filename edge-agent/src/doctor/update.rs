//! Checks what the terminal needs to install an update.

use super::finding::FindingCode::{
    UpdateCertificates, UpdateHookUnusable, UpdateOff, UpdateOfferUnreachable, UpdateReady,
};
use super::finding::Report;
use super::hooks::why_unusable;
use crate::platform::trusted_clock::TrustedClock;
use crate::shell::config::Config;
use crate::update::{HttpClient, HttpError, UpdateConfig};
use std::time::Duration;
use tokio::time::timeout;

/// The time limit for connecting and for the answer.
const TIMEOUT: Duration = Duration::from_secs(5);

pub async fn examine(config: &Config, clock: &TrustedClock, report: &mut Report) {
    let update = &config.update;
    if !update.is_used() {
        let what = match (update.keys.is_empty(), update.install.is_empty()) {
            (true, true) => "neither keys nor install hooks",
            (true, false) => "no keys",
            _ => "no install hooks",
        };
        report.add(UpdateOff, format!("[update] has {what}"));
        return;
    }
    let before = report.findings.len();
    for (kind, hook) in &update.install {
        if let Some(why) = why_unusable(hook.program()) {
            report.add(UpdateHookUnusable, format!("{kind}: `{}` {why}", hook.program().display()));
        }
    }
    let http = update.http(clock.clone());
    // Custom-built images often lack CA certificates.
    if let Err(error) = http.read_roots() {
        report.add(UpdateCertificates, error);
    }
    if let Err(error) = http.proxy() {
        report.add(UpdateOfferUnreachable, error);
    } else if let Some(why) = offer_in_the_way(update, http).await {
        report.add(UpdateOfferUnreachable, why);
    }
    if report.findings.len() == before {
        let kinds: Vec<_> = update.install.keys().map(String::as_str).collect();
        report.add(UpdateReady, format!("keys: {}; installs {}", update.keys.len(), kinds.join(", ")));
    }
}

/// Why the `offer_url` server does not respond, or `None` if it does. Having no current offer is not an error.
async fn offer_in_the_way(update: &UpdateConfig, mut http: HttpClient) -> Option<String> {
    let url = update.offer_url.as_ref()?.as_str();
    let why = match timeout(TIMEOUT, http.get(url, 0)).await {
        Ok(Ok(_) | Err(HttpError::Status(404))) => return None,
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => format!("no answer within {} s", TIMEOUT.as_secs()),
    };
    Some(format!("{url}: {why}"))
}
