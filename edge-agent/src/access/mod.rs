//! Gets and renews the access token for a service behind `muster authorizer` (`docs/reference/authorizer.md`). This
//! code runs as the player's user, outside the agent, and uses only the socket's request for the license token.
//!
//! ```text
//!   renewal.rs (the loop)
//!        ▼
//!   token_file.rs (files, lock) ──▶ session.rs (when to renew or retry)
//!        └──▶ exchange.rs ──▶ POST nonce ──▶ the agent's socket ──▶ POST session
//! ```

mod error;
mod exchange;
mod renewal;
mod session;
mod site;
mod token_file;

pub use error::{AccessError, Refusal};
pub use exchange::{AccessToken, Exchange, Grant};
pub(crate) use renewal::{Demand, TokenConsumer, keep_fresh};
pub use site::Site;
pub use token_file::{Current, TokenFile};
