//! All event types of the log, one file per family.
//!
//! An event is stored as (kind, rkyv bytes). The kind identifies both the event and its version: a changed event gets a
//! new number, and its old shape gets an upcast. A reader therefore knows from two bytes whether it can decode the
//! rest. Kinds are never reused. `tests/golden/` has golden bytes for every kind that was ever released.
//!
//! The node that proposes an event *attests* to the checks that need keys (tags, signatures, HPKE, code derivation).
//! The projector validates again everything that depends on state.

pub mod access;
pub mod activation;
pub mod authorizer;
pub mod ban;
pub mod billing;
pub mod bulk_change;
pub mod challenge;
pub mod cluster;
pub mod description;
pub mod flag;
mod free_text;
pub mod hardware_key;
pub mod heartbeat;
pub mod keys;
mod level;
pub mod license;
pub mod naming;
pub mod network;
pub mod operation;
pub mod policy;
pub mod provisioning;
pub mod rejection;
pub mod request;
pub mod reseller;
pub mod restore;
pub mod retention;
pub mod rollout;
pub mod rule;
pub mod session;
pub mod shared;
pub mod signal;
pub mod subscription;
pub mod update;

pub use access::{
    AccountNamed, ApiTokenCreated, ApiTokenRevoked, LoginRestored, LoginRevoked, WriteAttributed,
};
pub use activation::{ActivationLost, DeviceActivated, StorageFailed};
pub use authorizer::{AuthorizerKeysRotated, ServiceAddressesSeen, UsageReported};
pub use ban::{SourceBanned, SourceUnbanned};
pub use billing::{
    CustomerSet, GracePeriodSet, LedgerChanged, LicenseAssigned, LicenseCodeIssued, LicenseCreated,
    OwnerConfirmed, PlanDefined, PlanSelected,
};
pub use bulk_change::{
    LargeChangeConfirmed, LargeChangeRejected, LargeChangeUndone, WriteGuarded, WriteListed,
};
pub use challenge::{AbilitiesSeen, ChallengeOrdered};
pub use cluster::{
    CheckpointSigned, ClockJumpDoubted, ClusterCreated, HeartbeatIntervalSet, LevelRaised, MemberAdded,
    MemberPlace, MemberRemoved, Tick,
};
pub use flag::{ConfirmationWithdrawn, FlagCleared, FlagConfirmed};
pub use hardware_key::{
    BindingChangeUndone, HardwareKeyBound, HardwareKeyProven, HardwareKeyProvisioned, HardwareKeyRefused,
    HardwareKeyReplaced, HardwareKeyUnbound,
};
pub use heartbeat::{HeartbeatObserved, SpoolDrained};
pub use keys::{BundleVersionSeen, KeyringChanged, TrustBundlePublished};
pub use license::{
    CodeReplaced, CodeVoided, CodesIssued, LicenseCancelled, LicenseReissued, LicenseRenewed, LicenseResumed,
    LicenseSuspended, LicenseTokenRecalled, LicenseTransferred, SaleVoided,
};
pub use naming::{ReferenceSet, UnitsLabelled};
pub use network::NetworksDescribed;
pub use operation::{BreakerReset, BreakerTripped, OperationOrdered, OperationSettled};
pub use policy::{
    CaseDecided, HeldStepAllowed, HeldStepDropped, PoliciesAdopted, StepApproved, StepRejected,
};
pub use provisioning::{DeviceProvisioned, LotCreated, SecretsRewrapped, StationCertified, StationRevoked};
pub use rejection::{RejectionSummary, TamperReported};
pub use request::{RequestKeyed, WriteConditioned, WriteKeyed, WriteSubject};
pub use reseller::{QuotaChanged, ResellerTokenCreated, WriteScoped};
pub use restore::{ChangesRepeated, LostImportsAllowed};
pub use retention::{CustomerErased, DeviceRetired, HorizonAdvanced, RetentionChanged, SegmentBoundary};
pub use rollout::{
    DeviceGroupChanged, LotFileSeen, LotsIncluded, StagedUpdatePlanned, TerminalReinstalled, UpdatePlanned,
    UpdatePushed, UpdateReported, UpdateRetried,
};
pub use rule::{AllowanceEnded, ScenariosAdopted, SubjectAllowed};
pub use session::SessionResumed;
pub use signal::{CodesRefused, ConnectionSeen, ConnectionsLeaked, CustomerKeySet};
pub use subscription::{
    CodeRestored, DeviceMarkedStolen, LicenseChangeUndone, LicenseConvertedToCode, LicensePaused,
    LicenseToppedUp, OwnPlanTopUpsIssued, PlanChanged, StolenMarkLifted, TopUpCodesIssued,
};
pub use update::{UpdateAborted, UpdateCreated, UpdatePaused, UpdateResumed};

/// An error from encoding or decoding an event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    #[error(
        "event kind {0} is not known to this version; upgrade this node, or replay offline with --skip-unknown"
    )]
    UnknownKind(u16),
    #[error("event kind {kind} has malformed bytes: {why}")]
    Malformed { kind: u16, why: String },
    #[error("an event of {got} bytes is larger than the {max} allowed")]
    TooLarge { got: usize, max: usize },
}

/// Defines [`Event`]. Each current kind is listed as `number => Event since level`, with the feature level that
/// introduced it. Superseded kinds follow `old:`, as `number => old shape => Event`. The event implements `From` for
/// its old shape, which only [`Event::decode`] uses.
macro_rules! vocabulary {
    (
        $($number:literal => $name:ident since $level:literal),+ $(,)?
        old: $($old_number:literal => $old:ty => $now:ident),* $(,)?
    ) => {
        /// Any event, decoded.
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
        #[serde(tag = "event", content = "data")]
        pub enum Event {
            $($name($name)),+
        }

        impl Event {
            /// The numbers of all kinds that this version writes.
            pub const KINDS: &'static [u16] = &[$($number),+];

            /// The numbers of superseded kinds, which this version reads but does not write.
            pub const OLD_KINDS: &'static [u16] = &[$($old_number),*];

            /// The names of all events.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($name)),+];

            /// For each of [`Event::KINDS`], the feature level from which members know it.
            pub const LEVELS: &'static [u16] = &[$($level),+];

            const fn level_of_kind(&self) -> u16 {
                match self { $(Event::$name(_) => $level),+ }
            }

            /// The name of the event that a kind decodes to, whatever its version; `None` for an unknown kind.
            #[must_use]
            pub const fn name_of(kind: u16) -> Option<&'static str> {
                match kind {
                    $($number => Some(stringify!($name)),)+
                    $($old_number => Some(stringify!($now)),)*
                    _ => None,
                }
            }

            #[must_use]
            pub const fn kind(&self) -> u16 {
                match self { $(Event::$name(_) => $number),+ }
            }

            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self { $(Event::$name(_) => stringify!($name)),+ }
            }

            /// The event's rkyv bytes (little endian, unaligned).
            pub fn encode(&self) -> Result<Vec<u8>, EventError> {
                let kind = self.kind();
                let encoded = match self {
                    $(Event::$name(event) => rkyv::to_bytes::<rkyv::rancor::Error>(event)),+
                };
                let bytes = encoded.map_err(|e| EventError::Malformed { kind, why: e.to_string() })?.to_vec();
                within_limit(bytes)
            }

            /// Validates, decodes and upcasts; never panics, whatever the bytes.
            pub fn decode(kind: u16, bytes: &[u8]) -> Result<Self, EventError> {
                let decoded: Result<Self, rkyv::rancor::Error> = match kind {
                    $($number => rkyv::from_bytes::<$name, _>(bytes).map(Event::$name),)+
                    $($old_number => rkyv::from_bytes::<$old, _>(bytes).map(|was| Event::$now(was.into())),)*
                    unknown => return Err(EventError::UnknownKind(unknown)),
                };
                decoded.map_err(|e| EventError::Malformed { kind, why: e.to_string() })
            }
        }

        $(impl From<$name> for Event {
            fn from(event: $name) -> Self {
                Event::$name(event)
            }
        })+
    };
}

vocabulary! {
    1 => ClusterCreated since 9,
    2 => Tick since 9,
    3 => CheckpointSigned since 9,
    4 => MemberAdded since 9,
    5 => MemberRemoved since 9,
    6 => LevelRaised since 11,
    10 => LotCreated since 9,
    11 => StationCertified since 9,
    12 => StationRevoked since 9,
    13 => DeviceProvisioned since 9,
    14 => SecretsRewrapped since 9,
    15 => UnitsLabelled since 10,
    20 => CodesIssued since 9,
    21 => CodeVoided since 9,
    22 => LicenseTransferred since 9,
    23 => LicenseRenewed since 9,
    24 => LicenseSuspended since 9,
    25 => LicenseResumed since 9,
    26 => LicenseReissued since 9,
    27 => ReferenceSet since 10,
    30 => DeviceActivated since 9,
    31 => LicenseTokenRecalled since 10,
    40 => SessionResumed since 9,
    41 => AbilitiesSeen since 10,
    42 => ChallengeOrdered since 10,
    50 => HeartbeatObserved since 9,
    51 => SpoolDrained since 9,
    60 => RejectionSummary since 9,
    61 => TamperReported since 9,
    62 => CodesRefused since 10,
    63 => ConnectionSeen since 10,
    70 => FlagCleared since 9,
    71 => ScenariosAdopted since 10,
    72 => SubjectAllowed since 10,
    73 => AllowanceEnded since 10,
    74 => FlagConfirmed since 10,
    75 => PoliciesAdopted since 10,
    76 => CaseDecided since 10,
    77 => ConfirmationWithdrawn since 10,
    80 => OperationOrdered since 9,
    81 => OperationSettled since 9,
    82 => BreakerReset since 9,
    83 => BreakerTripped since 9,
    84 => SourceBanned since 10,
    85 => SourceUnbanned since 10,
    86 => StepApproved since 10,
    87 => StepRejected since 10,
    88 => HeldStepAllowed since 10,
    89 => HeldStepDropped since 10,
    90 => UpdateCreated since 9,
    91 => UpdatePaused since 9,
    92 => UpdateResumed since 9,
    93 => UpdateAborted since 9,
    94 => UpdatePlanned since 10,
    95 => UpdateReported since 10,
    96 => UpdateRetried since 10,
    97 => UpdatePushed since 10,
    98 => DeviceGroupChanged since 10,
    100 => RequestKeyed since 9,
    101 => WriteKeyed since 10,
    102 => WriteConditioned since 11,
    110 => WriteAttributed since 11,
    111 => LoginRevoked since 11,
    112 => LoginRestored since 11,
    117 => WriteGuarded since 11,
    118 => LargeChangeConfirmed since 11,
    119 => LargeChangeRejected since 11,
    120 => LargeChangeUndone since 11,
    122 => LicenseCancelled since 11,
    123 => SaleVoided since 11,
    124 => CodeReplaced since 11,
    130 => UsageReported since 12,
    131 => AuthorizerKeysRotated since 12,
    132 => ActivationLost since 12,
    133 => WriteListed since 12,
    134 => AccountNamed since 12,
    135 => PlanChanged since 12,
    136 => TopUpCodesIssued since 12,
    137 => LicenseToppedUp since 12,
    138 => LicensePaused since 12,
    139 => LicenseConvertedToCode since 12,
    140 => LicenseChangeUndone since 12,
    141 => CodeRestored since 12,
    142 => DeviceMarkedStolen since 12,
    143 => StolenMarkLifted since 12,
    144 => HardwareKeyProvisioned since 12,
    145 => HardwareKeyProven since 12,
    146 => HardwareKeyRefused since 12,
    147 => HardwareKeyBound since 12,
    148 => HardwareKeyUnbound since 12,
    149 => BindingChangeUndone since 12,
    150 => HeartbeatIntervalSet since 12,
    151 => ServiceAddressesSeen since 13,
    152 => LicenseCreated since 13,
    153 => LedgerChanged since 13,
    154 => LicenseAssigned since 13,
    155 => LicenseCodeIssued since 13,
    156 => CustomerSet since 13,
    157 => PlanDefined since 13,
    158 => PlanSelected since 13,
    159 => OwnerConfirmed since 13,
    160 => HardwareKeyReplaced since 13,
    161 => KeyringChanged since 13,
    162 => TrustBundlePublished since 13,
    163 => BundleVersionSeen since 13,
    164 => RetentionChanged since 13,
    165 => SegmentBoundary since 13,
    166 => HorizonAdvanced since 13,
    167 => DeviceRetired since 13,
    168 => CustomerErased since 13,
    169 => ApiTokenCreated since 13,
    170 => ApiTokenRevoked since 13,
    171 => ConnectionsLeaked since 14,
    172 => GracePeriodSet since 14,
    173 => StorageFailed since 14,
    174 => NetworksDescribed since 14,
    175 => CustomerKeySet since 14,
    176 => StagedUpdatePlanned since 15,
    177 => LotsIncluded since 15,
    178 => LotFileSeen since 15,
    179 => TerminalReinstalled since 15,
    180 => ResellerTokenCreated since 15,
    181 => WriteScoped since 15,
    182 => QuotaChanged since 15,
    183 => ChangesRepeated since 16,
    184 => LostImportsAllowed since 16,
    185 => OwnPlanTopUpsIssued since 16,
    198 => ClockJumpDoubted since 16,
    old:
}

fn within_limit(bytes: Vec<u8>) -> Result<Vec<u8>, EventError> {
    let max = crate::limits::EVENT_BYTES_MAX;
    if bytes.len() > max { Err(EventError::TooLarge { got: bytes.len(), max }) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A vocabulary in its third version: one event changed twice.
    #[allow(dead_code, reason = "the vocabulary brings more than is asked here")]
    mod third {
        use super::super::{EventError, within_limit};
        use rkyv::{Archive, Deserialize, Serialize};

        #[derive(Archive, Serialize, Deserialize)]
        pub(super) struct MovedFirst {
            pub region: u8,
        }

        #[derive(Archive, Serialize, Deserialize)]
        pub(super) struct MovedSecond {
            pub region: String,
        }

        #[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
        pub struct Moved {
            pub region: String,
            pub by: Option<String>,
        }

        impl From<MovedFirst> for Moved {
            fn from(was: MovedFirst) -> Self {
                MovedSecond { region: format!("region-{}", was.region) }.into()
            }
        }

        impl From<MovedSecond> for Moved {
            fn from(was: MovedSecond) -> Self {
                Moved { region: was.region, by: None }
            }
        }

        vocabulary! {
            7 => Moved since 9,
            old:
            5 => MovedFirst => Moved,
            6 => MovedSecond => Moved,
        }

        pub(super) fn bytes_of_first() -> Vec<u8> {
            rkyv::to_bytes::<rkyv::rancor::Error>(&MovedFirst { region: 4 }).unwrap().to_vec()
        }

        pub(super) fn bytes_of_second() -> Vec<u8> {
            let second = MovedSecond { region: "eu".into() };
            rkyv::to_bytes::<rkyv::rancor::Error>(&second).unwrap().to_vec()
        }
    }

    #[test]
    fn an_event_of_an_older_version_is_upcast_to_the_current_version() {
        let moved = |region: &str, by: Option<&str>| {
            third::Event::Moved(third::Moved { region: region.into(), by: by.map(String::from) })
        };
        assert_eq!(third::Event::decode(5, &third::bytes_of_first()), Ok(moved("region-4", None)));
        assert_eq!(third::Event::decode(6, &third::bytes_of_second()), Ok(moved("eu", None)));
        let today = moved("eu", Some("ops"));
        assert_eq!(today.kind(), 7, "what is written has the newest number");
        assert_eq!(third::Event::decode(7, &today.encode().unwrap()), Ok(today));
        std::assert_matches!(
            third::Event::decode(6, &third::bytes_of_first()),
            Err(EventError::Malformed { kind: 6, .. })
        );
    }

    #[test]
    fn every_number_has_a_unique_meaning() {
        let mut numbers = [Event::KINDS, Event::OLD_KINDS].concat();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!(numbers.len(), Event::KINDS.len() + Event::OLD_KINDS.len());
    }
}
