//! The steps of which all attacks are made, with the means that real attackers would have. `redteam` and the scene of
//! `dev` put them together.

mod connection;
mod terminal;

pub use connection::Connection;
pub use terminal::{ScriptedTerminal, SessionAnswer, SessionRequest};
