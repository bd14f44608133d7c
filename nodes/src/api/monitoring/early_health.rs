//! Serves health checks before the log is open, reporting the node as live but not ready. Repairing the log can take a
//! long time, and an orchestrator would otherwise keep killing the node.

use super::health::with_troubles;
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
        let door = ApiAcceptor::new(serve::tls(config)?, config.limits.connections);
        let handle = Handle::new();
        let server = axum_server::from_tcp(listener)?
            .acceptor(door)
            .handle(handle.clone())
            .first_request_timeout(serve::HEAD_WITHIN);
        let task = supervisor.spawn_finite("startup health server", async move {
            if let Err(error) = server.serve(router().into_make_service()).await {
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

fn router() -> Router {
    let live = async || Json(Liveness { live: true, why: Some(STARTING.cause.to_owned()) });
    let ready = async || (StatusCode::SERVICE_UNAVAILABLE, Json(with_troubles(vec![STARTING.found()])));
    let rest = async || {
        Refused::new(RefusalCode::Unavailable, STARTING.cause, "try another node, or try again later")
    };
    Router::new()
        .route("/health/live", get(live))
        .route("/health/api", get(ready))
        .route("/health/ready", get(ready))
        .fallback(rest)
        .layer(from_fn(unread_body::read_away_or_close))
}
