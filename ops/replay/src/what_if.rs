//! Replays the same log twice with different projector settings, and compares the results.
//!
//! The log contains the commands that were issued under the cluster's own settings. With other settings, flags have
//! different IDs, so the second replay applies an action on a flag to its own open flag of the same kind and subject.
//! Commands that only the second replay requests are issued there immediately, as a leader would do. Device behavior
//! does not change: a device that would have been restricted continues in the log as it really did.

use super::differences::{CausePair, Differences, compare};
use super::replay::Replay;
use super::rewrite::with_events_replaced;
use anyhow::{Context as _, Result};
use events::batch::{access, split_stamp};
use events::ids::FlagId;
use events::log::record::EntryBody;
use events::vocabulary::operation::Cause;
use events::vocabulary::{Event, OperationOrdered};
use nodes_storage::log_reader::HistoryEntry;
use ops_present::moment::Moment;
use projector::{Effect, Projector, WantOperation};

/// Commands that are not in the log are numbered from here, above the numbers of any batch.
const UNLOGGED_FROM: u16 = 60_000;

/// Replays one log with both settings, and returns the differences. `left` reads the entries and passes them to
/// `right`.
pub fn of_settings(
    left: &mut Replay,
    right: &mut Replay,
    until: Moment,
    mut on_entry: impl FnMut(&Replay),
) -> Result<Differences> {
    let mut causes = CausePair::default();
    while let Some(entry) = left.read_up_to(until)? {
        let renumbered = translated(&entry, left.state(), right.state())?;
        let as_it_was = causes.left.fold(left, &entry)?;
        let otherwise = causes.right.fold(right, &renumbered)?;
        let known: Vec<_> = wants(&as_it_was.effects).collect();
        let own = wants(&otherwise.effects).filter(|want| !known.iter().any(|known| same(known, want)));
        for (ordinal, want) in (UNLOGGED_FROM..u16::MAX).zip(own) {
            causes.right.order(right, want.clone(), ordinal);
        }
        on_entry(left);
    }
    left.check_reached(until)?;
    let mut differences = compare(left.projector(), right, None, |slot, fact| causes.of(slot, fact))?;
    differences.say_skipped(left, right);
    differences.flags.clear();
    differences.flags_only = Some(super::differences::flags_only(left, right)?);
    Ok(differences)
}

fn wants(effects: &[Effect]) -> impl Iterator<Item = &WantOperation> {
    effects.iter().filter_map(|effect| match effect {
        Effect::Want(want) => Some(want),
        Effect::WantBan(_) | Effect::Dispatch { .. } | Effect::Notice(_) | Effect::Compare(_) => None,
    })
}

/// Whether both replays request the same command, possibly with different flag IDs.
fn same(one: &WantOperation, other: &WantOperation) -> bool {
    one.kind == other.kind && one.device == other.device
}

/// Rewrites the flag IDs in an entry for a replay whose flags have different IDs.
fn translated(entry: &HistoryEntry, known: &Projector, other: &Projector) -> Result<HistoryEntry> {
    let place = || format!("{} at offset {}", entry.file.display(), entry.offset);
    let EntryBody::Batch(payload) = &entry.entry.body else { return Ok(entry.clone()) };
    let (_, bytes) = split_stamp(payload).with_context(place)?;
    let mut events = access(bytes).with_context(place)?.decode_events().filter_map(Result::ok);
    let mut renumbered = entry.clone();
    if events.any(|mut event| named_flag(&mut event).is_some()) {
        // Leave unreadable events to the projector, which rejects or skips them.
        let replaced = with_events_replaced(payload, |kind, bytes| {
            let mut event = Event::decode(kind, bytes).ok()?;
            let id = named_flag(&mut event)?;
            let flag = known.flag(id)?;
            *id = other.open_flag(flag.class(), &flag.subject)?.id;
            Some(event)
        });
        renumbered.entry.body = EntryBody::Batch(replaced.with_context(place)?);
    }
    Ok(renumbered)
}

fn named_flag(event: &mut Event) -> Option<&mut FlagId> {
    match event {
        Event::FlagCleared(event) => Some(&mut event.flag),
        Event::FlagConfirmed(event) => Some(&mut event.flag),
        Event::ConfirmationWithdrawn(event) => Some(&mut event.flag),
        Event::HeldStepAllowed(event) => Some(&mut event.flag),
        Event::HeldStepDropped(event) => Some(&mut event.flag),
        Event::OperationOrdered(OperationOrdered { cause: Cause::Flag(flag), .. }) => Some(flag),
        _ => None,
    }
}
