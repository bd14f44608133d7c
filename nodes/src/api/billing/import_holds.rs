//! Holds the licenses of an import's disabled rows, and lifts those holds when a later import enables the rows.
//!
//! A hold is placed only in the write that creates its license. It therefore takes no service away, and never waits
//! for an approval that could come after a newer import.

use super::commit::ListRow;
use crate::api::http::refusal::Refused;
use crate::api::writes::write::done;
use events::vocabulary::billing::{Actor, End, HoldName, LedgerChange};
use events::vocabulary::{Event, LedgerChanged, LicenseCreated};
use projector::Projector;

/// Tells an import's holds from those of support.
const REASON: &str = "disabled in the imported file";
/// A `suspension` cannot be placed on a license that has not started.
const HOLD: HoldName = HoldName::Unpaid;

pub(super) fn row(
    projector: &Projector,
    actor: &Actor,
    mut created: LicenseCreated,
    enabled: Option<bool>,
) -> Result<ListRow, Refused> {
    let license = created.license;
    let change = |change| -> Event {
        let (actor, by, reason) = (actor.clone(), created.by.clone(), REASON.to_owned());
        LedgerChanged { license, change, actor, by, reason }.into()
    };
    let known = enabled.and_then(|_| projector.license_details(&license));
    let holds = known.iter().flat_map(|it| &it.holds);
    let open = Vec::from_iter(holds.filter(|it| it.name == HOLD.as_str() && it.is_open()));
    let (follower, note) = match enabled {
        Some(false) if projector.is_first_import(&license) => {
            let hold =
                LedgerChange::PlaceHold { name: HOLD, reference: None, starts: None, until: End::Never };
            (Some(change(hold)), Some("on hold, because the line is disabled"))
        }
        Some(false) if known.as_ref().is_some_and(|it| it.term.status == "active") => {
            created.paid_until = None;
            (
                None,
                Some(
                    "disabled, so no time was added; it keeps playing, because an import takes no service away",
                ),
            )
        }
        Some(false) if open.is_empty() => {
            created.paid_until = None;
            (None, Some("no time was added, because the line is disabled and its license has no hold"))
        }
        Some(true) if !open.is_empty() && open.iter().all(|it| it.reason.as_deref() == Some(REASON)) => {
            let lift = change(LedgerChange::LiftHold { name: Some(HOLD), reference: None });
            done(0, &projector.expected_outcome(&lift))?;
            (Some(lift), Some("no longer on hold, because the line is active"))
        }
        _ => (None, None),
    };
    Ok(ListRow { license, event: created.into(), follower, note })
}
