//! The API of a node that has neither a log nor a bootstrap file, and waits for `muster cluster bootstrap`.
//!
//! Only an admin token from the node's configuration can deliver the file. A node that has started lacks this route.

use super::auth::access::bearer_token;
use super::auth::tokens::Tokens;
use super::http::refusal::{ApiResult, Refused};
use super::{ApiError, EarlyHealth};
use crate::config::{NodeConfig, TokenDigest};
use crate::supervisor::Supervisor;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router};
use events::ids::NodeId;
use nodes_api::RefusalCode;
use nodes_api::roles::Right;
use nodes_storage::bootstrap::BootstrapFile;
use std::sync::Arc;

/// GET returns the ID of the waiting node, and POST takes its bootstrap file.
pub const PATH: &str = "/bootstrap";
const WAITING: &str = "the node has no data, and is waiting for `muster cluster bootstrap` or a restore";

/// `install` must store the file durably, or return the reason for refusing it.
pub fn serve(
    config: &NodeConfig,
    install: impl Fn(BootstrapFile) -> Result<(), String> + Clone + Send + Sync + 'static,
) -> Result<EarlyHealth, ApiError> {
    let node = config.node;
    let receive = async move |Json(file): Json<BootstrapFile>| -> ApiResult<NodeId> {
        install(file)
            .map_err(|why| Refused::new(RefusalCode::Declined, why, "check the node's data directory"))?;
        Ok(Json(node))
    };
    let routes = Router::new()
        .route(PATH, get(async move || Json(node)).post(receive))
        .route_layer(from_fn_with_state(Arc::new(Tokens::of(&config.api)), require_admin));
    let listener = std::net::TcpListener::bind(config.api.listen)?;
    listener.set_nonblocking(true)?;
    EarlyHealth::with_routes(&Supervisor::default(), listener, &config.api, routes, WAITING)
}

async fn require_admin(
    State(tokens): State<Arc<Tokens>>,
    request: Request,
    next: Next,
) -> Result<Response, Refused> {
    let token = bearer_token(request.headers()).and_then(|token| tokens.find(&TokenDigest::of(token)));
    if !token.is_some_and(|token| token.role.may(Right::Administer)) {
        let why = "bootstrapping requires an admin token from this node's configuration";
        return Err(Refused::new(RefusalCode::Unauthorized, why, "use the context with operator.token"));
    }
    Ok(next.run(request).await)
}
