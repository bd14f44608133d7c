//! Binds a handler to an endpoint, and has the compiler check that their request and response types agree.

use super::extract::Write;
use super::refusal::Refused;
use crate::api::ApiState;
use axum::Json;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter, on};
use futures::future::BoxFuture;
use nodes_api::endpoint::{Endpoint, NoBody, Route};
use std::sync::Arc;

pub(in crate::api) struct Binding {
    pub route: &'static Route,
    pub handler: MethodRouter<ApiState>,
}

pub(in crate::api) fn bind<I, R, Q, T: 'static>(
    Endpoint { route, .. }: Endpoint<I, NoBody, R, Q>,
    handler: impl Handler<T, ApiState> + Returns<T, R>,
) -> Binding {
    Binding::new(route, erased(handler))
}

pub(in crate::api) fn with_body<I, B, R, Q, T: EndsWithBody<B> + 'static>(
    Endpoint { route, .. }: Endpoint<I, B, R, Q>,
    handler: impl Handler<T, ApiState> + Returns<T, R>,
) -> Binding {
    Binding::new(route, erased(handler))
}

/// One type for all handlers, so that axum's service layers are compiled once instead of for each endpoint.
type ErasedHandler = Arc<dyn Fn(Request, ApiState) -> BoxFuture<'static, Response> + Send + Sync>;

fn erased<T: 'static>(handler: impl Handler<T, ApiState>) -> ErasedHandler {
    Arc::new(move |request, state| Box::pin(handler.clone().call(request, state)))
}

impl Binding {
    fn new(route: &'static Route, handler: ErasedHandler) -> Self {
        let method = if route.method == "post" { MethodFilter::POST } else { MethodFilter::GET };
        let handler = move |State(state): State<ApiState>, request: Request| handler(request, state);
        Binding { route, handler: on(method, handler) }
    }
}

/// A handler's result with the body `R`.
pub(in crate::api) trait Carries<R> {}
impl<R> Carries<R> for Json<R> {}
impl<R> Carries<R> for (StatusCode, Json<R>) {}
impl Carries<NoBody> for StatusCode {}
impl<R, T: Carries<R>> Carries<R> for Result<T, Refused> {}
/// Streams, text and responses with several forms are not checked.
impl<R> Carries<R> for Response {}

/// A handler with the arguments `T`, as axum lists them, whose result carries `R`.
pub(in crate::api) trait Returns<T, R> {}
/// Arguments of which the last one reads the body `B`.
pub(in crate::api) trait EndsWithBody<B> {}

macro_rules! for_arguments {
    ($(($($argument:ident),*))+) => {$(
        impl<H: FnOnce($($argument),*) -> F, F: Future<Output: Carries<R>>, R, M, $($argument),*> Returns<(M, $($argument),*), R> for H {}
        impl<B, M, $($argument),*> EndsWithBody<B> for (M, $($argument,)* Write<B>) {}
    )+};
}
for_arguments! { () (T1) (T1, T2) (T1, T2, T3) (T1, T2, T3, T4) }
