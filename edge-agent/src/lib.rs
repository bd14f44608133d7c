//! The terminal agent: a pure protocol state machine inside a thin I/O layer (the *shell*).
//!
//! ```text
//!  OTP, components ──▶ boot check ──▶ Machine ◀──▶ shell ◀──▶ NATS, state file, clock, entropy
//! ```
//!
//! - [`machine`] makes every decision and does no I/O. `muster dev fleet` uses it to run many simulated terminals in one
//!   process.
//! - [`shell`] does the I/O and makes no decisions.
//! - [`cli`] is the command line.
//! - [`platform`] provides the terminal's clocks, randomness and flash storage.
//! - [`net`] opens outbound connections, directly or through a proxy.
//! - [`license`] serves the license token to apps.
//! - [`hooks`] runs the vendor's programs when the terminal's service mode changes.
//! - [`update`] installs software updates, which is all that a restricted terminal may do.
//! - [`access`] obtains a player's access token from an authorizer.
//! - [`local_proxy`] adds that token to the requests of an unmodified player.
//!
//! In this crate, *sealed* means encrypted and authenticated, and to *open* is to decrypt and verify.
//! A terminal's *standing* is its service mode: full or restricted.

#![warn(clippy::print_stderr, reason = "it panics on a full disk, and the exit code is then useless")]

pub mod access;
pub mod cli;
pub mod doctor;
pub mod hardware_key;
pub mod hooks;
pub mod license;
pub mod local_proxy;
pub mod machine;
pub mod net;
pub mod platform;
pub mod shell;
pub mod update;
