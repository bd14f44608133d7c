//! Software update, which a restricted terminal may do, too.
//!
//! ```text
//!   verdict, timer ─▶ updater.rs ─▶ NATS: the offer ────▶ judge.rs ─▶ job.rs: Downloading ─▶ Verified ─▶ Installing ─▶ Installed
//!                        ▲                                   │             │ download.rs ◀─ http.rs     │ the vendor's hook
//!                        │                                   ▼             └────── journal.rs: each step on flash first
//!         failure_report.rs: for heartbeats             refused: not reported           consent.rs: is it still offered?
//! ```
//!
//! A download goes into a file (`store.rs`, `sink.rs`), or through a pipe to the hook (`stream.rs`). If the agent's
//! state needs the disk space, `free_space.rs` deletes the file.
//!
//! Invariants:
//! - The hook only gets bytes of an artifact with the size and digest of an offer that a pinned key signed. A hook
//!   that downloads by itself gets that size and digest, and must compare them.
//! - An update that the cluster withdrew before the hook began is not installed until the cluster offers it again,
//!   provided that the terminal could ask.
//! - The agent drops no job because of a clock that no sealed time of this boot confirmed.
//! - The floor rises only after the offered version has booted, and it never decreases.
//! - Each step is durable before the next begins. After a power cut the work continues from the last one.

mod config;
mod consent;
mod download;
mod failure_report;
mod free_space;
mod http;
mod job;
mod journal;
mod judge;
mod local_time;
mod mirrors;
mod offer_time;
mod pace;
mod proxy;
mod redirect;
mod sink;
mod store;
mod stream;
mod updater;
mod variables;
mod worker;

pub use crate::machine::UpdateEvent;
pub use config::{Delivery, OfferUrl, UpdateConfig};
pub use download::{Download, DownloadOutcome};
pub use free_space::free_space_for_state;
pub use http::{HttpClient, HttpError, PostResponse};
pub use job::{Job, Source, StartOutcome, Step};
pub use journal::{
    InstalledVersion, Journal, JournalError, ReportState, UnsettledVersion, UpdateState, read,
};
pub use judge::{Target, judge};
pub use local_time::time_zone;
pub use offer_time::OfferTime;
pub use proxy::{Proxy, ProxySetting};
pub use updater::{UpdateEffect, UpdateIdentity, Updater, folder};
pub use variables::offer_variables;
