//! Software update, which a restricted terminal may do, too.
//!
//! ```text
//!   verdict, timer ─▶ desk.rs ─▶ NATS: the lot's offer ─▶ judge.rs ─▶ job.rs: Downloading ─▶ Verified ─▶ Installing ─▶ Installed
//!                        ▲                                   │             │ download.rs ◀─ http.rs     │ the vendor's hook
//!                        │                                   ▼             └────── journal.rs: each step on flash first
//!                 result.rs: for heartbeats             refused: not reported           consent.rs: is it still offered?
//! ```
//!
//! `sink.rs` writes the download outside the agent's loop. If the agent's state needs the disk space, `room.rs`
//! deletes the artifact.
//!
//! Invariants:
//! - The hook only gets a file with the size and digest of an offer that a pinned key signed.
//! - An update that the cluster withdrew before the hook began is not installed until the cluster offers it again,
//!   provided that the terminal could ask.
//! - The agent drops no job because of a clock that no sealed time of this boot confirmed.
//! - The floor rises only after the offered version has booted, and it never decreases.
//! - Each step is durable before the next begins. After a power cut the work continues from the last one.

mod config;
mod consent;
mod desk;
mod download;
mod http;
mod job;
mod journal;
mod judge;
mod local_time;
mod mirrors;
mod offer_time;
mod pace;
mod redirect;
mod result;
mod room;
mod sink;
mod worker;

pub use crate::machine::UpdateEvent;
pub use config::{OfferUrl, UpdateConfig};
pub use desk::{UpdateDesk, UpdateIdentity, Wanted, folder};
pub use download::{Download, Fetched};
pub use http::{HttpClient, HttpError};
pub use job::{Job, Settled, Source, Step};
pub use journal::{Installed, Journal, JournalError, Kept, Said, Unsettled, read};
pub use judge::{Target, judge};
pub use local_time::time_zone;
pub use offer_time::OfferTime;
pub use room::give_way;
