//! Labels and references: free text that operators attach to units and codes.
//!
//! An empty text erases the value. The former text stays in the log, but not in the state or in any API response.

use crate::ids::{CodeDigest, DeviceId};
use rkyv::{Archive, Deserialize, Serialize};

/// Sets the labels that are printed on the housings of units, at most [`crate::limits::LABELS_PER_EVENT_MAX`].
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UnitsLabelled {
    pub labels: Vec<UnitLabel>,
    pub by: String,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct UnitLabel {
    pub device: DeviceId,
    pub label: String,
}

/// The reference of codes and of the licenses that they created, such as an order number.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ReferenceSet {
    /// At most [`crate::limits::CODES_PER_EVENT_MAX`].
    pub codes: Vec<CodeDigest>,
    pub reference: String,
    pub by: String,
}
