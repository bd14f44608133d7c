//! Trust bundles, which replace the cluster keys, NATS URLs and CAs of the firmware (protocol.md 5.16).
//!
//! ```text
//!   follower.rs ──┬─▶ schedule.rs                  when to request a bundle
//!                 ├─▶ download.rs                  from `[trust] url`
//!                 ├─▶ store.rs ──▶ record.rs       what is in effect, and its form on flash
//!                 └─▶ migration.rs                 moves the connection to new servers, and back if they fail
//! ```

pub mod download;
mod follower;
mod migration;
mod record;
mod schedule;
mod store;
mod writer;

pub(super) use follower::{BUNDLE_REQUEST, BundleFollower};
pub use store::{TrustStore, TrustSummary};
