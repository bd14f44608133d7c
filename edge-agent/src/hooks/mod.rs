//! Runs the vendor's programs when the terminal's rights change, and when the cluster offers an update or sends a
//! notice.
//!
//! ```text
//!   standing (the newest counts) ──┐
//!                                  ├─▶ queue.rs: one hook at a time ─▶ runner.rs ──▶ the vendor's program
//!   update, notify (each once) ────┘        retries `full`, `restricted`      argv, environment, time, output bounded
//! ```
//!
//! A hook never delays the protocol: it runs in a task of its own.

pub mod config;
mod occasion;
mod queue;
mod runner;

pub use config::{HookCommand, HooksConfig};
pub use occasion::{Notice, Occasion, TerminalStanding};
pub use queue::HookQueue;
pub use runner::{HookEnd, HookOutcome, run_hook, run_hook_with};
