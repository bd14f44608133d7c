//! `muster authorizer`: a forward-auth sidecar that admits only authorized terminals to a service.
//!
//! ```text
//!   config     the settings
//!   decision   sessions, checks, streams, limits and reports, without clock, file or network
//!   cluster    follows the cluster's feed, caches it on disk, and sends usage reports
//!   server     HTTP, the stream relay, health and metrics
//! ```
//!
//! The interface is in docs/reference/authorizer.md.

pub mod cluster;
pub mod config;
pub mod decision;
mod server;

pub use config::Config;
pub use server::Server;
