//! Building blocks for attacks, limited to what a real attacker could do. `redteam` and `dev` combine them.

mod connection;
mod terminal;

pub use connection::Connection;
pub use terminal::{ScriptedTerminal, SessionAnswer, SessionRequest};
