//! What nodes and their clients share: time, randomness, the P-384 engine, and values that are reloaded from files.

#![warn(clippy::print_stderr, reason = "it panics on a full disk")]

pub mod clock;
pub mod crypto_engine;
pub mod entropy;
pub mod fake_clock;
pub mod key_fingerprints;
pub mod keyring_store;
pub mod reloadable;
pub mod shared_keyring;
pub mod span_limiter;
pub mod ticks;

/// What `muster` and its nodes send as `User-Agent`.
pub const USER_AGENT: &str = concat!("muster/", env!("CARGO_PKG_VERSION"));
