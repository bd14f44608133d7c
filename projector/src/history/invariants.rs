//! Invariants that must hold after every entry. A violation is a bug of the projector, or a forged snapshot.

use super::legacy;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::parallel::{DoAll, in_parts, one_by_one};
use crate::state::device::{DIRECTIVES_KEPT, Record, TRANSCRIPTS_KEPT};
use crate::state::factory::Lot;
use crate::state::handle::DeviceHandle;
use crate::state::holder::HOLDERS_KEPT;
use crate::state::index::Index;
use crate::state::license::{CodeStatus, License, NO_DEVICE};
use crate::state::row::{NO_SOURCE, Row, marks};
use crate::state::session::{EpochState, FORKS_KEPT, Link, OTHER_BRANCHES_KEPT, SUPERSEDED_KEPT, Session};
use crate::state::subscription::Subscription;
use crate::state::update::ActiveRollout;
use crate::state::update::UpdateResult;
use crate::vocabulary::LicenseState;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{Epoch, Slot};
use events::limits::PENDING_SUCCESSORS_MAX;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Devices that are checked as one piece of work.
const DEVICES_AT_ONCE: usize = 4096;

/// A violated invariant, and where it was found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("{rows} rows but {records} records")]
    RowsAndRecords { rows: usize, records: usize },
    #[error("slot {slot}: {rule}")]
    Device { slot: Slot, rule: &'static str },
    #[error("license {license}: {rule}")]
    License { license: u32, rule: &'static str },
    #[error("code {code}: {rule}")]
    Code { code: u32, rule: &'static str },
    #[error("a name refers to a unit or code that does not exist, or is empty")]
    Names,
    #[error("the derived indexes do not match the state")]
    Index,
    #[error("devices, records, units, codes or sources are not unique")]
    NotUnique,
    #[error("a station imported more than its quota, or a stored count is wrong")]
    Factory,
    #[error(
        "checkpoints exceed the retention limit, are out of order, or cover entries after their own index"
    )]
    Checkpoints,
    #[error("idempotency keys exceed the retention limit or are out of order")]
    Requests,
    #[error("rollout {rollout}: {rule}")]
    Rollout { rollout: u32, rule: &'static str },
    #[error("the active rules cannot be parsed, or their state exceeds its limits")]
    Rules,
    #[error("code batch {batch}: its counts differ from its codes")]
    CodeBatch { batch: u32 },
}

/// Checks every invariant; takes time proportional to the state's size.
pub fn check(projector: &Projector) -> Result<(), Violation> {
    let state = &projector.state;
    check_indexed(state, &one_by_one)?;
    for ((handle, row), record) in state.rows_with_handles().zip(state.records.iter()) {
        check_terminals(state, handle, row, record)
            .map_err(|rule| Violation::Device { slot: handle.slot(), rule })?;
    }
    if Index::of(state, &one_by_one) != state.index || !all_are_found(state) {
        return Err(Violation::Index);
    }
    Ok(())
}

/// What a snapshot must satisfy, for a state whose index was just rebuilt.
pub(crate) fn check_indexed(state: &WorkingState, do_all: DoAll<'_>) -> Result<(), Violation> {
    let (rows, records) = (state.rows.len(), state.records.len());
    if rows != records {
        return Err(Violation::RowsAndRecords { rows, records });
    }
    let devices = in_parts(rows, DEVICES_AT_ONCE, do_all, |part| {
        check_devices(state, Slot(part.start)..Slot(part.end))
    });
    devices.into_iter().collect::<Result<(), _>>()?;
    check_licenses(state)?;
    check_factory(state)?;
    check_rollouts(state)?;
    let unique = state.index.devices.len() == records
        && state.index.records.len() == records
        && !legacy::has_forbidden_unit_reuse(state)
        && state.index.codes.len() == state.codes.len()
        && state.index.code_batches.len() == state.code_batches.len()
        && state.index.sources.len() == state.sources.len()
        && state.index.flags.len() == state.flags.count();
    let named = state.labels.len() <= records && state.references.len() <= state.codes.len();
    if !named || !state.labels.is_sound() || !state.references.is_sound() {
        return Err(Violation::Names);
    }
    if !state.requests.is_sound() || !state.keyed_writes.is_sound(&state.index.keyed_writes) {
        return Err(Violation::Requests);
    }
    if !state.checkpoints.is_sound() {
        return Err(Violation::Checkpoints);
    }
    let read = state.index.rules.is_some() == state.detection.adopted.is_some();
    if !read || !state.rules_are_within_bounds() || !state.moves_seen.is_sound() {
        return Err(Violation::Rules);
    }
    if unique { Ok(()) } else { Err(Violation::NotUnique) }
}

fn check_devices(state: &WorkingState, slots: Range<Slot>) -> Result<(), Violation> {
    for handle in state.handles_in(slots) {
        let row = state.row(handle);
        let record = state.record(handle);
        let violated = |rule| Violation::Device { slot: handle.slot(), rule };
        check_session(row, &record.session, row.next_epoch).map_err(violated)?;
        check_standing(state, handle, row, record).map_err(violated)?;
    }
    Ok(())
}

/// Checks the terminals of a disputed device. Releases did not check this, so a snapshot loads without it.
fn check_terminals(
    state: &WorkingState,
    handle: DeviceHandle,
    row: &Row,
    record: &Record,
) -> Result<(), &'static str> {
    let dispute = &record.incidents.dispute;
    if dispute.holders.is_empty() && dispute.decision().is_none() {
        return Ok(());
    }
    let epochs = Vec::from_iter(record.sessions().flat_map(Session::all).map(|it| it.link().epoch));
    first_broken(&[
        (state.is_disputed(handle), "only a contested device has secondary terminals or a decision"),
        (dispute.holders.len() <= HOLDERS_KEPT, "at most four secondary terminals are kept"),
        (BTreeSet::from_iter(&epochs).len() == epochs.len(), "no epoch belongs to two terminals"),
    ])?;
    dispute.holders.iter().try_for_each(|holder| {
        check_session(&holder.row, &holder.session, row.next_epoch)?;
        let command = holder.bound_by.and_then(|at| state.operations.get(at));
        let is_bound = matches!(holder.row.legitimacy, Legitimacy::Restricted | Legitimacy::Revoked);
        first_broken(&[
            (
                is_bound == command.is_some_and(|it| it.device == record.factory.device),
                "a secondary terminal is restricted or revoked by an order only",
            ),
            (holder.numbers.is_sound(), "the numbers of bodies are sound"),
        ])
    })
}

fn check_session(row: &Row, session: &Session, next_epoch: Epoch) -> Result<(), &'static str> {
    let numbers: Vec<_> = session.all().map(|standing| standing.link().epoch).collect();
    let current = session.current.as_ref().map_or(Epoch::NONE, |link| link.epoch);
    let superseded_below_current = session.superseded.iter().all(|old| old.link.epoch != current);
    let links_sound = session.all().map(EpochState::link).all(|link| link.parent < link.epoch);
    let evicted: BTreeMap<_, _> = session.evicted.iter().map(|e| (e.parent, e.ticket)).collect();
    let older = |link: &Link| evicted.get(&link.parent).is_some_and(|&ticket| link.ticket < ticket);
    let evicted_sound = evicted.len() == session.evicted.len()
        && evicted.keys().all(|parent| *parent == Epoch::NONE || numbers.contains(parent))
        && !session.pending.iter().any(older);
    let windows = session.superseded.iter().map(|old| &old.window).chain([&row.window]);
    let rules = [
        (row.epoch == current, "the row's epoch is the current one"),
        (
            numbers.iter().all(|&epoch| epoch != Epoch::NONE && epoch < next_epoch),
            "epochs are below the next one",
        ),
        (numbers.iter().collect::<BTreeSet<_>>().len() == numbers.len(), "epochs are unique"),
        (superseded_below_current, "the current epoch is not superseded"),
        (links_sound, "an epoch is above its parent"),
        (session.pending.len() <= PENDING_SUCCESSORS_MAX, "at most four successors are pending"),
        (
            session.superseded.len() <= SUPERSEDED_KEPT + OTHER_BRANCHES_KEPT,
            "at most five superseded epochs are kept",
        ),
        (session.forks.len() <= FORKS_KEPT, "at most four forks are kept"),
        (evicted_sound, "what is pending is not older than what was evicted from its parent, which is kept"),
        (
            row.has(marks::FORKED) == session.forks.iter().any(|fork| !fork.healed),
            "the row's fork bit matches the recorded forks",
        ),
        (windows.into_iter().all(|window| window.is_sound()), "windows are sound"),
    ];
    first_broken(&rules)
}

fn check_standing(
    state: &WorkingState,
    handle: DeviceHandle,
    row: &Row,
    record: &Record,
) -> Result<(), &'static str> {
    let binding = record.incidents.bound_by.and_then(|at| state.operations.get(at));
    let bound_as = binding.filter(|o| o.device == record.factory.device).map(|o| o.directive.kind);
    let by_order = match row.legitimacy {
        // A terminal that lost to the owner is restricted even if the command is a revocation.
        Legitimacy::Restricted => matches!(bound_as, Some(OperationKind::Restrict | OperationKind::Revoke)),
        Legitimacy::Revoked => bound_as == Some(OperationKind::Revoke),
        Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect | Legitimacy::Retired => {
            record.incidents.bound_by.is_none()
        }
    };
    let license = record.license.and_then(|at| state.licenses.get(at));
    let owned = record.license.is_none() || license.is_some_and(|license| license.slot == handle.slot());
    let active = license.is_some_and(|license| license.state == LicenseState::Active);
    let activated = match row.legitimacy {
        Legitimacy::Legitimate => license.is_some(),
        Legitimacy::Provisioned => license.is_none(),
        Legitimacy::Suspect | Legitimacy::Restricted | Legitimacy::Revoked | Legitimacy::Retired => true,
    };
    let ascending = record.directives.windows(2).all(|pair| pair[0].view.id < pair[1].view.id);
    let lowest_named = record.directives.first().is_none_or(|lowest| lowest.named != 0);
    let open = |id: events::vocabulary::shared::DirectiveId| {
        let at = state.index.operations.get(&(id.index, id.ordinal));
        at.is_some_and(|at| state.index.unsettled.contains(at))
    };
    let subject = FlagSubject::Device(record.factory.device);
    let in_good_standing = matches!(row.legitimacy, Legitimacy::Provisioned | Legitimacy::Legitimate);
    let overlooked = in_good_standing
        && state.open_flag(FlagKind::Clone, &subject).is_some()
        && !state.ownership(handle).spares_primary();
    let source_known = row.source == NO_SOURCE || state.sources.get(row.source).is_some();
    let rules = [
        (by_order, "a device is restricted or revoked by an order only"),
        (
            record.incidents.theft.is_none() || row.legitimacy == Legitimacy::Revoked,
            "a stolen device is revoked",
        ),
        (record.transcripts().len() <= TRANSCRIPTS_KEPT, "at most four transcripts are kept"),
        (record.numbers.is_sound(), "the numbers of bodies are sound"),
        (!overlooked, "a proven clone is not in good standing"),
        (owned, "a device's license names the device"),
        (activated, "a legitimate device owns a license, a provisioned one none"),
        (row.has(marks::LICENSED) == active, "the row's license bit matches the license status"),
        (
            row.has(marks::DIRECTED) != record.directives.is_empty(),
            "the row's directive bit matches the pending directives",
        ),
        (record.directives.len() <= DIRECTIVES_KEPT && ascending, "directives are few and ascend"),
        (record.directives.iter().all(|directed| open(directed.view.id)), "a directive's order is open"),
        (lowest_named, "verdicts name the lowest directive"),
        (source_known, "a row's source is known"),
    ];
    first_broken(&rules)
}

/// Checks that the index finds each device by its three identifiers, and each code by its digest.
fn all_are_found(state: &WorkingState) -> bool {
    let is_found = |(handle, record): (DeviceHandle, &Record)| {
        let factory = &record.factory;
        state.handle_of(&factory.device) == Some(handle)
            && state.handle_of_record(&factory.record) == Some(handle)
            && state.handle_of_unit(factory.station, factory.unit).is_some_and(|first| first <= handle)
    };
    state.records_with_handles().all(is_found)
        && state.codes.numbered().all(|(at, code)| state.code_at(&code.digest) == Some(at))
}

fn check_licenses(state: &WorkingState) -> Result<(), Violation> {
    for (at, license) in state.licenses.numbered() {
        let code = state.codes.get(license.code);
        if code
            .is_none_or(|code| code.status != CodeStatus::Used(at) && code.status != CodeStatus::Replaced(at))
        {
            return Err(Violation::License { license: at, rule: "its code created it" });
        }
        let owner = state.handle_of_license(license).map(|handle| state.record(handle));
        let ended = license.state == LicenseState::Expired;
        if license.slot != NO_DEVICE && !owner.is_some_and(|owner| owner.license == Some(at) || ended) {
            return Err(Violation::License { license: at, rule: "its device owns it until it ended" });
        }
        let Subscription { plan, next_plan, .. } = license.subscription;
        let has_plans =
            [plan, next_plan].into_iter().all(|change| change.is_none() || state.plan_in(change).is_some());
        let rules = [
            (
                !license.is_paused() || license.state == LicenseState::Suspended,
                "a paused license is suspended",
            ),
            (has_plans, "its plans are those of plan changes"),
            (matches_ledger(state, at, license), "its end and state are those of its ledger"),
        ];
        first_broken(&rules).map_err(|rule| Violation::License { license: at, rule })?;
    }
    let mut counts = vec![(0, 0, 0); state.code_batches.len()];
    for (at, code) in state.codes.numbered() {
        let Some((issued, used, void)) = counts.get_mut(code.batch as usize) else {
            return Err(Violation::Code { code: at, rule: "its batch exists" });
        };
        *issued += 1;
        match code.status {
            CodeStatus::Unused => {}
            CodeStatus::Void => *void += 1,
            CodeStatus::ToppedUp(license) => {
                *used += 1;
                if state.licenses.get(license).is_none() {
                    return Err(Violation::Code { code: at, rule: "the license that it extended exists" });
                }
            }
            CodeStatus::Used(license) => {
                *used += 1;
                if state.code_in_use(license) != Some(at) {
                    return Err(Violation::Code { code: at, rule: "its license names it" });
                }
            }
            CodeStatus::Replaced(license) => {
                *used += 1;
                if state.licenses.get(license).is_none() || state.code_in_use(license) == Some(at) {
                    return Err(Violation::Code { code: at, rule: "another code took its place" });
                }
            }
        }
    }
    for ((at, batch), counted) in state.code_batches.numbered().zip(counts) {
        if (batch.issued, batch.used, batch.void) != counted {
            return Err(Violation::CodeBatch { batch: at });
        }
    }
    Ok(())
}

fn matches_ledger(state: &WorkingState, at: u32, license: &License) -> bool {
    let Some(ledger) = state.stored_ledger(at) else {
        return state.account(at).is_none_or(|account| account.ledger.is_empty());
    };
    let status = state.status_with(at, &ledger);
    license.expires == status.ends.map_or(license.created_at, |end| end.to_expiry())
        && license.grace_until == status.grace_until.unwrap_or_default()
        && license.has_ended() != status.is_running
        && (license.state == LicenseState::Active) == (status.may_play() && !state.is_suspended_by_policy(at))
}

/// A quota may be lowered below the number of imported devices; it only stops later ones.
fn check_factory(state: &WorkingState) -> Result<(), Violation> {
    let of_lots: u64 = state.lots.values().map(|lot| u64::from(lot.devices)).sum();
    let of_stations: u64 = state.stations.values().map(|station| u64::from(station.used)).sum();
    let born = |record: &Record| {
        state.lots.contains_key(&record.factory.lot)
            && state.stations.get(&record.factory.station).is_some_and(|s| s.lot == record.factory.lot)
    };
    let devices = state.records.len() as u64;
    let sound = of_lots == devices && of_stations == devices && state.records.iter().all(born);
    if sound { Ok(()) } else { Err(Violation::Factory) }
}

fn check_rollouts(state: &WorkingState) -> Result<(), Violation> {
    let mut counted = vec![(0_u32, 0_u32, BTreeMap::<u8, u32>::new()); state.rollouts.len()];
    for record in state.records.iter() {
        let Some(tried) = record.incidents.tried else { continue };
        if state
            .rollouts
            .get(tried.rollout)
            .is_some_and(|rollout| rollout.without.contains(&record.factory.lot))
        {
            continue;
        }
        let Some((told, installed, failed)) = counted.get_mut(tried.rollout as usize) else {
            return Err(Violation::Rollout {
                rollout: tried.rollout,
                rule: "a device refers to an existing rollout",
            });
        };
        *told += 1;
        match tried.result {
            UpdateResult::Open => {}
            UpdateResult::Installed => *installed += 1,
            UpdateResult::Failed(code) => *failed.entry(code).or_default() += 1,
        }
    }
    for ((at, rollout), (told, installed, failed)) in state.rollouts.numbered().zip(counted) {
        let offer = rollout.offer();
        let shares = |other: u32| {
            let both = |(id, lot): (&events::ids::LotId, &Lot)| {
                let covers = |at: u32| {
                    let active = state.index.active_rollouts.get(&at);
                    active.is_some_and(|active| active.covers(id, &lot.sku))
                };
                covers(at) && covers(other)
            };
            let runs_beside = |(other, offer): (&ActiveRollout, &protocol::update::Offer)| {
                other.runs_beside(rollout.requires, offer.firmware)
            };
            other != at
                && !state.index.active_rollouts.get(&other).zip(offer.as_ref()).is_some_and(runs_beside)
                && state.lots.iter().any(both)
        };
        // A device that goes on to the next stage leaves its result behind.
        let pending = told - installed - failed.values().sum::<u32>();
        let counts = match state.rollouts.iter().any(|it| it.requires > 0) {
            true => rollout.offered == pending + rollout.installed + rollout.failures(),
            false => (rollout.offered, rollout.installed, &rollout.failed) == (told, installed, &failed),
        };
        let rules = [
            (offer.is_some(), "its offer can be read"),
            (usize::from(rollout.phase) < rollout.rules.phases.len(), "its phase is one of its phases"),
            (counts || !rollout.is_active(), "its counts match its devices"),
            (rollout.offered >= told, "every notified device is counted"),
            (
                rollout.installed + rollout.failures() <= rollout.offered,
                "there are no more results than notified devices",
            ),
            (
                !state.index.active_rollouts.keys().any(|other| shares(*other)),
                "a lot has one rollout at a time for each stage",
            ),
        ];
        first_broken(&rules).map_err(|rule| Violation::Rollout { rollout: at, rule })?;
    }
    Ok(())
}

fn first_broken(rules: &[(bool, &'static str)]) -> Result<(), &'static str> {
    rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule))
}
