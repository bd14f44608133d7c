//! Read-your-writes consistency on any node, through `?min_index=`. The response to a write contains its log index. A
//! read with that index waits until this node has applied it, or fails.

use super::refusal::Refused;
use crate::api::ApiState;
use axum::extract::Request;
use axum::http::{Method, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use events::ids::LogIndex;
use nodes_api::{MIN_INDEX, RefusalCode};

/// Waits for the index. Removes the parameter from the query, because handlers reject unknown parameters.
pub(in crate::api) async fn wait_for_index(state: ApiState, mut request: Request, next: Next) -> Response {
    if request.method() != Method::GET {
        return next.run(request).await;
    }
    let (wanted, uri) = match split(request.uri()) {
        None => return next.run(request).await,
        Some(split) => split,
    };
    let Ok(wanted) = wanted.parse::<LogIndex>() else {
        let why =
            format!("query: `{MIN_INDEX}` is not a log index; pass `index` from the response to a write");
        return Refused::malformed(why).into_response();
    };
    state.caught_up(wanted).await;
    let applied = state.read(|projector| projector.applied());
    if applied < wanted {
        let why =
            format!("this node has applied the log up to index {applied}, and has not reached {wanted} yet");
        return Refused::new(RefusalCode::Unavailable, why, "try again, or try another node").into_response();
    }
    *request.uri_mut() = uri;
    next.run(request).await
}

/// Returns the parameter's value, and the URI without it.
fn split(uri: &Uri) -> Option<(String, Uri)> {
    let mut wanted = None;
    let pairs = uri.query()?.split('&').filter(|pair| match pair.split_once('=') {
        Some((MIN_INDEX, value)) => {
            wanted = Some(value.to_owned());
            false
        }
        _ => true,
    });
    let query = pairs.collect::<Vec<_>>().join("&");
    let address = if query.is_empty() { uri.path().to_owned() } else { format!("{}?{query}", uri.path()) };
    Some((wanted?, address.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parameter_is_removed_from_any_position_in_the_query() {
        for (asked, wanted) in [
            ("/v1/devices?min_index=7", "/v1/devices"),
            ("/v1/devices?limit=1&min_index=7", "/v1/devices?limit=1"),
            ("/v1/devices?min_index=7&limit=1", "/v1/devices?limit=1"),
        ] {
            let (index, left) = split(&asked.parse().unwrap()).unwrap();
            assert_eq!((index.as_str(), left.to_string().as_str()), ("7", wanted));
        }
        assert!(split(&"/v1/devices?limit=1".parse().unwrap()).is_none());
    }
}
