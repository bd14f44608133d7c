//! Extractors for a request's path, query and body. Each rejects invalid input with an error code and a reason.

use super::json_body::read;
use super::limits::LargeBodyPermit;
use super::refusal::Refused;
use crate::api::auth::access::Caller;
use axum::RequestExt;
use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::request::Parts;
use events::ids::LogIndex;
use events::vocabulary::WriteKeyed;
use futures::future::BoxFuture;
use nodes_api::endpoint::Limits;
use nodes_api::{RefusalCode, UNCHANGED_SINCE_HEADER};
use projector::names;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::any::Any;
use std::fmt::Display;
use std::str::FromStr;
use zeroize::Zeroizing;

/// The header that carries a write's idempotency key.
const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Bodies up to this size, in bytes, are parsed on the serving thread; larger ones would block it.
const READ_AT_ONCE_MAX: usize = 64 * 1024;
/// The maximum length of an idempotency key, in characters.
const KEY_LENGTH_MAX: usize = 128;

type Seed = Zeroizing<[u8; 32]>;

/// A write request: its JSON body, its caller, and its idempotency key if it has one.
pub(in crate::api) struct Write<T> {
    pub(in crate::api) body: T,
    pub(in crate::api) caller: Caller,
    pub(in crate::api) key: Option<WriteKeyed>,
    /// Derived from the caller and the idempotency key, and not logged. A retry generates the same codes from it.
    pub(in crate::api) seed: Option<Seed>,
    /// The concurrency slot of a large request.
    pub(in crate::api) large: Option<LargeBodyPermit>,
}

impl<T: Serialize + DeserializeOwned + Send + 'static, S: Send + Sync> FromRequest<S> for Write<T> {
    type Rejection = Refused;

    async fn from_request(request: Request, _state: &S) -> Result<Self, Refused> {
        let (raw, parsed) =
            RawWrite::read_and_parse(request, |bytes| Ok(Box::new(read::<T>(bytes)?))).await?;
        let body: T = *parsed.downcast().map_err(|_| Refused::malformed("cannot read the request body"))?;
        let (key, seed) = raw.accept(&|| serde_json::to_vec(&body))?.unzip();
        Ok(Write { body, caller: raw.caller, key, seed, large: raw.large })
    }
}

/// A parsed body. Its type is erased so that the code that reads it is compiled once, not once per route.
type AnyBody = Box<dyn Any + Send>;

/// A write whose body is not parsed yet, with everything that does not depend on the body's type.
struct RawWrite {
    caller: Caller,
    key: Option<String>,
    large: Option<LargeBodyPermit>,
    /// Method and path.
    target: String,
    bytes: Bytes,
}

impl RawWrite {
    fn read_and_parse(
        request: Request,
        parse: fn(&[u8]) -> Result<AnyBody, Refused>,
    ) -> BoxFuture<'static, Result<(Self, AnyBody), Refused>> {
        Box::pin(async move {
            let raw = RawWrite::read(request).await?;
            let bytes = raw.bytes.clone();
            let body = match raw.large.clone().filter(|_| bytes.len() > READ_AT_ONCE_MAX) {
                Some(permit) => permit.work(move || parse(&bytes)).await?,
                None => parse(&bytes),
            };
            Ok((raw, body?))
        })
    }

    async fn read(request: Request) -> Result<Self, Refused> {
        let what_to_do = "send a token as `Authorization: Bearer …`";
        let caller = request.extensions().get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| {
            Refused::new(RefusalCode::Unauthorized, "the request is not authenticated", what_to_do)
        })?;
        let key = key_of(&request)?;
        let large = request.extensions().get::<LargeBodyPermit>().cloned();
        let target = format!("{} {}", request.method(), request.uri().path());
        let (limit, unit) =
            match request.extensions().get().copied().unwrap_or(Limits::Small).body_bytes() >> 10 {
                kib @ ..1_024 => (kib, "KiB"),
                kib => (kib >> 10, "MiB"),
            };
        let bytes: Result<Bytes, BytesRejection> = request.extract().await;
        let bytes = bytes.map_err(|rejection| match rejection.status() {
            axum::http::StatusCode::PAYLOAD_TOO_LARGE => Refused::new(
                RefusalCode::Oversized,
                format!("the body is larger than {limit} {unit}, the limit for this request"),
                "split it into smaller requests",
            ),
            _ => Refused::malformed("cannot read the request body"),
        })?;
        Ok(RawWrite { caller, key, large, target, bytes })
    }

    /// Logs the write. With an idempotency key, returns the key's log record and the seed. `meaning` is the body parsed
    /// and serialized again, so that field order, whitespace and explicit defaults do not matter.
    fn accept(
        &self,
        meaning: &dyn Fn() -> serde_json::Result<Vec<u8>>,
    ) -> Result<Option<(WriteKeyed, Seed)>, Refused> {
        let RawWrite { caller, key, target, bytes, large: _ } = self;
        // Reports from authorizers are too frequent to log.
        if !matches!(target.as_str(), "POST /v1/authorizer/usage" | "POST /v1/authorizer/status") {
            tracing::info!(%caller, %target, "API write request");
        }
        let Some(key) = key else { return Ok(None) };
        let meaning =
            Zeroizing::new(meaning().map_err(|error| Refused::malformed(format!("body: {error}")))?);
        let name = caller.to_string();
        let keyed = WriteKeyed {
            caller: hash(&[b"muster request caller v1", name.as_bytes()]),
            key: hash(&[b"muster request key v1", name.as_bytes(), key.as_bytes()]),
            content: hash(&[b"muster request meaning v1", target.as_bytes(), &meaning]),
            bytes: hash(&[b"muster request content v1", target.as_bytes(), bytes]),
        };
        let seed = hash(&[b"muster request seed v1", name.as_bytes(), key.as_bytes()]);
        Ok(Some((keyed, Zeroizing::new(seed))))
    }
}

fn key_of(request: &Request) -> Result<Option<String>, Refused> {
    let Some(value) = request.headers().get(IDEMPOTENCY_KEY) else { return Ok(None) };
    let text = value.to_str().ok().filter(|text| (1..=KEY_LENGTH_MAX).contains(&text.len()));
    text.map(|text| Some(text.to_owned())).ok_or_else(|| {
        Refused::malformed(format!(
            "header `Idempotency-Key`: expected 1 to {KEY_LENGTH_MAX} visible characters"
        ))
    })
}

/// The first `N` bytes of SHA-256. Each part is length-prefixed, so that different lists cannot produce the same input.
fn hash<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    let hash = hash.finalize();
    std::array::from_fn(|at| hash[at])
}

/// A write precondition: the log index of the last change that the client has seen.
pub(in crate::api) struct UnchangedSince(pub(in crate::api) Option<LogIndex>);

impl<S: Send + Sync> FromRequestParts<S> for UnchangedSince {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Refused> {
        let Some(value) = parts.headers.get(UNCHANGED_SINCE_HEADER) else { return Ok(UnchangedSince(None)) };
        match value.to_str().ok().and_then(|text| text.parse().ok()) {
            Some(index) => Ok(UnchangedSince(Some(index))),
            None => Err(Refused::malformed("header `Muster-Unchanged-Since`: expected a log index")),
        }
    }
}

/// An id in the path.
pub(in crate::api) struct Id<T>(pub(in crate::api) T);

impl<T, S> FromRequestParts<S> for Id<T>
where
    T: FromStr<Err: Display>,
    S: Send + Sync,
{
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refused> {
        let text = Path::<String>::from_request_parts(parts, state).await;
        let Path(text) = text.map_err(|e| Refused::malformed(format!("path: {e}")))?;
        let id = text.parse().or_else(|e: T::Err| names::key(&text).parse().map_err(|_| e));
        id.map(Id).map_err(|e| Refused::malformed(format!("path: {e}")))
    }
}

/// The parsed query string. Ids, names and states are case-insensitive.
pub(in crate::api) struct QueryParams<T>(pub(in crate::api) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for QueryParams<T> {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refused> {
        let query: Result<Query<T>, QueryRejection> = Query::from_request_parts(parts, state).await;
        query
            .or_else(|e| in_lower_case(parts).ok_or(e))
            .map(|Query(query)| QueryParams(query))
            .map_err(|e| Refused::malformed(format!("query: {}", plain(&e.body_text()))))
    }
}

/// Parses the query in lowercase, except for the cursor.
fn in_lower_case<T: DeserializeOwned>(parts: &Parts) -> Option<Query<T>> {
    let lower =
        |pair: &str| if pair.starts_with("after=") { pair.to_owned() } else { pair.to_ascii_lowercase() };
    let pairs: Vec<_> = parts.uri.query()?.split('&').map(lower).collect();
    Query::try_from_uri(&format!("/?{}", pairs.join("&")).parse().ok()?).ok()
}

/// Rewords a parse error to give the parameter's name and the problem in this API's terms.
fn plain(error: &str) -> String {
    let what = error.strip_prefix("Failed to deserialize query string: ").unwrap_or(error);
    match what.split_once(": ") {
        Some((name, why)) if !name.contains(' ') => {
            let why = why.replace("invalid digit found in string", "expected a whole number");
            format!("`{name}`: {why}")
        }
        _ => what.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;
    use nodes_api::LicenseQuery;

    #[tokio::test]
    async fn an_invalid_query_names_the_parameter_and_the_expected_value() {
        let asked = async |query: &str| {
            let request = Request::builder().uri(format!("/v1/licenses?{query}")).body(()).unwrap();
            QueryParams::<LicenseQuery>::from_request_parts(&mut request.into_parts().0, &()).await
        };
        let refused = asked("limit=ten").await.err().unwrap().0.message;
        assert_eq!(refused, "query: `limit`: expected a whole number");
        assert!(
            asked("ends_before=1800000000").await.err().unwrap().0.message.contains("looks like seconds")
        );
        let refused = asked("ends_before=soon").await.err().unwrap().0.message;
        assert!(refused.contains("`ends_before`") && refused.contains("got `soon`"), "{refused}");
        let QueryParams(query) = asked("ends_before=2027-01-15T08:00:00Z").await.unwrap();
        assert_eq!(query.ends_before, Some(Timestamp::from_millis(1_800_000_000_000)));
    }
}
