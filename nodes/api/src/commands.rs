//! Commands for several devices.

use crate::{OrderAnswer, OrderOperation};
use events::ids::DeviceId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One command for several devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OrderMany {
    #[schema(min_items = 1, max_items = 1000)]
    pub devices: Vec<DeviceId>,
    pub order: OrderOperation,
}

/// The result of the command for each distinct device, in request order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrderedMany {
    pub devices: Vec<OrderedDevice>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrderedDevice {
    pub device: DeviceId,
    /// Null if the command was rejected. It is marked as a duplicate if the device was already in the requested state.
    pub done: Option<OrderAnswer>,
    pub refused: Option<String>,
    /// Same as `reason` in `Refusal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
