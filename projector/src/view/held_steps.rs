//! Describes a pending bulk change for its approver: what each event will do, including harmless ones, and what has
//! changed since the request.

use crate::apply::projector::Projector;
use crate::state::license::license_id;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::Event;
use std::collections::{BTreeMap, BTreeSet};

/// Lines beyond this limit are only counted.
const STEPS_MAX: usize = 50;

impl Projector {
    /// One line for each kind of step, with the number of times that it is taken.
    pub(super) fn steps_of(&self, events: &[Event]) -> Vec<String> {
        let mut counts = BTreeMap::<String, usize>::new();
        for step in events.iter().flat_map(|event| self.describe(event)) {
            *counts.entry(step).or_default() += 1;
        }
        let more = counts.len().checked_sub(STEPS_MAX).filter(|more| *more > 0);
        let lines = counts.into_iter().take(STEPS_MAX).map(|(step, count)| format!("{count} × {step}"));
        lines.chain(more.map(|more| format!("and {more} other kinds of steps"))).collect()
    }

    /// A line for each license and device that was changed after the request at index `asked`.
    pub(super) fn changed_since(&self, asked: LogIndex, author: &str, events: &[Event]) -> Vec<String> {
        let of_event = |event: &Event| match event {
            Event::LicenseSuspended(event) => self.license_changed(event.license, asked),
            Event::LicenseResumed(event) => self.license_changed(event.license, asked),
            Event::LicenseRenewed(event) => self.license_changed(event.license, asked),
            Event::LicenseTransferred(event) => self.license_changed(event.license, asked),
            Event::LicenseCancelled(event) => self.license_changed(event.license, asked),
            Event::LicensePaused(event) => self.license_changed(event.license, asked),
            Event::PlanChanged(event) => self.license_changed(event.license, asked),
            Event::LicenseConvertedToCode(event) => self.license_changed(event.license, asked),
            Event::LicenseChangeUndone(event) => self.license_changed(event.license, asked),
            Event::OperationOrdered(event) => self.device_ordered(event.device, asked),
            _ => None,
        };
        let lines: BTreeSet<_> = events.iter().filter_map(of_event).collect();
        let more = lines.len().checked_sub(STEPS_MAX).filter(|more| *more > 0);
        let is_revoked =
            self.names_of_person(author).iter().filter_map(|name| self.login(name)).any(|it| it.is_revoked);
        let revoked = is_revoked.then(|| format!("the access of its author {author} was revoked"));
        revoked
            .into_iter()
            .chain(lines.into_iter().take(STEPS_MAX))
            .chain(more.map(|more| format!("and {more} more")))
            .collect()
    }

    fn license_changed(&self, license: LicenseId, after: LogIndex) -> Option<String> {
        let last = self.state.index.moves_of.get(&license)?.iter().next_back()?;
        let last = self.state.moves.get(*last).filter(|last| last.index > after)?;
        let what = match last.what {
            _ if matches!(last.detail, ChangeDetail::Plan { .. }) => "moved to a different plan",
            _ if matches!(last.detail, ChangeDetail::Pause { .. } | ChangeDetail::PauseShift) => {
                "paused or resumed"
            }
            LicenseMove::Transferred { .. } => "transferred",
            LicenseMove::Renewed { .. } if last.cancelled_from.is_some() => "cancelled",
            LicenseMove::Renewed { .. } => "renewed",
            LicenseMove::Suspended => "suspended",
            LicenseMove::Resumed => "resumed",
            LicenseMove::Reissued { .. } => "reissued",
        };
        Some(format!("{license} was {what} by {}: {}", last.by, last.reason))
    }

    fn device_ordered(&self, device: DeviceId, after: LogIndex) -> Option<String> {
        let last = self.state.index.operations_of.get(&device)?.iter().next_back()?;
        let last = self.state.operations.get(*last).filter(|last| last.directive.id.index > after)?;
        Some(format!("{device} received the command {}", last.directive.kind))
    }

    fn describe(&self, event: &Event) -> Vec<String> {
        // Omit the time of day, so that the items of one list are grouped together.
        let day = |time: Timestamp| time.to_string().split('T').next().unwrap_or_default().to_owned();
        let until = |end| {
            if end == Timestamp::ZERO { "without end".to_owned() } else { format!("until {}", day(end)) }
        };
        let of_order = |code| match self.reference(&license_id(code)) {
            Some(reference) => format!("of the order {reference}"),
            None => "without a reference".to_owned(),
        };
        vec![match event {
            Event::SaleVoided(sale) => {
                return sale
                    .codes
                    .iter()
                    .map(|code| format!("void a code or end its license, {}", of_order(code)))
                    .collect();
            }
            Event::CodeVoided(event) => format!("void a code {}", of_order(&event.code)),
            Event::LicenseSuspended(_) => "suspend a license".to_owned(),
            Event::LicenseResumed(_) => "resume a license".to_owned(),
            Event::LicenseRenewed(event) => format!("renew a license {}", until(event.expires)),
            Event::LicenseTransferred(event) => {
                format!("transfer a license from {} to {}", event.from, event.to)
            }
            Event::LicenseCancelled(event) if event.ends <= self.state.stamp => {
                "cancel a license now".to_owned()
            }
            Event::LicenseCancelled(event) => format!("cancel a license as of {}", day(event.ends)),
            Event::LicensePaused(event) => format!("pause a license {}", until(event.until)),
            Event::PlanChanged(event) => {
                let when = if event.starts > self.state.stamp {
                    format!("on {}", day(event.starts))
                } else {
                    "now".to_owned()
                };
                format!("change a plan to {} [{}] {when}", event.name, event.entitlements.join(", "))
            }
            Event::LicenseConvertedToCode(_) => {
                "end a license now, and keep its remaining time as a code".to_owned()
            }
            Event::LicenseChangeUndone(_) => "undo a change of a license".to_owned(),
            Event::CodeRestored(_) => "make a void code valid again".to_owned(),
            Event::HardwareKeyBound(_) => "bind a device to its hardware key".to_owned(),
            Event::HardwareKeyUnbound(_) => "unbind a device from its hardware key".to_owned(),
            Event::BindingChangeUndone(_) => "undo the binding or unbinding of a device".to_owned(),
            Event::DeviceMarkedStolen(_) => "mark a device as stolen".to_owned(),
            Event::OperationOrdered(order) => format!("order {} {}", order.kind, until(order.expires)),
            Event::SourceBanned(ban) => format!("ban {} {}", ban.source, until(ban.until)),
            // These events only accompany others.
            Event::LicenseTokenRecalled(_) | Event::WriteConditioned(_) | Event::LargeChangeUndone(_) => {
                return Vec::new();
            }
            other => other.name().to_owned(),
        }]
    }
}
