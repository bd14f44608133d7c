//! Tools for testing muster itself. They are in the program `muster-lab`, which customers do not install.
//!
//! ```text
//!   auth_callout.rs   a cluster whose terminals log in through NATS auth callout
//!   simulated/        the real API and an authorizer around a fleet in virtual time
//!   generated/        synthetic logs, written without a cluster     muster-lab make-log
//!   redteam/          the attack suite, which tests detection       muster-lab redteam
//! ```

#![warn(clippy::print_stderr, reason = "`stderr::say` does not panic on a full disk")]

pub mod auth_callout;
pub mod generated;
pub mod redteam;
pub mod simulated;

use std::path::PathBuf;

/// The program with this name that was built beside the running one.
///
/// # Panics
/// If it has not been built.
#[must_use]
pub fn built(name: &str) -> PathBuf {
    let running = std::env::current_exe().unwrap_or_else(|error| panic!("finding this program: {error}"));
    // Cargo puts test programs into a subdirectory of the directory with the programs.
    let program = running.ancestors().map(|dir| dir.join(name)).find(|program| program.is_file());
    program.unwrap_or_else(|| panic!("{name} is not built; run `cargo build --workspace`"))
}
