//! Describes a pending bulk change for its approver: what each event will do, including harmless ones, and what has
//! changed since the request.

use crate::apply::changes::LicenseMoveView;
use crate::apply::projector::Projector;
use crate::state::ledger::Origin;
use crate::state::license::license_id;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::Event;
use events::vocabulary::billing::{LedgerChange, PlanSelection};
use events::vocabulary::description::{Description, GuardClass, Guarded};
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
        let mut lines = BTreeSet::new();
        let descriptions = events.iter().map(Event::description);
        for Description { subjects, .. } in
            descriptions.filter(|it| !matches!(it.guard, GuardClass::Auxiliary))
        {
            let licenses: Vec<_> = subjects.iter().filter_map(|it| self.state.resolve_license(*it)).collect();
            if licenses.is_empty() {
                let devices = self.state.resolve_devices(&subjects);
                lines.extend(devices.into_iter().filter_map(|device| self.device_ordered(device, asked)));
            }
            lines.extend(licenses.into_iter().filter_map(|at| self.license_changed(at, asked)));
        }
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

    fn license_changed(&self, at: u32, after: LogIndex) -> Option<String> {
        let license = self.state.id_of_license(at)?;
        let changes = self.state.changes_of(at).rev().take_while(|it| it.index > after);
        let mut changes: Vec<_> = changes
            .take(STEPS_MAX)
            .map(|it| {
                (it.index, format!("{} ({}: {})", LicenseMoveView::from(it).summary(), it.by, it.reason))
            })
            .collect();
        let ledger = self.state.stored_ledger(at).unwrap_or_default();
        for entry in
            ledger.entries.iter().filter(|it| it.index > after && it.origin == Origin::Stated).take(STEPS_MAX)
        {
            changes.extend(
                entry.fact.payment_reference().map(|it| (entry.index, format!("got the payment {it}"))),
            );
        }
        let unstored = self.state.account(at).map_or(0, |account| account.changed);
        if unstored > after && changes.iter().all(|(index, _)| *index != unstored) {
            changes.push((unstored, "got a device or another customer".to_owned()));
        }
        changes.reverse();
        changes.sort_by_key(|(index, _)| *index);
        let changes: Vec<_> = changes.into_iter().map(|(_, text)| text).collect();
        (!changes.is_empty()).then(|| format!("{license}: {}", changes.join("; ")))
    }

    fn device_ordered(&self, device: DeviceId, after: LogIndex) -> Option<String> {
        let last = self.state.index.operations_of.get(&device)?.iter().next_back()?;
        let last = self.state.operations.get(*last).filter(|last| last.directive.id.index > after)?;
        Some(format!("{device} received the command {}", last.directive.kind))
    }

    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    fn describe(&self, event: &Event) -> Vec<String> {
        // Omit the time of day, so that the items of one list are grouped together.
        let day = |time: Timestamp| time.to_string().split('T').next().unwrap_or_default().to_owned();
        let until = |end| {
            if end == Timestamp::ZERO { "without end".to_owned() } else { format!("until {}", day(end)) }
        };
        let from = |start: Option<Timestamp>| {
            start.map_or_else(|| "now".to_owned(), |start| format!("as of {}", day(start)))
        };
        let of_order = |code| match self.reference(&license_id(code)) {
            Some(reference) => format!("of the order {reference}"),
            None => "without a reference".to_owned(),
        };
        let Description { action, guard, .. } = event.description();
        let event = match guard {
            GuardClass::Removes(event) | GuardClass::Grants(event) => event,
            GuardClass::Unguarded => return vec![action.to_owned()],
            GuardClass::Auxiliary => return Vec::new(),
        };
        vec![match event {
            Guarded::SaleVoided(sale) => {
                return sale.codes.iter().map(|code| format!("{action}, {}", of_order(code))).collect();
            }
            Guarded::CodeVoided(event) => format!("{action} {}", of_order(&event.code)),
            Guarded::CodeReplaced(event) => format!("{action} {}", of_order(&event.code)),
            Guarded::LicenseRenewed(event) => format!("{action} {}", until(event.expires)),
            Guarded::LicenseTransferred(event) => format!("{action} from {} to {}", event.from, event.to),
            Guarded::LicenseCancelled(event) if event.ends <= self.state.stamp => format!("{action} now"),
            Guarded::LicenseCancelled(event) => format!("{action} as of {}", day(event.ends)),
            Guarded::LicensePaused(event) => format!("{action} {}", until(event.until)),
            Guarded::PlanChanged(event) => {
                let when = if event.starts > self.state.stamp {
                    format!("on {}", day(event.starts))
                } else {
                    "now".to_owned()
                };
                format!("{action} to {} [{}] {when}", event.name, event.entitlements.join(", "))
            }
            Guarded::LicenseCreated(event) => format!("{action} with the plan {}", event.plan),
            Guarded::LicenseAssigned(event) => {
                event.device.map_or_else(|| action.to_owned(), |to| format!("{action} to {to}"))
            }
            Guarded::PlanDefined(event) => {
                format!("{action}: {} [{}]", event.name, event.entitlements.join(", "))
            }
            Guarded::GracePeriodSet(event) => format!(
                "{action} of {} for {}",
                events::span::in_words(event.grace_seconds.into()),
                event.name
            ),
            Guarded::PlanSelected(event) => match &event.selection {
                PlanSelection::Plan { name, starts, .. } => format!("{action} to {name} {}", from(*starts)),
                PlanSelection::TemporaryAddOns { entitlements, until: end } => {
                    format!("give the add-ons [{}] {}", entitlements.join(", "), until(*end))
                }
                PlanSelection::AddOns { entitlements } => {
                    format!("set the add-ons to [{}]", entitlements.join(", "))
                }
            },
            Guarded::LedgerChanged(event) => match &event.change {
                LedgerChange::PayPeriod { until: end, .. } => format!("{action} {}", until(end.to_expiry())),
                LedgerChange::RecordPeriod(period) => {
                    let plan =
                        period.plan.as_ref().map(|plan| format!(" for the plan {plan}")).unwrap_or_default();
                    format!("{action}{plan} {}", until(period.until.to_expiry()))
                }
                LedgerChange::AddCredit { seconds, .. } => {
                    format!("{action} of {}", events::span::in_words(*seconds))
                }
                LedgerChange::PlaceHold { name, starts, until: end, .. } => {
                    format!("{action} ({}) {}, {}", name.as_str(), from(*starts), until(end.to_expiry()))
                }
                LedgerChange::Cancel { ends } => format!("{action} {}", from(*ends)),
                LedgerChange::CancelAtPeriodEnd => format!("{action} at the end of its paid time"),
                LedgerChange::RedeemCode { .. }
                | LedgerChange::Refund { .. }
                | LedgerChange::LiftHold { .. }
                | LedgerChange::LiftOneHold { .. }
                | LedgerChange::WithdrawCancellation
                | LedgerChange::Undo { .. } => action.to_owned(),
            },
            Guarded::OperationOrdered(order) => format!("order {} {}", order.kind, until(order.expires)),
            Guarded::SourceBanned(ban) => format!("ban {} {}", ban.source, until(ban.until)),
            Guarded::ChallengeOrdered(event) => {
                let factors: Vec<_> = event.factors.iter().map(|factor| factor.as_str()).collect();
                format!("{action} for {}", factors.join(", "))
            }
            Guarded::HardwareKeyReplaced(event) => format!("{action} with {}", event.key),
            Guarded::StationRevoked(_)
            | Guarded::LicenseSuspended(_)
            | Guarded::LicenseResumed(_)
            | Guarded::LicenseConvertedToCode(_)
            | Guarded::LicenseChangeUndone(_)
            | Guarded::HardwareKeyBound(_)
            | Guarded::HardwareKeyUnbound(_)
            | Guarded::BindingChangeUndone(_)
            | Guarded::ScenariosAdopted(_)
            | Guarded::PoliciesAdopted(_)
            | Guarded::StepApproved(_)
            | Guarded::HeldStepAllowed(_)
            | Guarded::BreakerReset(_)
            | Guarded::DeviceMarkedStolen(_)
            | Guarded::DeviceRetired(_)
            | Guarded::UpdateCreated(_)
            | Guarded::UpdatePlanned(_)
            | Guarded::UpdatePushed(_) => action.to_owned(),
        }]
    }
}
