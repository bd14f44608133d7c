//! Runs the vendor's programs when the terminal's service mode (its *standing*: full or restricted) changes, and when
//! the cluster offers an update or sends a notice.
//!
//! ```text
//!  service mode (latest wins) ──┐
//!                               ├─▶ queue.rs: one hook at a time ─▶ runner.rs ──▶ the vendor's program
//!  update, notify (each once) ──┘   retries `full`, `restricted`    limits argv, environment, time and output
//! ```
//!
//! Hooks run in a separate task, so they never delay the protocol.

pub mod config;
mod occasion;
mod queue;
mod runner;

pub use config::{HookCommand, HooksConfig};
pub use occasion::{Notice, Occasion, TerminalStanding};
pub use queue::HookQueue;
pub use runner::{HookEnd, HookOutcome, run_hook, run_hook_with};
