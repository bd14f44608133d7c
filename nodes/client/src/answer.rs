//! Classifies one node's response to one request.

use crate::exit::{ExitError, REFUSED, UNREACHABLE, refused};
use crate::unknown_kinds::AnyRefusal;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use nodes_api::{Refusal, RefusalCode};
use reqwest::StatusCode;
use std::time::Duration;

pub(crate) const OLDER_NODE: &str =
    "UNAVAILABLE: this node runs an older version, which does not support this request; upgrade all members";

pub(crate) enum NodeResponse {
    Value(Bytes),
    /// A value or a refusal that the node computed from stale state, with the age of that state.
    Old(Duration, Box<NodeResponse>),
    /// There was no connection, so the node did not get the request.
    Unreached(String),
    /// This node cannot answer now, but another may.
    Unavailable(String, Option<RefusalCode>),
    /// Every node would give the same answer. Holds the complete message for the user, and the node's response.
    Refused(String, Option<RefusalCode>, Option<Box<Refusal>>),
    /// Like `Refused`, with an error code that this version does not know.
    UnknownRefusal(AnyRefusal),
}

impl NodeResponse {
    /// Classifies a non-2xx response from a node or a proxy in front of it.
    pub(crate) fn of_failure(status: StatusCode, bytes: &[u8]) -> Self {
        let refusal = serde_json::from_slice::<AnyRefusal>(bytes);
        let (why, code) = match &refusal {
            Ok(refusal) => (refusal.to_string(), refusal.known_code()),
            // A proxy that cannot reach the node responds itself, usually with an HTML page.
            Err(_) if status.is_server_error() => (format!("a proxy in front of it answered {status}"), None),
            Err(_) => (format!("{status}: {}", String::from_utf8_lossy(bytes)), None),
        };
        match status {
            // The proxy passed the request on, and gave up waiting.
            StatusCode::GATEWAY_TIMEOUT => {
                NodeResponse::Unavailable(why, code.or(Some(RefusalCode::Unknown)))
            }
            // Another node may support the route.
            StatusCode::NOT_FOUND if is_unknown_route(bytes) => {
                NodeResponse::Unavailable(OLDER_NODE.to_owned(), Some(RefusalCode::Unavailable))
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT => {
                NodeResponse::Unavailable(why, code)
            }
            _ if status.is_server_error() => NodeResponse::Unavailable(why, code),
            _ => match refusal {
                Ok(refusal) if code.is_none() => NodeResponse::UnknownRefusal(refusal),
                _ => NodeResponse::Refused(
                    format!("the cluster refused: {why}"),
                    code,
                    serde_json::from_slice(bytes).ok(),
                ),
            },
        }
    }

    /// The body of a successful answer.
    pub(crate) fn body(&self) -> Option<&[u8]> {
        match self {
            NodeResponse::Value(body) => Some(body),
            NodeResponse::Old(_, answer) => answer.body(),
            _ => None,
        }
    }

    pub(crate) fn into_result(self) -> Result<Bytes> {
        match self {
            NodeResponse::Value(value) => Ok(value),
            NodeResponse::Old(_, answer) => answer.into_result(),
            NodeResponse::Unreached(why) => Err(anyhow!(why)),
            NodeResponse::Unavailable(why, code) => Err(refused(UNREACHABLE, code, why)),
            NodeResponse::Refused(message, refusal, details) => {
                Err(ExitError { code: REFUSED, message, refusal, answered: false, details }.into())
            }
            NodeResponse::UnknownRefusal(refusal) => Err(refusal.into_error()),
        }
    }
}

fn is_unknown_route(body: &[u8]) -> bool {
    serde_json::from_slice::<Refusal>(body).is_ok_and(|refusal| refusal.unknown_route)
}
