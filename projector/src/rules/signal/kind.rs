//! The kinds of signals and their fields. Rules can use only these.
//!
//! The tables in docs/reference/signals.md are generated from the doc comments, so links are relative to that page.

use crate::features;
use serde::{Deserialize, Serialize};

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident => $text:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($(#[$vdoc])* #[serde(rename = $text)] $variant),+ }

        impl $name {
            pub const ALL: &'static [$name] = &[$($name::$variant),+];

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $text),+ }
            }

            /// The variant with this name.
            #[must_use]
            pub fn named(text: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.as_str() == text)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

words! {
    /// The kinds of signals. Routine heartbeats produce none.
    SignalKind {
        /// An activation code starts a session. `minutes` is the time since provisioning.
        Activated => "activated",
        /// An activation is refused because of its code.
        CodeRefused => "code_refused",
        /// The refused code exists. `reason` is `used`, `void` or `not_now`; `batch` and `reseller` are the code's.
        CodeReused => "code_reused",
        /// An operator moves a license to this device.
        LicenseMoved => "license_moved",
        /// This device's license gets the hold `unpaid` or `fraud`.
        LicenseSuspended => "license_suspended",
        /// A terminal resumes its session, for example after the agent restarts.
        Resumed => "resumed",
        /// A new session starts without a code, as with an assigned license. The fields are those of `activated`.
        Rekeyed => "rekeyed",
        /// A session continues from a superseded key: two terminals may share one secret, or a flash write was lost.
        Fork => "fork",
        /// A message is refused because it was already answered.
        Replayed => "replayed",
        /// A message is refused because its authentication tag or signature is invalid.
        NotAuthentic => "not_authentic",
        /// A message is refused because it is malformed.
        Malformed => "malformed",
        /// A message is refused because it asks for a retired protocol version or cipher suite.
        DowngradeRefused => "downgrade_refused",
        /// A sender exceeds its granted message rate. `device` is set only if its key was verified.
        RateExceeded => "rate_exceeded",
        /// A device receives a command three times without executing it.
        Disobeyed => "disobeyed",
        /// A boot check reports altered hardware or an altered record.
        Tampered => "tampered",
        /// A device sends from another region while the previous region is still online. `minutes` is the time since it
        /// was last seen there.
        Moved => "moved",
        /// A device runs older firmware than before.
        FirmwareLowered => "firmware_lowered",
        /// A device misses 30 heartbeat intervals, and at least 30 minutes. `minutes` is how long it used its license
        /// before it went silent.
        Silent => "silent",
        /// A silent device sends again. `minutes` is the time since it was last seen.
        HeardAgain => "heard_again",
        /// A device fails a [challenge](rule-language.md#challenges).
        ChallengeFailed => "challenge_failed",
        /// A device passes a challenge.
        ChallengePassed => "challenge_passed",
        /// A flag is raised. The signal also has the subject's fields.
        Flag => "flag",
        /// A component starts to differ from the provisioned value.
        PartExchanged => "part_exchanged",
        /// A device exceeds the [authorizer's](authorizer.md#detection) rate, path or channel limits by `amount` requests per minute.
        ServiceRateLimited => "service_rate_limited",
        /// Too many players use one device's identity. `reason` is `sessions` or `networks`; `amount` counts refused
        /// requests per minute, or networks.
        ServiceShared => "service_shared",
        /// A device uses the service after missing three heartbeats. `amount` counts these devices at the address.
        ServiceWithoutHeartbeats => "service_without_heartbeats",
        /// A client presents an older license token than the terminal holds.
        ServiceOutdatedToken => "service_outdated_token",
        /// Ten or more devices use the service from an address that sends none of their heartbeats. `amount` counts
        /// them.
        ServiceCrowdedAddress => "service_crowded_address",
        /// A node closes a [leaked NATS connection](nats.md#leaked-connections). A copy may hold it, so there is no
        /// `source`, `region` or `address`.
        ConnectionLeaked => "connection_leaked",
        /// A [license changes](#license-changes), by any route.
        LicenseChanged => "license_changed",
        /// A device connects from [another address](#network-facts).
        NetworkChanged => "network_changed",
        /// A [queue](authorizer.md#fair-queuing) refuses `amount` requests per minute of a device that uses far more
        /// service time than others.
        ServiceOverShare => "service_over_share",
    }
}

words! {
    /// The fields of signals.
    Field {
        Device => "device",
        Source => "source",
        Region => "region",
        Address => "address",
        Lot => "lot",
        Station => "station",
        Reseller => "reseller",
        /// The batch of activation codes.
        Batch => "batch",
        Code => "code",
        Record => "record",
        /// The region that a device connected from before.
        From => "from",
        /// A duration in minutes, depending on the signal: since the device last connected from its previous region,
        /// since it was last seen, since it was provisioned, or for which it used its license.
        Minutes => "minutes",
        /// The hour of the day: in UTC, or by the rule's offset.
        Hour => "hour",
        Firmware => "firmware",
        BootCount => "boot_count",
        /// An optional component differs from the provisioned value.
        Mismatched => "mismatched",
        /// A command is pending for the device.
        Directed => "directed",
        /// The device had no earlier session.
        First => "first",
        /// Whether the device just came from an address that it had for a week or longer.
        NewAddress => "new_address",
        /// Why a code was refused, or what a boot check found.
        Reason => "reason",
        /// The command that the device was given.
        Operation => "operation",
        /// What the device had to prove: `otp`, `hardware`, `signature` or `code`.
        Factor => "factor",
        /// Kind of the flag.
        Kind => "kind",
        /// The subject of the flag.
        Subject => "subject",
        /// The code exists, so it was not guessed.
        ///
        /// It is false before level 11.
        Known => "known",
        /// The refused code's own terminal is online at another address, or the device's heartbeats came from another
        /// network.
        Elsewhere => "elsewhere",
        /// The plan that the license, or the refused code, was sold with.
        Plan => "plan",
        /// The day of the week: in UTC, or by the rule's offset.
        Weekday => "weekday",
        /// A [component](agent-settings.md) such as `emmc-cid` or `vendor-defined`.
        Part => "part",
        /// The amount that an authorizer reported: requests per minute, networks or devices.
        Amount => "amount",
        License => "license",
        /// The keyed digest of the license's customer.
        Customer => "customer",
        /// The API token or user that made the change.
        Caller => "caller",
        Role => "role",
        /// The age of the license.
        LicenseDays => "license_days",
        /// How long the device has sent heartbeats, in its whole life.
        OnlineHours => "online_hours",
        Country => "country",
        Asn => "asn",
        /// Whether the address is fixed, mobile or hosting.
        Network => "network",
        /// What changed about the license or the network.
        Change => "change",
        /// The hold that was placed or lifted.
        Hold => "hold",
        /// How much service time the change added or removed.
        Days => "days",
    }
}

words! {
    /// What happened to a license.
    LicenseChangeKind {
        /// A license is sold or imported, or its code is redeemed.
        Created => "created",
        /// It gets a device.
        Attached => "attached",
        /// It loses its device.
        Detached => "detached",
        /// It goes from one device to another. `device` is the new one.
        Moved => "moved",
        /// It gets a paid period.
        Paid => "paid",
        /// It gets credit in days.
        Credited => "credited",
        /// It gets a goodwill period.
        Goodwill => "goodwill",
        /// A top-up code is redeemed.
        ToppedUp => "topped_up",
        /// An earlier release sets its end date.
        Renewed => "renewed",
        /// A payment or a card is refunded. `minutes` is the time since it was paid or redeemed.
        Refunded => "refunded",
        /// A `hold` is placed: `unpaid`, `pause`, `fraud` or `suspension`.
        HoldPlaced => "hold_placed",
        /// A `hold` is lifted.
        HoldLifted => "hold_lifted",
        Cancelled => "cancelled",
        CancellationWithdrawn => "cancellation_withdrawn",
        /// Its service ends, for whatever reason.
        Expired => "expired",
        PlanChanged => "plan_changed",
        CustomerChanged => "customer_changed",
        CodeIssued => "code_issued",
        ConvertedToCode => "converted_to_code",
        /// An earlier change is undone. That change stays counted.
        Undone => "undone",
        /// An [import](import.md#imports-and-fraud-rules) gives it paid time.
        Imported => "imported",
    }
}

words! {
    /// The largest known difference between a device's network and its previous one.
    NetworkChangeKind {
        First => "first",
        Address => "address",
        Provider => "provider",
        Country => "country",
    }
}

words! {
    /// How an authorizer noticed that an identity is shared.
    SharingReason {
        Sessions => "sessions",
        Networks => "networks",
    }
}

words! {
    /// Why a code that exists was refused.
    CodeHealthIssue {
        /// It belongs to another device's license.
        Used => "used",
        /// It was voided, or another code took its place.
        Void => "void",
        /// It is unused, and the device may not redeem it now.
        NotNow => "not_now",
    }
}

impl SignalKind {
    /// The fields that a signal of this kind may have. Each is present only if its value is known.
    #[must_use]
    pub fn fields(self) -> Vec<Field> {
        Field::ALL.iter().copied().filter(|field| self.has(*field)).collect()
    }

    /// The fields of this kind before feature level 14 added the common ones.
    pub(crate) const fn own_fields(self) -> &'static [Field] {
        use Field::*;
        match self {
            SignalKind::LicenseChanged => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Change, Hold, Days, Minutes]
            }
            SignalKind::NetworkChanged => {
                &[Device, Source, Region, Address, NewAddress, Lot, Station, Reseller, Batch, Change]
            }
            SignalKind::Activated => &[
                Device, Source, Region, Address, NewAddress, Lot, Station, Reseller, Batch, Minutes, Hour,
                Firmware, BootCount, Mismatched, First, Plan, Weekday,
            ],
            SignalKind::Resumed | SignalKind::Rekeyed | SignalKind::Fork => &[
                Device, Source, Region, Address, NewAddress, Lot, Station, Reseller, Batch, Hour, Firmware,
                BootCount, Plan, Weekday,
            ],
            SignalKind::CodeReused => &[
                Device, Source, Region, Address, Lot, Station, Reseller, Batch, Hour, Code, Reason,
                Elsewhere, Plan, Weekday,
            ],
            SignalKind::CodeRefused => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Hour, Known, Weekday]
            }
            SignalKind::LicenseMoved | SignalKind::LicenseSuspended => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Hour, Plan, Weekday]
            }
            SignalKind::RateExceeded => &[Device, Source, Region, Address, Lot, Station, Reseller, Batch],
            // A copy may hold the connections, so the device's own NATS user and address are not blamed.
            SignalKind::ConnectionLeaked => &[Device, Lot, Station, Reseller, Batch],
            SignalKind::HeardAgain => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Minutes, Plan]
            }
            // The sender is not authenticated, so only the fields that the NATS server enforces are known.
            SignalKind::Replayed
            | SignalKind::NotAuthentic
            | SignalKind::Malformed
            | SignalKind::DowngradeRefused => &[Source, Region],
            SignalKind::Disobeyed => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Operation]
            }
            SignalKind::Tampered => &[Source, Region, Lot, Record, Reason],
            SignalKind::Moved => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, From, Minutes]
            }
            SignalKind::FirmwareLowered => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Firmware]
            }
            SignalKind::Silent => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Minutes, Directed, Plan]
            }
            SignalKind::ChallengeFailed | SignalKind::ChallengePassed => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Factor]
            }
            SignalKind::PartExchanged => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Hour, Plan, Weekday, Part]
            }
            SignalKind::ServiceRateLimited
            | SignalKind::ServiceCrowdedAddress
            | SignalKind::ServiceOverShare => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Plan, Amount]
            }
            SignalKind::ServiceShared => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Plan, Amount, Reason]
            }
            SignalKind::ServiceWithoutHeartbeats => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Plan, Amount, Elsewhere]
            }
            SignalKind::ServiceOutdatedToken => {
                &[Device, Source, Region, Address, Lot, Station, Reseller, Batch, Plan, Elsewhere]
            }
            SignalKind::Flag => {
                &[Kind, Subject, Device, Source, Region, Address, Lot, Station, Reseller, Batch, Code, Record]
            }
        }
    }

    #[must_use]
    pub fn has(self, field: Field) -> bool {
        use Field::*;
        let own = self.own_fields();
        match field {
            Hour | Weekday => true,
            License | Customer | Plan | Firmware | LicenseDays | OnlineHours => own.contains(&Device),
            Country | Asn | Network => own.contains(&Address),
            Caller | Role => matches!(
                self,
                SignalKind::LicenseChanged | SignalKind::LicenseMoved | SignalKind::LicenseSuspended
            ),
            // A terminal with an assigned license opens its first session without a code.
            First | Mismatched | Minutes if self == SignalKind::Rekeyed => true,
            _ => own.contains(&field),
        }
    }

    /// Whether a restore or a stolen keyring can cause it for a legitimate device.
    pub(crate) const fn depends_on_sessions(self) -> bool {
        !matches!(self, SignalKind::LicenseChanged | SignalKind::NetworkChanged)
    }

    /// Whether it comes from usage reports of authorizers, which need level 12.
    #[must_use]
    pub const fn is_usage(self) -> bool {
        matches!(
            self,
            SignalKind::ServiceRateLimited
                | SignalKind::ServiceShared
                | SignalKind::ServiceWithoutHeartbeats
                | SignalKind::ServiceOutdatedToken
                | SignalKind::ServiceCrowdedAddress
                | SignalKind::ServiceOverShare
        )
    }

    /// Whether members and command lines of this feature level can parse its name. Level 10 counts as 11.
    pub(crate) const fn is_known_at(self, level: u16) -> bool {
        match self {
            SignalKind::ConnectionLeaked => level >= features::CONNECTION_LEAKS,
            SignalKind::LicenseChanged | SignalKind::NetworkChanged => level >= features::BUSINESS_RULES,
            SignalKind::ServiceOverShare => level >= features::FAIR_SHARES,
            _ => level >= 12 || !self.is_usage(),
        }
    }

    /// Whether a legitimate terminal causes it each time somebody switches it off and on.
    pub(crate) const fn comes_with_each_start(self) -> bool {
        matches!(self, SignalKind::Resumed | SignalKind::Silent | SignalKind::HeardAgain)
    }
}

impl Field {
    /// Whether it names a subject that a rule can count by and flag.
    pub(crate) const fn names_somebody(self) -> bool {
        use Field::*;
        matches!(self, Device | Source | Region | Address | Lot | Station | Reseller | Batch | Code | Record)
            || matches!(self, Subject | License | Customer | Caller | Plan | Firmware | Country | Asn)
    }

    /// Whether it comes from the operator's MMDB files.
    pub(crate) const fn is_network_fact(self) -> bool {
        matches!(self, Field::Country | Field::Asn | Field::Network)
    }

    /// Whether its values are true and false.
    pub(crate) const fn is_yes_or_no(self) -> bool {
        matches!(
            self,
            Field::Mismatched
                | Field::Directed
                | Field::First
                | Field::NewAddress
                | Field::Known
                | Field::Elsewhere
        )
    }
}
