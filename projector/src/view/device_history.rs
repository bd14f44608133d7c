//! Renders a device's history as text.

use crate::state::device_history::{DeviceHistory, HistoryEvent, SpoolSummary, StoredHistoryLine};
use crate::state::packed_list::PackedList;
use crate::vocabulary::LicenseMove;
use events::ids::{FlagId, LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::operation::Settlement;
use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};

/// One line of a device's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = StoryLine))]
pub struct DeviceHistoryLine {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub what: String,
    /// `what` without epochs, flag IDs and log indices, if that differs. Nodes up to 0.4.0 omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Set if this line only marks a gap: the number of omitted lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<u64>,
    /// The event is routine for every device, such as a renewed session key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub routine: bool,
    /// The bulk change that caused it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub large_change: Option<LogIndex>,
    /// For a line that raises or clears a flag: the name of the flag's rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_name: Option<String>,
    /// Where its reason is stored. The reason is appended to `what` at read time, because a flag's evidence grows.
    #[serde(skip)]
    pub(crate) reason: Option<ReasonIn>,
}

/// Where the reason of a line is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReasonIn {
    Flag(FlagId),
    /// The command that the line's entry issued.
    Command(OperationKind),
    /// What the line's entry did to this license.
    License(LicenseId),
    /// One change of this license. An entry may make several: a pause suspends the license and moves its end.
    LicenseChange(LicenseId, LicenseMove),
    /// The bulk change that the line's entry applied.
    BulkChange,
}

impl HistoryEvent {
    /// Describes an event without the terms of the protocol.
    fn summary(&self) -> Option<String> {
        let plain = match *self {
            HistoryEvent::Burned { .. } => "provisioned at the factory",
            HistoryEvent::Activated { .. } => "activated with a code",
            HistoryEvent::Rekeyed { .. } => "renewed its keys",
            HistoryEvent::Resumed { .. } => "started a new session",
            HistoryEvent::Confirmed { .. } => "used its new session",
            HistoryEvent::Forked { .. } => "an old session was reused",
            HistoryEvent::Proved { .. } => "a terminal proved its identity",
            HistoryEvent::OtherStands { to, .. } => {
                return Some(format!("the other terminal with its identity became {to}"));
            }
            HistoryEvent::Flagged { kind, .. } => return Some(format!("flag {kind} raised")),
            HistoryEvent::FlagCleared { kind, .. } => return Some(format!("flag {kind} cleared")),
            HistoryEvent::Ordered { kind, by_person } => {
                let by = if by_person { "an operator" } else { "policy" };
                return Some(match kind {
                    OperationKind::SuspendLicense => format!("license token recalled by {by}"),
                    _ => format!("{kind} requested by {by}"),
                });
            }
            HistoryEvent::Settled { kind: OperationKind::SuspendLicense, settlement } => match settlement {
                Settlement::Obeyed => "the terminal deleted its license token",
                Settlement::Expired => "the terminal no longer needs to delete its license token",
                _ => return None,
            },
            _ => return None,
        };
        Some(plain.to_owned())
    }

    fn reason(&self) -> Option<ReasonIn> {
        match *self {
            HistoryEvent::Flagged { flag, .. } | HistoryEvent::FlagCleared { flag, .. } => {
                Some(ReasonIn::Flag(flag))
            }
            HistoryEvent::Ordered { kind, .. } => Some(ReasonIn::Command(kind)),
            HistoryEvent::SourceBanned { .. } => Some(ReasonIn::BulkChange),
            HistoryEvent::LicenseSuspended { license } => {
                Some(ReasonIn::LicenseChange(license, LicenseMove::Suspended))
            }
            HistoryEvent::LicenseResumed { license } => {
                Some(ReasonIn::LicenseChange(license, LicenseMove::Resumed))
            }
            HistoryEvent::LicenseRenewed { license, expires } => {
                Some(ReasonIn::LicenseChange(license, LicenseMove::Renewed { expires }))
            }
            HistoryEvent::LicenseGone { license, .. }
            | HistoryEvent::LicenseCame { license, .. }
            | HistoryEvent::LicenseCancelled { license, .. }
            | HistoryEvent::LicenseDetached { license }
            | HistoryEvent::PlanChanged { license }
            | HistoryEvent::LicenseReissued { license } => Some(ReasonIn::License(license)),
            _ => None,
        }
    }
}

impl std::fmt::Display for HistoryEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            HistoryEvent::Burned { at, station, unit } => {
                write!(f, "provisioned at {at} by {station} as unit {unit}")
            }
            HistoryEvent::Imported => write!(f, "imported"),
            HistoryEvent::Activated { epoch, license } => {
                write!(f, "activated: epoch {epoch}, license {license}")
            }
            HistoryEvent::Rekeyed { epoch } => write!(f, "re-keyed: epoch {epoch}"),
            HistoryEvent::Resumed { from, epoch } => write!(f, "resumed from epoch {from}: epoch {epoch}"),
            HistoryEvent::Forked { from, current } => {
                write!(f, "fork: epoch {from} was resumed although epoch {current} was confirmed")
            }
            HistoryEvent::Confirmed { epoch } => write!(f, "sent its first message in epoch {epoch}"),
            HistoryEvent::Legitimacy { from, to } => write!(f, "{from} → {to}"),
            HistoryEvent::LicenseSuspended { license } => write!(f, "license {license} suspended"),
            HistoryEvent::LicenseResumed { license } => write!(f, "license {license} resumed"),
            HistoryEvent::LicenseExpired { license } => write!(f, "license {license} expired"),
            HistoryEvent::BootCheck { restricted: true } => write!(f, "reports a restricted boot check"),
            HistoryEvent::BootCheck { restricted: false } => write!(f, "reports a full boot check again"),
            HistoryEvent::Flagged { kind, flag } => write!(f, "flag {kind} raised ({flag})"),
            HistoryEvent::FlagCleared { kind, flag } => write!(f, "flag {kind} cleared ({flag})"),
            HistoryEvent::Ordered { kind, by_person: true } => write!(f, "{kind} ordered by an operator"),
            HistoryEvent::Ordered { kind, by_person: false } => write!(f, "{kind} ordered by policy"),
            HistoryEvent::Settled { kind, settlement } => write!(f, "{kind} {settlement}"),
            HistoryEvent::LicenseGone { license, to } => write!(f, "license {license} transferred to {to}"),
            HistoryEvent::LicenseCame { license, from } => {
                write!(f, "license {license} transferred from {from}")
            }
            HistoryEvent::LicenseRenewed { license, expires: Timestamp::ZERO } => {
                write!(f, "license {license} renewed without end")
            }
            HistoryEvent::LicenseRenewed { license, expires } => {
                write!(f, "license {license} renewed until {expires}")
            }
            HistoryEvent::LicenseCancelled { license, ends } => {
                write!(f, "license {license} cancelled as of {ends}")
            }
            HistoryEvent::LicenseReissued { license } => {
                write!(f, "license {license} reissued with a new code")
            }
            HistoryEvent::LicenseAssigned { license } => write!(f, "license {license} assigned"),
            HistoryEvent::LicenseDetached { license } => write!(f, "license {license} detached"),
            HistoryEvent::OwnerConfirmed => write!(f, "support confirmed the customer's terminal"),
            HistoryEvent::PlanChanged { license } => write!(f, "plan of license {license} changed"),
            HistoryEvent::KeyBound { is_bound: true } => write!(f, "bound to a hardware key"),
            HistoryEvent::KeyBound { is_bound: false } => write!(f, "unbound from its hardware key"),
            HistoryEvent::KeyRefused { cause } => {
                write!(f, "a request with {} was refused", cause.describe())
            }
            HistoryEvent::Stolen { is_marked: true } => write!(f, "reported stolen"),
            HistoryEvent::Stolen { is_marked: false } => write!(f, "no longer marked as stolen"),
            HistoryEvent::Simulated { kind } => {
                write!(f, "{kind} would have been ordered: the policy is simulated")
            }
            HistoryEvent::Proved { epoch, factors } => {
                let factors: Vec<_> = factors.iter().map(|factor| factor.as_str()).collect();
                write!(f, "epoch {epoch} proved {}", factors.join(", "))
            }
            HistoryEvent::OtherStands { epoch, to } => {
                write!(f, "the other terminal with its identity, of epoch {epoch} → {to}")
            }
            HistoryEvent::SourceBanned { until: Timestamp::ZERO } => {
                write!(f, "an operator banned its source")
            }
            HistoryEvent::SourceBanned { until } => write!(f, "an operator banned its source until {until}"),
            HistoryEvent::SourceUnbanned => write!(f, "an operator unbanned its source"),
            HistoryEvent::Brought(SpoolSummary { bodies, from, until, conditions }) => {
                let noun = if bodies == 1 { "heartbeat" } else { "heartbeats" };
                write!(
                    f,
                    "delivered {bodies} {noun} buffered during an outage, from {from} to {until} by its own clock"
                )?;
                if conditions & condition::RESTRICTED != 0 {
                    write!(f, "; its boot check was restricted at that time")?;
                }
                if conditions & condition::CLOCK_ROLLBACK != 0 {
                    write!(f, "; its clock was behind at that time")?;
                }
                Ok(())
            }
        }
    }
}

impl From<StoredHistoryLine> for DeviceHistoryLine {
    fn from(StoredHistoryLine { index, stamp, what }: StoredHistoryLine) -> Self {
        DeviceHistoryLine {
            index,
            stamp,
            what: what.to_string(),
            summary: what.summary(),
            left_out: None,
            routine: what.is_routine(),
            large_change: None,
            rule_name: None,
            reason: what.reason(),
        }
    }
}

impl DeviceHistory {
    /// The lines in order, without their reasons; one line says how many were left out.
    pub(crate) fn lines(&self) -> Vec<DeviceHistoryLine> {
        let (index, stamp) =
            self.first.last().or(self.iter().next()).map(|it| (it.index, it.stamp)).unwrap_or_default();
        let gap = (self.dropped() > 0).then(|| DeviceHistoryLine {
            index,
            stamp,
            what: match self.first.is_empty() {
                true => format!("({} earlier lines have expired, or are only in the log)", self.dropped()),
                false => format!("({} lines left out; the log has them)", self.dropped()),
            },
            summary: None,
            left_out: Some(self.dropped()),
            routine: false,
            large_change: None,
            rule_name: None,
            reason: None,
        });
        let last = self.last().into_iter().flat_map(PackedList::iter);
        self.first
            .iter()
            .map(DeviceHistoryLine::from)
            .chain(gap)
            .chain(last.map(DeviceHistoryLine::from))
            .collect()
    }

    /// The last line in its present form.
    pub(crate) fn end_line(&self) -> Option<DeviceHistoryLine> {
        let line = self.last().filter(|last| !last.is_empty()).unwrap_or(&self.first).last()?;
        Some(line.into())
    }
}
