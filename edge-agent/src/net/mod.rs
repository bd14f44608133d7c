//! Opens all of the agent's outbound connections: to NATS, update servers and protected sites.

mod dialer;
mod no_proxy;
mod proxy;
mod reach;
mod route;

pub(crate) use dialer::{DialError, Dialed, Dialer, Stream, USER_AGENT};
pub use no_proxy::NoProxy;
pub(crate) use proxy::refusal;
pub use proxy::{Proxy, ProxySetting};
pub(crate) use reach::Reach;
pub(crate) use route::Route;
