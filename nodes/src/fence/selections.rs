//! The changes that the restores of all members have selected. Often only one of them has seen a surviving disk, so the
//! members exchange their selections, and the API withholds what any of them may change.

use bytes::Bytes;
use events::ids::{Generation, LogIndex, NodeId};
use events::keyring::Keyring;
use nodes_storage::backup::{RestoreNote, Selection, UndoneChange};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PIECE_BYTES: usize = 1024 * 1024;

/// A part of one member's encoded [`Selection`], and that member's progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SelectionPiece {
    /// Changes when the member restarts, perhaps after another restore.
    pub instance: u64,
    pub total: u64,
    pub data: Bytes,
    pub is_restoring: bool,
    pub generation: Generation,
    pub applied: LogIndex,
}

pub struct Selections {
    own: Selection,
    encoded: Bytes,
    received: Mutex<Received>,
}

#[derive(Default)]
struct Received {
    /// Each with the instance of the member that sent it.
    of: BTreeMap<NodeId, (u64, Selection)>,
    is_complete: bool,
}

impl Selections {
    pub(super) fn new(note: Option<RestoreNote>, keyring: &Keyring) -> Self {
        let own = note.map(|note| note.into_selection(keyring)).unwrap_or_default();
        let encoded = postcard::to_vec(&own).unwrap_or_default().into();
        Selections { own, encoded, received: Mutex::default() }
    }

    /// The size of this node's encoded selection, and its bytes from `offset` on.
    pub(super) fn piece(&self, offset: u64) -> (u64, Bytes) {
        let total = self.encoded.len();
        let from = usize::try_from(offset).map_or(total, |offset| offset.min(total));
        (total as u64, self.encoded.slice(from..total.min(from + PIECE_BYTES)))
    }

    /// The instance of this member whose selection is known.
    pub fn instance_of(&self, node: NodeId) -> Option<u64> {
        self.received.lock().of.get(&node).map(|(instance, _)| *instance)
    }

    pub fn insert(&self, node: NodeId, instance: u64, selection: Selection) {
        self.received.lock().of.insert(node, (instance, selection));
    }

    /// Records whether every member that the restore waits for has sent its selection.
    pub fn set_complete(&self, is_complete: bool) {
        self.received.lock().is_complete = is_complete;
    }

    /// The members whose selection contradicts that of this node or of another member.
    pub fn contradicting(&self) -> Vec<NodeId> {
        let received = self.received.lock();
        let contradicts = |one: &Selection| {
            self.all(&received).any(|other| one.excludes_any_of(other) || other.excludes_any_of(one))
        };
        received.of.iter().filter(|(_, (_, it))| contradicts(it)).map(|(node, _)| *node).collect()
    }

    pub fn merged(&self) -> Vec<UndoneChange> {
        Selection::merge(self.all(&self.received.lock()))
    }

    /// Whether the restore may still change something that the API serves.
    pub fn may_change_state(&self) -> bool {
        let received = self.received.lock();
        !received.is_complete || self.all(&received).any(|it| !it.changes.is_empty())
    }

    /// Whether this node's restore saw no later change, and a member that may have seen one has not answered.
    pub fn is_uninformed(&self) -> bool {
        self.own.reviewed.is_none() && self.own.changes.is_empty() && !self.received.lock().is_complete
    }

    /// Whether a token or a login with one of these names is about to be revoked.
    pub fn revokes_any(&self, names: &[String]) -> bool {
        let received = self.received.lock();
        let mut revoked = self.all(&received).flat_map(|it| &it.changes).filter_map(|it| it.name.as_ref());
        revoked.any(|revoked| names.iter().any(|name| name.eq_ignore_ascii_case(revoked)))
    }

    fn all<'a>(&'a self, received: &'a Received) -> impl Iterator<Item = &'a Selection> {
        received.of.values().map(|(_, selection)| selection).chain([&self.own])
    }
}
