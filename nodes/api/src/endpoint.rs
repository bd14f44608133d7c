//! The types with which [`crate::endpoints`] declares the API, and with which clients address it.

use crate::roles::Right;
use serde::Serialize;
use std::borrow::Borrow;
use std::fmt::Display;
use std::marker::PhantomData;

/// The default body limit, in bytes.
pub const BODY_BYTES_MAX: usize = 64 * 1024;
/// The body limit for manifests, codes and other lists, in bytes.
pub const LARGE_BODY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The body limit for the rules and policies of a back-test, in bytes.
const REPLAY_BODY_BYTES_MAX: usize = 2 * 1024 * 1024;

/// What an endpoint requires of its caller. Its handler may require more, depending on the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// No authentication.
    Open,
    Only(Right),
    /// Either this permission or [`Right::Sales`].
    OrSales(Right),
}

/// How an endpoint treats a token that belongs to a reseller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForResellers {
    Closed,
    /// Its handler hides everything of other resellers.
    Scoped,
}

/// Selects an endpoint's body limit, concurrency limit and timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limits {
    Small,
    Large,
    /// Small or large depending on `Content-Length`, so that a request for one code does not wait behind one for
    /// thousands.
    BySize,
    UsageReports,
    /// Requests that read the whole log.
    Proofs,
    /// Requests that replay the whole log.
    Replays,
    /// Event streams, which have their own pool and no timeout.
    Streams,
}

impl Limits {
    #[must_use]
    pub const fn body_bytes(self) -> usize {
        match self {
            Limits::Small | Limits::Proofs | Limits::Streams => BODY_BYTES_MAX,
            Limits::Replays => REPLAY_BODY_BYTES_MAX,
            Limits::Large | Limits::BySize | Limits::UsageReports => LARGE_BODY_BYTES_MAX,
        }
    }
}

/// An endpoint without its types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// `get` or `post`.
    pub method: &'static str,
    pub path: &'static str,
    pub permission: Permission,
    pub resellers: ForResellers,
    pub limits: Limits,
    pub ignores_key: bool,
    pub is_deprecated: bool,
}

impl Route {
    /// A POST that ignores `Idempotency-Key` and has no dry run, because it writes nothing or is harmless to repeat.
    #[must_use]
    pub const fn without_key(self) -> Self {
        Route { ignores_key: true, ..self }
    }

    #[must_use]
    pub const fn deprecated(self) -> Self {
        Route { is_deprecated: true, ..self }
    }

    #[must_use]
    pub const fn right(&self) -> Right {
        match self.permission {
            Permission::Open => Right::Identify,
            Permission::Only(right) | Permission::OrSales(right) => right,
        }
    }
}

/// The body type of a request or response that has none.
pub enum NoBody {}

/// An endpoint with the types of its path parameter, request body, response and query.
pub struct Endpoint<Id, Body, Response, Query = ()> {
    pub route: &'static Route,
    pub(crate) types: PhantomData<fn(Id, Body, Query) -> Response>,
}

impl<I, B, R, Q> Copy for Endpoint<I, B, R, Q> {}
impl<I, B, R, Q> Clone for Endpoint<I, B, R, Q> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, B, R, Q> Endpoint<I, B, R, Q> {
    #[must_use]
    pub const fn right(&self) -> Right {
        self.route.right()
    }

    /// Fills in the path parameter.
    pub fn at(&self, id: impl Borrow<I>) -> Target<B, R, Q>
    where
        I: Display,
    {
        let parts = Vec::from_iter(self.route.path.split(['{', '}']).step_by(2));
        Target::new(parts.join(&id.borrow().to_string()))
    }
}

impl<B, R, Q: Serialize> Endpoint<(), B, R, Q> {
    pub fn with(&self, query: &Q) -> Target<B, R> {
        Target::new(self.path()).with(query)
    }
}

/// The path and query of a request.
pub struct Target<Body, Response, Query = ()> {
    path: String,
    types: PhantomData<fn(Body, Query) -> Response>,
}

impl<B, R, Q> Target<B, R, Q> {
    fn new(path: String) -> Self {
        Target { path, types: PhantomData }
    }

    pub fn with(&self, query: &Q) -> Target<B, R>
    where
        Q: Serialize,
    {
        self.with_common(query)
    }
}

/// Where a client sends a body of type `B`, for a response of type `R`.
pub trait Address<B: ?Sized, R>: Send + Sync {
    /// Includes the query.
    fn path(&self) -> String;

    /// Adds parameters that many endpoints share, such as those of a page.
    ///
    /// # Panics
    /// If `query` has nested values, which no query type has.
    fn with_common(&self, query: &impl Serialize) -> Target<B, R>
    where
        B: Sized,
    {
        let mut path = self.path();
        let query = serde_urlencoded::to_string(query).expect("a query has only plain values");
        if !query.is_empty() {
            path.push(if path.contains('?') { '&' } else { '?' });
        }
        Target::new(path + &query)
    }

    /// Reads the response as a more tolerant type, such as one that keeps what a newer node has added.
    fn read_as<T>(&self) -> Target<B, T>
    where
        B: Sized,
    {
        Target::new(self.path())
    }
}

impl<B, R, Q> Address<B, R> for Endpoint<(), B, R, Q> {
    fn path(&self) -> String {
        self.route.path.to_owned()
    }
}

impl<B, R, Q> Address<B, R> for Target<B, R, Q> {
    fn path(&self) -> String {
        self.path.clone()
    }
}

/// For the bootstrap API, and for tests, which check the declarations independently.
impl<B: ?Sized, R, T: AsRef<str> + Sync + ?Sized> Address<B, R> for &T {
    fn path(&self) -> String {
        self.as_ref().to_owned()
    }
}

macro_rules! endpoints {
    ($($tag:tt { $(
        $(#[doc = $doc:tt])+
        $name:ident $(as $operation:tt)?: $method:ident $path:tt $([$parameter:tt: $id:ident])? $(?$query:ident)? $(($body:ident))?
            -> $response:ident $(<$item:ident>)?, $permission:expr, $resellers:ident, $limits:ident $(+ $option:ident)*
            $(, header $header:tt)? $(=> responses $responses:tt)?;
    )+ })+) => {
        $($(
            $(#[doc = $doc])+
            pub const $name: Endpoint<endpoints!(@first $($id,)? ()), endpoints!(@first $($body,)? NoBody), $response $(<$item>)? $(, $query)?> = Endpoint {
                route: &Route {
                    method: stringify!($method),
                    path: $path,
                    permission: $permission,
                    resellers: ForResellers::$resellers,
                    limits: Limits::$limits,
                    ignores_key: false,
                    is_deprecated: false,
                }$(.$option())*,
                types: std::marker::PhantomData,
            };
        )+)+

        pub const ALL: &[&Route] = &[$($($name.route),+),+];

        pub use operations::Operations;

        #[allow(non_snake_case, dead_code, reason = "utoipa describes functions, and names the operations after them")]
        mod operations {
            use super::*;

            /// The endpoints' part of the OpenAPI document.
            #[derive(utoipa::OpenApi)]
            #[openapi(paths($($($name),+),+))]
            pub struct Operations;

            $($(endpoints! {
                @operation $name [$($doc)+]
                [$method, path = $path, tag = $tag, $(operation_id = $operation,)? $(request_body = $body,)?
                    params($(($parameter = $id, Path),)? $($query,)? $($header)?)]
                $($responses)? ((status = 200, body = $response $(<$item>)?))
            })+)+
        }
    };
    (@first $first:ty $(, $default:ty)?) => { $first };
    (@operation $name:ident [$($doc:tt)+] [$($request:tt)+] $responses:tt $($default:tt)?) => {
        $(#[doc = $doc])+
        #[utoipa::path($($request)+, responses $responses)]
        fn $name() {}
    };
}
pub(crate) use endpoints;
