//! Replaces the CAs, tokens, NATS credentials and NATS host name of a running cluster.

mod authorities;
mod nats;
pub(crate) mod site;
mod tokens;
