//! Operator decisions about flags. The projector derives the flags themselves, so raising one is not an event.

use crate::ids::FlagId;
use rkyv::{Archive, Deserialize, Serialize};

/// An operator reviewed a flag and closed it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct FlagCleared {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}

/// An operator withdrew the confirmation of a flag.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ConfirmationWithdrawn {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}

/// An operator confirmed a flag as a true positive. It stays open until the response to it ends or someone closes it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct FlagConfirmed {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}
