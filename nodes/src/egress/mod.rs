//! Sends replies to terminals. Verdicts, other responses and rejections are encoded here, and published in bursts.
//!
//! ```text
//!   outcomes ──▶ verdict / grant ──encrypt──▶ outbox ──bursts──▶ bus
//!   rejections (plain, one text per reason) ──▶ │
//! ```
//!
//! Invariants: every encrypted reply has a fresh random 96-bit nonce (protocol.md rule 11); replies go only to a
//! [`crate::bus::subject::ReplyInbox`] (rule 13).

pub mod nonces;
pub mod outbox;
pub mod refusal;
pub mod sealer;
pub mod verdict;

pub use outbox::Outbox;
pub use sealer::Sealer;
