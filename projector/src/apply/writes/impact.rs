//! Computes which devices a write affects, before it is applied.

use super::legacy;
use crate::apply::decide::breaker::StepBudget;
use crate::apply::licensing::prepaid::undo::Reversal;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::takes;
use crate::state::bulk_change::{Harm, Hits, NAMED_MAX};
use crate::state::handle::DeviceHandle;
use crate::state::license::{CodeStatus, NO_DEVICE};
use crate::state::row::Row;
use crate::state::subscription::{ends_before, loses_entitlements};
use crate::state::update::Rollout;
use crate::vocabulary::LicenseState;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{CodeDigest, DeviceId, LicenseId, LogIndex, Slot, SourceId, StationId};
use events::time::Timestamp;
use events::vocabulary::description::Guarded;
use events::vocabulary::license::Plan;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{Event, OperationOrdered, PlanChanged, SourceBanned, UpdatePushed};
use protocol::update::SignedOffer;
use std::collections::BTreeSet;

/// The targets of one write's events. Each counts once, however often it is named.
#[derive(Default)]
struct Targets<'a> {
    terminals: Vec<(Slot, Harm)>,
    sources: BTreeSet<&'a SourceId>,
    codes: BTreeSet<&'a CodeDigest>,
    stations: BTreeSet<&'a StationId>,
    findings: BTreeSet<u32>,
    imported: BTreeSet<&'a LicenseId>,
}

impl WorkingState {
    /// For a ban or a rollout it reads every device.
    pub(crate) fn hits_of(&self, events: &[Event], hit_by_rules: u32) -> Hits {
        let mut targets = Targets::default();
        events.iter().for_each(|event| self.add_targets(event, &mut targets));
        let Targets { mut terminals, sources, codes, stations, findings, .. } = targets;
        let cut_off = self.on_sources(sources.into_iter()).into_values().flatten();
        terminals.extend(cut_off.map(|handle| (handle.slot(), Harm::LosesService)));
        let unattached: Vec<_> = terminals.extract_if(.., |(slot, _)| *slot == NO_DEVICE).collect();
        terminals.sort_unstable();
        terminals.dedup_by_key(|(slot, _)| *slot);

        let in_service = self.index.legitimacy.iter().filter(|(legitimacy, _)| is_in_service(**legitimacy));
        let mut hits = Hits {
            fleet: in_service.map(|(_, count)| count).sum(),
            named: terminals.iter().take(NAMED_MAX).map(|(slot, _)| *slot).collect(),
            findings: findings.into_iter().collect(),
            ..Hits::default()
        };
        for (slot, harm) in terminals {
            hits.add(harm, 1);
            hits.licensed += u32::from(!harm.is_gift() && self.rows.get(slot).is_some_and(Row::is_licensed));
        }
        for (_, harm) in unattached {
            let harm = match harm {
                Harm::LicenseCreated => harm,
                _ if !harm.is_gift() && !legacy::overlooks_unattached_licenses(self) => {
                    Harm::UnattachedReduced
                }
                _ => Harm::UnattachedChanged,
            };
            hits.add(harm, 1);
        }
        for code in codes.into_iter().filter_map(|digest| self.code(digest)) {
            hits.add(Harm::CodeVoided, u32::from(code.status == CodeStatus::Unused));
        }
        for station in stations.into_iter().filter_map(|id| self.stations.get(id)).filter(|it| !it.revoked) {
            hits.add(Harm::UnitRefused, station.quota.saturating_sub(station.used));
        }
        hits.add(Harm::HitByRules, hit_by_rules);
        hits
    }

    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    fn add_targets<'a>(&'a self, event: &'a Event, targets: &mut Targets<'a>) {
        let Some(event) = event.description().guard.event() else { return };
        if legacy::is_uncounted(self, &event) {
            return;
        }
        let license = |id| self.licenses.get(self.license_by_id(id)?);
        match event {
            Guarded::SourceBanned(ban) if self.is_banned_as_long(ban) => {}
            Guarded::SourceBanned(ban) => _ = targets.sources.insert(&ban.source),
            Guarded::OperationOrdered(order) => targets.terminals.extend(self.hit_by_order(order)),
            Guarded::ChallengeOrdered(order) => {
                targets.terminals.extend(self.hit(&order.device, Harm::Challenged))
            }
            Guarded::LicenseSuspended(event) => {
                targets.terminals.extend(self.hit_by_license(&event.license));
            }
            Guarded::LicenseTransferred(event) => {
                let hit = self.hit_by_license(&event.license);
                targets.terminals.extend(hit.filter(|(slot, _)| {
                    self.handle_of(&event.from).is_some_and(|from| from.slot() == *slot)
                }));
            }
            Guarded::LicenseCancelled(event) => {
                let at = self.license_by_id(&event.license);
                targets.terminals.extend(at.and_then(|at| self.hit_by_end(at, event.ends)));
            }
            Guarded::SaleVoided(event) => {
                for digest in &event.codes {
                    match self.code(digest).map(|code| code.status) {
                        Some(CodeStatus::Used(at) | CodeStatus::Replaced(at)) => {
                            targets.terminals.extend(self.hit_by_end(at, Timestamp::ZERO));
                        }
                        Some(CodeStatus::ToppedUp(at)) => {
                            let hit = self.hit_by_end(at, Timestamp::ZERO);
                            targets.terminals.extend(hit.map(|(slot, _)| (slot, Harm::LosesServiceLater)));
                        }
                        Some(CodeStatus::Unused | CodeStatus::Void) | None => {
                            _ = targets.codes.insert(digest)
                        }
                    }
                }
            }
            Guarded::CodeVoided(event) => _ = targets.codes.insert(&event.code),
            Guarded::CodeReplaced(event) => _ = targets.codes.insert(&event.code),
            Guarded::StationRevoked(event) => _ = targets.stations.insert(&event.station),
            Guarded::HeldStepAllowed(event) => {
                let flag = self.index.flags.get(&event.flag);
                let held = flag.and_then(|flag| self.held_for(*flag, event.policy.as_deref()));
                if let Some((step, (_, escalation))) =
                    held.and_then(|held| Some((self.escalation_step_of(held.0)?, held)))
                {
                    self.add_step(escalation.flag, step.kind, targets);
                }
            }
            // A reset releases held steps only up to the limit. The circuit breaker then blocks the rest again.
            Guarded::BreakerReset(_) => {
                let mut budget = StepBudget::after_reset(self);
                for (key, escalation) in self.held() {
                    targets.findings.insert(escalation.flag);
                    if let Some(step) = self.escalation_step_of(key).filter(|_| budget.take(key)) {
                        self.add_step(escalation.flag, step.kind, targets);
                    }
                }
            }
            // If the policy requires several approvals, the step already has a second approver.
            Guarded::StepApproved(event) => {
                if let Some(case) = self.cases.get(event.case)
                    && let Some(ask) = case.ask.as_ref().filter(|ask| !ask.settled && ask.needed == 1)
                {
                    self.add_step(case.flag, ask.kind, targets);
                }
            }
            Guarded::UpdateCreated(event) => self.add_rollout(&event.offer, |_| true, targets),
            Guarded::UpdatePlanned(event) => self.add_rollout(&event.offer, |_| true, targets),
            Guarded::UpdatePushed(event) => self.add_phase(event, targets),
            Guarded::DeviceRetired(event) => targets.terminals.extend(
                self.retirable(&event.device, event.detach_license)
                    .map(|handle| (handle.slot(), Harm::Retired)),
            ),
            Guarded::DeviceMarkedStolen(event) => {
                targets.terminals.extend(self.hit(&event.device, Harm::LosesService))
            }
            Guarded::HardwareKeyBound(event) => {
                let binds =
                    |handle| self.bound_key(handle).is_none() && self.may_bind(handle, event.key).is_ok();
                let handle = self.handle_of(&event.device).filter(|handle| binds(*handle));
                targets.terminals.extend(handle.map(DeviceHandle::slot).zip(Some(Harm::KeyBound)));
            }
            Guarded::HardwareKeyReplaced(event) => {
                let handle =
                    self.handle_of(&event.device).filter(|handle| self.bound_key(*handle) != Some(event.key));
                targets.terminals.extend(handle.map(DeviceHandle::slot).zip(Some(Harm::KeyBound)));
            }
            Guarded::HardwareKeyUnbound(event) => {
                let handle = self.handle_of(&event.device).filter(|handle| self.bound_key(*handle).is_some());
                targets.terminals.extend(handle.map(DeviceHandle::slot).zip(Some(Harm::KeyUnbound)));
            }
            // An undo can remove service only if it binds the device again.
            Guarded::BindingChangeUndone(event) => {
                let is_unbound =
                    |handle: &DeviceHandle| self.key_record(*handle).is_some_and(|known| !known.is_bound);
                targets.terminals.extend(
                    self.handle_of(&event.device)
                        .filter(is_unbound)
                        .map(DeviceHandle::slot)
                        .zip(Some(Harm::KeyBound)),
                );
            }
            Guarded::LicensePaused(event) => targets.terminals.extend(self.hit_by_license(&event.license)),
            Guarded::LicenseConvertedToCode(event) => {
                let at = self.license_by_id(&event.license);
                targets.terminals.extend(at.and_then(|at| self.hit_by_end(at, Timestamp::ZERO)));
            }
            Guarded::LicenseRenewed(event) => {
                let extended = license(&event.license).filter(|it| ends_before(it.expires, event.expires));
                targets.terminals.extend(extended.map(|license| (license.slot, Harm::Extended)));
            }
            Guarded::LicenseResumed(event) => {
                let resumed = license(&event.license).filter(|it| it.state == LicenseState::Suspended);
                targets.terminals.extend(resumed.map(|license| (license.slot, Harm::Resumed)));
            }
            Guarded::PlanChanged(event) => targets.terminals.extend(self.hit_by_plan(event)),
            Guarded::LicenseChangeUndone(event) => {
                targets.terminals.extend(self.hit_by_undo(&event.license, event.change))
            }
            Guarded::LicenseCreated(event) => {
                targets.terminals.extend(self.hit_by_creation(event));
                targets.imported.insert(&event.license);
            }
            // An import holds the licenses that it creates.
            Guarded::LedgerChanged(event)
                if targets.imported.contains(&event.license)
                    && self
                        .license_by_id(&event.license)
                        .is_some_and(|at| self.awaits_corrected_import(at)) => {}
            Guarded::LedgerChanged(event) => targets.terminals.extend(self.hit_by_ledger(event)),
            Guarded::PlanSelected(event) => targets.terminals.extend(self.hit_by_selection(event)),
            Guarded::LicenseAssigned(event) => targets.terminals.extend(self.hit_by_assignment(event)),
            Guarded::PlanDefined(event) => targets.terminals.extend(self.hit_by_definition(event)),
            Guarded::GracePeriodSet(event) => targets.terminals.extend(self.hit_by_grace(event)),
            // The node that proposes rules evaluates them, and logs the count as `hit_by_rules`.
            Guarded::ScenariosAdopted(_) | Guarded::PoliciesAdopted(_) => {}
        }
    }

    fn hit_by_plan(&self, event: &PlanChanged) -> Option<(Slot, Harm)> {
        let license = self.licenses.get(self.license_by_id(&event.license)?).filter(|it| !it.has_ended())?;
        let plan = self.plan_of(license)?;
        let entitlements = self.changed_entitlements(license, &event.entitlements);
        let differs = (&plan.name, &plan.entitlements) != (&event.name, &entitlements);
        differs.then(|| (license.slot, plan_change(plan, &entitlements)))
    }

    pub(super) fn hit_by_undo(&self, license: &LicenseId, change: LogIndex) -> Option<(Slot, Harm)> {
        let at = self.license_by_id(license)?;
        let license = self.licenses.get(at)?;
        let Reversal { from, to, .. } = self.reversal(at, change).ok()?;
        let harm = match (from.state, to.state) {
            (LicenseState::Expired, _) => return None,
            (LicenseState::Active, LicenseState::Suspended) | (_, LicenseState::Expired) => {
                Harm::LosesService
            }
            (LicenseState::Suspended, LicenseState::Active) => return None,
            _ if ends_before(to.expires, from.expires) => Harm::LosesServiceLater,
            _ => plan_change(self.plan_of(license)?, &self.plan_with(license, to.subscription)?.entitlements),
        };
        (!harm.is_gift()).then_some((license.slot, harm))
    }

    fn is_banned_as_long(&self, ban: &SourceBanned) -> bool {
        self.bans.get(&ban.source).is_some_and(|known| lasts_as_long(known.until, ban.until))
    }

    fn hit(&self, device: &DeviceId, harm: Harm) -> Option<(Slot, Harm)> {
        let handle = self.handle_of(device)?;
        is_in_service(self.legitimacy_at(handle)).then_some((handle.slot(), harm))
    }

    fn hit_by_order(&self, order: &OperationOrdered) -> Option<(Slot, Harm)> {
        let handle = self.handle_of(&order.device)?;
        let record = self.record(handle);
        let changes_nothing = match order.kind {
            OperationKind::Reinstate => {
                return (self.legitimacy_at(handle) == Legitimacy::Revoked)
                    .then_some((handle.slot(), Harm::Readmitted));
            }
            OperationKind::Restrict => {
                let bound_by = record.incidents.bound_by.and_then(|at| self.operations.get(at));
                bound_by.is_some_and(|known| lasts_as_long(known.directive.expires, order.expires))
            }
            OperationKind::SuspendLicense => !self.serves_or_will(handle),
            _ => false,
        };
        self.hit(&order.device, harm_of(order.kind).filter(|_| !changes_nothing)?)
    }

    fn hit_by_license(&self, license: &LicenseId) -> Option<(Slot, Harm)> {
        let at = self.license_by_id(license)?;
        let license = self.licenses.get(at)?;
        if self.attached_handle(at).is_none() && !legacy::overlooks_unattached_licenses(self) {
            return (license.state == LicenseState::Active).then_some((NO_DEVICE, Harm::LosesService));
        }
        let handle = self.attached_handle(at)?;
        self.serves_or_will(handle).then_some((handle.slot(), Harm::LosesService))
    }

    /// A cancellation at the end of the term removes no service.
    fn hit_by_end(&self, at: u32, ends: Timestamp) -> Option<(Slot, Harm)> {
        let license = self.licenses.get(at)?;
        if license.has_ended() {
            return self.starts_again(at).then_some((license.slot, Harm::LosesServiceLater));
        }
        let harm = if ends > self.stamp { Harm::LosesServiceLater } else { Harm::LosesService };
        (license.expires == Timestamp::ZERO || ends < license.service_ends()).then_some((license.slot, harm))
    }

    /// Whether the device's license is active, paused, or only temporarily suspended by automation.
    fn serves_or_will(&self, handle: DeviceHandle) -> bool {
        self.license_at(handle)
            .is_some_and(|license| license.v1_state() == LicenseState::Active || license.is_paused())
            || self.record(handle).incidents.license_held_by.is_some()
    }

    /// Adds the targets of an automated step for this flag.
    fn add_step<'a>(&'a self, flag: u32, kind: OperationKind, targets: &mut Targets<'a>) {
        let Some(found) = self.flags.get(flag).filter(|_| takes(kind)) else { return };
        targets.findings.insert(flag);
        match &found.subject {
            FlagSubject::Source(source) => _ = targets.sources.insert(source),
            subject => targets
                .terminals
                .extend(self.handle_of_subject(subject).map(DeviceHandle::slot).zip(harm_of(kind))),
        }
    }

    /// A new rollout advances through its phases automatically, so it affects all terminals that it targets.
    fn add_rollout(&self, signed: &[u8], is_due: impl Fn(&DeviceId) -> bool, targets: &mut Targets<'_>) {
        let Ok(signed) = SignedOffer::parse(signed) else { return };
        let offer = signed.unverified();
        let lots = self.lots.iter().filter(|(id, lot)| offer.scope.covers(id, &lot.sku));
        let lots: BTreeSet<_> = lots.map(|(id, _)| id).collect();
        for ((handle, record), row) in self.records_with_handles().zip(self.rows.iter()) {
            let is_behind = is_in_service(row.legitimacy) && row.firmware < offer.firmware;
            if is_behind && lots.contains(&record.factory.lot) && is_due(&record.factory.device) {
                targets.terminals.push((handle.slot(), Harm::Updated));
            }
        }
    }

    fn add_phase(&self, event: &UpdatePushed, targets: &mut Targets<'_>) {
        let is_next = |now: &&Rollout| now.has_next_phase() && event.phase == now.shown_phase() + 1;
        let rollout = self.index.rollouts.get(&event.rollout).and_then(|at| self.rollouts.get(*at));
        let Some(now) = rollout.filter(is_next) else { return };
        let mut next = now.clone();
        next.begin_next_phase(self.stamp);
        let is_added =
            |device: &DeviceId| next.includes(device.as_bytes()) && !now.includes(device.as_bytes());
        self.add_rollout(&now.signed, is_added, targets);
    }
}

pub(super) fn plan_change(from: &Plan, to: &[String]) -> Harm {
    if loses_entitlements(&from.entitlements, to) { Harm::LosesEntitlements } else { Harm::Upgraded }
}

const fn harm_of(kind: OperationKind) -> Option<Harm> {
    match kind {
        OperationKind::Restrict
        | OperationKind::Revoke
        | OperationKind::SuspendLicense
        | OperationKind::BanSource => Some(Harm::LosesService),
        OperationKind::Throttle => Some(Harm::Throttled),
        OperationKind::Challenge => Some(Harm::Challenged),
        OperationKind::Rekey => Some(Harm::Rekeyed),
        OperationKind::Reinstate | OperationKind::Notify | OperationKind::OfferUpdate => None,
    }
}

const fn is_in_service(legitimacy: Legitimacy) -> bool {
    !matches!(legitimacy, Legitimacy::Revoked | Legitimacy::Retired)
}

/// Zero means no end time.
fn lasts_as_long(end: Timestamp, other_end: Timestamp) -> bool {
    end == Timestamp::ZERO || other_end != Timestamp::ZERO && end >= other_end
}
