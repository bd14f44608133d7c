//! Status types for round-trip times between members, and for the NATS server that each uses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A node's round-trip time to the other voters, and whether its Raft timeouts are long enough for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DistanceView {
    /// Round-trip time to the furthest voter; null until a voter has responded.
    pub round_trip_ms: Option<u64>,
    /// The setting that is too short for this round-trip time, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub misfit: Option<String>,
    /// Preferred regions for the leader, in order of preference.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leader_regions: Vec<String>,
}

/// Terminals in one region that are expected to send heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegionTerminalsView {
    /// Terminals seen within the last few heartbeat intervals.
    pub heard: u64,
    /// Terminals that missed more than three heartbeats.
    pub silent: u64,
}

/// A node's connection to NATS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatsView {
    pub connected: bool,
    /// Why the server cannot be used, although it is reachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// The `host:port` of the server in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// True if the server is in another region, because none in the node's own region is usable.
    #[serde(default)]
    pub is_far: bool,
    /// Absent without NATS auth callout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket_keys: Option<crate::TicketKeyUse>,
}
