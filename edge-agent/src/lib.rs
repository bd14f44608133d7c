//! The program on the terminal: a pure protocol machine and a thin shell around it.
//!
//! ```text
//!   OTP, components ──▶ boot check ──▶ Machine ◀──▶ shell ◀──▶ NATS, state file, clock, entropy
//! ```
//!
//! [`machine`] makes every decision and does no I/O; [`shell`] does the I/O and makes no decision; [`cli`] is the
//! command line. [`platform`] reads the terminal's clock, randomness and flash. [`license`] gives apps the license
//! token, [`hooks`] runs the vendor's programs when the terminal's rights change, and [`update`] installs software,
//! which is all that a restricted terminal may do. `muster fleet` drives the same machine for many simulated
//! terminals in one process. [`access`] gets a player's access token from an authorizer.

#![warn(clippy::print_stderr, reason = "it panics on a full disk, and the exit code is then useless")]

pub mod access;
pub mod cli;
pub mod doctor;
pub mod hardware_key;
pub mod hooks;
pub mod license;
pub mod machine;
pub mod platform;
pub mod shell;
pub mod update;
