//! The demo service: a minimal forward-auth proxy and the content behind it. Like Caddy's `forward_auth`, it passes
//! `/muster/` through to the authorizer, and asks `/check` before it serves any other request.

use super::http_client;
use crate::ports;
use anyhow::{Context as _, Result};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{ConnectInfo, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, COOKIE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const REASON: HeaderName = HeaderName::from_static("muster-reason");

/// Listens on loopback until it is dropped.
pub struct DemoService {
    address: SocketAddr,
    proxy: Arc<Proxy>,
    server: JoinHandle<std::io::Result<()>>,
}

struct Proxy {
    authorizer: SocketAddr,
    http: reqwest::Client,
    /// The files below `/media/`.
    media: PathBuf,
    /// Requests that reached the content, by the header `Muster-Device`.
    served: Mutex<HashMap<String, u64>>,
}

impl DemoService {
    pub async fn start(authorizer: SocketAddr, media: PathBuf) -> Result<Self> {
        let address = *ports::free(1)?.first().context("no free port")?;
        let listener = TcpListener::bind(address).await.with_context(|| format!("listening on {address}"))?;
        let proxy = Arc::new(Proxy { authorizer, http: http_client()?, media, served: Mutex::default() });
        let routes = Router::new().fallback(handle).with_state(proxy.clone());
        let server = axum::serve(listener, routes.into_make_service_with_connect_info::<SocketAddr>());
        Ok(DemoService { address, proxy, server: tokio::spawn(server.into_future()) })
    }

    /// Without a trailing slash.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// How many requests in this device's name reached the content.
    #[must_use]
    pub fn served(&self, device: events::ids::DeviceId) -> u64 {
        self.proxy.served.lock().get(&device.to_string()).copied().unwrap_or(0)
    }
}

impl Drop for DemoService {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn handle(
    State(proxy): State<Arc<Proxy>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let response = proxy.respond(peer, method, &uri, &headers, body).await;
    response.unwrap_or_else(|error| {
        (StatusCode::BAD_GATEWAY, format!("the authorizer is not responding: {error:#}\n")).into_response()
    })
}

impl Proxy {
    async fn respond(
        &self,
        peer: SocketAddr,
        method: Method,
        uri: &Uri,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Response> {
        // Setting the path resolves `..`, which must not lead from `/muster/` to the authorizer's private routes.
        let mut url = reqwest::Url::parse(&format!("http://{}", self.authorizer))?;
        url.set_path(uri.path());
        // Every client is on loopback, so it is trusted to set its own forwarded address.
        let mut forwarded = select(headers, &[AUTHORIZATION, COOKIE, CONTENT_TYPE, FORWARDED_FOR]);
        forwarded.append(FORWARDED_FOR, peer.ip().to_string().try_into()?);
        if url.path().starts_with("/muster/") {
            return relay(self.http.request(method, url).headers(forwarded).body(body).send().await?).await;
        }
        url.set_path("/check");
        let check =
            self.http.get(url).headers(forwarded).header("x-forwarded-uri", uri.to_string()).send().await?;
        if check.status().is_success() {
            Ok(self.content(uri.path(), check.headers()))
        } else {
            relay(check).await
        }
    }

    /// The protected service. It knows the device only from the authorizer's headers.
    fn content(&self, path: &str, allowed: &HeaderMap) -> Response {
        let header = |name| allowed.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let (device, plan, entitlements) =
            (header("muster-device"), header("muster-plan"), header("muster-entitlements"));
        *self.served.lock().entry(device.to_owned()).or_default() += 1;
        if let Some(name) = path.strip_prefix("/media/").filter(|name| !name.contains('/')) {
            return std::fs::read(self.media.join(name)).map_err(|_| StatusCode::NOT_FOUND).into_response();
        }
        format!("The demo service serves {path} to {device} (plan: {plan}; entitlements: {entitlements})\n")
            .into_response()
    }
}

async fn relay(response: reqwest::Response) -> Result<Response> {
    let headers =
        select(response.headers(), &[CONTENT_TYPE, CACHE_CONTROL, RETRY_AFTER, WWW_AUTHENTICATE, REASON]);
    Ok((response.status(), headers, response.bytes().await?).into_response())
}

fn select(headers: &HeaderMap, names: &[HeaderName]) -> HeaderMap {
    let selected = headers.iter().filter(|(name, _)| names.contains(name));
    selected.map(|(name, value)| (name.clone(), value.clone())).collect()
}
