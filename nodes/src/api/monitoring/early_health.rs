//! Serves health checks before the log is open, reporting the node as live but not ready. Repairing the log can take a
//! long time, and an orchestrator would otherwise keep killing the node.

use super::health::with_health_issues;
use crate::api::ApiError;
use crate::api::http::refusal::Refused;
use crate::api::http::serve::{self, ApiAcceptor};
use crate::api::http::unread_body;
use crate::config::ApiConfig;
use crate::supervisor::Supervisor;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::routing::get;
use axum::{Json, Router};
use axum_server::Handle;
use nodes_api::health_issues::STARTING;
use nodes_api::{Liveness, RefusalCode};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The grace period for responses in progress.
const END_WITHIN: Duration = Duration::from_millis(200);

/// Serves only health checks, until [`EarlyHealth::stop`].
pub struct EarlyHealth {
    handle: Handle<SocketAddr>,
    task: JoinHandle<()>,
}

impl EarlyHealth {
    /// Serves on a socket that the API takes over later.
    pub fn start(
        supervisor: &Supervisor,
        listener: std::net::TcpListener,
        config: &ApiConfig,
    ) -> Result<Self, ApiError> {
        Self::with_routes(supervisor, listener, config, Router::new(), STARTING.cause)
    }

    /// Also serves `routes`. `why` is the reason that other requests are refused.
    pub(in crate::api) fn with_routes(
        supervisor: &Supervisor,
        listener: std::net::TcpListener,
        config: &ApiConfig,
        routes: Router,
        why: &'static str,
    ) -> Result<Self, ApiError> {
        let door = ApiAcceptor::new(serve::tls(config)?, config.limits.connections);
        let handle = Handle::new();
        let server = axum_server::from_tcp(listener)?
            .acceptor(door)
            .handle(handle.clone())
            .first_request_timeout(serve::HEAD_WITHIN);
        let task = supervisor.spawn_finite("startup health server", async move {
            if let Err(error) = server.serve(router(routes, why).into_make_service()).await {
                tracing::error!(%error, "health checks are unavailable until the log is open");
            }
        });
        Ok(EarlyHealth { handle, task })
    }

    pub async fn stop(self) {
        self.handle.graceful_shutdown(Some(END_WITHIN));
        let _ = self.task.await;
    }
}

fn router(routes: Router, why: &'static str) -> Router {
    let live = async move || Json(Liveness { live: true, why: Some(why.to_owned()) });
    let ready = async move || {
        (StatusCode::SERVICE_UNAVAILABLE, Json(with_health_issues(vec![STARTING.because(why)])))
    };
    let rest =
        async move || Refused::new(RefusalCode::Unavailable, why, "try another node, or try again later");
    routes
        .route("/health/live", get(live))
        .route("/health/api", get(ready))
        .route("/health/ready", get(ready))
        .fallback(rest)
        .layer(from_fn(unread_body::read_away_or_close))
}
