//! The state transition for one committed entry, with one directory per topic. No other module changes the state.
//!
//! ```text
//!   entry ─▶ decode everything ─▶ run timers ─▶ duplicate? ─▶ rows ─▶ events ─▶ outcomes, effects
//!                  │                                └── yes: reply from the stored state, change nothing
//!                  └── unreadable: error, state untouched
//! ```

mod admin;
pub(crate) mod changes;
pub(crate) mod clones;
pub(crate) mod decide;
pub(crate) mod detect;
mod devices;
pub(crate) mod effects;
mod enforcement;
mod last_changes;
mod legacy;
pub(crate) mod licensing;
pub(crate) mod lookup;
pub mod outcome;
pub(crate) mod projector;
mod repeated_batch;
pub(crate) mod retention;
mod rollouts;
pub(crate) mod sessions;
pub(crate) mod step;
mod time;
pub(crate) mod working_state;
pub(crate) mod writes;

use crate::state::batches::BOOTS_KEPT;
use crate::state::level::VERSION;
use crate::vocabulary::CodeKind;
use effects::{AppliedEntry, WantOperation};
use events::batch::{BatchError, access, split_stamp};
use events::ids::LogIndex;
use events::vocabulary::{Event, EventError, OperationOrdered};
use outcome::{Decline, HeartbeatOutcomes, Outcome, Outcomes};
use projector::ApplyError;
use step::Step;
use working_state::WorkingState;
use writes::audit::AttributedWrite;
use writes::bulk_change::GuardedWrite;
use writes::request::RequestStatus;

/// Whether `index` is the one that follows.
pub(crate) fn check_next(state: &WorkingState, index: LogIndex) -> Result<(), ApplyError> {
    let applied = state.applied;
    match index.checked_sub(applied) {
        Some(1) => Ok(()),
        Some(0) | None => Err(ApplyError::OutOfOrder { applied, got: index }),
        Some(_) => Err(ApplyError::Gap { applied, got: index }),
    }
}

/// Applies one entry. After an error the state is as it was.
pub(crate) fn entry(
    state: &mut WorkingState,
    index: LogIndex,
    payload: &[u8],
) -> Result<AppliedEntry, ApplyError> {
    check_next(state, index)?;
    let unreadable = |source: BatchError| ApplyError::Entry { index, source };
    let (stamp, bytes) = split_stamp(payload).map_err(unreadable)?;
    let batch = access(bytes).map_err(unreadable)?;
    let events: Vec<Event> =
        batch.decode_events().collect::<Result<_, _>>().map_err(|e| unreadable(e.into()))?;
    // An unknown feature level stops the projector, just like an unknown event kind.
    if let Some(later) = events.iter().find(|event| is_later_level(event)) {
        return Err(unreadable(EventError::UnknownKind(later.kind()).into()));
    }

    if !legacy::keeps_history_forever(state) {
        let before = state.stamp;
        state.additions.retention.pass_time(before, stamp.max(before));
    }
    let mut step = Step::begin(state, index, stamp);
    let boots_kept = legacy::boots_kept(step.state).unwrap_or(BOOTS_KEPT);
    let duplicate = step.state.batches.is_repetition(batch.batch_id(), boots_kept);
    step.guarded = GuardedWrite::among(&events);
    let mut heartbeats = HeartbeatOutcomes::new(step.state.heartbeat_millis);
    if duplicate {
        batch.heartbeats.rows().for_each(|row| heartbeats.push(step.repeated_row(&row)));
    } else {
        step.routine_rows(&batch.heartbeats, &mut heartbeats);
    }
    let write = AttributedWrite::of(step.state, &events);
    step.caller = write.as_ref().map(|write| write.caller.clone());
    let returning = if duplicate { Vec::new() } else { step.state.returning_subjects(&events) };
    let answer = |(ordinal, event)| match duplicate {
        true => step.repeated_event(event),
        false => step.event(u16::try_from(ordinal).unwrap_or(u16::MAX), event),
    };
    let events: Vec<Outcome> = events.into_iter().enumerate().map(answer).collect();
    step.close_guarded_write(&events);
    step.close_request(&events);
    if let Some(write) = write {
        step.record_write(write, &events);
    }
    step.apply_deferred(returning, events.len());
    step.close_reviewed_breakers();
    step.recall_tokens();
    step.complete_license_signals();
    step.judge_signals();
    step.state.sweep();
    if !legacy::omits_log_times(step.state) {
        step.state.additions.log_times.note(index, step.now);
    }
    let outcomes = Outcomes { index, stamp: step.now, duplicate, events, heartbeats };
    let noted = step.take_notes();
    Ok(AppliedEntry {
        outcomes,
        effects: step.effects,
        changes: step.changes,
        changed_devices: step.changed_devices,
        noted,
    })
}

fn is_later_level(event: &Event) -> bool {
    matches!(event, Event::LevelRaised(raised) if raised.level > VERSION)
}

/// Applies a command that is not in the log, as part of the last entry.
pub(crate) fn order_unlogged(state: &mut WorkingState, want: WantOperation, ordinal: u16) -> AppliedEntry {
    let (index, stamp) = (state.applied, state.stamp);
    let mut step = Step::begin(state, index, stamp);
    let WantOperation { kind, device, cause, expires } = want;
    let events = vec![step.operation_ordered(ordinal, OperationOrdered { kind, device, cause, expires })];
    let heartbeats = HeartbeatOutcomes::new(step.state.heartbeat_millis);
    let outcomes = Outcomes { index, stamp: step.now, duplicate: false, events, heartbeats };
    AppliedEntry {
        outcomes,
        effects: step.effects,
        changes: step.changes,
        changed_devices: step.changed_devices,
        noted: Vec::new(),
    }
}

impl Step<'_> {
    /// Applies one event. `ordinal` is its position in the batch.
    fn event(&mut self, ordinal: u16, event: Event) -> Outcome {
        if self.state.cluster.is_none() && !matches!(event, Event::ClusterCreated(_) | Event::Tick(_)) {
            return Outcome::Declined(Decline::NoCluster);
        }
        if let RequestStatus::Settled(answer) = &self.keyed {
            return answer.clone();
        }
        self.within_scope(event, |step, event| step.dispatch(ordinal, event))
    }

    fn dispatch(&mut self, ordinal: u16, event: Event) -> Outcome {
        if let Some(outcome) = legacy::refuse_later_event(self, &event).or_else(|| self.defer(&event)) {
            return outcome;
        }
        match event {
            Event::ClusterCreated(event) => self.cluster_created(&event),
            Event::LevelRaised(event) => admin::legacy::raise_level(self, event.level),
            Event::ChangesRepeated(event) => self.changes_repeated(&event),
            Event::LostImportsAllowed(event) => self.lost_imports_allowed(event),
            Event::Tick(_) => Outcome::Accepted,
            Event::CheckpointSigned(event) => self.checkpoint_signed(event),
            Event::MemberAdded(event) => self.state.members.add(event),
            Event::MemberRemoved(event) => self.state.members.remove(event.node),
            Event::LotCreated(event) => self.lot_created(event),
            Event::StationCertified(event) => self.station_certified(event),
            Event::StationRevoked(event) => self.station_revoked(&event),
            Event::DeviceProvisioned(event) => self.device_provisioned(event),
            Event::HardwareKeyProvisioned(event) => self.hardware_key_provisioned(&event),
            Event::HardwareKeyProven(event) => self.hardware_key_proven(event),
            Event::HardwareKeyRefused(event) => self.hardware_key_refused(&event),
            Event::HardwareKeyBound(event) => self.hardware_key_bound(&event),
            Event::HardwareKeyReplaced(event) => self.hardware_key_replaced(&event),
            Event::HardwareKeyUnbound(event) => self.hardware_key_unbound(&event),
            Event::BindingChangeUndone(event) => self.binding_change_undone(&event),
            Event::SecretsRewrapped(event) => self.secrets_rewrapped(event),
            Event::UnitsLabelled(event) => self.units_labelled(&event),
            Event::CodesIssued(event) => self.codes_issued(event, CodeKind::Activation),
            Event::TopUpCodesIssued(event) => self.top_up_codes_issued(event),
            Event::OwnPlanTopUpsIssued(event) => self.codes_issued(event.codes, CodeKind::OwnPlanTopUp),
            Event::CodeRestored(event) => self.code_restored(&event),
            Event::PlanChanged(event) => self.plan_changed(event),
            Event::LicenseToppedUp(event) => self.license_topped_up(&event),
            Event::LicensePaused(event) => self.license_paused(&event),
            Event::LicenseConvertedToCode(event) => self.license_converted(&event),
            Event::LicenseChangeUndone(event) => self.license_change_undone(&event),
            Event::LicenseCreated(event) => self.license_created(&event),
            Event::LedgerChanged(event) => self.ledger_changed(ordinal, &event),
            Event::LicenseAssigned(event) => self.license_assigned(ordinal, &event),
            Event::LicenseCodeIssued(event) => self.license_code_issued(&event),
            Event::CustomerSet(event) => self.customer_set(&event),
            Event::PlanDefined(event) => self.plan_defined(&event),
            Event::GracePeriodSet(event) => self.grace_period_set(&event),
            Event::PlanSelected(event) => self.plan_selected(&event),
            Event::OwnerConfirmed(event) => self.owner_confirmed(&event),
            Event::DeviceMarkedStolen(event) => self.device_marked_stolen(ordinal, event),
            Event::StolenMarkLifted(event) => self.stolen_mark_lifted(ordinal, event),
            Event::CodeVoided(event) => self.code_voided(&event),
            Event::CodeReplaced(event) => self.code_replaced(&event),
            Event::SaleVoided(event) => self.sale_voided(&event),
            Event::LicenseCancelled(event) => self.license_cancelled(&event),
            Event::LicenseTransferred(event) => self.license_transferred(&event),
            Event::LicenseRenewed(event) => self.license_renewed(&event),
            Event::LicenseSuspended(event) => self.license_suspended(&event),
            Event::LicenseResumed(event) => self.license_resumed(&event),
            Event::LicenseReissued(event) => self.license_reissued(&event),
            Event::LicenseTokenRecalled(event) => self.license_token_recalled(ordinal, &event),
            Event::ReferenceSet(event) => self.reference_set(&event),
            Event::DeviceActivated(event) => self.device_activated(event),
            Event::StorageFailed(event) => self.storage_failed(&event),
            Event::ActivationLost(event) => self.activation_lost(&event),
            Event::SessionResumed(event) => self.session_resumed(ordinal, event),
            Event::BundleVersionSeen(event) => self.bundle_version_seen(event),
            Event::KeyringChanged(event) => self.keyring_changed(&event),
            Event::TrustBundlePublished(event) => self.trust_bundle_published(event),
            Event::RetentionChanged(event) => self.retention_changed(event),
            Event::ClockJumpDoubted(event) => self.clock_jump_doubted(&event),
            Event::SegmentBoundary(_) => self.segment_boundary(),
            Event::HorizonAdvanced(event) => self.horizon_advanced(event.horizon),
            Event::DeviceRetired(event) => self.device_retired(ordinal, &event),
            Event::CustomerErased(event) => self.customer_erased(&event),
            Event::AbilitiesSeen(event) => self.abilities_seen(event),
            Event::ChallengeOrdered(event) => self.challenge_ordered(ordinal, event),
            Event::HeartbeatObserved(event) => self.heartbeat_observed(&event),
            Event::SpoolDrained(event) => self.spool_drained(&event),
            Event::RejectionSummary(event) => self.rejection_summary(&event),
            Event::TamperReported(event) => self.tamper_reported(&event),
            Event::CodesRefused(event) => self.codes_refused(&event),
            Event::NetworksDescribed(event) => self.networks_described(&event),
            Event::CustomerKeySet(event) => self.customer_key_set(&event),
            Event::ConnectionSeen(event) => self.connection_seen(&event),
            Event::ConnectionsLeaked(event) => self.connections_leaked(&event),
            Event::UsageReported(event) => self.usage_reported(&event),
            Event::ServiceAddressesSeen(event) => self.service_addresses_seen(&event),
            Event::HeartbeatIntervalSet(event) => self.heartbeat_interval_set(&event),
            Event::AuthorizerKeysRotated(event) => self.authorizer_keys_rotated(&event),
            Event::FlagCleared(event) => self.flag_cleared(&event),
            Event::FlagConfirmed(event) => self.flag_confirmed(&event),
            Event::ConfirmationWithdrawn(event) => self.confirmation_withdrawn(&event),
            Event::ScenariosAdopted(event) => self.rules_adopted(&event),
            Event::SubjectAllowed(event) => self.subject_allowed(&event),
            Event::AllowanceEnded(event) => self.allowance_ended(&event),
            Event::PoliciesAdopted(event) => self.policies_adopted(event),
            Event::CaseDecided(event) => self.case_decided(ordinal, event),
            Event::StepApproved(event) => self.step_approved(&event),
            Event::StepRejected(event) => self.step_rejected(&event),
            Event::HeldStepAllowed(event) => self.held_step_allowed(&event),
            Event::HeldStepDropped(event) => self.held_step_dropped(&event),
            Event::OperationOrdered(event) => self.operation_ordered(ordinal, event),
            Event::OperationSettled(event) => self.operation_settled(&event),
            Event::BreakerReset(_) => self.breaker_reset(),
            Event::BreakerTripped(_) => self.breaker_tripped(),
            Event::WriteGuarded(event) => self.write_guarded(&event),
            Event::LargeChangeConfirmed(event) => self.large_change_confirmed(&event),
            Event::LargeChangeRejected(event) => self.large_change_rejected(&event),
            Event::LargeChangeUndone(event) => self.large_change_undone(&event),
            Event::SourceBanned(event) => self.source_banned(event),
            Event::SourceUnbanned(event) => self.source_unbanned(&event),
            Event::UpdateCreated(event) => self.update_created(ordinal, event),
            Event::UpdatePaused(event) => self.update_paused(&event),
            Event::UpdateResumed(event) => self.update_resumed(&event),
            Event::UpdateAborted(event) => self.update_aborted(&event),
            Event::UpdatePlanned(event) => self.update_planned(ordinal, event, 0),
            Event::StagedUpdatePlanned(event) => self.update_planned(ordinal, event.planned, event.requires),
            Event::TerminalReinstalled(event) => self.terminal_reinstalled(&event),
            Event::LotsIncluded(event) => self.lots_included(&event),
            Event::LotFileSeen(event) => self.lot_file_seen(event),
            Event::UpdateReported(event) => self.update_reported(event),
            Event::UpdateRetried(event) => self.update_retried(&event),
            Event::UpdatePushed(event) => self.update_pushed(&event),
            Event::DeviceGroupChanged(event) => self.device_group_changed(event),
            Event::ApiTokenCreated(event) => self.api_token_created(event, None),
            Event::ResellerTokenCreated(event) => self.api_token_created(event.token, Some(event.reseller)),
            Event::WriteScoped(event) => self.write_scoped(event),
            Event::QuotaChanged(event) => self.quota_changed(&event),
            Event::ApiTokenRevoked(event) => self.api_token_revoked(&event),
            Event::LoginRevoked(event) => self.login_revoked(&event),
            Event::LoginRestored(event) => self.login_restored(&event),
            Event::AccountNamed(event) => self.account_named(&event),
            Event::WriteAttributed(_) | Event::WriteListed(_) => Outcome::Accepted,
            Event::RequestKeyed(event) => self.request_keyed(event),
            Event::WriteKeyed(event) => self.write_keyed(event),
            Event::WriteConditioned(event) => self.write_conditioned(&event),
        }
    }
}
