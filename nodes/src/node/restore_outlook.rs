//! Replays past the recovery point, to find the latest members and what the restore undoes.

use super::restore_keys::restored_state;
use events::ids::NodeId;
use events::log::record::EntryBody;
use events::vocabulary::MemberPlace;
use events::vocabulary::restore::ChangeOrigin;
use nodes_storage::backup::{Offshoot, RestorePlan, UndoneChange, UndoneDetail, UndoneScan};
use nodes_storage::view::LogEntry;
use projector::Projector;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct RestoreOutlook {
    /// The members that the log has added, and `None` for those that it has removed.
    pub members: BTreeMap<NodeId, Option<MemberPlace>>,
    /// In the order of the log.
    pub undone: Vec<UndoneChange>,
    /// The confirmations of owners whose session is from after the recovery point, which no repeat can recognize.
    pub lost_owners: BTreeSet<ChangeOrigin>,
    /// Why `undone` may lack changes. That damage may be the reason for the restore, so the operator decides.
    pub incomplete: Option<String>,
}

impl RestoreOutlook {
    /// `branch_point` is a plan that ends where the successor of `plan` branches off.
    #[must_use]
    pub fn of(plan: &RestorePlan<'_>, branch_point: Option<&RestorePlan<'_>>) -> Self {
        let restored = match restored_state(plan) {
            Ok(state) => state,
            Err(error) => {
                return RestoreOutlook { incomplete: Some(error.to_string()), ..Default::default() };
            }
        };
        let mut scan = UndoneScan::new(restored.clone());
        let mut failures = Vec::new();
        for entry in plan.entries_left_out() {
            failures
                .extend(entry.map_or_else(|error| Some(error.to_string()), |entry| read(&mut scan, &entry)));
        }
        let members = scan.state().members().map(|(node, member)| (node, member.cloned())).collect();
        failures
            .extend(plan.tail.iter().flat_map(Offshoot::entries).filter_map(|entry| read(&mut scan, &entry)));
        if let Some(successor) = &plan.successor {
            match branch_point.and_then(|plan| restored_state(plan).ok()) {
                Some(state) => {
                    scan.continue_from(state);
                    failures.extend(successor.entries().filter_map(|entry| read(&mut scan, &entry)));
                }
                None => failures
                    .push(format!("cannot replay the history that began after entry {}", successor.after)),
            }
        }
        let incomplete = failures.into_iter().next().or_else(|| plan.unreadable_later_entries());
        let undone = scan.finish();
        let lost_owners = undone.iter().filter(|it| has_lost_session(it, &restored)).map(|it| it.origin);
        RestoreOutlook { members, lost_owners: lost_owners.collect(), undone, incomplete }
    }
}

/// Returns why the entry could not be applied.
fn read(scan: &mut UndoneScan, entry: &LogEntry) -> Option<String> {
    let EntryBody::Batch(payload) = &entry.body else { return None };
    scan.read(entry.at.index, payload).err().map(|error| error.to_string())
}

fn has_lost_session(change: &UndoneChange, restored: &Projector) -> bool {
    let Some(UndoneDetail::Epoch(epoch)) = change.detail else { return false };
    let device = change.id.parse().ok().and_then(|id| restored.device(restored.slot_of(&id)?));
    device.is_none_or(|device| epoch >= device.next_epoch())
}
