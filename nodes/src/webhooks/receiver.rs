//! The HTTP client for one webhook receiver: sends a POST, and classifies the response.

use super::retry_after::retry_after;
use crate::config::{SigningSecret, WebhookConfig};
use fileio::text_file::read_pem;
use platform::reloadable::Reloadable;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use std::error::Error;
use std::time::{Duration, SystemTime};

const CLOUD_EVENT: &str = "application/cloudevents+json";

/// The result of one attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum AttemptResult {
    Taken,
    /// The receiver will never accept this event, but may accept others.
    Refused(u16),
    /// 400: either it refuses this event, or it rejects the signature and will accept nothing until its secret is
    /// corrected.
    Doubted,
    /// 410: it wants no events now.
    Gone,
    /// Retry, no earlier than the time that the receiver requested.
    Failed {
        why: String,
        retry_after: Option<Duration>,
    },
}

/// Why nothing can be sent to a receiver.
#[derive(Debug, thiserror::Error)]
#[error("webhook `{name}`: {why}")]
pub struct ReceiverError {
    name: String,
    why: String,
}

pub struct Receiver {
    http: Reloadable<reqwest::Client>,
    url: String,
    secret: SigningSecret,
    has_proxy: bool,
}

impl Receiver {
    pub fn open(hook: &WebhookConfig) -> Result<Self, ReceiverError> {
        let own = hook.clone();
        let http = Reloadable::load(hook.ca_file.clone(), move || Receiver::client(&own))?;
        Ok(Receiver {
            http,
            url: hook.url.expose().to_owned(),
            secret: hook.secret.clone(),
            has_proxy: hook.proxy.is_some(),
        })
    }

    fn client(hook: &WebhookConfig) -> Result<reqwest::Client, ReceiverError> {
        let refused = |why: String| ReceiverError { name: hook.name.clone(), why };
        crate::tls::install_provider();
        let mut http = reqwest::Client::builder()
            .tls_backend_rustls()
            .user_agent(platform::USER_AGENT)
            .timeout(Duration::from_millis(hook.timeout_ms))
            // All addresses of a host share this timeout, so that a dead one does not use all of it.
            .connect_timeout(Duration::from_millis(hook.timeout_ms))
            // Redirects are not followed, so that events go only to the configured URL.
            .redirect(reqwest::redirect::Policy::none())
            // Ignore proxy environment variables.
            .no_proxy();
        if let Some(proxy) = &hook.proxy {
            http = http.proxy(reqwest::Proxy::all(proxy.expose()).map_err(|e| refused(root_cause(e)))?);
        }
        if let Some(file) = &hook.ca_file {
            let pem = read_pem(file)
                .map_err(|e| refused(format!("`ca_file` {} cannot be read: {e}", file.display())))?;
            let roots =
                reqwest::Certificate::from_pem_bundle(pem.as_bytes()).map_err(|e| refused(root_cause(e)))?;
            if roots.is_empty() {
                return Err(refused(format!("`ca_file` {} contains no certificate", file.display())));
            }
            http = http.tls_certs_only(roots);
        }
        http.build().map_err(|e| refused(root_cause(e)))
    }

    /// One attempt; it ends within the webhook's timeout. `seconds` is the time of the attempt.
    pub async fn post(&self, id: &str, seconds: u64, body: &[u8]) -> AttemptResult {
        let request = self
            .http
            .current()
            .post(&self.url)
            .header(CONTENT_TYPE, CLOUD_EVENT)
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds.to_string())
            .header("webhook-signature", self.secret.sign(id, seconds, body))
            .body(body.to_vec());
        match request.send().await {
            // The body of the answer is not read.
            Ok(response) => {
                let now = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
                judge(response.status(), response.headers(), now)
            }
            Err(error) => {
                let way = if self.has_proxy { "through the proxy: " } else { "" };
                AttemptResult::Failed { why: format!("{way}{}", root_cause(error)), retry_after: None }
            }
        }
    }
}

fn judge(status: StatusCode, headers: &HeaderMap, now: SystemTime) -> AttemptResult {
    match status.as_u16() {
        200..=299 => AttemptResult::Taken,
        // These status codes concern the event. Other rejections concern the receiver or its configuration, which may
        // be corrected.
        409 | 413 | 415 | 422 => AttemptResult::Refused(status.as_u16()),
        400 => AttemptResult::Doubted,
        410 => AttemptResult::Gone,
        _ => AttemptResult::Failed {
            why: format!("it responded with {status}"),
            retry_after: retry_after(headers, now),
        },
    }
}

/// The deepest cause, without the URL, which may contain a token.
fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &(dyn Error + 'static) = &error;
    let mut certificate = is_about_a_certificate(cause);
    while let Some(deeper) = cause.source() {
        cause = deeper;
        certificate |= is_about_a_certificate(cause);
    }
    match certificate {
        true => format!(
            "{cause}; the webhook's `ca_file` must contain the issuing CA, and the certificate must be \
             valid for the host in `url`"
        ),
        false => cause.to_string(),
    }
}

/// An IO error does not return the error that it wraps as its source.
fn is_about_a_certificate(cause: &(dyn Error + 'static)) -> bool {
    match cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
        Some(within) => is_about_a_certificate(within),
        None => matches!(cause.downcast_ref(), Some(rustls::Error::InvalidCertificate(_))),
    }
}
