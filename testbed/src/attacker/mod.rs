//! The attacks, with the means that real attackers would have.
//!
//! ```text
//!   line.rs            a connection, as a source or at the gate
//!   terminal.rs   a terminal whose holder runs his own protocol code
//!   copy.rs            two copies: an OTP record on another board; a terminal with everything in it
//!   replay.rs          captured sealed heartbeats, sent again over another connection
//!   guess.rs           a source that owns some terminals and guesses activation codes
//! ```

mod connection;
mod copy;
mod guess;
mod replay;
mod terminal;

pub use connection::Connection;
pub use copy::{CopiedRecord, copied_terminal, copy_record};
pub use guess::Guesser;
pub use replay::Replayer;
pub use terminal::{ScriptedTerminal, SessionAnswer};

use crate::cluster::nats::User;
use anyhow::{Context as _, Result};

/// Connects as one of the server's users.
pub async fn connect(url: &str, user: &User) -> Result<async_nats::Client> {
    let options =
        async_nats::ConnectOptions::with_user_and_password(user.name.clone(), user.password.clone());
    options.connect(url).await.with_context(|| format!("connecting to NATS as {}", user.name))
}
