//! The authorizers that use the cluster, for `muster status` and the console.
//!
//! Each authorizer sends its status to the nodes in its context. Nodes keep the statuses in memory and send them to
//! each other, so every node lists every authorizer. Nothing is written to the log.

mod registry;
mod request_history;

pub use registry::AuthorizerRegistry;

#[cfg(test)]
mod tests;
