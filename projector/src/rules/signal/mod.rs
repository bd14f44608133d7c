//! Signals: typed facts that rules count.
//!
//! Code that applies an event calls [`Step::signal`] for relevant facts, which adds the device's lot, station, reseller
//! and address. Signals are evaluated once the whole entry is applied, so their order within it does not matter.
//!
//! - `device` is set only if its own key or signature was verified, so that a forged message cannot frame a device.
//! - Refusals that muster itself caused (lag, restarts) produce no signal.
//! - Routine heartbeats produce none either.

mod kind;
mod sizes;
mod value;

pub use kind::{CodeHealthIssue, Field, LicenseChangeKind, NetworkChangeKind, SharingReason, SignalKind};
pub use sizes::GroupSizes;
pub(crate) use sizes::SIZED;
pub use value::Value;
pub(crate) use value::WEEKDAYS;

use crate::vocabulary::subject::FlagSubject;
use events::ids::{
    AddressDigest, CodeBatchId, CodeDigest, CustomerDigest, DeviceId, LicenseId, LotId, RecordDigest,
    RegionName, SourceId, StationId,
};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use events::vocabulary::network::NetworkFacts;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::{ComponentKind, Factor, FlagKind, OperationKind};
use serde::{Deserialize, Serialize};

/// One signal. Unknown fields, and those that its kind lacks, are none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signal {
    pub kind: SignalKind,
    /// How often it happened, since refusals are logged as totals.
    pub count: u32,
    /// Only if the device was authenticated.
    pub device: Option<DeviceId>,
    pub source: Option<SourceId>,
    pub address: Option<AddressDigest>,
    pub lot: Option<LotId>,
    pub station: Option<StationId>,
    pub reseller: Option<String>,
    pub batch: Option<CodeBatchId>,
    pub code: Option<CodeDigest>,
    pub record: Option<RecordDigest>,
    pub from: Option<RegionName>,
    pub minutes: Option<u32>,
    /// The day of the week on which it occurred, in UTC. Monday is 0.
    pub weekday: Option<u32>,
    pub hour: Option<u32>,
    pub minute: u32,
    pub plan: Option<String>,
    pub firmware: Option<u32>,
    pub boot_count: Option<u32>,
    pub amount: Option<u32>,
    pub days: Option<u32>,
    pub hold: Option<HoldName>,
    pub caller: Option<String>,
    pub role: Option<String>,
    pub facts: Facts,
    pub mismatched: bool,
    pub directed: bool,
    pub first: bool,
    pub new_address: bool,
    pub known: bool,
    pub elsewhere: bool,
    pub sizes: GroupSizes,
    pub detail: Option<Detail>,
    pub subject: Option<FlagSubject>,
    /// Whether the device has a license that has not ended, and supports challenges; for back-tests.
    pub licensed: bool,
    pub answers: bool,
    /// Whether a terminal with a license uses the source; for back-tests.
    pub source_is_licensed: bool,
}

/// What the state says about a signal's license, device and address. A back-test has only the copy in the signal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub license: Option<LicenseId>,
    pub customer: Option<CustomerDigest>,
    pub license_days: Option<u32>,
    pub online_hours: Option<u32>,
    pub network: NetworkFacts,
}

/// Fields that only specific kinds have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    Code(CodeHealthIssue),
    Tamper(TamperReason),
    Operation(OperationKind),
    Factor(Factor),
    Flag(FlagKind),
    Part(ComponentKind),
    Sharing(SharingReason),
    License(LicenseChangeKind),
    Network(NetworkChangeKind),
}

/// A duration in the form used by a signal's `minutes` field.
pub(crate) fn minutes_between(from: Timestamp, until: Timestamp) -> u32 {
    u32::try_from(until.millis_since(from) / 60_000).unwrap_or(u32::MAX)
}

impl Detail {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Detail::Code(health_issue) => health_issue.as_str(),
            Detail::Tamper(reason) => reason.as_str(),
            Detail::Operation(kind) => kind.as_str(),
            Detail::Factor(factor) => factor.as_str(),
            Detail::Flag(kind) => kind.as_str(),
            Detail::Part(part) => part.as_str(),
            Detail::Sharing(reason) => reason.as_str(),
            Detail::License(change) => change.as_str(),
            Detail::Network(change) => change.as_str(),
        }
    }
}

impl Signal {
    /// A signal without a subject.
    #[must_use]
    pub fn new(kind: SignalKind) -> Self {
        Signal {
            kind,
            count: 1,
            device: None,
            source: None,
            address: None,
            lot: None,
            station: None,
            reseller: None,
            batch: None,
            code: None,
            record: None,
            from: None,
            minutes: None,
            weekday: None,
            hour: None,
            minute: 0,
            plan: None,
            firmware: None,
            boot_count: None,
            amount: None,
            days: None,
            hold: None,
            caller: None,
            role: None,
            facts: Facts::default(),
            mismatched: false,
            directed: false,
            first: false,
            new_address: false,
            known: false,
            elsewhere: false,
            sizes: GroupSizes::default(),
            detail: None,
            subject: None,
            licensed: false,
            answers: false,
            source_is_licensed: false,
        }
    }

    /// A signal about an authenticated device.
    #[must_use]
    pub fn of_device(kind: SignalKind, device: DeviceId) -> Self {
        Signal { device: Some(device), ..Signal::new(kind) }
    }

    /// A signal about a source, whichever device its messages named.
    #[must_use]
    pub fn of_source(kind: SignalKind, source: SourceId, count: u32) -> Self {
        Signal { source: Some(source), count, ..Signal::new(kind) }
    }

    #[must_use]
    pub fn with(self, detail: Detail) -> Self {
        Signal { detail: Some(detail), ..self }
    }
}
