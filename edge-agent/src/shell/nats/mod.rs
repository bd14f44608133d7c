//! The connection to NATS. async-nats speaks the protocol, and this module decides when, where and how to connect.
//!
//! ```text
//!   link.rs (the task) ──▶ schedule.rs     which server, and when
//!        ├──▶ home_server.rs               looks for a better server
//!        └──▶ connector.rs ──▶ stream.rs   dialer, TLS, WebSocket
//!                  └──▶ connection.rs      the login, and the bridge to async-nats
//! ```

mod connection;
mod connector;
mod error;
mod home_server;
mod link;
mod schedule;
mod stream;

pub(crate) use connection::Connection;
pub(crate) use connector::{Connector, PathHints};
pub(crate) use error::ConnectError;
pub(super) use home_server::{HomeSearch, Route};
pub(super) use link::{Link, LinkStatus, Request, Signal};
