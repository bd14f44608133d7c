//! Software updates, which also work while the terminal is restricted.
//!
//! ```text
//!  verdict, timer ─▶ updater.rs ─▶ NATS: the offer ────▶ judge.rs ─▶ job.rs: Downloading ─▶ Verified ─▶ Installing ─▶ Installed
//!                       ▲                                   │             │ download.rs ◀─ http.rs     │ the vendor's hook
//!                       │                                   ▼             └────── journal.rs: each step on flash first
//!        failure_report.rs: for heartbeats             refused: not reported           consent.rs: is it still offered?
//! ```
//!
//! A download goes into a file (`store.rs`, `sink.rs`), or through a pipe to the hook (`stream.rs`). If the agent's
//! state needs the disk space, `free_space.rs` deletes the file.
//!
//! Invariants:
//! - The hook receives only bytes of an artifact whose size and digest match an offer signed by a pinned key. A hook
//!   that downloads the artifact itself receives that size and digest, and must verify them.
//! - An update that the cluster withdrew before the hook started is not installed until the cluster offers it again,
//!   provided that the terminal could reach the cluster.
//! - The agent never drops a job because of a clock that no authenticated time has confirmed in this boot.
//! - The anti-rollback floor (the minimum version) rises only after the offered version has booted, and never
//!   decreases.
//! - Each step is durable before the next begins. After a power cut, the update continues from the last step.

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
mod pace;
mod redirect;
mod sink;
mod store;
mod stream;
mod updater;
mod variables;
mod worker;

pub use crate::machine::UpdateEvent;
pub use crate::net::{Proxy, ProxySetting};
pub use config::{Delivery, OfferUrl, UpdateConfig};
pub use download::{Download, DownloadOutcome};
pub use free_space::free_space_for_state;
pub(crate) use http::{ConnectOptions, Transport, can_fetch};
pub use http::{HttpClient, HttpError, PostResponse};
pub use job::{Job, Source, StartOutcome, Step};
pub use journal::{
    InstalledVersion, Journal, JournalError, ReportState, UnsettledVersion, UpdateState, read,
};
pub use judge::{Target, judge};
pub use local_time::time_zone;
pub(crate) use store::holds;
pub use updater::{UpdateEffect, UpdateIdentity, Updater, folder};
pub use variables::offer_variables;
