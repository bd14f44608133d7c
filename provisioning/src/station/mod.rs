//! An offline provisioning station. It provisions each terminal of one lot exactly once, and never loses a unit.
//!
//! ```text
//!   setup.rs     station.key, station.pub ──▶ factory certifies ──▶ lot.firmware.json, cluster.public.json
//!   open.rs      opens the station's directory, and cross-checks its files
//!   burn.rs      plan ──▶ write ──▶ settle.rs: the OTP's contents decide the unit's state
//!   recover.rs   rebuilds a unit from its terminal, after the journal was restored from a backup
//!   verify.rs    runs a provisioned terminal's boot check
//!   export.rs    exports units, encrypted for the cluster, in signed and numbered manifests
//!
//!   journal.rs   one durable line per step (step.rs) on a medium.rs; ledger.rs has the units, summary.rs caches them
//!   terminal.rs  the connected terminal: components and memory
//!   spellings.rs unusual formats of component values that were provisioned before
//! ```
//!
//! Invariants:
//! - Memory that is not blank is never written.
//! - A manifest entry is on disk before its unit's OTP is written, so no provisioned unit is ever lost.
//! - The seed, pre-shared key and fuse secret are in memory only while their unit is provisioned. Then they are wiped.

mod burn;
mod export;
mod hardware_key;
mod journal;
mod ledger;
mod medium;
mod open;
mod recover;
mod settle;
pub mod setup;
mod spellings;
mod step;
mod summary;
mod terminal;
mod verify;

pub use burn::{BurnConsent, BurnError, BurnedUnit};
pub use export::{ExportError, ExportedUnits};
pub use hardware_key::HardwareKeyError;
pub use journal::JournalError;
pub use ledger::{ExportedManifest, Ledger, LedgerError, Unit, UnitState};
pub use medium::{FileMedium, Medium};
pub use open::{OpenError, StationParts};
pub use spellings::Spellings;
pub use step::{Bytes, ManifestNumber, PlannedUnit, Tag, UnitNumber, VoidReason};
pub use terminal::{Memory, Terminal, TerminalError};
pub use verify::{VerifiedUnit, VerifyError};

use events::identity::certificate::CertifiedStation;
use events::identity::fingerprint::Fingerprint;
use events::identity::key::StationKey;
use events::identity::lot::LotFirmware;
use events::ids::{LotId, StationId};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use hmac::{Hmac, KeyInit, Mac};
use journal::Journal;
use sha2::Sha384;
use zeroize::Zeroizing;

/// A station that is ready to provision. It holds the journal's lock until it is dropped.
#[derive(Debug)]
pub struct Station {
    key: StationKey,
    certified: CertifiedStation,
    firmware: LotFirmware,
    cluster: ClusterPublic,
    hardware_key: Zeroizing<[u8; 48]>,
    journal: Journal,
}

impl Station {
    #[must_use]
    pub fn id(&self) -> StationId {
        self.certified.station()
    }

    #[must_use]
    pub fn lot(&self) -> LotId {
        self.certified.lot()
    }

    #[must_use]
    pub fn firmware(&self) -> &LotFirmware {
        &self.firmware
    }

    #[must_use]
    pub fn cluster(&self) -> &ClusterPublic {
        &self.cluster
    }

    /// The total number of units that the station may provision.
    #[must_use]
    pub fn quota(&self) -> u32 {
        self.certified.quota()
    }

    /// The certificate's expiry, after which the station provisions nothing.
    #[must_use]
    pub fn until(&self) -> Timestamp {
        self.certified.until()
    }

    /// Every unit that it ever planned, with its state.
    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        self.journal.ledger()
    }

    /// Identifies a terminal in the journal by a digest of its components, which only this station can compute.
    #[must_use]
    pub fn hardware_tag(&self, fingerprint: &Fingerprint) -> Tag {
        let encoded = fingerprint.components().iter().map(|component| component.encode());
        let whole = encoded.fold(Zeroizing::new(Vec::new()), |mut whole, component| {
            whole.extend_from_slice(&component);
            whole
        });
        let digest = hmac_sha384(&self.hardware_key[..], &whole);
        Tag(std::array::from_fn(|i| digest[i]))
    }
}

fn hmac_sha384(key: &[u8], message: &[u8]) -> [u8; 48] {
    #[allow(clippy::expect_used, reason = "HMAC takes keys of every length")]
    let mut mac = <Hmac<Sha384> as KeyInit>::new_from_slice(key).expect("HMAC takes any key");
    mac.update(message);
    mac.finalize().into_bytes().into()
}
