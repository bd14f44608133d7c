//! The projector derives flags; only closing one by a person is an event.

use crate::ids::FlagId;
use rkyv::{Archive, Deserialize, Serialize};

/// A person looked at a flag and closed it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct FlagCleared {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}

/// A person takes back that a flag is right.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ConfirmationWithdrawn {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}

/// A person looked at a flag and found it right. It stays open, until its reaction ends or somebody closes it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct FlagConfirmed {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}
