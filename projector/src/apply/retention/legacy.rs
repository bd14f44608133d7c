//! What earlier feature levels did not remove. The results must never change.

pub(super) use crate::apply::legacy::keeps_history_forever;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::audit::Login;
use crate::state::erasures::{Erasures, Owner};
use crate::state::handle::DeviceHandle;
use crate::state::license::license_id;
use events::vocabulary::retention::{CustomerErased, ReferenceKey};

/// Before feature level 14, rules knew neither customers nor network facts.
pub(super) fn erases_nothing_from_rules(state: &WorkingState) -> bool {
    !state.has_level(features::BUSINESS_RULES)
}

/// Before feature level 16, snapshots and digests did not contain the erasures. A projector lists those that it applies,
/// and infers earlier ones from its snapshot. The two lists may differ for equal states, so they are not compared.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnstoredErasures(Erasures);

impl PartialEq for UnstoredErasures {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for UnstoredErasures {}

/// Before feature level 16, an erasure left some reasons in the audit log, in cases and in bulk changes.
pub(super) fn keeps_indirect_reasons(state: &WorkingState) -> bool {
    !state.has_level(features::LISTED_ERASURES)
}

/// Before feature level 16, the state did not know who had had a license before its present customer.
pub(super) fn forgets_former_customers(state: &WorkingState) -> bool {
    !state.has_level(features::LISTED_ERASURES)
}

pub(super) fn unstored_erasures(state: &WorkingState) -> Option<&Erasures> {
    (!state.has_level(features::LISTED_ERASURES)).then_some(&state.unstored_erasures.0)
}

pub(super) fn unstored_erasures_mut(state: &mut WorkingState) -> Option<&mut Erasures> {
    (!state.has_level(features::LISTED_ERASURES)).then_some(&mut state.unstored_erasures.0)
}

/// Completes a state that was read from a snapshot.
pub(crate) fn infer_unstored_erasures(state: &mut WorkingState) {
    if unstored_erasures(state).is_some() {
        state.unstored_erasures = UnstoredErasures(inferred_erasures(state));
    }
}

/// Starts feature level 16. Members may have started from different snapshots, so all of them infer the list.
pub(crate) fn upgrade_erasures(state: &mut WorkingState) {
    state.additions.erasures = inferred_erasures(state);
    state.unstored_erasures = UnstoredErasures::default();
    state.erase_indirect_reasons();
}

/// The audit log has the index and the devices of each erasure. Licenses and codes only show that they were erased, so
/// they count as erased by the last one.
fn inferred_erasures(state: &WorkingState) -> Erasures {
    let mut erasures = Erasures::default();
    if state.additions.retention.reference_key.is_none() {
        return erasures;
    }
    let records = state.additions.audit.logins.values().flat_map(|login| login.latest_first(|_| false));
    for record in records.filter(|record| record.kind == CustomerErased::KIND) {
        erasures.add(record.index, record.devices.iter().copied().map(Owner::Device));
    }
    // An erasure whose record was dropped left no other trace on a device without a license than a missing label.
    if let Some(index) = state.additions.audit.logins.values().filter_map(Login::complete_from).max() {
        let is_anonymous = |handle: &DeviceHandle| {
            state.record(*handle).license.is_none() && state.labels.get(handle.slot()).is_none()
        };
        erasures
            .add(index, state.handles().filter(is_anonymous).map(|it| Owner::Device(state.device_at(it))));
    }
    let last = if erasures.last > 0 { erasures.last } else { state.applied };
    for (at, _) in state.additions.billing.accounts.numbered().filter(|(_, account)| account.is_erased) {
        let codes = state.changes_of(at).filter_map(|change| change.detail.code());
        let licenses = codes.map(|code| license_id(&code)).chain(state.id_of_license(at));
        erasures.add(last, licenses.map(Owner::License));
        erasures.add(last, state.devices_of_license(at).map(Owner::Device));
    }
    let has_digest = |at: &u32| state.references.get(*at).is_some_and(ReferenceKey::is_digest);
    let codes = state.codes.numbered().map(|(at, _)| at).filter(has_digest);
    let licenses = codes.filter_map(|at| state.code_digest_at(at)).map(|code| license_id(&code));
    erasures.add(last, licenses.map(Owner::License));
    erasures.last_of_unknown_customers = last;
    erasures
}
