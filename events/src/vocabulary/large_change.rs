//! Writes that hit many terminals: who may make them alone, and what a second approver decided. A bulk change is named by
//! the log index of its first entry.

use crate::ids::LogIndex;
use rkyv::{Archive, Deserialize, Serialize};

/// Stands before the events of a write that may take something away. The projector counts whom they hit. It applies them, or
/// declines them and keeps them for a second approver.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteGuarded {
    /// How many of the following events belong to the write.
    pub guarded: u16,
    /// The authenticated name.
    pub author: String,
    /// False for a program's token or certificate.
    pub is_person: bool,
    /// The right that the write needed. Whoever confirms or undoes it needs the same.
    pub right: String,
    /// The write in a few words, such as `ban eu.shop-7 for 1h`.
    pub what: String,
    /// If the write adopts rules: from how many devices and sources automation takes something at once.
    pub hit_by_rules: u32,
    /// The most that the author may hit within an hour without a second approver; none is no limit.
    pub alone_max: Option<u32>,
    pub by: String,
    pub reason: String,
}

/// A second approver confirms a change that waits. The events that were kept for it follow.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LargeChangeConfirmed {
    pub large_change: LogIndex,
    /// How many events follow. If the change has more by now, nobody has confirmed those.
    pub guarded: u16,
    /// The authenticated name.
    pub confirmer: String,
    pub is_person: bool,
    pub by: String,
    pub reason: String,
}

/// A change that waits ends without effect.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LargeChangeRejected {
    pub large_change: LogIndex,
    pub by: String,
    pub reason: String,
}

/// The events after this one give back what a change took.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LargeChangeUndone {
    pub large_change: LogIndex,
    /// False if further entries follow.
    pub is_complete: bool,
    pub by: String,
    pub reason: String,
}

/// The guarded write of this entry is a part of a list. The parts of one list are one change, and no other write joins it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteListed {
    /// Chosen by the client.
    pub list: String,
}
