//! Bulk changes: writes that affect many terminals, and may need a second approver. A bulk change is identified by the
//! log index of its first entry.

use crate::ids::LogIndex;
use rkyv::{Archive, Deserialize, Serialize};

/// Precedes the events of a write that may remove access. The projector counts the affected devices. It then either
/// applies the events, or declines them and stores them for a second approver.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteGuarded {
    /// How many of the following events belong to the write.
    pub guarded: u16,
    /// The authenticated name.
    pub author: String,
    /// False for a program's token or certificate.
    pub is_person: bool,
    /// The permission that the write required. Confirming or undoing it requires the same permission.
    pub right: String,
    /// The write in a few words, such as `ban eu.shop-7 for 1h`.
    pub what: String,
    /// If the write adopts rules: the number of devices and NATS users that automation would act against immediately.
    pub hit_by_rules: u32,
    /// How many targets the author may affect within an hour without a second approver; `None` means no limit.
    pub alone_max: Option<u32>,
    pub by: String,
    pub reason: String,
}

/// A second approver confirmed a pending change. Its stored events follow.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LargeChangeConfirmed {
    pub large_change: LogIndex,
    /// The number of events that follow. Any that were added to the change since are not confirmed.
    pub guarded: u16,
    /// The authenticated name.
    pub confirmer: String,
    pub is_person: bool,
    pub by: String,
    pub reason: String,
}

/// A pending change was rejected, and has no effect.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LargeChangeRejected {
    pub large_change: LogIndex,
    pub by: String,
    pub reason: String,
}

/// The events after this one reverse a bulk change.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LargeChangeUndone {
    pub large_change: LogIndex,
    /// False if further entries follow.
    pub is_complete: bool,
    pub by: String,
    pub reason: String,
}

/// Marks this entry's guarded write as part of a list. All parts of one list form one bulk change, which includes no
/// other writes.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteListed {
    /// Chosen by the client.
    pub list: String,
}
