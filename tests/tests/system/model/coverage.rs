//! Checks that the actions reach every kind of event. The sequences are written out, so that a new action, which changes
//! what each seed draws, takes no coverage away.

use super::action::Action::{self, *};
use super::action::CUSTOMERS;
use super::action::Review::{Keep, Reject, Revert};
use super::action::Version::{V1, V2};
use super::known::steps;
use super::search::Search;
use events::vocabulary::Event;

/// The kinds of event that no action produces.
const EXEMPT: &[&str] = &[
    // The factory's events and this key are logged before a run starts.
    "LotCreated",
    "DeviceProvisioned",
    "HardwareKeyProvisioned",
    "CustomerKeySet",
    // The simulated log has no members and no Merkle tree.
    "MemberAdded",
    "MemberRemoved",
    "CheckpointSigned",
    // The agent's I/O layer reads the hardware, and installs updates and trust bundles.
    "TamperReported",
    "UpdateReported",
    "TrustBundlePublished",
    "BundleVersionSeen",
    "LotFileSeen",
    // The simulated log has no leader, and its clock is always right.
    "ClockJumpDoubted",
    // `rollbacks.rs` has these.
    "ChangesRepeated",
    "LostImportsAllowed",
    // `paid_time` has this.
    "OwnPlanTopUpsIssued",
    // It needs a NATS server.
    "ConnectionsLeaked",
    // It needs an identity provider.
    "AccountNamed",
    // It needs more than five terminals with security chips.
    "BindingChangeUndone",
    // These are retired, and only old logs have them.
    "RequestKeyed",
    "UpdateCreated",
    "OperationSettled",
];

/// The console must show each of these.
/// A banned terminal receives no messages, and no action changes a terminal's components.
const SERVICE_REASONS: [&str; 9] = [
    projector::view::PLAYS,
    "cancelled",
    "expired",
    "no_license",
    "paused",
    "restricted",
    "revoked",
    "stolen",
    "suspended",
];

#[rustfmt::skip]
const TOURS: &[&[Action]] = &[
    &[
        StartAtLevel(12), Browse, Buy(30), Browse, Card(V1), Undo, RaiseLevel, Pause(V1, 2), Browse, Resume,
        ChangePlan(V1, 0), ChangePlan(V2, 0), Suspend, Browse, Resume, Cancel(V1, 0), Browse, Renew(2), Rename,
        ReplaceTerminal(V1), Reissue, Detach, Attach { by_code: true }, SellTerminal, ExpireHistory, Browse,
        TypeVoidCode, Buy(30), Rename, Erase, Retire, RaiseLevel, SetGrace(7), RaiseLevel, Buy(30), VoidOrder,
    ],
    &[
        BackUp, Buy(30), Restore, Watch, Command("challenge"), Watch, Restrict(0), Browse, Revoke, Browse, Reinstate,
        MarkStolen, Browse, MarkFound, Chore(0), Chore(1), Chore(2), Chore(2), RotateKeys, Offline { minutes: 10 }, Forge,
        Wait(2), Bind, Bind, Unbind, FailFlash,
    ],
    &[
        Subscribe(30), ShareToken, CloneTerminal { owner_reboots: true, review: Revert }, StopCopies,
        CloneTerminal { owner_reboots: true, review: Reject }, ResetCopies,
    ],
    &[Buy(30), SellTerminal],
    &[Import(2), Flood { zombies: 2, is_long: true }],
    &[Import(CUSTOMERS), SuspendMany(CUSTOMERS, Reject), SuspendMany(CUSTOMERS, Revert), SuspendMany(50, Keep)],
];

#[test]
fn every_kind_of_event_is_accepted_or_exempt() {
    let mut search = Search::new();
    for tour in TOURS.iter().copied().map(steps) {
        search.run(&tour).unwrap_or_else(|failure| panic!("{failure}"));
    }
    let all = Event::NAMES.iter().chain(&SERVICE_REASONS);
    let wrong = Vec::from_iter(all.filter(|kind| search.rig.seen.contains(**kind) == EXEMPT.contains(kind)));
    assert!(wrong.is_empty(), "never seen and not exempt, or exempt without need: {wrong:?}");
}
