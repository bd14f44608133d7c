//! The socket for the terminal's other programs: they get the terminal's state and the license token, and hand over
//! the activation code. A connection has one question and one answer (`docs/middleware.md`).
//!
//! ```text
//!   app ──▶ socket.rs ──▶ gate.rs (uid, app, rate) ──▶ the agent's loop ──▶ the machine
//!                 ◀── wire.rs (JSON lines)                                  judges and signs
//! ```

pub mod client;
mod config;
mod gate;
pub mod socket;
mod state;
pub mod wire;

pub use config::{LICENSE_SOCKET, LicenseConfig};
pub use state::TerminalState;
