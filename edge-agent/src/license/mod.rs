//! The license socket. Other programs on the terminal use it to read the terminal's state, get the license token, and
//! submit the activation code. Each connection carries one request and one response (`docs/reference/agent.md`).
//!
//! ```text
//!  app ──▶ socket.rs ──▶ gate.rs (uid, app, rate) ──▶ the agent's loop ──▶ the state machine
//!                ◀── wire.rs (JSON lines)                                  verifies and signs
//! ```

pub mod client;
mod config;
mod gate;
pub mod socket;
mod state;
pub mod wire;

pub use config::{LICENSE_SOCKET, LicenseConfig};
pub use state::TerminalState;
