//! Requests about hardware keys.

use events::identity::hardware_key::HardwareKey;
use events::ids::DeviceId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BindDevice {
    /// The output of `muster-agent hardware-key public` on the customer's terminal. The request is rejected
    /// if the device has proven a different key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<HardwareKey>,
    /// Bind `key` even if the device is bound to another key, has not proven this one, or has been copied. Requires feature
    /// level 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeBindings {
    #[schema(min_items = 1, max_items = 1000)]
    pub devices: Vec<DeviceId>,
    /// True binds each device to the key that it has proven, and false unbinds it.
    pub bound: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}
